//! How campaigns and call-backs react to calls that were refused for want of capacity, before the phone rang.

use std::time::Duration;

/// Half of the lowest rate that carriers sell. Numbers that are always refused cannot slow a campaign further.
const CALLS_PER_MINUTE_MIN: u32 = 30;
const DOUBLING_TIME: Duration = Duration::from_secs(20);
/// The pause after each of the carrier's refusals in a row. The next one counts as an attempt.
const PAUSE_MINUTES: [u64; 4] = [1, 4, 16, 64];
/// The pause after a call that never went to the carrier. That says nothing about the number, so it is not counted.
const UNSENT_PAUSE: Duration = Duration::from_mins(5);

/// Returns the calls per minute after a refusal.
pub fn slow_down(calls_per_minute: u32) -> u32 {
    (calls_per_minute / 2).max(CALLS_PER_MINUTE_MIN)
}

/// Returns the calls per minute that are allowed some time after a slowdown.
pub fn speed_up(calls_per_minute: u32, elapsed: Duration) -> u32 {
    (f64::from(calls_per_minute) * elapsed.div_duration_f64(DOUBLING_TIME).exp2()) as u32
}

/// A further call that costs no attempt.
pub struct FreeRetry {
    /// Those of the carrier in a row, including the last.
    pub refusals: u32,
    pub pause: Duration,
}

impl FreeRetry {
    /// Returns `None` once the carrier has refused a number so often that the fault may be the number's.
    pub fn after(earlier_refusals: u32, is_from_carrier: bool) -> Option<Self> {
        if !is_from_carrier {
            return Some(Self { refusals: earlier_refusals, pause: UNSENT_PAUSE });
        }
        let minutes = PAUSE_MINUTES.get(earlier_refusals as usize)?;
        Some(Self { refusals: earlier_refusals + 1, pause: Duration::from_mins(*minutes) })
    }
}
