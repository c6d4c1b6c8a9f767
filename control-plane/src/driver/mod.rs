//! Owns the replica and its disk: one thread, one loop, nothing awaited inside a turn.
//!
//! A turn takes what waits (at most `BATCH`), then executes all the replica's commands in order.
//! Writes are synced on this thread: a disk that hangs stops this node's heartbeats too, and the
//! others elect a leader that can write. What arrives meanwhile shares the next sync.
//!
//! The clock is served first, then peers, then the API.

#[cfg(test)]
pub(crate) mod alone;
mod answers;
mod clock;
mod handle;
mod snapshots;
mod stall;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use answers::{Answer, Answers, Delivery};
use bytes::Bytes;
use clock::Clocks;
use control_core::replica::{
    HaltReason, Persist, Position, ProposeError, ReadError, Replica, ReplicaCommand, Role,
    TransferError,
};
use handle::Shared;
pub(crate) use handle::header;
pub use handle::{Driver, LeaderTerm, Progress, Stopped};
use proto::control::{ClusterMember, ResponseHeader};
use proto::id::NodeId;
use proto::raft::{Command, Outcome, RecordPops};
use snapshots::Snapshots;
use stall::WriteTimer;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::clock::wall_ms;
use crate::hub::Hub;
use crate::pace::Pace;
use crate::peer::{Outboxes, PeerMessage};
use crate::snapshot::inbox::Arrival;
use crate::telemetry::{self, PeerDrop};
use crate::wal::spool::Spool;
use crate::wal::{Wal, WalError};

