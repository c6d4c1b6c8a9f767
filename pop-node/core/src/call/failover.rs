//! Decides when an attempt is abandoned, and whether the next candidate is tried.
//!
//! A failure of the route fails over. A response about the callee does not, and neither does anything after
//! the callee has rung. The trunk's `FailoverOptions` override both rules.

use std::collections::VecDeque;

use pop_sip::sip::{ClientTx, Status};
use proto::call::{CallProgress, CallReject, Caller};
use proto::control::{FailoverOptions, Trunk};
use proto::e164::E164;
use proto::profile::failover as defaults;
use proto::time::{Duration, Instant};

use super::cause;
use crate::resources::{Cancels, EndCause};
use crate::route::Candidate;

/// The reason of a reject by a POP that did not try a trunk, because it is down.
pub(crate) const TRUNK_DOWN: &str = "trunk_down";
/// Many networks ring with 183 alone, but others send 183 before they have found a circuit.
const PROGRESS_IS_RINGING: Duration = Duration::from_secs(5);

/// Returns the options of a trunk, or the defaults.
pub(crate) fn options(trunk: Option<&Trunk>) -> &FailoverOptions {
    let given = trunk.and_then(|trunk| trunk.profile.as_ref()?.failover.as_ref());
    given.unwrap_or(&defaults::DEFAULT)
}

/// Returns whether the next candidate may be tried while a callee behind a lost POP still rings. A page drops
/// that call with its socket.
pub(crate) fn may_ring_again(trunk: Option<&Trunk>) -> bool {
    options(trunk).next_after_ringing || trunk.is_some_and(proto::profile::phone::is_browser)
}

/// The facts of a call that decide whether a refusal leads to failover.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailoverContext {
    pub(crate) has_rung: bool,
    pub(crate) is_urgent: bool,
}

/// Returns whether it may be an emergency call: one to any short code, or to urn:service:sos.
pub(crate) fn is_urgent(caller: &Caller, called: &E164) -> bool {
    called.short_code().is_some() || !caller.service.is_empty()
}

/// Returns true for 6xx, and for any higher number that another POP sends.
pub(crate) fn is_global_failure(refusal: &CallReject) -> bool {
    refusal.status >= u32::from(Status::BUSY_EVERYWHERE)
}

/// Returns whether the next candidate is tried after this refusal of a trunk.
pub(crate) fn should_fail_over(
    refusal: &CallReject,
    call: FailoverContext,
    options: &FailoverOptions,
) -> bool {
    if call.is_urgent && !is_global_failure(refusal) {
        return true;
    }
    if call.has_rung && !options.next_after_ringing {
        return false;
    }
    match (refusal.status, cause::q850(&refusal.causes).map(u32::from)) {
        (_, Some(cause)) if options.stop_on_causes.contains(&cause) => false,
        (_, Some(cause)) if options.next_on_causes.contains(&cause) => true,
        (status, _) if options.stop_on.contains(&status) => false,
        (status, _) if options.next_on.contains(&status) => true,
        // The number is unknown, busy, not answered, absent, changed or incomplete.
        (600.., _) | (400.., Some(1 | 17..=20 | 22 | 28)) => false,
        // This network has no route or no line, or is out of order (RFC 3398 §7.2.4.1).
        (_, Some(2 | 3 | 34 | 38 | 41 | 42 | 44 | 47)) => true,
        (status, _) => matches!(status, 300..=399 | 401 | 402 | 405 | 407 | 408 | 415 | 500..=599),
    }
}

/// Returns whether a call that a program places tries the next candidate after this refusal of `trunk`.
/// It always does if the POP itself refused: another may already know a phone that has just registered.
pub fn is_route_failure(refusal: &CallReject, trunk: Option<&Trunk>, has_rung: bool) -> bool {
    EndCause::of_reject(&refusal.reason) != EndCause::Rejected
        || should_fail_over(refusal, FailoverContext { has_rung, is_urgent: false }, options(trunk))
}

/// Returns the cause of a refusal for want of capacity or of a working route, which says nothing about the callee.
pub fn congestion_cause(refusal: &CallReject) -> Option<EndCause> {
    let cause = EndCause::of_reject(&refusal.reason);
    let is_congestion = match (refusal.status, cause::q850(&refusal.causes)) {
        (600.., _) | (_, Some(1 | 17..=22 | 28)) => false,
        (503, _) | (_, Some(34 | 38 | 41 | 42 | 44 | 47)) => true,
        (status, _) => status == 408 && cause == EndCause::Unreachable,
    };
    is_congestion.then_some(if refusal.reason == TRUNK_DOWN {
        EndCause::Unreachable
    } else {
        cause
    })
}

