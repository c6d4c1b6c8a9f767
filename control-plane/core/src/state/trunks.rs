//! Trunks: connections to carriers and PBXs.

use prost::Message as _;
use proto::control::{
    App, FailoverTest, Resource, RouteCandidate, Transport, Trunk, TrunkProfile, resource,
    resource_key,
};
use proto::profile::phone::is_phone;
use proto::raft::{Done, Reason, Rejected, UpdateTrunk, outcome};

use super::{Answer, State, Step, Store, refuse, rejected};
use crate::object::{Object as _, Reference};
use crate::secrets::{hide_passwords, keep_passwords};

pub(crate) const TRUNKS_MAX: usize = 100_000;

/// Returns whether the trunk lists the POPs that its carrier accepts, and this is none of them.
fn excludes(trunk: &Trunk, pop_id: &str) -> bool {
    let mut named = trunk.pop_ids.iter().chain(&trunk.accepted_pop_ids);
    !trunk.accepted_pop_ids.is_empty() && !named.any(|id| id == pop_id || id == "*")
}

impl<S: Store> State<S> {
    pub(super) fn update_trunk(&mut self, update: &UpdateTrunk, step: &mut Step) -> Answer {
        let mut trunk = update.trunk.clone().unwrap_or_default();
        let Some(stored) = self.trunk(&trunk.trunk_id) else {
            return refuse(Reason::NotFound, format!("there is no trunk {}", trunk.trunk_id));
        };
        let mut visible = stored.clone();
        hide_passwords(&mut visible);
        if Trunk::decode(update.previous.as_slice()).ok() != Some(visible) {
            let message = "the trunk changed since it was read, or has fields that the client \
                           does not know";
            return refuse(Reason::Conflict, message);
        }
        keep_passwords(&mut trunk, stored)?;
        self.put_trunk(&trunk, step)
    }

    /// A trunk without `profile` may come from a client that knows neither profiles nor TLS, and has
    /// read it as UDP. Neither can be stored below feature level 7, so older entries apply as ever.
    pub(super) fn put_trunk(&mut self, trunk: &Trunk, step: &mut Step) -> Answer {
        let mut trunk = trunk.clone();
        if let Some(old) = self.trunk(&trunk.trunk_id) {
            let ends_tls = old.transport() == Transport::Tls && trunk.transport != old.transport;
            if ends_tls && trunk.profile.is_none() {
                let message = "transport is TLS, which this write would end: use a newer meshctl, \
                               or send a profile if that is meant";
                return refuse(Reason::Invalid, message);
            }
            self.index.conflicts.remove_trunk(&old);
            let peer = |of: &Trunk| (of.host.clone(), of.port, of.transport, of.media_encryption);
            let test = self.failover_test(&trunk.trunk_id);
            let is_excluded = test.is_some_and(|test| excludes(&trunk, &test.standby_pop_id));
            if is_excluded || peer(&old) != peer(&trunk) {
                self.delete_failover_test(&trunk.trunk_id, step)?;
            }
            trunk.profile = trunk.profile.or(old.profile);
        } else {
            if self.index.trunks >= TRUNKS_MAX {
                return refuse(Reason::Limit, format!("there are {TRUNKS_MAX} trunks already"));
            }
            self.index.trunks += 1;
        }
        trunk.profile.take_if(|profile| *profile == TrunkProfile::default());
        self.index.conflicts.add_trunk(&trunk);
        self.tables.put(&trunk);
        step.put(Resource { kind: Some(resource::Kind::Trunk(trunk)) });
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(super) fn delete_trunk(&mut self, trunk_id: &str, step: &mut Step) -> Answer {
        let Some(old) = self.trunk(trunk_id) else {
            return refuse(Reason::NotFound, format!("there is no trunk {trunk_id}"));
        };
        if let Some(uses) = self.index.trunk_uses.get(trunk_id) {
            let message = format!(
                "{uses} routes and numbers leave through trunk {trunk_id}: change them first"
            );
            return refuse(Reason::InUse, message);
        }
        self.check_unreferenced(&Reference::Trunk(trunk_id.into()))?;
        self.index.trunks = self.index.trunks.saturating_sub(1);
        self.index.conflicts.remove_trunk(&old);
        self.price_lists_of(trunk_id).iter().for_each(|list| self.remove_prices(list, step));
        self.withdraw_trunk(trunk_id, step);
        self.delete_failover_test(trunk_id, step)?;
        self.delete_revoked_users(trunk_id, step)?;
        // The next account of this name must not find destinations open that were opened for this one.
        if is_phone(&old) {
            self.delete_destinations(&format!("trunk/{trunk_id}"), step);
        }
        self.tables.delete::<Trunk>(trunk_id);
        step.delete(resource_key::Kind::TrunkId(trunk_id.into()));
        Ok(outcome::Kind::Done(Done {}))
    }

    pub fn failover_test(&self, trunk_id: &str) -> Option<FailoverTest> {
        FailoverTest::decode(self.object(&FailoverTest::key("", trunk_id))?.body.as_slice()).ok()
    }

    pub(super) fn record_failover_test(
        &mut self,
        test: &FailoverTest,
        now_ms: u64,
        step: &mut Step,
    ) -> Answer {
        self.check_exists(&Reference::Trunk(test.trunk_id.clone()))?;
        // That one standby works says nothing about another that has failed.
        let is_open = |stored: FailoverTest| {
            !stored.proved
                && stored.standby_pop_id != test.standby_pop_id
                && self.pop(&stored.standby_pop_id).is_some()
        };
        if test.proved && self.failover_test(&test.trunk_id).is_some_and(is_open) {
            return Ok(outcome::Kind::Done(Done {}));
        }
        self.put_object(&FailoverTest { tested_ms: now_ms, ..test.clone() }.to_any(), step)
    }

    fn delete_failover_test(&mut self, trunk_id: &str, step: &mut Step) -> Result<(), Rejected> {
        if self.failover_test(trunk_id).is_some() {
            self.delete_object(&FailoverTest::key("", trunk_id), "", step)?;
        }
        Ok(())
    }

    /// All trunks and apps of these candidates exist.
    pub(super) fn check_candidates(&self, candidates: &[RouteCandidate]) -> Result<(), Rejected> {
        for RouteCandidate { trunk_id, app_id, .. } in candidates {
            let (kind, id, exists) = match app_id.is_empty() {
                true => ("trunk", trunk_id, self.tables.contains::<Trunk>(trunk_id)),
                false => ("app", app_id, self.tables.contains::<App>(app_id)),
            };
            if !exists {
                return Err(rejected(Reason::NotFound, format!("there is no {kind} {id}")));
            }
        }
        Ok(())
    }
}

impl super::Index {
    pub(super) fn use_trunks(&mut self, candidates: &[RouteCandidate]) {
        for candidate in candidates {
            self.trunk_uses.update(candidate.target().into_owned(), |uses| *uses += 1);
        }
    }

    pub(super) fn unuse_trunks(&mut self, candidates: &[RouteCandidate]) {
        for candidate in candidates {
            if let Some(uses) = self.trunk_uses.get_mut(&*candidate.target()) {
                *uses = uses.saturating_sub(1);
                if *uses == 0 {
                    self.trunk_uses.remove(&*candidate.target());
                }
            }
        }
    }
}
