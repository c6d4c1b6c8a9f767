//! An application half: one program, its media, and the stream to its owner.
//!
//! Every event is followed by [`Half::settle`], which carries out what the program asks for and
//! then sends all changes to the owner in one message.

mod callbacks;
mod dial;
mod guest;
mod mixing;
mod outbound;
mod owner;
mod placing;
mod queue;
mod recordings;
mod screening;

use std::sync::Arc;

use pop_core::pop::CallStream;
use pop_core::view::Tenancy;
use pop_sip::sip::Status as SipStatus;
use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{
    CallAnswer, CallBye, CallCancel, CallInfo, CallOutcome, CallProgram, CallProgress, CallReject,
};
use proto::control::{App, ScreeningAction};
use proto::id::{CallId, LegId, PopId};
use proto::time::{Duration, Instant};
use serde::Serialize;
use serde_json::json;

use self::mixing::Mixing;
pub(super) use self::mixing::{CALLEE_LEG, GuestRef};
pub(super) use self::placing::Placing;
use self::queue::Clearing;
use super::admission::CUT_OFF;
use super::leg::Leg;
use super::record::{Record, Status, account};
use super::saved::{PlacementParams, SavedCall};
use super::shared::Shared;
use super::types::{Command, PROGRAM_ENDED, PROGRAM_FAILED, PROGRAM_INPUT, PROGRAM_STARTED};
use crate::centre::to_fields;
use crate::job::{Fault, Job, JobId, Method};
use crate::program::{Context, Effect, GuestStage, Input, Program, Source};
use crate::sound::{Frame, SILENCE};

/// A caller whose program has not answered by then hears it ring.
const RING_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Half {
    /// Identifies the half at this node, and also its leg and its jobs.
    pub(super) key: u64,
    pub(super) record: Record,
    pub(super) leg: Leg,
    /// `None` until a placed call is answered.
    pub(super) program: Option<Program>,
    pub(super) owner: Option<CallStream>,
    /// The last owner and its epoch. Events name them, so that a receiver knows who may report the call.
    last_owner: Option<(String, u64)>,
    /// When the owning POP was lost or became unreachable.
    pub(super) suspended: Option<Instant>,
    /// The program continues on another node.
    pub(super) has_moved: bool,
    /// It was resumed only to report its end.
    is_ending: bool,
    /// How a placed call or a guest has ended, if not by an ordinary hang-up.
    pub(super) ending: Option<GuestStage>,
    /// The key of the conference that it is a participant of at this node.
    pub(super) conference: Option<u64>,
    /// When to check next that it is at the node of its room.
    pub(super) room_check_at: Instant,
    /// When a guest's parent call was last at this node.
    pub(super) parent_seen_at: Instant,
    /// A guest's last digit, until the parent call has it.
    pub(super) guest_digit: Option<char>,
    /// Present while the call has guests.
    pub(super) mixing: Option<Box<Mixing>>,
    pub(super) app: Arc<App>,
    /// The owner is to carry this out. Its state is filled in when it is sent.
    orders: CallProgram,
    /// A change has not been sent to the owner yet.
    is_changed: bool,
    outcome: Option<CallOutcome>,
    placing: Option<Placing>,
    ring_at: Option<Instant>,
    /// The call to the customer of an outbound ticket, until the agent has answered.
    planned: Option<Box<Placing>>,
    clearing: Option<Clearing>,
}

impl Half {
    pub(super) fn new(call: CallId, app: App, saved: SavedCall, shared: &mut Shared) -> Self {
        let key = shared.new_number();
        let record = Record {
            call,
            tenant: Tenancy::from_wire(&app.tenant),
            app: app.app_id.clone(),
            status: Status::Ringing,
            answered_unix_ms: None,
            ended_unix_ms: None,
            congestion: None,
            may_have_moved: false,
            is_resumed: false,
            saved: SavedCall { writer: shared.config.media.seed, ..saved },
        };
        Self {
            key,
            record,
            leg: Leg::new(LegId(key), shared.new_stream_id()).with_wideband(app.wideband),
            program: None,
            owner: None,
            last_owner: None,
            suspended: None,
            has_moved: false,
            is_ending: false,
            ending: None,
            conference: None,
            room_check_at: Instant::ZERO,
            parent_seen_at: Instant::ZERO,
            guest_digit: None,
            mixing: None,
            app: Arc::new(app),
            orders: CallProgram::default(),
            is_changed: false,
            outcome: None,
            placing: None,
            ring_at: None,
            planned: None,
            clearing: None,
        }
    }

    pub(super) fn is_answered(&self) -> bool {
        self.record.status == Status::InProgress
    }

