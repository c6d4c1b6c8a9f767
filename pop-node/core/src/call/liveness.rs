//! Checks that the peer of an answered leg is still there.
//!
//! With session timers (RFC 4028), the agreed refresher sends UPDATE if the peer supports it, otherwise
//! re-INVITE; the call ends if no refresh comes in time. Other peers are probed with an in-dialog OPTIONS
//! every few minutes. Any peer is probed soon after its media stops unexpectedly.
//!
//! Any response except 408 and 481 shows that the peer is alive, and so does incoming RTP. If it does not
//! respond, another POP may try to reach it (`moving/rescue.rs`). One probe runs at a time, at least
//! [`PROBE_GAP`] apart, with seeded jitter.

use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{
    ClientTx, FailReason, HeaderName, Headers, Method, Refresher, Request, Response,
    SessionExpires, Status,
};
use proto::time::{Duration, Instant, earlier};

use super::moving::confirm::MediaCheck;
use super::moving::rescue::RescueAttempt;
use super::timer::{SessionTimerParams, TimerRequest};
use super::{Half, State, Turn};
use crate::resources::EndCause;

/// Two questions of one leg are at least so far apart, however often its media falls silent.
const PROBE_GAP: Duration = Duration::from_secs(30);
/// When a refresh could not be sent or was refused for a while, it is tried again after this.
const RETRY: Duration = Duration::from_secs(5);
/// An unrefreshed session ends so long before its interval is over, or a third of it (RFC 4028 §10).
const EXPIRY_MARGIN: Duration = Duration::from_secs(32);

/// Legs report every 5 s; an older report says nothing of the present.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);

/// Returns whether RTP of the peer arrived lately.
fn sends_media(half: &Half, now: Instant) -> bool {
    let latest = half.leg.measured.quality.as_ref().and_then(|quality| quality.point);
    latest.is_some_and(|point| point.received > 0 && now <= point.end + REPORT_AGE_MAX)
}

#[derive(Debug)]
pub(super) struct Probe {
    pub(super) tx: ClientTx,
    request: Request,
    /// How often it was resent, with credentials or a longer interval.
    retries: u8,
    /// It was sent over a new connection already.
    moved: bool,
    /// The network may have taken its response to the previous POP, so the lack of one proves nothing.
    is_early: bool,
}

#[derive(Debug)]
pub(crate) struct Liveness {
    terms: Option<SessionTimerParams>,
    timer_request: TimerRequest,
    /// The peer takes UPDATE (RFC 3311 §4).
    updates: bool,
    refresh_at: Option<Instant>,
    probe_at: Option<Instant>,
    expires_at: Option<Instant>,
    probed: Option<Instant>,
    /// Until then, the network may take the peer's messages to our partner, which had the leg before.
    pub(super) address_due: Option<Instant>,
    /// It is boxed because most calls ask nothing, and it holds a whole request.
    pub(super) probe_in_flight: Option<Box<Probe>>,
    pub(super) rescue: RescueAttempt,
    pub(super) media: MediaCheck,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct RestoredTimer {
    pub(crate) terms: Option<SessionTimerParams>,
    /// The peer takes no shorter interval.
    pub(crate) min_se_s: u32,
    /// The peer takes UPDATE.
    pub(crate) updates: bool,
    /// Another POP did not reach the peer.
    pub(crate) passed_on: bool,
}

/// What the response to a liveness probe means for the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeVerdict {
    Alive,
    Gone(EndCause, Status),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LivenessAction {
    Expired,
    PeerUnreachable,
    Refresh,
    Probe,
}

impl Liveness {
    /// Begins to watch a leg that was just answered; `peer` is its INVITE or 2xx.
    pub(crate) fn new(
        terms: Option<SessionTimerParams>,
        timer_request: TimerRequest,
        peer: &Headers,
        turn: &Turn<'_>,
    ) -> Self {
        let mut liveness = Self::with(timer_request, peer.has_token(&HeaderName::Allow, "UPDATE"));
        liveness.agree(terms, turn);
        liveness
    }

    const fn with(timer_request: TimerRequest, updates: bool) -> Self {
        Self {
            terms: None,
            timer_request,
            updates,
            refresh_at: None,
            probe_at: None,
            expires_at: None,
            probed: None,
            address_due: None,
            probe_in_flight: None,
            rescue: RescueAttempt::NotTried,
            media: MediaCheck::Passed,
        }
    }

