//! Every metric of a control node, in one table, and the log.
//!
//! Names are `control_…`, in base units (Prometheus). Reasons are labels with a bounded set of values. A
//! label never holds personal data: no numbers, no names of callers.

use std::io::BufWriter;
use std::sync::OnceLock;
use std::time::Duration;

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use proto::control::NumberState;
use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};

use crate::wal::Health;

enum Kind {
    Counter,
    Gauge,
    Histogram,
}

macro_rules! table {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $kind:ident, $help:literal;)*) => {
        $(const $name: &str = $text;)*
        const TABLE: &[(&str, Kind, &str)] = &[$(($text, Kind::$kind, $help)),*];
    };
}

table! {
    API_REQUESTS = "control_api_requests_total", Counter, "API requests by method and gRPC code";
    API_SECONDS = "control_api_request_seconds", Histogram, "Time to answer an API request, by method";
    APPLY_SECONDS = "control_apply_seconds", Histogram,
        "Time to apply one batch of committed entries";
    AUDIT_EXPORTED = "control_audit_exported_row", Gauge,
        "Sequence number of the last audit row written to the [audit] export files";
    AUDIT_EXPORT_LAG = "control_audit_export_lag_rows", Gauge, "Audit rows not exported yet";
    AUDIT_EXPORT_FAILED = "control_audit_export_failures_total", Counter,
        "Failed writes to the [audit] export files";
    AUDIT_EXPORT_MISSED = "control_audit_export_missed_rows_total", Counter,
        "Audit rows dropped from the state before they were exported";
    AUDIT_ROOM = "control_audit_room_rows", Gauge,
        "Audit rows that can still be added before one that this node has not exported is dropped";
    BACKUP_FAILURES = "control_backup_failures_total", Counter,
        "Failed attempts to ship the log or a snapshot to the backup archive";
    BACKUP_INDEX = "control_backup_index", Gauge, "Last log index in the backup archive";
    BACKUP_LAG = "control_backup_lag_seconds", Gauge,
        "Time since the backup archive was last up to date, or since startup if it never was";
    BACKUP_TIME = "control_backup_timestamp_seconds", Gauge,
        "Unix time at which the backup archive was last up to date";
    BUILD_INFO = "control_build_info", Gauge, "Always 1, with the version as a label";
    CERTIFICATE_LEFT = "control_certificate_left_seconds", Gauge,
        "Time until this node's certificate expires";
    COMMIT_SECONDS = "control_commit_seconds", Histogram,
        "Time from proposal to commit, measured on the leader";
    CONNECTIONS = "control_connections", Gauge, "Open TLS connections of clients and peers";
    CONNECTIONS_REFUSED = "control_connections_refused_total", Counter,
        "Connections refused, by reason";
    CPU = "control_cpu_seconds_total", Counter, "CPU time of the process";
    MEMORY = "control_resident_memory_bytes", Gauge, "Resident memory of the process";
    OPEN_FDS = "control_open_fds", Gauge, "Open file descriptors";
    FDS_LIMIT = "control_fds_limit", Gauge, "Limit on open file descriptors";
    DNS_QUERIES = "control_dns_queries_total", Counter,
        "DNS queries received, by outcome";
    DNS_TARGETS = "control_dns_targets", Gauge,
        "POP addresses that DNS returns for new calls; at 0, callers that use DNS find no POP";
    DISK_FREE = "control_disk_free_bytes", Gauge, "Free space on the disk of the data directory";
    DISK_LOW = "control_disk_low", Gauge, "1 while disk space is low and writes that grow the state are refused";
    DISK_STALLS = "control_disk_stalls_total", Counter,
        "Disk writes that exceeded the election timeout, during which this node could not lead";
    DISK_WRITE_AGE = "control_disk_write_age_seconds", Gauge,
        "Age of the durable write in progress; 0 if there is none";
    FSYNC_SECONDS = "control_fsync_seconds", Histogram, "Time to write and fsync the log";
    HEARTBEATS = "control_heartbeats_total", Counter, "Heartbeats received from POPs";
    LOG_BYTES = "control_log_bytes", Gauge, "Size of the Raft log on disk";
    LOG_LOST = "control_log_lines_lost_total", Counter,
        "Log lines dropped because the reader of standard error, or its disk, is too slow";
    NUMBERS = "control_numbers", Gauge, "Phone numbers in the inventory, by state";
    POOL_NUMBERS = "control_pool_numbers", Gauge, "Phone numbers by pool and state, for the first 100 pools";
    PEER_FRAMES = "control_peer_frames_total", Counter, "Raft messages by direction";
    PEER_DROPPED = "control_peer_dropped_frames_total", Counter,
        "Raft messages dropped before sending or refused on arrival, by reason";
    PEER_ROUND_TRIP = "control_peer_round_trip_seconds", Gauge,
        "Shortest recent round-trip time to a member";
    PERSIST_SECONDS = "control_persist_seconds", Histogram, "Time to persist one transaction";
    POPS_ALIVE = "control_pops_alive", Gauge, "POPs whose heartbeats reach this node";
    POP_CHANGES = "control_pops_found_total", Counter,
        "POP state changes detected by this node as leader, by finding: expired (unreachable), returned or fenced";
    POPS_HELD = "control_pops_held", Gauge,
        "POPs whose heartbeats reach only a minority of control nodes, not marked unreachable because many failed at once";
    POP_QUESTIONS = "control_pop_questions_total", Counter,
        "Queries for POPs, by result: asked (sent to the POP), shared (answered with a recent answer) or not_kept (also asked, with no room to keep the answer)";
    PROPOSALS = "control_proposals_total", Counter, "Commands proposed on this node, by result";
    RAFT_APPLIED = "control_raft_applied_index", Gauge, "Last log index applied";
    RAFT_COMMIT = "control_raft_commit_index", Gauge, "Last log index known to be committed";
    RAFT_ELECTED = "control_raft_elections_won_total", Counter,
        "Times this node became leader";
    RAFT_EVENTS = "control_raft_events_total", Counter,
        "Raft events by type. Deprecated: each event has its own counter";
    RAFT_ENTRIES = "control_raft_applied_entries_total", Counter, "Log entries applied";
    RAFT_HAS_LEADER = "control_raft_has_leader", Gauge, "1 while this node has a leader, otherwise 0";
    RAFT_MESSAGES = "control_raft_messages_total", Counter,
        "Raft messages received from other members, by result: taken, dropped or refused";
    RAFT_PREFERRED = "control_raft_preferred_moves_total", Counter,
        "Leadership transfers to a member with higher priority";
    RAFT_LOST = "control_raft_lost_proposals_total", Counter, "Proposals that timed out with an unknown outcome";
    RAFT_REPEATED = "control_raft_repeated_requests_total", Counter,
        "Retried writes, recognized by their request id";
    RAFT_SNAPSHOTS = "control_raft_snapshots_total", Counter,
        "Snapshots installed (in) and sent (out), by direction";
    RAFT_FOLLOWER_LAG = "control_raft_follower_lag_entries", Gauge,
        "Replication lag in log entries, by peer; 0 unless this node is the leader";
    RAFT_ELECTIONS = "control_raft_leader_changes_total", Counter, "Leader changes observed by this node";
    RAFT_LEADER = "control_raft_is_leader", Gauge, "1 while this node is the leader";
    RAFT_LOG = "control_raft_log_entries", Gauge, "Entries in the Raft log";
    RAFT_TERM = "control_raft_term", Gauge, "Raft term";
    READ_SECONDS = "control_read_round_seconds", Histogram,
        "Time that a linearizable read waits before it can be served";
    TURN_SECONDS = "control_turn_seconds", Histogram,
        "Duration of one iteration of the Raft loop: persist, send and apply";
    WATCH_BUFFER = "control_watch_buffer_events", Gauge, "Events buffered for watches that reconnect";
    WATCH_LAG = "control_watch_lag_events", Gauge, "Lag of the slowest open watch, in events";
    REVISION = "control_revision", Gauge, "Revision of the replicated state";
    SNAPSHOT_BYTES = "control_snapshot_bytes_total", Counter,
        "Snapshot bytes received from a leader";
    SNAPSHOT_DAMAGED = "control_snapshot_damaged_total", Counter,
        "Snapshot chunks that arrived damaged and were requested again";
    SNAPSHOT_PROGRESS = "control_snapshot_progress_ratio", Gauge,
        "Completed fraction of the current snapshot transfer, by direction";
    SNAPSHOT_RETRIES = "control_snapshot_retries_total", Counter,
        "Snapshot transfers retried after a lost connection";
    TABLES_BYTES = "control_tables_bytes", Gauge, "Size of the state tables on disk";
    TABLES_MERGE_BYTES = "control_tables_merge_bytes", Gauge, "Size of the last merged table file";
    TABLES_MERGE_SECONDS = "control_tables_merge_seconds", Histogram,
        "Time to merge table files";
    WATCHERS = "control_watchers", Gauge, "Open watches";
    WATCHERS_CUT = "control_watchers_cut_total", Counter, "Watches closed by this node, by reason";
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerDrop {
    /// It is about another group's log.
    Group,
    /// The message came from a wiped or copied data directory.
    Incarnation,
    /// It broke raft's rules.
    Misbehaved,
    /// The queue was full, so the oldest message was dropped.
    QueueFull,
    /// It names another sender or receiver than the connection does.
    Sender,
    /// It is no member, and no member vouches for it.
    Stranger,
    /// There is no connection to the peer.
    Unconnected,
}

impl PeerDrop {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Group => "group",
            Self::Incarnation => "incarnation",
            Self::Misbehaved => "misbehaved",
            Self::QueueFull => "queue_full",
            Self::Sender => "sender",
            Self::Stranger => "stranger",
            Self::Unconnected => "unconnected",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionRefused {
    /// There was no handshake in time.
    HandshakeTimeout,
    /// As many as are allowed are open.
    Limit,
    /// Its certificate is revoked.
    Revoked,
    /// TLS failed: no certificate, a foreign one, no TLS 1.3.
    Tls,
}

impl ConnectionRefused {
    const fn as_str(self) -> &'static str {
        match self {
            Self::HandshakeTimeout => "handshake_timeout",
            Self::Limit => "limit",
            Self::Revoked => "revoked",
            Self::Tls => "tls",
        }
    }
}

/// The interval at which the recorder's buffered histogram samples are counted into buckets.
const UPKEEP: Duration = Duration::from_secs(1);

/// Runs forever, because the metrics may never be scraped.
async fn keep_up(handle: PrometheusHandle) {
    loop {
        tokio::time::sleep(UPKEEP).await;
        handle.run_upkeep();
    }
}

/// Installs the recorder, describes the table, and starts the upkeep on the current runtime.
pub fn install() -> Result<PrometheusHandle, BuildError> {
    let buckets = [0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2.5];
    let mut builder = PrometheusBuilder::new().set_buckets(&buckets)?;
    // Bounds are only added, because queries name those that were released.
    let disk: &[f64] = &[0.25, 1.0, 5.0, 10.0];
    let wan: &[f64] = &[0.075, 0.15, 0.2, 0.25, 0.35, 1.0, 5.0, 10.0];
    let merge: &[f64] = &[1.0, 5.0, 15.0, 60.0, 300.0];
    for (name, more) in [
        (FSYNC_SECONDS, disk),
        (PERSIST_SECONDS, disk),
        (API_SECONDS, disk),
        (COMMIT_SECONDS, wan),
        (READ_SECONDS, wan),
        (TABLES_MERGE_SECONDS, merge),
    ] {
        let mut bounds = [buckets.as_slice(), more].concat();
        bounds.sort_by(f64::total_cmp);
        builder = builder.set_buckets_for_metric(Matcher::Full(name.into()), &bounds)?;
    }
    let handle = builder.install_recorder()?;
    for (name, kind, help) in TABLE {
        match kind {
            Kind::Counter => describe_counter!(*name, *help),
            Kind::Gauge => describe_gauge!(*name, *help),
            Kind::Histogram => describe_histogram!(*name, *help),
        }
    }
    gauge!(BUILD_INFO, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    // An alert sees no increase in a counter that begins at 1.
    pop_changes(&proto::raft::RecordPops::default());
    tokio::spawn(keep_up(handle.clone()));
    Ok(handle)
}

/// Records the process's resource usage. Its CPU time is returned as text, because the recorder's counters
/// have no fractions.
pub fn usage() -> String {
    let Some(usage) = mesh_host::usage::Usage::read() else { return String::new() };
    gauge!(MEMORY).set(usage.resident_bytes as f64);
    gauge!(OPEN_FDS).set(usage.open_fds as f64);
    gauge!(FDS_LIMIT).set(usage.fds_limit as f64);
    let seconds = usage.cpu.as_secs_f64();
    format!("# HELP {CPU} CPU time of the process\n# TYPE {CPU} counter\n{CPU} {seconds}\n")
}

/// Records the progress of an outgoing snapshot.
pub fn snapshot_sent(have: u64, of: u64) {
    gauge!(SNAPSHOT_PROGRESS, "direction" => "out").set(have as f64 / of.max(1) as f64);
}

/// Tables begin to come in, or go on.
pub fn snapshot_incoming(have: u64, of: u64) {
    gauge!(SNAPSHOT_PROGRESS, "direction" => "in").set(have as f64 / of.max(1) as f64);
}

/// Records a received snapshot chunk.
pub fn snapshot_received(bytes: usize, have: u64, of: u64) {
    counter!(SNAPSHOT_BYTES).increment(bytes as u64);
    snapshot_incoming(have, of);
}

/// Counts a damaged snapshot chunk.
pub fn snapshot_damaged() {
    counter!(SNAPSHOT_DAMAGED).increment(1);
}

/// A connection broke on which tables were sent.
pub fn snapshot_retried() {
    counter!(SNAPSHOT_RETRIES).increment(1);
}

/// The archive holds the log up to here, and there is more.
pub fn shipping(index: u64) {
    gauge!(BACKUP_INDEX).set(index as f64);
}

/// The archive holds all of the log, which ends here.
pub fn shipped(index: u64) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    gauge!(BACKUP_INDEX).set(index as f64);
    gauge!(BACKUP_TIME).set(now.unwrap_or_default().as_secs_f64());
}

/// Records the time since the archive was up to date.
pub fn shipping_lag(lag: Duration) {
    gauge!(BACKUP_LAG).set(lag.as_secs_f64());
}

/// A turn of shipping failed.
pub fn shipping_failed() {
    counter!(BACKUP_FAILURES).increment(1);
}

/// An API request was answered.
pub fn api_request(method: &'static str, code: tonic::Code, took: Duration) {
    histogram!(API_SECONDS, "method" => method).record(took);
    counter!(API_REQUESTS, "method" => method, "code" => code_name(code)).increment(1);
}

/// Spells the code as PromQL readers expect it: `UNAVAILABLE`.
fn code_name(code: tonic::Code) -> &'static str {
    use tonic::Code;
    match code {
        Code::Aborted => "ABORTED",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::Cancelled => "CANCELLED",
        Code::DataLoss => "DATA_LOSS",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Internal => "INTERNAL",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::NotFound => "NOT_FOUND",
        Code::Ok => "OK",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::Unauthenticated => "UNAUTHENTICATED",
        Code::Unavailable => "UNAVAILABLE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Unknown => "UNKNOWN",
    }
}

