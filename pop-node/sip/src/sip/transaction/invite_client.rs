//! INVITE client transaction (RFC 3261 §17.1.1 as corrected by RFC 6026 §8.4).

use bytes::Bytes;
use proto::time::{Duration, Instant};

use super::{Context, Timer, Timers};
use crate::sip::StatusClass;
use crate::sip::digest::CREDENTIALS;
use crate::sip::endpoint::FailReason;
use crate::sip::flow::Flow;
use crate::sip::header::HeaderName;
use crate::sip::message::{Method, Request, Response};
use crate::sip::text::Text;
use crate::sip::value::CSeq;

/// The 2xx of this many forks are remembered; a network that forks wider gets no ACK for the rest.
const MAX_FORKS: usize = 8;

#[derive(Debug)]
enum State {
    Calling {
        interval: Duration,
        cancel_wanted: bool,
    },
    /// A provisional response came.
    Proceeding {
        cancelled: bool,
    },
    /// A 2xx came; more of it, or of other forks, may follow.
    Accepted {
        forks: Vec<Fork>,
    },
    /// Another final response came and was acknowledged.
    Completed {
        ack: Bytes,
    },
    Terminated,
}

/// One 2xx with its ACK, once the user has sent it.
#[derive(Debug)]
struct Fork {
    tag: Text,
    ack: Option<(Flow, Bytes)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sip) enum ResponseOutcome {
    /// The response is new to the user.
    Deliver,
    /// The response is new to the user, and the CANCEL that waited for it may go out now.
    DeliverAndCancel,
    /// The response was a retransmission and has been dealt with.
    Repeat,
}

#[derive(Debug)]
pub(in crate::sip) struct InviteClient {
    state: State,
    timers: Timers,
    flow: Flow,
    request: Request,
    bytes: Bytes,
    in_dialog: bool,
    /// Kept here because the CANCEL may have to wait for a provisional response.
    pub(in crate::sip) cancel_reason: Option<String>,
}

impl InviteClient {
    /// Sends `request`, complete with our Via.
    pub(in crate::sip) fn new(request: Request, flow: Flow, ctx: &mut Context<'_>) -> Self {
        let bytes = request.serialize();
        ctx.send(flow, &bytes);
        let mut timers = Timers::default();
        let interval = ctx.values.t1;
        // Timer A runs only over unreliable transports (§17.1.1.2).
        if !flow.transport.is_reliable() {
            timers.set(Timer::A, ctx.after(interval));
        }
        timers.set(Timer::B, ctx.after(ctx.values.give_up()));
        let state = State::Calling { interval, cancel_wanted: false };
        let in_dialog = request.headers.to_tag().is_some();
        Self { state, timers, flow, request, bytes, cancel_reason: None, in_dialog }
    }

    /// After a 2xx it has only its Request-URI, Route and credentials.
    pub(in crate::sip) const fn request(&self) -> &Request {
        &self.request
    }

    /// No response came over TCP: continues with the same request as it is written for UDP.
    pub(in crate::sip) fn resend_by_udp(
        &mut self,
        request: Request,
        flow: Flow,
        ctx: &mut Context<'_>,
    ) {
        self.bytes = request.serialize();
        self.flow = flow;
        self.request = request;
        ctx.resend(flow, &self.bytes);
        self.timers.set(Timer::A, ctx.after(ctx.values.t1));
    }

    /// The request had a To tag, so it is a re-INVITE (RFC 3261 §14).
    pub(in crate::sip) const fn is_in_dialog(&self) -> bool {
        self.in_dialog
    }

