//! The loop that owns the calls: next event → apply → execute commands → reset the timer.
//!
//! One task owns one [`Pop`]; nothing else mutates it and nothing inside a turn waits. Priorities are
//! numbered in [`Signaling::next`]. A turn executes at most [`COMMANDS_PER_TURN`] commands, so a burst of
//! them cannot keep events from being read. What a message means is left to `pop_core::pop`, and packets to
//! `media`.

mod checkup;
mod execute;
mod floating;
mod gate;
mod links;
mod notice;
mod overload;
mod phones;
mod refusals;
mod sip;
mod status;
mod tcp;
mod udp;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
pub use floating::FloatingSockets;
pub use phones::PhoneSockets;
use pop_core::pop::{CallStream, Pop};
use pop_media::media::MediaEvent;
use pop_sip::sip::Flow;
use proto::id::{CallId, Epoch, PopId};
use proto::overlay::PathId;
use proto::time::Instant;
pub use status::{FiguresReader, Inspection, Status, StatusRequest};
pub use tcp::Tcp;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Sleep;
pub use udp::Udp;

use crate::clock::{Clock, unix_ms};
use crate::drops::Drops;
use crate::link::stream::Outbox;
use crate::sip_tls::{Progress, SipTls};
use crate::{cdr, control, link, log, media, resolve, telemetry};

/// Up to this many commands are executed before other events get their turn.
const COMMANDS_PER_TURN: usize = 4_096;
/// When the media thread was behind, its order is given again after this.
const MEDIA_RETRY: Duration = Duration::from_millis(2);

const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The loop runs twenty times a second at least; a delay this long means that the process was paused, and
/// that its lease is over. No control node fences a POP sooner.
const PAUSE_THRESHOLD: Duration = proto::time::HEARTBEAT_LEASE;
/// The process ends with this code when a media thread hangs: its standbys take the calls, and a
/// supervisor starts it again.
const MEDIA_HUNG: i32 = 3;
/// A control node that receives this POP's heartbeats responds within this.
const MUTE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A SIP socket has something.
#[derive(Debug)]
pub enum SipEvent {
    Message {
        flow: Flow,
        bytes: Bytes,
    },
    /// A peer connected over TCP.
    Accepted {
        /// The flow has no connection number yet.
        flow: Flow,
        socket: tokio::net::TcpStream,
    },
    /// A TLS connection came a step further.
    Tls {
        /// The flow has its connection number.
        flow: Flow,
        progress: Progress,
    },
    /// A TCP connection ended, or could not be opened.
    Closed {
        /// The flow has its connection number.
        flow: Flow,
    },
}

pub struct Inputs {
    /// Fires on SIGTERM or SIGINT, with the time that calls get to move.
    pub stop: oneshot::Receiver<Duration>,
    pub control: mpsc::Receiver<control::Event>,
    pub link: mpsc::Receiver<link::Event>,
    pub unseen: watch::Receiver<BTreeSet<PopId>>,
    pub media: mpsc::Receiver<MediaEvent>,
    pub resolved: mpsc::Receiver<resolve::Answer>,
    pub copied: mpsc::Receiver<Vec<CallId>>,
    pub status: mpsc::Receiver<StatusRequest>,
    pub sip: mpsc::Receiver<SipEvent>,
}

pub struct Outputs {
    pub udp: Udp,
    pub tcp: Tcp,
    pub phones: PhoneSockets,
    pub floating: FloatingSockets,
    pub tls: SipTls,
    pub media: media::Handle,
    /// The loop needs the links to close them all.
    pub links: link::Links,
    pub resolver: resolve::Resolver,
    pub callers: Arc<crate::callers::Callers>,
    pub cdr: cdr::Writer,
    pub copies: cdr::Copies,
    pub control: Arc<control::Shared>,
    pub gauges: Arc<crate::signs::Gauges>,
    pub drops: Drops,
}

/// The delay before changes reach the heartbeats, and the interval of the media watchdog.
const PUBLISH_DELAY: Duration = Duration::from_millis(50);

