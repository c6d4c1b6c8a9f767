//! The quality of a stream over time: points of 5 s, and their summary.

use proto::time::{Duration, Instant};

use super::meter::Level;
use super::timeline::PackedPoint;

/// Why a peer that may send is silent, or why one that should receive gets nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SilenceCause {
    NoPackets,
    /// Packets come, but from an address that may not send.
    WrongSource,
    /// Packets arrive with payload types that were not negotiated.
    CodecMismatch,
    /// Packets come plain where SRTP was agreed on.
    NotEncrypted,
    /// Packets come, and none is protected with the key agreed on (or plain Opus, which looks so).
    WrongKey,
    /// Another POP sends nothing of what the peer should hear.
    NoStream,
    /// Packets come and their audio is digital silence.
    Muted,
}

impl SilenceCause {
    /// They are in the order of their counters.
    pub const ALL: [Self; 7] = [
        Self::NoPackets,
        Self::WrongSource,
        Self::CodecMismatch,
        Self::NotEncrypted,
        Self::WrongKey,
        Self::NoStream,
        Self::Muted,
    ];

    /// Metrics and records use this name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoPackets => "no_packets",
            Self::WrongSource => "wrong_source",
            Self::CodecMismatch => "codec_mismatch",
            Self::NotEncrypted => "not_encrypted",
            Self::WrongKey => "wrong_key",
            Self::NoStream => "no_stream",
            Self::Muted => "muted",
        }
    }
}

/// A change in the middle of a peer's stream, which does not interrupt it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamChange {
    /// The SSRC changes: a new source at the same address, or one that had the SSRC of another
    /// (RFC 3550 §8.2).
    Ssrc,
    /// The sequence number jumps: the source restarted.
    Sequence,
    /// Packets became longer or shorter.
    PacketTime,
}

impl StreamChange {
    /// They are in the order of their counters.
    pub const ALL: [Self; 3] = [Self::Ssrc, Self::Sequence, Self::PacketTime];

    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ssrc => "ssrc",
            Self::Sequence => "sequence",
            Self::PacketTime => "packet_time",
        }
    }
}

/// What is rated every 5 s.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RatingScope {
    /// What a leg receives from its peer.
    Leg,
    /// What a leg's stream brings from another POP.
    Stream,
    /// What the peer of a leg hears, end to end.
    Call,
}

impl RatingScope {
    /// They are in the order of their counters.
    pub const ALL: [Self; 3] = [Self::Leg, Self::Stream, Self::Call];

    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leg => "leg",
            Self::Stream => "stream",
            Self::Call => "call",
        }
    }
}

/// A rating says how satisfied users are (G.107 table B.1; 4.2 is the bar of this mesh).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rating {
    /// MOS is 4.2 or more.
    Good,
    /// MOS is at least 4.0: users are satisfied.
    Fair,
    /// MOS is at least 3.6: some users are dissatisfied.
    Poor,
    /// MOS is at least 2.6: most users are dissatisfied.
    Bad,
    /// MOS is below 2.6.
    Unusable,
}

impl Rating {
    /// They are in the order of their counters.
    pub const ALL: [Self; 5] = [Self::Good, Self::Fair, Self::Poor, Self::Bad, Self::Unusable];

    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Fair => "fair",
            Self::Poor => "poor",
            Self::Bad => "bad",
            Self::Unusable => "unusable",
        }
    }

    pub fn of(mos: f64) -> Self {
        match mos {
            mos if mos >= 4.2 => Self::Good,
            mos if mos >= 4.0 => Self::Fair,
            mos if mos >= 3.6 => Self::Poor,
            mos if mos >= 2.6 => Self::Bad,
            _ => Self::Unusable,
        }
    }
}

/// The measurements of a stream over 5 s, or longer if points were merged.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Point {
    pub end: Instant,
    pub length: Duration,
    pub received: u64,
    pub lost: u64,
    /// Packets that came too late to be played.
    pub late: u64,
    /// BurstR of the losses (G.107 §3.5).
    pub burst_ratio: f64,
    /// The jitter is read at the end of the interval.
    pub jitter: Duration,
    /// The way was this much longer than at the stream's beginning, in µs.
    pub delay_change: Option<i64>,
    /// RTCP measures the round trip to the peer.
    pub round_trip: Option<Duration>,
    /// Frames played from packets, if this POP decodes.
    pub played: u64,
    pub concealed: u64,
    pub level: Option<Level>,
    pub silence: Option<SilenceCause>,
    /// The E-model rating is `None` when nothing was expected.
    pub r_factor: Option<f64>,
    pub mos: Option<f64>,
    /// The end-to-end MOS at the leg's peer in this interval, if the peer reports its loss.
    pub heard: Option<f64>,
}

