//! `meshctl hosts` and `meshctl join`: further hosts for a contact centre of `meshctl up`.
//!
//! `add` changes the mesh and writes a [`file::HostFile`], and `join` turns that into the settings and keys from
//! which `up` starts a host. Both can be repeated. The mesh stores no list of hosts: see [`inventory`].

mod add;
mod file;
mod inventory;
pub(crate) mod join;
pub(crate) mod objects;
pub(crate) mod probe;
pub(crate) mod reach;
mod remove;

use anyhow::Result;
use clap::Subcommand;
use proto::control::Pop;
use serde_json::json;

pub(crate) use self::add::run as add;
use self::inventory::{Entry, Inventory};
pub(crate) use self::probe::has_desk;
use crate::connect::Mesh;
use crate::table::{Printer, or_dash};

#[derive(Subcommand)]
pub(crate) enum Hosts {
    /// List the hosts, with their state and their vote in the control plane
    List,
    /// Admit a host, and write the file that `meshctl join` reads there (run as root)
    Add(Box<add::Add>),
    /// Take a host that is gone for good out of the control plane and the trunks, and revoke its POP
    Remove {
        /// Id of the host, from `hosts list`
        #[arg(value_parser = crate::init::label)]
        id: String,
    },
}

pub(crate) async fn run(command: Hosts, mesh: &Mesh, printer: &Printer) -> Result<()> {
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
        let state = if host.is_alive { "up" } else { "lost" };
        let id = [std::slice::from_ref(&host.id), &host.members].concat().join(" ");
        let cells: [&str; 5] =
            [&id, &host.region, state, &host.address, &control.unwrap_or_default()];
        cells.into_iter().chain([host.url.as_str()]).map(or_dash).collect()
    };
    let rows: Vec<Vec<String>> = hosts.iter().map(row).collect();
    printer.list(&json!(hosts), &["HOST", "REGION", "STATE", "ADDRESS", "CONTROL", "URL"], &rows)
}

/// Returns the host of `HOST:PORT`.
pub(crate) fn host_of(endpoint: &str) -> &str {
    endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host).trim_matches(['[', ']'])
}

/// Returns the first POP of the host on which `meshctl up` runs this further member, and the member's number.
pub(crate) fn first_member<'a>(
    pop: &Pop,
    mut all: impl Iterator<Item = &'a Pop>,
) -> Option<(&'a Pop, u8)> {
    let (id, number) = pop.pop_id.rsplit_once('-').filter(|_| !pop.site.is_empty())?;
    let host = host_of(&pop.overlay_address);
    let first = all.find(|first| first.pop_id == id && host_of(&first.overlay_address) == host)?;
    Some((first, number.parse().ok()?))
}
