//! The inputs, outputs and errors of a replica.

use bytes::Bytes;
use proto::control::{ClusterMember, Event};
use proto::id::{NodeId, Revision};
use proto::raft::Outcome;

use crate::command::COMMAND_BYTES_MAX;
use crate::group::GroupId;
use crate::state::TableChange;

/// A peer message has room for some entries, one of them of the largest size.
pub const PEER_MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaConfig {
    pub id: NodeId,
    /// Always [`GroupId::ROOT`]. Stored data and snapshots of another group are refused.
    pub group: GroupId,
    /// The first voters of a new cluster, this node among them, the same on every node. The list is empty for
    /// a node that joins, and has no meaning once there is data.
    pub voters: Vec<NodeId>,
    /// The first leader announces where the voters are from this list, which may be empty.
    pub members: Vec<ClusterMember>,
    /// The feature levels that this node may use: [`crate::level::LEVELS`], or fewer to hold an upgrade back.
    pub levels: (u32, u32),
    pub heartbeat_ticks: u32,
    /// The number of ticks without a leader before an election is drawn from `[min, max)`. `max == min + 1`
    /// pins it; simulations pin each node to another value, or runs do not repeat and ties never break.
    pub election_ticks: (u32, u32),
    /// Voters refuse a candidate of lower priority, its log being equal. 0 for all is usual.
    pub priority: i64,
    /// The id of the data directory. It also helps to make a read context unique.
    pub incarnation: String,
}

/// Bounds of the log, and how often replicas compare their states. `hash_every` is the same on all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// A log with more entries than this is compacted.
    pub log_entries_max: usize,
    /// Compaction keeps this many entries, by which followers may lag without needing a snapshot.
    pub log_entries_kept: usize,
    /// A log with more bytes is compacted to half of them.
    pub log_bytes_max: usize,
    /// Hashes are compared after this many log entries, which is never 0.
    pub hash_every: u64,
    /// A planted bug, to test the tests.
    pub reads_skip_quorum: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            log_entries_max: 100_000,
            log_entries_kept: 50_000,
            log_bytes_max: 256 * 1024 * 1024,
            hash_every: 4_096,
            reads_skip_quorum: false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Position {
    pub index: u64,
    pub term: u64,
}

/// Raft's `HardState` holds what a voter must never forget (Raft §5, figure 2), and its commit index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    pub term: u64,
    /// The node voted for in `term`; 0 means none.
    pub vote: u64,
    pub commit: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    /// Raft encodes the entry, and storage treats it as opaque.
    pub bytes: Bytes,
}

/// A snapshot of the leader replaces everything here with the tables that were given to
/// [`super::Replica::handle_snapshot`] with this position, which are [`super::Replica::state`] now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InstallSnapshot {
    /// The snapshot ends at this log position, which becomes the log's base.
    pub position: Position,
}

/// One durable transaction. Storage writes all of it or nothing, in this order: `snapshot`, `entries`,
/// `changes`, then the rest. Answer with [`super::Replica::handle_persisted`] when it is on disk; any storage
/// error must end the process (counted as persisted, it would lose acknowledged writes). At most one is
/// outstanding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Persist {
    /// The number counts up and names the write in `handle_persisted`.
    pub number: u64,
    /// Put its tables in the place of all tables, delete the whole log; the base is its position.
    pub snapshot: Option<InstallSnapshot>,
    /// Delete entries with `index >= entries[0].index`, then append these.
    pub entries: Vec<LogEntry>,
    /// Storage puts each value, or deletes the key when the value is `None`.
    pub changes: Vec<TableChange>,
    /// Replaces the stored hard state.
    pub hard_state: HardState,
    /// Replaces the stored index. The tables contain the effects of the log up to here.
    pub applied: u64,
    /// The new base: delete entries with `index <= compact_to.index`. Never beyond `applied`.
    pub compact_to: Option<Position>,
}

/// Storage holds this at start. For a new node it is all empty (`default()`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Restored {
    pub hard_state: HardState,
    /// The last `compact_to`, or the position of the last snapshot.
    pub base: Position,
    /// The entries follow `base` in order.
    pub entries: Vec<LogEntry>,
    /// The rows may come in any order.
    pub tables: Vec<(Vec<u8>, Bytes)>,
    pub applied: u64,
}

/// The acknowledged entries that a node lost; see [`super::Replica::begin_repair`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Repair {
    /// It may have acknowledged the log up to here.
    pub index: u64,
    /// Those entries came from leaders up to this term.
    pub term: u64,
}