    /// Goes on with the session timer of a leg that another POP had.
    pub(super) fn resume(
        RestoredTimer { terms, min_se_s, updates, passed_on }: RestoredTimer,
        turn: &Turn<'_>,
    ) -> Self {
        let mut timer_request = TimerRequest::new(&turn.resources.config.timing);
        timer_request.min_se = timer_request.min_se.max(min_se_s);
        timer_request.seconds = timer_request.seconds.max(min_se_s);
        let mut liveness = Self::with(timer_request, updates);
        if passed_on {
            liveness.rescue = RescueAttempt::Exhausted;
        }
        liveness.agree(terms, turn);
        liveness
    }

    /// No third POP is to try.
    pub(super) const fn is_passed_on(&self) -> bool {
        matches!(self.rescue, RescueAttempt::Exhausted)
    }

    /// Returns the terms, the shortest interval in seconds, whether the peer takes UPDATE.
    pub(super) const fn agreed(&self) -> (Option<SessionTimerParams>, u32, bool) {
        (self.terms, self.timer_request.min_se, self.updates)
    }

    /// A refresh came to these terms, or to none.
    pub(super) fn agree(&mut self, terms: Option<SessionTimerParams>, turn: &Turn<'_>) {
        self.terms = terms;
        self.refresh_at = None;
        self.expires_at = None;
        if let Some(SessionTimerParams { interval, ours }) = terms {
            self.expires_at = Some(turn.now + (interval - EXPIRY_MARGIN.min(interval / 3)));
            // We refresh at half the interval or a little before, so that calls that began together drift
            // apart.
            let early = turn.spread(interval / 20);
            self.refresh_at = ours.then(|| turn.now + (interval / 2 - early));
        }
        self.note_sign_of_life(turn);
    }

    /// The terms are those of another POP, which may have been about to refresh: the peer waits no
    /// longer than it would have (RFC 4028 §10).
    pub(super) fn refresh_soon(&mut self, turn: &Turn<'_>) {
        if let Some(SessionTimerParams { interval, ours: true }) = self.terms {
            self.refresh_at = Some(turn.now + turn.spread(interval / 8));
        }
    }

    /// The peer is re-INVITEd at `at`, which refreshes the session, and cannot reach us before: until then
    /// nothing is overdue. But it may count on a refresh of ours (RFC 4028 §10); INVITEs have to wait.
    pub(super) fn await_reinvite(&mut self, at: Instant, turn: &mut Turn<'_>) {
        if at <= turn.now {
            return;
        }
        self.agree(self.terms, &turn.at(at));
        if let Some(SessionTimerParams { interval, ours: true }) =
            self.terms.filter(|_| self.updates)
        {
            let soon = turn.now + turn.spread(interval / 8);
            if soon < at {
                self.refresh_at = Some(soon);
            }
        }
    }

    /// The peer gave a sign of life.
    pub(super) fn note_sign_of_life(&mut self, turn: &Turn<'_>) {
        if let RescueAttempt::Requested(_, cause) = &mut self.rescue {
            *cause = None;
        }
        let probes = self.terms.is_none().then_some(turn.resources.config.timing.probe_interval);
        let seconds = turn.half.leg.sip.options.keep_alive_seconds;
        let keep_alive = (seconds != 0).then(|| Duration::from_secs(seconds.into()));
        self.probe_at = probes.into_iter().chain(keep_alive).min().map(|every| {
            let early = turn.spread(every / 4);
            turn.now + (every - early)
        });
    }

    /// The media of the peer fell silent, or it did not answer something else: ask it.
    pub(super) fn probe_soon(&mut self, turn: &Turn<'_>) {
        let soon = turn.now + turn.spread(turn.resources.config.timing.probe_spread);
        let at = self.probed.map_or(soon, |probed| soon.max(probed + PROBE_GAP));
        self.probe_by(at);
    }

    pub(super) fn probe_by(&mut self, at: Instant) {
        self.probe_at = earlier(self.probe_at, Some(at));
    }

