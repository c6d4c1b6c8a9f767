//! The loop that owns the programs and their sound: next event → apply → execute commands → reset the
//! timer. Nothing inside a turn waits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use app_core::job::Job;
use app_core::menu::prompts::file_urls;
use app_core::node::{Command, Counters, Node, PROGRAM_ENDED, PendingRecording, Request, Summary};
use pop_core::pop::{CallStream, LinkState, StreamEvent};
use pop_core::view::View;
use pop_shell::clock::{Clock, unix_ms};
use pop_shell::control;
use pop_shell::drops::{Drops, Reason};
use pop_shell::link;
use pop_shell::link::stream::Outbox;
use pop_shell::media::{MediaQueues, Order};
use proto::control::App;
use proto::id::PopId;
use proto::overlay::PathId;
use proto::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

use super::centre::{Centres, concerns_centres};
use super::events::Events;
use super::http::{self, Response};
use super::jobs::{Access, JobReport, Jobs, MenuSounds};
use super::outcomes::Outcomes;
use super::recording::Spool;
use super::speech_regions::{SpeechRegions, concerns_domains, regions_of};
use super::stores::Stores;

/// What other tasks send to the driver loop.
pub(super) enum DriverInput {
    Request(Request, oneshot::Sender<Response>),
    Status(oneshot::Sender<Status>),
    FindApp(String, oneshot::Sender<Option<Arc<Access>>>),
    Stored(Box<PendingRecording>, Result<u32, String>),
}

pub(super) struct Status {
    /// The view's revision, or `None` before the first view.
    pub(super) revision: Option<u64>,
    pub(super) links: Vec<PopId>,
    pub(super) programs: Vec<Summary>,
    pub(super) rooms: usize,
    pub(super) counters: Counters,
    /// Tickets that no router has, by tenant.
    pub(super) unrouted: BTreeMap<String, usize>,
}

pub(super) struct Inputs {
    pub(super) stop: oneshot::Receiver<Duration>,
    pub(super) control: mpsc::Receiver<control::Event>,
    pub(super) link: mpsc::Receiver<link::Event>,
    pub(super) unseen: watch::Receiver<BTreeSet<PopId>>,
    pub(super) reports: mpsc::Receiver<JobReport>,
    pub(super) driver_inputs: mpsc::Receiver<DriverInput>,
}

pub(super) struct Outputs {
    pub(super) links: link::Links,
    pub(super) jobs: Jobs,
    pub(super) spool: Spool,
    pub(super) stores: Stores,
    pub(super) events: Events,
    pub(super) control: Arc<control::Shared>,
    pub(super) drops: Drops,
    pub(super) speech: SpeechRegions,
    pub(super) desks: pop_shell::facts::Desks,
}

/// The peer process last linked with, and the `stable_id` of its connection on each path.
#[derive(Default)]
struct Peer {
    instance: link::Instance,
    paths: BTreeMap<PathId, usize>,
}

pub(super) struct Driver {
    node: Node,
    clock: Clock,
    media: MediaQueues,
    centres: Centres,
    inputs: Inputs,
    outputs: Outputs,
    peers: BTreeMap<PopId, Peer>,
    streams: BTreeMap<CallStream, Outbox>,
    /// Requests of the calls API that wait for other nodes.
    requests: BTreeMap<u64, oneshot::Sender<Response>>,
    last_request: u64,
    /// Jobs that connect to nothing use this.
    no_access: Arc<Access>,
    outcomes: Outcomes,
}

impl Driver {
    pub(super) fn new(
        node: Node,
        clock: Clock,
        media: MediaQueues,
        centres: Centres,
        inputs: Inputs,
        outputs: Outputs,
    ) -> Self {
        let (peers, streams, requests) = Default::default();
        let no_access = Arc::default();
        Self {
            node,
            clock,
            media,
            centres,
            inputs,
            outputs,
            peers,
            streams,
            requests,
            last_request: 0,
            no_access,
            outcomes: Outcomes::default(),
        }
    }

