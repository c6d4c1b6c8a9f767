//! The half where the call came in, until it is answered: hunts through the candidates.
//!
//! How long a candidate has, and which failures lead to the next one, is decided in `failover`. A
//! POP whose link is down is passed over; if there is no other candidate, the link gets `link_wait` to
//! come, once. A trunk that is known to be down is tried after all others.

mod failures;
mod forwarding;
mod ringing;
mod screening;
mod verification;

use std::collections::VecDeque;

use pop_media::codec::Codec;
use pop_media::media::Lane;
use pop_sip::sdp::SessionDescription;
use pop_sip::sdp::offer_answer::{NegotiationError, Policy, RemoteMedia};
use pop_sip::sip::answers::{ALLOW, plain};
use pop_sip::sip::{Dialog, HeaderName, Method, Request, Response, ServerTx, Status};
use proto::call::call_message::Kind;
use proto::call::{CallAnswer, CallCancel, CallProgress, CallSetup, Media};
use proto::time::Instant;

pub(crate) use self::ringing::EarlyNegotiation;
use self::screening::PendingChecks;
pub(crate) use self::screening::log_unrouted_call;
use super::failover::{self, Attempt, HuntProgress};
use super::leg::{FarMedia, SDP};
use super::liveness::Liveness;
use super::reinvite::{Exchange, full_offer};
use super::reliable::{HeldResponse, Reliable};
use super::session::Session;
use super::timer::{self, SessionTimerParams, TimerRequest};
use super::{
    Half, Input, LinkInput, MediaInput, SipInput, State, Turn, cause, early, is_of, media, status,
};
use crate::resources::{Begin, EndCause, Handle, Link, Refusal, Resources};
use crate::route::{Candidate, Sample, Target};

#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) description: SessionDescription,
    pub(crate) remote: RemoteMedia,
}

/// The refusal of an offer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BadOffer {
    pub(crate) status: Status,
    /// The reason that a browser is told.
    warning: Option<NegotiationError>,
}

impl From<Status> for BadOffer {
    fn from(status: Status) -> Self {
        Self { status, warning: None }
    }
}

impl BadOffer {
    pub(crate) fn response(self, request: &Request) -> Response {
        let mut response = plain(request, self.status);
        if let Some(why) = self.warning {
            let warning = format!("399 voxmesh \"{}: {why}\"", why.name());
            response.headers.push(HeaderName::Warning, warning.as_str());
        }
        response
    }
}

impl Offer {
    /// Reads the offer of a request. Returns `Ok(None)` if it has no body.
    pub(crate) fn of(
        request: &Request,
        allowed: &[Codec],
        policy: Policy,
    ) -> Result<Option<Self>, BadOffer> {
        if request.body.is_empty() {
            return Ok(None);
        }
        let kind = request.headers.content_type().unwrap_or_default();
        let kind = kind.split(';').next().unwrap_or_default().trim();
        if !kind.eq_ignore_ascii_case(SDP) {
            // A multipart body is still here only if it could not be unpacked.
            return Err(if kind.starts_with("multipart/") {
                Status::BAD_REQUEST.into()
            } else {
                Status::UNSUPPORTED_MEDIA_TYPE.into()
            });
        }
        let description =
            SessionDescription::parse(&request.body).map_err(|_| Status::BAD_REQUEST)?;
        let refuse = |why| BadOffer {
            status: Status::NOT_ACCEPTABLE_HERE,
            warning: (policy == Policy::WebRtc).then_some(why),
        };
        let remote = match policy {
            Policy::WebRtc => RemoteMedia::from_browser_offer(&description),
            _ => RemoteMedia::from_offer(&description, policy == Policy::Require),
        };
        let remote = remote.map_err(refuse)?;
        let usable = remote.codecs.iter().any(|n| allowed.contains(&n.codec));
        if usable {
            Ok(Some(Self { description, remote }))
        } else {
            Err(refuse(NegotiationError::NoCommonCodec))
        }
    }
}

