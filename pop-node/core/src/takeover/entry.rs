//! The entry points of `takeover`: the root machine calls [`Takeover`], and halves call [`TakeoverHooks`].

use std::collections::BTreeSet;

use proto::call::call_message::Kind;
use proto::id::{CallId, Epoch, PopId, TrunkId};
use proto::time::Instant;

use super::TakeoverState;
use super::adopt::is_urgent;
use super::drain::HandoverState;
use crate::call::{Arrival, Call, Calls, Half, Input, Name, Phase, TakeoverHooks, TakeoverInput};
use crate::resources::{
    CallKey, CallStream, EndCause, Limits, Refusal, Resources, StreamEvent, is_lost,
};
use crate::view::View;

/// The [`TakeoverState`], with the state it borrows for one event.
pub(crate) struct Takeover<'a> {
    pub(super) guard: &'a mut TakeoverState,
    pub(super) calls: &'a mut Calls,
    pub(super) resources: &'a mut Resources,
}

impl<'a> Takeover<'a> {
    pub(crate) fn new(
        guard: &'a mut TakeoverState,
        calls: &'a mut Calls,
        resources: &'a mut Resources,
    ) -> Self {
        Self { guard, calls, resources }
    }

    /// Acts on one thing that halves have reported; false if there is none.
    pub(crate) fn handle_report(&mut self, now: Instant) -> bool {
        if !self.guard.arrivals.is_empty() {
            self.handle_arrivals(now);
        } else if let Some(key) = self.guard.unanswered.pop() {
            self.rescue(key, now);
        } else if let Some((standby, name)) = self.guard.withdrawn.pop() {
            self.withdraw(&standby, name);
        } else if self.guard.claims.deadline().is_some_and(|at| at <= now) {
            self.review_claims(now);
        } else {
            return self.watch_partitions(now) || self.release_reinvite(now);
        }
        true
    }

    /// Runs last for each event, when no half has anything left to send.
    pub(crate) fn finish_event(&mut self, now: Instant) {
        self.note_same_side(now);
        self.send_declines(now);
        self.announce_rates(now);
        self.release_addresses();
        self.remind_of_addresses(now);
        self.yield_address(now);
        self.notice_takeovers_done(now);
        self.notice_drain();
        self.drain(now);
        self.review_ended(now);
        self.query_provisional(now);
        self.send_prepared(now);
        self.record_unclaimed(now);
        self.feed(now);
    }

    /// Takes the epoch of a registration; false if it is not a new one.
    pub(crate) fn set_epoch(&mut self, epoch: Epoch, now: Instant) -> bool {
        if self.guard.registered && self.resources.config.epoch == epoch {
            return false;
        }
        self.close_feeds();
        self.resources.config.epoch = epoch;
        self.resources.ports.begin_at(epoch);
        self.resources.set_fenced(false);
        self.guard.registered = true;
        self.guard.restarted = (epoch.0 > 1).then_some(now);
        for (key, call) in self.calls.iter() {
            let answered = call.phase() == Phase::Answered;
            self.guard.touch(Name::of(&call.half), *key, answered);
        }
        self.guard.renew();
        true
    }

    pub(crate) fn handle_lease(&mut self, until: Instant, now: Instant) {
        self.guard.lease = Some(until);
        if until > now {
            self.guard.last_lease = Some(until);
            self.guard.same_side.handle_lease(now);
        }
    }

    /// There is a link to a POP again.
    pub(crate) fn handle_link_up(&mut self, peer: &PopId) {
        self.guard.pump(peer);
        self.rejoin(peer);
    }

