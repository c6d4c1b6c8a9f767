//! `meshctl desk`: desk's database on three hosts, as a PostgreSQL cluster under Patroni and etcd.
//!
//! Patroni promotes, and etcd's list of members says which hosts belong to the cluster. `hosts add` and `join` set up
//! each member, both for `replicate` and when one is replaced.

mod checks;
mod repair;
mod replicate;

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use meshctl_client::table::Printer;

use crate::config::{Host, Layout, Settings};
use crate::up::database::status;
pub use crate::up::database::status::find_active;

#[derive(Subcommand)]
pub enum Desk {
    /// Keep the workspace's data on three hosts, so that it survives the loss of any one (run as root)
    Replicate(replicate::Replicate),
    /// Show which host serves the workspace, and whether the others can take over (run as root)
    Status,
    /// Let another host serve the workspace, with a pause of some seconds (run as root)
    Move {
        /// Id of the host, from `desk status`
        #[arg(value_parser = meshctl_client::values::label)]
        host: String,
    },
    /// Check this host for `desk replicate`, whose plan is on standard input
    #[command(hide = true)]
    Inspect,
    /// Copy the database anew if this standby cannot catch up, as voxmesh-database-repair.timer does
    #[command(hide = true)]
    Repair,
}

pub async fn run(command: &Desk, printer: &Printer) -> Result<()> {
    match command {
        Desk::Replicate(args) => replicate::run(args, printer).await,
        Desk::Status => status::show(&load_member()?, printer).await,
        Desk::Move { host } => status::move_to(&load_member()?, host, printer).await,
        Desk::Inspect => checks::inspect(load_host()?, printer).await,
        Desk::Repair => repair::run(&load_member()?, printer).await,
    }
}

fn load_host() -> Result<Host> {
    ensure!(rustix::process::geteuid().is_root(), "this needs root: use sudo");
    let layout = Layout::default();
    let settings = Settings::load(&layout)?
        .context("run this on a server that `meshctl up` has set up, without --dir")?;
    Ok(Host { layout, settings })
}

fn load_member() -> Result<Host> {
    let host = load_host()?;
    ensure!(
        host.settings.replication.is_some(),
        "this host has no replicated database: run this on one that has, or see `meshctl desk replicate --help`"
    );
    Ok(host)
}
