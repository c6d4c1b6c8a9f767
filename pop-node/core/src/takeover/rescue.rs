//! The peer of a half answers nothing here, and other POPs hear us well: the upstream to its carrier may be
//! cut, or a firewall closed to us. Its guardian is asked to re-INVITE it, once, before the call ends.
//!
//! It works like a drain, but for this: the guardian has less time, for somebody hears silence; and if it
//! does not succeed either, the call is over, which the peer can hear from the guardian only. Storms are held
//! back there: it re-INVITEs at the pace of the carrier, and refuses what would come too late, or take the
//! ports that new calls need.

use proto::time::{Duration, Instant};

use super::Takeover;
use super::adopt::is_urgent;
use super::drain::Handing;
use crate::call::{Custody as _, Input, LAST_CHANCE, Name, RestoredHalf, TakeoverInput};
use crate::resources::CallKey;

/// The words to the guardian and back take less.
const WORDS: Duration = Duration::from_secs(2);
/// A peer that is re-INVITEd later than so long before the end would not answer in time.
const ANSWER: Duration = Duration::from_secs(1);

impl Takeover<'_> {
    /// The peer of this half answers nothing: another POP may reach it.
    pub(super) fn rescue(&mut self, key: CallKey, now: Instant) {
        let Some(name) = self.calls.get(&key).map(|call| Name::of(&call.half)) else { return };
        if self.guard.is_offered(name) {
            // It was offered with the other half of its call, or because we are drained.
            return;
        }
        if !self.may_leave(name, true) || !self.has_fit_taker(name) {
            return self.deliver(key, Input::Takeover(TakeoverInput::PeerUnreachable), now);
        }
        let until = now + LAST_CHANCE.saturating_sub(WORDS);
        for half in [name, name.other()] {
            if let Some(guardian) = self.hand_over(half, Some(until), now) {
                self.guard.handing.insert(half, Handing::Last(until, guardian));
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
        let next = self.guard.pace.get(&restored.trunk).filter(|_| !is_urgent(&restored.record));
        let at = next.map_or(now, |next| now.max(*next));
        let in_time = at + ANSWER <= until && self.resources.ports.have_room(now);
        in_time && !self.guard.is_offered(restored.name.other())
    }
}
