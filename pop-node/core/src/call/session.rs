//! An answered call, the same on both halves: BYE from either side, re-INVITE, UPDATE and INFO
//! through to the other.

use pop_media::media::Direction;
use pop_sip::sip::answers::{other_request, plain};
use pop_sip::sip::{Dialog, Flow, Method, Request, ServerTx, Status, Transport};
use proto::call::call_message::Kind;
use proto::id::StreamId;
use proto::time::{Duration, Instant, earlier};

use super::info::Infos;
use super::liveness::Liveness;
use super::moving::checkpoint::Name;
use super::moving::{JUMPS_MAX, Move, raise_cseq};
use super::reinvite::{Exchange, Mismatch};
use super::{
    Half, Input, LinkInput, MediaInput, SipInput, State, TakeoverHooks, TakeoverInput, Turn, cause,
    ending, is_of, reason, status,
};
use crate::resources::{EndCause, Refusal};

#[derive(Debug)]
pub(crate) struct Session {
    pub(super) dialog: Dialog,
    /// The direction in the far party's latest offer, used when we must offer on its behalf. Its answers do
    /// not count, they only mirror a hold of this side.
    pub(super) wish: Direction,
    pub(super) exchange: Exchange,
    pub(super) liveness: Liveness,
    pub(super) infos: Infos,
    /// The peer's codec does not reach the other party's.
    pub(super) mismatch: Option<Mismatch>,
    /// Set while the peer still sends to another POP.
    pub(super) moving: Option<Box<Move>>,
    /// The other half is out of reach until then, or lost.
    pub(super) orphaned: Option<Instant>,
    /// When to check whether a peer that has sent no media since its move is in a queue.
    pub(super) unheard_until: Option<Instant>,
    /// The callee was rung for an urgent order.
    pub(super) is_urgent: bool,
}

/// The other half may come back, or be taken over, within this.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(60);
/// A POP is unseen sooner than this after the last packet that it got.
pub(super) const UNCONFIRMED_MAX: Duration = Duration::from_secs(3);

impl Session {
    pub(super) fn new(
        dialog: Dialog,
        wish: Direction,
        exchange: Exchange,
        liveness: Liveness,
    ) -> Self {
        Self {
            dialog,
            wish,
            exchange,
            liveness,
            infos: Infos::default(),
            mismatch: None,
            moving: None,
            orphaned: None,
            unheard_until: None,
            is_urgent: false,
        }
    }

    /// Returns whether an urgent callee's answer may not have reached the other half, which then tries another callee
    /// or this one again. The other half's checkpoint confirms it.
    pub(super) fn is_unconfirmed(
        &self,
        half: &Half,
        hooks: &dyn TakeoverHooks,
        now: Instant,
    ) -> bool {
        self.is_urgent
            && half.record.answered.is_some_and(|at| now.since(at) < UNCONFIRMED_MAX)
            && !hooks.holds(Name::of(half).other())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let own = earlier(self.exchange.deadline(), self.liveness.deadline());
        let own = earlier(own, earlier(self.realign_at(), self.silent_at()));
        let own = earlier(own, self.unheard_until);
        earlier(own, earlier(self.moving_at(), self.orphaned))
    }

    pub(super) fn handle(mut self: Box<Self>, input: Input, turn: &mut Turn<'_>) -> State {
        match input {
            Input::Sip(input) => self.handle_sip(input, turn),
            Input::Far(kind) => self.handle_far(kind, turn),
            // The stream may still work, and then carries the reason.
            Input::Link(LinkInput::Lost)
                if self.is_unconfirmed(turn.half, turn.hooks, turn.now)
                    && !turn.may_be_at_partner() =>
            {
                self.end(EndCause::LinkLost, Status::SERVICE_UNAVAILABLE, turn)
            }
            Input::Link(LinkInput::Lost) => {
                turn.drop_link();
                let may_return = turn.hooks.holds(Name::of(turn.half).other());
                if self.moving.is_none() && !may_return && !turn.may_be_at_partner() {
                    return self.end(EndCause::LinkLost, Status::SERVICE_UNAVAILABLE, turn);
                }
                self.orphaned.get_or_insert(turn.now + ORPHAN_TIMEOUT);
                State::Talking(self)
            }
            Input::Media(input) => self.handle_media(input, turn),
            Input::Takeover(input) => self.handle_takeover(input, turn),
            Input::Shutdown => self.end_here(EndCause::Shutdown, Status::SERVICE_UNAVAILABLE, turn),
            Input::Timeout => self.handle_timeout(turn),
            Input::Link(LinkInput::Up | LinkInput::SecondaryLink { .. }) | Input::Resolved(_) => {
                State::Talking(self)
            }
        }
    }

