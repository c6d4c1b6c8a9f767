//! Prometheus's text format, for metrics that bypass the `metrics` recorder. The recorder never
//! drops a series, accepts neither prebuilt histograms nor fractional counters, and is slow with
//! many labels.

use std::fmt::{Arguments, Display, Write as _};

use crate::telemetry::{Kind, Metric};

/// Values of labels are ids and words of ours, which need no escaping.
#[derive(Default)]
pub(super) struct Exposition {
    pub(super) text: String,
    name: &'static str,
}

impl Exposition {
    /// The samples that follow are of this metric.
    pub(super) fn begin(&mut self, metric: Metric) -> &mut Self {
        let (name, kind) = match metric.kind {
            Kind::Counter => (metric.name, "counter"),
            Kind::Gauge => (metric.name, "gauge"),
            Kind::Buckets => (metric.name.trim_end_matches("_bucket"), "histogram"),
        };
        self.name = name;
        self.text += &format!("# HELP {name} {}\n# TYPE {name} {kind}\n", metric.help);
        self
    }

    pub(super) fn value(&mut self, value: &dyn Display) {
        self.line(format_args!(" {value}"));
    }

    pub(super) fn sample(&mut self, labels: Arguments<'_>, value: &dyn Display) {
        self.line(format_args!("{{{labels}}} {value}"));
    }

    /// Each bucket counts those before it, too, and the last one has no bound.
    pub(super) fn histogram(&mut self, labels: &str, buckets: &[(f64, u64)], sum: f64) {
        let (comma, open, close) = if labels.is_empty() { ("", "", "") } else { (",", "{", "}") };
        for (bound, count) in buckets {
            let bound: &dyn Display = if bound.is_finite() { bound } else { &"+Inf" };
            self.line(format_args!("_bucket{{{labels}{comma}le=\"{bound}\"}} {count}"));
        }
        let count = buckets.last().map_or(0, |(_, count)| *count);
        self.line(format_args!("_sum{open}{labels}{close} {sum}"));
        self.line(format_args!("_count{open}{labels}{close} {count}"));
    }

    fn line(&mut self, rest: Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "{}{rest}", self.name);
    }
}
