//! Watchdog for the media threads. A thread that hangs or has died silences its calls, while SIP,
//! links and heartbeats continue normally.

use proto::time::{Duration, Instant};

/// An idle thread runs its loop this often, to show that it is alive.
pub(super) const IDLE_TURN_INTERVAL: Duration = Duration::from_millis(100);
/// A thread with legs runs at their packet rate, so that a delay of their packets shows as its own delay.
pub(super) const BUSY_TURN_INTERVAL: Duration = Duration::from_millis(20);
/// A thread whose loop has not run for this long counts as stalled.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// After this, a thread counts as hung. Its turns are bounded and take milliseconds, and a busy machine gives
/// each thread a core many times a second, so this is far from both; to end a process whose thread
/// would have gone on costs every call a second, and those that nobody guards.
const HANG_TIMEOUT: Duration = Duration::from_secs(3);
/// One check adds at most this much stall time, because the checker may have been paused too. So a
/// process that was stopped, or that hardly gets a core, does not blame its threads.
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// A change in the state of a thread, with its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    /// Its loop has not run for a second.
    Stalled(usize),
    /// Its loop has stopped.
    Hung(usize),
}

/// Tracks the turns of all threads. Poll it at least each [`CHECK_INTERVAL_MAX`].
#[derive(Debug, Default)]
pub struct Watch {
    checked_at: Option<Instant>,
    /// Each thread's turn count, and how long it has been unchanged.
    threads: Vec<(u64, Duration)>,
}

impl Watch {
    /// Checks each thread's turn count. Each finding is returned once.
    pub fn check(&mut self, turns: impl Iterator<Item = u64>, now: Instant) -> Option<Finding> {
        let before = self.checked_at.replace(now).unwrap_or(now);
        let passed = now.since(before).min(CHECK_INTERVAL_MAX);
        let mut found = None;
        for (number, turns) in turns.enumerate() {
            let Some((last_turns, stalled_for)) = self.threads.get_mut(number) else {
                self.threads.push((turns, Duration::ZERO));
                continue;
            };
            let was = *stalled_for;
            *stalled_for = if *last_turns == turns { was + passed } else { Duration::ZERO };
            *last_turns = turns;
            let has_crossed = |bound| was < bound && *stalled_for >= bound;
            if has_crossed(HANG_TIMEOUT) {
                return Some(Finding::Hung(number));
            }
            if has_crossed(STALL_THRESHOLD) {
                found = Some(Finding::Stalled(number));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHECK_INTERVAL: Duration = Duration::from_millis(50);

    /// Looks for so long at a thread that turns and one that does not.
    fn watch(watch: &mut Watch, now: &mut Instant, time: Duration) -> Vec<(Finding, Instant)> {
        let end = *now + time;
        let mut found = Vec::new();
        while *now < end {
            *now += CHECK_INTERVAL;
            let finding = watch.check([now.as_nanos(), 7].into_iter(), *now);
            found.extend(finding.map(|finding| (finding, *now)));
        }
        found
    }

    #[test]
    fn a_thread_that_stands_still_is_found_and_one_that_turns_is_not() {
        let mut now = Instant::ZERO;
        let mut threads = Watch::default();
        let found = watch(&mut threads, &mut now, Duration::from_secs(10));
        let at = |time| Instant::ZERO + CHECK_INTERVAL + time;
        assert_eq!(
            found,
            [(Finding::Stalled(1), at(STALL_THRESHOLD)), (Finding::Hung(1), at(HANG_TIMEOUT))]
        );
    }

    #[test]
    fn a_thread_that_goes_on_is_as_good_as_new() {
        let mut now = Instant::ZERO;
        let mut threads = Watch::default();
        for _ in 0..5 {
            let found = watch(&mut threads, &mut now, HANG_TIMEOUT - CHECK_INTERVAL);
            assert!(matches!(found.as_slice(), [(Finding::Stalled(1), _)]), "{found:?}");
            assert_eq!(threads.check([0, 8].into_iter(), now), None);
        }
    }

    #[test]
    fn a_process_that_stood_still_does_not_blame_its_threads() {
        let mut now = Instant::ZERO;
        let mut threads = Watch::default();
        watch(&mut threads, &mut now, CHECK_INTERVAL);
        // The process is stopped for an hour, then hardly ever on a core.
        now += Duration::from_secs(3_600);
        for _ in 0..9 {
            assert_eq!(threads.check([1, 7].into_iter(), now), None);
            now += Duration::from_secs(2);
        }
    }
}