    pub(super) fn is_finished(&self) -> bool {
        self.has_moved
            || (self.record.status.is_over()
                && self.program.as_ref().is_none_or(Program::is_finished))
    }

    /// Starts the program, or resumes it from the saved state.
    fn run(&mut self, shared: &mut Shared, now: Instant) {
        if self.record.saved.guest != 0 {
            self.suspended = None;
            self.parent_seen_at = now;
            return;
        }
        // The program may end at once, and its last callback names this recording.
        self.record_from_answer(shared, now);
        self.report_recording_starts(shared);
        if self.program.is_some() {
            return self.feed(Input::CustomerAnswered, now);
        }
        let context = self.make_context(shared, now);
        let saved = &self.record.saved;
        if !saved.program.is_empty() {
            self.program = Some(Program::resume(context, &saved.program, now));
            self.record.is_resumed = true;
            self.feed(Input::CustomerAnswered, now);
            self.pass_agent_call(now);
            return self.report_recordings(now);
        }
        let placed = saved.placed.clone().unwrap_or_default();
        let source = source_of(&placed).unwrap_or_else(|| match &self.app.menu {
            Some(menu) => Source::Menu(menu.encode_to_vec().into()),
            None => Source::Url { url: self.app.url.clone(), method: Method::Post },
        });
        let check =
            saved.check.as_ref().filter(|it| it.action == ScreeningAction::Challenge.name());
        self.program = Some(match check {
            Some(check) => {
                let rules = shared.view.screening(&check.tenant);
                let challenge = rules.and_then(|rules| rules.challenge.clone()).unwrap_or_default();
                let source = if check.dials_on { dial_on(&saved.to) } else { source };
                Program::start_with_challenge(context, &challenge, source, now)
            }
            None => {
                Program::start_with(context, source, placed.send_digits, placed.parent_sid, now)
            }
        });
        self.ring_at = Some(now + RING_AFTER);
        shared.counters.started += 1;
        self.announce(PROGRAM_STARTED, "started", shared);
    }

    fn make_context(&self, shared: &Shared, now: Instant) -> Context {
        let saved = &self.record.saved;
        let placed = saved.placed.clone().unwrap_or_default();
        // The fallback and the status URL of an app are about its callers, not about whom it dials.
        let is_dialled = saved.is_screening() || saved.is_of_centre;
        let or = |given: &str, usual: &str| {
            if given.is_empty() && !is_dialled { usual } else { given }.to_owned()
        };
        Context {
            call: self.record.call,
            account: account(&self.app.tenant),
            from: saved.from.clone(),
            to: saved.to.clone(),
            outbound: saved.placed.is_some(),
            details: self.call_details(shared),
            answered: self.is_answered(),
            fallback_url: or(&placed.fallback_url, &self.app.fallback_url),
            status_url: or(&placed.status_url, &self.app.status_url),
            sensitive: self.app.sensitive,
            unix_ms: shared.unix_ms(now),
            centre: shared.view.centre(self.record.tenant.as_wire()).cloned(),
            staffing: shared.staffing.get(&self.app.tenant).cloned().unwrap_or_default(),
        }
    }

    pub(super) fn feed(&mut self, input: Input, now: Instant) {
        if let Some(program) = &mut self.program {
            program.handle(input, now);
        }
    }

    /// Makes the program's next frame. It plays that, unless the leg is mixed, and returns it.
    pub(super) fn tick(&mut self, shared: &mut Shared, now: Instant) -> Frame {
        self.refresh_centre(shared);
        let frame = self.program.as_mut().and_then(|program| program.tick(now));
        match frame {
            _ if self.leg.received.is_some() => {}
            Some(frame) => self.leg.play(&frame, &mut shared.media, now),
            None => self.leg.skip(1),
        }
        if self.ring_at.take_if(|at| *at <= now).is_some() && !self.is_answered() {
            self.send_to_owner(
                Kind::Progress(CallProgress {
                    status: SipStatus::RINGING.into(),
                    ..CallProgress::default()
                }),
                shared,
            );
        }
        self.watch_placing(shared, now);
        frame.or_else(|| self.program.as_ref().map(Program::interpreted)).unwrap_or(SILENCE)
    }

    pub(super) fn settle(&mut self, shared: &mut Shared, now: Instant) {
        self.finish_clearing(shared, now);
        while let Some(effect) = self.program.as_mut().and_then(Program::poll_effect) {
            if !self.defer_until_cleared(&effect, now) {
                self.carry_out(effect, shared, now);
            }
        }
        self.follow_mixing(shared, now);
        let has_failed = self.program.as_ref().is_some_and(Program::has_failed);
        let is_news = std::mem::replace(&mut self.orders.has_failed, has_failed) != has_failed;
        self.is_changed |= is_news;
        let is_heard = self.is_answered() || self.orders.connect.is_some() || is_news;
        if let Some(owner) = self.owner.as_ref().filter(|_| self.is_changed && is_heard) {
            shared.send_program_message(owner, ProgramKind::Program(self.write_orders()));
            self.is_changed = false;
        }
    }

