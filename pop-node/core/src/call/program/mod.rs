//! A half that owns a program (a voice application). It does not interpret verbs: it stores its node's latest
//! orders, and after each input carries out what remains of them. The messages are at the end of
//! `call.proto`.
//!
//! ```text
//!   alone ── CallConnect ─▶ ringing ── answer ─▶ bridged ── the callee is gone ─▶ alone
//! ```
//!
//! `Half::link` leads to whatever the peer hears: the node, or the callee while bridged (except on hold, see
//! `hold`). All other links are *secondary*. A node is never `Half::peer`, so it guards nothing.

mod address;
mod branch;
mod bridge;
mod checkpoint;
mod dial;
mod guest;
mod hold;
mod loss;
mod mixer;
mod node;
mod screening;

pub use address::is_custom_header;
pub(super) use address::{with_number, write_callee};
pub(super) use branch::Branch;
pub use bridge::reports_loss;
pub(crate) use checkpoint::RestoredProgram;
pub(super) use mixer::Mixer;
pub(super) use node::offer;
use pop_sip::sip::Status;
use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{CallBye, CallOutcome, CallProgram, CallSetup, Caller, ProgramSetup};
use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant, earlier};
pub use screening::{SCREENING_PASSED, SCREENING_SECONDS_MAX};

use self::bridge::{Parent, Parting};
use self::dial::Ringing;
use self::guest::Joining;
use self::node::Node;
use self::screening::Screening;
use super::details::note_target;
use super::leg::FarMedia;
use super::session::Session;
use super::{Half, Input, LinkInput, Name, Side, State, Turn};
use crate::resources::{EndCause, Link, Record, Refusal, Resources};
use crate::route::Target;
use crate::view::Tenancy;

/// The state, eight taps and ten targets fit into this.
const ORDERS_BYTES_MAX: usize = 50 << 10;
const VERB_BYTES_MAX: usize = 32;
/// What cannot be done now is tried again after this.
const RETRY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramSummary {
    /// The id that the program knows. A call that it dials has another.
    pub call_id: CallId,
    pub app: String,
    /// Empty before the first verb.
    pub verb: String,
    pub since: Instant,
    /// `None` during the search for another node.
    pub node: Option<PopId>,
}

/// The part of a program that outlives its POP.
#[derive(Debug, Clone)]
struct SavedProgram {
    app: String,
    tenant: Tenancy,
    orders: Option<CallProgram>,
    outcome: Option<CallOutcome>,
    step_began: Instant,
    taps_began: Vec<Instant>,
    caller: Caller,
    max_forwards: u32,
    /// Set while the half is bridged.
    parent: Option<Parent>,
}

#[derive(Debug)]
pub(crate) struct Program {
    kept: SavedProgram,
    node: Node,
    ringing: Option<Ringing>,
    joining: Option<Box<Joining>>,
    /// Set if the peer is a dialled callee, and the program decides whether it is joined with its caller.
    screening: Option<Screening>,
    /// Set if the callee has left, and the half is still nominally bridged.
    parted: Option<Parting>,
    /// The half comes from another POP, and its peer has yet to follow it here.
    awaits_peer: bool,
    are_taps_due: bool,
    deadline: Option<Instant>,
}

/// Takes what is for the program out of an input. If nothing is left, the state gets a timeout, which
/// does nothing before its time.
pub(super) fn intercept(input: Input, state: &mut State, turn: &mut Turn<'_>) -> Input {
    if let State::Talking(session) = state
        && let Some(rest) = turn.end_screening(&input, session)
    {
        return rest;
    }
    let Some(mut program) = turn.half.program.take() else { return turn.intercept_hold(input) };
    let rest = program.handle(input, state, turn);
    turn.half.program = Some(program);
    rest.unwrap_or(Input::Timeout)
}

/// Does what is left to do of the orders, as far as the state allows.
pub(super) fn follow_orders(state: &mut State, turn: &mut Turn<'_>) {
    let Some(mut program) = turn.half.program.take() else {
        if matches!(state, State::Talking(_)) {
            turn.follow_mixer();
        }
        return;
    };
    program.deadline = None;
    program.follow_guest_order(turn);
    turn.resources.history.set_app(turn.half.key.0, Some(&program.kept.app));
    match state {
        State::Hunting(hunt) => {
            program.set_taps(turn);
            program.watch_ringing(turn);
            program.dial(&hunt.media(turn.half), turn);
        }
        State::Talking(session) => program.follow_in_session(session, turn),
        _ => {}
    }
    if matches!(state, State::Hunting(_) | State::Talking(_)) {
        program.follow_hold(turn);
        program.offer_mixer(turn);
    }
    program.wake_at(program.joining.as_ref().map(|joining| joining.until));
    program.wake_at(program.ringing.as_ref().map(Ringing::deadline));
    turn.half.program = Some(program);
}

