//! Reports of POPs about which other POPs they can no longer reach on any path.
//!
//! The reports come with the heartbeats to every control node, so a leader has them first-hand and a new
//! leader has them already. Control nodes exchange only what they observe themselves. A leader without
//! witnesses fences nobody.

use std::collections::BTreeSet;

use proto::time::Instant;

use super::judge::STORM_PERCENT;
use super::{Liveness, TrackedPop, UNSEEN_MAX};

/// The reports of those other POPs that can be trusted.
pub(super) struct Witnesses<'a>(Vec<(&'a str, &'a BTreeSet<String>)>);

impl Witnesses<'_> {
    /// A majority of the others says that no path reaches it any more.
    pub(super) fn miss(&self, pop_id: &str) -> bool {
        let others = self.0.iter().filter(|(id, _)| *id != pop_id);
        let (mut heard, mut miss) = (0, 0);
        for (_, unseen) in others {
            heard += 1;
            miss += usize::from(unseen.contains(pop_id));
        }
        miss * 2 > heard
    }
}

impl Liveness {
    /// Takes what a POP said with its heartbeat: whom no path of it reaches any more.
    pub fn handle_unreachable_report(&mut self, pop_id: &str, epoch: u64, unseen: &[String]) {
        let named = unseen.iter().take(UNSEEN_MAX).filter(|id| self.pops.contains_key(*id));
        let unseen = named.cloned().collect();
        if let Some(known) = self.pops.get_mut(pop_id).filter(|known| known.epoch == epoch) {
            known.unseen = unseen;
        }
    }

    /// Returns the POPs that live as far as is known here, and were heard a moment ago.
    pub(super) fn witnesses(&self, now: Instant) -> Witnesses<'_> {
        let lives = |known: &TrackedPop| {
            !known.runs_apps
                && known.expired == Some(false)
                && !known.fenced
                && self.is_heard(known, now)
        };
        let living = self.pops.iter().filter(|(_, known)| lives(known));
        let living: Vec<(&str, &TrackedPop)> =
            living.map(|(id, known)| (id.as_str(), known)).collect();
        // Who misses many that are heard here is out of sight itself.
        let sees = |known: &TrackedPop| {
            let heard = |id: &&String| self.pops.get(*id).is_some_and(lives);
            let missed = known.unseen.iter().filter(heard).count();
            missed <= 1 || missed * 100 <= living.len() * STORM_PERCENT
        };
        let seeing = living.iter().filter(|(_, known)| sees(known));
        Witnesses(seeing.map(|(id, known)| (*id, &known.unseen)).collect())
    }
}
