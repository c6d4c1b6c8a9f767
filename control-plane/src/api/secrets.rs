//! What a watcher is not sent: a POP gets only the secrets that it needs.

use control_core::secrets;
use proto::control::watch_response::Kind as Item;
use proto::control::{Resource, change, resource};
use proto::identity::{Identity, Kind};

use super::Failure;

/// A POP that receives secrets through a watch.
pub(super) struct SecretRecipient {
    /// The name comes from the POP's certificate.
    pop: String,
    /// Placeholder for a password that callers must know.
    decoy: String,
}

impl SecretRecipient {
    /// Returns `None` for a caller who is no POP, whose right to watch includes all secrets.
    pub(super) fn of(caller: &Identity) -> Result<Option<Self>, Failure> {
        if caller.kind != Kind::Pop {
            return Ok(None);
        }
        let mut bytes = [0; 16];
        let random = rustls::crypto::aws_lc_rs::default_provider().secure_random;
        random
            .fill(&mut bytes)
            .map_err(|_| Failure::internal("the random number generator failed"))?;
        let decoy = format!("withheld-{:x}", u128::from_be_bytes(bytes));
        Ok(Some(Self { pop: caller.name.clone(), decoy }))
    }

    /// Takes out of a message what this POP does not need.
    pub(super) fn filter(&self, item: &mut Item) {
        match item {
            Item::Snapshot(part) => part.resources.iter_mut().for_each(|one| self.withhold(one)),
            Item::Event(event) => {
                for change in &mut event.changes {
                    if let Some(change::Kind::Put(resource)) = &mut change.kind {
                        self.withhold(resource);
                    }
                }
            }
            Item::Progress(_) => {}
        }
    }

    fn withhold(&self, resource: &mut Resource) {
        if let Some(resource::Kind::Trunk(trunk)) = &mut resource.kind {
            secrets::withhold(trunk, &self.pop, &self.decoy);
        }
    }
}