    fn write_orders(&self) -> CallProgram {
        CallProgram { state: self.record.saved.encode_to_vec(), ..self.orders.clone() }
    }

    fn carry_out(&mut self, effect: Effect, shared: &mut Shared, now: Instant) {
        match effect {
            Effect::Save { state, verb } => {
                self.record.saved.program = state;
                if let Some(placed) = &mut self.record.saved.placed {
                    // The state has the document now.
                    (placed.url, placed.xml) = Default::default();
                }
                if self.orders.verb != verb {
                    self.orders.verb = verb.to_owned();
                    self.orders.step += 1;
                }
                self.is_changed = true;
            }
            Effect::Answer if self.record.status == Status::Ringing => self.answer(shared, now),
            Effect::Answer => {}
            Effect::Reject { busy } => self.hang_up(
                if busy { SipStatus::BUSY_HERE } else { SipStatus::DECLINE },
                shared,
                now,
            ),
            Effect::RefuseAsCutOff => {
                shared.count_refusal(CUT_OFF);
                self.send_to_owner(reject(SipStatus::SERVICE_UNAVAILABLE, CUT_OFF), shared);
                self.end(Status::Failed, shared, now);
            }
            Effect::PassScreening => self.pass_screening(shared, now),
            Effect::Hangup => self.hang_up(SipStatus::TEMPORARILY_UNAVAILABLE, shared, now),
            Effect::SendDigit(digit) => self.send_digit(digit, shared),
            Effect::CallGuest(call) => self.mixing.get_or_insert_default().calls.push(call),
            Effect::JoinGuest { attempt, guest } => self.join_guest(attempt, guest),
            Effect::RequestCallback(id, job) => self.request_callback(id, job, shared, now),
            Effect::CallCustomer => self.call_customer(shared, now),
            Effect::Dial(dial) => self.dial(&dial, shared, now),
            Effect::CancelDial { attempt } => {
                self.is_changed |=
                    self.orders.connect.take_if(|connect| connect.attempt == attempt).is_some();
            }
            Effect::Hold(is_held) => self.hold(is_held),
            Effect::Ticket(message) => self.update_ticket(message, shared),
            Effect::TicketEvent { kind, id, data } => self.announce_ticket(kind, id, data, shared),
            Effect::ReportInput { step, name } => self.announce_input(&step, &name, shared),
            Effect::Listen(wanted) => self.listen(wanted, shared),
            Effect::StartRecording { number, tracks } => {
                self.record_for_program(number, tracks, shared, now)
            }
            Effect::StopRecording { number } => self.stop_recording(number, shared, now),
            Effect::PauseRecordings(is_secret) => {
                self.record.saved.is_secret = is_secret;
                self.apply_pauses();
            }
            Effect::Job(id, job) => self.hand_over(id, job, shared),
            Effect::Fault(fault) => self.note_fault(fault, shared),
            Effect::Ignored(count) => shared.counters.ignored_attributes += u64::from(count),
        }
    }

    /// The owner passes the key on in the way that its trunk takes keys.
    pub(super) fn send_digit(&self, digit: char, shared: &mut Shared) {
        let body = format!("Signal={digit}\r\nDuration=100\r\n").into_bytes();
        let content_type = "application/dtmf-relay".into();
        self.send_to_owner(Kind::Info(CallInfo { content_type, body }), shared);
    }

    fn hand_over(&mut self, id: JobId, job: Job, shared: &mut Shared) {
        // A long call follows a new secret and a narrower reach.
        let is_newer = |app: &&App| app.etag != self.app.etag && app.tenant == self.app.tenant;
        if let Some(app) = shared.view.app(&self.app.app_id).filter(is_newer) {
            self.app = Arc::new(app.clone());
        }
        shared.commands.push_back(Command::Job {
            program: self.key,
            app: self.app.clone(),
            id,
            job: Box::new(self.redirect_to_store(job, shared)),
        });
    }

    pub(super) fn note_fault(&mut self, fault: Fault, shared: &mut Shared) {
        *shared.counters.faults.entry(fault.reason).or_default() += 1;
        self.record.saved.faults += 1;
        self.record.saved.last_fault = fault.to_string();
        self.announce(PROGRAM_FAILED, &format!("failed-{}", self.record.saved.faults), shared);
        shared.commands.push_back(Command::Fault {
            call: self.record.call,
            app: self.record.app.clone(),
            fault,
        });
    }

