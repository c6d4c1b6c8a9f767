//! Takes over the halves of a lost POP.

use std::collections::{BTreeMap, BTreeSet};

use pop_media::media::Lane;
use pop_sip::sip::{Flow, Status, Transport};
use proto::id::{CallId, LegId, PopId};
use proto::time::{Duration, Instant};

use super::queue::Priority;
use super::{Owner, Takeover, successor};
use crate::call::{
    AdoptParams, Arrival, ArrivalKind, Call, Input, LinkInput, Name, Place, RestoredHalf, Side,
    TakeoverHooks as _, TakeoverInput, end_lost_half,
};
use crate::history::{LegMove, MoveReason};
use crate::resources::{CallKey, EndCause, Record, Refusal, is_lost};

/// A lost POP's half that another standby should have taken is forgotten after this, and after what it
/// may wait there for its turn.
const LOST_CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(300);
/// The re-INVITEs of this much time leave at once when a takeover begins.
const BURST: Duration = Duration::from_millis(200);
/// At most so many checkpoints are read when a POP is suspected. Call IDs are random, so they are a fair sample.
const SUSPECT_CHECKPOINTS_MAX: usize = 256;

struct DueHalf {
    owner: Owner,
    restored: RestoredHalf,
    over: Option<EndCause>,
    /// When its POP reported this state.
    reported_at: Instant,
}

/// Somebody called an emergency number, or another short code: those are few.
pub(super) fn is_urgent(record: &Record) -> bool {
    record.to.short_code().is_some() || record.details.is_sos
}

/// An answered half at this POP.
#[derive(Clone, Copy)]
pub(super) struct LocalHalf {
    pub(super) name: Name,
    pub(super) key: CallKey,
    pub(super) leg: LegId,
}

pub(super) struct AdoptOptions {
    pub(super) lane: Lane,
    /// The peer is re-INVITEd at this time.
    pub(super) at: Instant,
    /// Its POP asked for it.
    pub(super) is_requested: bool,
    /// Its POP does not reach the peer, and ends the call then.
    pub(super) until: Option<Instant>,
    /// The POP where its other half stays.
    pub(super) far: Option<PopId>,
    /// It continues here without a re-INVITE.
    pub(super) place: Option<Place>,
}

/// Of two POPs that had a half one after the other, the later one counts.
fn add(halves: &mut Vec<DueHalf>, due: DueHalf) {
    match halves.iter_mut().find(|other| other.owner.name == due.owner.name) {
        Some(other) if other.reported_at < due.reported_at => *other = due,
        Some(_) => {}
        None => halves.push(due),
    }
}

/// Emergencies come first, then those who talk longest: they would miss most.
fn priority(halves: &[DueHalf]) -> Priority {
    let started = halves.iter().map(|due| due.restored.record.started).min();
    (!halves.iter().any(|due| is_urgent(&due.restored.record)), started)
}

