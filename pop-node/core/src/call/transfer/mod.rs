//! Transfers (RFC 3515, RFC 3891, RFC 5589). The roles and their messages are in `call.proto`.
//!
//! ```text
//!   blind      transferor ─order─▶ transferee ─CallSetup─▶ a new egress half
//!   attended   transferor ─search─▶ consulting ─expect─▶ target
//!              transferor ─order─▶ transferee ─join─▶ target
//! ```
//!
//! The peers that stay keep their dialogs, and their halves take the id of a new call. That call is guarded,
//! taken over and transferred again like any other. Until the target is there nothing has changed, so a transfer
//! that fails, or loses a POP, leaves the calls as they were.

mod consulting;
mod outbox;
mod records;
mod released;
mod replaces;
mod switch;
mod transferee;
mod transferor;

use pop_sip::sip::answers::{ALLOW, plain};
use pop_sip::sip::{HeaderName, Headers, Method, Status, Text};
use proto::call::call_message::Kind;
use proto::call::transfer_message::Kind as TransferKind;
use proto::call::{CallBye, Consultation, TransferMessage};
use proto::id::CallId;
use proto::profile::transfer::may_refer;
use proto::time::{Duration, Instant, earlier};

use self::outbox::Outbox;
pub(crate) use self::records::KeptLeg;
pub(super) use self::records::continue_leg;
pub(super) use self::released::Released;
pub(crate) use self::replaces::find_replaced;
use self::switch::Resume;
use self::transferee::PendingJoin;
use self::transferor::Referral;
use super::program::Branch;
use super::session::Session;
use super::{Half, Input, LinkInput, Name, SipInput, State, Turn, is_of};
use crate::resources::{CallKey, EndCause, Handle, Link, Refusal, Resources};

/// Another half replies within this. One at a POP that knows no transfers never does.
const REPLY_TIME: Duration = Duration::from_secs(3);
/// A target rings for so long.
const RING_TIME: Duration = Duration::from_secs(90);

/// A half has this from the first transfer on in which it takes part.
#[derive(Debug, Default)]
pub(crate) struct Transfer {
    role: Option<Role>,
    /// The role is given up then.
    until: Option<Instant>,
    outbox: Outbox,
    has_had_refer: bool,
    plays_ringback: bool,
    /// The transferor hung up then, without waiting for the outcome.
    deserted: Option<(Instant, CallBye)>,
    resume: Option<Resume>,
    /// Becomes `kept` when the transferor leaves and takes its record along.
    planned: Option<Box<KeptLeg>>,
    kept: Option<KeptLeg>,
}

#[derive(Debug)]
enum Role {
    Transferor(Box<Referral>),
    /// The transferee calls the target.
    Ringing(Box<Branch>),
    /// The transferee has asked the half of a target that was consulted.
    Joining(Box<PendingJoin>),
    /// The peer of the transferee was passed the REFER.
    Passing,
    /// That peer has made the new call, and ours is expected to hang up.
    Passed,
    Consulting {
        requester: Link,
        consultation: Box<Consultation>,
    },
    Target(CallId),
}

/// Takes what is for a transfer out of an input. If nothing is left, the state gets a timeout, which does
/// nothing before its time.
pub(super) fn intercept(input: Input, state: &mut State, turn: &mut Turn<'_>) -> Input {
    if turn.half.transfer.is_none() && !may_begin_transfer(&input) {
        return input;
    }
    let State::Talking(session) = state else {
        return consulting::handle_unanswered(input, state, turn);
    };
    let mut transfer = turn.half.transfer.take().unwrap_or_default();
    let success = Some(TransferKind::Status(Status::OK.into()));
    let is_released =
        matches!(&input, Input::Far(Kind::Transfer(message)) if message.kind == success);
    let mut rest = transfer.handle(input, session, turn);
    if !matches!(transfer.role, Some(Role::Ringing(_))) {
        transfer.set_ringback(false, turn);
    }
    if let (None, Some((_, bye))) = (&transfer.role, &transfer.deserted) {
        rest = rest.or_else(|| Some(Input::Far(Kind::Bye(bye.clone()))));
    }
    let outbox = is_released.then(|| std::mem::take(&mut transfer.outbox));
    turn.half.transfer = Some(transfer);
    if let Some(outbox) = outbox
        && let State::Talking(session) = std::mem::replace(state, State::Over)
    {
        *state = Released::begin(*session, outbox, turn);
    }
    rest.unwrap_or(Input::Timeout)
}

