//! The one place that reads clocks: monotonic for the cores, wall for people and records.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::time::Instant;

/// The cores' origin lies this long before the process began: calls that it takes over from another
/// POP are older than it is. Longer calls count as that long.
const ORIGIN_OFFSET: Duration = Duration::from_secs(7 * 86_400);

/// With `None`, it waits for ever.
pub(crate) async fn sleep_until(at: Option<std::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Turns the system's monotonic clock into the cores' `Instant`, counted from [`ORIGIN_OFFSET`] it began.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    origin: std::time::Instant,
}

impl Clock {
    pub fn start() -> Self {
        Self { origin: std::time::Instant::now() }
    }

    pub fn now(&self) -> Instant {
        Instant::ZERO + (ORIGIN_OFFSET + self.origin.elapsed())
    }

    pub fn uptime(&self) -> Duration {
        self.origin.elapsed()
    }

    /// Converts a moment of the system's clock, for a core.
    pub fn instant(&self, at: std::time::Instant) -> Instant {
        let uptime = at.saturating_duration_since(self.origin);
        Instant::ZERO + (ORIGIN_OFFSET + uptime)
    }

    /// Converts a core's deadline for a timer of the system. Far deadlines come early, never late: the core
    /// is asked again.
    pub fn deadline(&self, at: Instant) -> std::time::Instant {
        let day = Duration::from_secs(86_400);
        let uptime = at.since(Instant::ZERO).saturating_sub(ORIGIN_OFFSET);
        self.origin + uptime.min(self.origin.elapsed() + day)
    }

    /// Returns the wall time of a moment that passed, right also after the wall clock was stepped.
    pub fn wall(&self, at: Instant) -> SystemTime {
        SystemTime::now().checked_sub(self.now().since(at)).unwrap_or(UNIX_EPOCH)
    }

    pub fn read_wall(&self) -> WallClockReading {
        WallClockReading(self.wall(Instant::ZERO).duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

/// One reading of the wall clock. Moments that it converts keep their order and distance.
#[derive(Debug, Clone, Copy)]
pub struct WallClockReading(Duration);

impl WallClockReading {
    pub fn to_unix_ns(self, at: Instant) -> u64 {
        u64::try_from((self.0 + at.since(Instant::ZERO)).as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn to_text(self, at: Instant) -> String {
        rfc3339(UNIX_EPOCH + self.0 + at.since(Instant::ZERO))
    }

    pub fn to_instant(self, unix_ms: u64) -> Instant {
        let since = Duration::from_millis(unix_ms).saturating_sub(self.0);
        Instant::from_nanos(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }
}

/// Returns the wall clock, in ms since the Unix epoch.
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Writes RFC 3339 in UTC with milliseconds: `2026-11-21T06:40:47.123Z`.
pub fn rfc3339(time: SystemTime) -> String {
    format!("{:.3}", timestamp(time))
}

/// Returns the UTC date: `2026-11-21`.
pub fn date(time: SystemTime) -> String {
    TimeZone::UTC.to_datetime(timestamp(time)).date().to_string()
}

pub(crate) fn system_time(time: Timestamp) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(u64::try_from(time.as_millisecond()).unwrap_or(0))
}

/// Clamps to the years 1970 to 9999.
pub(crate) fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp::try_from(time.max(UNIX_EPOCH)).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_gregorian() {
        let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        assert_eq!(rfc3339(at(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(date(at(951_782_400)), "2000-02-29");
        assert_eq!(date(at(951_868_800)), "2000-03-01");
        assert_eq!(rfc3339(at(1_795_243_247)), "2026-11-21T06:40:47.000Z");
        assert_eq!(rfc3339(at(1) - Duration::from_nanos(1)), "1970-01-01T00:00:00.999Z");
        assert_eq!(date(at(4_107_542_400)), "2100-03-01");
    }

    #[test]
    fn far_deadlines_do_not_overflow() {
        let clock = Clock::start();
        let far = clock.deadline(Instant::from_nanos(u64::MAX));
        assert!(far > std::time::Instant::now());
        assert!(clock.wall(clock.now()) <= SystemTime::now());
    }
}
