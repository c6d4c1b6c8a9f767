//! Divides long work into slices, with pauses in which the shell serves other input.
//!
//! Such work runs on timers, which rank above SIP in the shell. Without pauses, new calls and the responses to
//! re-INVITEs would have no time. The core has no clock, so it learns how long a slice took from the next turn.

use proto::time::{Duration, Instant};

/// A half takes up to 0.2 ms. Slices get smaller where they take longer than this, because re-INVITEs that are
/// due meanwhile must be able to catch up.
const SLICE_TIME: Duration = Duration::from_millis(25);
const HALVES_MIN: usize = 8;
const HALVES_MAX: usize = 128;
/// A turn that begins this long after a slice began is a later one.
const NEXT_TURN: Duration = Duration::from_millis(1);

#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Slices {
    #[default]
    Idle,
    Running {
        began: Instant,
        halves: usize,
    },
    Paused {
        until: Instant,
        next_halves: usize,
    },
}

impl Slices {
    pub(super) fn deadline(self) -> Option<Instant> {
        match self {
            Self::Idle => None,
            Self::Running { began, .. } => Some(began + NEXT_TURN),
            Self::Paused { until, .. } => Some(until),
        }
    }

    /// Returns the size of a slice, if one is due. `pause_after` gets the time that the last one took.
    pub(super) fn poll(
        &mut self,
        pause_after: impl Fn(Duration) -> Duration,
        now: Instant,
    ) -> Option<usize> {
        match *self {
            _ if self.deadline().is_some_and(|at| now < at) => None,
            Self::Idle => Some(HALVES_MAX),
            Self::Running { began, halves } => {
                let took = now.since(began);
                let fitting = (halves as f64 * SLICE_TIME.div_duration_f64(took)) as usize;
                let next_halves = fitting.clamp(HALVES_MIN, HALVES_MAX);
                *self = Self::Paused { until: now + pause_after(took), next_halves };
                None
            }
            Self::Paused { next_halves, .. } => Some(next_halves),
        }
    }

    /// Notes a slice of this turn.
    pub(super) fn note(&mut self, halves: usize, has_more: bool, now: Instant) {
        *self = if has_more { Self::Running { began: now, halves } } else { Self::Idle };
    }
}
