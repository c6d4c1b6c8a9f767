//! Calls: a back-to-back user agent (RFC 7092) in two halves.
//!
//! The ingress half ([`Side::Ingress`]) hunts through the candidates; the egress half ([`Side::Egress`])
//! calls a trunk. They exchange `proto::call` messages, over a stream between two POPs or through a local
//! queue within one, so there is only one kind of call. After the answer both halves run the same state
//! machine:
//!
//! ```text
//!   ingress  Hunting ───────────┐
//!                               ├─▶ Talking ─▶ Ending ─▶ Over
//!   egress   Opening ▶ Resolving ▶ Inviting ┘ └──────────▲
//! ```
//!
//! Invariants: a half that ends notifies the other half (unless that one ended first), closes its leg and
//! submits its record exactly once, in `Turn::finish`. Only `Ending` lives on, for the dialog's last SIP
//! transaction. Transcoding, where needed, happens at the ingress.
//!
//! Preconditions (RFC 3312) are deliberately absent. The scenario tests are in `pop/tests`.

mod browser;
mod cap_check;
pub(crate) mod cause;
mod details;
mod early;
mod egress;
mod ending;
pub(crate) mod failover;
mod far_leg;
mod forward;
mod half;
mod history;
mod info;
mod ingress;
mod input;
mod interim;
mod leg;
mod liveness;
mod lookup;
mod media;
mod moving;
mod pending_bye;
mod phone;
mod prepared;
mod program;
mod reinvite;
mod reliable;
mod session;
mod symptoms;
mod table;
pub(crate) mod timer;
mod transfer;
mod turn;

pub(crate) use cap_check::{is_exempt, read as read_charge, to_refusal};
pub(crate) use half::{Half, HalfParams};
pub(crate) use ingress::{EarlyNegotiation, Hunt, Offer, log_unrouted_call};
pub(crate) use input::{Input, LinkInput, MediaInput, SipInput, TakeoverInput};
pub(crate) use leg::{Leg, LegSetup, SDP, authorize, credentials};
pub(crate) use media::{security, trunk_codecs};
pub(crate) use moving::checkpoint::{Name, Place, RestoredHalf};
pub(crate) use moving::confirm::{MediaCheck, NO_MEDIA};
pub(crate) use moving::{AdoptParams, Arrival, ArrivalKind};
pub(crate) use pending_bye::{end_lost_half, handle_pending_bye_response, send_bye, stray_answer};
use pop_media::media::MediaCommand;
use pop_sip::sip::answers::plain;
use pop_sip::sip::{HeaderName, Request, Response, Status, Text};
use proto::call::call_message::Kind;
use proto::call::{Checkpoint, MediaLoss};
use proto::time::{Duration, Instant, earlier};
pub(crate) use reliable::Reliable;
pub(crate) use table::Calls;
pub(crate) use transfer::{find_addressee, find_replaced};
pub(crate) use turn::{TakeoverHooks, Turn};

pub use self::failover::{congestion_cause, is_route_failure};
pub use self::info::read as read_key;
pub use self::program::{
    ProgramSummary, SCREENING_PASSED, SCREENING_SECONDS_MAX, is_custom_header, reports_loss,
};
use crate::resources::{Begin, Refusal, Resources, Timing};
pub use crate::resources::{CalledParty, Cdr, CdrRole, Details, EndCause, Settlement};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Egress,
    Ingress,
}

impl Side {
    /// Returns the role in the CDR of a call that has a program in place of another half.
    const fn role_with_program(self) -> CdrRole {
        match self {
            Self::Egress => CdrRole::Local,
            Self::Ingress => CdrRole::Ingress,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    SettingUp,
    Answered,
    /// The call is over for the user; last SIP messages are under way.
    Ending,
}

#[derive(Debug)]
enum State {
    Hunting(Box<Hunt>),
    Opening(Box<egress::Preparing>),
    Resolving(Box<egress::Resolving>),
    Inviting(Box<egress::Inviting>),
    Talking(Box<session::Session>),
    Released(Box<transfer::Released>),
    Ending(Box<ending::Ending>),
    Over,
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) half: Half,
    state: State,
}

impl Call {
    /// Begins a call that came in, and tries the first candidate.
    pub(crate) fn ingress(
        mut half: Half,
        hunt: Hunt,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) -> Self {
        let state = Box::new(hunt).start(&mut Turn { half: &mut half, resources, hooks, now });
        Self { half, state }
    }

