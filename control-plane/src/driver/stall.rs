//! Detection of a stalled disk. The driver syncs on its own thread, so a hung write stops this node's
//! heartbeats and the others elect a leader. This module redirects the node's clients at once and logs the
//! cause.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::pace::Pace;
use crate::telemetry;

const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// The start time of the write in progress.
#[derive(Debug)]
pub(super) struct WriteTimer {
    start: Instant,
    /// The milliseconds after `start` plus one, or 0 when no write is under way.
    since: AtomicU64,
}

impl WriteTimer {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { start: Instant::now(), since: AtomicU64::new(0) })
    }

    pub(super) fn begins(&self) {
        let after = self.start.elapsed().as_millis();
        self.since.store(u64::try_from(after).unwrap_or(u64::MAX - 1) + 1, Ordering::Relaxed);
    }

    pub(super) fn ends(&self) {
        self.since.store(0, Ordering::Relaxed);
    }

    fn takes(&self) -> Duration {
        match self.since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => self.start.elapsed().saturating_sub(Duration::from_millis(since - 1)),
        }
    }
}

/// Reports writes that exceed the election timeout, until the driver stops.
pub(super) async fn watch(writing: Weak<WriteTimer>, pace: Pace, stalled: watch::Sender<bool>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(writing) = writing.upgrade() else { return };
        let takes = writing.takes();
        telemetry::disk_write_age(takes);
        crate::health_metrics::note_election_timeout(pace.election());
        let now = takes > pace.election();
        if stalled.send_if_modified(|before| std::mem::replace(before, now) != now) {
            if now {
                tracing::error!(
                    ?takes,
                    "disk write stalled: this node cannot lead or accept writes"
                );
                telemetry::disk_stalled();
            } else {
                tracing::info!("disk writes resumed");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Timers;

    #[tokio::test]
    async fn a_write_that_hangs_is_noticed_and_forgiven() {
        let tick = Duration::from_millis(5);
        let timers = Timers { tick, election: tick * 10, fixed: true, ..Timers::default() };
        let writing = WriteTimer::new();
        let (stalled, mut seen) = watch::channel(false);
        tokio::spawn(watch(Arc::downgrade(&writing), Pace::new(timers), stalled));
        assert_eq!(writing.takes(), Duration::ZERO);
        writing.begins();
        seen.wait_for(|stalled| *stalled).await.unwrap();
        writing.ends();
        seen.wait_for(|stalled| !*stalled).await.unwrap();
        drop(writing);
        assert!(seen.changed().await.is_err(), "it ends with the driver");
    }
}
