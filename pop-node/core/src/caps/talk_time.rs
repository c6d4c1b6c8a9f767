//! The total talk time of a set of calls.

use proto::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(super) struct TalkTime {
    pub(super) calls: u32,
    until: Instant,
    total: Duration,
}

impl TalkTime {
    pub(super) fn total(&self, now: Instant) -> Duration {
        self.total + now.since(self.until) * self.calls
    }

    /// Changes the number of calls that accrue talk time from now on.
    pub(super) fn add_calls(&mut self, calls: i32, now: Instant) {
        self.total = self.total(now);
        self.until = now;
        self.calls = self.calls.saturating_add_signed(calls);
    }
}