enum Event {
    Stop(Duration),
    Timer,
    Control(control::Event),
    Link(link::Event),
    Unseen,
    Media(MediaEvent),
    Resolved(resolve::Answer),
    Copied(Vec<CallId>),
    Status(StatusRequest),
    Sip(SipEvent),
    Phone(SipEvent),
    Leisure,
    /// Nothing else waits, so the events of the control plane need not.
    EndOfBreak,
}

pub struct Signaling {
    pop: Pop,
    clock: Clock,
    inputs: Inputs,
    outputs: Outputs,
    /// The connections of a POP are kept by path, and no entry is without one.
    links: BTreeMap<PopId, BTreeMap<PathId, (quinn::Connection, link::Instance)>>,
    /// The process last linked with, for each POP.
    processes: BTreeMap<PopId, link::Instance>,
    /// The POPs that were reported to the core as having no link.
    missing: BTreeSet<PopId>,
    streams: BTreeMap<CallStream, Outbox>,
    /// The media thread had no room for these orders; no command is executed before them.
    held: VecDeque<media::Order>,
    /// Commands were left for the next turn.
    more: bool,
    /// When the next changes are published to the heartbeats.
    publish: Option<Instant>,
    /// Set after this process was paused: it sends nothing until it knows whether it still owns its
    /// calls.
    muted: Option<Instant>,
    /// Until then, or until a fenced POP has registered again, SIP waits. New calls would be refused meanwhile.
    registering: Option<Instant>,
    media_watch: media::Watch,
    media_stalls: u64,
    refusals: refusals::RefusalLog,
    sheds: bool,
    control_share: view::ControlShare,
    last_checkup: checkup::LastCheckup,
}

impl Signaling {
    /// Builds the loop around a POP that has its view already, if there is one.
    pub fn new(pop: Pop, clock: Clock, inputs: Inputs, outputs: Outputs) -> Self {
        Self {
            pop,
            clock,
            inputs,
            outputs,
            links: BTreeMap::new(),
            processes: BTreeMap::new(),
            missing: BTreeSet::new(),
            streams: BTreeMap::new(),
            held: VecDeque::new(),
            more: false,
            publish: None,
            muted: None,
            registering: None,
            media_watch: media::Watch::default(),
            media_stalls: 0,
            refusals: refusals::RefusalLog::default(),
            sheds: false,
            control_share: view::ControlShare::default(),
            last_checkup: checkup::LastCheckup::default(),
        }
    }

