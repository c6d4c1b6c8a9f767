//! Takes halves that a running POP hands over, because it is drained or cannot reach their peers.

use pop_media::media::Lane;
use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{CallBye, HandoverResult};
use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::adopt::{AdoptOptions, LocalHalf, is_urgent};
use super::drain::REOFFER_DELAY;
use super::feed::send_guard_message;
use super::{Owner, Takeover};
use crate::call::{
    Arrival, Input, NO_MEDIA, Name, RestoredHalf, Side, TakeoverHooks as _, TakeoverInput,
};
use crate::resources::{CallKey, Refusal};

/// A withdrawal may cross the result of the handover. After this, the old POP can no longer end the call.
const WITHDRAWAL_WINDOW: Duration = Duration::from_secs(5);

impl Takeover<'_> {
    /// A POP asks us to take a half while it still has it; `until`: it does not reach the peer, and ends
    /// the call then.
    pub(super) fn take_requested(&mut self, owner: Owner, until: Option<Instant>, now: Instant) {
        self.adopt_call(owner.name.call_id, now);
        let restored = self.guard.restore(&owner);
        let name = owner.name;
        let from = owner.pop.clone();
        if self.guard.has_come(name, &from) {
            return self.answer_handover(&from, name, Status::OK);
        }
        if let Some(LocalHalf { key, .. }) = self.half(name) {
            // Its POP asks again: the half is still on its way, or is here and our answer was lost.
            let comes = self.is_moving(key) || self.guard.waiting.contains_key(&name);
            let call = self.calls.get(&key).filter(|_| !comes);
            if call.is_some_and(|call| call.half.record.moved_from.as_ref() == Some(&from)) {
                self.answer_handover(&from, name, Status::OK);
            }
            return;
        }
        // A standby that claims to have taken the half may hand it on once its POP has let go of it.
        let is_disputed = self.guard.unconfirmed_owners.get(&name).is_some_and(|pop| {
            *pop != from && self.resources.view.pop(pop).is_some_and(|known| !known.fenced)
        });
        if is_disputed
            || self.is_false_owner(&owner)
            || self.known_owner(name).is_some_and(|known| *known != from)
        {
            self.resources.counters.refuse(Refusal::FalseClaim);
            return self.answer_handover(&from, name, Status::NOT_FOUND);
        }
        // Two POPs that offer each other their halves of one call would swap them, and neither would find the other
        // half again. So the call comes together at its inbound POP.
        if name.side == Side::Ingress && self.guard.is_offered(name.other()) {
            return self.answer_handover(&from, name, Status::NOT_FOUND);
        }
        let existing = self.half(name.other());
        let with_other = existing.is_some_and(|other| self.is_moving(other.key));
        let may = |restored: &RestoredHalf| match until {
            Some(until) => self.can_rescue(restored, until, now),
            None => with_other || !self.has_to_wait(restored, now),
        };
        let restored = restored.filter(|restored| with_other || self.is_within_margin(restored));
        let Some(restored) =
            restored.filter(|restored| self.resources.closed().is_none() && may(restored))
        else {
            return self.answer_handover(&from, name, Status::NOT_FOUND);
        };
        let other = Owner { name: name.other(), ..owner.clone() };
        let lane =
            existing.map_or_else(|| self.resources.ports.idlest(), |other| Lane::of(other.leg));
        let at = self.pace(&restored, now);
        let options = AdoptOptions { lane, at, is_requested: true, until, far: None, place: None };
        let taken = self.take(owner, restored, options, now);
        let Some(taken) = taken else { return };
        // Both of one call came: they belong together from now on. One whose other half is here
        // already has it from its old POP until the peer is here, too.
        if let Some(other) = existing.filter(|other| self.is_moving(other.key)) {
            self.join(taken, other, now);
        }
        // Its POP has both and asks for both: the peer of this one may have followed before it asks
        // for the other.
        if existing.is_none() && self.guard.find_held(&other).is_some() {
            self.take_requested(other, until, now);
        }
    }

    /// With this many halves of its trunk queued ahead, its POP should keep it, and ask again.
    fn has_to_wait(&self, restored: &RestoredHalf, now: Instant) -> bool {
        let next = self.guard.last_turn(&restored.trunk);
        next.is_some_and(|next| next.since(now) > REOFFER_DELAY) && !is_urgent(&restored.record)
    }

    /// Its POP waits for the result; of both halves of a call only when both are here.
    pub(super) fn report_handover(&mut self, arrived: Arrival, now: Instant) {
        let Arrival { name, from, last, status, .. } = arrived;
        let other = self.half(name.other());
        let other_moves = other.is_some_and(|other| self.is_moving(other.key));
        if status != Status::OK {
            self.guard.to_return.remove(&name);
            self.answer_handover(&from, name, status);
            if let Some(other) = other {
                self.calls.reconnect_stream(other.key, self.resources, self.guard, now);
            }
            if self.guard.waiting.remove(&name.other()).is_some() {
                // These two results say something about a peer that is not true of the other one.
                let is_own = [NO_MEDIA, Status::NOT_FOUND].contains(&status);
                let status = if is_own { Status::REQUEST_TERMINATED } else { status };
                self.send_back(name.other(), &from, status, last, now);
            } else if other_moves {
                // Its INVITE is out: it goes back when that is answered.
                self.guard.to_return.insert(name.other());
            }
            return;
        }
        if self.half(name).is_none() {
            return self.end_during_handover(name, &from, now);
        }
        if self.guard.to_return.remove(&name) {
            return self.send_back(name, &from, Status::REQUEST_TERMINATED, last, now);
        }
        if other_moves {
            self.guard.waiting.insert(name, from);
            return;
        }
        match (self.half(name), other) {
            (Some(here), Some(other)) if !self.is_paired(here.key) => self.join(here, other, now),
            // Its other half was here and is over, which its old POP learns from that one; or it is not
            // here at all.
            (Some(here), None) if !self.is_alone(here.key) => {
                return self.send_back(name, &from, Status::REQUEST_TERMINATED, last, now);
            }
            _ => {}
        }
        self.keep_handed(name, &from, now);
        if let Some(from) = self.guard.waiting.remove(&name.other()) {
            self.keep_handed(name.other(), &from, now);
        }
    }

    /// One side hung up while halves of the call were on their way here: it is over everywhere.
    fn end_during_handover(&mut self, name: Name, from: &PopId, now: Instant) {
        self.guard.to_return.remove(&name);
        self.keep_handed(name, from, now);
        if let Some(from) = self.guard.waiting.remove(&name.other()) {
            self.keep_handed(name.other(), &from, now);
        }
        // Paired ones learned of it from each other.
        if let Some(LocalHalf { key, .. }) = self.half(name.other()) {
            self.deliver(key, Input::Far(Kind::Bye(CallBye::default())), now);
        }
    }

    /// The POP that offered a half has ended its call with BYE and billed it, so no CDR is written here.
    pub(super) fn drop_withdrawn(&mut self, name: Name, from: &PopId, now: Instant) {
        // It is gone if its peer has rejected the re-INVITE, but the other half may still be here.
        let key = self.find_handed(name, from, now);
        let other = match self.find_handed(name.other(), from, now) {
            // That POP may have let go of it already, and then sends no BYE.
            Some(_) if self.guard.has_come(name.other(), from) => {
                Input::Takeover(TakeoverInput::HandoverAbandoned)
            }
            Some(_) => Input::Takeover(TakeoverInput::Moved),
            None if key.is_some() => Input::Far(Kind::Bye(CallBye::default())),
            None => return,
        };
        for half in [name, name.other()] {
            self.guard.waiting.remove(&half);
            self.guard.to_return.remove(&half);
        }
        if let Some(key) = key {
            self.deliver(key, Input::Takeover(TakeoverInput::Withdrawn), now);
        }
        if let Some(LocalHalf { key, .. }) = self.half(name.other()) {
            self.deliver(key, other, now);
        }
    }

    /// Returns a half that this POP is handing over, or has just handed over.
    fn find_handed(&self, name: Name, from: &PopId, now: Instant) -> Option<CallKey> {
        let key = self.half(name)?.key;
        let call = self.calls.get(&key)?;
        let is_recent = call.is_being_handed_over()
            || self.guard.waiting.contains_key(&name)
            || self.guard.came.get(&name).is_some_and(|(_, at)| now.since(*at) < WITHDRAWAL_WINDOW);
        (is_recent && call.half.record.moved_from.as_ref() == Some(from)).then_some(key)
    }

    /// A half is here for good. Its POP may die before it learns that: neither we nor those that would
    /// have come after us need its checkpoint any more.
    fn keep_handed(&mut self, name: Name, from: &PopId, now: Instant) {
        self.answer_handover(from, name, Status::OK);
        self.guard.stays(name);
        self.guard.remember(name, from, now);
        let own = self.resources.config.id.clone();
        for standbys in self.guard.release(name, from) {
            self.guard.announce_taken(name, from, &standbys, &own);
        }
    }

    /// A half whose peer is here, and which is its old POP's all the same. `last`: that one ends the call.
    fn send_back(&mut self, name: Name, pop: &PopId, status: Status, last: bool, now: Instant) {
        self.answer_handover(pop, name, status);
        if let Some(LocalHalf { key, .. }) = self.half(name) {
            self.deliver(
                key,
                if last {
                    Input::Takeover(TakeoverInput::HandoverAbandoned)
                } else {
                    Input::Takeover(TakeoverInput::Moved)
                },
                now,
            );
        }
    }

    fn answer_handover(&mut self, pop: &PopId, name: Name, status: Status) {
        let Some(stream) = self.guard.incoming_of(pop) else { return };
        let half = Some(name.write());
        let status = u32::from(status);
        send_guard_message(
            &stream,
            GuardKind::Taken(HandoverResult { half, status }),
            self.resources,
        );
    }
}
