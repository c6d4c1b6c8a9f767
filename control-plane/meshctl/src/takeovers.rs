//! `meshctl takeovers`: calls of lost POPs that are still waiting for their re-INVITE.

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey::{self, pops};
use meshctl_client::table::Printer;
use meshctl_views::takeovers::{PendingTakeovers, Takeovers};
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{AbortTakeoverRequest, TakeoversQuestion};
use serde::Deserialize;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Takeover {
    /// Count the call legs that are waiting to fail over, by POP and trunk, and estimate the time left
    List,
    /// End the waiting calls immediately, each with a BYE and a CDR with the cause takeover_aborted
    ///
    /// Calls that have already failed over continue, as do calls to short codes such as 112. A trunk's
    /// `failover.invites_per_second`, or else each POP's `[limits] takeover_rate`, sets how long calls wait.
    #[command(
        after_help = "Examples:\n  meshctl takeovers abort --trunk telco\n  meshctl takeovers abort --pop sin1\n  \
                      meshctl takeovers abort --all"
    )]
    Abort(Abort),
}

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Abort {
    /// Only calls on this trunk
    #[arg(long)]
    trunk: Option<String>,
    /// Only this POP
    #[arg(long)]
    pop: Option<String>,
    /// All trunks at all POPs
    #[arg(long, conflicts_with_all = ["trunk", "pop"])]
    all: bool,
}

#[derive(Deserialize)]
struct AbortResponse {
    ended: u64,
}

pub(crate) async fn run(command: Takeover, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Takeover::List => list(mesh, printer).await,
        Takeover::Abort(args) => abort(args, mesh, printer).await,
    }
}

async fn fetch_pending(mesh: &Mesh, pop: &str) -> Result<Vec<PendingTakeovers>> {
    let answer = survey::query_pop(mesh, pop, About::Takeovers(TakeoversQuestion {})).await?;
    let reply: Takeovers = serde_json::from_str(&answer.document)
        .with_context(|| format!("cannot parse the list of takeovers from {pop}"))?;
    Ok(reply.takeovers)
}

/// A POP that has just failed must not hide the others.
async fn list(mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut documents = Vec::new();
    let mut rows = Vec::new();
    for (pop, reply) in
        survey::each(&pops(mesh).await?, async |pop| fetch_pending(mesh, pop).await).await
    {
        match reply {
            Ok(found) => {
                for PendingTakeovers { trunk, legs, seconds } in found {
                    let left = seconds.map_or("-".to_owned(), |seconds| format!("{seconds:.0}"));
                    rows.push(vec![pop.clone(), trunk.clone(), legs.to_string(), left]);
                    let left =
                        json!({ "pop": pop, "trunk": trunk, "legs": legs, "seconds": seconds });
                    documents.push(left);
                }
            }
            Err(error) => {
                documents.push(json!({ "pop": pop, "error": error.to_string() }));
                rows.push(vec![pop, format!("no answer: {error}")]);
            }
        }
    }
    printer.list(&documents, &["POP", "TRUNK", "LEGS LEFT", "S TO GO"], &rows)
}

/// Aborts at every POP that may have pending takeovers, even if some do not answer.
async fn abort(args: Abort, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let pops: Vec<String> = match args.pop {
        Some(pop) => vec![pop],
        None => pops(mesh).await?.into_iter().map(|(pop, _)| pop).collect(),
    };
    let trunk_id = args.trunk.unwrap_or_default();
    let mut ended = 0;
    let mut silent = Vec::new();
    for pop_id in &pops {
        let request = AbortTakeoverRequest { pop_id: pop_id.clone(), trunk_id: trunk_id.clone() };
        let ask = async |channel, request| PopsClient::new(channel).abort_takeover(request).await;
        match mesh.call(request, ask).await {
            Ok(reply) => {
                let document = reply.answer.unwrap_or_default().document;
                match serde_json::from_str::<AbortResponse>(&document) {
                    Ok(reply) => ended += reply.ended,
                    Err(_) => silent.push(format!("{pop_id}: cannot parse the response")),
                }
            }
            Err(error) => silent.push(format!("{pop_id}: {error:#}")),
        }
    }
    if !silent.is_empty() {
        bail!("{ended} legs ended, but not at all POPs:\n{}", silent.join("\n"));
    }
    let words = match ended {
        0 => "no call waits to be called over (any more)".to_owned(),
        _ => format!("{ended} legs ended that waited to be called over"),
    };
    printer.done(&json!({ "ended": ended, "pops": pops }), &words)
}
