//! Moves leadership to the voter of the highest priority (the preferred region), once that voter is healthy
//! and the cluster is calm.
//!
//! Calm means that for a while every voter was heard, the preferred one had caught up, nothing about the
//! members was under way, and the same node led. Leadership never moves during an outage: a transfer that
//! fails costs an election. Each move by preference makes the next one wait twice as long, until there was
//! peace for long: a node that comes and goes does not drag leadership with it.

use raft::StateRole;

use super::Replica;

/// The cluster must be stable for this many of the longest election timeouts: 15 s on a LAN.
const STABLE_ELECTIONS: u64 = 25;
/// The pause between two moves lasts at most this many calm periods.
const PAUSE_MAX: u64 = 64;
/// The preferred voter must be as close to the end of the log as this.
const BEHIND_MAX: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Preference {
    candidate: u64,
    /// It has been able to lead, and all calm, since this tick.
    since: u64,
    /// Leadership last moved by preference at this tick.
    moved: Option<u64>,
    /// The next move waits for this many calm periods.
    pause: u64,
}

impl Replica {
    fn stable_ticks(&self) -> u64 {
        u64::from(self.config.election_ticks.1).saturating_mul(STABLE_ELECTIONS)
    }

    pub(super) fn prefer(&mut self) {
        let candidate = self.preferred().unwrap_or_default();
        let stable = self.stable_ticks();
        let preference = &mut self.preference;
        if candidate == 0 || candidate != preference.candidate {
            preference.candidate = candidate;
            preference.since = self.tick;
            return;
        }
        let pause = preference.pause.max(1).saturating_mul(stable);
        let rested = preference.moved.is_none_or(|moved| self.tick - moved >= pause);
        if self.tick - preference.since < stable || !rested {
            return;
        }
        let peace = preference.moved.is_none_or(|moved| self.tick - moved >= pause * 8);
        preference.pause = if peace { 2 } else { (preference.pause * 2).min(PAUSE_MAX) };
        preference.moved = Some(self.tick);
        preference.since = self.tick;
        // The transfer is only refused when the candidate cannot lead after all; then the next calm is waited
        // for.
        if self.transfer_leader(Some(proto::id::NodeId(candidate))).is_ok() {
            self.counters.preferred += 1;
        }
    }

    /// Returns whom this leader would hand over to, if all is well now.
    fn preferred(&self) -> Option<u64> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return None;
        }
        let conf = self.raw.store().conf_state();
        let own = self.config.id.0;
        let all_active = conf.voters.iter().all(|id| *id == own || self.is_recently_active(*id));
        if raft.has_pending_conf() || !conf.voters_outgoing.is_empty() || !all_active {
            return None;
        }
        let candidate = self.successors().into_iter().next()?;
        let last = raft.raft_log.last_index();
        let matched = raft.prs().get(candidate).map_or(0, |progress| progress.matched);
        let close = matched.saturating_add(BEHIND_MAX) >= last;
        (close && self.priority_of(candidate) > self.priority_of(own)).then_some(candidate)
    }
}
