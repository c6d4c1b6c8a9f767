//! Lists and aborts the halves of a lost POP that wait for their re-INVITE.
//!
//! They wait because carriers limit the rate of re-INVITEs. An operator can abort them if that load harms the
//! carrier.

use std::collections::BTreeMap;

use proto::id::{PopId, TrunkId};
use proto::time::Instant;

use super::adopt::is_urgent;
use super::{Takeover, TakeoverState};
use crate::call::{Call, Calls, Input, TakeoverInput};
use crate::resources::CallKey;

/// One trunk's halves from lost POPs whose peers have yet to follow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    pub halves: usize,
    /// The last of them has its turn, or is tried again, at this time. `None` means that all were asked.
    pub until: Option<Instant>,
}

impl Takeover<'_> {
    pub(crate) fn abort_takeover(&mut self, trunk: Option<&TrunkId>, now: Instant) -> usize {
        self.adopt_all(now);
        let is_meant = |call: &Call| {
            let of_trunk = trunk.is_none_or(|trunk| call.half.leg.trunk == *trunk);
            of_trunk
                && !is_urgent(&call.half.record)
                && call.is_taken_over(&self.resources.config.id)
        };
        let meant = self.calls.iter().filter(|(_, call)| is_meant(call));
        let meant: Vec<(CallKey, bool)> =
            meant.map(|(key, call)| (*key, call.reinvite_at().is_some())).collect();
        for (key, _) in &meant {
            self.deliver(*key, Input::Takeover(TakeoverInput::Aborted), now);
        }

        meant.iter().filter(|(_, waits)| *waits).count()
    }

    /// Shortens the queues, so that the next half waits only behind those that are left.
    pub(crate) fn repace(&mut self) {
        let gap = self.resources.config.limits.reinvite_gap();
        let mut left: BTreeMap<&TrunkId, Instant> = BTreeMap::new();
        for (of, at) in
            self.calls.values().filter_map(|c| Some((&c.half.leg.trunk, c.reinvite_at()?)))
        {
            let next = left.entry(of).or_insert(at + gap);
            *next = (*next).max(at + gap);
        }
        self.guard.pace.retain(|of, next| {
            let Some(last) = left.get(of) else { return false };
            // One that is tried again later keeps nobody waiting.
            *next = (*next).min(*last);
            true
        });
    }
}

/// Returns what is left to do, by trunk.
pub(crate) fn backlogs(
    state: &TakeoverState,
    calls: &Calls,
    own: &PopId,
) -> BTreeMap<TrunkId, Backlog> {
    let mut found: BTreeMap<TrunkId, Backlog> = BTreeMap::new();
    let taken = calls.values().filter(|call| call.is_taken_over(own));
    for call in taken {
        let backlog = found.entry(call.half.leg.trunk.clone()).or_default();
        backlog.halves += 1;
        let is_waiting = state.rates.is_waiting(call.half.key);
        let at = if is_waiting {
            state.rates.last_turn(&call.half.leg.trunk)
        } else {
            call.reinvite_at()
        };
        backlog.until = backlog.until.max(at);
    }
    for trunk in state.queue.trunks() {
        let backlog = found.entry(trunk.clone()).or_default();
        backlog.halves += 1;
        backlog.until = backlog.until.max(state.queue.deadline());
    }
    found
}
