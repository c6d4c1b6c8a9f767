//! Starts a replica from stored data, or as a member of a new cluster.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft::{Config, RawNode, ReadOnlyOption};

use super::api::{
    Counters, HardState, Limits, Position, ReplicaConfig, RestoreError, Restored, Role,
};
use super::log::Log;
use super::prefer::Preference;
use super::proposals::{self, Proposals, Queue};
use super::reads::Reads;
use super::{Replica, members};
use crate::state::State;

impl Replica {
    /// Starts from the stored data, which is `Restored::default()` for a new node. Raft's own log output is
    /// discarded.
    pub fn new(config: ReplicaConfig, restored: Restored) -> Result<Self, RestoreError> {
        Self::with_logger(config, restored, &slog::Logger::root(slog::Discard, slog::o!()))
    }

    pub fn with_logger(
        config: ReplicaConfig,
        restored: Restored,
        logger: &slog::Logger,
    ) -> Result<Self, RestoreError> {
        let voters = check_config(&config)?;
        let ids: Vec<u64> = voters.iter().copied().collect();
        // A node that lost everything starts empty, but keeps its term and vote.
        let Restored { applied, tables, entries, .. } = &restored;
        let fresh = *applied == 0 && tables.is_empty() && entries.is_empty();
        let (restored, state) = if fresh && !ids.is_empty() {
            bootstrap(&ids, restored.hard_state)
        } else {
            let mut restored = restored;
            let state = State::from_tables(std::mem::take(&mut restored.tables))?;
            (restored, state)
        };
        check_restored(&config, &restored, &state)?;
        let conf_state = members::to_raft(&state.conf());
        let log = Log::new(conf_state, restored.hard_state, restored.base, &restored.entries)?;
        if restored.hard_state.commit > log.last().index {
            return Err(RestoreError::Corrupt("the log ends before the commit index"));
        }
        let term = raft::Storage::term(&log, restored.applied)
            .map_err(|_| RestoreError::Corrupt("the applied index is not in the log"))?;
        let raw = RawNode::new(&raft_config(&config, restored.applied), log, logger)
            .map_err(|_| RestoreError::Config("the Raft library rejected it"))?;
        let announced_role = (None, raw.raft.term, Role::Follower);
        let mut replica = Self {
            limits: Limits::default(),
            raw,
            state,
            applied: Position { index: restored.applied, term },
            applied_durable: restored.applied,
            changed: restored.applied,
            dirty: BTreeMap::new(),
            dirty_since: None,
            outstanding: None,
            persists: 0,
            commands: VecDeque::new(),
            proposals: Proposals::default(),
            reads: Reads::default(),
            queue: Queue::default(),
            clock_due: 0,
            incoming: Vec::new(),
            snapshots: BTreeMap::new(),
            snapshot_until: 0,
            members_since: restored.applied,
            snapshot_requested_until: 0,
            hashes: VecDeque::new(),
            early_election: None,
            preference: Preference::default(),
            last_contact: BTreeMap::new(),
            levels: BTreeMap::new(),
            level_due: 0,
            healthy_learners: BTreeMap::new(),
            announced_role,
            stamped_ms: 0,
            wall_ms: 0,
            tick: 0,
            halted: false,
            repair: None,
            counters: Counters::default(),
            config,
        };
        if fresh && restored.base.index > 0 {
            replica.persist_bootstrap(restored.base);
        }
        Ok(replica)
    }
}

fn check_config(config: &ReplicaConfig) -> Result<BTreeSet<u64>, RestoreError> {
    let voters: BTreeSet<u64> = config.voters.iter().map(|id| id.0).collect();
    if voters.len() != config.voters.len() {
        return Err(RestoreError::Config("a voter is listed twice"));
    }
    if voters.contains(&0) {
        return Err(RestoreError::Config("a voter has the id 0"));
    }
    if !voters.is_empty() && !voters.contains(&config.id.0) {
        return Err(RestoreError::Config("this node is not among the voters"));
    }
    let (min, max) = config.election_ticks;
    if config.heartbeat_ticks == 0 || min <= config.heartbeat_ticks || max <= min {
        return Err(RestoreError::Config("needs 0 < heartbeat < election min < election max"));
    }
    Ok(voters)
}

/// Every node of a new cluster begins with the same log of one applied entry, so that no message
/// ever speaks about the time before it, and with the voters in its state.
fn bootstrap(voters: &[u64], known: HardState) -> (Restored, State) {
    let base = Position { index: 1, term: 1 };
    let hard_state = HardState { term: known.term.max(1), vote: known.vote, commit: 1 };
    let restored = Restored { hard_state, base, applied: 1, ..Restored::default() };
    (restored, State::bootstrap(voters))
}

fn check_restored(
    config: &ReplicaConfig,
    restored: &Restored,
    state: &State,
) -> Result<(), RestoreError> {
    let stored = state.feature_level();
    let newest = config.levels.1;
    if stored > newest {
        return Err(RestoreError::FeatureLevel { stored, newest });
    }
    if state.is_removed(config.id.0) {
        return Err(RestoreError::Removed(config.id));
    }
    let Restored { hard_state, base, applied, entries, .. } = restored;
    let unborn = *base == Position::default()
        && (*applied, hard_state.commit) == (0, 0)
        && entries.is_empty()
        && state.entry_count() == 0;
    if unborn {
        return Ok(()); // It joins: a leader sends it everything.
    }
    if base.index == 0 || base.term == 0 || hard_state.term < base.term {
        return Err(RestoreError::Corrupt("the log's start position is missing"));
    }
    if state.group() != config.group {
        return Err(RestoreError::Group { stored: state.group(), own: config.group });
    }
    if !state.conf().is_sound() {
        return Err(RestoreError::Corrupt("nobody votes"));
    }
    if *applied < base.index || *applied > hard_state.commit {
        return Err(RestoreError::Corrupt("the applied index is outside the committed range"));
    }
    Ok(())
}

/// Ticks between the end of a leader's lease and the first election.
const LEASE_MARGIN_TICKS: u32 = 2;

fn raft_config(config: &ReplicaConfig, applied: u64) -> Config {
    let (min, max) = config.election_ticks;
    Config {
        id: config.id.0,
        election_tick: min as usize,
        heartbeat_tick: config.heartbeat_ticks as usize,
        applied,
        max_size_per_msg: 512 * 1024,
        max_inflight_msgs: 1024,
        check_quorum: true,
        pre_vote: true,
        // A voter refuses to vote until `election_tick` after the leader's last message. A candidate that
        // starts exactly then would be refused by voters whose ticks lag by one, and would wait a whole
        // timeout again.
        min_election_tick: (min + LEASE_MARGIN_TICKS).min(max - 1) as usize,
        max_election_tick: max as usize,
        read_only_option: ReadOnlyOption::Safe, // Not used: see `reads`.
        skip_bcast_commit: false,
        // raft-rs appends entries to a queued message that ends elsewhere when progress went back
        // in between; proposals are batched before they reach it instead.
        batch_append: false,
        priority: config.priority,
        max_uncommitted_size: proposals::UNCOMMITTED_BYTES_MAX as u64,
        max_committed_size_per_ready: 4 * 1024 * 1024,
    }
}