/// Connections opened (1) or closed (-1).
pub fn connections(change: f64) {
    gauge!(CONNECTIONS).increment(change);
}

pub fn connection_refused(reason: ConnectionRefused) {
    counter!(CONNECTIONS_REFUSED, "reason" => reason.as_str()).increment(1);
}

/// Records the seconds until the certificate ends.
pub fn certificate_left(seconds: i64) {
    gauge!(CERTIFICATE_LEFT).set(seconds as f64);
}

/// A DNS query was answered, or not.
pub fn dns_query(outcome: crate::dns::answer::Outcome) {
    counter!(DNS_QUERIES, "outcome" => outcome.name()).increment(1);
}

/// Records the addresses that DNS steers calls to.
pub fn dns_targets(count: usize) {
    gauge!(DNS_TARGETS).set(count as f64);
}

/// Counts a query for a POP.
pub fn pop_question(result: &'static str) {
    counter!(POP_QUESTIONS, "result" => result).increment(1);
}

/// Counts a POP's heartbeat.
pub fn heartbeat() {
    counter!(HEARTBEATS).increment(1);
}

/// Records the number of POPs with a heartbeat within the liveness window.
pub fn pops_alive(count: usize) {
    gauge!(POPS_ALIVE).set(count as f64);
}

/// A leader found that POPs are gone, given up or back.
pub fn pop_changes(record: &proto::raft::RecordPops) {
    let count = |expired| record.found.iter().filter(|pop| pop.expired == expired).count();
    let found =
        [("expired", count(true)), ("returned", count(false)), ("fenced", record.fenced.len())];
    for (finding, count) in found {
        counter!(POP_CHANGES, "finding" => finding).increment(count as u64);
    }
}

