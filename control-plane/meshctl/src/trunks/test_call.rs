//! `meshctl trunks test`

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::sites::host_of;
use meshctl_client::table::{Printer, note};
use meshctl_client::trunks::proof::Proof;
use meshctl_client::write::new_request_id;
use proto::control::routing_client::RoutingClient;
use proto::control::{FailoverProof, Pop, TestTrunkRequest};
use proto::legacy_wording;
use serde_json::{Value, json};

/// A number reserved for fiction, which reaches nobody.
const FICTITIOUS_NUMBER: &str = "+12025550100";
/// The polling interval during the test call.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A POP ends a test within 45 s, or a failover test within 80 s.
const TEST_CALL_TIMEOUT: Duration = Duration::from_secs(100);
/// The time in which the operator must dial.
const INBOUND_CALL_TIMEOUT: Duration = Duration::from_secs(120);
const WHEN_TO_HANG_UP: &str = "The call moves 3 s after the answer. Speak, and hang up about 10 s after the answer, to test the BYE.";

#[derive(Args)]
pub(crate) struct TestTrunk {
    /// Trunk id
    id: String,
    /// Number to call, such as your own phone or an echo test; with --inbound, your number that you dial [default: +12025550100, a fictitious number]
    #[arg(long, value_name = "NUMBER")]
    to: Option<String>,
    /// Caller ID; many carriers require a number that they assigned. With --inbound, the phone that you call from [default: anonymous]
    #[arg(long, value_name = "NUMBER")]
    from: Option<String>,
    /// POP that places or awaits the call [default: a live POP of the trunk; with --inbound, all]
    #[arg(long)]
    pop: Option<String>,
    /// Also move the call to another POP, and store whether the carrier follows; hang up 10 s after the answer
    #[arg(long)]
    failover: bool,
    /// Wait for your call from --from to --to, and test with that; other calls are routed as usual
    #[arg(long, requires_all = ["failover", "from", "to"])]
    inbound: bool,
    /// POP to which --failover moves the call [default: a live one that is still to be proved]
    #[arg(long, value_name = "POP", requires = "failover")]
    standby: Option<String>,
}

impl TestTrunk {
    pub(crate) fn outbound(id: String, to: Option<String>, from: Option<String>) -> Self {
        Self { id, to, from, pop: None, failover: false, inbound: false, standby: None }
    }
}

pub(crate) struct TestReport {
    pub(crate) has_passed: bool,
    pub(crate) text: String,
    /// The POP's own report, so that the fields of newer POPs reach `--output json`.
    pub(crate) document: Value,
}

