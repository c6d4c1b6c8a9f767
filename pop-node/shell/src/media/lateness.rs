//! How late a media thread runs, in a form that another thread can read at any moment.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use proto::time::{Duration, Instant};

use super::watch::BUSY_TURN_INTERVAL;

/// A jitter buffer hides less than this.
const AUDIBLE_DELAY: Duration = Duration::from_millis(40);

/// All values are in ns.
#[derive(Debug, Default)]
pub(super) struct Lateness {
    /// The next turn should be over by then. It is 0 while none is expected.
    due: AtomicU64,
    /// The sum of the audible delays.
    stalled: AtomicU64,
    longest: AtomicU64,
    /// The delay of the turn that was due then has been reported while it went on.
    reported: AtomicU64,
}

impl Lateness {
    /// The thread has turned, and sleeps for so long at most.
    pub(super) fn note_turn(&self, now: Instant, sleep: Duration) {
        let late = self.overdue(now);
        let due = self.due.swap((now + sleep).as_nanos(), Relaxed);
        if !late.is_zero() {
            let nanos = u64::try_from(late.as_nanos()).unwrap_or(0);
            if self.reported.load(Relaxed) != due {
                self.longest.fetch_max(nanos, Relaxed);
            }
            self.stalled.fetch_add(if late >= AUDIBLE_DELAY { nanos } else { 0 }, Release);
        }
    }

    /// Returns all audible delays so far, with the one that may be going on.
    pub(super) fn stalled(&self, now: Instant) -> Duration {
        // In this order, a delay that ends meanwhile is not counted twice.
        let past = Duration::from_nanos(self.stalled.load(Acquire));
        past + Some(self.overdue(now)).filter(|late| *late >= AUDIBLE_DELAY).unwrap_or_default()
    }

    /// Returns the longest delay since the last look. A hiccup must not seem to be two, so one that
    /// is seen while it goes on is not reported again when it ends.
    pub(super) fn take_longest(&self, now: Instant) -> Duration {
        let due = self.due.load(Relaxed);
        let ongoing = self.overdue(now);
        if ongoing > BUSY_TURN_INTERVAL {
            self.reported.store(due, Relaxed);
        }
        Duration::from_nanos(self.longest.swap(0, Relaxed)).max(ongoing)
    }

    fn overdue(&self, now: Instant) -> Duration {
        match self.due.load(Relaxed) {
            0 => Duration::ZERO,
            due => now.since(Instant::from_nanos(due)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audible_delays_count_once_whether_they_are_over_or_not() {
        let lateness = Lateness::default();
        let at = Instant::from_millis;
        let ms = Duration::from_millis;
        lateness.note_turn(at(1_000), ms(20));
        lateness.note_turn(at(1_050), ms(20));
        assert_eq!(
            (lateness.stalled(at(1_060)), lateness.take_longest(at(1_060))),
            (ms(0), ms(30))
        );
        assert_eq!(lateness.stalled(at(1_500)), ms(430));
        lateness.note_turn(at(1_500), ms(20));
        assert_eq!(lateness.stalled(at(1_500)), ms(430));
    }

    #[test]
    fn one_hiccup_is_seen_by_one_look() {
        let lateness = Lateness::default();
        let at = Instant::from_millis;
        let ms = Duration::from_millis;
        lateness.note_turn(at(1_000), ms(20));
        assert_eq!(lateness.take_longest(at(1_100)), ms(80));
        lateness.note_turn(at(1_101), ms(20));
        assert_eq!(lateness.take_longest(at(1_110)), ms(0));
    }
}