    /// Begins a call that shall leave here. Returns `None` if it was rejected at once.
    pub(crate) fn egress(begin: Begin, resources: &mut Resources, now: Instant) -> Option<Self> {
        let (half, state) = egress::begin(begin, resources, now)?;
        Some(Self { half, state })
    }

    /// Returns whether the call has waited for its caller's score.
    pub(crate) fn take_reputation(&mut self, score: Option<u32>) -> bool {
        let State::Hunting(hunt) = &mut self.state else { return false };
        hunt.checks.as_mut().is_some_and(|checks| checks.take_reputation(score))
    }

    /// Reports how much of the other half's audio is lost before it reaches our peer.
    pub(crate) fn report_loss(&self, percent: u8, resources: &mut Resources) {
        self.half.send_far(
            Kind::Loss(MediaLoss { percent: percent.into(), ..MediaLoss::default() }),
            resources,
        );
    }

    pub(crate) fn handle(
        &mut self,
        input: Input,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        self.half.is_interrupted = self.is_moving() || self.is_orphan() || self.awaits_ack();
        let half = &mut self.half;
        if let Input::Sip(SipInput::Request { tx, flow, request }) = &input
            && flow.is_weaker_than(&half.leg.sip.flow)
        {
            // The answer could carry the keys of the media.
            resources.counters.refuse(Refusal::Insecure);
            return resources.respond(*tx, plain(request, Status::FORBIDDEN), now);
        }
        // This is the same in all states: it is for the record or the media plane.
        if let Input::Far(Kind::Loss(MediaLoss { percent, moved_without_media })) = input {
            if moved_without_media {
                half.record.details.moved_without_media = true;
                return;
            }
            let percent = u8::try_from(percent.min(100)).unwrap_or(100);
            return resources.media(MediaCommand::ExpectLoss { leg: half.leg.id, percent });
        }
        half.unbilled = Duration::ZERO;
        match &input {
            Input::Far(Kind::Bye(bye)) => {
                half.unbilled = Duration::from_millis(bye.unbilled_ms.into());
                half.is_interrupted |= bye.is_late || resources.was_held_up(bye.unix_ms, now);
            }
            Input::Media(MediaInput::FirstPacket) => half.leg.measured.note_first_packet(),
            Input::Media(MediaInput::BrowserKeys(keys)) => half.leg.media.set_keys(keys),
            // A leg whose first port was taken has missed what it was told.
            Input::Media(MediaInput::Opened) => {
                half.leg.media.browser = None;
                if half.is_held && half.program.is_none() {
                    half.leg.disconnect(resources);
                    resources.media(MediaCommand::Hold { leg: half.leg.id, is_on: true });
                }
            }
            _ => {}
        }
        // Reports of the far leg go to the record in all states.
        match &input {
            Input::Far(Kind::Leg(leg)) => return half.handle_far_leg_report(leg, now),
            Input::Far(Kind::Bye(bye)) => half.handle_far_leg_report(&bye.leg, now),
            _ => {}
        }
        if let Input::Far(kind) = &input
            && let Some(far) = media::of_message(kind)
        {
            half.leg.media.note_far(far);
        }
        let turn = &mut Turn { half, resources, hooks, now };
        let input = transfer::intercept(input, &mut self.state, turn);
        let input = program::intercept(input, &mut self.state, turn);
        self.state = match std::mem::replace(&mut self.state, State::Over) {
            State::Hunting(hunt) => hunt.handle(input, turn),
            State::Opening(opening) => opening.handle(input, turn),
            State::Resolving(resolving) => resolving.handle(input, turn),
            State::Inviting(inviting) => inviting.handle(input, turn),
            State::Talking(session) => session.handle(input, turn),
            State::Released(released) => released.handle(input, turn),
            State::Ending(ending) => ending.handle(input, turn),
            State::Over => State::Over,
        };
        program::follow_orders(&mut self.state, turn);
        if matches!(self.state, State::Hunting(_) | State::Talking(_)) {
            turn.keep_phone_flow_open();
        }
        // A caller that still waits for the answer would stop its ringing tone for our silence (RFC 3960 §3.2).
        if matches!(self.state, State::Inviting(_) | State::Talking(_)) {
            turn.half.leg.solicit_media(turn.resources);
        }
        if let State::Talking(session) = &mut self.state {
            turn.watch_hold();
            session.follow_family(turn);
            session.compare_codecs(half, now);
            resources.caps.note_answer(half.key.0, now);
        }
    }

