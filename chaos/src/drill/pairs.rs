//! What a drill with an active/standby pair checks beyond any other drill. Pure.

use std::time::Duration;

use super::account::RunObservations;
use super::figures::{self, Arrivals, WatchPeriod};
use super::file::Targets;
use super::verdict::{Defect, Row, Run, delays, limits, no_flaws};

const DRAIN_GAP: &str = "longest gap in a drain";
const REINVITED: &str = "re-INVITEs to carriers that follow none";
const REPLAYED: &str = "sides that received an SRTP index twice under one key";

/// Adds the flaws of all calls, and the gaps in each drain of the calls with these `arrivals`.
pub(super) fn judge(run: &mut Run, observed: &RunObservations<'_>, arrivals: &[[Arrivals; 2]]) {
    for drain in observed.drains() {
        let next = observed.faults.iter().copied().find(|fault| *fault > drain);
        let end = next.unwrap_or(observed.end);
        let watch = WatchPeriod { fault: drain, end, two_way: Duration::ZERO };
        let gap = |[a, b]: &[Arrivals; 2]| figures::audio_result([a, b], false, watch).gap;
        run.delays.extend(arrivals.iter().map(|sides| (DRAIN_GAP, gap(sides))));
    }
    for report in observed.reports {
        let side = format!("{:?} of {}", report.side, report.to);
        let refused = report.moves.iter().filter(|it| it.answer == super::agents::REFUSAL);
        run.flaws.extend(refused.map(|reinvite| Defect {
            row: REINVITED,
            words: format!("{side}: a re-INVITE from {}", reinvite.from),
        }));
        if report.heard.replayed > 0 {
            let words = format!("{side}: {} replayed SRTP packets", report.heard.replayed);
            run.flaws.push(Defect { row: REPLAYED, words });
        }
    }
}

pub(super) fn rows(runs: &[Run], targets: &Targets) -> Vec<Row> {
    let mut rows = vec![no_flaws(runs, REINVITED), no_flaws(runs, REPLAYED)];
    let gaps = delays(runs, DRAIN_GAP);
    if !gaps.is_empty() || targets.drain_gap != <_>::default() {
        limits(&mut rows, DRAIN_GAP, gaps, &targets.drain_gap);
    }
    rows
}
