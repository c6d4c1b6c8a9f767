//! Which paths are better than the one in use, each since when.

use std::collections::BTreeMap;

use proto::time::{Duration, Instant};

use super::Candidate;
use crate::overlay::Hop;

/// A better path is better by this much R.
pub(super) const BETTER_R: f64 = 4.0;
/// It also has this much less delay, or half the loss.
const BETTER_DELAY: Duration = Duration::from_millis(10);
/// A direct path counts as better than a relayed one unless it is worse by more than this.
const AS_GOOD_R: f64 = 0.5;
/// A path must stay better for this long.
pub(super) const BETTER_FOR: Duration = Duration::from_secs(5);
/// Copies cannot repair more loss than this on primary and standby together.
const JOINT_LOSS_MAX: f64 = 0.10;
/// Such loss counts once it has lasted this long.
pub(super) const UNREPAIRABLE_FOR: Duration = Duration::from_secs(1);

/// Each path has its own timer, so a change of the best candidate does not restart the wait.
#[derive(Debug, Clone, Default)]
pub(super) struct ImprovementTimers(BTreeMap<Hop, Instant>);

impl ImprovementTimers {
    pub(super) fn observe(&mut self, current: &Candidate, others: &[&Candidate], now: Instant) {
        let better = others.iter().filter(|other| other.is_better(current));
        let since = |hop: &Hop| self.0.get(hop).copied().unwrap_or(now);
        self.0 = better.map(|other| (other.hop.clone(), since(&other.hop))).collect();
    }

    pub(super) fn is_ripe(&self, path: &Candidate, after: Duration, now: Instant) -> bool {
        self.0.get(&path.hop).is_some_and(|since| now - *since >= after)
    }

    /// Returns the path that qualifies first, and when.
    pub(super) fn first(&self) -> Option<(&Hop, Instant)> {
        let (hop, since) = self.0.iter().min_by_key(|(_, since)| **since)?;
        Some((hop, *since + BETTER_FOR))
    }

    /// Restarts the wait of a path whose route changed, or of `all` paths if they are compared with it.
    pub(super) fn forget(&mut self, hop: &Hop, all: bool) {
        self.0.retain(|other, _| !all && other != hop);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Candidate {
    fn is_better(&self, than: &Self) -> bool {
        let much = self.score() - than.score() >= BETTER_R;
        let shorter = self.delay() + BETTER_DELAY <= than.delay();
        let cleaner = than.loss >= 0.005 && self.loss <= than.loss / 2.0;
        // A penalty from the operator or BGP is a reason in itself.
        let safer = than.risk - self.risk >= BETTER_R;
        much && (shorter || cleaner || safer) || self.spares_relay(than)
    }

    /// The path is as good, without another POP's processor and bandwidth, and with less that can fail.
    fn spares_relay(&self, than: &Self) -> bool {
        let direct = self.hop.via.is_none() && than.hop.via.is_some();
        direct && self.score() >= than.score() - AS_GOOD_R
    }

    /// Returns whether this path, though drained, is better than `other`, which loses far more. The
    /// limit is half of the loss that drives media here, so that it does not oscillate.
    pub(super) fn is_less_lossy_than(&self, other: &Self) -> bool {
        other.loss > JOINT_LOSS_MAX / 2.0 && self.loss < other.loss / 2.0
    }

    /// `from` loses more than copies can repair, and this does not.
    pub(super) fn saves_from(&self, from: &Self) -> bool {
        from.loss.min(1.0) > JOINT_LOSS_MAX && self.loss < from.loss / 2.0
    }
}
