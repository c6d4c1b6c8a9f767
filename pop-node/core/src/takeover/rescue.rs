//! Asks a half's guardian to re-INVITE a peer that no longer responds to this POP, once, before the call
//! ends. Other POPs still reach us, so the upstream to the carrier may be cut, or a firewall may block us.
//!
//! It works like a drain, with two differences: the guardian has less time, because a caller hears silence;
//! and if it fails too, the call is over and only the guardian can send the BYE. The guardian prevents
//! storms: it re-INVITEs at the carrier's pace, and refuses rescues that would come too late or take ports
//! that new calls need.

use proto::time::{Duration, Instant};

use super::Takeover;
use super::adopt::is_urgent;
use super::drain::HandoverState;
use crate::call::{Input, Name, RESCUE_TIMEOUT, RestoredHalf, TakeoverHooks as _, TakeoverInput};
use crate::resources::CallKey;

/// An upper bound on the round trip to the guardian.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// A peer that is re-INVITEd later than so long before the end would not answer in time.
const ANSWER_TIME_MIN: Duration = Duration::from_secs(1);

impl Takeover<'_> {
    /// The peer of this half answers nothing: another POP may reach it.
    pub(super) fn rescue(&mut self, key: CallKey, now: Instant) {
        let Some(name) = self.calls.get(&key).map(|call| Name::of(&call.half)) else { return };
        if self.guard.is_offered(name) {
            // It was offered with the other half of its call, or because we are drained.
            return;
        }
        if !self.may_leave(name, true, now) || !self.has_fit_taker(name) {
            return self.deliver(key, Input::Takeover(TakeoverInput::PeerUnreachable), now);
        }
        let until = now + RESCUE_TIMEOUT.saturating_sub(ROUND_TRIP_MAX);
        for half in [name, name.other()] {
            if let Some(guardian) = self.hand_over(half, Some(until), now) {
                self.guard.handing.insert(half, HandoverState::Last(until, guardian));
            }
        }
    }

    /// One that may be gone soon, or is to take no calls, is no help.
    fn has_fit_taker(&self, name: Name) -> bool {
        let taker = self.guard.taker(name, true);
        let known = taker.and_then(|taker| self.resources.view.pop(&taker));
        known.is_some_and(|pop| !(pop.cordoned || pop.draining || pop.expired || pop.fenced))
    }

    /// Returns whether the peer of a half can be re-INVITEd before its POP ends the call. If that POP was
    /// asked to take the other half, neither reaches both peers.
    pub(super) fn can_rescue(&self, restored: &RestoredHalf, until: Instant, now: Instant) -> bool {
        let next = self.guard.last_turn(&restored.trunk).filter(|_| !is_urgent(&restored.record));
        let at = next.map_or(now, |next| now.max(next));
        let in_time = at + ANSWER_TIME_MIN <= until && self.resources.ports.have_room(now);
        in_time && !self.guard.is_offered(restored.name.other())
    }
}
