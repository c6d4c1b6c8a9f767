//! Checks that a call has one recording, whose only gaps are marked and explained by the fault. Pure.

use std::ops::RangeInclusive;
use std::time::Duration;

use proto::recording::{Cause, Gap, Merged};

use super::verdict::{Bound, Row, Run, delays};

/// Longer than a key, during which the caller's voice pauses, and than any pause in its speech.
const HOLE_MS: u32 = 400;
/// The beginning of a recording is a few trips between POP and node after the answer.
const MARGIN: Duration = Duration::from_secs(1);

const START: &str = "recordings begin after, max";
const AFTER_KEY: &str = "menus start recordings after a key, max";

/// The POP was still connecting to the recorders.
fn is_start(gap: &Gap) -> bool {
    gap.from_ms == 0 && gap.channel == 0 && gap.cause == Cause::Lost
}

/// Returns an entry of [`Run::delays`].
pub(super) fn start_delay(recording: &Merged) -> (&'static str, Duration) {
    let gap = recording.gaps.iter().find(|gap| is_start(gap));
    (START, Duration::from_millis(gap.map_or(0, |gap| gap.to_ms.into())))
}

/// Returns an entry of [`Run::delays`], for a call that went on this long after the key that starts its recording.
pub(super) fn key_delay(recording: &Merged, since_key: Duration) -> (&'static str, Duration) {
    (AFTER_KEY, since_key.saturating_sub(Duration::from_millis(recording.length_ms.into())))
}

pub(super) fn start_rows(runs: &[Run]) -> impl Iterator<Item = Row> {
    let limits = [(START, f64::from(HOLE_MS)), (AFTER_KEY, MARGIN.as_millis() as f64)];
    limits.into_iter().filter_map(|(name, limit)| {
        let ours = delays(runs, name).into_iter().max()?.as_millis() as f64;
        Some(Row { name: name.into(), ours, unit: "ms", target: Some(Bound::AtMost(limit)) })
    })
}

/// `talked` reaches from the part of the call that must be recorded to the part that may be.
/// `outage` is how long the caller heard nothing, if the POP was lost. Otherwise the recording must be whole.
pub(super) fn check(
    recordings: &[Merged],
    talked: RangeInclusive<Duration>,
    outage: Option<Duration>,
) -> Result<(), String> {
    let [recording] = recordings else {
        return Err(format!("{} recordings", recordings.len()));
    };
    let length = Duration::from_millis(recording.length_ms.into());
    if !recording.has_end || length + MARGIN < *talked.start() || length > *talked.end() + MARGIN {
        return Err(format!("a recording of {length:?} for a call of {talked:?}"));
    }
    // Only what the caller says is never interrupted.
    let gaps: Vec<_> = recording.gaps.iter().filter(|gap| gap.channel == 0).collect();
    let later = gaps.iter().filter(|gap| !is_start(gap));
    let lengths = later.map(|gap| gap.to_ms.saturating_sub(gap.from_ms));
    let marked = Duration::from_millis(lengths.filter(|ms| *ms > HOLE_MS).map(u64::from).sum());
    if marked > outage.map_or(Duration::ZERO, |outage| outage + MARGIN) {
        return Err(format!("the recording has longer gaps than the fault explains: {gaps:?}"));
    }
    let mut hole_ms = 0;
    // A millisecond is eight samples of each of two channels, and silence in A-law is 8 or -8.
    for (ms, samples) in (0..).zip(recording.samples.chunks(16)) {
        let is_silent = samples.iter().step_by(2).all(|sample| sample.unsigned_abs() <= 8);
        let is_marked = gaps.iter().any(|gap| (gap.from_ms..gap.to_ms).contains(&ms));
        hole_ms = if is_silent && !is_marked { hole_ms + 1 } else { 0 };
        if hole_ms > HOLE_MS {
            return Err(format!("the recording of {length:?} has an unmarked gap at {ms} ms"));
        }
    }
    Ok(())
}
