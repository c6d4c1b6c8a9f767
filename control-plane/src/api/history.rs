//! The rights that questions about a POP's past need, beside `read` on the POP.
//!
//! A trunk carries the calls of many tenants, so a right on those of one opens none of them here.

use proto::control::pop_question::About;
use proto::identity::Identity;

use super::Api;
use crate::access::Denied;

const ALL_CALLS: &str = "calls/*";

impl Api {
    /// Refuses the question, or notes in the audit log that numbers were read. What was looked for is
    /// left out there, since no erasure could remove it.
    pub(super) fn admit_history(&self, caller: &Identity, about: &About) -> Result<(), Denied> {
        let policy = self.0.cluster.driver().progress().borrow().policy.clone();
        let need = |verb: &str, resource: &str| {
            let principal = caller.principal();
            match policy.check(caller, verb, resource) {
                Some(_) => Ok(()),
                None => Err(Denied { principal, verb: verb.into(), resource: resource.into() }),
            }
        };
        let read = match about {
            About::Trunk(about) => return need("read", &format!("trunks/{}", about.trunk_id)),
            About::Phones(about) if !about.account.is_empty() => {
                return need("read", &format!("trunks/{}", about.account));
            }
            About::Facts(_) | About::Phones(_) | About::Sources(_) => {
                return need("read", "trunks/*");
            }
            About::Legs(_) => "calls".to_owned(),
            About::Trace(about) if about.whole => {
                need("reveal", ALL_CALLS)?;
                format!("trunks/{}/messages", about.trunk_id)
            }
            About::Trace(about) => format!("trunks/{}/trace", about.trunk_id),
            _ => return Ok(()),
        };
        need("read", ALL_CALLS)?;
        self.0.reads.note_polled(caller, &read);
        Ok(())
    }
}
