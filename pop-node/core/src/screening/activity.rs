//! The recent events of each caller. When there are too many, the caller who has been quiet longest is
//! forgotten, so one who keeps calling stays.

use std::collections::{BTreeMap, BTreeSet};

use proto::call::CallerEventKind as Kind;
use proto::screening::{LIMIT_MAX, WINDOW_MAX_S};
use proto::time::{Duration, Instant};

/// About 50 MiB, if most callers call once.
const EVENTS_MAX: usize = 400_000;
/// For one caller and kind. Rules compare the count of one kind with twice that of another.
const KIND_EVENTS_MAX: usize = 4 * LIMIT_MAX as usize;
const LIFETIME: Duration = Duration::from_secs(WINDOW_MAX_S as u64);

#[derive(Debug, Clone, Copy)]
pub(super) struct Event {
    pub(super) at: Instant,
    pub(super) kind: Kind,
    pub(super) called: u64,
}

#[derive(Debug, Default)]
pub(super) struct Activity {
    /// Oldest first, and never empty.
    callers: BTreeMap<u64, Vec<Event>>,
    by_last_event: BTreeSet<(Instant, u64)>,
    events: usize,
}

impl Activity {
    pub(super) fn add(&mut self, key: u64, kind: Kind, called: u64, now: Instant) {
        let mut events = self.remove(key);
        let mut surplus = events.iter().filter(|old| old.kind == kind).count() >= KIND_EVENTS_MAX;
        events.retain(|old| {
            let is_surplus = old.kind == kind && std::mem::take(&mut surplus);
            !is_surplus && now.since(old.at) < LIFETIME
        });
        events.reserve_exact(1);
        events.push(Event { at: now, kind, called });
        self.events += events.len();
        self.callers.insert(key, events);
        self.by_last_event.insert((now, key));
        self.expire(now);
    }

    pub(super) fn remove(&mut self, key: u64) -> Vec<Event> {
        let events = self.callers.remove(&key).unwrap_or_default();
        self.events -= events.len();
        if let Some(last) = events.last() {
            self.by_last_event.remove(&(last.at, key));
        }
        events
    }

    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&(at, key)) = self.by_last_event.first()
            && (self.events > EVENTS_MAX || now.since(at) >= LIFETIME)
        {
            self.remove(key);
        }
    }

    pub(super) fn of(&self, key: u64) -> &[Event] {
        self.callers.get(&key).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_caller_ids_does_not_hide_a_caller_who_keeps_calling() {
        let mut activity = Activity::default();
        let mut now = Instant::ZERO;
        for key in 1..=2 * EVENTS_MAX as u64 {
            now += Duration::from_millis(1);
            activity.add(if key % 1_000 == 0 { 0 } else { key }, Kind::Call, 0, now);
        }
        assert_eq!(activity.events, EVENTS_MAX);
        assert_eq!((activity.of(0).len(), activity.of(1).len()), (KIND_EVENTS_MAX, 0));
        activity.expire(now + LIFETIME);
        assert_eq!((activity.events, activity.callers.len()), (0, 0));
    }
}
