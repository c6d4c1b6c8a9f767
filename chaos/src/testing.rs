//! What this crate's tests share.

use std::time::{Duration, Instant};

/// Only a failing test waits this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until the condition holds, and panics on timeout.
#[track_caller]
pub(crate) fn block_until(mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "the condition did not hold in time");
        std::thread::sleep(Duration::from_millis(5));
    }
}
