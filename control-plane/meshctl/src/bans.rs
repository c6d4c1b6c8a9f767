//! `meshctl bans`: sources that guessed passwords or searched for accounts.

use std::net::IpAddr;

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey;
use meshctl_client::table::Printer;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{BansQuestion, LiftBanRequest};
use serde::Deserialize;
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Bans {
    /// List banned addresses with the POP, reason and remaining time
    List {
        /// Only this address
        #[arg(value_parser = address)]
        address: Option<IpAddr>,
    },
    /// Lift the ban on an address at all POPs and reset its failure count
    #[command(after_help = "Examples:\n  meshctl bans lift 192.0.2.7")]
    Lift {
        /// Source address, from `bans list`
        #[arg(value_parser = address)]
        address: IpAddr,
    },
}

#[derive(Deserialize)]
struct Ban {
    source: String,
    user: Option<String>,
    offence: String,
    seconds: u64,
}

#[derive(Deserialize)]
struct BanList {
    bans: Vec<Ban>,
    more: u64,
}

#[derive(Deserialize)]
struct LiftResponse {
    lifted: u64,
}

fn address(text: &str) -> Result<IpAddr, &'static str> {
    text.trim_end_matches("/64").parse().map_err(|_| "expected an IP address, such as 192.0.2.7")
}

pub(crate) async fn run(command: Bans, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Bans::List { address } => list(address, mesh, printer).await,
        Bans::Lift { address } => lift(address, mesh, printer).await,
    }
}

async fn list(address: Option<IpAddr>, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let question = BansQuestion { address: address.map(|it| it.to_string()).unwrap_or_default() };
    let ask = async |pop: &str| {
        let answer = survey::query_pop(mesh, pop, About::Bans(question.clone())).await?;
        serde_json::from_str::<BanList>(&answer.document).context("cannot parse the list of bans")
    };
    let mut documents = Vec::new();
    let mut rows = Vec::new();
    for (pop, reply) in survey::each(&survey::pops(mesh).await?, ask).await {
        match reply {
            Ok(BanList { bans, more }) => {
                for Ban { source, user, offence, seconds } in bans {
                    documents.push(json!({
                        "pop": pop, "source": source, "user": user, "offence": offence, "seconds": seconds,
                    }));
                    let user = user.unwrap_or_else(|| "all new ones".to_owned());
                    rows.push(vec![pop.clone(), source, user, offence, seconds.to_string()]);
                }
                if more > 0 {
                    documents.push(json!({ "pop": pop, "more": more }));
                    rows.push(vec![pop, format!("{more} more are not shown: specify an address")]);
                }
            }
            Err(error) => {
                documents.push(json!({ "pop": pop, "error": error.to_string() }));
                rows.push(vec![pop, format!("no answer: {error}")]);
            }
        }
    }
    printer.list(&documents, &["POP", "SOURCE", "USER", "OFFENCE", "S LEFT"], &rows)
}

async fn lift(address: IpAddr, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let ask = async |pop: &str| {
        let request = LiftBanRequest { pop_id: pop.to_owned(), address: address.to_string() };
        let call = async |channel, request| PopsClient::new(channel).lift_ban(request).await;
        let answer = mesh.call(request, call).await?.answer.unwrap_or_default();
        serde_json::from_str::<LiftResponse>(&answer.document).context("cannot parse the response")
    };
    let mut lifted = 0;
    let mut silent = Vec::new();
    for (pop, reply) in survey::each(&survey::pops(mesh).await?, ask).await {
        match reply {
            Ok(reply) => lifted += reply.lifted,
            Err(error) => silent.push(format!("{pop}: {error:#}")),
        }
    }
    if !silent.is_empty() {
        bail!("{lifted} bans lifted, but not at all POPs:\n{}", silent.join("\n"));
    }
    let words = match lifted {
        0 => format!("{address} was not banned"),
        _ => format!("{address} may log in again"),
    };
    printer.done(&json!({ "lifted": lifted }), &words)
}