    /// A refresh or question cannot be sent now.
    pub(super) fn later(&mut self, due: LivenessAction, now: Instant) {
        match due {
            LivenessAction::Refresh => self.refresh_at = Some(now + RETRY),
            LivenessAction::Probe => self.probe_at = Some(now + RETRY),
            LivenessAction::Expired | LivenessAction::PeerUnreachable => {}
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if let RescueAttempt::Requested(at, _) = self.rescue {
            return Some(at);
        }
        let next = match &self.probe_in_flight {
            // Its transaction ends by itself.
            Some(_) => None,
            None => earlier(self.refresh_at, self.probe_at),
        };
        earlier(earlier(self.expires_at, next), self.media.deadline())
    }

    pub(super) fn due(&self, now: Instant) -> Option<LivenessAction> {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if let RescueAttempt::Requested(at, _) = self.rescue {
            is_due(Some(at)).then_some(LivenessAction::PeerUnreachable)
        } else if is_due(self.expires_at) {
            Some(LivenessAction::Expired)
        } else if self.probe_in_flight.is_some() {
            None
        } else if is_due(self.refresh_at) {
            Some(LivenessAction::Refresh)
        } else {
            is_due(self.probe_at).then_some(LivenessAction::Probe)
        }
    }

    pub(super) fn is_probing(&self, tx: ClientTx) -> bool {
        self.probe_in_flight.as_ref().is_some_and(|probe_in_flight| probe_in_flight.tx == tx)
    }

    /// The peer takes no UPDATE: a refresh is an INVITE.
    pub(super) fn refreshes_by_invite(&self) -> bool {
        !self.updates
    }

    /// Adds the session timer, as an INVITE or UPDATE of ours must repeat it (RFC 4028 §7.4).
    pub(super) fn put(&self, headers: &mut Headers) {
        let Some(SessionTimerParams { interval, ours }) = self.terms else { return };
        let seconds =
            u32::try_from(interval.as_secs()).unwrap_or(u32::MAX).max(self.timer_request.min_se);
        let refresher = Some(if ours { Refresher::Uac } else { Refresher::Uas });
        TimerRequest { seconds, refresher, ..self.timer_request }.put(headers);
    }

    /// Returns the same request for the interval a 422 asks for, or `None` if it asks for nothing longer.
    pub(super) fn raise(&mut self, request: &Request, refusal: &Response) -> Option<Request> {
        self.timer_request = self.timer_request.raised(&refusal.headers)?;
        let mut again = request.clone();
        let SessionExpires { seconds, refresher } = again.headers.session_expires()?;
        TimerRequest {
            seconds: seconds.max(self.timer_request.min_se),
            refresher,
            ..self.timer_request
        }
        .put(&mut again.headers);
        Some(again)
    }
}

impl super::session::Session {
    /// The time of the liveness has come.
    pub(super) fn check_liveness(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        if self.liveness.media.deadline().is_some_and(|at| at <= turn.now) {
            return self.handle_missing_media(turn);
        }
        let Some(due) = self.liveness.due(turn.now) else { return State::Talking(self) };
        if due == LivenessAction::Expired {
            return self.end(EndCause::SessionExpired, Status::REQUEST_TIMEOUT, turn);
        }
        if due == LivenessAction::PeerUnreachable {
            return self.end_rescue(turn);
        }
        if self.awaits_address(turn.now) && due == LivenessAction::Refresh {
            self.liveness.later(due, turn.now);
            return State::Talking(self);
        }
        let waits_for_phone = turn.half.leg.sip.phone.is_some() && self.moves_peer();
        let is_free = self.exchange.first_unacknowledged().is_none() && !waits_for_phone;
        let sent = match due {
            LivenessAction::Refresh if self.liveness.refreshes_by_invite() => {
                self.liveness.later(due, turn.now);
                if !self.moves_peer() {
                    self.refresh_by_invite(turn);
                }
                return State::Talking(self);
            }
            LivenessAction::Refresh => is_free && self.probe(Method::Update, turn),
            LivenessAction::Probe | LivenessAction::Expired | LivenessAction::PeerUnreachable => {
                is_free && self.probe(Method::Options, turn)
            }
        };
        if !sent {
            self.liveness.later(due, turn.now);
        }
        State::Talking(self)
    }

