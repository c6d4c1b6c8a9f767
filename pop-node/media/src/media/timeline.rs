//! The quality timeline of a stream. It is bounded and compact, because each leg has one.

use std::collections::VecDeque;

use proto::time::{Duration, Instant};

use super::measure::{Point, SilenceCause};
use super::meter::Level;

/// A [`Point`] in a third of the space. Values saturate, and the greatest or least value of a field means
/// unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PackedPoint {
    end: Instant,
    length_ms: u32,
    received: u32,
    lost: u32,
    late: u32,
    played: u32,
    concealed: u32,
    jitter_us: u32,
    round_trip_us: u32,
    delay_change_us: i32,
    burst_ratio: Hundredths,
    r_factor: Hundredths,
    mos: Thousandths,
    heard: Thousandths,
    rms_dbov: Hundredths,
    peak_dbov: Hundredths,
    clipped: FixedPoint<10_000>,
    silence: Option<SilenceCause>,
}

/// An optional value between -327 and 327.
type Hundredths = FixedPoint<100>;
/// An optional value between -32 and 32.
type Thousandths = FixedPoint<1_000>;

/// An optional fixed-point value, in units of 1/`PARTS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FixedPoint<const PARTS: i16>(i16);

impl<const PARTS: i16> From<Option<f64>> for FixedPoint<PARTS> {
    #[allow(clippy::cast_possible_truncation, reason = "clamped; what is no number becomes 0")]
    fn from(value: Option<f64>) -> Self {
        let most = f64::from(i16::MAX);
        let parts = |value: f64| (value * f64::from(PARTS)).round().clamp(-most, most) as i16;
        Self(value.map_or(i16::MIN, parts))
    }
}

impl<const PARTS: i16> FixedPoint<PARTS> {
    fn value(self) -> Option<f64> {
        (self.0 != i16::MIN).then(|| f64::from(self.0) / f64::from(PARTS))
    }
}

fn count(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn micros(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX - 1)
}

impl From<Point> for PackedPoint {
    fn from(point: Point) -> Self {
        let level = |of: fn(Level) -> f64| point.level.map(of);
        let change = point.delay_change.map(|us| us.clamp(-i64::from(i32::MAX), i32::MAX.into()));
        Self {
            end: point.end,
            length_ms: u32::try_from(point.length.as_millis()).unwrap_or(u32::MAX),
            received: count(point.received),
            lost: count(point.lost),
            late: count(point.late),
            played: count(point.played),
            concealed: count(point.concealed),
            jitter_us: micros(point.jitter),
            round_trip_us: point.round_trip.map_or(u32::MAX, micros),
            delay_change_us: change.and_then(|us| i32::try_from(us).ok()).unwrap_or(i32::MIN),
            burst_ratio: Some(point.burst_ratio).into(),
            r_factor: point.r_factor.into(),
            mos: point.mos.into(),
            heard: point.heard.into(),
            rms_dbov: level(|level| level.rms_dbov).into(),
            peak_dbov: level(|level| level.peak_dbov).into(),
            clipped: level(|level| level.clipped).into(),
            silence: point.silence,
        }
    }
}

impl From<PackedPoint> for Point {
    fn from(kept: PackedPoint) -> Self {
        let micros = |us: u32| Duration::from_micros(us.into());
        let level = kept.rms_dbov.value().map(|rms_dbov| Level {
            rms_dbov,
            peak_dbov: kept.peak_dbov.value().unwrap_or_default(),
            clipped: kept.clipped.value().unwrap_or_default(),
        });
        Self {
            end: kept.end,
            length: Duration::from_millis(kept.length_ms.into()),
            received: kept.received.into(),
            lost: kept.lost.into(),
            late: kept.late.into(),
            burst_ratio: kept.burst_ratio.value().unwrap_or_default(),
            jitter: micros(kept.jitter_us),
            delay_change: Some(kept.delay_change_us).filter(|&us| us != i32::MIN).map(i64::from),
            round_trip: Some(kept.round_trip_us).filter(|&us| us != u32::MAX).map(micros),
            played: kept.played.into(),
            concealed: kept.concealed.into(),
            level,
            silence: kept.silence,
            r_factor: kept.r_factor.value(),
            mos: kept.mos.value(),
            heard: kept.heard.value(),
        }
    }
}