/// Records the number of POPs that a leader does not expire although their heartbeats miss a majority.
pub fn pops_held(count: usize) {
    gauge!(POPS_HELD).set(count as f64);
}

/// A raft message was handed to a connection.
pub fn frame_sent() {
    counter!(PEER_FRAMES, "direction" => "sent").increment(1);
}

/// Counts a received raft message.
pub fn frame_received() {
    counter!(PEER_FRAMES, "direction" => "received").increment(1);
}

/// Counts a dropped raft message.
pub fn frame_dropped(reason: PeerDrop) {
    counter!(PEER_DROPPED, "reason" => reason.as_str()).increment(1);
}

/// Records the shortest of the last round trips to a member.
pub fn peer_round_trip(member: proto::id::NodeId, took: Duration) {
    gauge!(PEER_ROUND_TRIP, "peer" => member.to_string()).set(took.as_secs_f64());
}

/// A write has been under way for this long.
pub fn disk_write_age(age: Duration) {
    gauge!(DISK_WRITE_AGE).set(age.as_secs_f64());
}

/// A write took longer than an election.
pub fn disk_stalled() {
    counter!(DISK_STALLS).increment(1);
}

/// A durable transaction took this long.
pub fn persisted(took: Duration) {
    histogram!(PERSIST_SECONDS).record(took);
}