#[derive(Debug)]
pub(crate) struct Hunt {
    pub(crate) tx: ServerTx,
    pub(crate) request: Request,
    pub(crate) dialog: Dialog,
    pub(crate) offer: Option<Offer>,
    pub(crate) setup: CallSetup,
    pub(crate) candidates: VecDeque<Candidate>,
    /// Candidates skipped because the link to their POP is down.
    pub(crate) linkless: Vec<Candidate>,
    /// The first of those links must be up until then.
    pub(crate) link_limit: Option<Instant>,
    /// Nothing else is in progress.
    pub(crate) waiting: bool,
    pub(crate) hunt_progress: HuntProgress,
    /// The candidate must give a first sign of life by then.
    pub(crate) silence_limit: Option<Instant>,
    pub(crate) early: EarlyNegotiation,
    /// Only a caller that acknowledges provisional responses has this.
    pub(crate) reliable: Option<Reliable>,
    /// The cause for the record and the status for the caller, if no candidate is left.
    pub(crate) failure: (EndCause, Status),
    /// Set while the caller is being checked, before the first candidate.
    pub(crate) checks: Option<Box<PendingChecks>>,
    /// The verified PASSporT, which the answer uses up.
    pub(crate) passport: Option<u64>,
}

impl Hunt {
    pub(super) fn deadline(&self) -> Option<Instant> {
        if let Some(checks) = &self.checks {
            return Some(checks.deadline);
        }
        let limit = if self.waiting { self.link_limit } else { self.silence_limit };
        proto::time::earlier(self.hunt_progress.attempt.as_ref().map(Attempt::deadline), limit)
    }

    /// Counts the call, and notes where its caller is.
    pub(super) fn arrive(&mut self, half: &Half, resources: &mut Resources) {
        resources.counters.calls_in += 1;
        self.dialog.locate_sender(&self.request, half.leg.sip.flow, half.leg.sip.options.nat());
    }

    pub(super) fn start(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        self.arrive(turn.half, turn.resources);
        match PendingChecks::begin(&self, turn) {
            Some(checks) => self.check_caller(checks, turn),
            None => self.next(turn),
        }
    }

    /// Tries the next candidate, or tells the caller that there is none.
    fn next(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        turn.end_program(self.failure.0, self.failure.1);
        turn.half.leg.disconnect(turn.resources);
        turn.half.far = None;
        turn.half.peer_leg = None;
        if let Some(reliable) = &mut self.reliable {
            reliable.forget_held();
        }
        self.hunt_progress.attempt = None;
        if let Some(candidate) = self.choose(turn) {
            self.begin_attempt(&candidate, turn.resources, turn.now);
            let Candidate { pop, target } = candidate;
            turn.half.record.attempts += 1;
            turn.record_attempt(&target);
            turn.half.receive = turn.resources.ids.new_stream_id();
            let mut setup = self.setup.clone();
            setup.trunk_id = target.trunk_name().to_owned();
            setup.media = Some(self.media(turn.half));
            if pop == turn.resources.config.id {
                turn.half.record.peer = None;
                self.begin_here(setup, turn);
            } else {
                match &target {
                    Target::Trunk(_) => {
                        turn.half.record.peer = Some(pop.clone());
                        setup.caller_refusal = turn.half.prepare_refusal(&self, turn.resources);
                    }
                    Target::App(app) => turn.begin_program(app, &pop, &mut setup),
                }
                let link = turn.resources.open_stream(turn.half.key, pop);
                turn.resources.send(&link, Kind::Setup(Box::new(setup)));
                turn.half.link = Some(link);
            }
            self.silence_limit = Some(turn.now + turn.resources.config.timing.first_response);
            return State::Hunting(self);
        }
        let limit =
            *self.link_limit.get_or_insert(turn.now + turn.resources.config.timing.link_wait);
        if self.linkless.is_empty() || limit <= turn.now {
            let (cause, status) = self.failure;
            return self.refuse(cause, status, turn);
        }
        self.waiting = true;
        for Candidate { pop, .. } in &self.linkless {
            turn.resources.index.add(Handle::Awaited(pop.clone(), turn.half.key), turn.half.key);
        }
        State::Hunting(self)
    }

