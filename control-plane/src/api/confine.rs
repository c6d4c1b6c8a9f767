//! Confines a tenant's service to that tenant's resources. The gate checks the names in a message; only the
//! state knows who owns a number and what a tenant was granted.

use control_core::level::PROGRAMS;
use control_core::replica::Replica;
use proto::control::Expect;
use proto::identity::Identity;
use proto::raft::command::Kind;

use super::read::Freshness;
use super::{Api, Failure};
use crate::access::Denied;

impl Api {
    /// Refuses a write of numbers that reaches beyond the caller's tenants.
    pub(super) async fn confine(&self, caller: &Identity, kind: &mut Kind) -> Result<(), Failure> {
        let (verb, tenant) = match kind {
            Kind::RejectNumber(c) => {
                return self.pin_owner(caller, "release", &c.e164, &mut c.expect).await;
            }
            Kind::SuspendNumber(c) => {
                return self.pin_owner(caller, "transfer", &c.e164, &mut c.expect).await;
            }
            Kind::ResumeNumber(c) => {
                return self.pin_owner(caller, "transfer", &c.e164, &mut c.expect).await;
            }
            Kind::AllocateNumber(c) => ("allocate", c.tenant.clone()),
            Kind::AllocateNumbers(c) => ("allocate", c.tenant.clone()),
            Kind::UpdateNumber(c) => ("allocate", c.tenant.clone()),
            Kind::CreatePortOrder(c) => ("transfer", c.tenant.clone()),
            _ => return Ok(()),
        };
        if kind.candidates().is_empty() || !self.is_confined(caller, verb) {
            return Ok(());
        }
        // More than these are refused for their count.
        let candidates: Vec<_> =
            kind.candidates().iter().take(control_core::command::LIST_MAX).cloned().collect();
        let inspect = move |replica: &Replica| {
            let foreign =
                candidates.iter().find(|candidate| !replica.state().is_given(&tenant, candidate));
            // Until an upgrade is complete, no tenant can be given anything.
            let target = foreign.filter(|_| replica.feature_level() >= PROGRAMS)?.target();
            Some(format!(
                "tenant {tenant} was not given {target}: an operator does that with `meshctl tenants \
                 put --trunks`, or makes an app with --tenant"
            ))
        };
        let (refusal, _) = self.0.cluster.read(Freshness::Linearizable, inspect).await?;
        refusal.map_or(Ok(()), |why| Err(Failure::forbidden(why)))
    }

    /// If a write names no tenant, the number must be the caller's, and stay so until the write is applied.
    async fn pin_owner(
        &self,
        caller: &Identity,
        verb: &'static str,
        e164: &str,
        expect: &mut Option<Expect>,
    ) -> Result<(), Failure> {
        if !self.is_confined(caller, verb) {
            return Ok(());
        }
        let e164 = e164.to_owned();
        let caller = caller.clone();
        let named = expect.as_ref().map_or(0, |expect| expect.generation);
        let inspect = move |replica: &Replica| {
            let number = replica.state().number(&e164).unwrap_or_default();
            let owner = format!("tenants/{}", number.tenant);
            let is_foreign = !number.tenant.is_empty()
                && replica.state().policy().check(&caller, verb, &owner).is_none();
            // A generation that is yet to come may be anybody's.
            if is_foreign || named > number.generation {
                return Err(Denied {
                    principal: caller.principal(),
                    verb: verb.into(),
                    resource: "a number of another tenant".into(),
                });
            }
            // A request that is sent again after it freed the number must be the same command.
            Ok(number.generation.saturating_sub(u64::from(number.tenant.is_empty())))
        };
        let generation = self.0.cluster.read(Freshness::Linearizable, inspect).await?.0?;
        if named == 0 {
            // A number that never had an owner must match none, and 0 would match all.
            expect.get_or_insert_default().generation =
                if generation == 0 { u64::MAX } else { generation };
        }
        Ok(())
    }

    fn is_confined(&self, caller: &Identity, verb: &str) -> bool {
        self.0.cluster.driver().progress().borrow().policy.is_confined(caller, verb)
    }
}
