//! The media plane's histograms in Prometheus's text format.
//!
//! The core has counted them into buckets already, and the `metrics` crate takes only single
//! samples: so they are written here, behind what its recorder renders.

use pop_media::media::{Counters, Measured, Rated};

use super::exposition::Exposition;
use crate::telemetry as t;

pub(super) fn render(counters: &Counters) -> String {
    let mut out = Exposition::default();
    for what in Measured::ALL {
        let metric = match what {
            Measured::Jitter => t::JITTER,
            Measured::RoundTrip => t::ROUND_TRIP,
            Measured::DelayChange => t::DELAY_CHANGE,
            Measured::BurstRatio => t::BURST_RATIO,
            Measured::Concealed => t::CONCEALED_RATIO,
        };
        out.begin(metric);
        for rated in [Rated::Leg, Rated::Stream] {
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