fn may_begin_transfer(input: &Input) -> bool {
    match input {
        Input::Sip(SipInput::Request { request, .. }) => {
            request.method == Method::Refer
                || request.method == Method::Invite && !request.is_in_dialog()
        }
        Input::Far(Kind::Transfer(_)) => true,
        Input::Link(LinkInput::SecondaryLink { message, .. }) => {
            matches!(message.as_deref(), Some(Kind::Transfer(_)))
        }
        _ => false,
    }
}

/// Returns the half for which the first message of a stream is meant.
pub(crate) fn find_addressee(message: &TransferMessage, resources: &Resources) -> Option<CallKey> {
    let handle = match message.kind.as_ref()? {
        TransferKind::Search(search) => Handle::Dialog(
            Text::from(search.sip_call_id.as_str()),
            Text::from(search.to_tag.as_str()),
        ),
        TransferKind::Join(join) => Handle::Target(CallId::from_slice(&join.call_id)?),
        _ => return None,
    };
    resources.index.find(&handle)
}

fn wrap(kind: TransferKind) -> Kind {
    Kind::Transfer(Box::new(TransferMessage { kind: Some(kind) }))
}

/// Opens a secondary link to a half of another call, at `pop`. Returns `None` if that should be here and is not.
pub(super) fn open_secondary(
    pop: proto::id::PopId,
    kind: TransferKind,
    turn: &mut Turn<'_>,
) -> Option<Link> {
    let message = TransferMessage { kind: Some(kind) };
    let link = match pop == turn.resources.config.id {
        true => Link::Local(find_addressee(&message, turn.resources)?),
        false => turn.resources.open_stream(turn.half.key, pop),
    };
    turn.resources.send_secondary(&link, turn.half.key, Kind::Transfer(Box::new(message)));
    Some(link)
}

/// A half keeps its name while it moves, because other POPs expect messages about it under that name.
fn is_moving(session: &Session, turn: &Turn<'_>) -> bool {
    session.moving.is_some() || turn.hooks.is_offered(Name::of(turn.half))
}

impl Transfer {
    pub(super) fn restore(kept: KeptLeg) -> Box<Self> {
        Box::new(Self { kept: Some(kept), ..Self::default() })
    }

    pub(super) fn deadline(&self, session: &Session) -> Option<Instant> {
        let branch = match &self.role {
            Some(Role::Ringing(branch)) => branch.deadline(),
            _ => None,
        };
        let until = self.until.filter(|_| self.role.is_some());
        earlier(earlier(until, branch), self.resume_at(session))
    }

    fn keep_leg(&mut self, now: Instant) {
        if let Some(planned) = self.planned.take() {
            self.kept.get_or_insert(planned.begin_at(now));
        }
    }

    fn set_role(&mut self, role: Role, until: Instant) {
        self.role = Some(role);
        self.until = Some(until);
    }

    fn is_free(&self, session: &Session, turn: &Turn<'_>) -> bool {
        self.role.is_none() && turn.half.link.is_some() && !is_moving(session, turn)
    }