    fn announce(&self, kind: &'static str, name: &str, shared: &mut Shared) {
        self.announce_with(kind, name, &(), shared);
    }

    fn announce_input(&self, step: &str, name: &str, shared: &mut Shared) {
        self.announce_with(
            PROGRAM_INPUT,
            &format!("input-{step}"),
            &json!({ "name": name }),
            shared,
        );
    }

    fn announce_with(
        &self,
        kind: &'static str,
        name: &str,
        more: &impl Serialize,
        shared: &mut Shared,
    ) {
        if self.record.saved.is_auxiliary() && kind != PROGRAM_FAILED {
            return;
        }
        let id = format!("{}-{name}", self.record.call);
        let mut data = self.record.describe();
        if let Some(fields) = data.as_object_mut() {
            fields.extend(to_fields(more));
            if let Some((pop, epoch)) = &self.last_owner {
                fields.extend(to_fields(&json!({ "pop": pop, "pop_epoch": epoch })));
            }
        }
        shared.commands.push_back(Command::Event { kind, id, data });
    }

    fn note_owner(&mut self, pop: &PopId, shared: &Shared) {
        self.last_owner = shared.view.pop(pop).map(|pop| (pop.pop_id.clone(), pop.epoch));
    }

    fn send_to_owner(&self, kind: Kind, shared: &mut Shared) {
        if let Some(owner) = &self.owner {
            shared.send(owner, kind);
        }
    }

    fn answer(&mut self, shared: &mut Shared, now: Instant) {
        self.note_answer(shared.unix_ms(now));
        self.send_to_owner(Kind::Answer(CallAnswer { media: Some(self.leg.describe()) }), shared);
    }

    fn note_answer(&mut self, unix_ms: u64) {
        self.record.status = Status::InProgress;
        self.record.answered_unix_ms.get_or_insert(unix_ms);
        self.is_changed = true;
    }

    /// Ends the call. A caller who was not answered yet is refused with `status`.
    pub(super) fn hang_up(&mut self, status: SipStatus, shared: &mut Shared, now: Instant) {
        let (word, end) = if self.is_answered() {
            (Kind::Bye(CallBye::default()), Status::Completed)
        } else if self.placing.is_some() {
            (Kind::Cancel(CallCancel::default()), Status::of_refusal(status.into()))
        } else {
            (reject(status, "program"), Status::of_refusal(status.into()))
        };
        self.send_to_owner(word, shared);
        if self.placing.is_some() {
            self.ending = Some(GuestStage::Refused(status.into()));
        }
        self.end(end, shared, now);
    }

    /// Ends the call. The half stays until the program has notified its app.
    pub(super) fn end(&mut self, status: Status, shared: &mut Shared, now: Instant) {
        if self.record.status.is_over() {
            return;
        }
        self.record.status = status;
        self.record.ended_unix_ms = Some(shared.unix_ms(now));
        self.suspended = None;
        self.detach(shared, now);
        self.report_status(status.label(), shared, now);
        let mut sip_status = None;
        if let Some(Placing { congestion, peer_status, .. }) = self.placing.take() {
            self.record.congestion = congestion;
            sip_status = peer_status;
            self.feed(Input::CustomerRefused(self.refusal(), congestion), now);
        }
        self.stop_recordings(shared, now);
        self.feed(Input::Ended, now);
        if self.planned.is_none() {
            let outcome = self.program.as_ref().and_then(Program::outcome);
            let more = json!({ "outcome": outcome, "sip_status": sip_status });
            self.announce_with(PROGRAM_ENDED, "ended", &more, shared);
        }
    }

    /// Closes the stream to the owner, and the media.
    pub(super) fn detach(&mut self, shared: &mut Shared, now: Instant) {
        if let Some(owner) = self.owner.take() {
            shared.close(owner);
        }
        self.leg.close(&mut shared.media, now);
        self.close_callee(shared, now);
    }
}

/// The owner tries its next candidate unless the reason is "program".
pub(super) fn reject(status: SipStatus, reason: &str) -> Kind {
    let reason = reason.to_owned();
    Kind::Reject(CallReject { status: status.into(), reason, ..CallReject::default() })
}

/// Returns the document that connects a challenged caller with the number that was called.
fn dial_on(number: &str) -> Source {
    Source::Xml(format!("<Response><Dial timeout='180'>{number}</Dial></Response>"))
}

/// Returns the first document that the calls API named, if it did.
pub(super) fn source_of(placed: &PlacementParams) -> Option<Source> {
    let method = if placed.by_get { Method::Get } else { Method::Post };
    let url = (!placed.url.is_empty()).then(|| Source::Url { url: placed.url.clone(), method });
    url.or_else(|| (!placed.xml.is_empty()).then(|| Source::Xml(placed.xml.clone())))
}
