//! Counts the calls of a run, and notices one that has reached a stranger. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::DIGITS;
use crate::drill::units::short;
use crate::endpoint::{Bye, End, LATE, Lateness, Live, Report, Side, has_audio};

const ANSWERED_MIN: f64 = 98.0;
/// A run has no result if more than this share of its calls or packets left late.
const LATE_PERCENT_MAX: f64 = 1.0;
/// Both agents have shown a call by then.
pub(super) const ARRIVAL_TIMEOUT: Duration = Duration::from_millis(750);

#[derive(Default)]
pub(super) struct Tally {
    calls: usize,
    /// In set-up times.
    answered: Vec<Duration>,
    failures: BTreeMap<String, usize>,
    dropped: usize,
    moved: usize,
    /// The longest of each party with audio.
    gaps: Vec<Duration>,
    dials: Lateness,
    packets: Lateness,
    /// By the digits that no trunk's number format changes.
    arrived: BTreeSet<String>,
    /// Calls that rang or were answered but have not arrived, and since when that is known.
    unconfirmed: BTreeMap<String, Option<Instant>>,
}

fn key(number: &str) -> String {
    number.get(number.len().saturating_sub(DIGITS)..).unwrap_or(number).to_owned()
}

fn percent(part: u64, all: u64) -> f64 {
    100.0 * part as f64 / all.max(1) as f64
}

fn spread(times: &[Duration]) -> String {
    let mut times = times.to_vec();
    times.sort_unstable();
    let at = |percent| {
        times.get(times.len().saturating_sub(1) * percent / 100).map_or("-".into(), |it| short(*it))
    };
    format!("p50 {}, p99 {}, longest {}", at(50), at(99), at(100))
}

impl Tally {
    pub(super) fn new(calls: usize) -> Self {
        Self { calls, ..Self::default() }
    }

    pub(super) fn note_dial(&mut self, late: Duration) {
        self.dials.note(late);
    }

    pub(super) fn note_lateness(&mut self, Lateness { late, all }: Lateness) {
        self.packets.late += late;
        self.packets.all += all;
    }

    pub(super) fn note_agent(&mut self, live: &[Live], reports: &[Report], audio_percent: f64) {
        let calls =
            live.iter().map(|call| (call.side, &call.to, call.has_rung || call.codec.is_some()));
        for (side, to, has_reached) in
            calls.chain(reports.iter().map(|it| (it.side, &it.to, it.answered.is_some())))
        {
            match side {
                Side::Callee => {
                    self.arrived.insert(key(to));
                }
                Side::Caller if has_reached => {
                    self.unconfirmed.entry(to.clone()).or_default();
                }
                Side::Caller => {}
            }
        }
        for report in reports {
            if report.answered.is_some() && has_audio(&report.to, audio_percent.round() as u8) {
                let heard = &report.heard;
                self.gaps.push(if heard.received == 0 { report.talked } else { heard.longest_gap });
            }
            self.moved += usize::from(report.moves.iter().any(|it| it.answer == 200));
            if report.side == Side::Caller {
                self.note_outcome(report);
            }
        }
    }

    fn note_outcome(&mut self, report: &Report) {
        let failure = match (report.set_up, &report.end) {
            (Some(set_up), end) => {
                self.dropped += usize::from(
                    *end != End::Completed || matches!(report.bye, Some(Bye::Received(_))),
                );
                return self.answered.push(set_up);
            }
            (None, End::Refused(487) | End::TimedOut | End::Completed | End::Failed(_)) => {
                "no answer".to_owned()
            }
            (None, End::Refused(status)) => format!("status {status}"),
        };
        *self.failures.entry(failure).or_default() += 1;
    }

    /// Returns the number of a call that rang or was answered, but has not arrived at the callee.
    pub(super) fn find_stranger(&mut self, now: Instant) -> Option<String> {
        self.unconfirmed.retain(|number, _| !self.arrived.contains(&key(number)));
        let mut calls = self.unconfirmed.iter_mut();
        calls.find_map(|(number, since)| {
            (now - *since.get_or_insert(now) >= ARRIVAL_TIMEOUT).then(|| number.clone())
        })
    }

    fn answered_percent(&self) -> f64 {
        percent(self.answered.len() as u64, self.calls as u64)
    }

    pub(super) fn is_carried(&self) -> bool {
        self.answered_percent() >= ANSWERED_MIN && self.dropped == 0
    }

    pub(super) fn is_late(&self) -> bool {
        let counted = self.answered.len() + self.failures.values().sum::<usize>();
        // Calls for which there was no socket have no report.
        counted < self.calls
            || [self.dials, self.packets]
                .iter()
                .any(|it| percent(it.late, it.all) > LATE_PERCENT_MAX)
    }

    pub(super) fn failures(&self) -> String {
        Vec::from_iter(self.failures.iter().map(|(why, calls)| format!("{why}: {calls}")))
            .join(", ")
    }

    pub(super) fn lines(&self) -> [String; 5] {
        let late = |it: Lateness| percent(it.late, it.all);
        let answered = format!(
            "answered   {} of {} ({:.1} %)",
            self.answered.len(),
            self.calls,
            self.answered_percent()
        );
        [
            if self.failures.is_empty() {
                answered
            } else {
                format!("{answered}; {}", self.failures())
            },
            format!("setup      {}", spread(&self.answered)),
            format!("failover   {} legs moved, {} calls dropped", self.moved, self.dropped),
            format!("audio gap  {}", spread(&self.gaps)),
            format!(
                "generator  {:.1} % of calls and {:.1} % of packets left over {} late",
                late(self.dials),
                late(self.packets),
                short(LATE)
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_in_which_the_generator_was_late_or_could_not_dial_has_no_result() {
        let mut tally = Tally { answered: vec![Duration::ZERO; 2], ..Tally::new(2) };
        tally.note_lateness(Lateness { late: 1, all: 100 });
        assert!(tally.is_carried() && !tally.is_late());
        assert!(Tally { answered: vec![Duration::ZERO], ..Tally::new(2) }.is_late());
        tally.note_dial(Duration::from_secs(1));
        assert!(tally.is_late());
    }
}