    fn handle(
        &mut self,
        input: Input,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        if let Some(Role::Ringing(branch)) = &mut self.role
            && branch.take_cancel_response(&input, turn)
        {
            self.watch_ringing(turn);
            return None;
        }
        match input {
            Input::Sip(input) => return self.handle_sip(input, session, turn).map(Input::Sip),
            Input::Far(Kind::Transfer(message)) => {
                self.handle_other_half(message.kind?, session, turn)
            }
            Input::Link(LinkInput::SecondaryLink { link, message }) => {
                return self.handle_secondary(link, message, session, turn);
            }
            Input::Far(Kind::Bye(bye))
                if matches!(
                    self.role,
                    Some(Role::Ringing(..) | Role::Joining(_) | Role::Target(_))
                ) =>
            {
                turn.drop_link();
                turn.hooks.note_end(Name::of(turn.half).other(), EndCause::Transferred);
                session.exchange.forget_far(turn.resources, turn.now);
                session.orphaned = self.until;
                self.deserted.get_or_insert((turn.now, bye));
                self.keep_leg(turn.now);
                let may_send = turn.half.leg.media.agreed.is_some_and(|it| it.direction.sends());
                if !may_send && matches!(self.role, Some(Role::Ringing(_))) {
                    // An inactive stream cannot carry the ringing tone.
                    session.lift_hold(turn);
                }
            }
            Input::Link(LinkInput::Lost) | Input::Far(Kind::Rejoin(_)) => {
                self.report(Status::SERVICE_UNAVAILABLE, session, turn);
                return Some(input);
            }
            Input::Timeout => {
                if self.until.is_some_and(|until| until <= turn.now) {
                    if self.role.take_if(|role| matches!(role, Role::Passed)).is_some() {
                        // Nobody is left to talk in this call, so both peers get BYE.
                        let reason = EndCause::Transferred.name().to_owned();
                        turn.send_final_bye(None, &reason);
                        let bye = CallBye { reason, ..CallBye::default() };
                        return Some(Input::Far(Kind::Bye(bye)));
                    }
                    self.expire(session, turn);
                }
                self.watch_ringing(turn);
                self.lift_hold(session, turn);
            }
            other => return Some(other),
        }
        None
    }

    fn handle_sip(
        &mut self,
        input: SipInput,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Option<SipInput> {
        if self.outbox.awaits(&input) {
            if let Some(status) = self.outbox.handle(&input, &mut session.dialog, turn) {
                let status = if status.is_failure() { status } else { Status::TRYING };
                self.pass_status(status.code(), turn);
            }
            return None;
        }
        let SipInput::Request { tx, flow, request } = &input else { return Some(input) };
        let is_ours = match request.method {
            Method::Invite if !request.is_in_dialog() => {
                self.replace_dialog(*tx, *flow, request, session, turn);
                return None;
            }
            Method::Refer => turn.may_refer(),
            Method::Notify => transferee::is_of_refer(request),
            _ => false,
        };
        if !is_ours || !is_of(&session.dialog, request) {
            return Some(input);
        }
        session.follow_sender(request, *flow, turn);
        let status = if session.dialog.accept_request(request).is_err() {
            Status::SERVER_INTERNAL_ERROR
        } else if request.method == Method::Notify {
            self.handle_notify(request, turn)
        } else {
            let status = self.begin_referral(*tx, request, session, turn).err()?;
            turn.resources.counters.transfers_failed += 1;
            status
        };
        turn.respond(*tx, plain(request, status));
        None
    }

    fn handle_other_half(
        &mut self,
        kind: TransferKind,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) {
        match kind {
            TransferKind::Order(order) => self.follow_order(*order, session, turn),
            TransferKind::PeerStatus(code)
                if Status::from_u32(code).is_some_and(Status::is_success) =>
            {
                self.report_passed(session, turn)
            }
            TransferKind::Status(code) | TransferKind::PeerStatus(code) => {
                let status = Status::from_u32(code).unwrap_or(Status::SERVER_INTERNAL_ERROR);
                self.report(status, session, turn);
            }
            TransferKind::Expect(call_id) => self.expect_transferee(&call_id, session, turn),
            TransferKind::Ready(is_ready) => {
                self.finish_consulting(if is_ready { Status::OK } else { Status::DECLINE }, turn)
            }
            TransferKind::Search(_)
            | TransferKind::Found(_)
            | TransferKind::Join(_)
            | TransferKind::Joined(_) => {
                turn.resources.counters.refuse(Refusal::BadPeerMessage);
            }
        }
    }

    fn handle_secondary(
        &mut self,
        link: Link,
        message: Option<Box<Kind>>,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        let kind = match message.as_deref() {
            Some(Kind::Transfer(message)) => message.kind.clone(),
            _ => None,
        };
        match (&self.role, kind) {
            (_, Some(TransferKind::Search(search))) => {
                self.begin_consulting(link, &search, session, turn)
            }
            (_, Some(TransferKind::Join(join))) => {
                self.accept_transferee(link, *join, session, turn)
            }
            (Some(Role::Ringing(branch)), _) if branch.uses_link(&link) => {
                self.handle_branch(message.map(|kind| *kind), session, turn);
            }
            (Some(Role::Joining(joining)), kind) if joining.link == link => {
                self.handle_target(kind, session, turn)
            }
            (Some(Role::Transferor(referral)), kind) if referral.searches_on(&link) => {
                self.handle_search_reply(kind, session, turn);
            }
            _ => return Some(Input::Link(LinkInput::SecondaryLink { link, message })),
        }
        None
    }

    fn expire(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        match &self.role {
            Some(Role::Transferor(_)) => self.expire_referral(session, turn),
            Some(Role::Ringing(..)) => {
                self.fail(EndCause::RingTimeout, Status::TEMPORARILY_UNAVAILABLE, turn)
            }
            Some(Role::Joining(_) | Role::Passing) => {
                self.fail(EndCause::Unreachable, Status::SERVER_TIMEOUT, turn)
            }
            Some(Role::Consulting { .. }) => self.finish_consulting(Status::SERVER_TIMEOUT, turn),
            Some(Role::Target(_) | Role::Passed) | None => {
                self.drop_role(EndCause::Unreachable, turn)
            }
        }
    }

    /// Takes back what the role has begun. A target that still rings ends for `cause`.
    fn drop_role(&mut self, cause: EndCause, turn: &mut Turn<'_>) {
        match self.role.take() {
            Some(Role::Transferor(referral)) => referral.close(Status::REQUEST_TERMINATED, turn),
            Some(Role::Ringing(branch)) => branch.finish(cause, turn),
            Some(Role::Joining(joining)) => {
                // The target may have joined meanwhile. One at this POP replies at once.
                if joining.link.peer().is_some() {
                    turn.resources.send(&joining.link, Kind::Bye(CallBye::default()));
                }
                turn.resources.close_link(joining.link);
            }
            Some(Role::Consulting { requester, .. }) => {
                consulting::refuse(requester, Status::CALL_DOES_NOT_EXIST, turn)
            }
            Some(Role::Target(call_id)) => turn.resources.index.remove(&Handle::Target(call_id)),
            Some(Role::Passing | Role::Passed) | None => {}
        }
    }
}

impl Half {
    /// Returns whether a transfer is under way, which would not follow it to another POP.
    pub(crate) fn is_transferring(&self) -> bool {
        self.transfer.as_ref().is_some_and(|transfer| transfer.role.is_some())
    }

