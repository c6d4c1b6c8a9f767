//! Settles the provisional CDRs of a POP that was fenced or restarted.
//!
//! It asks all other POPs, because a call may have moved on from its standby. A CDR is discarded if one of them
//! bills the call, and exported if none does. Without all replies it is exported in the end: a duplicate can be
//! found by its call id, and a missing CDR cannot.
//!
//! The same query settles the calls that go on at a fenced POP. A standby may have taken one over although its
//! acknowledgement never arrived, so such a call gets no new standbys until the replies are in.

use std::collections::{BTreeMap, BTreeSet};

use proto::call::call_message::Kind;
use proto::call::{Bulletin, RecordQuery, RecordReply};
use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::Takeover;
use crate::call::{Call, Half, Input, Name, Phase, Side, TakeoverInput};
use crate::resources::{CallKey, CdrRole, Link, Resources, Settlement};

/// No CDR stays provisional for longer.
pub(super) const PROVISIONAL_TIMEOUT: Duration = Duration::from_secs(300);
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// A retained call gets standbys after this time, also if a POP has not replied.
const UNGUARDED_TIMEOUT: Duration = Duration::from_secs(10);
/// So many ids fit into one message.
const CALLS_PER_QUERY: usize = 2_048;

#[derive(Debug, Default)]
struct ProvisionalCall {
    until: Instant,
    /// The shell holds its CDR.
    has_cdr: bool,
    /// It went on here after the fencing.
    was_retained: bool,
    unguarded_until: Option<Instant>,
    /// The POP of a retained call's other half, which bills it without having taken it over.
    peer: Option<PopId>,
    /// The POPs that do not bill the call.
    cleared_by: BTreeSet<PopId>,
}

/// Its size is bounded by what `ended.rs` and the shell hold.
#[derive(Debug, Default)]
pub(super) struct Provisional {
    calls: BTreeMap<CallId, ProvisionalCall>,
    query_at: Instant,
}

impl Provisional {
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.calls.is_empty()).then_some(self.query_at)
    }

    fn add(&mut self, call: CallId, now: Instant) -> &mut ProvisionalCall {
        let entry = self.calls.entry(call).or_default();
        entry.until = now + PROVISIONAL_TIMEOUT;
        entry.cleared_by.clear();
        entry
    }

    pub(super) fn add_retained(&mut self, half: &Half, now: Instant) {
        for call in ids_of(half) {
            let entry = self.add(call, now);
            entry.was_retained = true;
            entry.unguarded_until = Some(now + UNGUARDED_TIMEOUT);
            entry.peer = half.peer().filter(|_| call == half.call_id).cloned();
        }
    }

    /// Returns whether another POP may have this half's call too.
    pub(super) fn is_unconfirmed(&self, half: &Half) -> bool {
        ids_of(half)
            .any(|call| self.calls.get(&call).is_some_and(|it| it.unguarded_until.is_some()))
    }

    /// Returns whether the CDR of a call that has just ended must wait for the replies.
    pub(super) fn hold_cdr(&mut self, call: CallId) -> bool {
        let entry = self.calls.get_mut(&call).filter(|it| it.was_retained);
        entry.map(|it| it.has_cdr = true).is_some()
    }
}

/// A bridged half belongs to two calls.
fn ids_of(half: &Half) -> impl Iterator<Item = CallId> {
    [half.call_id].into_iter().chain(half.describe_program().map(|program| program.call_id))
}

fn read_ids(ids: &[Vec<u8>]) -> impl Iterator<Item = CallId> {
    ids.iter().take(CALLS_PER_QUERY).filter_map(|id| CallId::from_slice(id))
}

fn write_ids(calls: &[CallId]) -> Vec<Vec<u8>> {
    calls.iter().map(|call| call.0.to_vec()).collect()
}

fn send(pop: &PopId, bulletin: Bulletin, resources: &mut Resources) {
    let stream = resources.open_guard_stream(pop.clone());
    resources.send(&Link::Remote(stream.clone()), Kind::Bulletin(Box::new(bulletin)));
    resources.close_stream(stream);
}

/// Returns the calls whose billable CDR this half will write.
fn billed_by(call: &Call) -> impl Iterator<Item = CallId> {
    let half = &call.half;
    let bills = call.phase() == Phase::Answered && half.role() != CdrRole::Egress;
    ids_of(half).filter(move |_| bills)
}

