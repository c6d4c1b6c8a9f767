//! `meshctl trunks test`

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use proto::control::TestTrunkRequest;
use proto::control::routing_client::RoutingClient;
use serde_json::Value;

use crate::connect::{Mesh, new_request_id};
use crate::table::Printer;

/// A number reserved for fiction, which reaches nobody.
const FICTITIOUS_NUMBER: &str = "+12025550100";
/// The polling interval during the test call.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A POP ends a test within 45 s, or a failover test within 80 s.
const TEST_CALL_TIMEOUT: Duration = Duration::from_secs(100);

#[derive(Args)]
pub(crate) struct TestTrunk {
    /// Trunk id
    id: String,
    /// Number to call, such as your own phone or an echo test [default: +12025550100, a fictitious number]
    #[arg(long, value_name = "NUMBER")]
    to: Option<String>,
    /// Caller ID; many carriers require a number that they assigned [default: anonymous]
    #[arg(long, value_name = "NUMBER")]
    from: Option<String>,
    /// POP that places the call [default: the trunk's first live POP]
    #[arg(long)]
    pop: Option<String>,
    /// Also move the call to another POP, and store whether the carrier follows; best with a number that echoes
    #[arg(long)]
    failover: bool,
    /// POP to which --failover moves the call [default: a live one, if possible of the trunk]
    #[arg(long, value_name = "POP", requires = "failover")]
    standby: Option<String>,
}

pub(crate) async fn run(test: TestTrunk, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let mut request = TestTrunkRequest {
        trunk_id: test.id,
        test_id: new_request_id(),
        to: plain(test.to.as_deref().unwrap_or(FICTITIOUS_NUMBER)),
        from: plain(&test.from.unwrap_or_default()),
        pop_id: test.pop.unwrap_or_default(),
        begun: false,
        failover: test.failover,
        standby_pop_id: test.standby.unwrap_or_default(),
    };
    let began = Instant::now();
    while began.elapsed() < TEST_CALL_TIMEOUT {
        let ask = async |channel, request| RoutingClient::new(channel).test_trunk(request).await;
        let response = mesh.call(request.clone(), ask).await?;
        request.pop_id = response.pop_id;
        let answer = response.answer.unwrap_or_default();
        let document: Value = serde_json::from_str(&answer.document)
            .context("the POP's response is not valid JSON")?;
        match document.get("state").and_then(Value::as_str) {
            Some("done") => {
                printer.done(&document, &answer.words)?;
                let mut works = document.get("works") == Some(&Value::Bool(true));
                if request.failover {
                    works &= document.pointer("/failover/result").is_some_and(|it| it == "proved");
                }
                return Ok(if works { ExitCode::SUCCESS } else { ExitCode::FAILURE });
            }
            Some("calling") if !request.begun => {
                request.begun = true;
                let whose = test.to.as_ref().map_or(" (nobody's: --to names a real one)", |_| "");
                printer.hint(&format!("{} calls {}{whose}", request.pop_id, request.to));
                if request.failover {
                    printer.hint("The call moves 3 s after the answer. Hang up about 5 s later, to test the BYE too.");
                }
            }
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let what =
        if request.begun { "finish the test" } else { "receive the trunk's latest settings" };
    bail!("POP {} did not {what} in time: see `meshctl pops` and its log", request.pop_id)
}

/// Strips separators from a number. The node validates it.
fn plain(typed: &str) -> String {
    typed.replace([' ', '-'], "")
}
