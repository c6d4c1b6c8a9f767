//! Handles a candidate that refuses, times out or is lost, and a caller that cancels.

use pop_sip::sip::{ClientTx, Response, Status};
use proto::call::call_message::Kind;
use proto::call::{CallCancel, CallReject, Cause};
use proto::profile::failover::progress_time;
use proto::time::Instant;

use super::Hunt;
use crate::call::failover::{self, Attempt, FailoverContext, Ringing, TRUNK_DOWN};
use crate::call::{Half, State, Turn, cause, status};
use crate::resources::{CANCEL_TIMEOUT, EndCause, Handle, Refusal, Resources, confirms_cancel};
use crate::route::Candidate;

/// The reason of a reject that comes from the program rather than from its node.
const BY_PROGRAM: &str = "program";

impl Hunt {
    pub(super) fn begin_attempt(
        &mut self,
        candidate: &Candidate,
        resources: &Resources,
        now: Instant,
    ) {
        let options = failover::options(candidate.target.find_trunk(&resources.view));
        self.setup.has_alternative = !self.candidates.is_empty();
        let is_other = |other: &Candidate| {
            other.target != candidate.target && !resources.is_out_of_reach(&other.pop)
        };
        let has_other_trunk = self.candidates.iter().any(is_other);
        self.hunt_progress.attempt = Some(Attempt {
            candidate: candidate.clone(),
            ringing: Ringing::new(options, resources.config.timing.ring_limit, now),
            progress_limit: has_other_trunk.then(|| now + progress_time(options)),
            refusal: None,
            cancels: <_>::default(),
            cancelling: Vec::new(),
        });
    }

    pub(super) fn cancel(self: Box<Self>, causes: Vec<Cause>, turn: &mut Turn<'_>) -> State {
        turn.half.record.details.q850 = cause::q850(&causes);
        turn.send_final(Kind::Cancel(CallCancel { causes }));
        self.refuse(EndCause::CallerCancelled, Status::REQUEST_TERMINATED, turn)
    }

    pub(super) fn timeout(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        if self.deadline().is_none_or(|deadline| deadline > turn.now) {
            return State::Hunting(self);
        }
        if self.hunt_progress.is_cancelling() {
            return self.leave_lost_candidate(false, turn);
        }
        // Without an attempt, it was a link that did not come.
        let Some(attempt) = &self.hunt_progress.attempt else { return self.next(turn) };
        self.cancel_far(turn);
        if self.silence_limit.is_some() {
            return self.fail_candidate(EndCause::Unreachable, Status::REQUEST_TIMEOUT, turn);
        }
        let options = failover::options(attempt.candidate.target.find_trunk(&turn.resources.view));
        let is_urgent = self.is_urgent(turn.half);
        if !attempt.ringing.has_begun() || options.next_after_ringing || is_urgent {
            // This trunk has had the call, and would take as long again from another POP.
            if !is_urgent {
                self.candidates.retain(|other| other.target != attempt.candidate.target);
            }
            return self.fail_candidate(
                EndCause::RingTimeout,
                Status::TEMPORARILY_UNAVAILABLE,
                turn,
            );
        }
        self.refuse(EndCause::RingTimeout, Status::TEMPORARILY_UNAVAILABLE, turn)
    }

    /// Cancels the INVITEs of a candidate whose POP is out of reach. A callee that rings has to confirm that
    /// before the next candidate is tried, which would give it a second call.
    pub(super) fn lose_candidate(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        turn.drop_link();
        let has_next = !(self.candidates.is_empty()
            && self.hunt_progress.down.is_empty()
            && self.linkless.is_empty());
        let is_urgent = self.is_urgent(turn.half);
        let Some(attempt) = &mut self.hunt_progress.attempt else {
            return self.leave_lost_candidate(true, turn);
        };
        let Some(trunk) = attempt.candidate.target.trunk() else {
            return self.leave_lost_candidate(true, turn);
        };
        let sent = std::mem::take(&mut attempt.cancels).send(trunk, turn.resources, turn.now);
        let may_ring_twice =
            is_urgent || failover::may_ring_again(turn.resources.view.trunk(trunk));
        if may_ring_twice || !has_next || !attempt.ringing.has_rung(turn.now) {
            return self.leave_lost_candidate(true, turn);
        }
        attempt.cancelling = sent.unwrap_or_default();
        if attempt.cancelling.is_empty() {
            return self.leave_lost_candidate(false, turn);
        }
        for tx in &attempt.cancelling {
            turn.resources.index.add(Handle::Client(*tx), turn.half.key);
        }
        self.silence_limit = Some(turn.now + CANCEL_TIMEOUT);
        State::Hunting(self)
    }