    pub(in crate::sip) fn handle_response(
        &mut self,
        response: &Response,
        ctx: &mut Context<'_>,
    ) -> ResponseOutcome {
        match (&mut self.state, response.status.class()) {
            (State::Calling { cancel_wanted, .. }, StatusClass::Provisional) => {
                let cancel = *cancel_wanted;
                self.timers.clear();
                self.state = State::Proceeding { cancelled: false };
                if cancel { ResponseOutcome::DeliverAndCancel } else { ResponseOutcome::Deliver }
            }
            (State::Proceeding { .. }, StatusClass::Provisional) => ResponseOutcome::Deliver,
            (State::Calling { .. } | State::Proceeding { .. }, StatusClass::Success) => {
                self.timers.clear();
                self.timers.set(Timer::M, ctx.after(ctx.values.give_up()));
                self.state = State::Accepted { forks: Vec::new() };
                // Only what an ACK repeats is kept until timer M.
                self.bytes = Bytes::new();
                let all = std::mem::take(&mut self.request.headers);
                for name in CREDENTIALS.iter().chain([&HeaderName::Route]) {
                    self.request.headers.copy(name, &all);
                }
                self.request.body = Bytes::new();
                self.handle_success(response, ctx)
            }
            (State::Accepted { .. }, StatusClass::Success) => self.handle_success(response, ctx),
            (State::Calling { .. } | State::Proceeding { .. }, _) => {
                self.complete(response, ctx);
                ResponseOutcome::Deliver
            }
            (State::Completed { ack }, _) if response.status.is_failure() => {
                ctx.counters.retransmissions_received += 1;
                let ack = ack.clone();
                ctx.resend(self.flow, &ack);
                ResponseOutcome::Repeat
            }
            (State::Accepted { .. } | State::Completed { .. } | State::Terminated, _) => {
                ResponseOutcome::Repeat
            }
        }
    }

    /// A 2xx is new if its To tag is. Otherwise it is answered with the ACK that its fork got.
    fn handle_success(&mut self, response: &Response, ctx: &mut Context<'_>) -> ResponseOutcome {
        let State::Accepted { forks } = &mut self.state else { return ResponseOutcome::Repeat };
        let tag = response.headers.to_tag().unwrap_or_default();
        match forks.iter().find(|fork| fork.tag == tag) {
            Some(fork) => {
                ctx.counters.retransmissions_received += 1;
                if let Some((flow, ack)) = &fork.ack {
                    ctx.resend(*flow, ack);
                }
                ResponseOutcome::Repeat
            }
            None if forks.len() == MAX_FORKS => ResponseOutcome::Repeat,
            None => {
                // It is nearly always the only one.
                forks.reserve_exact(1);
                forks.push(Fork { tag, ack: None });
                ResponseOutcome::Deliver
            }
        }
    }

    /// A 3xx–6xx is acknowledged here, and again until timer D (§17.1.1.2).
    fn complete(&mut self, response: &Response, ctx: &mut Context<'_>) {
        let ack = self.non_2xx_ack(response).serialize();
        ctx.send(self.flow, &ack);
        self.timers.clear();
        if self.flow.transport.is_reliable() {
            self.state = State::Terminated;
        } else {
            self.timers.set(Timer::D, ctx.after(ctx.values.invite_linger()));
            self.state = State::Completed { ack };
        }
    }

    /// Remembers the user's ACK for the fork it belongs to.
    pub(in crate::sip) fn store_ack(&mut self, tag: &Text, flow: Flow, bytes: &Bytes) {
        if let State::Accepted { forks } = &mut self.state
            && let Some(fork) = forks.iter_mut().find(|fork| fork.tag == *tag)
        {
            fork.ack = Some((flow, bytes.clone()));
        }
    }

    /// Asks for a CANCEL and returns true if it may be sent now. It waits for a provisional response (§9.1).
    pub(in crate::sip) fn cancel(&mut self, ctx: &Context<'_>) -> bool {
        match &mut self.state {
            State::Calling { cancel_wanted, .. } => {
                *cancel_wanted = true;
                false
            }
            State::Proceeding { cancelled } if !*cancelled => {
                *cancelled = true;
                // 64·T1 after the CANCEL the transaction counts as cancelled (§9.1).
                self.timers.set(Timer::Cancelled, ctx.after(ctx.values.give_up()));
                true
            }
            State::Proceeding { .. }
            | State::Accepted { .. }
            | State::Completed { .. }
            | State::Terminated => false,
        }
    }