impl Takeover<'_> {
    /// Finds halves that lost their POP, and takes those that are ours to take.
    pub(crate) fn take_over(&mut self, now: Instant) {
        if self.guard.pair.is_opening() {
            return;
        }
        if self.guard.lease.is_none_or(|until| until <= now) {
            // What is queued was found under a lease.
            return self.adopt_slice(now);
        }
        let passed_on = std::mem::take(&mut self.guard.passed_on);
        if !std::mem::take(&mut self.guard.stale) {
            let lost = self.find_lost_of(passed_on);
            return self.take_due(lost, now);
        }
        self.outdate_standbys();
        if self.resources.is_fenced() {
            return;
        }
        self.inherit(now);
        self.take_back(now);
        self.end_unguarded_legs(now);
        let lost = self.find_lost(now);
        self.take_due(lost, now);
        let guard = &mut self.guard;
        let view = &self.resources.view;
        guard
            .feeds
            .retain(|id, feed| feed.is_open() || view.pop(id).is_some_and(|pop| !pop.fenced));
        self.leave_lost(now);
    }

    /// Returns the TCP and TLS flows on which this POP would re-INVITE if the unseen POPs were fenced.
    pub(crate) fn flows_for_unseen(&self) -> BTreeSet<Flow> {
        let resources = &*self.resources;
        let unseen = &resources.unseen_pops;
        if unseen.is_empty() || resources.config.sip.iter().all(|(by, _)| *by == Transport::Udp) {
            return BTreeSet::new();
        }
        let owners = self.guard.held.keys().flat_map(|&name| {
            let checkpoints =
                self.guard.checkpoints(name).filter(|((pop, _), _)| unseen.contains(pop));
            checkpoints.map(move |((pop, epoch), _)| Owner {
                name,
                pop: pop.clone(),
                epoch: *epoch,
            })
        });
        let flow = |owner: Owner| {
            let mut half = self.guard.restore(&owner)?;
            half.standbys.retain(|(id, _)| !unseen.contains(id));
            let (first, _) = successor(&resources.view, &half.standbys, half.peer.as_ref())?;
            let dials = half.transport != Transport::Udp && half.phone.is_none();
            let flow = resources.flow_to(&half.trunk, half.transport, half.remote)?;
            let flow = flow.redial(half.dialog.next_hop());
            let remote = half.dialog.mapped.unwrap_or(flow.remote);
            (dials && *first == resources.config.id).then_some(Flow { remote, ..flow })
        };
        owners.take(SUSPECT_CHECKPOINTS_MAX).filter_map(flow).collect()
    }

    /// Returns the halves of lost POPs that belong to the same calls as `names`.
    pub(super) fn find_lost_of(&self, names: impl IntoIterator<Item = Name>) -> Vec<Owner> {
        let owners = |name: Name| {
            let checkpoints = self.guard.checkpoints(name);
            checkpoints.map(move |((pop, epoch), _)| Owner {
                name,
                pop: pop.clone(),
                epoch: *epoch,
            })
        };
        let halves = names.into_iter().flat_map(|name| [name, name.other()]).flat_map(owners);
        halves.filter(|owner| is_lost(&self.resources.view, &owner.pop, owner.epoch)).collect()
    }

    /// Returns those of the lost halves that are ours to take, by call.
    fn find_due(&mut self, lost: Vec<Owner>) -> Vec<Vec<DueHalf>> {
        let mut calls: BTreeMap<CallId, Vec<DueHalf>> = BTreeMap::new();
        for owner in lost {
            if self.is_false_owner(&owner) {
                self.resources.counters.refuse(Refusal::FalseClaim);
                self.guard.release(owner.name, &owner.pop);
            } else if let Some(due) = self.is_due(owner) {
                add(calls.entry(due.owner.name.call_id).or_default(), due);
            }
        }
        calls.into_values().collect()
    }

    /// Queues those of the lost halves that are ours to take, and adopts a slice of the queue.
    fn take_due(&mut self, mut lost: Vec<Owner>, now: Instant) {
        lost.retain(|owner| !self.guard.queue.contains(owner.name));
        let mut calls = self.find_due(lost);
        calls.sort_by_key(|halves| priority(halves));
        self.reserve_ports(calls.iter().flatten().map(|due| (&due.owner.pop, &due.restored)), now);
        self.notice_takeover(calls.iter().flatten().map(|due| &due.owner));
        let names = calls.iter().flatten().map(|due| due.owner.name);
        let handed_over: Vec<Name> = names.filter(|name| self.half(*name).is_some()).collect();
        for halves in calls {
            let priority = priority(&halves);
            halves.into_iter().for_each(|due| self.enqueue(priority, due.restored));
        }
        self.adopt_slice(now);
        // These cannot wait: if their move failed meanwhile, they would be left to the lost POP.
        for name in handed_over {
            self.adopt_call(name.call_id, now);
        }
    }

    /// Takes or declines the lost halves of a call, if they are still ours to take.
    pub(super) fn take_if_due(&mut self, call_id: CallId, now: Instant) {
        let lost = self.find_lost_of([Name { call_id, side: Side::Egress }]);
        for halves in self.find_due(lost) {
            if self.has_room_for(&halves, now) {
                self.take_call(halves, now);
            } else {
                halves.into_iter().for_each(|due| self.decline(due.owner, due.restored, now));
            }
        }
    }

    /// Returns whether the halves of one call fit here. A call that is only to be ended needs no room.
    fn has_room_for(&self, halves: &[DueHalf], now: Instant) -> bool {
        let Some(DueHalf { owner, restored, .. }) = halves.first() else { return true };
        let is_here = |name: Name| self.half(name).is_some();
        let is_whole = halves.len() == 2
            || is_here(owner.name.other())
            || restored.program.is_some()
            || self.far_of(restored).is_some();
        if !is_whole || halves.iter().any(|due| due.over.is_some() || is_here(due.owner.name)) {
            return true;
        }
        if self.resources.is_standby {
            return false;
        }
        let needs_port = |due: &&DueHalf| self.place(&due.owner.pop, &due.restored).is_none();
        self.resources.ports.can_take(halves.iter().filter(needs_port).count(), now)
            && halves.iter().all(|due| self.is_within_margin(&due.restored))
    }

    /// Returns whether taking a half keeps this POP within [`Resources::takeover_room`]. It adds no call if the
    /// other half is here.
    ///
    /// [`Resources::takeover_room`]: crate::resources::Resources::takeover_room
    pub(super) fn is_within_margin(&self, restored: &RestoredHalf) -> bool {
        let calls = usize::from(self.half(restored.name.other()).is_none());
        self.resources.can_take_over(calls, restored.is_transcoded()) || is_urgent(&restored.record)
    }

    /// Calls that wait for a lost POP to set them up, or that nobody guards, need not wait.
    fn leave_lost(&mut self, now: Instant) {
        let lost =
            self.resources.view.pops().filter(|(_, pop)| pop.fenced).map(|(id, _)| id.clone());
        for pop in lost.filter(|pop| !self.guard.same_side.contains(pop)).collect::<Vec<_>>() {
            self.calls.lose_peer(&pop, self.resources, self.guard, now);
            self.leave_unjoined(&pop, now);
        }
    }

    /// Leaves the halves of which we are the heir, and whose other half is lost before it learned that: others
    /// guard both.
    fn leave_unjoined(&mut self, peer: &PopId, now: Instant) {
        let is_unjoined = |call: &Call| call.unjoined().is_some_and(|(of, _)| of == peer);
        let unjoined = self.calls.iter().filter(|(_, call)| is_unjoined(call));
        let unjoined: Vec<(CallKey, CallId)> =
            unjoined.map(|(key, call)| (*key, call.half.call_id)).collect();
        for (key, call_id) in unjoined {
            // If the other half is ours to take, this joins the two.
            self.adopt_call(call_id, now);
            let Some((_, standbys)) = self.calls.get(&key).and_then(Call::unjoined) else {
                continue;
            };
            let is_others = successor(&self.resources.view, standbys, Some(peer))
                .is_some_and(|(id, _)| *id != self.resources.config.id);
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

    fn find_lost(&mut self, now: Instant) -> Vec<Owner> {
        // All that a POP guards may be of one trunk.
        let halves = u32::try_from(self.guard.held_max).unwrap_or(u32::MAX);
        let forget = LOST_CHECKPOINT_TIMEOUT + self.resources.config.limits.reinvite_gap() * halves;
        let guard = &mut self.guard;
        let view = &self.resources.view;
        let mut lost = Vec::new();
        let mut new = Vec::new();
        guard.retain(|owner, held| {
            if !is_lost(view, &owner.pop, owner.epoch) {
                return true;
            }
            lost.push(owner.clone());
            new.extend(held.lost.is_none().then(|| owner.clone()));
            now.since(*held.lost.get_or_insert(now)) < forget
        });
        guard.unclaimed.watch(new, now);
        lost
    }

    /// A half is ours to take if all standbys before us are lost.
    fn is_due(&self, owner: Owner) -> Option<DueHalf> {
        let held = self.guard.find_held(&owner)?;
        let restored = self.guard.restore(&owner)?;
        let view = &self.resources.view;
        let mut standbys = restored.standbys.iter();
        let declined = standbys.position(|(id, _)| held.declined.as_ref() == Some(id));
        let (passed, left) = restored.standbys.split_at(declined.map_or(0, |at| at + 1));
        // The halves of a local call are declined one by one, and taken together.
        let other = self.guard.find_held(&Owner { name: owner.name.other(), ..owner.clone() });
        if other.is_some_and(|other| other.declined != held.declined)
            && passed.last().is_some_and(|(id, epoch)| !is_lost(view, id, *epoch))
        {
            return None;
        }
        // If all that it was passed to are lost, the last one that declined takes it or ends it.
        let first = successor(view, left, restored.peer.as_ref()).or(passed.last());
        let ours = first.is_some_and(|(id, epoch)| {
            *id == self.resources.config.id && *epoch == self.resources.config.epoch
        });
        let over = held.over;
        let reported_at = held.at;
        ours.then_some(DueHalf { owner, restored, over, reported_at })
    }

    /// Takes both halves of one call, or the one that was at the lost POP.
    fn take_call(&mut self, halves: Vec<DueHalf>, now: Instant) {
        let mut here: Vec<LocalHalf> = Vec::new();
        let mut over = None;
        let mut due = Vec::new();
        for half in halves {
            over = over.or(half.over);
            match self.half(half.owner.name) {
                // Its POP asked for it while it lived: now it is ours.
                Some(taken) => {
                    self.guard.held.remove(&taken.name);
                    self.keep_requested(taken.key);
                    self.guard.stays(taken.name);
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
        let far = far.and_then(|half| Some((self.far_of(&half.restored)?, half.restored.lane)));
        let lane = here.first().map(|half| Lane::of(half.leg)).or(far.as_ref().map(|far| far.1));
        let lane = lane.unwrap_or_else(|| self.resources.ports.idlest());
        let far = far.map(|(far, _)| far);
        let whole = far.is_some() || due.len() + here.len() == 2 && over.is_none();
        for DueHalf { owner, restored, over, .. } in due {
            // A program goes on without the other half.
            if !whole && restored.program.is_none() {
                self.hang_up(&owner, restored, over.unwrap_or(EndCause::LinkLost), now);
                continue;
            }
            let place = self.place(&owner.pop, &restored);
            let at = match &place {
                Some(_) => now,
                None => self.pace(&restored, now).before(BURST).max(now),
            };
            let options = AdoptOptions {
                lane,
                at,
                is_requested: false,
                until: None,
                far: far.clone(),
                place,
            };
            match self.take(owner.clone(), restored.clone(), options, now) {
                Some(taken) => {
                    self.guard.held.remove(&taken.name);
                    here.push(taken);
                }
                None if far.is_some() => self.decline(owner, restored, now),
                None => self.hang_up(&owner, restored, EndCause::NotMoved, now),
            }
        }
        match here.as_slice() {
            [one] if far.is_some() => {
                far.iter().for_each(|far| self.open_stream_to_other_half(one.key, far));
            }
            [one, other] if !self.is_paired(one.key) || !self.is_paired(other.key) => {
                self.join(*one, *other, now);
            }
            // The other one could not be taken, or is over.
            [one] if !self.is_alone(one.key) => {
                self.deliver(one.key, Input::Link(LinkInput::Lost), now)
            }
            _ => {}
        }
    }

    /// The POP that asked for this half is lost: whatever becomes of it, it does not go back.
    fn keep_requested(&mut self, key: CallKey) {
        if let Some(call) = self.calls.get_mut(&key) {
            call.keep_requested();
        }
    }

    /// Returns a half of ours, with its leg.
    pub(super) fn half(&self, name: Name) -> Option<LocalHalf> {
        let key = *self.guard.halves.get(&name)?;
        Some(LocalHalf { name, key, leg: self.calls.get(&key)?.half.leg.id })
    }

    pub(super) fn take(
        &mut self,
        owner: Owner,
        restored: RestoredHalf,
        AdoptOptions { lane, at, is_requested, until, far, place }: AdoptOptions,
        now: Instant,
    ) -> Option<LocalHalf> {
        let key = self.resources.ids.new_key();
        let leg = self.resources.ids.new_leg(lane);
        let from = owner.pop;
        let taking =
            AdoptParams { key, leg, from: from.clone(), at, is_requested, until, far, place };
        self.resources.counters.halves_taken += 1;
        match Call::adopt(restored.clone(), taking, self.resources, self.guard, now) {
            Some(mut call) => {
                let reason = match (is_requested, until) {
                    (false, _) => self.guard.pair.move_reason(&from, owner.epoch),
                    (true, Some(_)) => MoveReason::PeerUnreachable,
                    (true, None) => MoveReason::of_handover(self.resources.view.pop(&from)),
                };
                self.resources.history.set_move(key.0, LegMove { reason, at: now });
                // The cost counts from now, because many halves are taken before any peer answers.
                call.half.set_transcoding(restored.is_transcoded(), self.resources);
                self.keep(Box::new(call));
                Some(LocalHalf { name: restored.name, key, leg })
            }
            None if is_requested => {
                self.resources.index.forget(key);
                let took = Duration::ZERO;
                let last = until.is_some();
                let name = restored.name;
                let status = Status::SERVICE_UNAVAILABLE;
                let standbys = Vec::new();
                self.guard.arrivals.push(Arrival {
                    kind: ArrivalKind::Final,
                    name,
                    from,
                    is_requested,
                    last,
                    status,
                    took,
                    standbys,
                });
                None
            }
            None => {
                self.resources.index.forget(key);
                None
            }
        }
    }

    /// Sends BYE to the peer of a half that cannot continue, writes its CDR, and tells its other standbys.
    pub(super) fn hang_up(
        &mut self,
        owner: &Owner,
        restored: RestoredHalf,
        cause: EndCause,
        now: Instant,
    ) {
        self.guard.held.remove(&owner.name);
        let own = &self.resources.config.id;
        self.guard.announce_taken(owner.name, &owner.pop, &restored.standbys, own);
        self.resources.counters.halves_lost += 1;
        end_lost_half(restored, owner.pop.clone(), cause, self.resources, now);
    }

    pub(super) fn join(&mut self, one: LocalHalf, other: LocalHalf, now: Instant) {
        for (half, far) in [(one, other), (other, one)] {
            self.calls.copy_hold(far.key, half.key, self.resources);
            let Some(mut call) = self.calls.take(half.key) else { continue };
            call.pair(far.key, far.leg, self.resources, self.guard, now);
            self.keep(call);
        }
    }

    /// Returns when the peer of this half may be re-INVITEd. An emergency call waits for nobody, not even for
    /// those of a POP that was lost before. Nor does a browser, because each is a peer of its own.
    pub(crate) fn pace(&mut self, restored: &RestoredHalf, now: Instant) -> Instant {
        // `rate.rs` paces a trunk that has a rate for the whole mesh.
        if self.resources.is_browser_trunk(&restored.trunk)
            || super::rate::mesh_rate(self.resources, &restored.trunk).is_some()
        {
            return now;
        }
        let at = self.guard.pace(restored.trunk.clone(), &self.resources.config.limits, now);
        if is_urgent(&restored.record) { now } else { at }
    }

    pub(super) fn is_moving(&self, key: CallKey) -> bool {
        self.calls.get(&key).is_some_and(|call| call.is_moving())
    }

    /// Handles what came of taking halves over.
    pub(super) fn handle_arrivals(&mut self, now: Instant) {
        for arrived in std::mem::take(&mut self.guard.arrivals) {
            if arrived.kind == ArrivalKind::Accepted {
                if let Some((moved, other)) =
                    self.half(arrived.name).zip(self.half(arrived.name.other()))
                {
                    self.calls.connect_early(moved.key, other.key, self.resources);
                }
                continue;
            }
            let is_final = arrived.kind == ArrivalKind::Final;
            let is_requested = arrived.is_requested;
            let status = arrived.status;
            let counters = &mut self.resources.counters;
            if status == Status::OK {
                let took = u64::try_from(arrived.took.as_millis()).unwrap_or(u64::MAX);
                counters.halves_arrived += u64::from(is_final);
                counters.takeover_ms_max = counters.takeover_ms_max.max(took);
                self.resources.history.takeovers.add(arrived.took);
            } else {
                counters.halves_lost += u64::from(is_final && !is_requested);
            }
            if is_requested {
                self.report_handover(arrived, now);
            } else {
                // Those that would have taken it after us need not.
                let own = self.resources.config.id.clone();

                self.guard.announce_taken(arrived.name, &arrived.from, &arrived.standbys, &own);
            }
        }
    }

    pub(super) fn is_alone(&self, key: CallKey) -> bool {
        self.calls.get(&key).is_some_and(|call| call.half.is_alone())
    }

    pub(super) fn is_paired(&self, key: CallKey) -> bool {
        self.calls.get(&key).is_some_and(|call| call.half.peer_leg.is_some())
    }

    /// Returns the POP of the other half, which has it still: it is another one, and not lost.
    pub(super) fn far_of(&self, restored: &RestoredHalf) -> Option<PopId> {
        let peer = restored.peer.as_ref().filter(|peer| **peer != self.resources.config.id)?;
        let (_, epoch) = restored.standbys.iter().find(|(id, _)| id == peer)?;
        (!is_lost(&self.resources.view, peer, *epoch)).then(|| peer.clone())
    }
}
