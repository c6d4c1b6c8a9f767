//! Limits the rate of new calls while calls in progress are served late.
//!
//! There is no limit until that happens. The rate then drops below the recent rate, and grows ever faster
//! while nothing is late, so it needs neither a capacity figure for the machine nor history.

use proto::time::{Duration, Instant};

const ROUND: Duration = Duration::from_millis(500);
/// Every machine has a hiccup now and then.
const LATE_SAMPLES_MAX: u32 = 1;
/// Fewer calls in a round are not why the POP is late.
const CALLS_MIN: u32 = 8;
/// Calls are never further apart. A POP that is late even so is sick.
const GAP_MAX: Duration = Duration::from_millis(200);
/// After so many rounds in time there is no limit again.
const CALM_ROUNDS: u32 = 30;
/// Turns that nobody took stay good for so long.
const SLACK: Duration = Duration::from_millis(50);
/// The call of another POP cannot wait here, so it may take a turn that is so far ahead.
const ADVANCE: Duration = Duration::from_millis(200);
/// A quarter of the shell's SIP queue. A much lower limit would let the queue run empty, and new calls would then
/// get the CPU time that a takeover needs.
const BACKLOG_MIN: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The interval between two calls; zero means no limit.
    gap: Duration,
    next: Instant,
    round_began: Instant,
    taken: u32,
    late_samples: u32,
    calm_rounds: u32,
    /// The SIP messages behind the last one that was read.
    pub(crate) backlog: usize,
}

impl Pace {
    /// Returns when the next call may be taken.
    pub(crate) fn next_turn(&self) -> Instant {
        self.next
    }

    pub(crate) fn take(&mut self, now: Instant) {
        self.taken = self.taken.saturating_add(1);
        let next = self.next + (now - self.next).saturating_sub(SLACK) + self.gap;
        // A cancelled call is taken out of turn, and a flood of them must leave no debt behind.
        self.next = next.min(now + ADVANCE + GAP_MAX);
    }

    pub(crate) fn take_in_advance(&mut self, now: Instant) -> bool {
        let has_turn = self.next <= now + ADVANCE;
        if has_turn {
            self.take(now);
        }
        has_turn
    }

    /// Takeovers then slow down. They run on timers, which rank above SIP, and would crowd out their own responses.
    pub(crate) const fn is_backlogged(&self) -> bool {
        self.backlog >= BACKLOG_MIN
    }

    pub(crate) fn note_lateness(&mut self, is_late: bool, now: Instant) {
        self.late_samples += u32::from(is_late);
        let length = now - self.round_began;
        if length < ROUND {
            return;
        }
        if self.late_samples > LATE_SAMPLES_MAX {
            self.calm_rounds = 0;
            if self.taken >= CALLS_MIN {
                self.gap = self.gap.max(length / self.taken);
            }
            self.gap = (self.gap * 9 / 8).min(GAP_MAX);
        } else if self.calm_rounds < CALM_ROUNDS {
            self.calm_rounds += 1;
            self.gap = self.gap * 50 / (50 + self.calm_rounds);
        } else {
            self.gap = Duration::ZERO;
        }
        self.round_began = now;
        self.taken = 0;
        self.late_samples = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_are_taken_out_of_turn_do_not_close_the_pop_for_long() {
        let mut pace = Pace { gap: GAP_MAX, ..Pace::default() };
        let now = Instant::from_millis(1_000);
        for _ in 0..1_000 {
            pace.take(now);
        }
        assert!(now < pace.next_turn() && pace.next_turn() < now + ROUND);
    }
}
