//! Calls that were refused or failed, in the log: a line a minute for each cause.

use std::collections::BTreeMap;

use pop_core::call::{Cdr, EndCause};
use pop_core::pop::Refusal;
use proto::id::TrunkId;
use proto::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(60);

/// When the next log line is due, and the records since the last one. They are kept by cause, with
/// short codes apart: misdialled numbers must not hide an emergency call that failed.
#[derive(Default)]
pub(super) struct Failures(BTreeMap<(EndCause, bool), (Instant, u64)>);

impl Failures {
    pub(super) fn log(&mut self, cdr: &Cdr) {
        let Some(skipped) = self.due(cdr) else { return };
        let what = if cdr.attempts == 0 { "a call was refused" } else { "a call failed" };
        tracing::warn!(
            cause = cdr.cause.name(),
            status = cdr.status,
            to = ?cdr.to,
            trunk_in = cdr.trunk_in.as_ref().map(TrunkId::as_str),
            trunk_out = cdr.trunk_out.as_ref().map(TrunkId::as_str),
            call = %cdr.call_id,
            skipped,
            "{what}{}",
            advice(cdr.cause)
        );
    }

    /// If this record gets a line, the result says how many of its kind got none since the last.
    fn due(&mut self, cdr: &Cdr) -> Option<u64> {
        match (cdr.cause, cdr.status) {
            (EndCause::CalleeHungUp | EndCause::CallerCancelled | EndCause::CallerHungUp | EndCause::Screened | EndCause::Transferred, _)
            // The callee is busy, or declines.
            | (EndCause::Rejected, 486 | 600 | 603) => return None,
            _ => {}
        }
        let (next, skipped) =
            self.0.entry((cdr.cause, cdr.to.is_short())).or_insert((cdr.ended, 0));
        if cdr.ended < *next {
            *skipped += 1;
            return None;
        }
        *next = cdr.ended + INTERVAL;
        Some(std::mem::take(skipped))
    }
}

const fn advice(cause: EndCause) -> &'static str {
    match cause {
        EndCause::NoRoute => ": see `meshctl routes list`; a short code needs a route of its own",
        EndCause::Refused(Refusal::NoRegion) => ": give its trunk a --default-region",
        EndCause::Refused(Refusal::NotACaller) => ": its address is not a --source of any trunk",
        EndCause::Refused(Refusal::BadOffer) => ": see --codec and --srtp of its trunk",
        EndCause::AppFailed => ": the log of its application node has the error",
        EndCause::Unresolved => ": the --host of the trunk does not resolve",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_gets_a_line_a_minute() {
        let mut failures = Failures::default();
        for (second, cause, status, expected) in [
            (1, EndCause::CallerHungUp, 200, None),
            (1, EndCause::Rejected, 486, None),
            (1, EndCause::NoRoute, 404, Some(0)),
            (2, EndCause::NoRoute, 404, None),
            (2, EndCause::Rejected, 403, Some(0)),
            (60, EndCause::NoRoute, 404, None),
            (61, EndCause::NoRoute, 404, Some(2)),
        ] {
            let ended = Instant::from_millis(second * 1_000);
            let cdr = Cdr { cause, status, ended, ..crate::cdr::tests::cdr() };
            assert_eq!(failures.due(&cdr), expected, "{cause:?} at {second} s");
        }
    }
}