    pub(super) fn handle_cancel_response(
        mut self: Box<Self>,
        tx: ClientTx,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> State {
        let is_cancelled = confirms_cancel(response);
        if let Some(attempt) = self.hunt_progress.attempt.as_mut().filter(|_| is_cancelled) {
            attempt.cancelling.retain(|other| *other != tx);
        }
        match self.hunt_progress.is_cancelling() {
            true => State::Hunting(self),
            false => self.leave_lost_candidate(true, turn),
        }
    }

    fn leave_lost_candidate(mut self: Box<Self>, may_go_on: bool, turn: &mut Turn<'_>) -> State {
        for tx in self.hunt_progress.attempt.iter().flat_map(|attempt| &attempt.cancelling) {
            turn.resources.index.remove(&Handle::Client(*tx));
        }
        if !may_go_on {
            self.candidates.clear();
            self.hunt_progress.down.clear();
            self.linkless.clear();
        }
        self.fail_candidate(EndCause::Unreachable, Status::SERVICE_UNAVAILABLE, turn)
    }

    pub(super) fn handle_reject(
        mut self: Box<Self>,
        mut reject: CallReject,
        turn: &mut Turn<'_>,
    ) -> State {
        turn.drop_link();
        let is_urgent = self.is_urgent(turn.half);
        if self.hunt_progress.forwards.note(
            &reject,
            &turn.half.record,
            &self.setup,
            &turn.resources.view,
        ) {
            return self.forward(turn);
        }
        let Some(attempt) = &mut self.hunt_progress.attempt else { return State::Hunting(self) };
        if reject.reason == TRUNK_DOWN && self.setup.has_alternative {
            self.hunt_progress.down.push_back(attempt.candidate.clone());
            turn.half.record.attempts = turn.half.record.attempts.saturating_sub(1);
            return self.next(turn);
        }
        let status = status(reject.status, Status::SERVER_INTERNAL_ERROR);
        reject.status = status.into();
        if attempt.candidate.target.trunk().is_none() {
            return match reject.reason.as_str() {
                BY_PROGRAM => self.refuse(EndCause::Rejected, status, turn),
                _ => self.fail_candidate(EndCause::Unreachable, status, turn),
            };
        }
        let cause = EndCause::of_reject(&reject.reason);
        let lacks_codec = reject.reason == Refusal::BadOffer.name();
        if lacks_codec || cause != EndCause::Rejected {
            // The refusal is not from the trunk, so its failover options do not apply.
            let cause =
                if status == Status::NOT_ACCEPTABLE_HERE { EndCause::Rejected } else { cause };
            return self.fail_candidate(cause, status, turn);
        }
        let has_rung = attempt.ringing.has_rung(turn.now);
        let call = FailoverContext { has_rung, is_urgent };
        let options = failover::options(attempt.candidate.target.find_trunk(&turn.resources.view));
        if failover::should_fail_over(&reject, call, options) {
            attempt.refusal = Some(reject);
            return self.fail_candidate(EndCause::Rejected, status, turn);
        }
        let caller = failover::options(turn.resources.view.trunk(&turn.half.leg.trunk));
        let status = failover::status_for_caller(EndCause::Rejected, status, caller);
        self.failure = (EndCause::Rejected, status);
        self.hunt_progress.refusal = Some(reject);
        self.refuse(EndCause::Rejected, status, turn)
    }

    fn is_urgent(&self, half: &Half) -> bool {
        self.setup
            .caller
            .as_ref()
            .is_some_and(|caller| failover::is_urgent(caller, &half.record.to))
    }
}
