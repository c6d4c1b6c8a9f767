//! An answered call, the same on both halves: BYE from either side, re-INVITE, UPDATE and INFO
//! through to the other.

use proto::call::call_message::Kind;
use proto::id::StreamId;
use proto::time::{Duration, Instant, earlier};

use super::adopt::{JUMPS_MAX, Move, jump};
use super::capsule::Name;
use super::info::Infos;
use super::liveness::Liveness;
use super::reinvite::{Exchange, Mismatch};
use super::{Half, Input, State, cause, ending, is_of, reason, status};
use crate::media::Direction;
use crate::resources::{EndCause, Refusal, Resources};
use crate::sip::answers::{other_request, plain};
use crate::sip::{Dialog, Flow, Method, Request, ServerTx, Transport};

#[derive(Debug)]
pub(crate) struct Session {
    pub(super) dialog: Dialog,
    /// What the far party itself wants, by its latest offer: what we say when we must offer in its
    /// name. Its answers do not count, they only mirror a hold of this side.
    pub(super) wish: Direction,
    pub(super) exchange: Exchange,
    pub(super) liveness: Liveness,
    pub(super) infos: Infos,
    /// The peer's codec does not reach the other party's.
    pub(super) mismatch: Option<Mismatch>,
    /// The peer still believes the leg to be at another POP.
    pub(super) moving: Option<Box<Move>>,
    /// The other half is out of reach until then, or lost.
    pub(super) orphaned: Option<Instant>,
}

/// The other half may come back, or be taken over, within this.
const ORPHAN: Duration = Duration::from_secs(60);