#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "few at once, each for a moment")]
pub enum ReplicaCommand {
    /// Ask another voter where its log ends ([`super::Replica::log_end`]), and hand the answer to
    /// [`super::Replica::handle_log_end`]. The question may be lost.
    Ask {
        to: NodeId,
        /// The answer repeats this number.
        round: u64,
    },
    /// A control resource changed, and watchers must be notified.
    Event(Event),
    /// Stop the process: going on could harm. Nothing comes after it.
    Halt {
        reason: HaltReason,
    },
    /// The members or their addresses changed; read them from the state.
    Members,
    /// A proposal of this node was applied.
    Outcome {
        /// The caller gave this number to `propose`.
        proposal: u64,
        outcome: Outcome,
        /// The state has this revision after the command.
        revision: Revision,
    },
    Persist(Persist),
    /// The leader changed or took too long: whether it was or will be applied is unknown.
    ProposalLost {
        /// The caller gave this number to `propose`.
        proposal: u64,
    },
    /// No majority answered in time, or this node lags too far behind.
    ReadLost {
        /// The caller gave this number to `read`.
        read: u64,
    },
    /// The state now holds all that was acknowledged before the read began.
    ReadReady {
        /// The caller gave this number to `read`.
        read: u64,
    },
    /// The role, term or leader changed.
    Role {
        leader: Option<NodeId>,
        term: u64,
        role: Role,
    },
    /// The message goes to another voter. It may be lost, but must not be reordered often.
    Send {
        to: NodeId,
        /// The receiver gives this to `handle_peer`.
        message: Bytes,
    },
    /// Send a lagging member the tables that were passed to [`super::Replica::handle_snapshot_taken`] with
    /// this position, then the message for its [`super::Replica::handle_snapshot`]. Report the outcome with
    /// [`super::Replica::handle_snapshot_progress`] and [`super::Replica::handle_snapshot_failed`].
    SendSnapshot {
        to: NodeId,
        at: Position,
        /// The raft message that goes with the tables.
        message: Bytes,
    },
    /// A member is behind the log: make tables of this index or a later one ready to be sent, and
    /// call [`super::Replica::handle_snapshot_taken`].
    SnapshotWanted {
        /// The log begins behind this.
        at_least: u64,
    },
    /// A snapshot replaced the state: events are missing. Cut watchers and empty the watch log.
    StateReplaced {
        revision: Revision,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HaltReason {
    /// From here on the log holds what this version does not know.
    #[error(
        "log index {index} raises the feature level to {level}, but this version supports only {newest}: run the version the other nodes run"
    )]
    FeatureLevel { index: u64, level: u32, newest: u32 },
    /// Its state differs from the leader's at the same log index.
    #[error(
        "the state at log index {index} differs from the leader's: move this node's data aside and keep it for analysis"
    )]
    StateDiffers { index: u64 },
    /// The log holds a command of a newer version.
    #[error(
        "log index {index} holds a command that this version does not support: run the version the other nodes run"
    )]
    UnknownCommand { index: u64 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Follower,
    /// The node asks whether an election could be won (Raft thesis §9.6).
    PreCandidate,
    Candidate,
    Leader,
}

impl Role {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The leader does not propose this change of the members, or the command is too new for them.
    #[error(transparent)]
    Members(#[from] MembersError),
    #[error("this node is not the leader")]
    NotLeader { leader: Option<NodeId> },
    /// Too much waits for a quorum already. Retry later.
    #[error("too many commands are waiting for a quorum")]
    Overloaded,
    /// The command is larger than a log entry may be.
    #[error("the command is larger than {COMMAND_BYTES_MAX} bytes")]
    TooLarge,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MembersError {
    #[error("node {node} is {behind} entries behind: wait until it has caught up")]
    Behind { node: NodeId, behind: u64 },
    /// The command is of a newer version.
    #[error(
        "this command needs feature level {needed}, the cluster is at {level}: upgrade all control nodes"
    )]
    FeatureLevel { needed: u32, level: u32 },
    #[error("another membership change is in progress: retry")]
    InProgress,
    /// It would stop the cluster.
    #[error("only {alive} voters would be reachable after this change, but {needed} are needed")]
    NoQuorum { alive: usize, needed: usize },
    /// The leader is being removed and has no successor.
    #[error("no remaining voter can take over from this leader: wait until one has caught up")]
    NoSuccessor,
    #[error("node {node} has not responded recently: start it and check its address")]
    Unreachable { node: NodeId },
    /// Not all members know it.
    #[error("not all members support feature level {level}, only {able}: upgrade them first")]
    Unsupported { level: u32, able: u32 },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The node has halted and may not continue.
    #[error("this node stopped itself")]
    Halted,
    /// Too many reads wait. Retry later.
    #[error("too many reads are waiting for a quorum")]
    Overloaded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Each candidate is a learner, unreachable, or too far behind.
    #[error("no reachable, up-to-date voter can take over")]
    NoCandidate,
    #[error("this node is not the leader")]
    NotLeader { leader: Option<NodeId> },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    #[error("the replica's configuration is not valid: {0}")]
    Config(&'static str),
    /// Storage lost or invented something.
    #[error("the stored data is inconsistent: {0}")]
    Corrupt(&'static str),
    #[error("a stored table entry is damaged: {0}")]
    Table(#[from] crate::state::TableError),
    #[error(
        "this data is at feature level {stored}, but this version supports only {newest}: run a newer one"
    )]
    FeatureLevel { stored: u32, newest: u32 },
    /// The data holds other keys than this node is to keep.
    #[error(
        "this data belongs to group {stored}, but this node is in group {own}: give it its own data_dir"
    )]
    Group { stored: GroupId, own: GroupId },
    /// The node is no longer a member.
    #[error(
        "node {0} was removed from this cluster: join with a new node.id and an empty data_dir"
    )]
    Removed(NodeId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub id: NodeId,
    pub role: Role,
    pub term: u64,
    pub leader: Option<NodeId>,
    pub commit: u64,
    /// The state in memory has reached this index.
    pub applied: u64,
    pub applied_durable: u64,
    pub first_index: u64,
    pub last_index: u64,
    /// Only a leader has this: the last index that each member is known to hold.
    pub match_index: Vec<(NodeId, u64)>,
    /// Proposals that wait for a quorum.
    pub proposals: usize,
    /// Commands that have not been polled yet.
    pub commands: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    pub peer_messages: u64,
    pub peer_refused: u64,
    /// Peer messages dropped because a snapshot was being written.
    pub peer_dropped: u64,
    pub applied: u64,
    /// Commands answered from the request table.
    pub repeated: u64,
    pub elected: u64,
    /// Times that this leader handed over, unasked, to a voter of higher priority.
    pub preferred: u64,
    pub snapshots_sent: u64,
    pub snapshots_installed: u64,
    pub proposals_lost: u64,
}