    /// Returns the next candidate that can be reached; others are kept for when there is none.
    fn choose(&mut self, turn: &mut Turn<'_>) -> Option<Candidate> {
        if std::mem::replace(&mut self.waiting, false) {
            for Candidate { pop, .. } in &self.linkless {
                turn.resources.index.remove(&Handle::Awaited(pop.clone(), turn.half.key));
            }
        }
        let is_down = |candidate: &Candidate| turn.resources.is_out_of_reach(&candidate.pop);
        while let Some(candidate) =
            self.candidates.pop_front().or_else(|| self.hunt_progress.down.pop_front())
        {
            if !is_down(&candidate) {
                return Some(candidate);
            }
            self.failure = (EndCause::Unreachable, Status::SERVICE_UNAVAILABLE);
            self.hunt_progress.refusal = None;
            self.linkless.push(candidate);
        }
        let at = self.linkless.iter().position(|candidate| !is_down(candidate))?;
        Some(self.linkless.remove(at))
    }

    fn begin_here(&self, setup: CallSetup, turn: &mut Turn<'_>) {
        let key = turn.resources.ids.new_key();
        let leg = turn.resources.ids.new_leg(Lane::of(turn.half.leg.id));
        let begin = Begin {
            key,
            back: Link::Local(turn.half.key),
            leg,
            peer_leg: Some(turn.half.leg.id),
            call_id: turn.half.call_id,
            setup,
        };
        turn.resources.begin_here(begin);
        turn.half.peer_leg = Some(leg);
        turn.half.link = Some(Link::Local(key));
    }

    /// Returns what the caller offers or, without an offer, all that the trunk may use.
    pub(super) fn media(&self, half: &Half) -> Media {
        let allowed = half.leg.media.treatment.presume(&half.leg.media.allowed);
        match &self.offer {
            Some(offer) => half.leg.media.to_far(&offer.remote, half.receive),
            None => Media {
                codecs: allowed.into_iter().map(media::to_proto).collect(),
                telephone_event: true,
                ptime_ms: media::PTIME_MS,
                stream: half.receive.0,
                ..Media::default()
            },
        }
    }

    pub(super) fn handle(mut self: Box<Self>, input: Input, turn: &mut Turn<'_>) -> State {
        match input {
            Input::Sip(SipInput::Cancelled { tx, causes }) if tx == self.tx => {
                self.cancel(causes, turn)
            }
            Input::Sip(SipInput::Request { tx, request, .. }) => self.request(tx, &request, turn),
            Input::Sip(SipInput::Response { tx, response })
                if self.hunt_progress.is_cancelling() =>
            {
                self.handle_cancel_response(tx, &response, turn)
            }
            Input::Far(Kind::Progress(progress)) => {
                self.hunt_progress.note_cancel(&progress);
                if let Some(status) = Status::from_u32(progress.status) {
                    self.hunt_progress.note_progress(status, turn.now);
                }
                self.progress(&progress, turn);
                State::Hunting(self)
            }
            Input::Far(Kind::Answer(answer)) => self.handle_answer(&answer, turn),
            Input::Far(Kind::Reject(reject)) => self.handle_reject(reject, turn),
            Input::Far(Kind::Bye(bye)) => {
                turn.drop_link();
                if self.reliable.as_ref().is_some_and(Reliable::holds_answer) {
                    // The callee hung up before the caller heard that it was answered.
                    return self.refuse(
                        turn.half.far_ended(&bye),
                        Status::TEMPORARILY_UNAVAILABLE,
                        turn,
                    );
                }
                self.fail_candidate(
                    EndCause::Rejected,
                    status(bye.status, Status::SERVICE_UNAVAILABLE),
                    turn,
                )
            }
            Input::Link(LinkInput::Lost) => self.lose_candidate(turn),
            Input::Far(_) => {
                turn.resources.counters.refuse(Refusal::BadPeerMessage);
                self.cancel_far(turn);
                self.fail_candidate(EndCause::Rejected, Status::BAD_GATEWAY, turn)
            }
            Input::Shutdown => {
                self.cancel_far(turn);
                self.refuse(EndCause::Shutdown, Status::SERVICE_UNAVAILABLE, turn)
            }
            Input::Timeout => match self.checks.take() {
                Some(checks) => self.check_caller(checks, turn),
                None => self.timeout(turn),
            },
            Input::Link(LinkInput::Up) if self.waiting => self.next(turn),
            Input::Media(MediaInput::PortTaken) => {
                let may_change = self.early == EarlyNegotiation::Undescribed;
                if may_change && turn.half.leg.open_another(turn.resources, turn.now) {
                    return State::Hunting(self);
                }
                turn.resources.counters.refuse(Refusal::NoPort);
                self.cancel_far(turn);
                self.refuse(EndCause::Overload, Status::SERVICE_UNAVAILABLE, turn)
            }
            Input::Sip(SipInput::PrackMissing { tx }) if tx == self.tx => {
                self.cancel_far(turn);
                self.refuse(EndCause::PeerVanished, Status::SERVER_TIMEOUT, turn)
            }
            Input::Link(_)
            | Input::Media(_)
            | Input::Resolved(_)
            | Input::Sip(_)
            | Input::Takeover(_) => State::Hunting(self),
        }
    }

