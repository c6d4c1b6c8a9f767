//! Halves of a lost POP go on here.

use std::collections::BTreeMap;

use prost::Message as _;
use proto::call::call_message::Kind as FarKind;
use proto::call::guard_message::Kind as Guarding;
use proto::call::{CallBye, Capsule, HandoverResult};
use proto::id::{CallId, Epoch, LegId, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::drain::AGAIN;
use super::feed::say;
use super::{Owner, is_lost, successor};
use crate::call::{
    Arrived, Call, Input, Kept, LinkInput, Name, Place, TakeoverInput, Taking, farewell,
};
use crate::media::Lane;
use crate::pop::Pop;
use crate::resources::{CallKey, EndCause, Record, Resources};

/// A lost POP's half that another guardian should have taken is forgotten after this, and after what it
/// may wait there for its turn.
const FORGET: Duration = Duration::from_secs(300);

/// A half to take.
struct Due {
    owner: Owner,
    kept: Kept,
    over: Option<EndCause>,
    /// When its POP said it.
    said: Instant,
}

/// Somebody called an emergency number, or another short code: those are few.
pub(super) fn is_urgent(record: &Record) -> bool {
    record.to.short_code().is_some()
}

/// An answered half at this POP.
#[derive(Clone, Copy)]
struct LocalHalf {
    name: Name,
    key: CallKey,
    leg: LegId,
}

/// How a half is taken.
struct How {
    lane: Lane,
    /// When its peer is called over.
    at: Instant,
    /// Its POP asked for it.
    asked: bool,
    /// That one does not reach the peer, and ends the call then.
    until: Option<Instant>,
    /// The POP where its other half stays.
    far: Option<PopId>,
    /// Where it goes on without a word to its peer.
    place: Option<Place>,
}

/// Of two POPs that had a half one after the other, the later one counts.
fn add(halves: &mut Vec<Due>, due: Due) {
    match halves.iter_mut().find(|other| other.owner.name == due.owner.name) {
        Some(other) if other.said < due.said => *other = due,
        Some(_) => {}
        None => halves.push(due),
    }
}

impl Pop {
    /// No node can have found us lost before `until`: until then we may take over from others. A
    /// POP that slept, or is cut off, may be lost itself and not know it.
    pub fn handle_lease(&mut self, until: Instant, now: Instant) {
        self.resources.guard.lease = Some(until);
        if until > now {
            self.resources.guard.last_lease = Some(until);
        }
        self.settle(now);
    }

    /// Finds halves that lost their POP, and takes those that are ours to take.
    pub(in crate::pop) fn take_over(&mut self, now: Instant) {
        if !self.resources.guard.stale
            || self.resources.guard.lease.is_none_or(|until| until <= now)
        {
            return;
        }
        self.resources.guard.stale = false;
        let keys: Vec<CallKey> = self.resources.guard.names.keys().copied().collect();
        self.resources.guard.dirty.extend(keys);
        if self.resources.is_fenced() {
            return;
        }
        self.inherit(now);
        self.take_back(now);
        let mut calls: BTreeMap<CallId, Vec<Due>> = BTreeMap::new();
        for owner in self.found_lost(now) {
            if let Some(due) = self.is_due(owner) {
                add(calls.entry(due.owner.name.call_id).or_default(), due);
            }
        }
        let mut calls: Vec<Vec<Due>> = calls.into_values().collect();
        // Emergencies, then who talks longest: they would miss most.
        calls.sort_by_key(|halves| {
            let started = halves.iter().map(|due| due.kept.record.started).min();
            (!halves.iter().any(|due| is_urgent(&due.kept.record)), started)
        });
        self.resources.notice_takeover(calls.iter().flatten().map(|due| &due.owner));
        for halves in calls {
            self.take_call(halves, now);
        }
        let (guard, view) = (&mut self.resources.guard, &self.resources.view);
        guard
            .feeds
            .retain(|id, feed| feed.is_open() || view.pop(id).is_some_and(|pop| !pop.fenced));
        self.leave_lost(now);
    }

    /// Calls that wait for a lost POP to set them up, or that nobody guards, need not wait.
    fn leave_lost(&mut self, now: Instant) {
        let lost =
            self.resources.view.pops().filter(|(_, pop)| pop.fenced).map(|(id, _)| id.clone());
        for pop in lost.collect::<Vec<_>>() {
            for key in self.resources.index.with_peer(&pop) {
                self.deliver(key, Input::Link(LinkInput::Lost), now);
            }
            self.leave_unjoined(&pop, now);
        }
    }

    /// Halves of which we are the heir, and whose other half is lost before it heard so: others guard both.
    fn leave_unjoined(&mut self, peer: &PopId, now: Instant) {
        let (view, own) = (&self.resources.view, &self.resources.config.id);
        let is_others = |call: &Call| {
            let (_, guardians) = call.unjoined().filter(|(of, _)| *of == peer)?;
            Some(successor(view, guardians, Some(peer)).is_some_and(|(id, _)| id != own))
        };
        let unjoined: Vec<(CallKey, bool)> =
            self.calls.iter().filter_map(|(key, call)| Some((*key, is_others(call)?))).collect();
        for (key, is_others) in unjoined {
            self.deliver(
                key,
                if is_others {
                    Input::Takeover(TakeoverInput::Moved)
                } else {
                    Input::Link(LinkInput::Lost)
                },
                now,
            );
        }
    }

    fn found_lost(&mut self, now: Instant) -> Vec<Owner> {
        // All that a POP guards may be of one trunk.
        let halves = u32::try_from(self.resources.guard.wards_max).unwrap_or(u32::MAX);
        let forget = FORGET + self.resources.gap() * halves;
        let (guard, view) = (&mut self.resources.guard, &self.resources.view);
        let mut lost = Vec::new();
        guard.retain(|owner, ward| {
            if !is_lost(view, &owner.pop, owner.epoch) {
                return true;
            }
            lost.push(owner.clone());
            now.since(*ward.lost.get_or_insert(now)) < forget
        });
        lost
    }

    /// Ours to take: all that come before us are lost.
    fn is_due(&self, owner: Owner) -> Option<Due> {
        let (resources, ward) = (&self.resources, self.resources.guard.ward(&owner)?);
        let kept = Kept::read(Capsule::decode(ward.bytes.clone()).ok()?, ward.at)?;
        let declined = |(id, _): &(PopId, Epoch)| ward.declined.as_ref() == Some(id);
        let left: Vec<_> = kept.guardians.iter().filter(|one| !declined(one)).cloned().collect();
        let first = successor(&resources.view, &left, kept.peer.as_ref());
        let ours = first.is_some_and(|(id, epoch)| {
            *id == resources.config.id && *epoch == resources.config.epoch
        });
        let (over, said) = (ward.over, ward.at);
        ours.then_some(Due { owner, kept, over, said })
    }

    /// One call's halves: both, or the one whose other half is here.
    fn take_call(&mut self, halves: Vec<Due>, now: Instant) {
        let mut here: Vec<LocalHalf> = Vec::new();
        let (mut over, mut due) = (None, Vec::new());
        for half in halves {
            self.resources.guard.held.remove(&half.owner.name);
            over = over.or(half.over);
            match self.half(half.owner.name) {
                // Its POP asked for it while it lived: now it is ours.
                Some(taken) => {
                    self.keep_asked(taken.key);
                    self.resources.guard.stays(taken.name);
                    here.push(taken);
                }
                None => due.push(half),
            }
        }
        let names = due.iter().map(|half| half.owner.name).chain(here.iter().map(|half| half.name));
        let names: Vec<Name> = names.collect();
        if let [name] = names.as_slice() {
            here.extend(self.half(name.other()));
        }
        let far = due.first().filter(|_| names.len() == 1 && here.is_empty() && over.is_none());
        let far = far.and_then(|half| Some((self.resources.far_of(&half.kept)?, half.kept.lane)));
        let lane = here.first().map(|half| Lane::of(half.leg)).or(far.as_ref().map(|far| far.1));
        let lane = lane.unwrap_or_else(|| self.resources.ports.idlest());
        let far = far.map(|(far, _)| far);
        let whole = far.is_some() || due.len() + here.len() == 2 && over.is_none();
        for Due { owner, kept, over, .. } in due {
            if !whole {
                let own = self.resources.config.id.clone();
                self.resources.guard.taken(owner.name, &owner.pop, &kept.guardians, &own);
                self.part(owner, kept, over.unwrap_or(EndCause::LinkLost), now);
                continue;
            }
            let place = self.resources.place(&owner.pop, &kept);
            let at = match &place {
                Some(_) => now,
                None => self.pace(&kept, now),
            };
            let how = How { lane, at, asked: false, until: None, far: far.clone(), place };
            let taken = self.take(owner, kept, how, now);
            here.extend(taken);
        }
        match here.as_slice() {
            [one] if far.is_some() => {
                far.iter().for_each(|far| self.look_for_other(one.key, far));
            }
            [one, other] if !self.is_paired(one.key) || !self.is_paired(other.key) => {
                self.join(*one, *other, now);
            }
            // The other one could not be taken, or is over.
            [one] => self.deliver(one.key, Input::Link(LinkInput::Lost), now),
            _ => {}
        }
    }

    /// The POP that asked for this half is lost: whatever becomes of it, it does not go back.
    fn keep_asked(&mut self, key: CallKey) {
        if let Some(call) = self.calls.get_mut(&key) {
            call.keep_asked();
        }
    }

    /// A half of ours, with its leg.
    fn half(&self, name: Name) -> Option<LocalHalf> {
        let key = *self.resources.guard.halves.get(&name)?;
        Some(LocalHalf { name, key, leg: self.calls.get(&key)?.half.leg.id })
    }

    fn take(
        &mut self,
        owner: Owner,
        kept: Kept,
        How { lane, at, asked, until, far, place }: How,
        now: Instant,
    ) -> Option<LocalHalf> {
        let resources = &mut self.resources;
        let (key, leg) = (resources.ids.new_key(), resources.ids.new_leg(lane));
        let (from, peer) = (owner.pop, far.clone());
        let taking = Taking { key, leg, from: from.clone(), at, asked, until, far, place };
        resources.counters.halves_taken += 1;
        match Call::adopt(kept.clone(), taking, resources, now) {
            Some(call) => {
                self.keep(key, Box::new(call));
                Some(LocalHalf { name: kept.name, key, leg })
            }
            None if asked => {
                resources.index.forget(key);
                let (took, last) = (Duration::ZERO, until.is_some());
                let (name, status, guardians) = (kept.name, 503, Vec::new());
                resources.arrivals.push(Arrived {
                    name,
                    from,
                    asked,
                    last,
                    status,
                    took,
                    guardians,
                });
                None
            }
            None => {
                let next = |peer: &PopId| kept.guardians.iter().any(|(id, _)| id == peer);
                let goes_on = peer.as_ref().is_some_and(next);
                if let Some(peer) = peer {
                    resources.refuse_other(key, kept.name, &from, peer, goes_on);
                }
                resources.index.forget(key);
                if goes_on {
                    return None;
                }
                resources.counters.halves_lost += 1;
                farewell(kept, from, EndCause::NotMoved, resources, now);
                None
            }
        }
    }

    /// The peer of a half that cannot go on is told, and its record is written.
    fn part(&mut self, owner: Owner, kept: Kept, cause: EndCause, now: Instant) {
        self.resources.counters.halves_lost += 1;
        farewell(kept, owner.pop, cause, &mut self.resources, now);
    }

    fn join(&mut self, one: LocalHalf, other: LocalHalf, now: Instant) {
        for (half, far) in [(one, other), (other, one)] {
            let Some(mut call) = self.calls.remove(&half.key) else { continue };
            if let Some(at) = call.deadline() {
                self.deadlines.remove(&(at, half.key));
            }
            call.pair(far.key, far.leg, &mut self.resources, now);
            self.keep(half.key, call);
        }
    }

    /// When the peer of this half may be called over. An emergency call waits for nobody, not even for
    /// those of a POP that was lost before.
    pub(in crate::pop) fn pace(&mut self, kept: &Kept, now: Instant) -> Instant {
        let at = self.resources.pace(kept.trunk.clone(), now);
        if is_urgent(&kept.record) { now } else { at }
    }

    // ------------------------------------------------------------ drain

    /// So many of its trunk come first that its POP had better keep it, and ask again.
    fn has_to_wait(&self, kept: &Kept, now: Instant) -> bool {
        let next = self.resources.guard.pace.get(&kept.trunk);
        next.is_some_and(|next| next.since(now) > AGAIN) && !is_urgent(&kept.record)
    }

    /// A POP asks us to take a half while it still has it; `until`: it does not reach the peer, and ends
    /// the call then.
    pub(in crate::pop) fn take_asked(
        &mut self,
        owner: Owner,
        until: Option<Instant>,
        now: Instant,
    ) {
        let ward = self.resources.guard.ward(&owner);
        let kept =
            ward.and_then(|ward| Kept::read(Capsule::decode(ward.bytes.clone()).ok()?, ward.at));
        let (name, from) = (owner.name, owner.pop.clone());
        if self.resources.guard.has_come(name, &from) {
            return self.answer_handover(&from, name, 200);
        }
        if let Some(LocalHalf { key, .. }) = self.half(name) {
            // Asked again: it comes yet, as long as its other half does, or is here and that was not heard.
            let comes = self.is_moving(key) || self.resources.guard.waiting.contains_key(&name);
            let call = self.calls.get(&key).filter(|_| !comes);
            if call.is_some_and(|call| call.half.record.moved_from.as_ref() == Some(&from)) {
                self.answer_handover(&from, name, 200);
            }
            return;
        }
        let existing = self.half(name.other());
        let with_other = existing.is_some_and(|other| self.is_moving(other.key));
        let may = |kept: &Kept| match until {
            Some(until) => self.resources.can_rescue(kept, until, now),
            None => with_other || !self.has_to_wait(kept, now),
        };
        let Some(kept) = kept.filter(|kept| self.resources.closed().is_none() && may(kept)) else {
            return self.answer_handover(&from, name, 404);
        };
        let other = Owner { name: name.other(), ..owner.clone() };
        let lane =
            existing.map_or_else(|| self.resources.ports.idlest(), |other| Lane::of(other.leg));
        let at = self.pace(&kept, now);
        let how = How { lane, at, asked: true, until, far: None, place: None };
        let taken = self.take(owner, kept, how, now);
        let Some(taken) = taken else { return };
        // Both of one call came: they belong together from now on. One whose other half is here
        // already has it from its old POP until the peer is here, too.
        if let Some(other) = existing.filter(|other| self.is_moving(other.key)) {
            self.join(taken, other, now);
        }
        // Its POP has both and asks for both: the peer of this one may have followed before it asks
        // for the other.
        if existing.is_none() && self.resources.guard.ward(&other).is_some() {
            self.take_asked(other, until, now);
        }
    }

    pub(super) fn is_moving(&self, key: CallKey) -> bool {
        self.calls.get(&key).is_some_and(|call| call.is_moving())
    }

    /// What came of taking halves over.
    pub(in crate::pop) fn arrive(&mut self, now: Instant) {
        for arrived in std::mem::take(&mut self.resources.arrivals) {
            let (asked, status) = (arrived.asked, arrived.status);
            let counters = &mut self.resources.counters;
            if status == 200 {
                let took = u64::try_from(arrived.took.as_millis()).unwrap_or(u64::MAX);
                counters.halves_arrived += 1;
                counters.takeover_ms_max = counters.takeover_ms_max.max(took);
            } else {
                counters.halves_lost += u64::from(!asked);
            }
            if asked {
                self.arrived_asked(arrived, now);
            } else {
                // Those that would have taken it after us need not.
                let own = self.resources.config.id.clone();

                self.resources.guard.taken(arrived.name, &arrived.from, &arrived.guardians, &own);
            }
        }
    }

    /// Its POP waits to hear how it went; of both halves of a call only when both are here.
    fn arrived_asked(&mut self, arrived: Arrived, now: Instant) {
        let Arrived { name, from, last, status, .. } = arrived;
        let other = self.half(name.other());
        let other_moves = other.is_some_and(|other| self.is_moving(other.key));
        if status != 200 {
            self.resources.guard.doomed.remove(&name);
            self.answer_handover(&from, name, status);
            if self.resources.guard.waiting.remove(&name.other()).is_some() {
                self.send_back(name.other(), &from, status, last, now);
            } else if other_moves {
                // Its INVITE is out: it goes back when that is answered.
                self.resources.guard.doomed.insert(name.other());
            }
            return;
        }
        if self.half(name).is_none() {
            return self.over_on_the_way(name, &from, now);
        }
        if self.resources.guard.doomed.remove(&name) {
            return self.send_back(name, &from, 487, last, now);
        }
        if other_moves {
            self.resources.guard.waiting.insert(name, from);
            return;
        }
        match (self.half(name), other) {
            (Some(here), Some(other)) if !self.is_paired(here.key) => self.join(here, other, now),
            // Its other half was here and is over, which its old POP hears from that one; or it is not
            // here at all.
            (Some(_), None) => return self.send_back(name, &from, 487, last, now),
            _ => {}
        }
        self.keep_handed(name, &from, now);
        if let Some(from) = self.resources.guard.waiting.remove(&name.other()) {
            self.keep_handed(name.other(), &from, now);
        }
    }

    /// One side hung up while halves of the call were on their way here: it is over everywhere.
    fn over_on_the_way(&mut self, name: Name, from: &PopId, now: Instant) {
        self.resources.guard.doomed.remove(&name);
        self.keep_handed(name, from, now);
        if let Some(from) = self.resources.guard.waiting.remove(&name.other()) {
            self.keep_handed(name.other(), &from, now);
        }
        // Paired ones heard of it from each other.
        if let Some(LocalHalf { key, .. }) = self.half(name.other()) {
            self.deliver(key, Input::Far(FarKind::Bye(CallBye::default())), now);
        }
    }

    /// A half is here for good. Its POP may die before it hears of it: neither we nor those that would
    /// have come after us need its capsule any more.
    fn keep_handed(&mut self, name: Name, from: &PopId, now: Instant) {
        self.answer_handover(from, name, 200);
        self.resources.guard.stays(name);
        self.resources.guard.remember(name, from, now);
        let own = self.resources.config.id.clone();
        for guardians in self.resources.guard.release(name, from) {
            self.resources.guard.taken(name, from, &guardians, &own);
        }
    }

    /// A half whose peer is here, and which is its old POP's all the same. `last`: that one ends the call.
    fn send_back(&mut self, name: Name, pop: &PopId, status: u16, last: bool, now: Instant) {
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

    fn is_paired(&self, key: CallKey) -> bool {
        self.calls.get(&key).is_some_and(|call| call.half.peer_leg.is_some())
    }

    fn answer_handover(&mut self, pop: &PopId, name: Name, status: u16) {
        let Some(stream) = self.resources.guard.incoming_of(pop) else { return };
        let (half, status) = (Some(name.write()), u32::from(status));
        say(&stream, Guarding::Taken(HandoverResult { half, status }), &mut self.resources);
    }

    /// This POP was found lost although it lives: its halves are others' now, and it guards nothing.
    /// Nobody is told: the peers follow who took them over. What nobody had ends with BYE.
    pub fn retire(&mut self, now: Instant) {
        self.leave_calls(true, now);
        self.settle(now);
    }

    /// Leaves all halves that somebody guards, without a word, and guards none. Whether the rest ends.
    pub(in crate::pop) fn leave_calls(&mut self, all: bool, now: Instant) {
        self.resources.set_fenced(true);
        self.resources.disinherit_all();
        self.resources.guard.registered = false;
        let (guard, own) = (&self.resources.guard, &self.resources.config.id);
        let kept = |call: &Call| {
            let name = Name::of(&call.half);
            guard.is_kept(name) || guard.waiting.contains_key(&name) || call.is_others(own)
        };
        let calls: Vec<(CallKey, bool)> =
            self.calls.iter().map(|(key, call)| (*key, kept(call))).collect();
        self.resources.guard.held.clear();
        self.resources.guard.incoming.clear();
        for (key, is_kept) in calls {
            match is_kept {
                true => self.deliver(key, Input::Takeover(TakeoverInput::Moved), now),
                false if all => self.deliver(key, Input::Shutdown, now),
                false => {}
            }
        }
        self.close_feeds();
        let guard = &mut self.resources.guard;
        (guard.own, guard.names) = Default::default();
        (guard.handing, guard.waiting, guard.doomed) = Default::default();
        guard.came.clear();
    }

    pub(in crate::pop) fn close_feeds(&mut self) {
        for stream in self.resources.guard.close_feeds() {
            self.resources.close_stream(stream);
        }
    }

    /// There is a link to a POP again.
    pub(in crate::pop) fn guard_link(&mut self, peer: &PopId) {
        self.resources.guard.pump(peer);
        self.rejoin(peer);
    }
}

impl Resources {
    /// When the peer of a half may be called over: carriers take only so many re-INVITEs a second.
    pub(crate) fn pace(&mut self, trunk: TrunkId, now: Instant) -> Instant {
        let gap = self.gap();
        let next = self.guard.pace.entry(trunk).or_insert(now);
        let at = (*next).max(now);
        *next = at + gap;
        at
    }

    /// Between two re-INVITEs to one carrier.
    pub(super) fn gap(&self) -> Duration {
        Duration::from_secs(1) / self.config.limits.takeover_rate.max(1)
    }

    /// The POP of the other half, which has it still: it is another one, and not lost.
    fn far_of(&self, kept: &Kept) -> Option<PopId> {
        let peer = kept.peer.as_ref().filter(|peer| **peer != self.config.id)?;
        let (_, epoch) = kept.guardians.iter().find(|(id, _)| id == peer)?;
        (!is_lost(&self.view, peer, *epoch)).then(|| peer.clone())
    }
}
