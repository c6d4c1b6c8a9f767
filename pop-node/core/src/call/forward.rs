//! Calls that a callee forwards to other numbers with a 3xx (RFC 3261 §8.1.3.4).
//!
//! Each number gets its own set-up on behalf of the forwarding trunk, so that trunk's routes, prices and caps
//! apply.

use std::collections::VecDeque;

use pop_sip::sip::Uri;
use proto::call::{CallReject, CallSetup, Forwarding};
use proto::e164::E164;
use proto::id::TrunkId;
use proto::profile::transfer::may_forward;

use super::{Side, Turn};
use crate::dialplan::{DialPlan, DialledNumber};
use crate::resources::{Record, Refusal};
use crate::route::{Candidate, Query};
use crate::view::View;

/// One call is forwarded to so many numbers in all.
pub(super) const FORWARDS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Forwards {
    waiting: VecDeque<Forward>,
    /// No number is called twice, which ends loops.
    visited: Vec<E164>,
}

#[derive(Debug)]
struct Forward {
    to: E164,
    by: TrunkId,
    history: Vec<Forwarding>,
}

impl Forwards {
    /// Takes the numbers in the refusal of the trunk that was tried last. Returns whether any is new.
    pub(super) fn note(
        &mut self,
        reject: &CallReject,
        record: &Record,
        setup: &CallSetup,
        view: &View,
    ) -> bool {
        let is_allowed = |id: &&TrunkId| {
            !reject.forward_to.is_empty() && view.trunk(id).is_some_and(may_forward)
        };
        let Some(by) = record.trunk_out.as_ref().filter(is_allowed) else { return false };
        if self.visited.is_empty() {
            self.visited.push(record.to.clone());
        }
        let mut history =
            setup.caller.as_ref().map(|caller| caller.forwardings.clone()).unwrap_or_default();
        let number = record.to.as_str().to_owned();
        let reason = "deflection".to_owned();
        history.push(Forwarding { number, reason, withheld: false, counter: 1 });
        let mut added = 0;
        for to in reject.forward_to.iter().filter_map(|to| E164::parse(to).ok()) {
            if self.visited.len() <= FORWARDS_MAX && !self.visited.contains(&to) {
                self.visited.push(to.clone());
                self.waiting
                    .insert(added, Forward { to, by: by.clone(), history: history.clone() });
                added += 1;
            }
        }
        added > 0
    }

    /// Turns a call to the next number; false if none is left.
    pub(super) fn advance(&mut self, record: &mut Record, setup: &mut CallSetup) -> bool {
        let Some(Forward { to, by, history }) = self.waiting.pop_front() else { return false };
        setup.to = to.as_str().to_owned();
        setup.source_trunk = by.to_string();
        (setup.for_app, setup.source_app, setup.address) = Default::default();
        let caller = setup.caller.get_or_insert_default();
        caller.forwardings = history;
        // The next number may be another tenant's, who must not learn of this one's lists.
        if let Some(check) = &mut caller.check {
            let (stir, verstat) = (check.stir.clone(), check.verstat.clone());
            **check = proto::call::CallerCheck { stir, verstat, ..<_>::default() };
        }
        record.to = to;
        record.trunk_out = None;
        record.details.diverted_by = Some(by);
        record.details.side_out = None;
        record.details.rate = None;
        record.details.q850 = None;
        true
    }
}

/// Returns the candidates of a number to which the trunk `by` has forwarded or transferred the call.
pub(super) fn find_candidates(to: &E164, by: &str, turn: &mut Turn<'_>) -> VecDeque<Candidate> {
    let random = turn.resources.ids.random();
    let now = turn.now;
    let router = &turn.resources.router;
    let local = &turn.resources.config.id;
    let query = Query { to, local, random, unix_ms: router.unix_ms(now), now };
    let view = &turn.resources.view;
    let source = TrunkId::new(by).ok().and_then(|id| view.trunk(&id));
    let plan = router.plan_from(view, source, query);
    if plan.is_transit_refused() {
        turn.resources.counters.refuse(Refusal::NoTransit);
    }
    plan.candidates.into()
}

/// Reads a URI as if the peer had dialled it. Its host counts for nothing: only routes say where calls go.
pub(super) fn read_number(uri: &Uri, turn: &Turn<'_>) -> Option<E164> {
    let view = &turn.resources.view;
    let trunk = turn.half.peer_trunk();
    let record = &turn.half.record;
    let own = if turn.half.side == Side::Ingress { record.from.as_ref() } else { Some(&record.to) };
    DialPlan::of(view.trunk(trunk)?).resolve(&DialledNumber::of(uri), view, Some(trunk), own)
}