impl SavedProgram {
    fn to_setup(&self, answered_ms: Option<u64>) -> Box<ProgramSetup> {
        Box::new(ProgramSetup {
            app_id: self.app.clone(),
            tenant_id: self.tenant.as_wire().to_owned(),
            kept: self.orders.clone(),
            outcome: self.outcome.clone(),
            answered_ms,
            is_ending: false,
        })
    }

    /// Returns the setup with which a node goes on with the program, without its media.
    fn to_resumption(
        &self,
        call_id: CallId,
        record: &Record,
        answered_ms: Option<u64>,
        resources: &Resources,
    ) -> CallSetup {
        CallSetup {
            call_id: call_id.0.to_vec(),
            epoch: resources.config.epoch.0,
            from: if self.caller.withheld { String::new() } else { self.caller.number.clone() },
            to: record.to.as_str().to_owned(),
            program: Some(self.to_setup(answered_ms)),
            ..CallSetup::default()
        }
    }
}

impl Program {
    fn new(kept: SavedProgram, node: PopId) -> Box<Self> {
        let node = Node::new(node);
        Box::new(Self {
            kept,
            node,
            ringing: None,
            joining: None,
            screening: None,
            parted: None,
            awaits_peer: false,
            are_taps_due: true,
            deadline: None,
        })
    }

    /// Our own view decides who owns the app, whatever a node claims.
    fn begin(
        app: &str,
        node: &PopId,
        setup: &CallSetup,
        resources: &Resources,
        now: Instant,
    ) -> Option<Box<Self>> {
        // Locations and passed headers were given for the called number, and for no other.
        let caller = setup.caller.as_deref().cloned().unwrap_or_default();
        let Caller { number, name, withheld, asserted, forwardings, signatures, .. } = caller;
        let kept = SavedProgram {
            app: app.to_owned(),
            tenant: Tenancy::from_wire(&resources.view.app(app)?.tenant),
            orders: None,
            outcome: None,
            step_began: now,
            taps_began: Vec::new(),
            caller: Caller {
                number,
                name,
                withheld,
                asserted,
                forwardings,
                signatures,
                verstat: caller.verstat,
                check: caller.check,
                ..Caller::default()
            },
            max_forwards: setup.max_forwards,
            parent: None,
        };
        Some(Self::new(kept, node.clone()))
    }

    /// Returns the program that a callee is to have: that of a placed call, or a screening.
    pub(super) fn of_callee(
        setup: &CallSetup,
        back: &Link,
        resources: &Resources,
        now: Instant,
    ) -> Option<Box<Self>> {
        let Some(ordered) = &setup.program else {
            return Self::of_screening(setup, resources, now);
        };
        let node = back.peer().filter(|sender| resources.view.app_node(sender).is_some())?;
        let mut program = Self::begin(&ordered.app_id, node, setup, resources, now)?;
        program.kept.orders = ordered.kept.clone().filter(is_bounded);
        Some(program)
    }

    fn is_bridged(&self) -> bool {
        self.kept.parent.is_some()
    }

    pub(super) fn may_be_called_back(&self) -> bool {
        !self.kept.caller.withheld
            && self.kept.orders.as_ref().is_some_and(|orders| orders.verb == "Enqueue")
    }

    pub(super) fn call_id(&self, half: &Half) -> CallId {
        self.kept.parent.as_ref().map_or(half.call_id, |parent| parent.name.call_id)
    }

    fn wake_at(&mut self, at: Option<Instant>) {
        self.deadline = earlier(self.deadline, at);
    }

