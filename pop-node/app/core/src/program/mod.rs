//! The interpreter: runs the documents of one call and produces the audio that the caller hears.
//!
//! Another node can resume from any saved state: it restarts the current verb or request with the
//! same idempotency key, attempt and recording. Time is counted in ticks, so it stands still while
//! the caller is away, and every wait for somebody else has a limit.
//!
//! Deliberately left out: packets, routes, sockets and what a tenant may do.

mod callee;
mod challenge;
mod conference;
mod dial;
mod dialled;
mod ending;
mod gather;
mod menu;
mod music;
mod player;
mod queue;
mod record;
mod replies;
mod requests;
mod session;
mod state;
mod streams;
#[cfg(test)]
mod tests;
mod transcript;
mod types;

use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};

use proto::time::{Duration, Instant};

pub use self::conference::ConferenceState;
use self::conference::Participant;
pub use self::dialled::DialledCall;
use self::gather::Gathering;
use self::player::{Player, Prompts};
use self::queue::Queueing;
pub use self::queue::{AgentCall, AgentCallStage, GuestCall};
pub(crate) use self::queue::{GuestStage, Party};
use self::record::Message;
use self::session::Session;
use self::state::State;
pub use self::types::{Context, Dial, DialStatus, Effect, Input, Source};
use crate::centre::PartyState;
pub use crate::document::{Callee, Target};
use crate::document::{Document, Verb};
pub use crate::job::{Fault, Job, JobId, Method, Reason, Report};
pub use crate::sound::{FRAME, Frame, Track, Tracks};
use crate::sound::{FRAMES_A_SECOND, SILENCE, Timeline};

/// Fits a document of 16 KiB with its URLs, streams and recordings. A typical state has 500 bytes.
pub const STATE_BYTES_MAX: usize = 24 << 10;
pub const TICK: Duration = Duration::from_millis(20);
/// A job may take this long. The shell gives up sooner, and knows better why.
const JOB_TIMEOUT_FRAMES: u32 = 30 * FRAMES_A_SECOND;
/// How long an ended call waits to notify the app of its recordings.
const LINGER_FRAMES: u32 = 120 * FRAMES_A_SECOND;
/// A Pause answers a call that has rung this long, or a hold loop would end at the ring limit.
const RINGING_MAX: Duration = Duration::from_secs(60);
const TYPED_AHEAD_MAX: usize = 32;

#[derive(Debug)]
pub struct Program {
    context: Context,
    state: State,
    /// The state has changed since it was saved.
    unsaved: bool,
    /// The request's parameters are the input of a Gather with `saveInput="false"`.
    has_unsaved_params: bool,
    cookies: crate::webhook::CookieJar,
    lookup_job: Option<JobId>,
    document: Document,
    stage: Stage,
    /// Set throughout an Enqueue, while `document` and `stage` are those of its wait document.
    queueing: Option<Box<Queueing>>,
    /// Frames since the stage began.
    frames: u32,
    outbox: Outbox,
    prompts: Prompts,
    sessions: BTreeMap<JobId, Session>,
    /// Present only while something consumes the caller's audio.
    inbound: Option<Timeline>,
    outbound: Option<Timeline>,
    /// Keys pressed while the next document was being fetched.
    typed_ahead: VecDeque<char>,
    /// Documents run since the caller last heard or did something.
    idle_documents: u32,
    suspended: bool,
    /// The calls API has paused them.
    recordings_paused: bool,
    /// The last [`Input::Recorded`].
    is_recorded: bool,
    /// The last [`Effect::Listen`].
    listening: bool,
    began: Instant,
    now: Instant,
}

#[derive(Debug)]
enum Stage {
    /// The verb in the state has not started yet. The program never rests here after an event.
    Next,
    Fetching(JobId),
    Playing(Player),
    /// A webhook replied with audio in place of a document.
    PlayingReply(crate::sound::Sound),
    Gathering(Box<Gathering>),
    Dialling(Box<crate::document::Dial>),
    InConference(Box<Participant>),
    /// In an Enqueue, while no wait document runs.
    Queued,
    Streaming(JobId),
    Recording(Box<Message>),
    /// Not even the apology could be spoken, so three rising tones play.
    Failing,
    Ended,
}