    /// Runs until it is told to stop.
    pub(super) async fn run(mut self) -> Outputs {
        self.follow_apps();
        let mut timer = Box::pin(tokio::time::sleep(Duration::ZERO));
        loop {
            mesh_host::notify::report_alive();
            self.finish_turn(self.clock.now());
            let due = self.clock.deadline(self.node.poll_timeout()).into();
            if timer.deadline() != due {
                timer.as_mut().reset(due);
            }
            // The choice is not biased: frames that are due are made after every event, and no source may
            // starve.
            tokio::select! {
                _ = &mut self.inputs.stop => break,
                () = &mut timer => {}
                () = self.media.wait() => self.take_datagrams(self.clock.now()),
                Some(event) = self.inputs.control.recv() => self.follow_control(event),
                Some(event) = self.inputs.link.recv() => self.follow_link(event, self.clock.now()),
                Ok(()) = self.inputs.unseen.changed() => {
                    let unseen = self.inputs.unseen.borrow().clone();
                    self.node.handle_unseen(unseen, self.clock.now());
                }
                Some(JobReport { program, job, report }) = self.inputs.reports.recv() => {
                    self.outcomes.note_report(program, job, &report);
                    self.node.handle_report(program, job, report, self.clock.now());
                }
                Some(input) = self.centres.recv() => {
                    self.centres.handle(input, &mut self.node, &self.outputs.events, self.clock.now());
                }
                Some(driver_input) = self.inputs.driver_inputs.recv() => self.handle_input(driver_input, self.clock.now()),
            }
        }
        self.node.stop();
        self.finish_turn(self.clock.now());
        self.outputs
    }

    fn finish_turn(&mut self, now: Instant) {
        if self.node.poll_timeout() <= now {
            self.node.set_wall_clock(unix_ms(), now);
            self.node.handle_timeout(now);
            let control_state = &self.outputs.control;
            control_state.calls.store(self.node.count_calls() as u32, Ordering::Relaxed);
            control_state.revision.store(self.node.view().revision().0, Ordering::Relaxed);
        }
        while let Some(command) = self.node.poll_command() {
            self.execute(command, now);
        }
    }

    fn take_datagrams(&mut self, now: Instant) {
        self.media.deliver(self.node.media_mut(), now);
        self.node.handle_media(now);
    }

    fn follow_apps(&mut self) {
        let view = self.node.view();
        self.outputs.events.follow(view);
        self.outputs.speech.follow(view);
        self.outputs.desks.follow(view);
        // Before the first view, all saved files would look unused.
        if view.cluster_id().is_empty() {
            return;
        }
        let sounds = |app: &App| {
            let urls = file_urls(app.menu.as_ref()?);
            (!urls.is_empty()).then(|| MenuSounds { access: access_of(app, view), urls })
        };
        self.outputs.jobs.follow_menus(view.apps().filter_map(sounds).collect());
    }

    fn follow_control(&mut self, event: control::Event) {
        match event {
            control::Event::Registered(epoch) => self.node.set_epoch(epoch),
            control::Event::Fenced => self.outputs.links.fence(),
            control::Event::Snapshot(view) => {
                let old = std::mem::replace(self.node.view_mut(), *view);
                self.centres.publish(self.node.view());
                self.follow_apps();
                // A million numbers take their time to go.
                drop(tokio::task::spawn_blocking(move || drop(old)));
            }
            control::Event::View(update) => {
                let is_for_centres = concerns_centres(&update);
                let is_for_apps =
                    pop_shell::outbox::concerns_apps(&update) || concerns_domains(&update);
                let is_for_copies = pop_shell::outbox::copies::concerns_nodes(&update);
                if let Err(gap) = self.node.view_mut().apply(update) {
                    tracing::error!(%gap, "cannot apply a validated update to the configuration cache");
                }
                if is_for_apps {
                    self.follow_apps();
                } else if is_for_copies {
                    self.outputs.events.copies().follow(self.node.view());
                }
                if is_for_centres {
                    self.centres.publish(self.node.view());
                }
            }
            control::Event::Revoked(is_revoked) => {
                self.node.set_revoked(is_revoked, self.clock.now());
            }
            // Owners decide by themselves which node they listen to.
            control::Event::Lost
            | control::Event::Yielded
            | control::Event::Lease(_)
            | control::Event::CapGrants(_) => {}
        }
    }