    fn cancel_far(&self, turn: &mut Turn<'_>) {
        turn.send_final(Kind::Cancel(CallCancel::default()));
    }

    /// Handles a request of the caller before the answer. BYE in an early dialog ends the call as CANCEL does
    /// (RFC 3261 §15).
    fn request(mut self: Box<Self>, tx: ServerTx, request: &Request, turn: &mut Turn<'_>) -> State {
        match request.method {
            _ if !is_of(&self.dialog, request) => {
                turn.respond(tx, plain(request, Status::CALL_DOES_NOT_EXIST));
                State::Hunting(self)
            }
            Method::Bye => {
                turn.respond(tx, plain(request, Status::OK));
                self.cancel(cause::read(&request.headers), turn)
            }
            Method::Invite => {
                // RFC 3261 §14.2: the first INVITE has no final response yet.
                let mut response = plain(request, Status::SERVER_INTERNAL_ERROR);
                response.headers.push(HeaderName::RetryAfter, 2);
                turn.respond(tx, response);
                State::Hunting(self)
            }
            // RFC 3262 §3: also before the answer the numbers must grow.
            _ if self.dialog.accept_request(request).is_err() => {
                turn.respond(tx, plain(request, Status::SERVER_INTERNAL_ERROR));
                State::Hunting(self)
            }
            Method::Prack => self.handle_prack(tx, request, turn),
            Method::Update => {
                let response = self.update(request, turn);
                turn.respond(tx, response);
                State::Hunting(self)
            }
            _ => {
                turn.respond(tx, early::answer_other(request));
                State::Hunting(self)
            }
        }
    }

    fn progress(&mut self, progress: &CallProgress, turn: &mut Turn<'_>) {
        self.silence_limit = None;
        if let Some(invited) = &progress.invited {
            turn.resources.history.correlate(turn.half.key.0, &invited.call_id);
            turn.half.record.details.side_out.clone_from(&progress.invited);
        }
        let status = match Status::from_u32(progress.status) {
            Some(status) if status.is_provisional() && status >= Status::RINGING => {
                status.min(Status::SESSION_PROGRESS)
            }
            // 100: the other POP has the call; the caller knows that of us.
            _ => return,
        };
        turn.half.record.ringing.get_or_insert(turn.now);
        if let Some(reliable) = self.reliable.as_mut().filter(|reliable| reliable.is_waiting()) {
            return reliable.hold(HeldResponse::Progress(progress.clone()));
        }
        self.ring(status, progress.media.as_ref(), turn);
    }