impl Session {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let own = earlier(self.exchange.deadline(), self.liveness.deadline());
        let own = earlier(own, self.realign_at());
        earlier(own, earlier(self.moving_at(), self.orphaned))
    }

    pub(super) fn handle(
        mut self: Box<Self>,
        half: &mut Half,
        input: Input,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        match input {
            Input::Ack { tx, request } => self.acknowledged(tx, &request, half, resources, now),
            Input::AckMissing { tx } if self.exchange.unacknowledged() == Some(tx) => {
                self.exchange = Exchange::Idle;
                self.end(EndCause::AckMissing, 408, half, resources, now)
            }
            Input::AckMissing { .. } => State::Talking(self),
            Input::Cancelled { tx, .. } => {
                self.cancelled(tx, resources, now);
                State::Talking(self)
            }
            Input::Aborted => self.abort_move(half, resources, now),
            Input::Dismissed => self.dismiss(half, resources, now),
            Input::Failed { tx, reason } if self.liveness.is_asking(tx) => {
                self.untold(reason, half, resources, now)
            }
            Input::Failed { tx, .. } if self.infos.is_sent(tx) => {
                self.info_answered(None, half, resources, now);
                State::Talking(self)
            }
            Input::Failed { tx, reason } => self.reinvite_failed(tx, reason, half, resources, now),
            Input::Far(kind) => self.far(kind, half, resources, now),
            Input::FarLost => {
                half.drop_link(resources);
                if self.moving.is_none() && !resources.guard.holds(Name::of(half).other()) {
                    return self.end(EndCause::LinkLost, 503, half, resources, now);
                }
                self.orphaned.get_or_insert(now + ORPHAN);
                State::Talking(self)
            }
            Input::Forsaken => self.forsaken(half, resources, now),
            Input::Heard => {
                self.heard(half, resources, now);
                State::Talking(self)
            }
            Input::Home(at) => {
                self.leave_place(at, half, resources, now);
                State::Talking(self)
            }
            Input::Kept => {
                self.call_back(half, resources, now);
                State::Talking(self)
            }
            Input::Key(key) => {
                self.pass_key(key, half, resources, now);
                State::Talking(self)
            }
            Input::Moved => self.leave(half, resources, now),
            Input::Request { tx, flow, request } => {
                self.follow_sender(&request, flow, half, resources);
                self.request(tx, &request, half, resources, now)
            }
            Input::Response { tx, response } if self.liveness.is_asking(tx) => {
                self.told(&response, half, resources, now)
            }
            Input::Response { tx, response } if self.infos.is_sent(tx) => {
                self.info_answered(Some(&response), half, resources, now);
                State::Talking(self)
            }
            Input::Response { tx, response } => self.response(tx, &response, half, resources, now),
            Input::Shutdown => self.end_here(EndCause::Shutdown, 503, half, resources, now),
            Input::Silent => {
                self.liveness.doubt(half, resources, now);
                State::Talking(self)
            }
            Input::Timeout => self.timed(half, resources, now),
            Input::Opened => self.port_opened(true, half, resources, now),
            Input::PortTaken => self.port_opened(false, half, resources, now),
            Input::LinkUp | Input::PrackMissing { .. } | Input::Resolved(_) => State::Talking(self),
        }
    }

    /// Our requests go the way that this one of the peer came, where that is the better one.
    fn follow_sender(
        &mut self,
        request: &Request,
        flow: Flow,
        half: &mut Half,
        resources: &Resources,
    ) {
        if flow.transport != Transport::Udp
            && !half.leg.flow.is_weaker_than(&flow)
            && is_of(&self.dialog, request)
        {
            let flow = Flow { trunk: half.leg.flow.trunk, ..flow };
            // The peer has a new connection: the old one may be dead.
            half.leg.flow = if half.leg.is_away() { flow } else { resources.at_home(flow) };
        }
        if flow.transport == half.leg.flow.transport {
            self.dialog.locate_sender(request, flow, half.leg.sip.nat());
        }
    }

    fn timed(self: Box<Self>, half: &mut Half, resources: &mut Resources, now: Instant) -> State {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        if is_due(self.exchange.deadline()) {
            self.timeout(half, resources, now)
        } else if is_due(self.moving_at()) {
            self.call_over(half, resources, now)
        } else if is_due(self.realign_at()) {
            self.realign(half, resources, now)
        } else if is_due(self.orphaned) {
            self.end(EndCause::LinkLost, 503, half, resources, now)
        } else {
            self.look_after(half, resources, now)
        }
    }

    fn request(
        mut self: Box<Self>,
        tx: ServerTx,
        request: &Request,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        if !is_of(&self.dialog, request) {
            resources.counters.refuse(Refusal::NoDialog);
            resources.respond(tx, plain(request, 481), now);
            return State::Talking(self);
        }
        self.liveness.seen(half, resources, now);
        if request.method == Method::Invite
            || (request.method == Method::Update && !request.body.is_empty())
        {
            return self.invited(tx, request, half, resources, now);
        }
        if self.dialog.accept_request(request).is_err() {
            resources.respond(tx, plain(request, 500), now);
            return State::Talking(self);
        }
        if request.method == Method::Bye {
            resources.respond(tx, plain(request, 200), now);
            self.exchange.refuse_pending(resources, now);
            self.over_here(200, half, resources, now);
            half.pass_bye(request, resources, now);
            half.finish(half.near_hung_up(), 200, resources, now);
            return State::Over;
        }
        let response = match request.method {
            Method::Update => self.refreshed_by_peer(request, half, resources, now),
            Method::Info => self.informed(request, half, resources),
            _ => other_request(request),
        };
        resources.respond(tx, response, now);
        State::Talking(self)
    }

    fn far(
        mut self: Box<Self>,
        kind: Kind,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        match kind {
            Kind::Bye(bye) => {
                let cause = half.far_ended(&bye);
                self.over_here(200, half, resources, now);
                half.drop_link(resources);
                let told = (bye.status != 0).then(|| reason(status(bye.status, 500), &bye.reason));
                half.record.details.q850 = cause::q850(&bye.causes);
                self.close(cause, told.or_else(|| cause::write(&bye.causes)), half, resources, now)
            }
            // It crossed our answer: a hang-up like any other.
            Kind::Cancel(cancel) => {
                half.record.details.q850 = cause::q850(&cancel.causes);
                self.over_here(200, half, resources, now);
                half.drop_link(resources);
                self.close(
                    EndCause::CallerCancelled,
                    cause::write(&cancel.causes),
                    half,
                    resources,
                    now,
                )
            }
            Kind::Update(update) => {
                self.update(update.media.unwrap_or_default(), half, resources, now);
                State::Talking(self)
            }
            Kind::UpdateAnswer(answer) => {
                self.updated(&answer.media.unwrap_or_default(), half, resources, now);
                State::Talking(self)
            }
            Kind::UpdateReject(reject) => {
                self.update_rejected(status(reject.status, 488), resources, now);
                State::Talking(self)
            }
            Kind::Info(info) => {
                self.inform(info, half, resources, now);
                State::Talking(self)
            }
            Kind::Moved(_) => self.leave(half, resources, now),
            Kind::Rejoin(rejoin) => {
                self.orphaned = None;
                half.rejoin(StreamId(rejoin.stream), resources);
                self.settled(half, resources, now);
                State::Talking(self)
            }
            Kind::Setup(_)
            | Kind::Guard(_)
            | Kind::Progress(_)
            | Kind::Answer(_)
            | Kind::Reject(_)
            | Kind::Hello(_)
            | Kind::Loss(_)
            | Kind::Leg(_)
            | Kind::Ack(_) => {
                resources.counters.refuse(Refusal::BadPeerMessage);
                State::Talking(self)
            }
        }
    }

    /// Ends the call on both sides for a reason of ours.
    pub(super) fn end(
        self: Box<Self>,
        cause: EndCause,
        status: u16,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        half.part_with_bye(status, cause.name(), resources, now);
        let told = Some(reason(status, cause.name()));
        self.close(cause, told, half, resources, now)
    }

    fn close(
        mut self: Box<Self>,
        cause: EndCause,
        told: Option<String>,
        half: &mut Half,
        resources: &mut Resources,
        now: Instant,
    ) -> State {
        self.exchange.refuse_pending(resources, now);
        if resources.guard.is_offered(Name::of(half)) {
            // The peer may have heard more from whom it was offered to (RFC 3261 §12.2.2).
            jump(&mut self.dialog, JUMPS_MAX);
        }
        if self.moving.as_ref().is_some_and(|moving| !moving.asked) {
            self.over_here(487, half, resources, now);
        }
        half.finish(cause, 200, resources, now);
        // Only the first INVITE holds a BYE back: later ones change no dialog (RFC 3261 §15).
        let unacknowledged = self.exchange.first_unacknowledged();
        ending::end(self.dialog, unacknowledged, told, half, resources, now)
    }
}
