//! A drill's result in plain English, for someone who sees it for the first time. Pure.

use std::time::Duration;

use crate::drill::figures::percentile;
use crate::drill::verdict::{CallResult, Row};

/// Says how many calls survived, how long their audio was interrupted, and which targets were missed.
pub(super) fn lines(calls: &[CallResult], rows: &[Row]) -> Vec<String> {
    let (affected, others): (Vec<&CallResult>, Vec<&CallResult>) =
        calls.iter().partition(|call| call.touched);
    let survivors =
        |calls: &[&CallResult]| calls.iter().filter(|c| c.audio_result.lost.is_none()).count();
    let mut lines = vec![
        format!("{} of {} calls survived.", survivors(&affected) + survivors(&others), calls.len()),
        format!(
            "  Calls through the failed POP: {} of {} survived.",
            survivors(&affected),
            affected.len()
        ),
    ];
    // A lost call counts with its silence until the end of the run.
    let mut gaps: Vec<Duration> = affected.iter().map(|call| call.audio_result.silent).collect();
    gaps.sort_unstable();
    if let Some((median, longest)) = percentile(&gaps, 50.0).zip(gaps.last()) {
        lines.push(format!(
            "  Their audio gap: {:.1} s (median), {:.1} s (longest).",
            median.as_secs_f64(),
            longest.as_secs_f64()
        ));
    }
    if let Some(gap) = others.iter().map(|call| call.audio_result.gap).max() {
        lines.push(format!(
            "  Other calls: {} of {} survived, with at most {} ms between two voice packets.",
            survivors(&others),
            others.len(),
            gap.as_millis()
        ));
    }
    let missed = rows.iter().filter(|row| !row.holds());
    lines.extend(missed.map(|row| {
        format!("  Missed target: {}: {} (should be {}).", row.name, row.figure(), row.bound())
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drill::figures::{AudioResult, Lost};
    use crate::drill::file::Kind;
    use crate::drill::verdict::Bound;

    fn call(touched: bool, gap_ms: u64, lost: Option<Lost>) -> CallResult {
        let gap = Duration::from_millis(gap_ms);
        CallResult {
            from: String::new(),
            to: String::new(),
            flow: String::new(),
            kind: Kind::Plain,
            touched,
            audio_result: AudioResult { gap, silent: gap, whole: gap, lost },
            bye_error: None,
            moves: 0,
            ends: Vec::new(),
            stale: 0,
        }
    }

    #[test]
    fn a_lost_call_and_a_missed_target_are_not_hidden() {
        let calls = [
            call(true, 30_000, Some(Lost::Silent)),
            call(true, 1_200, None),
            call(true, 1_500, None),
            call(false, 41, None),
        ];
        let row =
            |ours| Row { name: "lost".into(), ours, unit: "", target: Some(Bound::AtMost(0.0)) };
        assert_eq!(
            lines(&calls, &[row(0.0), row(1.0)]),
            [
                "3 of 4 calls survived.",
                "  Calls through the failed POP: 2 of 3 survived.",
                "  Their audio gap: 1.5 s (median), 30.0 s (longest).",
                "  Other calls: 1 of 1 survived, with at most 41 ms between two voice packets.",
                "  Missed target: lost: 1 (should be ≤ 0).",
            ]
        );
    }
}
