//! When to read the legs whose packets go to another POP.
//!
//! Their frames wait for the next burst anyway. So while packets keep coming, these sockets do not wake the
//! thread: it reads them once for each burst, and sends to all POPs together. After a pause the first packet
//! wakes it, and leaves at once.

use proto::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(super) struct ReadPacing {
    /// When the last burst left, and the time until the next.
    last: Option<(Instant, Duration)>,
    is_by_clock: bool,
}

impl ReadPacing {
    /// Whether the sockets are to be kept from waking the thread.
    pub(super) const fn is_by_clock(&self) -> bool {
        self.is_by_clock
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.last.filter(|_| self.is_by_clock).map(|(at, interval)| at + interval)
    }

    /// Returns whether to read now. A thread that is awake anyway reads a little early, and saves a wake-up.
    pub(super) fn is_due(&mut self, is_readable: bool, now: Instant) -> bool {
        let is_early = self.last.is_some_and(|(at, interval)| now < at + interval * 3 / 4);
        self.is_by_clock |= is_readable && is_early;
        !is_early && (is_readable || self.is_by_clock)
    }

    /// Takes the time until the next burst, or `None` if there was nothing to send.
    pub(super) fn note_read(&mut self, interval: Option<Duration>, now: Instant) {
        self.last = interval.map(|interval| (now, interval));
        self.is_by_clock &= interval.is_some();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Option<Duration> = Some(Duration::from_millis(2));

    fn us(us: u64) -> Instant {
        Instant::from_nanos(us * 1_000)
    }

    #[test]
    fn one_call_is_read_at_once_and_many_by_the_clock_until_they_pause() {
        let mut pacing = ReadPacing::default();
        for at in [0, 20_000] {
            assert!(pacing.is_due(true, us(at)));
            pacing.note_read(INTERVAL, us(at));
            assert_eq!(pacing.deadline(), None);
        }
        assert!(!pacing.is_due(true, us(20_300)));
        assert_eq!(pacing.deadline(), Some(us(22_000)));
        assert!(!pacing.is_due(false, us(21_000)));
        assert!(pacing.is_due(false, us(21_600)));
        pacing.note_read(INTERVAL, us(21_600));
        assert_eq!(pacing.deadline(), Some(us(23_600)));
        assert!(pacing.is_due(false, us(23_600)));
        pacing.note_read(None, us(23_600));
        assert!(!pacing.is_by_clock() && !pacing.is_due(false, us(23_700)));
        assert!(pacing.is_due(true, us(23_700)));
    }
}
