//! Renders the verdict of a failover test as text and JSON.

use pop_core::pop::{FailoverReport, FailoverVerdict, TestReport, TestVerdict};
use serde_json::{Value, json};

const HANG_UP: &str = "test again, speak, and hang up about 10 s after the answer";

/// Returns `None` if no move was ordered.
pub(super) fn describe(report: &TestReport) -> Option<(String, Value)> {
    let failover = report.failover.as_ref()?;
    let verdict = report.failover_verdict()?;
    let (finding, fix) = explain(verdict, failover, report);
    let standby = failover.standby.as_str();
    let direction = if report.order.is_inbound { "inbound" } else { "outbound" };
    let mut words = format!(
        "{direction} failover from {} to {standby} {}: {finding}",
        report.pop,
        verdict.result()
    );
    words.extend(fix.iter().map(|fix| format!("\n  fix: {fix}")));
    let document = json!({
        "result": verdict.result(),
        "verdict": verdict.name(),
        "direction": direction,
        "standby": standby,
        "fingerprint": report.order.fingerprint,
        "status": failover.result.as_ref().map(|result| result.status).filter(|status| *status != 0),
        "finding": finding,
        "fix": fix,
    });
    Some((words, document))
}

/// Returns what was found, and what to do about it.
fn explain(
    verdict: FailoverVerdict,
    failover: &FailoverReport,
    report: &TestReport,
) -> (String, Option<String>) {
    let old = &report.pop;
    let new = &failover.standby;
    let trunk = &report.order.trunk.trunk_id;
    let otherwise = format!("if it cannot, meshctl trunks set {trunk} failover.reinvite=false");
    let allow_sip = format!(
        "have the carrier allow SIP from {new}, or list the POPs that it allows in --accepts"
    );
    let (finding, fix) = match verdict {
        FailoverVerdict::Follows => {
            return (format!("audio followed in both directions, and the BYE came to {new}"), None);
        }
        FailoverVerdict::FollowsByeUnchecked => (
            format!("audio followed in both directions, but the carrier's BYE came to neither {old} nor {new}"),
            format!("{HANG_UP}; if you did, have the carrier send its BYE to the Contact of the re-INVITE"),
        ),
        FailoverVerdict::NotTested => explain_obstacle(failover, report),
        FailoverVerdict::TooShort => {
            ("the other party hung up before the move was checked".to_owned(), HANG_UP.to_owned())
        }
        FailoverVerdict::Unverified => (
            format!("its audio reaches {new}, but no echo or RTCP report shows that ours arrives"),
            "have the carrier send RTCP, or test with a phone that echoes, and hang up 10 s after the answer".to_owned(),
        ),
        FailoverVerdict::NoResponse => (format!("the re-INVITE from {new} got no response"), allow_sip),
        FailoverVerdict::Rejected => {
            let status = failover.result.as_ref().map_or(0, |result| result.status);
            (format!("the carrier responded {status} to the re-INVITE from {new}"), allow_sip)
        }
        FailoverVerdict::OldMediaTarget => (
            format!("the carrier accepted the re-INVITE, but kept sending its audio to {old}"),
            format!("have it follow the address in the SDP; {otherwise}"),
        ),
        FailoverVerdict::NoMedia => (
            format!("the carrier accepted the re-INVITE, but no audio reached {new}"),
            format!("allow RTP between the carrier and {new} in both firewalls"),
        ),
        FailoverVerdict::OldSrtpKey => (
            "the carrier accepted the re-INVITE, but does not use the SRTP keys that it negotiated".to_owned(),
            format!("have it apply a=crypto in a re-INVITE, and allow RTP from {new}; {otherwise}"),
        ),
        FailoverVerdict::OneWayAudio => (
            format!("its audio reaches {new}, but it no longer echoes ours"),
            format!("have the carrier accept RTP from {new}, with a new SSRC"),
        ),
        FailoverVerdict::ByeToOldAddress => (
            format!(
                "the carrier sent its BYE to {old}, not {new}: after the loss of {old}, a hang-up is \
                 noticed about 15 s late, with cause dialog_lost, and the carrier's re-INVITEs are lost"
            ),
            "have it send requests to the Contact of a re-INVITE, not to an address that it noted in \
             Record-Route; or keep the POP's address with IP failover"
                .to_owned(),
        ),
    };
    (finding, Some(fix))
}

fn explain_obstacle(failover: &FailoverReport, report: &TestReport) -> (String, String) {
    let new = &failover.standby;
    let see_pop = format!("see the version and log of {new}, or name another POP with --standby");
    match &failover.result {
        _ if !matches!(report.verdict(), TestVerdict::Works | TestVerdict::PoorAudio) => {
            ("the call must work before it is moved".to_owned(), "see below".to_owned())
        }
        Some(result) => {
            (format!("POP {new} could not take the call ({})", result.failure), see_pop)
        }
        None if report.hung_up => {
            ("the other party hung up before the move".to_owned(), HANG_UP.to_owned())
        }
        None => (format!("POP {new} did not report"), see_pop),
    }
}
