//! Additions for drills with a sick host. Their calls are degraded rather than silent, so the
//! measure is the time until audio is free of gaps and loss ("whole") again.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::fault::{Target, Verb};
use super::figures::percentile;
use super::file::Drill;
use super::records::RecordIndex;
use super::timeline::{DAY_MS, day_ms, stamped};
use super::units::{duration, percent};
use super::verdict::{Bound, Defect, Row, Run, none};
use crate::endpoint::Report;
use crate::lab::host_fault::HostFault;
use crate::lab::{Mesh, Node, Topology};

/// The start of the name of the row for [`RecoveryTarget`].
pub const WHOLE: &str = "calls are whole again";
const MOVED_TWICE: &str = "sides that were moved more than once";
const MISDATED: &str = "records dated in the future";

/// The percentage of affected calls that must have recovered after this time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RecoveryTarget {
    pub calls: f64,
    pub after: Duration,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawWhole {
    calls: String,
    after: String,
}

impl RawWhole {
    pub(super) fn checked(self) -> Result<RecoveryTarget> {
        let calls = percent(&self.calls).context("whole.calls")?;
        Ok(RecoveryTarget { calls, after: duration(&self.after).context("whole.after")? })
    }
}

pub(super) fn prepare(topology: &Topology, drill: &Drill) -> Result<Mesh> {
    let mut mesh = Mesh::prepare(topology)?;
    for fault in &drill.faults {
        if let (Verb::JumpClock, Target::Pop(pop)) = (fault.verb, &fault.target) {
            HostFault::prepare_clock(&mut mesh, &Node::pop(pop))?;
        }
    }
    Ok(mesh)
}

pub(super) fn flaws(reports: &[Report], index: &RecordIndex) -> Vec<Defect> {
    let restless =
        reports.iter().filter(|side| side.moves.iter().filter(|m| m.answer == 200).count() > 1);
    let now = day_ms(SystemTime::now());
    let is_ahead =
        |time: &&String| stamped(time).is_none_or(|at| (now + DAY_MS - at) % DAY_MS > DAY_MS / 2);
    let misdated = index.values().flat_map(|written| &written.ended).filter(is_ahead);
    restless
        .map(|side| Defect { row: MOVED_TWICE, words: side.to.clone() })
        .chain(misdated.map(|time| Defect { row: MISDATED, words: time.clone() }))
        .collect()
}

pub(super) fn rows(runs: &[Run], whole: RecoveryTarget) -> [Row; 3] {
    let touched = runs.iter().flat_map(|run| &run.calls).filter(|call| call.touched);
    let mut times: Vec<Duration> = touched.map(|call| call.audio_result.whole).collect();
    times.sort_unstable();
    let whole = Row {
        name: format!("{WHOLE}, p{}", whole.calls),
        ours: percentile(&times, whole.calls).map_or(f64::NAN, |time| time.as_millis() as f64),
        unit: "ms",
        target: Some(Bound::AtMost(whole.after.as_millis() as f64)),
    };
    let count = |row| {
        none(row, runs.iter().flat_map(|run| &run.flaws).filter(|flaw| flaw.row == row).count())
    };
    [whole, count(MOVED_TWICE), count(MISDATED)]
}
