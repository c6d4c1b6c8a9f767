//! The metrics of screening and STIR/SHAKEN.

use pop_core::pop::CallerCounters;

use crate::telemetry as t;

pub(super) fn metrics(counters: &CallerCounters) {
    for (metric, label, series) in [
        (t::SCREENED_CALLS, "action", &counters.actions),
        (t::STIR_VERIFICATIONS, "result", &counters.verifications),
        (t::STIR_SIGNATURES, "kind", &counters.signatures),
    ] {
        series.iter().for_each(|(name, count)| metric.total_of(label, *name, *count));
    }
    for ((rule, is_enforced), count) in &counters.matches {
        let mode = if *is_enforced { "enforce" } else { "report" };
        t::SCREENING_MATCHES.total_with(&[("rule", rule), ("mode", mode)], *count);
    }
    for (what, count) in [
        ("reputation", counters.reputation_missed),
        ("app", counters.actions_without_app),
        ("certificate_fetch", counters.fetches_limited),
        ("shared_event", counters.events_dropped),
    ] {
        t::CALLER_CHECKS_SKIPPED.total_of("what", what, count);
    }
}
