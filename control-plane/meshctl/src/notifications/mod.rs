//! `meshctl notifications`, and the notifier that `meshctl up` runs on each host with a control node.
//!
//! Every notifier examines the mesh as `meshctl health` does, and one of them sends. They learn what has been sent
//! from each other's facts, so that they need no write to the control plane, which may be the thing that has failed.

mod delivery;
mod format;
mod notifier;
mod service;
mod tracker;

use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Subcommand;
use futures_util::future::join_all;
use mesh_host::diagnosis::notifier::Message;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::values::Read;
use meshctl_host::notifications::fetch;
use meshctl_host::notifications::receiver::{self, web_url};
use proto::control::NotificationSettings;
use serde_json::json;

pub(crate) use self::service::serve;

#[derive(Subcommand)]
#[command(after_help = "`meshctl up --notify` and `--heartbeat` change the receivers.")]
pub(crate) enum Notifications {
    /// List the receivers, without their secrets
    List,
    /// Send each receiver a test message from this machine; exits 0 if all accept it
    Test,
    /// Run this host's notifier
    #[command(hide = true)]
    Serve,
}

pub(crate) async fn run(
    command: Notifications,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<ExitCode> {
    let settings = fetch(Read { local: true, ..Read::default() }, mesh).await?;
    let mut names = receiver::names(&settings.receivers);
    if !settings.heartbeat_url.is_empty() {
        let url = web_url(&settings.heartbeat_url)?;
        names.push(format!("{} (heartbeat)", url.host_str().unwrap_or_default()));
    }
    if matches!(command, Notifications::Test) {
        return test(&settings, names, printer).await;
    }
    let rows = Vec::from_iter(names.iter().map(|name| vec![name.clone()]));
    printer.list(&names, &["RECEIVER"], &rows).map(|()| ExitCode::SUCCESS)
}

async fn test(
    settings: &NotificationSettings,
    names: Vec<String>,
    printer: &Printer,
) -> Result<ExitCode> {
    ensure!(
        !names.is_empty(),
        "there is no receiver: name one with `meshctl up --notify URL|EMAIL`"
    );
    let time = service::timestamp();
    let message = Message { id: format!("test-{time}"), time, ..Message::default() };
    let attempts = settings.receivers.iter().map(|one| delivery::send(settings, one, &message));
    let mut outcomes = join_all(attempts).await;
    if !settings.heartbeat_url.is_empty() {
        outcomes.push(delivery::heartbeat(&settings.heartbeat_url).await);
    }
    let is_delivered = outcomes.iter().all(Result::is_ok);
    let mut document = Vec::new();
    let mut rows = Vec::new();
    for (name, outcome) in names.into_iter().zip(outcomes) {
        let error = outcome.err().map(|error| format!("{error:#}"));
        document.push(json!({ "receiver": name, "error": error }));
        rows.push(vec![name, error.unwrap_or_else(|| "accepted".to_owned())]);
    }
    printer.list(&document, &["RECEIVER", "RESULT"], &rows)?;
    Ok(if is_delivered { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