/// Counts a proposal's result: `applied`, `rejected`, `lost`, `not_leader`, `overloaded`.
pub fn proposal(result: &'static str) {
    counter!(PROPOSALS, "result" => result).increment(1);
}

/// A linearizable read waited this long.
pub fn read(took: Duration) {
    histogram!(READ_SECONDS).record(took);
}

/// The known leader changed.
pub fn leader_changed() {
    counter!(RAFT_ELECTIONS).increment(1);
}

/// Committed entries were applied.
pub fn applied(took: Duration) {
    histogram!(APPLY_SECONDS).record(took);
}

/// Records the commit latency of one of this leader's proposals.
pub fn committed(took: Duration) {
    histogram!(COMMIT_SECONDS).record(took);
}

/// The driver's loop turned.
pub fn turned(took: Duration) {
    histogram!(TURN_SECONDS).record(took);
}

/// Records the events kept for watches, and how many the slowest open one has still to take.
pub fn watches(buffered: usize, lag: u64) {
    gauge!(WATCH_BUFFER).set(buffered as f64);
    gauge!(WATCH_LAG).set(lag as f64);
}

/// The files of the audit log end at `last`, the state at `head`.
pub fn audit_exported(last: u64, head: u64, missed: u64) {
    gauge!(AUDIT_EXPORTED).set(last as f64);
    gauge!(AUDIT_EXPORT_LAG).set(head.saturating_sub(last) as f64);
    counter!(AUDIT_EXPORT_MISSED).increment(missed);
}