    fn handle(&mut self, input: Input, state: &mut State, turn: &mut Turn<'_>) -> Option<Input> {
        if self.ringing.as_mut().is_some_and(|it| it.take_cancel_response(&input, turn)) {
            return None;
        }
        self.watch_for_earlier_hangup(&input);
        match (input, state) {
            (Input::Link(LinkInput::SecondaryLink { link, message }), state) => {
                let message = message.map(|kind| *kind);
                match self.node.secondary.as_ref() == Some(&link) {
                    true => self.handle_node(message, turn),
                    false if self.joins_on(&link) => self.handle_guest(message, state, turn),
                    false => self.handle_branch(&link, message, state, turn),
                }
            }
            (Input::Far(Kind::Info(_)), _) if turn.half.is_held => None,
            (input @ Input::Far(Kind::Rejoin(_)), _) if turn.half.is_held => {
                turn.send_hold();
                self.node.offered_mixer = None;
                Some(input)
            }
            (Input::Far(Kind::Program(message)), _) if self.is_bridged() => {
                self.pass_mixer_answer(message, turn);
                None
            }
            (input, State::Talking(session)) if self.is_bridged() => {
                self.watch_callee(input, session, turn)
            }
            (input, _) if self.is_bridged() => Some(input),
            (Input::Far(kind @ (Kind::Program(_) | Kind::Moved(_))), _) => {
                self.handle_node(Some(kind), turn)
            }
            (Input::Link(LinkInput::Lost), State::Talking(session)) => {
                session.exchange.forget_far(turn.resources, turn.now);
                self.handle_node(None, turn)
            }
            (Input::Far(Kind::Progress(mut progress)), _) => {
                // This is for after the Dial. Until then the caller's own phone plays the ringing.
                if let Some(media) = progress.media.take() {
                    self.node.far = FarMedia::of(&media, None);
                }
                Some(Input::Far(Kind::Progress(progress)))
            }
            (input, _) => Some(input),
        }
    }

    fn keep_orders(&mut self, kind: Option<ProgramKind>, turn: &mut Turn<'_>) {
        let orders = match kind {
            Some(ProgramKind::Program(orders)) if is_bounded(&orders) => orders,
            Some(ProgramKind::MixerKeepalive(_)) => return,
            _ => return turn.resources.counters.refuse(Refusal::BadPeerMessage),
        };
        let before = self.kept.orders.as_ref();
        if before.is_none_or(|before| before.step != orders.step || before.verb != orders.verb) {
            self.kept.step_began = turn.now;
        }
        if before.is_none_or(|before| before.taps != orders.taps) {
            self.kept.taps_began.clear();
            self.are_taps_due = true;
        }
        if let Ok(node) = PopId::new(&orders.next_node) {
            self.node.id = node;
        }
        self.kept.orders = Some(orders);
    }

    fn set_taps(&mut self, turn: &mut Turn<'_>) {
        let Some(orders) = self.kept.orders.as_ref().filter(|_| self.are_taps_due) else { return };
        let leg = turn.half.leg.id;
        let now = turn.now;
        let ages: Vec<u64> = self.kept.taps_began.iter().map(|began| age_ms(*began, now)).collect();
        turn.resources.set_taps(leg, self.call_id(turn.half), &orders.taps, &ages, now);
        let ages = turn.resources.taps.ages(leg, &orders.taps, now).into_iter();
        self.kept.taps_began = ages.map(|age| now.before(Duration::from_millis(age))).collect();
        self.are_taps_due = false;
    }

    fn dismiss_secondary(&mut self, resources: &mut Resources) {
        if let Some(link) = self.node.secondary.take() {
            resources.send(&link, Kind::Bye(CallBye::default()));
            resources.close_link(link);
        }
    }

    fn follow_in_session(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        self.awaits_peer &= session.moving.as_ref().is_some_and(|moving| !moving.followed);
        // During a handover two POPs have the half, and must not take the nodes from each other.
        if session.moving.as_ref().is_some_and(|moving| moving.is_requested || !moving.opened) {
            return self.watch_ringing(turn);
        }
        self.set_taps(turn);
        self.watch_ringing(turn);
        if turn.hooks.is_offered(Name::of(turn.half)) {
            return self.wake_at(Some(turn.now + RETRY));
        }
        let Some(offer) = offer(turn.half) else { return };
        // A half keeps its name while it moves, because other POPs expect messages about it under that name.
        if session.moving.is_none() {
            let may_have_moved = self.drop_callee_of_moved_caller(turn);
            self.watch_bridge(session, turn);
            if !may_have_moved {
                self.dial(&offer, turn);
            }
        } else {
            self.release_callee(session, turn);
            self.wake_at(Some(turn.now + RETRY));
        }
        self.find_node(offer, turn);
        self.join_node(session, turn);
    }
}

fn is_bounded(orders: &CallProgram) -> bool {
    orders.encoded_len() <= ORDERS_BYTES_MAX
        && orders.verb.len() <= VERB_BYTES_MAX
        && !orders.verb.contains(char::is_control)
}

