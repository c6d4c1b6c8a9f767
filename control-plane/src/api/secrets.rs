//! What a watcher is not sent: a POP gets no secrets of apps, and an application node none of trunks.
//!
//! Both have certificates of POPs, and a POP shares its own with its child. So the registrations say what a
//! certificate may get, and the request says which of the two processes is asking.

use std::time::Duration;

use control_core::replica::Replica;
use control_core::secrets;
use proto::control::watch_response::Kind as Item;
use proto::control::{Resource, ResourceKey, WatchRequest, change, resource, resource_key};
use proto::id::Revision;
use proto::identity::{CHILD_SUFFIX, Identity, Kind};
use tokio::time::{Instant, timeout_at};
use tonic::Code;

use super::{Api, Failure, random};

/// A new node registers and watches at the same time. It gives up a request after 3 s.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A POP or application node that receives secrets through a watch.
pub(super) struct SecretRecipient {
    /// The name in its certificate.
    name: String,
    runs_apps: bool,
    registered: Registrations,
    /// Placeholder for a password that callers must know.
    decoy: String,
}

/// The application nodes that one certificate has registered.
struct Registrations {
    as_app_node: bool,
    with_child: bool,
    revision: Revision,
}

impl Registrations {
    const fn has_app_node(&self) -> bool {
        self.as_app_node || self.with_child
    }

    /// Waits briefly until this control node knows as much as the watcher.
    async fn read(api: &Api, name: &str, request: &WatchRequest) -> Result<Self, Failure> {
        let driver = api.0.cluster.driver();
        let deadline = Instant::now() + REGISTRATION_TIMEOUT;
        let is_resumed = *driver.progress().borrow().cluster_id == *request.cluster_id;
        let known = Revision(if is_resumed { request.from_revision } else { 0 });
        let mut revisions = api.0.hub.subscribe();
        loop {
            let name = name.to_owned();
            let inspect = move |replica: &Replica| {
                let state = replica.state();
                let runs_apps = |id: &str| state.pop(id).is_some_and(|pop| pop.runs_apps);
                Self {
                    as_app_node: runs_apps(&name),
                    with_child: runs_apps(&format!("{name}{CHILD_SUFFIX}")),
                    revision: state.revision(),
                }
            };
            let found = driver.query(inspect).await?;
            let is_current =
                found.has_app_node() || (!request.runs_apps() && found.revision >= known);
            if is_current || !matches!(timeout_at(deadline, revisions.changed()).await, Ok(Ok(())))
            {
                return Ok(found);
            }
        }
    }
}

impl SecretRecipient {
    /// Returns `None` for a caller who is no POP, whose right to watch includes all secrets.
    pub(super) async fn of(
        api: &Api,
        caller: &Identity,
        request: &WatchRequest,
    ) -> Result<Option<Self>, Failure> {
        if caller.kind != Kind::Pop {
            return Ok(None);
        }
        let registered = Registrations::read(api, &caller.name, request).await?;
        // With apps but without their secrets, it would send unsigned requests.
        if request.runs_apps() && !registered.has_app_node() {
            let message = "this node knows no registration of the application node yet";
            return Err(Failure::unavailable("BEHIND", message));
        }
        let decoy = format!("withheld-{:x}", u128::from_be_bytes(random()?));
        let name = caller.name.clone();
        Ok(Some(Self { name, runs_apps: request.runs_apps(), registered, decoy }))
    }

    /// Takes out of a message what this node does not need. Fails if the watch must start again.
    pub(super) fn filter(&self, item: &mut Item) -> Result<(), Failure> {
        match item {
            Item::Snapshot(part) => part.resources.iter_mut().for_each(|one| self.withhold(one)),
            Item::Event(event) => {
                let is_backlog = Revision(event.revision) <= self.registered.revision;
                for change in &mut event.changes {
                    match &mut change.kind {
                        Some(change::Kind::Put(resource)) => self.withhold(resource),
                        Some(change::Kind::Delete(key)) if !is_backlog => {
                            self.check_removal(key)?
                        }
                        _ => {}
                    }
                }
            }
            Item::Progress(_) => {}
        }
        Ok(())
    }

    /// Ends a watch that gets the secrets of apps for a child that is removed.
    fn check_removal(&self, key: &ResourceKey) -> Result<(), Failure> {
        let Some(resource_key::Kind::PopId(id)) = &key.kind else { return Ok(()) };
        if !self.runs_apps || id.strip_suffix(CHILD_SUFFIX) != Some(&self.name) {
            return Ok(());
        }
        let message = format!("{id} was removed: start with a snapshot");
        Err(Failure::new(Code::OutOfRange, "REVISION_COMPACTED", message))
    }

    fn withhold(&self, resource: &mut Resource) {
        let gets_trunks = !self.registered.as_app_node && !self.runs_apps;
        match &mut resource.kind {
            Some(resource::Kind::Trunk(trunk)) if gets_trunks => {
                secrets::withhold(trunk, &self.name, &self.decoy);
            }
            Some(resource::Kind::Trunk(trunk)) => secrets::withhold_all(trunk, &self.decoy),
            Some(resource::Kind::App(app)) => {
                secrets::add_event_secrets(app);
                if !self.runs_apps {
                    secrets::withhold_from_pop(app);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::control::{Change, Event};

    use super::*;

    #[test]
    fn the_removal_of_a_child_ends_the_watches_that_get_app_secrets() {
        let goes_on = |runs_apps, removed: &str| {
            let registered =
                Registrations { as_app_node: false, with_child: true, revision: Revision(1) };
            let recipient =
                SecretRecipient { name: "fra1".into(), runs_apps, registered, decoy: "x".into() };
            let key = ResourceKey { kind: Some(resource_key::Kind::PopId(removed.into())) };
            let changes = vec![Change { kind: Some(change::Kind::Delete(key)) }];
            recipient
                .filter(&mut Item::Event(Event { prev_revision: 1, revision: 2, changes }))
                .is_ok()
        };
        assert!(!goes_on(true, "fra1--apps"));
        assert!(goes_on(false, "fra1--apps") && goes_on(true, "iad1--apps"));
    }
}
