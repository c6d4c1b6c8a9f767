//! Detects whether this POP, or another, serves its callers badly.
//!
//! ```text
//!   signs ─▶ SicknessDetector ─┐
//!                              ├─ heartbeat ─▶ the leading control node ─▶ `Pop.sickness` in every view
//!   paths ─▶ PeerLossMonitor ──┘
//! ```
//!
//! A POP only reports complaints. The control plane, which sees them all, decides what follows, so that POPs
//! which fall sick together do not all close. `admission` and `takeover` act on the view.

mod peer_loss;
#[cfg(test)]
mod tests;

pub use peer_loss::{PeerLoss, PeerLossMonitor};
use proto::control::{Sign, Signs};
use proto::time::{Duration, Instant};

/// The shell measures at this interval.
pub const INTERVAL: Duration = Duration::from_millis(250);
/// One measurement counts for so long at most, so a single pause of any length is no sickness.
const SAMPLE_MAX: Duration = Duration::from_millis(500);
/// Good time makes up for bad time this many times more slowly.
const RECOVERY_FACTOR: u32 = 3;

/// The thresholds at which a sign counts.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    pub sign: Sign,
    read: fn(&Signs) -> u32,
    value: u32,
    /// The sign has to be at its limit for so long.
    lasting_ms: u64,
}

/// Of several signs, the first is complained of.
pub const LIMITS: [Limit; 6] = [
    Limit { sign: Sign::Late, read: |signs| signs.late_percent, value: 25, lasting_ms: 1_250 },
    Limit { sign: Sign::Queue, read: |signs| signs.queue_percent, value: 25, lasting_ms: 2_000 },
    Limit { sign: Sign::Drops, read: |signs| signs.drops_percent, value: 4, lasting_ms: 2_500 },
    Limit {
        sign: Sign::Loss,
        read: |signs| signs.loss_percent,
        value: peer_loss::LOSSY,
        lasting_ms: 1_250,
    },
    Limit { sign: Sign::Disk, read: |signs| signs.disk_ms, value: 1_000, lasting_ms: 3_000 },
    Limit { sign: Sign::Clock, read: |signs| signs.clock_ms, value: 5_000, lasting_ms: 1_250 },
];

impl Limit {
    /// Returns the measured value as a multiple of the limit.
    pub fn ratio(&self, signs: &Signs) -> f64 {
        f64::from((self.read)(signs)) / f64::from(self.value)
    }
}

/// The defences that the operator allows; none by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Defences {
    /// Only these signs make this POP sick.
    pub signs: Vec<Sign>,
    /// Live calls are handed over then.
    pub hand_over: bool,
    /// It is fenced if others ask it to hand over, and it does not answer.
    pub fence: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Score {
    bad: Duration,
    counts: bool,
}

/// Hysteresis over measurements, so that a single one neither raises nor clears a complaint.
#[derive(Debug, Default)]
pub struct SicknessDetector {
    defences: Defences,
    signs: Signs,
    measured: Option<Instant>,
    scores: [Score; LIMITS.len()],
}

impl SicknessDetector {
    pub fn new(defences: Defences) -> Self {
        Self { defences, ..Self::default() }
    }

    pub fn handle_signs(&mut self, signs: Signs, now: Instant) {
        let passed = now.since(self.measured.replace(now).unwrap_or(now)).min(SAMPLE_MAX);
        self.signs = signs;
        for (limit, score) in LIMITS.iter().zip(&mut self.scores) {
            let lasting = Duration::from_millis(limit.lasting_ms);
            if limit.ratio(&signs) >= 1.0 && self.defences.signs.contains(&limit.sign) {
                score.bad = (score.bad + passed).min(lasting);
                score.counts |= score.bad == lasting;
            } else {
                score.bad = score.bad.saturating_sub(passed / RECOVERY_FACTOR);
                score.counts &= !score.bad.is_zero();
            }
        }
    }

    pub fn complaint(&self) -> Option<Sign> {
        LIMITS.iter().zip(&self.scores).find(|(_, score)| score.counts).map(|(limit, _)| limit.sign)
    }

    /// Returns the last measurement.
    pub fn signs(&self) -> Signs {
        self.signs
    }

    pub fn defences(&self) -> &Defences {
        &self.defences
    }
}
