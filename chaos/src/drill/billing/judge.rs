//! Compares merged CDRs with the carriers' own records. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;

use crate::drill::verdict::{Bound, Defect, Row, Run, no_flaws};
use crate::endpoint::{Report, Side};

pub(super) const EXPORT: &str = "calls that the export bills wrongly, twice or not at all";
pub(super) const EVENTS: &str = "calls that the webhook bills wrongly, twice or not at all";
const ANSWERED: &str = "calls that the carriers saw answered";
const ESTIMATED: &str = "of those, calls with an estimated end";

/// A second costs 0.001, and an answered call at least that.
pub(super) const RATE_DECK: &str = "prefix,price,currency,increment\n49,0.06,EUR,1/1\n";
const PRICE_PER_SECOND: f64 = 0.001;

/// How long each answered call lasted, by calling number. A caller who tries two POPs can be answered by both.
pub(super) struct CarrierRecords<'a> {
    talks: BTreeMap<&'a str, Vec<Duration>>,
    tolerance: Duration,
}

fn text<'a>(record: &'a Value, field: &str) -> &'a str {
    record.pointer(field).and_then(Value::as_str).unwrap_or_default()
}

fn talk_seconds(record: &Value) -> Option<f64> {
    record.get("talk_seconds")?.as_f64()
}

fn is_estimated(record: &Value) -> bool {
    record.get("end_estimated") == Some(&Value::Bool(true))
}

fn has_right_price(record: &Value) -> bool {
    let due =
        talk_seconds(record).map_or(0.0, |seconds| seconds.ceil().max(1.0) * PRICE_PER_SECOND);
    let amount = text(record, "/price/amount").parse().unwrap_or(0.0);
    f64::abs(amount - due) < PRICE_PER_SECOND / 2.0
}

impl<'a> CarrierRecords<'a> {
    /// A call is over when its first party leaves.
    pub(super) fn of(reports: &'a [Report], tolerance: Duration) -> Self {
        let answered =
            |side| reports.iter().filter(move |it| it.side == side && it.answered.is_some());
        let mut callees: BTreeMap<&str, Duration> = BTreeMap::new();
        for report in answered(Side::Callee) {
            let longest = callees.entry(&report.to).or_default();
            *longest = report.talked.max(*longest);
        }
        let mut talks: BTreeMap<&str, Vec<Duration>> = BTreeMap::new();
        for report in answered(Side::Caller) {
            let callee = callees.get(report.to.as_str()).copied().unwrap_or(Duration::MAX);
            talks.entry(&report.from).or_default().push(report.talked.min(callee));
        }
        Self { talks, tolerance }
    }

    pub(super) fn compare(&self, row: &'static str, records: &[Value]) -> Vec<Defect> {
        let mut by_caller: BTreeMap<&str, Vec<&Value>> =
            self.talks.keys().map(|from| (*from, Vec::new())).collect();
        for record in records {
            by_caller.entry(text(record, "/from")).or_default().push(record);
        }
        let complain = |(from, records): (&str, Vec<&Value>)| {
            let talks = self.talks.get(from).map_or(&[][..], Vec::as_slice);
            let problem = self.find_problem(talks, &records)?;
            let describe = |it: &&Value| {
                format!("{} {} {:?}", text(it, "/pop"), text(it, "/cause"), talk_seconds(it))
            };
            let records = Vec::from_iter(records.iter().map(describe));
            Some(Defect {
                row,
                words: format!("{from} talked {talks:.1?} and {problem}: {records:?}"),
            })
        };
        by_caller.into_iter().filter_map(complain).collect()
    }

    fn find_problem(&self, talks: &[Duration], records: &[&Value]) -> Option<&'static str> {
        if BTreeSet::from_iter(records.iter().map(|it| text(it, "/call_id"))).len() < records.len()
        {
            return Some("is billed twice");
        }
        if !records.iter().all(|record| has_right_price(record)) {
            return Some("has a wrong price");
        }
        let is_near = |seconds: f64, talk: Duration| {
            (seconds - talk.as_secs_f64()).abs() <= self.tolerance.as_secs_f64()
        };
        let mut left = records.to_vec();
        for talk in talks {
            let agrees =
                |it: &&Value| talk_seconds(it).is_some_and(|billed| is_near(billed, *talk));
            let estimated = left.iter().position(|record| is_estimated(record));
            match left.iter().position(agrees).or(estimated) {
                Some(at) => _ = left.swap_remove(at),
                None => return Some("has no record of that duration"),
            }
        }
        let is_free = |it: &&Value| is_near(talk_seconds(it).unwrap_or(0.0), Duration::ZERO);
        let is_excused = left.iter().all(|record| is_free(record) || is_estimated(record));
        (!is_excused).then_some("is billed for a call that was not answered")
    }

    pub(super) fn count(&self, records: &[Value]) -> [(&'static str, usize); 2] {
        let estimated = records.iter().filter(|it| is_estimated(it) && talk_seconds(it).is_some());
        [(ANSWERED, self.talks.values().map(Vec::len).sum()), (ESTIMATED, estimated.count())]
    }
}

pub(in crate::drill) fn rows(runs: &[Run]) -> [Row; 4] {
    let count = |name: &str, target| {
        let counts = runs.iter().flat_map(|run| &run.checked).filter(|(row, _)| *row == name);
        let ours = counts.map(|(_, count)| *count as f64).sum();
        Row { name: name.into(), ours, unit: "", target }
    };
    let answered = count(ANSWERED, Some(Bound::AtLeast(1.0)));
    [answered, count(ESTIMATED, None), no_flaws(runs, EXPORT), no_flaws(runs, EVENTS)]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_doubled_mistimed_and_mispriced_records_are_found() {
        let talks = BTreeMap::from([("+1", vec![Duration::from_secs(10)])]);
        let carrier = CarrierRecords { talks, tolerance: Duration::from_secs(2) };
        let record = |call: &str, seconds: f64, amount: &str, estimated: bool| {
            json!({
                "call_id": call, "from": "+1", "talk_seconds": seconds, "end_estimated": estimated,
                "price": { "amount": amount },
            })
        };
        let right = record("a", 10.5, "0.011", false);
        for (records, problem) in [
            (vec![right.clone()], ""),
            (vec![record("a", 30.0, "0.03", true)], ""),
            (vec![], "no record"),
            (vec![record("a", 30.0, "0.03", false)], "no record"),
            (vec![record("a", 10.5, "0.010", false)], "wrong price"),
            (vec![right.clone(), record("a", 1.0, "0.001", true)], "twice"),
            (vec![right, record("b", 9.0, "0.009", false)], "not answered"),
        ] {
            let words =
                carrier.compare(EXPORT, &records).pop().map(|it| it.words).unwrap_or_default();
            assert!(words.contains(problem) && words.is_empty() == problem.is_empty(), "{words}");
        }
    }
}
