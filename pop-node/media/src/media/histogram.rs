//! Histograms of the 5 s measurements, with fixed buckets for Prometheus.

use super::measure::Point;

/// What is measured every 5 s.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistogramMetric {
    /// Interarrival jitter is in seconds.
    Jitter,
    /// The round trip to the peer, by RTCP, is in seconds.
    RoundTrip,
    /// The growth of the delay since the stream began, in seconds.
    DelayChange,
    /// BurstR of the losses (G.107 §3.5), where there were any.
    BurstRatio,
    /// The share of frames that were concealed, if this POP decodes.
    Concealed,
}

const BOUNDS: usize = 8;

impl HistogramMetric {
    /// They are in the order of their counters.
    pub const ALL: [Self; 5] =
        [Self::Jitter, Self::RoundTrip, Self::DelayChange, Self::BurstRatio, Self::Concealed];

    /// Returns the greatest values of the classes but the last, ascending.
    const fn bounds(self) -> [f64; BOUNDS] {
        match self {
            Self::Jitter => [0.001, 0.002_5, 0.005, 0.01, 0.02, 0.04, 0.08, 0.16],
            Self::RoundTrip => [0.01, 0.025, 0.05, 0.1, 0.15, 0.25, 0.4, 0.8],
            Self::DelayChange => [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.2, 0.4],
            Self::BurstRatio => [1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 6.0, 10.0],
            Self::Concealed => [0.0, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25],
        }
    }

    #[allow(clippy::cast_precision_loss, reason = "microseconds and frames of 5 s")]
    fn of(self, point: &Point) -> Option<f64> {
        let frames = point.played + point.concealed;
        match self {
            Self::Jitter => (point.received > 0).then_some(point.jitter.as_secs_f64()),
            Self::RoundTrip => point.round_trip.map(|time| time.as_secs_f64()),
            Self::DelayChange => point.delay_change.map(|us| us as f64 / 1e6),
            Self::BurstRatio => (point.lost > 0).then_some(point.burst_ratio),
            Self::Concealed => (frames > 0).then(|| point.concealed as f64 / frames as f64),
        }
    }
}

/// Points are counted by what was measured of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Histogram {
    classes: [[u64; BOUNDS + 1]; HistogramMetric::ALL.len()],
    /// The sums of the values are in millionths. A way that became shorter adds nothing: to Prometheus a sum
    /// that falls is a restart.
    sums: [u64; HistogramMetric::ALL.len()],
}

impl Histogram {
    pub(super) fn count(&mut self, point: &Point) {
        let rows = self.classes.iter_mut().zip(&mut self.sums);
        for (what, (classes, sum)) in HistogramMetric::ALL.into_iter().zip(rows) {
            let Some(value) = what.of(point) else { continue };
            *sum = sum.saturating_add((value.max(0.0) * 1e6).round() as u64);
            let class = what.bounds().iter().take_while(|bound| value > **bound).count();
            classes.iter_mut().skip(class).take(1).for_each(|count| *count += 1);
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        let all = self.classes.iter_mut().flatten().zip(other.classes.iter().flatten());
        all.for_each(|(sum, more)| *sum += more);
        let sums = self.sums.iter_mut().zip(other.sums);
        sums.for_each(|(sum, more)| *sum = sum.saturating_add(more));
    }

    pub(super) fn sum(&self, what: HistogramMetric) -> f64 {
        self.sums.get(what as usize).map_or(0.0, |sum| *sum as f64 / 1e6)
    }

    /// Returns the bounds, and how many were up to each; the last one is infinite.
    pub(super) fn up_to(&self, what: HistogramMetric) -> impl Iterator<Item = (f64, u64)> {
        let classes = self.classes.get(what as usize).copied().unwrap_or_default();
        let bounds = what.bounds().into_iter().chain([f64::INFINITY]);
        bounds.zip(classes).scan(0, |sum, (bound, count)| {
            *sum += count;
            Some((bound, *sum))
        })
    }
}

#[cfg(test)]
mod tests {
    use proto::time::Duration;

    use super::super::measure::tests::point;
    use super::*;

    #[test]
    fn points_are_counted_up_to_each_bound() {
        let mut spread = Histogram::default();
        for ms in [1, 4, 4, 500] {
            spread.count(&Point { jitter: Duration::from_millis(ms), ..point(3, 4.4) });
        }
        let mut both = spread.clone();
        both.add(&spread);
        let counts = |what| both.up_to(what).map(|(_, count)| count).collect::<Vec<_>>();
        assert_eq!(counts(HistogramMetric::Jitter), [2, 2, 6, 6, 6, 6, 6, 6, 8]);
        assert_eq!(both.sum(HistogramMetric::Jitter), 1.018);
        assert_eq!(counts(HistogramMetric::RoundTrip), [0; 9], "nobody answered");
        assert_eq!(both.up_to(HistogramMetric::Jitter).last(), Some((f64::INFINITY, 8)));
    }
}
