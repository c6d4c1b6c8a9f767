//! Waiting for a condition.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Polls until `done` returns a value. A timeout error names `what`.
///
/// A slow attempt is followed by a longer pause, so that polling leaves the CPU to what it waits for.
pub async fn eventually<T>(
    what: &str,
    timeout: Duration,
    mut done: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        let began = Instant::now();
        if let Some(found) = done().await? {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            bail!("{what}: not within {timeout:?}");
        }
        tokio::time::sleep((began.elapsed() * 5).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