impl Point {
    /// Merges both points: counts add up, and of ratings and delays the worse one stays.
    pub(super) fn with(self, next: Self) -> Self {
        let worse = |a: Option<f64>, b: Option<f64>| match (a, b) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        };
        Self {
            end: next.end,
            length: self.length + next.length,
            received: self.received + next.received,
            lost: self.lost + next.lost,
            late: self.late + next.late,
            burst_ratio: self.burst_ratio.max(next.burst_ratio),
            jitter: self.jitter.max(next.jitter),
            delay_change: self.delay_change.max(next.delay_change),
            round_trip: self.round_trip.max(next.round_trip),
            played: self.played + next.played,
            concealed: self.concealed + next.concealed,
            level: next.level.or(self.level),
            silence: next.silence.or(self.silence),
            r_factor: worse(self.r_factor, next.r_factor),
            mos: worse(self.mos, next.mos),
            heard: worse(self.heard, next.heard),
        }
    }
}

/// MOS goes from 1 to 4.5 in steps of 0.05.
const STEPS: usize = 71;
const STEP: f64 = 0.05;

#[derive(Debug, Clone, PartialEq)]
pub struct Summary {
    worst: Option<PackedPoint>,
    steps: [u16; STEPS],
    silent: Duration,
    last_silence: Option<SilenceCause>,
}

impl Default for Summary {
    fn default() -> Self {
        Self { worst: None, steps: [0; STEPS], silent: Duration::ZERO, last_silence: None }
    }
}

impl Summary {
    /// Builds the summary of a leg at another POP.
    pub fn from_remote(worst: Option<Point>, median_mos: Option<f64>) -> Self {
        let mut summary = Self { worst: worst.map(PackedPoint::from), ..Self::default() };
        // One point in the middle stands for all.
        if let Some(mos) = median_mos {
            summary.count(mos);
        }
        summary
    }

    /// Adds a point, if it is rated.
    pub(super) fn add(&mut self, point: &Point) {
        // The point is compared as it is kept: the earliest of equal ones stays.
        let kept = PackedPoint::from(*point);
        let Some(mos) = Point::from(kept).mos else { return };
        if self.worst().and_then(|worst| worst.mos).is_none_or(|worst| mos < worst) {
            self.worst = Some(kept);
        }
        self.count(mos);
    }

    fn count(&mut self, mos: f64) {
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "MOS is 1 to 4.5"
        )]
        let step = ((mos - 1.0) / STEP).round().max(0.0) as usize;
        if let Some(count) = self.steps.get_mut(step.min(STEPS - 1)) {
            *count = count.saturating_add(1);
        }
    }

    /// Adds to the total time of silence.
    pub fn add_silence(&mut self, time: Duration, cause: SilenceCause) {
        self.silent += time;
        self.last_silence = Some(cause);
    }

    /// Returns the total time without audio, counting silences of 10 s or more.
    pub const fn silent(&self) -> Duration {
        self.silent
    }

    /// Returns the cause of the last silence, even if it has ended.
    pub const fn last_silence(&self) -> Option<SilenceCause> {
        self.last_silence
    }

    /// Returns the worst point, the earliest of several: its MOS is the least.
    pub fn worst(&self) -> Option<Point> {
        self.worst.map(Point::from)
    }

    /// Returns the median MOS of all points, to 0.05.
    pub fn median_mos(&self) -> Option<f64> {
        let all: u64 = self.steps.iter().map(|&count| u64::from(count)).sum();
        let mut below = 0;
        let median = self.steps.iter().position(|&count| {
            below += u64::from(count);
            below * 2 >= all && all > 0
        })?;
        #[allow(clippy::cast_precision_loss, reason = "at most 71")]
        Some(1.0 + median as f64 * STEP)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn point(second: u64, mos: f64) -> Point {
        Point {
            end: Instant::from_millis(second * 1_000),
            length: Duration::from_secs(5),
            received: 250,
            lost: second % 3,
            late: 0,
            burst_ratio: 1.0,
            jitter: Duration::from_millis(second % 7),
            delay_change: Some(0),
            round_trip: None,
            played: 0,
            concealed: 0,
            level: None,
            silence: None,
            r_factor: Some(90.0),
            mos: Some(mos),
            heard: None,
        }
    }

    #[test]
    fn the_summary_knows_worst_and_median() {
        let mut summary = Summary::default();
        assert_eq!((summary.worst(), summary.median_mos()), (None, None));
        summary.add(&Point { mos: None, ..point(0, 0.0) });
        assert_eq!(summary.median_mos(), None, "nothing was expected, nothing is rated");
        for (n, mos) in [4.4, 4.4, 2.1, 4.2, 4.4, 2.1].into_iter().enumerate() {
            summary.add(&point(n as u64 * 5, mos));
        }
        let worst = summary.worst().unwrap();
        assert_eq!((worst.end, worst.mos), (Instant::from_millis(10_000), Some(2.1)));
        assert!((summary.median_mos().unwrap() - 4.2).abs() < 0.001);
    }
}