/// The inputs of one turn share one sync.
const BATCH: usize = 256;
/// When more inputs wait, the API answers RESOURCE_EXHAUSTED.
const API_QUEUE: usize = 1_024;
/// When more peer messages wait, the peer's stream waits.
const PEER_QUEUE: usize = 256;
const GAUGES_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum DriverError {
    /// The replica must not go on.
    #[error("this node stopped itself: {0}")]
    Halt(#[from] HaltReason),
    #[error("this node stopped because its disk failed: {0}")]
    Wal(#[from] WalError),
}

#[derive(Debug, Clone, PartialEq)]
pub enum ProposalOutcome {
    /// It was applied; the header describes the state after it.
    Applied(Box<(Outcome, ResponseHeader)>),
    /// A new leader may or may not have it.
    Lost,
    Refused(ProposeError),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFailure {
    /// No majority answered in time.
    Lost,
    Refused(ReadError),
}

type Query = Box<dyn FnOnce(&Replica) -> Delivery + Send>;

/// A callback that runs once the state holds everything acknowledged earlier, or gets the reason why it
/// cannot.
type Reader = Box<dyn FnOnce(Result<&Replica, ReadFailure>) -> Delivery + Send>;

enum ApiInput {
    Propose(Box<Command>, oneshot::Sender<ProposalOutcome>),
    /// Tables are to stand here on disk, soon.
    CatchUp(u64),
    Query(Query),
    Read(Reader),
    RecordPops(RecordPops),
    Transfer(Option<NodeId>, oneshot::Sender<Result<NodeId, TransferError>>),
}

enum PeerInput {
    /// A node's wall clock.
    Clock(NodeId, u64),
    /// Its process has ended.
    Gone(NodeId),
    /// A node that joins learns the members.
    Introduce(Vec<ClusterMember>),
    /// The node knows these feature levels.
    Levels(NodeId, (u32, u32)),
    /// The end of a node's log, for the read round with this number.
    LogEnd(NodeId, u64, Position),
    /// A raft message came from the sender that the certificate names.
    Message(NodeId, Bytes),
    /// The data directory id with which another node first connected.
    Remember(NodeId, String),
    /// The node sent a whole snapshot.
    Snapshot(NodeId, Box<Arrival>),
    /// It got more of the tables that go to it.
    SnapshotProgress(NodeId),
    /// Tables are ready to go, or not.
    SnapshotTaken(Result<Spool, WalError>),
    /// The connection to it broke.
    Unreachable(NodeId),
}

pub struct Parts {
    pub replica: Replica,
    pub wal: Wal,
    pub hub: Arc<Hub>,
    pub outboxes: Outboxes,
    pub pace: Pace,
    /// The members until the state knows them.
    pub founders: Vec<ClusterMember>,
    /// The feature levels that this node may use.
    pub levels: (u32, u32),
}

/// All current and former members.
pub type Members = Arc<Vec<ClusterMember>>;

/// Returns the members. A restored cluster has no member records, and its configuration may still list lost
/// nodes, so until the state has the records only current voters and learners are taken from the
/// configuration.
pub(crate) fn members(replica: &Replica, founders: &[ClusterMember]) -> Members {
    let known: Vec<ClusterMember> = replica.state().members().collect();
    if !known.is_empty() {
        return Arc::new(known);
    }
    let conf = replica.state().conf();
    let is_new = conf.voters.is_empty();
    let current = founders.iter().filter(|member| is_new || conf.contains(member.node_id));
    Arc::new(current.cloned().collect())
}

struct PendingReply {
    reply: oneshot::Sender<ProposalOutcome>,
    since: Instant,
}

struct Loop {
    replica: Replica,
    wal: Wal,
    hub: Arc<Hub>,
    outboxes: Outboxes,
    progress: watch::Sender<Progress>,
    led: watch::Sender<LeaderTerm>,
    proposals: BTreeMap<u64, PendingReply>,
    reads: BTreeMap<u64, Vec<Reader>>,
    /// The readers of this turn share one round.
    new_reads: Vec<Reader>,
    answers: Answers,
    clocks: Clocks,
    pace: Pace,
    founders: Vec<ClusterMember>,
    members: watch::Sender<Members>,
    log_end: Arc<Mutex<Position>>,
    writing: Arc<WriteTimer>,
    snapshots: Snapshots,
    next: u64,
    gauges_at: Instant,
    /// The task that sets the gauges of the inventory.
    counting: Option<JoinHandle<()>>,
    /// When the last applied entry was known to be committed.
    committed_at: Instant,
    leader: Option<NodeId>,
}

/// Starts the thread. It ends after `Driver::stop` or with an error, and sends the result to `ended`.
pub fn start(
    parts: Parts,
    ended: oneshot::Sender<Result<(), DriverError>>,
) -> std::io::Result<Driver> {
    let (api, api_inputs) = mpsc::channel(API_QUEUE);
    let (peer, peer_inputs) = mpsc::channel(PEER_QUEUE);
    let (stop, stopped) = watch::channel(false);
    let (progress, seen) = watch::channel(Progress::of(&parts.replica));
    let (led, led_receiver) = watch::channel((parts.replica.leader(), parts.replica.term()));
    let (stalls, stalled) = watch::channel(false);
    let Parts { replica, wal, hub, outboxes, pace, founders, levels } = parts;
    let tables = wal.tables();
    let health = wal.health();
    let (members, members_receiver) = watch::channel(members(&replica, &founders));
    let log_end = Arc::new(Mutex::new(replica.log_end()));
    let writing = WriteTimer::new();
    tokio::spawn(stall::watch(Arc::downgrade(&writing), pace.clone(), stalls));
    let mut driver = Loop {
        replica,
        wal,
        hub,
        outboxes,
        progress,
        led,
        proposals: BTreeMap::new(),
        reads: BTreeMap::new(),
        new_reads: Vec::new(),
        answers: Answers::start(),
        clocks: Clocks::default(),
        pace,
        founders,
        members,
        log_end: log_end.clone(),
        writing,
        snapshots: Snapshots::new(peer.clone()),
        next: 0,
        gauges_at: Instant::now(),
        counting: None,
        committed_at: Instant::now(),
        leader: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    std::thread::Builder::new().name("driver".into()).spawn(move || {
        let result = runtime.block_on(driver.run(api_inputs, peer_inputs, stopped));
        // The receiver is gone only if the process is exiting.
        let _ = ended.send(result);
    })?;
    Ok(Driver::new(
        api,
        peer,
        stop,
        Shared {
            progress: seen,
            led: led_receiver,
            stalled,
            log_end,
            members: members_receiver,
            levels,
            tables,
            health,
        },
    ))
}

impl Loop {
    async fn run(
        &mut self,
        mut api: mpsc::Receiver<ApiInput>,
        mut peer: mpsc::Receiver<PeerInput>,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(), DriverError> {
        let tick = tokio::time::sleep(self.pace.tick());
        tokio::pin!(tick);
        self.execute()?;
        loop {
            let began;
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break,
                () = tick.as_mut() => {
                    began = Instant::now();
                    self.tick()?;
                    // Schedule the next tick from now, so that ticks missed during a pause of the process do
                    // not trigger an election.
                    tick.as_mut().reset(tokio::time::Instant::now() + self.pace.tick());
                }
                Some(input) = peer.recv() => {
                    began = Instant::now();
                    self.drain_peer_inputs(input, &mut peer)?;
                    // Peers come first, and however busy they are, the API has its turn.
                    if let Ok(input) = api.try_recv() {
                        self.drain_api_inputs(input, &mut api);
                    }
                }
                Some(input) = api.recv() => {
                    began = Instant::now();
                    self.drain_api_inputs(input, &mut api);
                }
            }
            self.execute()?;
            telemetry::turned(began.elapsed());
            self.publish();
        }
        Ok(self.wal.flush()?)
    }

    fn tick(&mut self) -> Result<(), DriverError> {
        self.wal.tick()?;
        let now = Instant::now();
        let wall_ms = self.wall_ms();
        self.replica.handle_tick(wall_ms);
        self.proposals.retain(|_, waiting| !waiting.reply.is_closed());
        if now >= self.gauges_at {
            self.gauges_at = now + GAUGES_EVERY;
            telemetry::replica(&self.replica);
            if self.counting.as_ref().is_none_or(JoinHandle::is_finished) {
                let copy = self.replica.state().copy();
                self.counting = Some(spawn_blocking(move || telemetry::numbers(&copy)));
            }
            self.hub.measure();
            self.expire_snapshots(now);
        }
        self.make_snapshot();
        Ok(())
    }

    fn drain_peer_inputs(
        &mut self,
        first: PeerInput,
        more: &mut mpsc::Receiver<PeerInput>,
    ) -> Result<(), DriverError> {
        let mut next = Some(first);
        let mut left = BATCH;
        while let Some(input) = next {
            match input {
                PeerInput::Clock(node, wall_ms) => {
                    self.clocks.note_time(node, wall_ms, Instant::now());
                }
                PeerInput::Introduce(them) => {
                    self.founders = them;
                    self.members.send_replace(members(&self.replica, &self.founders));
                }
                PeerInput::Levels(node, levels) => self.replica.handle_levels(node, levels),
                PeerInput::Gone(node) => self.replica.handle_peer_gone(node),
                PeerInput::LogEnd(node, round, end) => {
                    self.replica.handle_log_end(node, round, end);
                }
                PeerInput::Message(from, message) => self.peer_message(from, &message),
                PeerInput::Remember(node, incarnation) => {
                    self.wal.remember_incarnation(node, &incarnation)?;
                }
                PeerInput::Snapshot(from, arrival) => self.handle_received_snapshot(from, *arrival),
                PeerInput::SnapshotProgress(to) => self.replica.handle_snapshot_progress(to),
                PeerInput::SnapshotTaken(made) => self.snapshot_made(made),
                PeerInput::Unreachable(node) => self.replica.report_unreachable(node),
            }
            left -= 1;
            next = if left > 0 { more.try_recv().ok() } else { None };
        }
        Ok(())
    }

    fn peer_message(&mut self, from: NodeId, message: &[u8]) {
        if let Err(error) = self.replica.handle_peer(from, message) {
            telemetry::frame_dropped(PeerDrop::Misbehaved);
            tracing::warn!(%from, %error, "rejected a Raft message");
        }
    }

    fn drain_api_inputs(&mut self, first: ApiInput, more: &mut mpsc::Receiver<ApiInput>) {
        let wall_ms = self.wall_ms();
        let mut next = Some(first);
        let mut left = BATCH;
        while let Some(input) = next {
            match input {
                ApiInput::Propose(command, reply) => self.propose(*command, reply, wall_ms),
                ApiInput::CatchUp(index) => self.wal.catch_up(index),
                ApiInput::Query(query) => {
                    let delivery = query(&self.replica);
                    self.answers.push(Answer::Other(delivery));
                }
                ApiInput::Read(reply) => self.new_reads.push(reply),
                ApiInput::RecordPops(record) => self.replica.propose_pops(record),
                ApiInput::Transfer(to, reply) => {
                    // The caller may have left.
                    let _ = reply.send(self.replica.transfer_leader(to));
                }
            }
            left -= 1;
            next = if left > 0 { more.try_recv().ok() } else { None };
        }
        self.read();
    }

    fn propose(&mut self, command: Command, reply: oneshot::Sender<ProposalOutcome>, wall_ms: u64) {
        if reply.is_closed() {
            return; // It waited for a disk, or too long: its client has gone elsewhere.
        }
        self.next += 1;
        match self.replica.propose(self.next, command, wall_ms) {
            Ok(()) => {
                self.proposals.insert(self.next, PendingReply { reply, since: Instant::now() });
            }
            Err(error) => {
                telemetry::proposal(match error {
                    ProposeError::Members(_) => "refused",
                    ProposeError::NotLeader { .. } => "not_leader",
                    ProposeError::Overloaded => "overloaded",
                    ProposeError::TooLarge => "too_large",
                });
                self.answers.push(Answer::Proposed(reply, ProposalOutcome::Refused(error)));
            }
        }
    }

    /// All readers of this turn share one round: each of them began before it.
    fn read(&mut self) {
        let readers = std::mem::take(&mut self.new_reads);
        if readers.is_empty() {
            return;
        }
        self.next += 1;
        match self.replica.read(self.next) {
            Ok(()) => {
                self.reads.insert(self.next, readers);
            }
            Err(error) => self.answer_readers(readers, Some(ReadFailure::Refused(error))),
        }
    }

    /// Returns this node's clock, as far as the others' agree.
    fn wall_ms(&self) -> u64 {
        self.clocks.bounded(wall_ms(), &self.replica.voters(), Instant::now())
    }

    /// Returns the next command, applying committed entries first.
    fn poll(&mut self) -> Option<ReplicaCommand> {
        let began = Instant::now();
        let before = self.replica.applied();
        let command = self.replica.poll_command();
        if self.replica.applied() > before {
            self.committed_at = began;
            telemetry::applied(began.elapsed());
        }
        command
    }

    fn execute(&mut self) -> Result<(), DriverError> {
        while let Some(command) = self.poll() {
            match command {
                ReplicaCommand::Ask { to, round } => {
                    self.outboxes.push(to, PeerMessage::Ask(round))
                }
                ReplicaCommand::Event(event) => self.hub.push(event),
                ReplicaCommand::Members => {
                    self.members.send_replace(members(&self.replica, &self.founders));
                }
                ReplicaCommand::Halt { reason } => return Err(reason.into()),
                ReplicaCommand::Outcome { proposal, outcome, revision: _ } => {
                    self.answer_proposal(proposal, outcome);
                }
                ReplicaCommand::Persist(persist) => {
                    self.answers.hand_over();
                    self.persist(&persist)?;
                }
                ReplicaCommand::ProposalLost { proposal } => {
                    telemetry::proposal("lost");
                    if let Some(waiting) = self.proposals.remove(&proposal) {
                        self.answers.push(Answer::Proposed(waiting.reply, ProposalOutcome::Lost));
                    }
                }
                ReplicaCommand::ReadLost { read } => {
                    let readers = self.reads.remove(&read).unwrap_or_default();
                    self.answer_readers(readers, Some(ReadFailure::Lost));
                }
                ReplicaCommand::ReadReady { read } => {
                    let readers = self.reads.remove(&read).unwrap_or_default();
                    self.answer_readers(readers, None);
                }
                ReplicaCommand::Role { leader, term, role } => self.role(leader, term, role),
                ReplicaCommand::Send { to, message } => {
                    self.outboxes.push(to, PeerMessage::Raft(message));
                }
                ReplicaCommand::SendSnapshot { to, at, message } => {
                    self.ship_snapshot(to, at, message);
                }
                ReplicaCommand::SnapshotWanted { at_least } => self.want_snapshot(at_least),
                ReplicaCommand::StateReplaced { revision } => {
                    tracing::info!(%revision, "installed a snapshot from the leader");
                    self.hub.reset(revision);
                }
            }
        }
        self.answers.hand_over();
        Ok(())
    }

    fn persist(&mut self, persist: &Persist) -> Result<(), DriverError> {
        // The end is published first: what acknowledges these entries leaves after it, and readers ask
        // meanwhile.
        *self.log_end.lock().unwrap_or_else(PoisonError::into_inner) = self.replica.log_end();
        let began = Instant::now();
        self.writing.begins();
        self.wal.persist(persist)?;
        self.writing.ends();
        telemetry::persisted(began.elapsed());
        self.replica.handle_persisted(persist.number);
        if self.replica.take_repaired() {
            self.wal.finish_repair()?;
            tracing::warn!("lost log entries were restored from the leader: this node votes again");
        }
        Ok(())
    }

    fn answer_proposal(&mut self, proposal: u64, outcome: Outcome) {
        let rejected = matches!(outcome.kind, Some(proto::raft::outcome::Kind::Rejected(_)));
        telemetry::proposal(if rejected { "rejected" } else { "applied" });
        if let Some(PendingReply { reply, since }) = self.proposals.remove(&proposal) {
            telemetry::committed(self.committed_at.saturating_duration_since(since));
            let applied = ProposalOutcome::Applied(Box::new((outcome, header(&self.replica))));
            self.answers.push(Answer::Proposed(reply, applied));
        }
    }

    fn answer_readers(&mut self, readers: Vec<Reader>, unread: Option<ReadFailure>) {
        for reader in readers {
            let delivery = reader(unread.map_or(Ok(&self.replica), Err));
            self.answers.push(Answer::Other(delivery));
        }
    }

    fn role(&mut self, leader: Option<NodeId>, term: u64, role: Role) {
        if leader != self.leader {
            telemetry::leader_changed();
            self.leader = leader;
        }
        let leader = leader.map_or_else(|| "none".to_owned(), |l| l.to_string());
        tracing::info!(role = role.as_str(), leader, term, "Raft role changed");
    }

    fn publish(&self) {
        self.progress.send_if_modified(|seen| seen.update(&self.replica));
        let led = (self.replica.leader(), self.replica.term());
        self.led.send_if_modified(|seen| std::mem::replace(seen, led) != led);
    }
}