/// Records how many audit rows can be added before an unexported one is dropped.
pub fn audit_room(rows: u64) {
    gauge!(AUDIT_ROOM).set(rows as f64);
}

/// The files of the audit log could not be written.
pub fn audit_export_failed() {
    counter!(AUDIT_EXPORT_FAILED).increment(1);
}

/// Records the replica's counters and the followers' lag.
fn raft(replica: &control_core::replica::Replica, status: &control_core::replica::Status) {
    let counters = replica.counters();
    counter!(RAFT_ELECTED).absolute(counters.elected);
    counter!(RAFT_ENTRIES).absolute(counters.applied);
    counter!(RAFT_PREFERRED).absolute(counters.preferred);
    counter!(RAFT_LOST).absolute(counters.proposals_lost);
    counter!(RAFT_REPEATED).absolute(counters.repeated);
    counter!(RAFT_MESSAGES, "result" => "taken").absolute(counters.peer_messages);
    counter!(RAFT_MESSAGES, "result" => "dropped").absolute(counters.peer_dropped);
    counter!(RAFT_MESSAGES, "result" => "refused").absolute(counters.peer_refused);
    counter!(RAFT_SNAPSHOTS, "direction" => "in").absolute(counters.snapshots_installed);
    counter!(RAFT_SNAPSHOTS, "direction" => "out").absolute(counters.snapshots_sent);
    gauge!(RAFT_HAS_LEADER).set(f64::from(u8::from(status.leader.is_some())));
    for (event, count) in [
        ("applied", counters.applied),
        ("message_dropped", counters.peer_dropped),
        ("message_refused", counters.peer_refused),
        ("message_taken", counters.peer_messages),
        ("moved_by_preference", counters.preferred),
        ("proposal_lost", counters.proposals_lost),
        ("repeated_request", counters.repeated),
        ("snapshot_installed", counters.snapshots_installed),
        ("snapshot_sent", counters.snapshots_sent),
    ] {
        counter!(RAFT_EVENTS, "event" => event).absolute(count);
    }
    for member in replica.state().members() {
        let known = status.match_index.iter().find(|(id, _)| id.0 == member.node_id);
        let lag = known.map_or(0, |(_, matched)| status.last_index.saturating_sub(*matched));
        if member.node_id != status.id.0 {
            gauge!(RAFT_FOLLOWER_LAG, "peer" => member.node_id.to_string()).set(lag as f64);
        }
    }
}

