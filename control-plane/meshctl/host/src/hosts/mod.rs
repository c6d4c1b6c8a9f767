//! `meshctl hosts`: adds, lists and removes the hosts of a mesh.
//!
//! `add` changes the mesh and writes a [`file::HostFile`], and [`crate::join`] turns that into the settings and keys
//! from which `up` starts a host. Both can be repeated. The mesh stores no list of hosts: see [`inventory`].

pub mod add;
pub(crate) mod database;
pub(crate) mod file;
pub(crate) mod inventory;
pub(crate) mod named_file;
pub(crate) mod partner;
mod remove;

pub use add::run as add;
use anyhow::Result;
use clap::Subcommand;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, or_dash};
use serde_json::json;

use self::inventory::{Entry, Inventory};

#[derive(Subcommand)]
pub enum Hosts {
    /// List the hosts, with their state and their vote in the control plane
    List,
    /// Admit a host, and write the file that `meshctl join` reads there (run as root)
    Add(Box<add::Add>),
    /// Take a host that is gone for good out of the control plane and the trunks, and revoke its POP
    Remove {
        /// Id of the host, from `hosts list`
        #[arg(value_parser = meshctl_client::values::label)]
        id: String,
    },
}

pub async fn run(command: Hosts, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Hosts::List => list(mesh, printer).await,
        Hosts::Remove { id } => remove::run(&id, mesh, printer).await,
        // It uses the connection of the host, which it also changes.
        Hosts::Add(_) => Ok(()),
    }
}

async fn list(mesh: &Mesh, printer: &Printer) -> Result<()> {
    let hosts = Inventory::fetch(mesh).await?.hosts;
    let row = |host: &Entry| {
        let control = host.control.as_ref().map(|node| {
            format!("{} {}", if node.is_voter { "voter" } else { "learner" }, node.node_id)
        });
        let state = match (host.is_alive, host.is_silent) {
            (true, false) if host.is_standby => "standby",
            (true, false) => "up",
            (true, true) => "silent",
            (false, _) => "lost",
        };
        let id = [std::slice::from_ref(&host.id), &host.members].concat().join(" ");
        let cells: [&str; 5] =
            [&id, &host.region, state, &host.address, &control.unwrap_or_default()];
        cells.into_iter().chain([host.url.as_str()]).map(or_dash).collect()
    };
    let rows: Vec<Vec<String>> = hosts.iter().map(row).collect();
    printer.list(&json!(hosts), &["HOST", "REGION", "STATE", "ADDRESS", "CONTROL", "URL"], &rows)
}
