//! The calls that go on at a POP after it learns that it was fenced: those that began while it was cut off, those
//! that only POPs on its side have guarded, and those that still ring and are known to no other POP. `provisional.rs` then asks
//! whether a standby has an answered one after all.

use std::collections::BTreeSet;

use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::Takeover;
use super::adopt::is_urgent;
use crate::call::{Call, Name, Phase};
use crate::resources::CallKey;

/// POPs that were cut off together register again within this time of each other.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);

/// The other POPs in reach while this one had neither a lease nor a majority. They were fenced with it, and have
/// taken nothing over.
#[derive(Debug, Default)]
pub(super) struct SameSide {
    pops: BTreeSet<PopId>,
    until: Instant,
}

impl SameSide {
    pub(super) fn contains(&self, pop: &PopId) -> bool {
        self.pops.contains(pop)
    }

    pub(super) fn handle_lease(&mut self, now: Instant) {
        if self.until <= now {
            self.pops.clear();
        }
    }
}

impl Takeover<'_> {
    pub(super) fn note_same_side(&mut self, now: Instant) {
        let resources = &*self.resources;
        if resources.unseen_pops.is_empty() || self.guard.has_lease(now) || self.reaches_majority()
        {
            return;
        }
        let others =
            resources.view.pops().map(|(id, _)| id).filter(|id| **id != resources.config.id);
        let reached =
            others.filter(|id| resources.reaches(id) && !resources.unseen_pops.contains(*id));
        self.guard.same_side.pops = reached.cloned().collect();
    }

    /// Lists the halves that stay, and has the other POPs asked about their calls.
    pub(super) fn retain_calls(&mut self, now: Instant) -> BTreeSet<CallKey> {
        self.guard.same_side.until = now + RETURN_TIMEOUT;
        let answered =
            Vec::from_iter(self.calls.values().filter(|it| it.phase() == Phase::Answered));
        let leaving = answered.iter().filter(|call| !self.may_retain(call));
        let leaving: BTreeSet<CallId> = leaving.map(|call| call.half.call_id).collect();
        let mut retained = BTreeSet::new();
        for call in answered.into_iter().filter(|call| !leaving.contains(&call.half.call_id)) {
            self.guard.provisional.add_retained(&call.half, now);
            retained.insert(call.half.key);
        }
        let ringing = self.calls.values().filter(|it| it.phase() == Phase::SettingUp);
        let local = ringing.filter(|it| it.half.peer().is_none());
        retained.extend(local.filter(|it| !self.may_be_refused(it)).map(|it| it.half.key));
        retained
    }

    /// Returns whether a standby may have sent the caller 503, after which an answer would be billed to nobody.
    /// An emergency call goes on in any case.
    fn may_be_refused(&self, call: &Call) -> bool {
        let guard = &*self.guard;
        let record = &call.half.record;
        !is_urgent(record)
            && guard.last_lease.is_some_and(|until| record.started < until)
            && guard.unguarded_legs.standbys(call.half.key).any(|it| !guard.same_side.contains(it))
    }

    fn may_retain(&self, call: &Call) -> bool {
        let guard = &*self.guard;
        let own = &self.resources.config.id;
        let name = Name::of(&call.half);
        let is_arriving =
            guard.waiting.contains_key(&name) || call.is_others(own) || call.is_taken_over(own);
        let has_failed_over = guard.is_kept(name, &self.resources.view)
            && guard.holders(name).any(|(pop, _)| !guard.same_side.contains(pop));
        !is_arriving
            && !has_failed_over
            && !call.half.leg.media.is_away()
            && call.half.peer().is_none_or(|peer| guard.same_side.contains(peer))
    }
}