/// Sets the gauges of the replica, once a second.
pub fn replica(replica: &control_core::replica::Replica) {
    let status = replica.status();
    let leads = status.role == control_core::replica::Role::Leader;
    let entries = (status.last_index + 1).saturating_sub(status.first_index);
    raft(replica, &status);
    gauge!(RAFT_APPLIED).set(status.applied as f64);
    gauge!(RAFT_COMMIT).set(status.commit as f64);
    gauge!(RAFT_LEADER).set(f64::from(u8::from(leads)));
    gauge!(RAFT_LOG).set(entries as f64);
    gauge!(RAFT_TERM).set(status.term as f64);
    gauge!(REVISION).set(replica.state().revision().0 as f64);
}

/// Sets the gauges of the inventory, once a second. It visits every shelf.
pub fn numbers(copy: &control_core::state::StateCopy) {
    let counts = copy.number_counts();
    for (state, name) in NUMBER_STATES {
        gauge!(NUMBERS, "state" => name).set(counts.of(state) as f64);
    }
    // A gauge of a pool stays for ever: pools are few, and they stay too.
    for (pool, counts) in copy.pool_counts().into_iter().take(POOLS_MAX) {
        for (state, name) in NUMBER_STATES {
            let labels = [("pool", pool.clone()), ("state", name.to_owned())];
            gauge!(POOL_NUMBERS, &labels).set(counts.of(state) as f64);
        }
    }
}

/// At most this many pools get gauges of their own.
const POOLS_MAX: usize = 100;