    /// Runs until told to stop and all calls have moved, ended or been left to their standbys.
    pub async fn run(mut self) {
        tracing::info!(pop = %self.pop.id(), "running");
        // An alert sees no increase in a counter that begins at 1.
        telemetry::MEDIA_STALLS.total(0);
        self.pop.expect_record_copies();
        self.pop.set_caller_settings(self.outputs.callers.settings());
        self.outputs.udp.follow_trunks(self.pop.view());
        self.outputs.cdr.outbox().follow(self.pop.view());
        self.follow_members(self.clock.now());
        // One timer serves all turns, because most do not move it.
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            let due = self.wake();
            if let Some(due) = due.map(Into::into).filter(|due| *due != timer.deadline()) {
                timer.as_mut().reset(due);
            }
            let event = self.next(timer.as_mut(), due.is_some()).await;
            self.detect_pause(due);
            let control_began = matches!(event, Event::Control(_)).then(|| self.clock.now());
            self.apply(event);
            if self.muted.is_none() {
                self.execute();
            }
            if let Some(began) = control_began {
                let has_backlog = !self.inputs.control.is_empty();
                self.control_share.note_event(began, self.clock.now(), has_backlog);
            }
            self.publish();
            if self.pop.is_stopped() {
                return;
            }
        }
    }

    /// The loop should have run at `due`. If it did not for long, because the process or its machine
    /// was paused, other POPs may have taken its calls over: it must send nothing to their peers until
    /// it knows.
    fn detect_pause(&mut self, due: Option<std::time::Instant>) {
        let late = due.map_or(Duration::ZERO, |due| due.elapsed());
        if late > PAUSE_THRESHOLD {
            tracing::warn!(
                ?late,
                "this process was paused: holding traffic while it checks whether it was fenced"
            );
            let now = self.clock.now();
            self.muted = Some(now + MUTE_TIMEOUT);
            self.pop.handle_pause(now.before(late), now);
        }
    }

    /// Waits for the next event, most urgent first. SIP is last: it is the one source that anybody
    /// can flood.
    async fn next(&mut self, timer: Pin<&mut Sleep>, is_timer_set: bool) -> Event {
        let stopping = self.pop.is_stopping();
        let may_send = self.muted.is_none();
        let takes_sip = may_send && self.registering.is_none_or(|until| until <= self.clock.now());
        let idle_at = self.pop.poll_idle().map(|at| self.clock.deadline(at));
        let is_on_break = self.control_share.is_on_break(self.clock.now());
        let inputs = &mut self.inputs;
        tokio::select! {
            biased;
            // Priority 1 is the end.
            limit = &mut inputs.stop, if !stopping => Event::Stop(limit.unwrap_or_default()),
            // Priority 2 is timers: late ones make everything later.
            () = timer, if is_timer_set => Event::Timer,
            // Priority 3 is routes and epochs, which come before the calls that need them. A burst of
            // them takes breaks.
            Some(event) = inputs.control.recv(), if !is_on_break => Event::Control(event),
            // Priority 4 is calls of other POPs, which are already admitted there.
            Some(event) = inputs.link.recv(), if may_send => Event::Link(event),
            Ok(()) = inputs.unseen.changed(), if may_send => Event::Unseen,
            // Priority 5 is media events, and DNS results that calls wait for.
            Some(event) = inputs.media.recv(), if may_send => Event::Media(event),
            Some(answer) = inputs.resolved.recv(), if may_send => Event::Resolved(answer),
            Some(calls) = inputs.copied.recv(), if may_send => Event::Copied(calls),
            // Priority 6 is people.
            Some(request) = inputs.status.recv() => Event::Status(request),
            // Priority 7 is carriers, and whoever else sends to our SIP ports.
            Some(event) = inputs.sip.recv(), if takes_sip => Event::Sip(event),
            // Priority 8 is phones, whose ports are open to all.
            Some(event) = self.outputs.phones.events.recv(), if takes_sip => Event::Phone(event),
            // New calls that had to wait come last.
            () = overload::wait_for_idle(idle_at), if may_send => Event::Leisure,
            () = tokio::task::yield_now(), if is_on_break => Event::EndOfBreak,
        }
    }

    fn wake(&self) -> Option<std::time::Instant> {
        if let Some(until) = self.muted {
            return Some(
                self.clock
                    .deadline(proto::time::earlier(Some(until), self.publish).unwrap_or(until)),
            );
        }
        if self.more {
            return Some(std::time::Instant::now());
        }
        let retry = (!self.held.is_empty()).then(|| self.clock.now() + MEDIA_RETRY);
        let core = proto::time::earlier(self.pop.poll_timeout(), self.outputs.floating.deadline());
        proto::time::earlier(proto::time::earlier(core, self.publish), retry)
            .map(|at| self.clock.deadline(at))
    }

    fn apply(&mut self, event: Event) {
        let now = self.clock.now();
        self.pop.set_wall_clock(unix_ms(), now);
        match event {
            Event::Stop(limit) => {
                tracing::info!(?limit, "stopping; a second signal ends the process at once");
                self.pop.stop(limit, now);
            }
            Event::Timer => {
                if self.muted.is_some_and(|until| until <= now) {
                    // No control node responded, and calls must never wait for one.
                    self.muted = None;
                }
            }
            Event::Control(event) => self.control(event, now),
            Event::Link(event) => self.link(event, now),
            Event::Unseen => {
                let unseen = self.inputs.unseen.borrow().clone();
                self.pop.handle_unseen(&unseen, now);
                self.prepare_connections();
            }
            Event::Media(event) => self.pop.handle_media_event(event, now),
            Event::Resolved(answer) => {
                self.pop.handle_resolved(answer.number, answer.result, now);
            }
            Event::Status(request) => self.answer_status(request, now),
            Event::EndOfBreak => self.control_share.end_break(),
            Event::Leisure => self.pop.handle_idle(now),
            Event::Copied(calls) => self.pop.handle_records_copied(&calls, now),
            Event::Sip(event) => self.take_batch(event, now),
            Event::Phone(event) => self.phone(event, now),
        }
        // Timers run also after other events: under load the timer alone could come late.
        let may_send = self.muted.is_none();
        if may_send {
            self.open_floating(now);
        }
        if may_send && self.pop.poll_timeout().is_some_and(|at| at <= now) {
            self.pop.handle_timeout(now);
        }
    }

    fn prepare_connections(&mut self) {
        for flow in self.pop.flows_to_prepare() {
            self.send_sip(flow, Bytes::new());
        }
    }

    fn control(&mut self, event: control::Event, now: Instant) {
        match event {
            control::Event::Registered(epoch) => {
                self.registering = None;
                self.pop.set_epoch(epoch, now);
            }
            control::Event::Revoked(is_revoked) => self.pop.set_revoked(is_revoked, now),
            control::Event::Fenced => {
                self.pop.fence(now);
                self.outputs.links.fence();
            }
            control::Event::Lost => {
                self.muted = None;
                self.registering = Some(now + REGISTRATION_TIMEOUT);
                let calls = self.pop.active_calls();
                self.pop.retire(now);
                let kept = self.pop.active_calls();
                let calls = calls.saturating_sub(kept);
                tracing::warn!(calls, kept, "released the calls that failed over to other POPs");
            }
            control::Event::Yielded => self.pop.retire(now),
            control::Event::Lease(until) => {
                let until = self.clock.instant(until);
                // A lease that was given before the pause is no longer valid.
                if until > now {
                    self.muted = None;
                }
                self.pop.handle_lease(until, now);
            }
            control::Event::Snapshot(view) => {
                let old = self.pop.restore_view(*view, now);
                // A million numbers take their time to go.
                drop(tokio::task::spawn_blocking(move || drop(old)));
                self.outputs.udp.follow_trunks(self.pop.view());
                self.outputs.cdr.outbox().follow(self.pop.view());
                self.outputs.tls.trunks_changed_at = Some(self.pop.view().revision());
                self.follow_members(now);
            }
            control::Event::CapGrants(grants) => self.pop.handle_cap_grants(grants),
            control::Event::View(update) => self.update_view(update, now),
        }
    }

    /// Updates what heartbeats report.
    fn publish(&mut self) {
        let now = self.clock.now();
        if now < *self.publish.get_or_insert(now + PUBLISH_DELAY) {
            return;
        }
        self.watch_load(now);
        self.publish = Some(now + PUBLISH_DELAY);
        mesh_host::notify::report_alive();
        self.watch_media(now);
        self.close_unregistered(now);
        if let Some(report) = self.pop.poll_cap_report(now) {
            self.outputs.control.cap_report.send_replace(report);
        }
        if let Some(calls) = self.pop.poll_emergency_calls() {
            self.outputs.callers.save_emergency_calls(calls);
        }
        if self.refusals.poll(&self.pop, now) {
            self.pop.expire_history(now);
        }
        let calls = u32::try_from(self.pop.active_calls()).unwrap_or(u32::MAX);
        self.check_up(calls, now);
        self.outputs.control.calls.store(calls, Ordering::Relaxed);
        self.outputs.control.revision.store(self.pop.view().revision().0, Ordering::Relaxed);
    }

    fn watch_media(&mut self, now: Instant) {
        match self.media_watch.check(self.outputs.media.turns(), now) {
            None => {}
            Some(media::Finding::Stalled(thread)) => {
                self.media_stalls += 1;
                telemetry::MEDIA_STALLS.total(self.media_stalls);
                tracing::warn!(thread, "a media thread is stalled");
            }
            Some(media::Finding::Hung(thread)) => {
                let why =
                    format!("media thread {thread} hangs: its calls will fail over to other POPs");
                log::exit(&why, MEDIA_HUNG);
            }
        }
    }
}

/// Returns the epoch a view gives a POP; 0 if it does not name it.
pub fn epoch_in(view: &pop_core::view::View, own: &PopId) -> Epoch {
    Epoch(view.pop(own).map_or(0, |pop| pop.epoch))
}
