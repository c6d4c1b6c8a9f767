//! Inherits the addresses of a lost POP, which the network routes to its heir (`[[inherit]]`), so that its
//! halves continue without their peers noticing.
//!
//! The addresses are ours from the verdict until the POP registers again. The peers are then re-INVITEd to
//! our own addresses, and after the last has moved the inherited ones are released, which their announcer
//! sees in `Pop::inherited`. Calls of a trunk that follows no re-INVITE stay until they end, and the POP is told
//! to stand by meanwhile. If the POP restarts before any verdict, it keeps its addresses and nothing is
//! inherited.

use std::collections::BTreeMap;

use proto::call::AddressesInUse;
use proto::call::guard_message::Kind as GuardKind;
use proto::id::PopId;
use proto::profile::failover::follows_reinvite;
use proto::time::{Duration, Instant};

use super::Takeover;
use super::feed::send_guard_message;
use crate::call::{Call, Input, Place, RestoredHalf, TakeoverHooks as _, TakeoverInput};
use crate::resources::{CallKey, PopCommand};

const REMINDER_INTERVAL: Duration = Duration::from_secs(1);
/// A POP uses its addresses again after so long without a reminder.
const REMINDER_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of a POP's inherited addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InheritState {
    Ours,
    /// The system did not give them.
    Refused,
    /// The POP wants them back.
    Returning,
}

/// Bounded by the POPs that the configuration names.
pub(crate) type InheritStates = BTreeMap<PopId, InheritState>;