pub(crate) async fn run(test: TestTrunk, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let TestReport { has_passed, text, document } = place(test, mesh, printer).await?;
    printer.done(&document, &text)?;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Places the call and waits for its verdict. `printer` gets only the progress.
pub(crate) async fn place(test: TestTrunk, mesh: &Mesh, printer: &Printer) -> Result<TestReport> {
    let called = plain(test.to.as_deref().unwrap_or(FICTITIOUS_NUMBER));
    let mut request = TestTrunkRequest {
        trunk_id: test.id,
        test_id: new_request_id(),
        from: plain(&test.from.unwrap_or_default()),
        pop_id: test.pop.unwrap_or_default(),
        failover: test.failover,
        standby_pop_id: test.standby.unwrap_or_default(),
        ..TestTrunkRequest::default()
    };
    *(if test.inbound { &mut request.inbound_to } else { &mut request.to }) = called.clone();
    let mut deadline = Instant::now() + TEST_CALL_TIMEOUT;
    let mut waiting_pops = None;
    while Instant::now() < deadline {
        let ask = async |channel, request| RoutingClient::new(channel).test_trunk(request).await;
        let response = mesh.call(request.clone(), ask).await.map_err(add_standby_fix)?;
        request.pop_id = response.pop_id;
        let answer = response.answer.unwrap_or_default();
        let document: Value = serde_json::from_str(&answer.document)
            .context("the POP's response is not valid JSON")?;
        match document.get("state").and_then(Value::as_str) {
            Some("done") => {
                return Ok(report(document, answer.words, response.proof, &request, mesh).await);
            }
            Some("waiting") if waiting_pops.is_none() => {
                let pops = document.get("pops").and_then(Value::as_array).into_iter().flatten();
                let pops = pops.filter_map(Value::as_str).collect::<Vec<_>>().join(" or ");
                note(&format!(
                    "Call {called} from {} now. The test waits {} s at {pops}, and answers with beeps.",
                    request.from,
                    INBOUND_CALL_TIMEOUT.as_secs()
                ));
                printer.hint(WHEN_TO_HANG_UP);
                waiting_pops = Some(pops);
                deadline = Instant::now() + INBOUND_CALL_TIMEOUT;
            }
            Some("calling") if !request.begun => {
                request.begun = true;
                deadline = Instant::now() + TEST_CALL_TIMEOUT;
                if test.inbound {
                    printer.hint(&format!("{} has answered your call", request.pop_id));
                } else {
                    let whose =
                        test.to.as_ref().map_or(" (nobody's: --to names a real one)", |_| "");
                    printer.hint(&format!("{} calls {called}{whose}", request.pop_id));
                    if request.failover {
                        printer.hint(WHEN_TO_HANG_UP);
                    }
                }
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let TestTrunkRequest { trunk_id, from, pop_id, begun, .. } = request;
    match waiting_pops {
        _ if begun => {
            bail!("POP {pop_id} did not finish the test in time: see `meshctl pops` and its log")
        }
        Some(pops) => bail!(
            "no call from {from} to {called} reached {pops} through trunk {trunk_id}: the number needs a \
             route, and your phone must show its number. `meshctl calls find` shows what has arrived"
        ),
        None => bail!(
            "a POP of trunk {trunk_id} did not receive its latest settings in time: see `meshctl pops`"
        ),
    }
}

fn add_standby_fix(mut error: anyhow::Error) -> anyhow::Error {
    if let Some(refusal) = error.downcast_mut::<Refusal>()
        && refusal.has_reason("NOT_TESTED")
        && refusal.metadata.get("cause").map_or_else(
            || legacy_wording::lacks_standby(&refusal.message),
            |cause| cause == "NO_STANDBY",
        )
    {
        let fix = "add a server with `meshctl hosts add`, or a POP on this server with `meshctl up --members 2`; \
                   `meshctl up --partner` keeps calls without a re-INVITE, and so needs no such test";
        refusal.fix = Some(fix.into());
    }
    error
}

/// Warns if the carrier saw the same IP address before and after the move.
fn describe_shared_address(origin: &str, standby: &str, pops: &[Pop]) -> Option<String> {
    let hosts = |id: &str| {
        let addresses =
            pops.iter().filter(|pop| pop.pop_id == id).flat_map(|pop| &pop.sip_addresses);
        Vec::from_iter(addresses.filter_map(|address| Some(host_of(address.split_once(':')?.1))))
    };
    let others = hosts(standby);
    let shared = hosts(origin).into_iter().find(|host| others.contains(host))?;
    Some(format!(
        "\n{origin} and {standby} share the address {shared}, so this test does not show that the carrier \
         follows a call to another server's address."
    ))
}

/// Adds to the verdict which failover tests the trunk still needs.
async fn report(
    mut document: Value,
    mut words: String,
    proof: Option<FailoverProof>,
    request: &TestTrunkRequest,
    mesh: &Mesh,
) -> TestReport {
    let text = |pointer| document.pointer(pointer).and_then(Value::as_str);
    // A POP of 0.4.0 also reports `proved` without the BYE.
    let has_followed = text("/failover/verdict") == Some("follows");
    let works = document.get("works") == Some(&Value::Bool(true));
    let passed = works && (has_followed || !request.failover);
    if let Some(proof) = proof {
        let call_id = text("/call_id").unwrap_or_default();
        let counted = proof.tests.iter().find(|test| test.call_id == call_id && !test.expired);
        words += "\n";
        if has_followed && counted.is_none() {
            words += "\nThis test does not count: the trunk or the hosts have changed, the trunk does not accept the standby, or a node runs 0.4.0.";
        }
        if let Some(test) = counted.filter(|_| has_followed) {
            // The test needs no right to list POPs, so its report does without them.
            let pops = meshctl_client::sites::fetch_pops(mesh).await.unwrap_or_default();
            words.extend(describe_shared_address(&test.pop_id, &test.standby_pop_id, &pops));
        }
        let mut proof = Proof::of(&proof);
        if request.inbound_to.is_empty() && !request.from.is_empty() {
            proof.set_caller(&request.from);
        }
        words += &format!("\nFailover of trunk {}: {}.", request.trunk_id, proof.result);
        words.extend(proof.advice().map(|advice| format!(" {advice}")));
        if let Some(fields) = document.as_object_mut() {
            fields.insert("proof".into(), json!(proof));
        }
    }
    TestReport { has_passed: passed, text: words, document }
}

/// Strips separators from a number. The node validates it.
fn plain(typed: &str) -> String {
    typed.replace([' ', '-'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_within_one_address_says_what_it_does_not_show() {
        let pops = [
            ("fra1", "udp:192.0.2.1:5060"),
            ("fra1-2", "tls:192.0.2.1:5063"),
            ("iad1", "udp:192.0.2.2:5060"),
        ]
        .map(|(id, address)| Pop {
            pop_id: id.into(),
            sip_addresses: vec![address.into()],
            ..Pop::default()
        });
        let warning = describe_shared_address("fra1", "fra1-2", &pops).unwrap();
        assert!(warning.contains("share the address 192.0.2.1,"), "{warning}");
        assert_eq!(describe_shared_address("fra1", "iad1", &pops), None);
    }

    #[test]
    fn the_next_outbound_test_keeps_the_caller_id() {
        let missing_outbound = vec!["iad1".into()];
        let mut proof = Proof::of(&FailoverProof { missing_outbound, ..<_>::default() });
        assert!(proof.advice().unwrap().ends_with("--from YOUR_NUMBER --to YOUR_PHONE"));
        proof.set_caller("+493023125000");
        assert!(proof.advice().unwrap().ends_with("--from +493023125000 --to YOUR_PHONE"));
    }
}
