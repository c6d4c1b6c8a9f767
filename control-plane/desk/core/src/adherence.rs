//! Compares the time for which an agent was rostered with the time that the agent worked.

use std::ops::Range;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Adherence {
    pub rostered_ms: i64,
    /// Worked within the roster.
    pub adherent_ms: i64,
    /// Worked outside it.
    pub extra_ms: i64,
}

/// Returns the time within `period` that the ranges cover. Two routers may report the same time.
fn cover<'a>(ranges: impl Iterator<Item = &'a Range<i64>>, period: &Range<i64>) -> i64 {
    let mut sorted = Vec::from_iter(ranges);
    sorted.sort_by_key(|range| range.start);
    let mut covered_until = period.start;
    let add = |range: &Range<i64>| {
        let start = range.start.max(covered_until);
        covered_until = start.max(range.end.min(period.end));
        covered_until - start
    };
    sorted.into_iter().map(add).sum()
}

pub fn measure(rostered: &[Range<i64>], worked: &[Range<i64>], period: &Range<i64>) -> Adherence {
    let rostered_ms = cover(rostered.iter(), period);
    let extra_ms = cover(rostered.iter().chain(worked), period) - rostered_ms;
    Adherence { rostered_ms, adherent_ms: cover(worked.iter(), period) - extra_ms, extra_ms }
}