    fn follow_link(&mut self, event: link::Event, now: Instant) {
        match event {
            // The news is late: the connection was replaced already.
            link::Event::Up { connection, .. } if connection.close_reason().is_some() => {}
            link::Event::Up { peer, path, connection, instance } => {
                if self.peers.get(&peer).is_some_and(|known| known.instance != instance) {
                    self.forget_process(&peer, now);
                }
                self.outputs.events.copies().receive(peer.clone(), instance, connection.clone());
                let known = self.peers.entry(peer.clone()).or_default();
                known.instance = instance;
                known.paths.insert(path, connection.stable_id());
                self.media.apply_order(
                    Order::LinkUp(peer.clone(), path, connection),
                    self.node.media_mut(),
                );
                self.node.handle_link(peer, LinkState::Up, now);
            }
            link::Event::Down { peer, path, connection } => {
                // A newer connection may be up already.
                let known = self
                    .peers
                    .get_mut(&peer)
                    .filter(|known| known.paths.get(&path) == Some(&connection));
                let Some(known) = known else { return };
                known.paths.remove(&path);
                self.media.apply_order(Order::LinkDown(peer.clone(), path), self.node.media_mut());
                if known.paths.is_empty() {
                    self.node.handle_link(peer, LinkState::Down, now);
                }
            }
            link::Event::Accepted { stream, outbox } => drop(self.streams.insert(stream, outbox)),
            link::Event::Call { stream, event } => {
                if matches!(event, StreamEvent::Closed | StreamEvent::Failed) {
                    self.streams.remove(&stream);
                }
                self.node.handle_stream(stream, event, now);
            }
        }
    }

    fn forget_process(&mut self, peer: &PopId, now: Instant) {
        for path in self.peers.remove(peer).unwrap_or_default().paths.into_keys() {
            self.media.apply_order(Order::LinkDown(peer.clone(), path), self.node.media_mut());
        }
        self.media.apply_order(Order::Restarted(peer.clone()), self.node.media_mut());
        self.node.handle_link(peer.clone(), LinkState::Down, now);
    }

    fn handle_input(&mut self, driver_input: DriverInput, now: Instant) {
        match driver_input {
            DriverInput::Request(request, answer) => {
                self.last_request += 1;
                self.requests.insert(self.last_request, answer);
                self.node.handle_request(self.last_request, &request, now);
            }
            DriverInput::Stored(awaited, stored) => {
                if let Err(why) = &stored {
                    self.outcomes.note_late_recording(why);
                }
                self.node.handle_stored(&awaited, stored, now);
            }
            DriverInput::FindApp(app, answer) => {
                let view = self.node.view();
                let _ = answer.send(view.app(&app).map(|app| access_of(app, view)));
            }
            DriverInput::Status(answer) => {
                let view = self.node.view();
                let linked = self.peers.iter().filter(|(_, known)| !known.paths.is_empty());
                let _ = answer.send(Status {
                    revision: (!view.cluster_id().is_empty()).then_some(view.revision().0),
                    links: linked.map(|(peer, _)| peer.clone()).collect(),
                    programs: self.node.programs(),
                    rooms: self.node.count_rooms(),
                    counters: self.node.counters().clone(),
                    unrouted: self.node.count_unrouted_tickets(),
                });
            }
        }
    }

