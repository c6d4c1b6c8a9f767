//! Reports of POPs about which other POPs they can no longer reach on any path.
//!
//! The reports come with the heartbeats to every control node, so a leader has them first-hand and a new
//! leader has them already. Control nodes exchange only what they observe themselves. A leader without
//! witnesses fences nobody. Majorities count sites, because the members of one share its network.

use std::collections::BTreeMap;

use proto::site::has_majority;
use proto::time::Instant;

use super::expiry::STORM_PERCENT;
use super::{Liveness, TrackedPop, UNSEEN_MAX};

/// The reports of those other POPs that can be trusted.
pub(super) struct Witnesses<'a>(Vec<(&'a str, &'a TrackedPop)>);

impl Witnesses<'_> {
    /// Returns whether most sites report that no path reaches it.
    pub(super) fn miss(&self, pop_id: &str) -> bool {
        self.agree(pop_id, |witness| witness.unseen.contains(pop_id))
    }

    /// Returns whether most sites make this report. The other members speak for the POP's own site.
    pub(super) fn agree(&self, pop_id: &str, reports: impl Fn(&TrackedPop) -> bool) -> bool {
        has_majority(self.of(pop_id).map(|witness| (&witness.site, reports(witness))))
    }

    /// Returns all but the POP itself.
    pub(super) fn of(&self, pop_id: &str) -> impl Iterator<Item = &TrackedPop> {
        self.0.iter().filter(move |(id, _)| *id != pop_id).map(|(_, witness)| *witness)
    }
}

/// Returns whether too many of the living POPs are gone at once. A site counts once, and is gone with half its members.
/// Two sites are too few for a share, so there the POPs count.
pub(super) fn is_storm<'a>(living: impl Iterator<Item = (&'a TrackedPop, bool)>) -> bool {
    let mut sites = BTreeMap::<&str, (usize, usize)>::new();
    for (tracked, is_gone) in living {
        let (gone, all) = sites.entry(&tracked.site).or_default();
        (*gone, *all) = (*gone + usize::from(is_gone), *all + 1);
    }
    let (gone, all) = match sites.len() {
        ..3 => sites.values().fold((0, 0), |sum, site| (sum.0 + site.0, sum.1 + site.1)),
        count => (sites.values().filter(|(gone, all)| gone * 2 >= *all).count(), count),
    };
    gone > 1 && gone * 100 > all * STORM_PERCENT
}

impl Liveness {
    /// Handles the list of unreachable POPs in a heartbeat.
    pub fn handle_unreachable_report(&mut self, pop_id: &str, epoch: u64, unseen: &[String]) {
        let named = unseen.iter().take(UNSEEN_MAX).filter(|id| self.pops.contains_key(*id));
        let unseen = named.cloned().collect();
        if let Some(tracked) = self.pops.get_mut(pop_id).filter(|tracked| tracked.epoch == epoch) {
            tracked.unseen = unseen;
        }
    }

    /// Returns the POPs that are live in this node's view and sent a heartbeat a moment ago.
    pub(super) fn witnesses(&self, now: Instant) -> Witnesses<'_> {
        let lives = |tracked: &TrackedPop| {
            !tracked.runs_apps
                && tracked.expired == Some(false)
                && !tracked.fenced
                && !tracked.has_resigned()
                && self.has_recent_beat(tracked, now)
        };
        let living = self.pops.iter().filter(|(_, tracked)| lives(tracked));
        let living: Vec<(&str, &TrackedPop)> =
            living.map(|(id, tracked)| (id.as_str(), tracked)).collect();
        // A POP that cannot reach many sites whose heartbeats arrive here is itself cut off.
        let sees = |tracked: &TrackedPop| {
            let missed = living.iter().map(|(id, other)| (*other, tracked.unseen.contains(*id)));
            tracked.unseen.len() <= 1 || !is_storm(missed)
        };
        let seeing = living.iter().filter(|(_, tracked)| sees(tracked));
        Witnesses(seeing.copied().collect())
    }
}
