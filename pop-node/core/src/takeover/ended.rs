//! Keeps the billable CDR of a guarded half provisional until no standby can write another.
//!
//! ```text
//!   the half ends ─▶ the CDR is on disk and copied ─▶ standbys forget the half ─▶ the CDR is exported
//! ```
//!
//! A standby refuses the end of a half whose POP is lost, so its confirmation proves that it will not take
//! the half over. Should this POP be lost before all have confirmed, `provisional.rs` decides.

use std::collections::{BTreeMap, BTreeSet};

use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::own::StandbyState;
use super::provisional::PROVISIONAL_TIMEOUT;
use super::{Takeover, TakeoverState};
use crate::call::Name;
use crate::resources::{CallKey, Settlement, is_lost};

/// Standbys forget the call after this in any case: the record that they would write grows ever longer.
const RECORD_COPY_TIMEOUT: Duration = Duration::from_secs(3);
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// A POP that is still part of the mesh waits so many reviews for a standby that has acknowledged no checkpoint.
/// They are counted because a deadline would also pass while the process is paused.
const REVIEWS_MAX: u8 = 6;
/// The CDRs of further halves are exported at once.
const HALVES_MAX: usize = 32_768;

#[derive(Debug)]
struct EndedHalf {
    key: CallKey,
    /// A bridged half has two.
    calls: Vec<CallId>,
    /// The standbys that have not confirmed the end.
    standbys: Vec<StandbyState>,
    /// The standbys are not told yet.
    awaits_copy: bool,
    since: Instant,
    reviews: u8,
}

#[derive(Debug, Default)]
pub(super) struct Ended {
    /// The shell keeps provisional CDRs, copies them, and says when it has.
    is_on: bool,
    halves: BTreeMap<Name, EndedHalf>,
    uncopied: BTreeMap<CallId, Name>,
    review_at: Option<Instant>,
}

impl Ended {
    /// Returns whether the standbys of a half that has ended are to keep it for now.
    pub(super) fn awaits_copy(&self, name: Name) -> bool {
        self.halves.get(&name).is_some_and(|half| half.awaits_copy)
    }

    pub(super) fn is_announced(&self) -> bool {
        self.halves.values().all(|half| !half.awaits_copy)
    }

    /// Gives up waiting for standbys, and returns the calls.
    pub(super) fn take_calls(&mut self) -> Vec<CallId> {
        self.uncopied.clear();
        std::mem::take(&mut self.halves).into_values().flat_map(|half| half.calls).collect()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.review_at.filter(|_| !self.is_empty())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.halves.is_empty()
    }
}

impl TakeoverState {
    pub(crate) fn expect_record_copies(&mut self) {
        self.ended.is_on = true;
    }

    /// See [`TakeoverHooks::hold_record`](crate::call::TakeoverHooks::hold_record).
    pub(super) fn add_ended(
        &mut self,
        name: Name,
        call: CallId,
        is_last: bool,
        now: Instant,
    ) -> bool {
        let ended = &mut self.ended;
        if ended.is_on && self.provisional.hold_cdr(call) {
            return true;
        }
        let Some(own) = self.own.get(&name).filter(|own| !own.standbys.is_empty()) else {
            return false;
        };
        if !ended.is_on || ended.halves.len() >= HALVES_MAX {
            return false;
        }
        if ended.is_empty() {
            ended.review_at = Some(now + REVIEW_INTERVAL);
        }
        let half = ended.halves.entry(name).or_insert_with(|| EndedHalf {
            key: own.key(),
            calls: Vec::new(),
            standbys: own.standbys.clone(),
            awaits_copy: false,
            since: now,
            reviews: 0,
        });
        half.calls.push(call);
        half.awaits_copy |= is_last;
        ended.uncopied.insert(call, name);
        true
    }

    pub(crate) fn handle_record_copied(&mut self, call: CallId) {
        let Some(name) = self.ended.uncopied.remove(&call) else { return };
        let mut calls = self.ended.halves.get(&name).into_iter().flat_map(|half| &half.calls);
        if !calls.any(|call| self.ended.uncopied.contains_key(call)) {
            self.announce_end(name);
        }
    }

    fn announce_end(&mut self, name: Name) {
        let half = self.ended.halves.get_mut(&name).filter(|half| half.awaits_copy);
        let Some(half) = half else { return };
        half.awaits_copy = false;
        let key = half.key;
        for standby in half.standbys.clone() {
            self.forget_at(&standby, name, key);
        }
    }
}

impl Takeover<'_> {
    pub(super) fn handle_end_confirmed(&mut self, standby: &PopId, name: Name) {
        let half = self.guard.ended.halves.get_mut(&name).filter(|half| !half.awaits_copy);
        let Some(half) = half else { return };
        half.standbys.retain(|it| it.pop != *standby);
        let (is_confirmed, key) = (half.standbys.is_empty(), half.key);
        if is_confirmed && self.guard.list_obsolete(&self.resources.view).all(|other| other != key)
        {
            self.export_ended(name, Settlement::Confirmed);
        }
    }

    fn export_ended(&mut self, name: Name, settlement: Settlement) {
        let ended = &mut self.guard.ended;
        for call in ended.halves.remove(&name).into_iter().flat_map(|half| half.calls) {
            ended.uncopied.remove(&call);
            self.resources.settle_record(call, settlement);
        }
    }

    pub(super) fn review_ended(&mut self, now: Instant) {
        if self.guard.ended.deadline().is_none_or(|at| now < at) {
            return;
        }
        self.guard.ended.review_at = Some(now + REVIEW_INTERVAL);
        let view = &self.resources.view;
        let is_fenced = is_lost(view, &self.resources.config.id, self.resources.config.epoch);
        let is_in_mesh = !is_fenced && (self.guard.has_lease(now) || self.reaches_majority());
        let obsolete = BTreeSet::from_iter(self.guard.list_obsolete(view));
        let mut uncopied = Vec::new();
        let mut settled = Vec::new();
        for (name, half) in &mut self.guard.ended.halves {
            // A standby that was lost before us has taken nothing over.
            half.standbys.retain(|it| is_fenced || !is_lost(view, &it.pop, it.epoch));
            let age = now.since(half.since);
            if half.awaits_copy {
                uncopied.extend((age >= RECORD_COPY_TIMEOUT).then_some(*name));
                continue;
            }
            // A standby that has a checkpoint bills the call again whenever this POP is lost.
            let is_held = obsolete.contains(&half.key);
            half.reviews += u8::from(is_in_mesh && !is_held);
            let is_confirmed = half.standbys.is_empty() && !is_held;
            if is_confirmed {
                settled.push((*name, Settlement::Confirmed));
            } else if half.reviews > REVIEWS_MAX || age >= PROVISIONAL_TIMEOUT {
                settled.push((*name, Settlement::Unconfirmed));
            }
        }
        uncopied.into_iter().for_each(|name| self.guard.announce_end(name));
        settled.into_iter().for_each(|(name, settlement)| self.export_ended(name, settlement));
    }

    /// A POP that most sites reach is not fenced, whatever has become of the control plane.
    pub(super) fn reaches_majority(&self) -> bool {
        let resources = &self.resources;
        let pops = resources.view.pops().filter(|(_, pop)| !pop.fenced);
        let is_reached = |id| resources.reaches(id) && !resources.unseen_pops.contains(id);
        proto::site::has_majority(pops.map(|(id, pop)| (pop.site_key(), is_reached(id))))
    }
}