    /// Whoever has called a short code, such as 112, or urn:service:sos stays in that call.
    pub(crate) fn is_emergency(&self) -> bool {
        self.side == super::Side::Ingress
            && (self.record.to.short_code().is_some() || self.record.details.is_sos)
    }

    pub(super) fn kept_leg(&self) -> Option<&KeptLeg> {
        self.transfer.as_ref()?.kept.as_ref()
    }
}

impl Turn<'_> {
    fn may_refer(&self) -> bool {
        self.resources.view.trunk(self.half.peer_trunk()).is_some_and(may_refer)
    }

    /// Tells a peer that may transfer so. Some decide by Allow whether to transfer by themselves.
    pub(super) fn offer_transfers(&self, headers: &mut Headers) {
        if self.may_refer() {
            headers.set(HeaderName::Allow, format!("{ALLOW}, REFER, NOTIFY"));
            headers.push(HeaderName::Supported, "replaces, norefersub");
        }
    }

    /// The other half was taken over, and has forgotten an order of ours.
    pub(super) fn outdate_order(&mut self, session: &mut Session) {
        if let Some(mut transfer) = self.half.transfer.take() {
            transfer.report(Status::SERVICE_UNAVAILABLE, session, self);
            self.half.transfer = Some(transfer);
        }
    }

    /// Ends a transfer that is under way. Returns when its transferor hung up, if it has.
    pub(super) fn stop_transfer(&mut self) -> Option<Instant> {
        let mut transfer = self.half.transfer.take()?;
        transfer.drop_role(EndCause::CallerCancelled, self);
        let deserted = transfer.deserted.take();
        self.half.transfer = Some(transfer);
        deserted.map(|(at, _)| at)
    }
}
