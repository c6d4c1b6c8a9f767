//! When POPs were last paused or out of reach. Messages arrive late around such a time, so a record cannot take
//! the moment of their arrival for that of the event.

use std::collections::BTreeMap;

use proto::id::PopId;
use proto::time::{Duration, Instant};

use crate::resources::Resources;

/// A peer repeats a lost BYE after 4 s at most (T2 of RFC 3261).
pub(crate) const LATE_BYE_WINDOW: Duration = Duration::from_secs(5);
/// More than a message takes around the world.
const DELAY_MS_MAX: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Interruptions {
    /// When other POPs were reached again.
    returns: BTreeMap<PopId, Instant>,
    /// The start and end of this process's last pause.
    pause: Option<(Instant, Instant)>,
}

impl Interruptions {
    pub(crate) fn note_return(&mut self, pop: &PopId, now: Instant) {
        self.returns.retain(|_, ended| now.since(*ended) < LATE_BYE_WINDOW);
        self.returns.insert(pop.clone(), now);
    }

    pub(crate) fn note_pause(&mut self, began: Instant, now: Instant) {
        self.pause = Some((began, now));
    }

    /// Returns the start of a pause that has just ended.
    pub(crate) fn find_pause(&self, now: Instant) -> Option<Instant> {
        self.pause.filter(|(_, ended)| now.since(*ended) < LATE_BYE_WINDOW).map(|(began, _)| began)
    }

    /// Returns the start of such a pause if it was so long that the calls which end now have ended in it.
    pub(crate) fn find_long_pause(&self, now: Instant) -> Option<Instant> {
        let is_long = self.pause.is_some_and(|(began, ended)| ended.since(began) > LATE_BYE_WINDOW);
        self.find_pause(now).filter(|_| is_long)
    }

    fn is_recent(&self, pop: &PopId, now: Instant) -> bool {
        self.returns.get(pop).is_some_and(|ended| now.since(*ended) < LATE_BYE_WINDOW)
    }
}

impl Resources {
    /// Returns whether what arrives now may be late, from a peer here or from the POP `other`.
    pub(crate) fn may_be_late(&self, other: Option<&PopId>, now: Instant) -> bool {
        let interruptions = &self.records.interruptions;
        interruptions.find_pause(now).is_some()
            || other.is_some_and(|pop| {
                self.unseen_pops.contains(pop) || interruptions.is_recent(pop, now)
            })
    }

    /// Returns whether a message that was sent at this time was held up. If the wall clocks differ that much, a
    /// record is called estimated without need, which is better than correcting it by them.
    pub(crate) fn was_held_up(&self, sent_unix_ms: u64, now: Instant) -> bool {
        sent_unix_ms > 0 && self.router.unix_ms(now).saturating_sub(sent_unix_ms) > DELAY_MS_MAX
    }
}