#[derive(Debug, Default)]
struct Outbox {
    effects: VecDeque<Effect>,
    jobs: u32,
}

impl Outbox {
    fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    fn start(&mut self, job: Job) -> JobId {
        self.start_as(Effect::Job, job)
    }

    fn start_as(&mut self, effect: fn(JobId, Job) -> Effect, job: Job) -> JobId {
        self.jobs += 1;
        self.push(effect(JobId(self.jobs), job));
        JobId(self.jobs)
    }
}

impl Program {
    pub fn start(context: Context, source: Source, now: Instant) -> Self {
        let mut program = Self::new(context, now);
        program.load(source);
        program.settle();
        program
    }

    /// Resumes from another node's saved state. If the state cannot be read, the fallback is played.
    pub fn resume(context: Context, state: &[u8], now: Instant) -> Self {
        let mut program = Self::new(context, now);
        if let Err(fault) = program.restore(state) {
            program.fail(fault);
        }
        program.settle();
        program
    }

    fn new(context: Context, now: Instant) -> Self {
        Self {
            state: State::new(&context),
            context,
            unsaved: true,
            has_unsaved_params: false,
            cookies: Default::default(),
            lookup_job: None,
            document: Document::default(),
            stage: Stage::Next,
            queueing: None,
            frames: 0,
            outbox: Outbox::default(),
            prompts: Prompts::default(),
            sessions: BTreeMap::new(),
            inbound: None,
            outbound: None,
            typed_ahead: VecDeque::new(),
            idle_documents: 0,
            suspended: false,
            recordings_paused: false,
            is_recorded: false,
            listening: false,
            began: now,
            now,
        }
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Fault> {
        self.state = State::read(state)?;
        self.restore_cookies(state);
        self.start_lookup();
        self.resume_recordings();
        for stream in self.state.forks.clone() {
            self.open_fork(stream)?;
        }
        if self.state.request.is_none() {
            self.document = Document::parse(&self.state.xml, self.state.url.parse().ok().as_ref())?;
        }
        Ok(())
    }

    pub fn handle(&mut self, input: Input, now: Instant) {
        self.now = now;
        match input {
            Input::Report(job, report) => self.take_report(job, report),
            Input::RecordingStarted { number, sid, url } => self.name_recording(number, sid, url),
            Input::RecordingStored { number, seconds } => self.close_recording(number, Ok(seconds)),
            Input::RecordingFailed { number, why } => self.close_recording(number, Err(why)),
            _ if self.has_ended() => {}
            Input::RecordingsPaused(paused) => self.recordings_paused = paused,
            Input::Recorded(is_recorded) => self.is_recorded = is_recorded,
            Input::Digit(digit) => self.press(digit),
            Input::DialProgress { attempt, calls } => self.follow_calls(attempt, calls),
            Input::DialAnswered { attempt } if self.dials(attempt) => self.bridge(),
            Input::DialEnded { attempt, status, seconds } if self.dials(attempt) => {
                self.finish_dial(status, seconds)
            }
            Input::DialForbidden { attempt, why } if self.dials(attempt) => {
                self.fail(Reason::Forbidden.because(format_args!("<Dial>: {why}")));
            }
            Input::DialForbidden { attempt, why } if self.calls_agent(attempt) => {
                self.handle_forbidden(&why)
            }
            Input::Order { ticket, order } => self.follow_order(&ticket, order),
            Input::AgentCall(call) => self.follow_agent_call(&call),
            Input::CustomerAnswered => self.follow_customer(PartyState::Active),
            Input::CustomerRefused(status, congestion) => self.follow_refusal(status, congestion),
            Input::Conference { state, is_recorder } => self.follow_conference(state, is_recorder),
            Input::ConferenceEnded(status) => self.finish_conference(status),
            Input::DialAnswered { .. } | Input::DialEnded { .. } | Input::DialForbidden { .. } => {}
            Input::Update(source) => {
                self.interrupt();
                self.state.failures = 0;
                // The same URL may have another sound now.
                self.prompts = Prompts::default();
                self.idle_documents = 0;
                self.load(source);
            }
            Input::Suspended => {
                self.suspended = true;
                self.repeat_ticket();
            }
            Input::Rejoined => self.rejoin(),
            Input::Lost(by) => self.note_loss(by),
            Input::Ended => self.end(if self.context.answered { "completed" } else { "canceled" }),
        }
        self.settle();
    }

    /// Takes each packet as it comes, at 8 kHz and of any length. `Outbound` comes only from a tap.
    pub fn handle_audio(&mut self, track: Track, timestamp: u32, samples: &[i16], now: Instant) {
        self.now = now;
        if let Some(timeline) = self.timeline(track) {
            timeline.push(timestamp, samples, now);
            self.process_audio(track);
            self.settle();
        }
    }

    /// Returns whether the caller's audio comes from a tap.
    pub(crate) fn is_listening(&self) -> bool {
        self.listening
    }

    /// Returns whether [`Self::handle_audio`] would use anything.
    pub fn wants_audio(&self) -> bool {
        match &self.stage {
            Stage::Gathering(gathering) if gathering.listens() => true,
            Stage::Recording(_) => true,
            _ => !self.sessions.is_empty(),
        }
    }

    /// Advances the program's only clock. Due each [`TICK`], also before the answer and after the
    /// end. Returns what the caller hears; nothing while unanswered, talking with a callee,
    /// suspended or ended.
    pub fn tick(&mut self, now: Instant) -> Option<Frame> {
        self.now = now;
        let frame = if self.suspended { SILENCE } else { self.play() };
        self.play_interpreter();
        if !self.listening {
            self.stream_frame(Track::Outbound, &frame);
        }
        for track in [Track::Inbound, Track::Outbound] {
            if let Some(timeline) = self.timeline(track) {
                timeline.tick(now);
                self.process_audio(track);
            }
        }
        self.settle();
        let away = self.suspended || self.is_bridged() || self.has_ended();
        (self.context.answered && !away).then_some(frame)
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.outbox.effects.pop_front()
    }

    /// Names the verb for operators. It is `Webhook` while a document is awaited.
    pub fn verb(&self) -> &'static str {
        match self.stage {
            _ if self.is_queued() => "Enqueue",
            Stage::Fetching(_) => "Webhook",
            Stage::PlayingReply(_) => "Play",
            Stage::Ended => "Hangup",
            _ => self.current().map_or("Hangup", Verb::name),
        }
    }

