//! `meshctl routes explain`

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::values::moment_ms;
use proto::control::ExplainRouteRequest;
use proto::control::routing_client::RoutingClient;
use serde_json::Value;

/// How long a POP may take to receive a recent change.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Args)]
pub(crate) struct Explain {
    /// Called number, as the inbound trunk would send it
    number: String,
    /// Inbound trunk [default: a trunk with default settings]
    #[arg(long, value_name = "TRUNK")]
    from: Option<String>,
    /// Calling number, which can determine the country of a short code [default: anonymous]
    #[arg(long, value_name = "NUMBER")]
    caller: Option<String>,
    /// Ingress POP [default: the trunk's first live POP]
    #[arg(long)]
    pop: Option<String>,
    /// Evaluate schedules and rates at this time: 2027-01-31T10:00:00Z, or +3d [default: now]
    #[arg(long, value_name = "MOMENT", value_parser = moment_ms)]
    at: Option<u64>,
}

pub(crate) async fn run(explain: Explain, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let request = ExplainRouteRequest {
        dialled: explain.number.replace(' ', ""),
        trunk_id: explain.from.unwrap_or_default(),
        caller: explain.caller.unwrap_or_default().replace(' ', ""),
        pop_id: explain.pop.unwrap_or_default(),
        at_ms: explain.at.unwrap_or_default(),
    };
    let began = Instant::now();
    let mut min_revision = None;
    loop {
        let ask = async |channel, request| RoutingClient::new(channel).explain_route(request).await;
        let response = mesh.call(request.clone(), ask).await?;
        min_revision = min_revision.or(response.header.map(|header| header.revision));
        let answer = response.answer.unwrap_or_default();
        let document: Value = serde_json::from_str(&answer.document)
            .context("the POP's response is not valid JSON")?;
        if document.get("revision").and_then(Value::as_u64) < min_revision {
            if began.elapsed() < SYNC_TIMEOUT {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            printer.hint("this POP has not received the latest changes yet: see `meshctl pops`");
        }
        printer.done(&document, &answer.words)?;
        let is_routed = document.get("refusal") == Some(&Value::Null);
        return Ok(if is_routed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
}