    fn handle_sip(mut self: Box<Self>, input: SipInput, turn: &mut Turn<'_>) -> State {
        match input {
            SipInput::Request { tx, flow, request } => {
                self.follow_sender(&request, flow, turn);
                self.request(tx, &request, turn)
            }
            SipInput::Response { tx, response } if self.liveness.is_probing(tx) => {
                self.handle_probe_response(&response, turn)
            }
            SipInput::Response { tx, response } if self.infos.is_sent(tx) => {
                self.finish_info(Some(&response), turn);
                State::Talking(self)
            }
            SipInput::Response { tx, response } => {
                self.handle_reinvite_response(tx, &response, turn)
            }
            SipInput::Failed { tx, reason } if self.liveness.is_probing(tx) => {
                self.handle_probe_failure(reason, turn)
            }
            SipInput::Failed { tx, .. } if self.infos.is_sent(tx) => {
                self.finish_info(None, turn);
                State::Talking(self)
            }
            SipInput::Failed { tx, reason } => self.handle_reinvite_failure(tx, reason, turn),
            SipInput::Cancelled { tx, .. } => {
                self.handle_cancel(tx, turn.resources, turn.now);
                State::Talking(self)
            }
            SipInput::Ack { tx, request } => self.handle_ack(tx, &request, turn),
            SipInput::AckMissing { tx } if self.exchange.unacknowledged() == Some(tx) => {
                self.exchange = Exchange::Idle;
                self.end(EndCause::AckMissing, Status::REQUEST_TIMEOUT, turn)
            }
            SipInput::AckMissing { .. } | SipInput::PrackMissing { .. } => State::Talking(self),
        }
    }

    fn handle_media(mut self: Box<Self>, input: MediaInput, turn: &mut Turn<'_>) -> State {
        match input {
            MediaInput::Opened => return self.handle_port(true, turn),
            MediaInput::PortTaken => return self.handle_port(false, turn),
            MediaInput::FirstPacket => self.note_first_packet(turn),
            MediaInput::BrowserFailed(fault) => return self.end_browser(fault, turn),
            MediaInput::BrowserKeys(_) => {}
            // The media plane watches a browser. A probe on a dead socket would end the call too early.
            MediaInput::Silent if turn.half.leg.media.webrtc().is_some() => {}
            MediaInput::Silent => self.liveness.probe_soon(turn),
            MediaInput::Key(key) => self.pass_key(key, turn),
        }
        State::Talking(self)
    }

    fn handle_takeover(mut self: Box<Self>, input: TakeoverInput, turn: &mut Turn<'_>) -> State {
        match input {
            TakeoverInput::Moved => return self.leave(turn),
            TakeoverInput::Withdrawn => {
                turn.end_secondary_link();
                turn.send_final(Kind::Bye(<_>::default()));
                return self.leave(turn);
            }
            TakeoverInput::HandoverAbandoned => return self.abandon_handover(turn),
            TakeoverInput::PeerUnreachable => return self.end_rescue(turn),
            TakeoverInput::Aborted => return self.abort_move(turn),
            TakeoverInput::MayReinvite if self.moving_at().is_some() => {
                return self.reinvite_here(turn);
            }
            TakeoverInput::MayReinvite => {}
            TakeoverInput::PhoneMoved => self.follow_phone(turn),
            TakeoverInput::HandoverFailed => self.reinvite_back(turn),
            TakeoverInput::ReturnToOwnAddress(at) => self.leave_place(at, turn),
        }
        State::Talking(self)
    }

    /// Our requests go the way that this one of the peer came, where that is the better one.
    pub(super) fn follow_sender(&mut self, request: &Request, flow: Flow, turn: &mut Turn<'_>) {
        // A phone may speak through another POP than before, and its router knows only that one.
        let is_from_phone = turn.resources.is_phone_flow(&flow);
        if (flow.transport != Transport::Udp
            || is_from_phone && flow.transport == turn.half.leg.sip.flow.transport)
            && !turn.half.leg.sip.flow.is_weaker_than(&flow)
            && is_of(&self.dialog, request)
        {
            let flow = Flow { trunk: turn.half.leg.sip.flow.trunk, ..flow };
            // The peer has a new connection: the old one may be dead.
            turn.half.leg.sip.flow =
                if turn.half.leg.media.is_away() { flow } else { turn.resources.at_home(flow) };
        }
        if flow.transport == turn.half.leg.sip.flow.transport {
            self.dialog.locate_sender(request, flow, turn.half.leg.sip.options.nat());
        }
    }