    /// Returns the half as data, or `None` if it is not answered, or over.
    pub(crate) fn checkpoint(&self) -> Option<Checkpoint> {
        match &self.state {
            State::Talking(session) if self.half.is_guarded() => session.checkpoint(&self.half),
            _ => None,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Hunting(hunt) => {
                let own = earlier(hunt.deadline(), self.half.keep_alive_at());
                earlier(own, self.half.program_deadline())
            }
            State::Opening(opening) => Some(opening.deadline()),
            State::Resolving(resolving) => Some(resolving.deadline()),
            State::Inviting(inviting) => Some(inviting.deadline()),
            State::Talking(session) => {
                let transfer =
                    self.half.transfer.as_ref().and_then(|transfer| transfer.deadline(session));
                let own = earlier(session.deadline(), self.half.keep_alive_at());
                earlier(earlier(own, transfer), self.half.program_deadline())
            }
            State::Released(released) => Some(released.until),
            State::Ending(_) | State::Over => None,
        }
    }

    /// Returns whether the caller has yet to confirm that it got the answer.
    fn awaits_ack(&self) -> bool {
        matches!(&self.state, State::Talking(it) if it.exchange.first_unacknowledged().is_some())
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.state, State::Over)
    }

    pub(crate) fn phase(&self) -> Phase {
        match &self.state {
            State::Hunting(_) | State::Opening(_) | State::Resolving(_) | State::Inviting(_) => {
                Phase::SettingUp
            }
            State::Talking(_) => Phase::Answered,
            State::Released(_) | State::Ending(_) | State::Over => Phase::Ending,
        }
    }
}

/// Makes a 422 (RFC 4028 §6).
pub(crate) fn too_short(request: &Request, timing: &Timing) -> Response {
    let mut response = plain(request, Status::SESSION_INTERVAL_TOO_SMALL);
    response.headers.push(HeaderName::MinSe, timer::min_se(timing));
    response
}

/// Returns whether the request is to be sent again, with credentials or a longer session interval.
fn asks_for_retry(status: Status) -> bool {
    status.is_challenge() || status == Status::SESSION_INTERVAL_TOO_SMALL
}

/// Returns the failure status in a message from another POP, or `default` if the number is not one.
pub(crate) fn status(number: u32, default: Status) -> Status {
    Status::from_u32(number).filter(|status| status.is_failure()).unwrap_or(default)
}

/// Writes the `Reason` of a BYE or CANCEL (RFC 3326).
pub(crate) fn reason(status: Status, text: &str) -> String {
    let words = text.chars().map(|c| if c == '_' { ' ' } else { c });
    let clean: String = words.filter(|c| c.is_ascii_alphanumeric() || *c == ' ').collect();
    format!("SIP ;cause={status} ;text=\"{clean}\"")
}

/// Returns whether a request in a dialog is of its peer.
fn is_of(dialog: &pop_sip::sip::Dialog, request: &Request) -> bool {
    dialog.remote.tag().unwrap_or_default() == request.headers.from_tag().unwrap_or_default()
}

/// Returns the tag of a response's To: which fork it is of.
fn fork(response: &Response) -> Text {
    response.headers.to_tag().unwrap_or_default()
}