/// The states are spelled as in the label.
const NUMBER_STATES: [(NumberState, &str); 11] = [
    (NumberState::Active, "active"),
    (NumberState::Available, "available"),
    (NumberState::Blocked, "blocked"),
    (NumberState::Decommissioned, "decommissioned"),
    (NumberState::Pending, "pending"),
    (NumberState::PortedOut, "ported_out"),
    (NumberState::PortingIn, "porting_in"),
    (NumberState::PortingOut, "porting_out"),
    (NumberState::Quarantine, "quarantine"),
    (NumberState::Reserved, "reserved"),
    (NumberState::Suspended, "suspended"),
];

/// The log wrote and synced.
pub fn synced(took: Duration) {
    histogram!(FSYNC_SECONDS).record(took);
}

/// Files of tables became one.
pub fn tables_merged(took: Duration, bytes: u64) {
    histogram!(TABLES_MERGE_SECONDS).record(took);
    gauge!(TABLES_MERGE_BYTES).set(bytes as f64);
}

/// Records free disk space and file sizes.
pub fn disk(health: &Health, log_bytes: u64, tables_bytes: u64) {
    gauge!(DISK_FREE).set(health.free_bytes() as f64);
    gauge!(DISK_LOW).set(f64::from(u8::from(health.is_low())));
    gauge!(LOG_BYTES).set(log_bytes as f64);
    gauge!(TABLES_BYTES).set(tables_bytes as f64);
}

/// Watches opened (1) or closed (-1).
pub fn watchers(change: f64) {
    gauge!(WATCHERS).increment(change);
}

/// Counts a watch that this node ended.
pub fn watcher_cut(reason: &'static str) {
    counter!(WATCHERS_CUT, "reason" => reason).increment(1);
}

/// Log lines that may wait, which is about 2 MB.
const LOG_LINES_MAX: usize = 8_192;
static LOG_QUEUE: OnceLock<ErrorCounter> = OnceLock::new();

/// Sends the log to standard error, filtered by `VOXMESH_LOG` (default `info`). Lines go through a bounded
/// queue, so that a slow reader or disk never delays an election. Dropping the guard flushes the queue.
/// hickory-proto warns about every odd record that a client sends.
pub fn log() -> WorkerGuard {
    let filter = mesh_host::log::filter("RUST_LOG")
        .and_then(|text| tracing_subscriber::EnvFilter::try_new(text).ok())
        .unwrap_or_else(|| "info,h2=warn,tonic=warn,hyper=warn,hickory_proto=error".into());
    let queue = NonBlockingBuilder::default().lossy(true).buffered_lines_limit(LOG_LINES_MAX);
    let (writer, guard) = queue.thread_name("log").finish(BufWriter::new(std::io::stderr()));
    LOG_QUEUE.get_or_init(|| writer.error_counter());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        .with_ansi(mesh_host::log::has_colours())
        .init();
    guard
}

/// Counts lines that found no room, as of now.
pub fn log_lost() {
    let lost = LOG_QUEUE.get().map_or(0, ErrorCounter::dropped_lines);
    counter!(LOG_LOST).absolute(u64::try_from(lost).unwrap_or(u64::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rendering would count the samples itself, so the recorder is looked into instead.
    #[tokio::test]
    async fn samples_are_counted_and_let_go_without_a_scrape() {
        let handle = install().unwrap();
        for sum in ["sum: 4242.25", "sum: 8484.5"] {
            histogram!("unscraped").record(4_242.25);
            let counted = async {
                while !format!("{handle:?}").contains(sum) {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            };
            tokio::time::timeout(30 * UPKEEP, counted).await.expect(sum);
        }
    }

    #[test]
    fn names_are_unique_sorted_out_and_follow_the_convention() {
        let mut names: Vec<&str> = TABLE.iter().map(|(name, ..)| *name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), TABLE.len());
        for (name, kind, help) in TABLE {
            let counts = name.ends_with("_total");
            assert_eq!(counts, matches!(kind, Kind::Counter), "{name}");
            assert!(name.starts_with("control_") && !help.is_empty(), "{name}");
        }
    }
}