    /// Handles the event if its stream carries checkpoints or a waiting claim, and returns whether it does.
    pub(crate) fn handle_stream(
        &mut self,
        stream: &CallStream,
        event: &StreamEvent,
        now: Instant,
    ) -> bool {
        let fed = self.guard.standby_on(stream);
        if fed.is_none() && !self.guard.is_incoming(stream) {
            return self.handle_decline_stream(stream, event, now)
                || self.defer_event(stream, event);
        }
        match (event, fed) {
            (StreamEvent::Message(message), _) => match &message.kind {
                Some(Kind::Guard(guard)) => self.handle_guard(stream, guard.clone(), now),
                _ => self.resources.counters.refuse(Refusal::BadPeerMessage),
            },
            (StreamEvent::Closed | StreamEvent::Failed, Some(standby)) => {
                self.handle_feed_loss(&standby, now);
            }
            (StreamEvent::Closed | StreamEvent::Failed, None) => {
                self.guard.forget_incoming(stream);
                self.guard.unguarded_legs.end_stream(&stream.peer, now);
            }
            (StreamEvent::Opened, _) => {}
        }
        true
    }

    /// Leaves all halves that somebody guards, without signaling, and guards none. `all` says whether the rest
    /// ends, except for the calls of `retain.rs`.
    pub(crate) fn leave_calls(&mut self, all: bool, now: Instant) {
        let retains = all && !self.resources.is_standby;
        let retained = if retains { self.retain_calls(now) } else { BTreeSet::new() };
        self.resources.set_fenced(true);
        self.resources.is_returning = all;
        self.disinherit_all();
        self.abandon_queue(now);
        self.guard.registered = false;
        let guard = &self.guard;
        let own = &self.resources.config.id;
        let view = &self.resources.view;
        let kept = |call: &Call| {
            let name = Name::of(&call.half);
            // A partner that was cut off with this POP has dropped its checkpoints to register again.
            let has_dropped =
                |(pop, epoch)| guard.same_side.contains(pop) && is_lost(view, pop, epoch);
            let is_dropped = self.resources.is_standby && guard.holders(name).all(has_dropped);
            guard.is_kept(name, view) && !is_dropped
                || guard.waiting.contains_key(&name)
                || call.is_others(own)
        };
        let leaving = self.calls.iter().filter(|(key, _)| !retained.contains(key));
        let calls: Vec<(CallKey, bool)> = leaving.map(|(key, call)| (*key, kept(call))).collect();
        self.record_all_unclaimed();
        self.guard.held.clear();
        self.guard.unguarded_legs.forget_held();
        for key in Vec::from_iter(self.calls.iter().map(|(key, _)| *key)) {
            self.calls.note_shared(key);
        }
        // The links may have outlasted the pause. Only a new stream makes their POPs send the checkpoints again.
        for stream in std::mem::take(&mut self.guard.incoming).into_keys() {
            self.resources.close_stream(stream);
        }
        for (key, is_kept) in calls {
            match is_kept {
                true => self.deliver(key, Input::Takeover(TakeoverInput::Moved), now),
                false if all => self.deliver(key, Input::Shutdown, now),
                false => {}
            }
        }
        let unconfirmed = self.guard.ended.take_calls();
        self.add_provisional(unconfirmed, now);
        self.close_feeds();
        let guard = &mut self.guard;
        (guard.own, guard.names, guard.past_handovers) = Default::default();
        (guard.handing, guard.waiting, guard.to_return) = Default::default();
        guard.came.clear();
        guard.passed_on.clear();
    }

    fn close_feeds(&mut self) {
        for stream in self.guard.close_feeds() {
            self.resources.close_stream(stream);
        }
    }

    pub(super) fn deliver(&mut self, key: CallKey, input: Input, now: Instant) {
        self.calls.deliver(key, input, self.resources, self.guard, now);
    }

    pub(super) fn keep(&mut self, call: Box<Call>) {
        self.calls.keep(call, self.resources, self.guard);
    }
}

