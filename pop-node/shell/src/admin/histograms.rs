//! The media plane's histograms in Prometheus's text format.
//!
//! The core has counted them into buckets already, and the `metrics` crate takes only single
//! samples: so they are written here, behind what its recorder renders.

use pop_media::media::{Counters, HistogramMetric, RatingScope};

use super::exposition::Exposition;
use crate::telemetry as t;

pub(super) fn render(counters: &Counters) -> String {
    let mut out = Exposition::default();
    for what in HistogramMetric::ALL {
        let metric = match what {
            HistogramMetric::Jitter => t::JITTER,
            HistogramMetric::RoundTrip => t::ROUND_TRIP,
            HistogramMetric::DelayChange => t::DELAY_CHANGE,
            HistogramMetric::BurstRatio => t::BURST_RATIO,
            HistogramMetric::Concealed => t::CONCEALED_RATIO,
        };
        out.begin(metric);
        for rated in [RatingScope::Leg, RatingScope::Stream] {
            let buckets = Vec::from_iter(counters.spread(rated, what));
            out.histogram(
                &format!("of=\"{}\"", rated.name()),
                &buckets,
                counters.spread_sum(rated, what),
            );
        }
    }
    out.text
}