    pub(in crate::sip) fn handle_timer(
        &mut self,
        timer: Timer,
        ctx: &mut Context<'_>,
    ) -> Option<FailReason> {
        match (timer, &mut self.state) {
            (Timer::A, State::Calling { interval, .. }) => {
                // The interval doubles without the cap of T2 (§17.1.1.2).
                *interval = interval.saturating_mul(2);
                let next = *interval;
                ctx.resend(self.flow, &self.bytes);
                self.timers.set(Timer::A, ctx.after(next));
                None
            }
            (Timer::B, State::Calling { .. }) | (Timer::Cancelled, State::Proceeding { .. }) => {
                ctx.counters.timeouts += 1;
                self.terminate();
                Some(FailReason::Timeout)
            }
            // D and M end the wait; nothing else runs in these states.
            (_, State::Accepted { .. } | State::Completed { .. }) => {
                self.terminate();
                None
            }
            (_, State::Calling { .. } | State::Proceeding { .. } | State::Terminated) => None,
        }
    }

    /// An error is fatal only while no response has come (§17.1.4, figure 5); later the far end can still
    /// reach us by a connection of its own.
    pub(in crate::sip) fn handle_transport_error(&mut self, failed: &Flow) -> Option<FailReason> {
        if self.flow.is_hit_by(failed) && matches!(self.state, State::Calling { .. }) {
            self.terminate();
            return Some(FailReason::Transport);
        }
        None
    }

    fn terminate(&mut self) {
        self.timers.clear();
        self.state = State::Terminated;
    }

    pub(in crate::sip) const fn is_terminated(&self) -> bool {
        matches!(self.state, State::Terminated)
    }

    pub(in crate::sip) fn next_timeout(&self) -> Option<Instant> {
        self.timers.next()
    }

    pub(in crate::sip) fn take_due(&mut self, now: Instant) -> Option<Timer> {
        self.timers.take_due(now)
    }

    pub(in crate::sip) const fn flow(&self) -> Flow {
        self.flow
    }

    /// Returns the CANCEL for this INVITE, with its Via (§9.1).
    pub(in crate::sip) fn cancel_request(&self) -> Request {
        let mut cancel = self.follow_up(Method::Cancel);
        cancel.headers.copy(&HeaderName::To, &self.request.headers);
        if let Some(reason) = &self.cancel_reason {
            cancel.headers.push(HeaderName::Reason, reason.as_str());
        }
        cancel
    }

    /// Returns the ACK to a 3xx–6xx (§17.1.1.3): To is the response's.
    fn non_2xx_ack(&self, response: &Response) -> Request {
        let mut ack = self.follow_up(Method::Ack);
        ack.headers.copy(&HeaderName::To, &response.headers);
        ack
    }

    /// Returns what ACK and CANCEL share with the INVITE: Request-URI, topmost Via, Route, From, Call-ID and
    /// the CSeq number.
    fn follow_up(&self, method: Method) -> Request {
        let from = &self.request.headers;
        let mut request = Request::new(method.clone(), self.request.uri.clone());
        let headers = &mut request.headers;
        if let Some(via) = from.get(&HeaderName::Via) {
            headers.push(HeaderName::Via, via.clone());
        }
        headers.copy(&HeaderName::Route, from);
        headers.push(HeaderName::MaxForwards, 70);
        headers.copy(&HeaderName::From, from);
        headers.copy(&HeaderName::CallId, from);
        if let Some(CSeq { number, .. }) = from.cseq() {
            headers.push(HeaderName::CSeq, &CSeq { number, method });
        }
        request
    }
}