    fn observe(&mut self, command: &Command) {
        match command {
            Command::Job { program, app, id, job } => {
                if let Job::Fetch(request) = &**job {
                    self.outcomes.note_fetch(*program, *id, &app.app_id, request);
                }
            }
            Command::Event { kind: PROGRAM_ENDED, data, .. } => self.outcomes.note_end(data),
            Command::Fault { call, app, fault } => self.outcomes.note_fault(app, *call, fault),
            _ => {}
        }
    }

    fn execute(&mut self, command: Command, now: Instant) {
        self.observe(&command);
        let outputs = &mut self.outputs;
        match command {
            Command::Datagram { peer, path, bytes } => self.media.send(peer, path, bytes),
            Command::OpenStream(stream) => {
                drop(self.streams.insert(stream.clone(), outputs.links.open(stream)))
            }
            Command::Send(stream, message) => {
                if self.streams.get(&stream).is_some_and(|outbox| !outbox.send(message)) {
                    outputs.drops.count(Reason::CallStreamFull);
                    self.follow_link(link::Event::Call { stream, event: StreamEvent::Failed }, now);
                }
            }
            Command::CloseStream(stream) => drop(self.streams.remove(&stream)),
            Command::Job { program, app, id, job } => match *job {
                job @ (Job::Send(_) | Job::Release(_)) => {
                    outputs.jobs.start(program, &self.no_access, id, job)
                }
                job => outputs.jobs.start(program, &access_of(&app, self.node.view()), id, job),
            },
            Command::Forget { program } => outputs.jobs.forget(program),
            Command::Record(piece) => outputs.spool.write(*piece),
            Command::AwaitRecording(awaited) => outputs.stores.wait_for(awaited),
            Command::Fetch { request, wanted } => {
                if let Some(answer) = self.requests.remove(&request) {
                    outputs.stores.fetch(wanted, answer);
                }
            }
            Command::ListCaller { request, token, number, list } => {
                let Some(answer) = self.requests.remove(&request) else { return };
                let control = outputs.control.clone();
                tokio::spawn(async move {
                    let reply = crate::writes::list_caller(&control, token, &number, list).await;
                    let _ = answer.send(http::reply(&reply));
                });
            }
            Command::RevokeUser { request, token: app_token, user, issued_before_s } => {
                let Some(answer) = self.requests.remove(&request) else { return };
                let control = outputs.control.clone();
                let wanted =
                    proto::control::RevokeUserForAppRequest { app_token, user, issued_before_s };
                tokio::spawn(async move {
                    let reply = crate::writes::revoke_user(&control, wanted).await;
                    let _ = answer.send(http::reply(&reply));
                });
            }
            Command::Erase { request, token, number } => {
                let Some(answer) = self.requests.remove(&request) else { return };
                let members = self.node.view().members().map(|(id, _)| id.to_string()).collect();
                let control = outputs.control.clone();
                tokio::spawn(async move {
                    let reply = crate::erasure::run(&control, members, &token, &number).await;
                    let _ = answer.send(http::reply(&reply));
                });
            }
            Command::Reply { request, reply } => {
                if let Some(answer) = self.requests.remove(&request) {
                    let _ = answer.send(http::reply(&reply));
                }
            }
            Command::Centre(command) => self.centres.execute(command, &mut self.node),
            Command::Event { kind, id, data } => outputs.events.send(kind, id, &data),
            Command::Fault { call, app, fault } => {
                tracing::warn!(%call, app, "a program failed: {fault}")
            }
        }
    }
}

fn access_of(app: &App, view: &View) -> Arc<Access> {
    let App { tenant, secrets, reach, .. } = app;
    Arc::new(Access {
        app: app.app_id.clone(),
        tenant: tenant.clone(),
        secrets: secrets.clone(),
        reach: reach.clone(),
        urls: app.urls(),
        regions: regions_of(app, view).to_vec(),
    })
}
