//! Watchdog for the media threads. A thread that hangs or has died silences its calls, while SIP,
//! links and heartbeats continue normally.

use proto::time::{Duration, Instant};

/// A thread with nothing to do turns as often, so that it is seen to live.
pub(super) const IDLE_TURN_INTERVAL: Duration = Duration::from_millis(100);
/// One that has legs turns as often as they send, so that a delay of their packets is seen as its own.
pub(super) const BUSY_TURN_INTERVAL: Duration = Duration::from_millis(20);
/// A thread that stands still this long is worth a count.
const STALLED: Duration = Duration::from_secs(1);
/// It will not turn any more. Its turns are bounded and take milliseconds, and a busy machine gives
/// each thread a core many times a second, so this is far from both; to end a process whose thread
/// would have gone on costs every call a second, and those that nobody guards.
const HANG_TIMEOUT: Duration = Duration::from_secs(3);
/// One look adds this much at most: whoever looks has to run, too. So a process that was stopped,
/// or that hardly gets a core, does not blame its threads.
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// A change in the state of a thread, with its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Finding {
    /// It stands still for a second.
    Stalled(usize),
    /// It does not turn any more.
    Hung(usize),
}

/// Tracks the turns of all threads. Poll it at least each [`CHECK_INTERVAL_MAX`].
#[derive(Debug, Default)]
pub struct Watch {
    looked: Option<Instant>,
    /// Each thread's turn count, and how long it has been unchanged.
    threads: Vec<(u64, Duration)>,
}

impl Watch {
    /// Looks at the turns of each thread so far; each finding comes once.
    pub fn look(&mut self, turns: impl Iterator<Item = u64>, now: Instant) -> Option<Finding> {
        let before = self.looked.replace(now).unwrap_or(now);
        let passed = now.since(before).min(CHECK_INTERVAL_MAX);
        let mut found = None;
        for (number, turns) in turns.enumerate() {
            let Some((seen, still)) = self.threads.get_mut(number) else {
                self.threads.push((turns, Duration::ZERO));
                continue;
            };
            let was = *still;
            *still = if *seen == turns { was + passed } else { Duration::ZERO };
            *seen = turns;
            let is_news = |bound| was < bound && *still >= bound;
            if is_news(HANG_TIMEOUT) {
                return Some(Finding::Hung(number));
            }
            if is_news(STALLED) {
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
            let finding = watch.look([now.as_nanos(), 7].into_iter(), *now);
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
            [(Finding::Stalled(1), at(STALLED)), (Finding::Hung(1), at(HANG_TIMEOUT))]
        );
    }

    #[test]
    fn a_thread_that_goes_on_is_as_good_as_new() {
        let mut now = Instant::ZERO;
        let mut threads = Watch::default();
        for _ in 0..5 {
            let found = watch(&mut threads, &mut now, HANG_TIMEOUT - CHECK_INTERVAL);
            assert!(matches!(found.as_slice(), [(Finding::Stalled(1), _)]), "{found:?}");
            assert_eq!(threads.look([0, 8].into_iter(), now), None);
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
            assert_eq!(threads.look([1, 7].into_iter(), now), None);
            now += Duration::from_secs(2);
        }
    }
}
