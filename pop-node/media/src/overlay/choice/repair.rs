//! How much redundancy a lossy path needs; up at once, down after ten quiet seconds.

use proto::time::{Duration, Instant};

use super::Candidate;

/// From here on a repeat is worth its bytes: R falls by one at about 0.4 % (G.711, G.107).
const AGAIN: f64 = 0.005;
/// From here on only another path helps.
const COPY: f64 = 0.02;
/// Primary and standby together lose so much that a third copy is worth its bytes.
const COPY_AND_AGAIN: f64 = 0.002;
/// With more queueing the loss may be congestion, which a third copy would make worse.
const QUEUEING_MAX: Duration = Duration::from_millis(50);
/// Repeats would not survive this many bursts in the last 10 s.
const BURSTS: u32 = 2;
/// Repair is reduced only after this long below half of the limit.
const STEP_DOWN_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Step {
    #[default]
    Nothing,
    Again,
    Copy,
    CopyAndAgain,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Repair {
    step: Step,
    /// The present step was last needed then.
    needed: Instant,
}

impl Repair {
    pub(super) fn step(
        &mut self,
        path: &Candidate,
        standby: Option<&Candidate>,
        now: Instant,
    ) -> Step {
        let to_keep = wanted(path, standby, 0.5);
        let wanted = wanted(path, standby, 1.0);
        if wanted >= self.step {
            self.step = wanted;
            self.needed = now;
        } else if to_keep >= self.step {
            self.needed = now;
        } else if now - self.needed >= STEP_DOWN_AFTER {
            self.step = wanted;
            self.needed = now;
        }
        self.step
    }
}

fn wanted(path: &Candidate, standby: Option<&Candidate>, scale: f64) -> Step {
    let bursts = path.bursts >= BURSTS && path.loss >= AGAIN * scale;
    let standby = standby.filter(|standby| standby.queueing.max(path.queueing) < QUEUEING_MAX);
    if standby.is_some_and(|standby| path.loss * standby.loss > COPY_AND_AGAIN * scale) {
        Step::CopyAndAgain
    } else if path.loss > COPY * scale || bursts || path.shaky {
        Step::Copy
    } else if path.loss >= AGAIN * scale {
        Step::Again
    } else {
        Step::Nothing
    }
}
