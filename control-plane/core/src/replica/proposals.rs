//! Which proposals of this node wait for which log index.
//!
//! A proposal is identified by the (index, term) that raft gave it. It succeeded if that index is applied
//! with that term, and failed if another entry is. Until then the outcome is unknown; after a timeout it is
//! reported as such, and the client retries with the same request id.

use std::collections::{BTreeMap, VecDeque};

use prost::Message as _;
use proto::raft::{Command, LogRecord};
use raft::prelude::Entry;

use super::api::Position;
use super::members;

pub(super) const PROPOSALS_MAX: usize = 65_536;

/// At most this many bytes wait for a quorum at once, in raft and in the queue.
pub(super) const UNCOMMITTED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The commands of one turn are proposed together, with one append to each follower and one write.
#[derive(Default)]
pub(super) struct Queue {
    /// A command without a number is this node's own.
    commands: Vec<(Option<u64>, Command)>,
    bytes: usize,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(super) fn is_full(&self, uncommitted: usize) -> bool {
        uncommitted.saturating_add(self.bytes) > UNCOMMITTED_BYTES_MAX / 2
    }

    pub(super) fn push(&mut self, proposal: Option<u64>, command: Command) {
        self.bytes = self.bytes.saturating_add(command.encoded_len());
        self.commands.push((proposal, command));
    }

    pub(super) fn take(&mut self) -> Vec<(Option<u64>, Command)> {
        self.bytes = 0;
        std::mem::take(&mut self.commands)
    }
}

/// Builds a log entry; raft gives it its place.
pub(super) fn entry(log_time_ms: u64, proposer: u64, proposal: u64, command: Command) -> Entry {
    members::entry(&LogRecord { log_time_ms, proposal, proposer, command: Some(command) })
}

struct UncommittedProposal {
    term: u64,
    proposal: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Resolution {
    Applied(u64),
    /// Another entry took its place.
    Lost(u64),
}

#[derive(Default)]
pub(super) struct Proposals {
    by_index: BTreeMap<u64, UncommittedProposal>,
    /// Deadlines are in ticks. Both they and the positions rise in order of arrival.
    deadlines: VecDeque<(u64, Position)>,
    /// Those of older terms are given up at this tick: the leader that took them is gone.
    expire_all_at: Option<u64>,
}

impl Proposals {
    pub(super) fn len(&self) -> usize {
        self.by_index.len()
    }

    /// Returns the proposal that waited there before, which is lost.
    #[must_use]
    pub(super) fn insert(&mut self, at: Position, proposal: u64, deadline: u64) -> Option<u64> {
        self.deadlines.push_back((deadline, at));
        let waiting = UncommittedProposal { term: at.term, proposal };
        self.by_index.insert(at.index, waiting).map(|old| old.proposal)
    }

    pub(super) fn settle(&mut self, at: Position) -> Option<Resolution> {
        let waiting = self.by_index.remove(&at.index)?;
        Some(if waiting.term == at.term {
            Resolution::Applied(waiting.proposal)
        } else {
            Resolution::Lost(waiting.proposal)
        })
    }

    /// Leadership ended: proposals that are undecided at `tick` time out.
    pub(super) fn leadership_lost(&mut self, tick: u64) {
        self.expire_all_at = Some(tick);
    }

    /// Everything up to `index` was jumped over by a snapshot.
    pub(super) fn take_skipped(&mut self, index: u64) -> Vec<u64> {
        let later = self.by_index.split_off(&index.saturating_add(1));
        let gone = std::mem::replace(&mut self.by_index, later);
        gone.into_values().map(|waiting| waiting.proposal).collect()
    }

    /// Returns the proposals that have timed out at `tick`, in `term`.
    pub(super) fn take_expired(&mut self, tick: u64, term: u64) -> Vec<u64> {
        let mut lost = Vec::new();
        if self.expire_all_at.is_some_and(|at| at <= tick) {
            self.expire_all_at = None;
            self.by_index.retain(|_, waiting| {
                let keep = waiting.term == term;
                if !keep {
                    lost.push(waiting.proposal);
                }
                keep
            });
        }
        while let Some((_, at)) = self.deadlines.pop_front_if(|(deadline, _)| *deadline <= tick) {
            let same = self.by_index.get(&at.index).is_some_and(|w| w.term == at.term);
            if same && let Some(waiting) = self.by_index.remove(&at.index) {
                lost.push(waiting.proposal);
            }
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64, term: u64) -> Position {
        Position { index, term }
    }

    #[test]
    fn each_proposal_has_one_fate() {
        let mut p = Proposals::default();
        assert_eq!(p.insert(at(5, 2), 50, 10), None);
        assert_eq!(p.insert(at(6, 2), 60, 10), None);
        assert_eq!(p.insert(at(7, 2), 70, 11), None);
        assert_eq!(p.settle(at(5, 2)), Some(Resolution::Applied(50)));
        assert_eq!(p.settle(at(6, 3)), Some(Resolution::Lost(60)));
        assert_eq!(p.settle(at(6, 3)), None);
        assert_eq!(p.insert(at(7, 4), 71, 20), Some(70));
        assert_eq!(p.take_expired(19, 4), Vec::<u64>::new(), "70's deadline does not reach 71");
        assert_eq!(p.take_expired(20, 4), [71]);
        assert_eq!(p.len(), 0);
    }

    #[test]
    fn lost_leadership_gives_up_older_terms_only() {
        let mut p = Proposals::default();
        assert_eq!(p.insert(at(5, 2), 50, 100), None);
        p.leadership_lost(10);
        assert_eq!(p.insert(at(6, 3), 60, 100), None);
        assert_eq!(p.take_expired(9, 3), Vec::<u64>::new());
        assert_eq!(p.take_expired(10, 3), [50]);
        assert_eq!(p.take_skipped(6), [60]);
        assert_eq!(p.take_expired(100, 3), Vec::<u64>::new());
    }
}