    fn handle_answer(mut self: Box<Self>, answer: &CallAnswer, turn: &mut Turn<'_>) -> State {
        if let Some(reliable) = self.reliable.as_mut().filter(|reliable| reliable.is_waiting()) {
            self.silence_limit = None;
            self.hunt_progress.note_progress(Status::OK, turn.now);
            reliable.hold(HeldResponse::Answer(answer.clone()));
            return State::Hunting(self);
        }
        let media = answer.media.clone().unwrap_or_default();
        let Some(far) = FarMedia::of(&media, None) else {
            turn.resources.counters.refuse(Refusal::BadPeerMessage);
            turn.send_final_bye(Some(Status::BAD_GATEWAY), "answer without media");
            return self.fail_candidate(EndCause::Rejected, Status::BAD_GATEWAY, turn);
        };
        turn.resources.counters.calls_answered += 1;
        turn.half.record.answered = Some(turn.now);
        if let Some(id) = self.passport {
            turn.resources.caller_checks.log.add_passport(id, turn.now);
        }
        turn.measure_trunk(Sample::Answered);
        let answered = self.answer(far, &media, turn);
        turn.connect(far);
        let offered =
            matches!(self.early, EarlyNegotiation::Undescribed | EarlyNegotiation::Offered);
        let body = match offered {
            true => {
                Some(turn.half.leg.media.offer(full_offer(turn.half, media::direction(&media))))
            }
            false => answered,
        };
        let timing = turn.resources.config.timing;
        // A wish too short was refused at admission.
        let agreed = timer::answer(&self.request.headers, &timing).unwrap_or_default();
        let mut response = self.dialog.respond(&self.request, Status::OK);
        response.headers.push(HeaderName::Allow, ALLOW);
        timer::put_answer(agreed, &mut response.headers);
        turn.offer_transfers(&mut response.headers);
        if let Some(body) = body {
            response.set_body(SDP, body);
        }
        turn.respond(self.tx, response);
        self.dialog.confirm();
        let announced = self.offer.take().map(|offer| Box::new(offer.remote));
        let exchange = Exchange::AwaitingAck { tx: self.tx, first: true, offered, announced };
        let terms = agreed.map(SessionTimerParams::as_server);
        let peer = &self.request.headers;
        let liveness = Liveness::new(terms, TimerRequest::new(&timing), peer, turn);
        // An answer only mirrors what the caller wanted: the far party's own wish is not known.
        let wish = pop_media::media::Direction::SendRecv;
        State::Talking(Box::new(Session::new(self.dialog, wish, exchange, liveness)))
    }

    /// Gives up the current candidate, whose link is already closed.
    fn fail_candidate(
        mut self: Box<Self>,
        cause: EndCause,
        status: Status,
        turn: &mut Turn<'_>,
    ) -> State {
        turn.resources.counters.candidates_failed += 1;
        let caller = failover::options(turn.resources.view.trunk(&turn.half.leg.trunk));
        self.failure = (cause, failover::status_for_caller(cause, status, caller));
        self.hunt_progress.refusal =
            self.hunt_progress.attempt.take().and_then(|attempt| attempt.refusal);
        self.next(turn)
    }

    /// Sends the caller's final answer; the endpoint sees it acknowledged. A forwarded call tries its other numbers
    /// first.
    fn refuse(mut self: Box<Self>, cause: EndCause, status: Status, turn: &mut Turn<'_>) -> State {
        if self.turn_to_next_number(cause, status, turn) {
            return self.next(turn);
        }
        let mut response: Response = self.dialog.respond(&self.request, status);
        if let Some(refusal) =
            self.hunt_progress.refusal.as_ref().filter(|_| self.failure.0 == cause)
        {
            turn.half.record.details.q850 = cause::q850(&refusal.causes);
            cause::put_refusal(refusal, &mut response);
        }
        if status == Status::SERVICE_UNAVAILABLE && cause == EndCause::Shutdown {
            response.headers.push(HeaderName::RetryAfter, 10);
        }
        turn.respond(self.tx, response);
        turn.finish(cause, status);
        State::Over
    }
}
