//! A leader gives votes to learners that asked for one, until there are three voters.
//!
//! One voter becomes three in one change, because two voters stop when either is lost. Nothing here removes a
//! member, or promotes a learner without `auto_promote`.

use std::collections::BTreeMap;

use proto::control::{MemberChange, member_change};
use proto::raft::command::Kind;
use proto::raft::{ChangeMembers, Command};

use super::Replica;

const VOTERS_WANTED: usize = 3;
/// A learner must answer and keep up for this long, so that one that keeps crashing gets no vote.
const HEALTHY_MS: u64 = 10_000;

/// Since when each learner that asked for a vote has been healthy, in Unix ms.
pub(super) type HealthyLearners = BTreeMap<u64, u64>;

impl Replica {
    pub(super) fn promote_learners(&mut self) {
        let conf = self.raw.store().conf_state();
        let missing = VOTERS_WANTED.saturating_sub(conf.voters.len());
        let earlier = std::mem::take(&mut self.healthy_learners);
        if !self.leads() || missing == 0 {
            return;
        }
        let asked = |id: &&u64| self.state.member(**id).is_some_and(|member| member.auto_promote);
        let healthy =
            conf.learners.iter().filter(asked).filter(|id| self.check_caught_up(**id).is_ok());
        // The clock may have been set back.
        let since = |id| earlier.get(id).map_or(self.wall_ms, |since| self.wall_ms.min(*since));
        self.healthy_learners = healthy.map(|id| (*id, since(id))).collect();
        let ready =
            self.healthy_learners.iter().filter(|(_, since)| self.wall_ms - **since >= HEALTHY_MS);
        let promote =
            |(id, _): (&u64, _)| MemberChange { kind: Some(member_change::Kind::Promote(*id)) };
        let changes: Vec<MemberChange> = ready.take(missing).map(promote).collect();
        if changes.len() < missing {
            return;
        }
        let kind = Kind::ChangeMembers(ChangeMembers { changes });
        if self.check_proposal(&kind).is_ok() {
            self.healthy_learners.clear();
            // The request id gives it a row in the audit log.
            let request_id = format!("promote-{}-{}", self.term(), self.wall_ms);
            let principal = format!("control/{}", self.config.id);
            self.queue.push(None, Command { request_id, principal, kind: Some(kind) });
        }
    }
}