fn age_ms(since: Instant, now: Instant) -> u64 {
    now.as_millis().saturating_sub(since.as_millis())
}

impl Half {
    /// Returns whether it has a program in place of another half.
    pub(crate) fn is_alone(&self) -> bool {
        self.program.as_ref().is_some_and(|program| !program.is_bridged())
    }

    /// Returns whether callees ring for it, or a transfer is under way. They would not follow it to another POP.
    pub(crate) fn is_dialling(&self) -> bool {
        self.is_transferring()
            || self.is_screening()
            || (self.program.as_ref())
                .is_some_and(|program| program.ringing.is_some() || program.joining.is_some())
    }

    /// A bridged half belongs to two calls.
    pub(crate) fn is_of_call(&self, call: CallId) -> bool {
        self.call_id == call || self.record.details.parent == Some(call)
    }

    pub(crate) fn describe_program(&self) -> Option<ProgramSummary> {
        let program = self.program.as_ref()?;
        Some(ProgramSummary {
            call_id: program.call_id(self),
            app: program.kept.app.clone(),
            verb: program
                .kept
                .orders
                .as_ref()
                .map(|orders| orders.verb.clone())
                .unwrap_or_default(),
            since: program.kept.step_began,
            node: program.node_link(self).and_then(Link::peer).cloned(),
        })
    }

    pub(super) fn program_deadline(&self) -> Option<Instant> {
        self.program.as_ref()?.deadline
    }

    pub(super) fn own_as_callee(&mut self, program: Box<Program>, resources: &Resources) {
        if program.screening.is_some() {
            // The caller's half writes the record that is billed.
            self.program = Some(program);
            return;
        }
        note_target(&mut self.record, &Target::Trunk(self.leg.trunk.clone()), resources);
        self.record.details.parent = program.parent_of_guest();
        self.own(program);
    }

    fn own(&mut self, program: Box<Program>) {
        self.record.peer = None;
        self.record.details.app = Some(program.kept.app.clone());
        self.program = Some(program);
    }
}

impl Turn<'_> {
    /// Makes this a setup for an app. If the app is gone, the node refuses it.
    pub(super) fn begin_program(&mut self, app: &str, node: &PopId, setup: &mut CallSetup) {
        if let Some(program) = Program::begin(app, node, setup, self.resources, self.now) {
            setup.program = Some(program.kept.to_setup(None));
            self.half.own(program);
        }
    }

    /// Ends all that the program has begun, and gives the cause as the record of its call names it.
    pub(super) fn end_program(&mut self, cause: EndCause, status: Status) -> EndCause {
        let Some(mut program) = self.half.program.take() else { return cause };
        let was_bridged = program.is_bridged();
        // The app of a screening belongs to the caller's call, which goes on.
        let has_failed = program.screening.is_none()
            && program.kept.orders.as_ref().is_some_and(|orders| orders.has_failed);
        program.stop_ringing(EndCause::CallerCancelled, self);
        program.stop_joining(self);
        program.unbridge(cause, status, self);
        program.report_own_end(cause, self);
        if let Some(screening) = program.screening.take() {
            screening.end(cause, self.resources);
        }
        program.dismiss_secondary(self.resources);
        self.resources.set_taps(self.half.leg.id, self.half.call_id, &[], &[], self.now);
        let is_ordinary = matches!(
            cause,
            EndCause::CalleeHungUp
                | EndCause::CallerCancelled
                | EndCause::CallerHungUp
                | EndCause::Rejected
        );
        if is_ordinary && has_failed {
            return EndCause::AppFailed;
        }
        // The callee of a placed call is the caller of those that are dialled for it.
        match (cause, was_bridged && self.half.side == Side::Egress) {
            (EndCause::CallerHungUp, true) => EndCause::CalleeHungUp,
            (EndCause::CalleeHungUp, true) => EndCause::CallerHungUp,
            _ => cause,
        }
    }

    pub(super) fn end_secondary_link(&mut self) {
        if let Some(program) = &mut self.half.program {
            program.dismiss_secondary(self.resources);
        }
    }

    /// The half goes on at another POP, for which its nodes wait.
    pub(super) fn leave_program(&mut self) {
        let Some(mut program) = self.half.program.take() else { return };
        program.stop_ringing(EndCause::LinkLost, self);
        program.stop_joining(self);
        if let Some(link) = program.node.secondary.take() {
            self.resources.close_link(link);
        }
        self.resources.leave_taps(self.half.leg.id);
    }
}