/// Ten minutes of 5 s points, or hours once older points are merged.
const POINTS_MAX: usize = 120;

/// A closed leg keeps this many: five minutes, or more.
const KEPT_MAX: usize = 60;

/// The points of a call: recent ones at full resolution, older ones increasingly merged.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Timeline(VecDeque<PackedPoint>);

impl Timeline {
    pub fn push(&mut self, point: Point) {
        if self.0.len() >= POINTS_MAX {
            self.thin();
        }
        self.0.push_back(point.into());
    }

    /// Returns the timeline as it is kept when the leg is closed, with room for its last point.
    pub fn shortened(mut self) -> Self {
        while self.0.len() > KEPT_MAX {
            self.thin();
        }
        self.0.shrink_to(self.0.len() + 1);
        self.0.reserve_exact(1);
        self
    }

    /// Merges pairs in the older half.
    fn thin(&mut self) {
        let newer = self.0.split_off(self.0.len() / 2);
        let mut older = std::mem::take(&mut self.0).into_iter();
        while let Some(first) = older.next() {
            let both = |second: PackedPoint| Point::from(first).with(second.into()).into();
            self.0.push_back(older.next().map_or(first, both));
        }
        self.0.extend(newer);
    }

    /// The oldest point comes first.
    pub fn points(&self) -> impl Iterator<Item = Point> {
        self.0.iter().map(|&kept| kept.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::measure::tests::point;
    use super::*;

    #[test]
    fn a_point_is_kept_small_and_says_the_same() {
        assert!(size_of::<PackedPoint>() <= 64, "{}", size_of::<PackedPoint>());
        let level = Some(Level { rms_dbov: -23.57, peak_dbov: -9.0, clipped: 0.125 });
        let full = Point {
            level,
            silence: Some(SilenceCause::Muted),
            delay_change: Some(-12_345),
            round_trip: Some(Duration::from_micros(71_234)),
            heard: Some(3.987),
            burst_ratio: 1.25,
            ..point(7, 4.41)
        };
        for point in
            [full, Point { mos: None, r_factor: None, delay_change: None, ..point(1, 0.0) }]
        {
            assert_eq!(Point::from(PackedPoint::from(point)), point);
        }
        let most = Point { received: u64::MAX, burst_ratio: 1e9, r_factor: Some(f64::NAN), ..full };
        let kept = Point::from(PackedPoint::from(most));
        assert_eq!((kept.received, kept.r_factor), (u32::MAX.into(), Some(0.0)));
        assert!((kept.burst_ratio - 327.67).abs() < 0.001, "{}", kept.burst_ratio);
    }

    proptest! {
        #[test]
        fn a_timeline_of_any_length_is_bounded_and_loses_no_count(n in 1..3_000_u64) {
            let mut timeline = Timeline::default();
            (1..=n).for_each(|n| timeline.push(point(n * 5, 1.0 + (n % 30) as f64 / 10.0)));
            let points: Vec<_> = timeline.points().collect();
            prop_assert!(points.len() <= POINTS_MAX);
            prop_assert_eq!(points.iter().map(|p| p.received).sum::<u64>(), n * 250);
            let length: Duration = points.iter().map(|p| p.length).sum();
            prop_assert_eq!(length, Duration::from_secs(n * 5));
            prop_assert!(points.windows(2).all(|w| w[0].end < w[1].end));
            prop_assert_eq!(points.last().map(|p| p.length), Some(Duration::from_secs(5)));
        }
    }
}