    fn probe(&mut self, method: Method, turn: &mut Turn<'_>) -> bool {
        let mut request = self.dialog.request(method.clone());
        match method {
            Method::Update => self.liveness.put(&mut request.headers),
            _ => request.headers.push(HeaderName::Accept, super::SDP),
        }
        turn.resources.counters.probes += 1;
        if !self.awaits_address(turn.now) {
            self.liveness.probed = Some(turn.now);
        }
        self.send_probe(request, 0, false, turn)
    }

    fn send_probe(
        &mut self,
        request: Request,
        retries: u8,
        moved: bool,
        turn: &mut Turn<'_>,
    ) -> bool {
        let flow = turn.dialog_flow(&self.dialog);
        let tx = turn.request(request.clone(), flow);
        let is_early = self.awaits_address(turn.now);
        self.liveness.probe_in_flight =
            tx.map(|tx| Box::new(Probe { tx, request, retries, moved, is_early }));
        self.liveness.probe_in_flight.is_some()
    }

    /// Handles a response to the question.
    pub(super) fn handle_probe_response(
        mut self: Box<Self>,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> State {
        if !response.is_final() {
            return State::Talking(self);
        }
        let Some(probe_in_flight) = self.liveness.probe_in_flight.take() else {
            return State::Talking(self);
        };
        match self.classify_response(*probe_in_flight, response, turn) {
            ProbeVerdict::Alive => State::Talking(self),
            ProbeVerdict::Gone(cause, status) => self.end(cause, status, turn),
        }
    }

    fn classify_response(
        &mut self,
        Probe { request, retries, moved, .. }: Probe,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> ProbeVerdict {
        let refresh = request.method == Method::Update;
        self.liveness.address_due = None;
        self.liveness.note_sign_of_life(turn);
        if !response.status.ends_dialog() {
            turn.half.leg.measured.alive_at = turn.now;
        }
        match response.status {
            Status::REQUEST_TIMEOUT if !refresh && sends_media(turn.half, turn.now) => {}
            Status::REQUEST_TIMEOUT => {
                return ProbeVerdict::Gone(EndCause::PeerVanished, Status::REQUEST_TIMEOUT);
            }
            Status::CALL_DOES_NOT_EXIST => {
                return ProbeVerdict::Gone(EndCause::DialogLost, Status::CALL_DOES_NOT_EXIST);
            }
            status if status.is_success() && refresh => {
                self.dialog.update_from_response(response);
                let terms = SessionTimerParams::as_client(&response.headers);
                self.liveness.agree(terms, turn);
            }
            status if super::asks_for_retry(status) && retries < RETRIES_MAX => {
                let again = match response.status {
                    Status::SESSION_INTERVAL_TOO_SMALL => self.liveness.raise(&request, response),
                    _ => turn.authorize(&request, response),
                };
                if let Some(mut again) = again {
                    self.dialog.renumber(&mut again);
                    self.send_probe(again, retries + 1, moved, turn);
                }
                if refresh {
                    self.liveness.later(LivenessAction::Refresh, turn.now);
                }
            }
            Status::METHOD_NOT_ALLOWED | Status::NOT_IMPLEMENTED if refresh => {
                self.liveness.updates = false;
                self.liveness.later(LivenessAction::Refresh, turn.now);
            }
            // The session lives until it expires.
            _ if refresh => self.liveness.later(LivenessAction::Refresh, turn.now),
            _ => {}
        }
        ProbeVerdict::Alive
    }

    /// No response to the question will come.
    pub(super) fn handle_probe_failure(
        mut self: Box<Self>,
        reason: FailReason,
        turn: &mut Turn<'_>,
    ) -> State {
        let Some(probe_in_flight) = self.liveness.probe_in_flight.take() else {
            return State::Talking(self);
        };
        let Probe { mut request, retries, moved, is_early, .. } = *probe_in_flight;
        let is_probe = request.method == Method::Options;
        if reason == FailReason::Transport && !moved && turn.reconnect(&self.dialog) {
            self.dialog.renumber(&mut request);
            if self.send_probe(request, retries, true, turn) {
                return State::Talking(self);
            }
        }
        if is_early {
            self.liveness.later(LivenessAction::Probe, turn.now);
            return State::Talking(self);
        }
        if is_probe && sends_media(turn.half, turn.now) {
            self.liveness.note_sign_of_life(turn);
            return State::Talking(self);
        }
        self.give_up(EndCause::PeerVanished, turn)
    }
}