impl TakeoverState {
    /// Returns when there is something to do.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.next_pump_at(),
            self.claims.deadline(),
            self.ended.deadline(),
            self.provisional.deadline(),
            self.unclaimed.deadline(),
            self.partitions.deadline,
            self.unguarded_legs.deadline(),
            self.declines.deadline(),
            self.queue.deadline(),
            self.rates.deadline(),
            self.drain_at,
            self.review_half,
            self.outdated.deadline(),
            self.stop_at,
            self.pair.deadline(),
            self.remind_at,
            self.lent_until,
        ];
        deadlines.into_iter().flatten().min()
    }
}

impl TakeoverHooks for TakeoverState {
    fn holds(&self, name: Name) -> bool {
        self.held.contains_key(&name)
    }

    fn may_be_fenced(&self, now: Instant) -> bool {
        !self.has_lease(now)
    }

    fn is_acknowledged_by(&self, name: Name, pop: &PopId) -> bool {
        let mut standbys = self.own.get(&name).into_iter().flat_map(|own| &own.standbys);
        standbys.any(|state| state.pop == *pop && state.kept)
    }

    fn has_obsolete_checkpoint(&self, half: &Half, view: &View) -> bool {
        self.holders(Name::of(half)).next().is_none()
            && self.list_obsolete(view).any(|key| key == half.key)
    }

    fn knows_call(&self, call_id: CallId) -> bool {
        let name = Name { call_id, side: crate::call::Side::Ingress };
        [name, name.other()].iter().any(|name| self.halves.contains_key(name) || self.holds(*name))
    }

    fn touch(&mut self, name: Name, key: CallKey, answered: bool) {
        self.dirty.insert(key);
        if answered {
            self.halves.insert(name, key);
        } else if self.halves.get(&name) == Some(&key) {
            self.halves.remove(&name);
        }
    }

    fn forget_name(&mut self, name: Name) {
        self.halves.remove(&name);
        self.came.remove(&name);
    }

    fn note_end(&mut self, name: Name, cause: EndCause) {
        for (_, held) in
            self.held.get_mut(&name).into_iter().flat_map(|checkpoints| &mut checkpoints.0)
        {
            held.over.get_or_insert(cause);
        }
    }

    fn is_offered(&self, name: Name) -> bool {
        self.handing.contains_key(&name)
    }

    fn withdraw_offer(&mut self, name: Name) {
        if let Some(HandoverState::Offered(_, standby)) = self.handing.get(&name) {
            self.withdrawn.push((standby.clone(), name));
        }
    }

    fn pace(&mut self, trunk: TrunkId, limits: &Limits, now: Instant) -> Instant {
        let next = self.pace.entry(trunk).or_insert(now);
        let at = (*next).max(now);
        *next = at + limits.reinvite_gap();
        at
    }

    fn may_reinvite(
        &mut self,
        half: &Half,
        is_retry: bool,
        resources: &Resources,
        now: Instant,
    ) -> bool {
        // Each phone and browser is a peer of its own.
        half.leg.sip.phone.is_some()
            || is_urgent(&half.record)
            || self.rates.admit(half.key, &half.leg.trunk, is_retry, resources, now)
    }

    fn last_turn(&self, trunk: &TrunkId) -> Option<Instant> {
        self.pace.get(trunk).copied().max(self.rates.last_turn(trunk))
    }

    fn note_overload(&mut self, trunk: &TrunkId, now: Instant) -> bool {
        self.rates.note_refusal(trunk, now)
    }

    fn hold_record(&mut self, name: Name, call: CallId, is_last: bool, now: Instant) -> bool {
        self.add_ended(name, call, is_last, now)
    }

    fn has_checkpoints(&self, name: Name, key: CallKey, view: &View) -> bool {
        self.own.get(&name).is_some_and(|own| !own.standbys.is_empty())
            || self.list_obsolete(view).any(|obsolete| obsolete == key)
    }

    fn note_arrival(&mut self, arrived: Arrival) {
        self.arrivals.push(arrived);
    }

    fn ask_for_rescue(&mut self, key: CallKey) {
        self.unanswered.push(key);
    }
}