/// Returns the status that the caller gets for a failure: never one that asks it to act on a trunk
/// that it does not know.
pub(crate) fn status_for_caller(
    cause: EndCause,
    status: Status,
    caller: &FailoverOptions,
) -> Status {
    match status {
        _ if status.is_redirection() => Status::TEMPORARILY_UNAVAILABLE,
        Status::UNAUTHORIZED
        | Status::METHOD_NOT_ALLOWED
        | Status::PROXY_AUTHENTICATION_REQUIRED => Status::SERVER_INTERNAL_ERROR,
        // It would take this POP for unavailable, for all numbers (RFC 3261 §16.7, step 6).
        Status::SERVICE_UNAVAILABLE if cause == EndCause::Rejected && !caller.pass_503 => {
            Status::SERVER_INTERNAL_ERROR
        }
        other => other,
    }
}

/// The ring timer, restarted by each provisional response other than 100 (RFC 3261 §16.7, step 2).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ringing {
    time: Duration,
    renewed: Instant,
    limit: Instant,
    /// The callee counts as rung from then on; `None` before the first 18x.
    rung: Option<Instant>,
}

impl Ringing {
    /// `default` is the ring time of a trunk that names none.
    pub(crate) fn new(options: &FailoverOptions, default: Duration, now: Instant) -> Self {
        let time = defaults::ring_time(options).unwrap_or(default);
        Self { time, renewed: now, limit: now + defaults::answer_time(options), rung: None }
    }

    fn note(&mut self, status: Status, now: Instant) {
        let rung = match status {
            Status::TRYING | Status::EARLY_DIALOG_TERMINATED => return,
            _ if status.is_alerting() || status == Status::OK => now,
            _ if status.is_provisional() => now + PROGRESS_IS_RINGING,
            _ => return,
        };
        self.renewed = now;
        self.rung = proto::time::earlier(self.rung, Some(rung));
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.rung.is_some()
    }

    pub(crate) fn has_rung(&self, now: Instant) -> bool {
        self.rung.is_some_and(|since| since <= now)
    }

    fn deadline(&self) -> Instant {
        self.limit.min(self.renewed + self.time)
    }
}

/// The candidate that an ingress half is trying.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) candidate: Candidate,
    pub(crate) ringing: Ringing,
    /// The first 18x is due by then. The last trunk has no limit: waiting is better than nothing.
    pub(crate) progress_limit: Option<Instant>,
    pub(crate) refusal: Option<CallReject>,
    pub(crate) cancels: Cancels,
    /// The candidate's POP is lost, and these CANCELs to its callees have no response yet.
    pub(crate) cancelling: Vec<ClientTx>,
}

impl Attempt {
    pub(crate) fn deadline(&self) -> Instant {
        match self.progress_limit {
            Some(limit) if !self.ringing.has_begun() => limit.min(self.ringing.deadline()),
            _ => self.ringing.deadline(),
        }
    }
}

/// An ingress half's progress through its candidates.
#[derive(Debug, Default)]
pub(crate) struct HuntProgress {
    pub(crate) attempt: Option<Attempt>,
    /// Candidates deferred because their trunks are down; tried when no other is left.
    pub(crate) down: VecDeque<Candidate>,
    pub(crate) forwards: super::forward::Forwards,
    /// The refusal of the candidate that failed last.
    pub(crate) refusal: Option<CallReject>,
}

impl HuntProgress {
    pub(crate) fn note_cancel(&mut self, progress: &CallProgress) {
        if let Some(attempt) = &mut self.attempt {
            attempt.cancels.note(progress);
        }
    }

    pub(crate) fn is_cancelling(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| !attempt.cancelling.is_empty())
    }

    pub(crate) fn note_progress(&mut self, status: Status, now: Instant) {
        if let Some(attempt) = &mut self.attempt {
            attempt.ringing.note(status, now);
        }
    }
}

/// How long an egress half waits for one server.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) began: Instant,
    pub(crate) ringing: Ringing,
    first_response: Duration,
    has_response: bool,
}

impl Wait {
    /// The ingress half ends a call that rings too long; this covers the loss of its message.
    const GRACE: Duration = Duration::from_secs(3);

    pub(crate) fn new(first_response: Duration, ringing: Ringing, now: Instant) -> Self {
        Self { began: now, ringing, first_response, has_response: false }
    }

    pub(crate) fn note_response(&mut self, status: Status, now: Instant) {
        self.has_response = status.is_provisional();
        if self.has_response {
            self.ringing.note(status, now);
        } else {
            // If the INVITE is sent again, as after a challenge, it has the whole time again.
            self.began = now;
        }
    }

    pub(crate) fn has_response(&self) -> bool {
        self.has_response
    }

    pub(crate) fn deadline(&self) -> Instant {
        if self.has_response {
            self.ringing.deadline() + Self::GRACE
        } else {
            self.began + self.first_response
        }
    }
}