impl Takeover<'_> {
    pub(crate) fn handle_not_inherited(&mut self, pop: &PopId, now: Instant) {
        if let Some(hold) = self.guard.inherited.get_mut(pop) {
            *hold = InheritState::Refused;
            self.leave_addresses(pop, now);
        }
    }

    /// Takes the addresses of POPs that are lost, and leaves those of POPs that are back.
    pub(super) fn inherit(&mut self, now: Instant) {
        for heritage in self.resources.config.inherit.clone() {
            let pop = heritage.pop.clone();
            let is_lost = self.resources.view.pop(&pop).is_some_and(|known| known.fenced);
            match (is_lost, self.guard.inherited.get(&pop)) {
                (true, None) => {
                    self.guard.inherited.insert(pop, InheritState::Ours);
                    self.resources.command(PopCommand::Inherit(heritage));
                }
                (true, Some(InheritState::Returning)) => {
                    _ = self.guard.inherited.insert(pop, InheritState::Ours)
                }
                (false, Some(InheritState::Ours)) => {
                    self.guard.inherited.insert(pop.clone(), InheritState::Returning);
                    self.guard.remind_at = Some(now);
                    self.leave_addresses(&pop, now);
                }
                (false, Some(InheritState::Refused)) => _ = self.guard.inherited.remove(&pop),
                (true, Some(InheritState::Ours | InheritState::Refused))
                | (false, None | Some(InheritState::Returning)) => {}
            }
        }
    }

    /// Returns the calls at the addresses of this POP, and those that are leaving them.
    fn calls_at_addresses(&self, pop: &PopId) -> Vec<CallKey> {
        let calls = self.calls.iter().filter(|(_, call)| self.is_at_addresses(call, pop));
        calls.map(|(key, _)| *key).collect()
    }

    fn is_at_addresses(&self, call: &Call, pop: &PopId) -> bool {
        let heritage = self.resources.config.inherit.iter().find(|heritage| heritage.pop == *pop);
        heritage.is_some_and(|heritage| heritage.has(&call.half.leg.sip.flow))
            || call.is_moving() && call.half.record.moved_from.as_ref() == Some(pop)
    }

    fn leave_addresses(&mut self, pop: &PopId, now: Instant) {
        for key in self.calls_at_addresses(pop) {
            let Some(call) = self.calls.get(&key).filter(|it| !self.must_stay(it, pop)) else {
                continue;
            };
            let at =
                self.guard.pace(call.half.leg.trunk.clone(), &self.resources.config.limits, now);
            self.deliver(key, Input::Takeover(TakeoverInput::ReturnToOwnAddress(at)), now);
        }
    }

    /// Returns whether a re-INVITE away from the addresses of this POP would end the call.
    fn must_stay(&self, call: &Call, pop: &PopId) -> bool {
        self.guard.inherited.get(pop) == Some(&InheritState::Returning)
            && call.half.leg.media.is_away()
            && !self.resources.view.trunk(&call.half.leg.trunk).is_none_or(follows_reinvite)
    }

    /// Tells each POP that has returned while calls must stay at its addresses.
    pub(super) fn remind_of_addresses(&mut self, now: Instant) {
        if self.guard.remind_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        for pop in Vec::from_iter(self.guard.inherited.keys().cloned()) {
            let stays =
                |call: &Call| self.must_stay(call, &pop) && self.is_at_addresses(call, &pop);
            if !self.calls.values().any(stays) {
                continue;
            }
            self.guard.remind_at = Some(now + REMINDER_INTERVAL);
            if self.resources.reaches(&pop) {
                let stream = self.resources.open_guard_stream(pop);
                let kind = GuardKind::AddressesInUse(AddressesInUse {});
                send_guard_message(&stream, kind, self.resources);
                self.resources.close_stream(stream);
            }
        }
    }

    pub(crate) fn handle_addresses_in_use(&mut self, by: &PopId, now: Instant) {
        if self.resources.config.heir.as_ref() == Some(by) {
            self.guard.lent_until = Some(now + REMINDER_TIMEOUT);
        }
    }

    /// Gives back what the last call has left. It runs after every event, so it stops at the first call that
    /// is still there, and searches all calls only when it knows of none.
    pub(super) fn release_addresses(&mut self) {
        let is_left = |(_, hold): &(&PopId, &InheritState)| **hold == InheritState::Returning;
        let returning: Vec<PopId> =
            self.guard.inherited.iter().filter(is_left).map(|(pop, _)| pop.clone()).collect();
        for pop in returning {
            let mut keys = self.guard.at_inherited.remove(&pop).unwrap_or_default();
            let is_there = |key: &CallKey| {
                self.calls.get(key).is_some_and(|call| self.is_at_addresses(call, &pop))
            };
            while keys.pop_if(|key| !is_there(key)).is_some() {}
            if keys.is_empty() {
                keys = self.calls_at_addresses(&pop);
            }
            if keys.is_empty() {
                self.disinherit(&pop);
            } else {
                self.guard.at_inherited.insert(pop, keys);
            }
        }
    }

    fn disinherit(&mut self, pop: &PopId) {
        let heritage = self.resources.config.inherit.iter().find(|heritage| heritage.pop == *pop);
        if self.guard.inherited.remove(pop).is_some_and(|hold| hold != InheritState::Refused)
            && let Some(heritage) = heritage.cloned()
        {
            self.resources.command(PopCommand::Disinherit(heritage));
        }
    }

    /// We are lost ourselves, or another has our name.
    pub(super) fn disinherit_all(&mut self) {
        for pop in self.guard.inherited.keys().cloned().collect::<Vec<_>>() {
            self.disinherit(&pop);
        }
    }

    /// Returns where a half of a lost POP continues without a re-INVITE, or `None` if the peer is
    /// re-INVITEd.
    pub(super) fn place(&self, from: &PopId, restored: &RestoredHalf) -> Option<Place> {
        if self.resources.config.partner.is_some() {
            return self.floating_place(from, restored);
        }
        let heritage =
            self.resources.config.inherit.iter().find(|heritage| heritage.pop == *from)?;
        let place = restored.place.as_ref().filter(|_| !self.resources.config.media_shared)?;
        let is_there = heritage.sip.contains(&(restored.transport, place.sip))
            && heritage.media.all().any(|media| media == place.media.ip())
            && self.guard.inherited.get(from) == Some(&InheritState::Ours);
        is_there.then(|| place.clone())
    }
}

impl super::TakeoverState {
    pub(crate) fn inherited(&self) -> Vec<PopId> {
        let held = self.inherited.iter().filter(|(_, hold)| **hold != InheritState::Refused);
        held.map(|(pop, _)| pop.clone()).collect()
    }
}
