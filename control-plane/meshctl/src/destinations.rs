//! `meshctl destinations`

use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use proto::control::caps_client::CapsClient;
use proto::control::{
    DestinationEdit, DestinationRules, EditDestinationsRequest, ListRequest, OnChange, SuddenChange,
};
use serde_json::{Value, json};

use crate::cli::{Read, Write};
use crate::connect::{Mesh, options};
use crate::table::{Layout, Printer, or_dash};
use crate::values::{Pages, moment};

#[derive(Subcommand)]
pub(crate) enum Destinations {
    /// Open destinations, and approve of sudden changes in the calls to them
    #[command(after_help = "Example:
  meshctl destinations open --tenant acme CU +8816")]
    Open(Named),
    /// Close destinations, and end the calls to them
    Close(Named),
    /// Say what a sudden change leads to
    Set {
        #[command(flatten)]
        subject: Subject,
        /// What a first call to a country, or ten times the usual minutes, leads to
        #[arg(long, value_enum)]
        on_change: Option<Reaction>,
        /// For so many days from now nothing is sudden, and what is called becomes known
        #[arg(long, value_name = "DAYS")]
        learn_days: Option<u32>,
    },
    /// List the rules, and the sudden changes that wait for an answer
    List {
        #[command(flatten)]
        pages: Pages,
        #[command(flatten)]
        read: Read,
    },
    /// Delete the rules and all that was learnt, which opens everything
    Delete(Subject),
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Reaction {
    Ignore,
    Ask,
    Hold,
}

#[derive(Args)]
#[command(group(ArgGroup::new("whose").required(true)))]
pub(crate) struct Subject {
    /// For the calls of this tenant's trunks and programs
    #[arg(long, group = "whose")]
    tenant: Option<String>,
    /// For the calls that come from this trunk
    #[arg(long, group = "whose")]
    trunk: Option<String>,
    #[command(flatten)]
    write: Write,
}

#[derive(Args)]
pub(crate) struct Named {
    /// Countries (CU), prefixes (+4990, or + for all), premium, satellite or high-cost
    #[arg(required = true, value_name = "DESTINATION", value_parser = destination)]
    names: Vec<String>,
    #[command(flatten)]
    subject: Subject,
}

/// Reads the name of a destination; a country may be in lower case.
pub(crate) fn destination(text: &str) -> Result<String, String> {
    let name = if text.len() == 2 { text.to_ascii_uppercase() } else { text.to_owned() };
    proto::destination::check(&name).map(|()| name)
}

pub(crate) async fn run(command: Destinations, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let none = DestinationEdit::default();
    let (Subject { tenant, trunk, write }, edit) = match command {
        Destinations::Open(named) => (named.subject, DestinationEdit { open: named.names, ..none }),
        Destinations::Close(named) => {
            (named.subject, DestinationEdit { close: named.names, ..none })
        }
        Destinations::Delete(subject) => (subject, DestinationEdit { delete: true, ..none }),
        Destinations::Set { subject, on_change, learn_days } => {
            let on_change = match on_change {
                None => OnChange::Unspecified,
                Some(Reaction::Ignore) => OnChange::Ignore,
                Some(Reaction::Ask) => OnChange::Ask,
                Some(Reaction::Hold) => OnChange::Hold,
            };
            (subject, DestinationEdit { on_change: on_change.into(), learn_days, ..none })
        }
        Destinations::List { pages, read } => return list(pages, read, mesh, printer).await,
    };
    let subject = match tenant {
        Some(tenant) => format!("tenant/{tenant}"),
        None => format!("trunk/{}", trunk.unwrap_or_default()),
    };
    let edit = Some(DestinationEdit { subject: subject.clone(), ..edit });
    let request = EditDestinationsRequest { options: options(&write), edit };
    let ask = async |channel, request| CapsClient::new(channel).edit_destinations(request).await;
    let revision = mesh.call(request, ask).await?.header.unwrap_or_default().revision;
    let sentence = format!("destinations of {subject} changed at revision {revision}");
    printer.done(&json!({ "subject": subject, "revision": revision }), &sentence)
}

async fn list(pages: Pages, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListRequest { read: read.options(), page_size, page_token, consistency: 0 };
        let ask =
            async |channel, request| CapsClient::new(channel).list_destinations(request).await;
        let answer = mesh.call(request, ask).await?;
        anyhow::Ok((answer.rules, answer.next_page_token))
    };
    let head = ["FOR", "CLOSED", "OPEN", "KNOWN", "ON CHANGE", "LEARNS UNTIL", "WAITING"];
    printer.paged(pages, 100, Layout { head: &head, row, document }, fetch).await
}

fn reaction(rules: &DestinationRules) -> &'static str {
    match rules.on_change() {
        OnChange::Ignore => "ignore",
        OnChange::Ask | OnChange::Unspecified => "ask",
        OnChange::Hold => "hold",
    }
}

fn kind(change: &SuddenChange) -> &'static str {
    if change.is_surge { "surge" } else { "first_call" }
}

fn waiting(rules: &DestinationRules) -> impl Iterator<Item = &SuddenChange> {
    rules.changes.iter().filter(|change| change.is_unanswered())
}

fn learns_until(rules: &DestinationRules) -> Option<String> {
    (rules.learns_until_ms != 0).then(|| moment(rules.learns_until_ms))
}

fn row(rules: &DestinationRules) -> Vec<String> {
    let waiting = waiting(rules).map(|change| format!("{} ({})", change.destination, kind(change)));
    vec![
        rules.subject.clone(),
        or_dash(rules.closed.join(" ")),
        or_dash(rules.open.join(" ")),
        or_dash(rules.known.join(" ")),
        reaction(rules).into(),
        or_dash(learns_until(rules).unwrap_or_default()),
        or_dash(waiting.collect::<Vec<_>>().join(", ")),
    ]
}

fn document(rules: &DestinationRules) -> Value {
    let change = |change: &SuddenChange| json!({ "to": change.destination, "kind": kind(change), "since": moment(change.noticed_ms) });
    json!({
        "subject": rules.subject, "closed": rules.closed, "open": rules.open, "known": rules.known,
        "on_change": reaction(rules), "learns_until": learns_until(rules),
        "waiting": waiting(rules).map(change).collect::<Vec<_>>(),
    })
}