    fn handle_timeout(self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= turn.now);
        if is_due(self.exchange.deadline()) {
            self.expire_exchange(turn)
        } else if is_due(self.silent_at()) {
            self.handle_silence(turn)
        } else if is_due(self.moving_at()) {
            self.reinvite_here(turn)
        } else if is_due(self.realign_at()) {
            self.realign(turn)
        } else if is_due(self.orphaned) {
            self.end(EndCause::LinkLost, Status::SERVICE_UNAVAILABLE, turn)
        } else if is_due(self.unheard_until) {
            self.end_if_queued(turn)
        } else {
            self.check_liveness(turn)
        }
    }

    fn request(mut self: Box<Self>, tx: ServerTx, request: &Request, turn: &mut Turn<'_>) -> State {
        if !is_of(&self.dialog, request) {
            turn.resources.counters.refuse(Refusal::NoDialog);
            turn.respond(tx, plain(request, Status::CALL_DOES_NOT_EXIST));
            return State::Talking(self);
        }
        self.liveness.note_sign_of_life(turn);
        turn.half.leg.measured.alive_at = turn.now;
        if request.method == Method::Invite
            || (request.method == Method::Update && !request.body.is_empty())
        {
            return self.handle_reinvite(tx, request, turn);
        }
        if self.dialog.accept_request(request).is_err() {
            turn.respond(tx, plain(request, Status::SERVER_INTERNAL_ERROR));
            return State::Talking(self);
        }
        if request.method == Method::Bye {
            turn.respond(tx, plain(request, Status::OK));
            self.exchange.refuse_pending(turn.resources, turn.now);
            self.report_end_of_move(Status::OK, turn);
            turn.pass_bye(request);
            turn.finish(turn.half.near_hung_up(), Status::OK);
            return State::Over;
        }
        let response = match request.method {
            Method::Update => self.accept_refresh(request, turn),
            Method::Info => self.handle_info(request, turn),
            _ => other_request(request),
        };
        turn.respond(tx, response);
        State::Talking(self)
    }

    fn handle_far(mut self: Box<Self>, kind: Kind, turn: &mut Turn<'_>) -> State {
        match kind {
            Kind::Bye(bye) => {
                let cause = turn.half.far_ended(&bye);
                self.report_end_of_move(Status::OK, turn);
                turn.drop_link();
                let bye_reason = (bye.status != 0).then(|| {
                    reason(status(bye.status, Status::SERVER_INTERNAL_ERROR), &bye.reason)
                });
                turn.half.record.details.q850 = cause::q850(&bye.causes);
                self.close(cause, bye_reason.or_else(|| cause::write(&bye.causes)), turn)
            }
            // It crossed our answer: a hang-up like any other.
            Kind::Cancel(cancel) => {
                turn.half.record.details.q850 = cause::q850(&cancel.causes);
                self.report_end_of_move(Status::OK, turn);
                turn.drop_link();
                self.close(EndCause::CallerCancelled, cause::write(&cancel.causes), turn)
            }
            Kind::Update(update) => {
                self.offer_update(update.media.unwrap_or_default(), turn);
                State::Talking(self)
            }
            Kind::UpdateAnswer(answer) => {
                self.handle_update_answer(&answer.media.unwrap_or_default(), turn);
                State::Talking(self)
            }
            Kind::UpdateReject(reject) => {
                self.handle_update_reject(status(reject.status, Status::NOT_ACCEPTABLE_HERE), turn);
                State::Talking(self)
            }
            Kind::Info(info) => {
                self.pass_info(info, turn);
                State::Talking(self)
            }
            Kind::Moved(_) => self.leave(turn),
            Kind::Rejoin(rejoin) => {
                self.orphaned = None;
                turn.rejoin(StreamId(rejoin.stream));
                self.finish_move_if_ready(turn);
                State::Talking(self)
            }
            Kind::Setup(_)
            | Kind::Guard(_)
            | Kind::Phone(_)
            | Kind::Program(_)
            | Kind::Transfer(_)
            | Kind::Bulletin(_)
            | Kind::Progress(_)
            | Kind::Answer(_)
            | Kind::Reject(_)
            | Kind::Hello(_)
            | Kind::Loss(_)
            | Kind::Leg(_)
            | Kind::Ack(_) => {
                turn.resources.counters.refuse(Refusal::BadPeerMessage);
                State::Talking(self)
            }
        }
    }

    /// Ends the call on both sides for a reason of ours.
    pub(super) fn end(
        self: Box<Self>,
        cause: EndCause,
        status: Status,
        turn: &mut Turn<'_>,
    ) -> State {
        turn.note_own_end(cause);
        turn.send_final_bye(Some(status), cause.name());
        let bye_reason = Some(reason(status, cause.name()));
        self.close(cause, bye_reason, turn)
    }

    fn close(
        mut self: Box<Self>,
        cause: EndCause,
        bye_reason: Option<String>,
        turn: &mut Turn<'_>,
    ) -> State {
        self.exchange.refuse_pending(turn.resources, turn.now);
        if turn.hooks.is_offered(Name::of(turn.half)) {
            // The peer may have seen higher CSeqs from the POP that the half was offered to (RFC 3261 §12.2.2).
            raise_cseq(&mut self.dialog, JUMPS_MAX);
        }
        if self.moving.as_ref().is_some_and(|moving| !moving.is_requested) {
            self.report_end_of_move(Status::REQUEST_TERMINATED, turn);
        }
        turn.finish(cause, Status::OK);
        // The peer would accept a BYE from the pair's address, and so end the call that the partner has saved.
        let partner = turn.resources.config.partner.as_ref();
        if matches!(cause, EndCause::LinkLost | EndCause::PeerVanished | EndCause::SessionExpired)
            && partner.is_some_and(|id| turn.resources.is_out_of_reach(id))
            && turn.may_be_at_partner()
        {
            return State::Over;
        }
        // Only the first INVITE holds a BYE back: later ones change no dialog (RFC 3261 §15).
        let unacknowledged = self.exchange.first_unacknowledged();
        ending::end(self.dialog, unacknowledged, bye_reason, turn)
    }
}
