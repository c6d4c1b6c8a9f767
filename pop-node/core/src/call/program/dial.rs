//! `CallConnect` until the answer: all targets ring at once, as far as the tenant may call them.

use std::collections::VecDeque;
use std::mem::replace;

use pop_media::media::Lane;
use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::{
    CallAnswer, CallConnect, CallOutcome, CallScreening, CallSetup, Caller, ConnectStage,
    ConnectTarget, Forwarding, Media, TargetCall,
};
use proto::e164::E164;
use proto::id::{CallId, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::address::number_for_name;
use super::branch::Branch;
use super::{Program, SCREENING_SECONDS_MAX};
use crate::call::leg::FarMedia;
use crate::call::{Calls, Input, Side, State, TakeoverHooks, Turn};
use crate::resources::{Details, EndCause, Link, Record, Refusal, Resources};
use crate::route::{Candidate, Query, Sample, Target, is_routed, pops_of};

const TARGETS_MAX: usize = 10;
const RING_SECONDS_MAX: u32 = 600;

#[derive(Debug)]
pub(super) struct Ringing {
    branches: Vec<Branch>,
    until: Instant,
    /// The POP of a callee, or the way to it, was lost.
    has_lost: bool,
}

impl Ringing {
    pub(super) fn deadline(&self) -> Instant {
        self.branches.iter().filter_map(Branch::deadline).fold(self.until, Instant::min)
    }

    pub(super) fn take_cancel_response(&mut self, input: &Input, turn: &mut Turn<'_>) -> bool {
        self.branches.iter_mut().any(|branch| branch.take_cancel_response(input, turn))
    }

    fn describe(&self) -> Vec<TargetCall> {
        self.branches.iter().map(Branch::describe).collect()
    }

    /// Notes the answer of the callee at this position, and cancels all others.
    fn choose(&mut self, winner: usize, turn: &mut Turn<'_>) {
        for (at, branch) in self.branches.iter_mut().enumerate() {
            if at == winner { branch.note_answer(turn.now) } else { branch.lose(turn.resources) }
        }
    }

    /// Returns whether the attempt failed for a loss, and no callee refused it.
    fn is_lost(&self) -> bool {
        self.has_lost && self.branches.iter().all(|branch| branch.failure.0 != EndCause::Rejected)
    }

    /// Returns the most informative refusal of the callees.
    fn best_status(&self) -> Status {
        if let Some(screened) = self.branches.iter().find(|one| one.record.answered.is_some()) {
            return screened.failure.1;
        }
        let statuses = self.branches.iter().map(|branch| branch.failure.1);
        statuses
            .min_by_key(|status| {
                (
                    *status != Status::BUSY_HERE && !status.is_global_failure(),
                    *status != Status::TEMPORARILY_UNAVAILABLE,
                    *status,
                )
            })
            .unwrap_or(Status::NOT_FOUND)
    }
}

impl Program {
    /// Lists the calls to the callees that ring or are being screened.
    pub(in crate::call) fn list_callees(&self) -> impl Iterator<Item = (CallId, &Record)> {
        let branches = self.ringing.iter().flat_map(|ringing| &ringing.branches);
        branches.map(|branch| (branch.call_id, &branch.record))
    }

    /// Returns the order for the latest attempt, unless the node has taken it back.
    pub(super) fn standing_order(&self) -> Option<&CallConnect> {
        let connect = self.kept.orders.as_ref()?.connect.as_ref()?;
        (connect.attempt == self.kept.outcome.as_ref()?.attempt).then_some(connect)
    }

    pub(super) fn to_outcome(&self, stage: ConnectStage) -> CallOutcome {
        CallOutcome { stage: stage.into(), ..self.kept.outcome.clone().unwrap_or_default() }
    }

    /// Begins an attempt that is ordered and new.
    pub(super) fn dial(&mut self, offer: &Media, turn: &mut Turn<'_>) {
        if self.is_bridged() || self.screening.is_some() || self.standing_order().is_some() {
            return;
        }
        let Some(connect) = self.kept.orders.as_ref().and_then(|orders| orders.connect.clone())
        else {
            return;
        };
        if let Some(join) = &connect.join {
            return self.join_guest(connect.attempt, join, offer, turn);
        }
        let mut branches = Vec::new();
        for (index, target) in (0..).zip(&connect.targets).take(TARGETS_MAX) {
            let Some(mut branch) = self.make_branch(index, target, &connect, turn) else {
                turn.resources.counters.refuse(Refusal::BadNumber);
                continue;
            };
            branch.setup.media = Some(offer.clone());
            branch.setup.is_urgent = connect.is_urgent;
            if !self.may_call(target, &connect.from, turn) {
                branch.refuse(Refusal::NotAllowed, Status::FORBIDDEN, turn.resources);
            } else if branch.candidates.is_empty() {
                branch.refuse(Refusal::NoRoute, Status::NOT_FOUND, turn.resources);
            } else {
                branch.try_next(turn);
            }
            branches.push(branch);
        }
        let until =
            turn.now + Duration::from_secs(connect.ring_s.clamp(1, RING_SECONDS_MAX).into());
        let calls = self.ringing.insert(Ringing { branches, until, has_lost: false }).describe();
        self.report(CallOutcome { attempt: connect.attempt, calls, ..<_>::default() }, turn);
        self.watch_ringing(turn);
    }

    fn may_call(&self, target: &ConnectTarget, from: &str, turn: &Turn<'_>) -> bool {
        let view = &turn.resources.view;
        let tenant = &self.kept.tenant;
        let may_reach = match target.trunk_id.as_str() {
            "" => view.may_ring(tenant, &target.to),
            trunk => view.may_use_trunk(tenant, trunk),
        };
        may_reach && (from.is_empty() || view.may_show(tenant, from) || is_callee(from, turn))
    }

    /// Returns whom a callee is shown. Somebody else's number comes with the tenant's as the one that
    /// forwarded the call (RFC 5806), and with its signatures (RFC 8946).
    fn make_caller(&self, connect: &CallConnect, turn: &Turn<'_>) -> Caller {
        let from = connect.from.as_str();
        let (mut caller, forwarder) = match from {
            // The customer of a placed call is its callee.
            _ if connect.hides_caller && turn.half.side == Side::Egress => (Caller::default(), ""),
            _ if connect.hides_caller => (Caller::default(), turn.half.record.to.as_str()),
            "" if self.kept.caller.check.as_ref().is_some_and(|check| check.dials_on) => {
                (Caller { is_transferred: true, ..self.kept.caller.clone() }, "")
            }
            "" => (self.kept.caller.clone(), turn.half.record.to.as_str()),
            _ => {
                let caller = Caller { number: from.to_owned(), ..Caller::default() };
                (caller, if is_callee(from, turn) { self.kept.caller.number.as_str() } else { "" })
            }
        };
        if E164::parse(forwarder).is_ok() {
            let number = forwarder.to_owned();
            let reason = "unconditional".to_owned();
            caller.forwardings.push(Forwarding { number, reason, withheld: false, counter: 1 });
        }
        caller
    }

    fn make_screening(&self, target: &ConnectTarget) -> Option<Box<CallScreening>> {
        (!target.screening.is_empty()).then(|| {
            Box::new(CallScreening {
                app_id: self.kept.app.clone(),
                node: self.node.id.to_string(),
                state: target.screening.clone(),
            })
        })
    }

    fn make_branch(
        &self,
        index: u32,
        target: &ConnectTarget,
        connect: &CallConnect,
        turn: &mut Turn<'_>,
    ) -> Option<Branch> {
        let address = target.address.as_ref().filter(|_| !target.trunk_id.is_empty());
        let view = &turn.resources.view;
        let to = number_for_name(address, &target.trunk_id, view)
            .or_else(|| view.parse_called(&target.to))?;
        let caller = self.make_caller(connect, turn);
        let app = Some(self.kept.app.clone());
        let parent = Some(turn.half.call_id);
        let record = Record::new(
            E164::parse(&caller.number).ok(),
            to.clone(),
            Details { withheld: caller.withheld, app, parent, ..Details::default() },
            turn.now,
        );
        let call_id = turn.resources.ids.new_call_id();
        let setup = CallSetup {
            call_id: call_id.0.to_vec(),
            epoch: turn.resources.config.epoch.0,
            from: if caller.withheld { String::new() } else { caller.number.clone() },
            to: target.to.clone(),
            address: address.cloned().map(Box::new),
            screening: self.make_screening(target),
            caller: Some(Box::new(caller)),
            max_forwards: self.kept.max_forwards,
            lane: Lane::of(turn.half.leg.id).0.into(),
            for_app: if target.trunk_id.is_empty() { String::new() } else { self.kept.app.clone() },
            source_app: self.kept.app.clone(),
            ..CallSetup::default()
        };
        let candidates = find_candidates(&to, &target.trunk_id, turn)?;
        let down = VecDeque::new();
        let failure = (EndCause::Unreachable, Status::SERVICE_UNAVAILABLE);
        let forwards = crate::call::forward::Forwards::default();
        Some(Branch {
            index,
            forwards,
            call_id,
            record,
            setup,
            candidates,
            down,
            attempt: None,
            failure,
        })
    }

    /// Ends an attempt that is taken back, has rung for long enough, or has no branch left.
    pub(super) fn watch_ringing(&mut self, turn: &mut Turn<'_>) {
        self.watch_joining(turn);
        let is_wanted = self.standing_order().is_some();
        let Some(ringing) = &mut self.ringing else { return };
        let (cause, status) = if !is_wanted {
            (EndCause::CallerCancelled, Status::REQUEST_TERMINATED)
        } else if ringing.until <= turn.now {
            (EndCause::RingTimeout, Status::REQUEST_TIMEOUT)
        } else {
            for branch in &mut ringing.branches {
                if branch.deadline().is_some_and(|at| at <= turn.now) {
                    ringing.has_lost |= branch.is_silent(turn.now);
                    branch.fail_attempt(turn);
                }
            }
            if ringing.branches.iter().any(|branch| branch.attempt.is_some()) {
                if self.note_calls() {
                    self.report(self.to_outcome(ConnectStage::Ringing), turn);
                }
                return;
            }
            (EndCause::Rejected, ringing.best_status())
        };
        let is_lost = cause == EndCause::Rejected && ringing.is_lost();
        self.note_calls();
        self.stop_ringing(cause, turn);
        self.report(
            CallOutcome { status: status.into(), is_lost, ..self.to_outcome(ConnectStage::Failed) },
            turn,
        );
    }

    /// Puts the state of the branches into the outcome, and returns whether it has changed.
    fn note_calls(&mut self) -> bool {
        let Some((ringing, outcome)) = self.ringing.as_ref().zip(self.kept.outcome.as_mut()) else {
            return false;
        };
        replace(&mut outcome.calls, ringing.describe()) != outcome.calls
    }

    pub(super) fn stop_ringing(&mut self, cause: EndCause, turn: &mut Turn<'_>) {
        for branch in self.ringing.take().into_iter().flat_map(|ringing| ringing.branches) {
            branch.finish(cause, turn);
        }
    }

    pub(super) fn handle_branch(
        &mut self,
        link: &Link,
        message: Option<Kind>,
        state: &mut State,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        let limit_s = self.standing_order().map(|connect| connect.limit_s).filter(|s| *s > 0);
        let ringing = self.ringing.as_mut()?;
        let (at, branch) =
            ringing.branches.iter_mut().enumerate().find(|(_, branch)| branch.uses_link(link))?;
        let is_screened = branch.record.answered.is_some();
        match message {
            Some(Kind::Answer(CallAnswer { media: Some(media) }))
                if FarMedia::of(&media, None).is_some() =>
            {
                ringing.choose(at, turn);
                self.note_calls();
                let winner = self.ringing.as_mut()?.branches.remove(at);
                self.stop_ringing(EndCause::CallerCancelled, turn);
                self.bridge_winner(winner, turn);
                return join_callee(media, state, turn);
            }
            Some(Kind::Loss(_) | Kind::Leg(_)) => {}
            Some(Kind::Bye(bye)) if is_screened && bye.status == 0 => {
                branch.drop_callee(EndCause::CalleeHungUp, turn.resources)
            }
            _ if is_screened => {
                ringing.has_lost = true;
                branch.drop_callee(EndCause::LinkLost, turn.resources);
            }
            Some(Kind::Program(_)) if branch.setup.screening.is_some() => {
                ringing.choose(at, turn);
                let seconds = limit_s.unwrap_or(u32::MAX).min(SCREENING_SECONDS_MAX);
                ringing.until = turn.now + Duration::from_secs(seconds.into());
            }
            Some(Kind::Progress(progress)) => branch.note_progress(progress, turn.now),
            Some(Kind::Reject(reject)) => {
                if branch.is_cut_off(&reject) {
                    ringing.has_lost = true;
                    branch.skip_other_ways();
                }
                branch.handle_reject(&reject, turn);
            }
            None => {
                ringing.has_lost = true;
                branch.skip_other_ways();
                branch.lose_attempt(turn);
            }
            Some(_) => branch.fail_attempt(turn),
        }
        None
    }
}

impl Calls {
    /// Gives up the callees of urgent orders that ring, or have just answered, at or for a POP that is out of sight. Nobody guards them,
    /// and the link takes seconds to time out.
    pub(crate) fn lose_callees(
        &mut self,
        pop: &PopId,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        for (key, stream) in resources.index.with_peer(pop) {
            let link = Link::Remote(stream);
            let Some(call) = self.get(&key) else { continue };
            let is_callee = match &call.state {
                State::Inviting(callee) => callee.is_urgent(),
                State::Talking(callee) => callee.is_unconfirmed(&call.half, hooks, now),
                _ => false,
            };
            let program = call.half.program.as_ref();
            let is_caller = call.half.link.as_ref() == Some(&link)
                && program.is_some_and(|it| it.has_unconfirmed_callee(&call.half, hooks, now));
            let ringing = program.and_then(|program| program.ringing.as_ref());
            let branches = ringing.into_iter().flat_map(|ringing| &ringing.branches);
            let mut urgent = branches.filter(|branch| branch.setup.is_urgent);
            if is_callee
                || is_caller
                || urgent.any(|branch| branch.record.answered.is_none() && branch.uses_link(&link))
            {
                self.deliver(key, self.to_input(key, link, None), resources, hooks, now);
            }
        }
    }
}

/// Returns whether the peer has answered a placed call to this number. Only a trunk that the number is routed
/// to proves that, because a tenant's own PBX can answer any number.
fn is_callee(number: &str, turn: &Turn<'_>) -> bool {
    let half = &turn.half;
    half.side == Side::Egress
        && half.record.to.as_str() == number
        && is_routed(&turn.resources.view, &half.record.to, half.leg.trunk.as_str())
}

/// Joins the media. For a caller that still rings, the callee's answer is passed on as that of its call.
pub(super) fn join_callee(media: Media, state: &mut State, turn: &mut Turn<'_>) -> Option<Input> {
    turn.half.leg.media.note_far(&media);
    let State::Talking(session) = state else {
        return Some(Input::Far(Kind::Answer(CallAnswer { media: Some(media) })));
    };
    session.orphaned = None;
    session.exchange.forget_far(turn.resources, turn.now);
    turn.measure_trunk(Sample::Answered);
    turn.connect(FarMedia::of(&media, None)?);
    None
}

/// Returns the POPs of the named trunk, or else the routes of the number. A half has one program, so apps are
/// left out.
fn find_candidates(to: &E164, trunk: &str, turn: &mut Turn<'_>) -> Option<VecDeque<Candidate>> {
    let random = turn.resources.ids.random();
    let now = turn.now;
    let view = &turn.resources.view;
    let router = &turn.resources.router;
    let local = &turn.resources.config.id;
    if trunk.is_empty() {
        let plan =
            router.plan(view, Query { to, local, random, unix_ms: router.unix_ms(now), now });
        return Some(
            plan.candidates
                .into_iter()
                .filter(|candidate| candidate.target.trunk().is_some())
                .collect(),
        );
    }
    let trunk = TrunkId::new(trunk).ok()?;
    let mut pops = pops_of(view, &trunk, local, now.as_nanos());
    pops.sort_by_key(|pop| view.is_avoided(pop, now.as_nanos()));
    Some(
        pops.into_iter()
            .map(|pop| Candidate { pop, target: Target::Trunk(trunk.clone()) })
            .collect(),
    )
}
