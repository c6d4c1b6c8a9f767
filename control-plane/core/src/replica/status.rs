//! The status of a replica.

use std::collections::BTreeSet;

use proto::id::NodeId;
use raft::StateRole;

use super::Replica;
use super::api::{Counters, Role, Status};
use crate::state::{Conf, State};

impl Replica {
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the log index up to which [`Replica::state`] holds effects.
    pub fn applied(&self) -> u64 {
        self.applied.index
    }

    /// Tables that stand at this index or behind it hold everything that was applied here.
    pub fn changed(&self) -> u64 {
        self.changed
    }

    pub fn voters(&self) -> Vec<u64> {
        self.raw.store().conf_state().voters.clone()
    }

    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.raw.raft.leader_id;
        (leader != raft::INVALID_ID).then_some(NodeId(leader))
    }

    pub fn id(&self) -> NodeId {
        self.config.id
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub fn status(&self) -> Status {
        let raft = &self.raw.raft;
        let progress = |id: &u64| Some((NodeId(*id), raft.prs().get(*id)?.matched));
        let leads = raft.state == StateRole::Leader;
        let Conf { voters, learners, voters_outgoing, .. } = self.state.conf();
        let members: BTreeSet<u64> =
            voters.into_iter().chain(learners).chain(voters_outgoing).collect();
        Status {
            id: self.config.id,
            role: role(raft.state),
            term: raft.term,
            leader: self.leader(),
            commit: raft.raft_log.committed,
            applied: self.applied.index,
            applied_durable: self.applied_durable,
            first_index: raft.raft_log.first_index(),
            last_index: raft.raft_log.last_index(),
            match_index: members.iter().filter(|_| leads).filter_map(progress).collect(),
            proposals: self.proposals.len() + self.queue.len(),
            commands: self.commands.len(),
        }
    }

    pub fn counters(&self) -> Counters {
        self.counters
    }
}

pub(super) fn role(state: StateRole) -> Role {
    match state {
        StateRole::Follower => Role::Follower,
        StateRole::PreCandidate => Role::PreCandidate,
        StateRole::Candidate => Role::Candidate,
        StateRole::Leader => Role::Leader,
    }
}
