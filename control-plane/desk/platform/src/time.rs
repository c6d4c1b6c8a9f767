//! Points in time, the clock, and ids that sort by it.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use uuid::{NoContext, Uuid};

pub const SECOND: Duration = Duration::from_secs(1);
pub const MINUTE: Duration = Duration::from_mins(1);
pub const HOUR: Duration = Duration::from_hours(1);
pub const DAY: Duration = Duration::from_hours(24);

/// Unix milliseconds in the database, in JSON and as text. Its arithmetic saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    pub const MIN: Self = Self(i64::MIN);
    pub const EPOCH: Self = Self(0);
    pub const MAX: Self = Self(i64::MAX);

    pub const fn from_millis(unix_ms: i64) -> Self {
        Self(unix_ms)
    }

    pub const fn from_secs(unix_s: i64) -> Self {
        Self(unix_s.saturating_mul(1_000))
    }

    pub const fn as_millis(self) -> i64 {
        self.0
    }

    pub fn as_secs(self) -> i64 {
        self.periods(SECOND)
    }

    /// Counts the whole periods of a length since 1970.
    pub fn periods(self, length: Duration) -> i64 {
        self.0.div_euclid(millis(length))
    }

    /// Rounds down to the start of its period, such as its day in UTC.
    pub fn floor(self, length: Duration) -> Self {
        Self(self.periods(length).saturating_mul(millis(length)))
    }

    /// Returns zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.max(earlier).abs_diff(earlier)
    }

    pub const fn abs_diff(self, other: Self) -> Duration {
        Duration::from_millis(self.0.abs_diff(other.0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(millis(duration)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(millis(duration)))
    }
}

impl From<jiff::Timestamp> for Timestamp {
    fn from(time: jiff::Timestamp) -> Self {
        Self(time.as_millisecond())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl JsonSchema for Timestamp {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        i64::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        i64::json_schema(generator)
    }
}

/// Converts a duration for SQL, or for a field whose name ends with `_ms`.
pub fn millis(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

thread_local! {
    /// The next reading of a simulated clock. A scenario and its server share one thread, so others keep their time.
    static SIMULATED: Cell<Option<Timestamp>> = const { Cell::new(None) };
}

/// Work on a blocking thread must get the time from its caller, whose clock a test may simulate.
pub fn now() -> Timestamp {
    let Some(time) = SIMULATED.get() else { return jiff::Timestamp::now().into() };
    SIMULATED.set(Some(time + Duration::from_millis(1)));
    time
}

/// Replaces this thread's clock, for tests. Only [`advance_clock`] moves it, and a millisecond for each reading.
pub fn simulate_clock(start: Timestamp) {
    SIMULATED.set(Some(start));
}

pub fn advance_clock(duration: Duration) {
    simulate_clock(now() + duration);
}

pub fn rfc3339(time: Timestamp) -> String {
    format!("{:.3}", jiff::Timestamp::from_millisecond(time.0).unwrap_or_default())
}

/// Ids sort by their time.
pub fn new_id() -> String {
    if SIMULATED.get().is_none() {
        return Uuid::now_v7().to_string();
    }
    let time = now().since(Timestamp::EPOCH);
    Uuid::new_v7(uuid::Timestamp::from_unix(NoContext, time.as_secs(), time.subsec_nanos()))
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_from_outside_never_overflow() {
        assert_eq!(Timestamp::from_secs(i64::MAX) + DAY, Timestamp::MAX);
        assert_eq!((Timestamp::MIN - Duration::MAX).floor(DAY), Timestamp::MIN);
        assert_eq!(millis(Timestamp::MAX.since(Timestamp::MIN)), i64::MAX);
        assert_eq!(Timestamp::MIN.since(Timestamp::MAX), Duration::ZERO);
    }

    /// Leases in the table `meta` are compared as text.
    #[test]
    fn it_is_written_as_milliseconds() {
        let time = Timestamp::from_secs(61).floor(MINUTE);
        assert_eq!(format!("{time:07} {}", serde_json::json!(time)), "0060000 60000");
    }
}