    /// Returns whether the call has ended and all notifications have been sent.
    pub fn is_finished(&self) -> bool {
        let awaits = self.state.recordings.iter().any(|recording| recording.callback.is_some());
        self.has_ended()
            && self.outbox.effects.is_empty()
            && (!awaits || self.frames > LINGER_FRAMES)
    }

    fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Ended)
    }

    fn current(&self) -> Option<&Verb> {
        self.document.verbs.get(self.state.position as usize)
    }

    fn unix_ms(&self) -> u64 {
        self.context.unix_ms + self.now.since(self.began).as_millis() as u64
    }

    /// Runs after every event: executes verbs until one has to wait, and reports the changes.
    fn settle(&mut self) {
        while matches!(self.stage, Stage::Next) {
            self.frames = 0;
            self.unsaved = true;
            if let Err(fault) = self.begin_step() {
                self.fail(fault);
            }
        }
        self.send_ticket();
        self.leave_unanswered_outbound();
        if take(&mut self.unsaved) && !self.has_ended() {
            self.prefetch();
            self.save();
        }
        self.announce_agent();
        self.flush_streams();
        let hears_others = self.is_bridged() || self.conference().is_some();
        let listening = hears_others && (!self.sessions.is_empty() || self.is_monitored());
        if replace(&mut self.listening, listening) != listening {
            self.outbox.push(Effect::Listen(listening));
        }
        if (listening && !self.sessions.is_empty()) != self.outbound.is_some() {
            self.outbound = self.outbound.is_none().then(|| Timeline::new(self.now));
        }
        if self.wants_audio() != self.inbound.is_some() {
            self.inbound = self.wants_audio().then(|| Timeline::new(self.now));
        }
    }

    fn begin_step(&mut self) -> Result<(), Fault> {
        self.state.check_size(0)?;
        if self.begin_digits() {
            return Ok(());
        }
        if let Some(hook) = self.state.request.clone() {
            return self.fetch(&hook);
        }
        if self.is_queued() && self.current().is_none() {
            self.stop_wait_document();
            return Ok(());
        }
        let verb = self.current().cloned().unwrap_or(Verb::Hangup);
        let answers = match &verb {
            Verb::Redirect(_) | Verb::Reject { .. } => false,
            // A Pause lets the call ring. A final one answers, since it holds the call for the calls API.
            Verb::Output(crate::document::Output::Pause { .. }) => {
                self.state.position as usize + 1 == self.document.verbs.len()
            }
            Verb::Dial(dial) => !dial.answer_on_bridge,
            Verb::Hangup => self.state.attempts == 0,
            _ => true,
        };
        if answers && !self.context.answered && self.lacks_agents_for_enqueue() {
            self.end("failed");
            self.outbox.push(Effect::RefuseAsCutOff);
            return Ok(());
        }
        if answers {
            self.answer();
        }
        // The pause outlasts its Gather until here, because the tone of the last key does.
        let private = self.context.sensitive && matches!(verb, Verb::Gather(_));
        if replace(&mut self.state.private, private) || private {
            self.outbox.push(Effect::PauseRecordings(private));
        }
        if !matches!(verb, Verb::Gather(_) | Verb::Redirect(_)) {
            self.typed_ahead.clear();
        }
        match verb {
            Verb::Output(output) => self.stage = Stage::Playing(Player::new(vec![output], 0)),
            Verb::Gather(gather) => self.begin_gather(gather),
            Verb::Redirect(hook) => self.proceed(Some(hook), &[]),
            Verb::Hangup => self.hang_up(self.state.callee_busy),
            Verb::Reject { busy } => self.hang_up(busy),
            Verb::Dial(dial) => self.begin_dial(dial)?,
            Verb::Conference(conference) => self.begin_conference(*conference)?,
            Verb::Callback { url, action } => self.request_callback(&url, action),
            Verb::Enqueue(enqueue) => self.begin_enqueue(*enqueue)?,
            Verb::Leave(action) => self.run_leave(action),
            Verb::Connect { stream, .. } => self.begin_connect(stream)?,
            Verb::StartStream(stream) => self.start_fork(stream)?,
            Verb::StopStream(name) => self.stop_forks(&name),
            Verb::Record(record) => self.begin_record(record)?,
            Verb::StartRecording(recording) => {
                self.start_recording(recording)?;
                self.advance();
            }
            Verb::StopRecording(name) => {
                self.stop_recordings(|recording| {
                    name.is_empty() || recording.name == name || recording.sid == name
                });
                self.advance();
            }
        }
        Ok(())
    }

    /// Goes on to the next verb.
    fn advance(&mut self) {
        self.state.step_to(self.state.position + 1);
        self.stage = Stage::Next;
    }

    fn answer(&mut self) {
        if !replace(&mut self.context.answered, true) {
            self.state.answered_unix_ms = Some(self.unix_ms());
            self.unsaved = true;
            self.outbox.push(Effect::Answer);
        }
    }

    fn play(&mut self) -> Frame {
        self.frames += 1;
        if self.frames == FRAMES_A_SECOND / 2 && !matches!(self.stage, Stage::Fetching(_)) {
            self.idle_documents = 0;
        }
        if matches!(self.stage, Stage::Playing(_)) && self.now.since(self.began) >= RINGING_MAX {
            self.answer();
        }
        self.watch_queue();
        let played = match &mut self.stage {
            Stage::Fetching(_) => self.await_document(),
            Stage::Playing(player) => {
                player.play(&mut self.prompts, &mut self.outbox).map(|played| {
                    if played.is_none() {
                        self.finish_output();
                    }
                    played.unwrap_or(SILENCE)
                })
            }
            Stage::PlayingReply(_) => Ok(self.play_audio_reply()),
            Stage::Gathering(_) => self.play_gather(),
            Stage::Dialling(_) => Ok(self.play_dial()),
            Stage::InConference(_) => Ok(self.play_conference()),
            Stage::Streaming(_) => Ok(self.play_bot()),
            Stage::Recording(_) => Ok(self.play_record()),
            Stage::Failing => Ok(self.play_failure()),
            Stage::Next | Stage::Queued | Stage::Ended => Ok(SILENCE),
        };
        let frame = played.unwrap_or_else(|fault| {
            self.fail(fault);
            SILENCE
        });
        self.fill_silence(frame)
    }

    fn prefetch(&mut self) {
        // Its wait document keeps its own prompts ready.
        if self.conference().is_some() {
            return;
        }
        let verbs = self.document.verbs.iter().skip(self.state.position as usize);
        let outputs = verbs.map_while(Verb::outputs).flatten().skip(self.state.output as usize);
        self.prompts.keep_ready(outputs, &mut self.outbox);
    }

    fn timeline(&mut self, track: Track) -> Option<&mut Timeline> {
        match track {
            Track::Inbound => self.inbound.as_mut(),
            Track::Outbound => self.outbound.as_mut(),
        }
    }

    fn process_audio(&mut self, track: Track) {
        while let Some(frame) = self.timeline(track).and_then(Timeline::pop) {
            self.stream_frame(track, &frame);
            match &mut self.stage {
                _ if self.suspended || track == Track::Outbound => {}
                Stage::Gathering(gathering) => gathering.process_audio(&frame, &mut self.outbox),
                Stage::Recording(message) => {
                    message.process_audio(if self.recordings_paused { &SILENCE } else { &frame })
                }
                _ => {}
            }
        }
    }

    fn press(&mut self, digit: char) {
        self.idle_documents = 0;
        match &self.stage {
            Stage::Gathering(_) => self.gather_key(digit),
            Stage::InConference(participant) if participant.leaves_on(digit) => {
                self.finish_conference(DialStatus::Completed)
            }
            Stage::Recording(message) if message.ends_with(digit) => {
                self.finish_record(&digit.to_string())
            }
            Stage::Streaming(job) if !self.recordings_paused => {
                if let Some(session) = self.sessions.get_mut(job) {
                    session.send_digit(digit);
                }
            }
            Stage::Fetching(_) if self.typed_ahead.len() < TYPED_AHEAD_MAX => {
                self.typed_ahead.push_back(digit)
            }
            _ => {}
        }
    }

    fn take_report(&mut self, job: JobId, report: Report) {
        let awaited = match &self.stage {
            Stage::Fetching(awaited) => *awaited == job,
            Stage::Gathering(gathering) => gathering.awaits(job),
            _ => false,
        };
        match report {
            report if self.sessions.contains_key(&job) => self.take_stream_report(job, report),
            Report::Document { .. } | Report::Sound(_) if awaited && self.awaits_callback() => {
                self.accept_callback()
            }
            report if self.awaits_wait_sound(job) => self.take_wait_sound(report),
            report if self.awaits_music(job) => self.store_music(report),
            report if self.lookup_job == Some(job) => self.finish_lookup(report),
            Report::Document { url, xml } if awaited => self.run(xml, Some(&url)),
            Report::Sound(sound) if awaited => self.begin_audio_reply(sound),
            Report::Cookies(cookies) => self.keep_cookies(cookies),
            Report::Transcript(text) if awaited => self.finish_gather(text.trim(), None),
            Report::Failed(fault) if awaited => self.fail(fault),
            Report::Sound(sound) => self.prompts.store(job, Ok(sound)),
            Report::Failed(fault) if self.prompts.awaits(job) => self.fail_prompt(job, fault),
            Report::Failed(fault) => self.note(fault),
            _ => {}
        }
    }
}
