//! Shares the history of changes with all watches: one buffer, no copy per watcher.
//!
//! A watch requests the changes after its revision. One that falls out of the buffer starts over; a slow
//! watch never blocks anything.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use control_core::watch::{Compacted, WatchLog};
use proto::control::Event;
use proto::id::Revision;
use tokio::sync::watch;

use crate::telemetry;

/// Watches that come back find the events of an hour of a busy day.
const EVENTS_MAX: usize = 65_536;
/// A watch takes this many events at once.
const BATCH: usize = 256;

pub struct Hub {
    log: Mutex<WatchLog>,
    revision: watch::Sender<Revision>,
    /// Each open watch has a position here, which goes with it.
    places: Mutex<Vec<Weak<AtomicU64>>>,
}

impl Hub {
    /// Starts at `revision`, with no earlier history.
    pub fn new(revision: Revision) -> Self {
        Self {
            log: Mutex::new(WatchLog::new(EVENTS_MAX, revision)),
            revision: watch::Sender::new(revision),
            places: Mutex::default(),
        }
    }

    pub fn push(&self, event: Event) {
        let revision = Revision(event.revision);
        lock(&self.log).push(event);
        self.revision.send_replace(revision);
    }

    /// The state jumped: events are missing.
    pub fn reset(&self, revision: Revision) {
        lock(&self.log).reset(revision);
        self.revision.send_replace(revision);
    }

    /// Registers a watch, which reports its position through the returned counter.
    pub fn enter(&self) -> Arc<AtomicU64> {
        let place = Arc::new(AtomicU64::new(u64::MAX));
        lock(&self.places).push(Arc::downgrade(&place));
        place
    }

    /// Sets the gauges of watches.
    pub fn measure(&self) {
        telemetry::watches(lock(&self.log).len(), self.lag());
    }

    /// Returns the events the slowest watch has still to take.
    fn lag(&self) -> u64 {
        let newest = self.revision.borrow().0;
        let mut places = lock(&self.places);
        places.retain(|place| place.strong_count() > 0);
        let open = places.iter().filter_map(Weak::upgrade);
        let behind = open.map(|place| newest.saturating_sub(place.load(Ordering::Relaxed)));
        behind.max().unwrap_or_default()
    }

    /// Subscribes to new revisions.
    pub fn subscribe(&self) -> watch::Receiver<Revision> {
        self.revision.subscribe()
    }

    /// Returns some events after `revision`, in order, without a gap.
    pub fn since(&self, revision: Revision) -> Result<Vec<Arc<Event>>, Compacted> {
        let log = lock(&self.log);
        Ok(log.since(revision)?.take(BATCH).collect())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(revision: u64) -> Event {
        Event { prev_revision: revision - 1, revision, changes: Vec::new() }
    }

    #[test]
    fn no_watch_continues_across_a_jump_of_the_state() {
        let hub = Hub::new(Revision(3));
        hub.push(event(4));
        assert!(hub.since(Revision(3)).is_ok());
        hub.reset(Revision(9));
        assert!(hub.since(Revision(4)).is_err());
    }

    #[test]
    fn the_slowest_open_watch_is_measured() {
        let hub = Hub::new(Revision(0));
        (1..=9).for_each(|revision| hub.push(event(revision)));
        assert_eq!(hub.lag(), 0, "nobody watches");
        let slow = hub.enter();
        let fast = hub.enter();
        assert_eq!(hub.lag(), 0, "both begin");
        slow.store(2, Ordering::Relaxed);
        fast.store(8, Ordering::Relaxed);
        assert_eq!(hub.lag(), 7);
        drop(slow);
        assert_eq!(hub.lag(), 1);
    }

    #[test]
    fn events_come_in_order_and_are_announced() {
        let hub = Hub::new(Revision(0));
        let revisions = hub.subscribe();
        (1..=3).for_each(|revision| hub.push(event(revision)));
        assert_eq!(*revisions.borrow(), Revision(3));
        let after: Vec<u64> = hub.since(Revision(1)).unwrap().iter().map(|e| e.revision).collect();
        assert_eq!(after, [2, 3]);
    }
}
