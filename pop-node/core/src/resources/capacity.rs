//! Whether this POP takes calls, and how many it and its trunks have.

use std::collections::BTreeMap;

use proto::control::Pop;
use proto::id::{CallId, PopId, TrunkId};

use super::{Handle, Refusal, Resources};

/// A call that is transcoded costs as much as so many that are relayed.
const TRANSCODED_COST: usize = 10;
/// Emergency calls may exceed the limit of takeovers by a tenth of `max_calls`, and by so many calls at least.
const EMERGENCY_CALLS_MIN: usize = 10;
/// Calls of other POPs may exceed `max_calls` and `max_cost` by a quarter, and by so many calls at least.
const TAKEOVER_MARGIN_MIN: usize = 10;

/// Returns what a call costs, counted in relayed ones.
pub(crate) const fn call_cost(is_transcoded: bool) -> usize {
    if is_transcoded { TRANSCODED_COST } else { 1 }
}

/// Returns how far takeovers may fill a POP that has this limit.
fn takeover_limit(limit: usize) -> usize {
    limit.saturating_add((limit / 4).max(TAKEOVER_MARGIN_MIN))
}

/// The capacity that a new call needs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Demand {
    pub(crate) is_transcoded: bool,
    pub(crate) is_emergency: bool,
}

/// The calls of lost POPs that wait to be adopted. New calls leave them room.
#[derive(Debug, Default)]
pub(crate) struct QueuedCalls {
    pub(crate) calls: usize,
    pub(crate) dialogs: BTreeMap<Handle, CallId>,
}

impl Resources {
    /// Returns why no call is taken at all, if so.
    pub(crate) fn closed(&self) -> Option<Refusal> {
        self.closed_to(false)
    }

    /// Returns the same for a call that `may_skip_registration`, which a returning POP takes at once.
    pub(crate) fn closed_to(&self, may_skip_registration: bool) -> Option<Refusal> {
        if self.is_revoked {
            return Some(Refusal::Revoked);
        }
        if self.is_standby {
            return Some(Refusal::Standby);
        }
        if self.fenced && !(self.is_returning && may_skip_registration) {
            return Some(Refusal::Fenced);
        }
        (self.closing && self.ready_partner().is_none()).then_some(Refusal::ShuttingDown)
    }

    pub(crate) fn cordoned(&self) -> Option<Refusal> {
        let is_cordoned = self.view.is_cordoned(&self.config.id) && self.ready_partner().is_none();
        is_cordoned.then_some(Refusal::Cordoned)
    }

    /// Returns the partner if it could take our addresses now. Until it has, carriers have nobody else to call.
    pub(crate) fn ready_partner(&self) -> Option<(&PopId, &Pop)> {
        let id = self.config.partner.as_ref().filter(|id| self.reaches(id))?;
        let partner = self.view.pop(id)?;
        let is_ready = partner.standby && partner.is_in_service() && !partner.is_unfit();
        (is_ready && self.view.pop(&self.config.id)?.is_paired_with(partner))
            .then_some((id, partner))
    }

    /// Returns why no call is taken from a trunk, if so. From other POPs they are when we are cordoned: they
    /// have nobody else.
    pub(crate) fn refusal_of_new_calls(&self) -> Option<Refusal> {
        self.closed().or(self.cordoned())
    }

    /// Returns whether there is no room for another call. Calls that came in or left here count, a local one
    /// once.
    pub(crate) fn is_overloaded(&self, demand: Demand) -> bool {
        let limits = &self.config.limits;
        if demand.is_emergency {
            let reserve = (limits.max_calls / 10).max(EMERGENCY_CALLS_MIN);
            return self.live_calls >= takeover_limit(limits.max_calls).saturating_add(reserve);
        }
        let cost = call_cost(demand.is_transcoded);
        let queued = self.queued.calls;
        self.live_calls + queued >= limits.max_calls
            || self.cost() + queued + cost > limits.max_cost
    }

    /// Returns how many more calls may be taken over, and what they may cost. Beyond that, the calls that are
    /// here already would suffer.
    pub(crate) fn takeover_room(&self) -> (usize, usize) {
        let room = |limit: usize, used: usize| takeover_limit(limit).saturating_sub(used);
        let limits = &self.config.limits;
        (room(limits.max_calls, self.live_calls), room(limits.max_cost, self.cost()))
    }

    pub(crate) fn can_take_over(&self, calls: usize, is_transcoded: bool) -> bool {
        let (free_calls, free_cost) = self.takeover_room();
        calls <= free_calls && calls + call_cost(is_transcoded) - 1 <= free_cost
    }

    /// Returns what all calls cost, counted in relayed ones.
    pub(crate) fn cost(&self) -> usize {
        self.live_calls + self.transcoding * (TRANSCODED_COST - 1)
    }

    /// A half begins or ceases to transcode.
    pub(crate) fn count_transcoding(&mut self, begins: bool) {
        self.transcoding = self.transcoding.saturating_add_signed(if begins { 1 } else { -1 });
    }

    /// Returns whether a trunk is full, counting its calls in both directions.
    pub(crate) fn is_full(&self, trunk: &TrunkId) -> bool {
        let limit = self.view.trunk(trunk).and_then(|it| self.view.call_limit(it, &self.config.id));
        limit.is_some_and(|limit| self.trunk_calls.get(trunk).copied().unwrap_or(0) >= limit)
    }

    /// Refuses all new calls, because the process is to end.
    pub(crate) fn begin_closing(&mut self) {
        self.closing = true;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    pub(crate) fn set_fenced(&mut self, fenced: bool) {
        self.fenced = fenced;
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.fenced
    }

    pub(crate) fn live_calls(&self) -> usize {
        self.live_calls
    }

    pub(crate) fn add_calls(&mut self, calls: usize) {
        self.live_calls += calls;
    }

    pub(crate) fn remove_calls(&mut self, calls: usize) {
        self.live_calls = self.live_calls.saturating_sub(calls);
    }

    pub(crate) fn occupy_trunk(&mut self, trunk: &TrunkId) {
        *self.trunk_calls.entry(trunk.clone()).or_default() += 1;
    }

    pub(crate) fn release_trunk(&mut self, trunk: &TrunkId) {
        if let Some(calls) = self.trunk_calls.get_mut(trunk) {
            *calls = calls.saturating_sub(1);
            if *calls == 0 {
                self.trunk_calls.remove(trunk);
            }
        }
    }
}