impl Takeover<'_> {
    pub(crate) fn add_provisional(&mut self, calls: Vec<CallId>, now: Instant) {
        for call in calls {
            self.guard.provisional.add(call, now).has_cdr = true;
        }
    }

    fn find_halves_of(&self, calls: &BTreeSet<CallId>) -> Vec<CallKey> {
        if calls.is_empty() {
            return Vec::new();
        }
        let halves = self.calls.values().map(|call| &call.half);
        halves.filter(|half| ids_of(half).any(|id| calls.contains(&id))).map(|it| it.key).collect()
    }

    /// Exports what no other POP bills, and asks again those that have not replied.
    pub(super) fn query_provisional(&mut self, now: Instant) {
        let provisional = &mut self.guard.provisional;
        if provisional.deadline().is_none_or(|at| now < at) {
            return;
        }
        provisional.query_at = now + QUERY_INTERVAL;
        let resources = &mut *self.resources;
        let epoch = resources.config.epoch.0;
        // An older view may lack a POP, or count one as fenced that has returned.
        let own = resources.view.pop(&resources.config.id);
        let is_current = self.guard.registered && own.is_some_and(|own| own.epoch == epoch);
        let others = resources.view.pops().filter(|(_, pop)| is_current && !pop.fenced);
        let others: Vec<PopId> =
            others.map(|(id, _)| id.clone()).filter(|id| *id != resources.config.id).collect();
        let mut confirmed = BTreeSet::new();
        provisional.calls.retain(|call, cdr| {
            let is_cleared = is_current && others.iter().all(|pop| cdr.cleared_by.contains(pop));
            let is_exported = is_cleared || cdr.until <= now;
            if is_exported && cdr.has_cdr {
                resources.settle_record(*call, Settlement::Unconfirmed);
            }
            let ended = cdr.unguarded_until.take_if(|until| is_exported || *until <= now);
            confirmed.extend(ended.map(|_| *call));
            !is_exported
        });
        for pop in &others {
            let open = provisional.calls.iter().filter(|(_, cdr)| !cdr.cleared_by.contains(pop));
            let open: Vec<CallId> = open.map(|(call, _)| *call).collect();
            for calls in open.chunks(CALLS_PER_QUERY) {
                let record_query = Some(RecordQuery { epoch, call_ids: write_ids(calls) });
                send(pop, Bulletin { record_query, ..Bulletin::default() }, resources);
            }
        }
        let halves = self.find_halves_of(&confirmed);
        self.guard.dirty.extend(halves);
    }

    pub(crate) fn handle_record_bulletin(&mut self, pop: &PopId, news: &Bulletin, now: Instant) {
        let Some(sender) = self.resources.view.pop(pop).filter(|sender| !sender.fenced) else {
            return;
        };
        if let Some(query) = news.record_query.as_ref().filter(|it| it.epoch <= sender.epoch) {
            self.answer_record_query(pop, query, now);
        }
        let Some(reply) = &news.record_reply else { return };
        let calls = &mut self.guard.provisional.calls;
        let (shared, billed): (Vec<_>, Vec<_>) = read_ids(&reply.billed)
            .partition(|call| calls.get(call).is_some_and(|it| it.peer.as_ref() == Some(pop)));
        for call in read_ids(&reply.not_billed).chain(shared) {
            calls.entry(call).and_modify(|cdr| _ = cdr.cleared_by.insert(pop.clone()));
        }
        let mut discarded = BTreeSet::new();
        let mut moved = BTreeSet::new();
        for (call, entry) in billed.iter().filter_map(|call| calls.remove_entry(call)) {
            discarded.extend(entry.has_cdr.then_some(call));
            moved.extend(entry.was_retained.then_some(call));
        }
        // That POP may ask in turn after a crash, and must then keep its own CDR.
        self.resources.records.billed.remove(&discarded);
        for call in discarded {
            self.resources.counters.cdrs_discarded += 1;
            self.resources.settle_record(call, Settlement::Discarded);
        }
        for key in self.find_halves_of(&moved) {
            self.deliver(key, Input::Takeover(TakeoverInput::Moved), now);
        }
    }

    fn answer_record_query(&mut self, pop: &PopId, query: &RecordQuery, now: Instant) {
        // Halves of that POP may still be taken over here.
        if !self.guard.has_lease(now) || self.guard.stale || self.resources.queued.calls > 0 {
            return;
        }
        let mut open: BTreeSet<CallId> = read_ids(&query.call_ids).collect();
        let known = self.calls.values().flat_map(billed_by);
        let known = known.chain(self.resources.records.billed.iter());
        // Otherwise two POPs could each discard their CDR for that of the other.
        let is_certain = |call: &CallId| !self.guard.provisional.calls.contains_key(call);
        let billed: Vec<CallId> = known.filter(|it| is_certain(it) && open.remove(it)).collect();
        self.forget_ended(pop, &open);
        let not_billed = write_ids(&Vec::from_iter(open));
        let record_reply = Some(RecordReply { billed: write_ids(&billed), not_billed });
        send(pop, Bulletin { record_reply, ..Bulletin::default() }, self.resources);
    }

    /// Drops the checkpoints of calls that a lost POP has ended. A later standby would otherwise take them over
    /// when the first one is lost.
    fn forget_ended(&mut self, pop: &PopId, calls: &BTreeSet<CallId>) {
        let names = calls.iter().map(|&call_id| Name { call_id, side: Side::Ingress });
        for owner in self.find_lost_of(names).into_iter().filter(|owner| owner.pop == *pop) {
            // The checkpoint of a bridge that has ended may be the only one of its parent call.
            let parent = self.guard.restore(&owner).and_then(|half| half.program?.parent_call());
            if parent.is_none_or(|parent| calls.contains(&parent)) {
                self.guard.forget_half(owner.name, pop, owner.epoch);
            }
        }
    }
}
