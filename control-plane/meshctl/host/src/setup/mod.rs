//! `meshctl setup`: installs what `meshctl init` generated for a host.
//!
//! The first hosts cannot join by token, because no mesh exists yet. Each gets a host file instead, with what
//! a join would have provided.

mod directory;
mod gateway;
mod listen;

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use mesh_host::service::{SIGNER_UNIT, Service, start_unit};
use mesh_identity::place::{Layout, check_address, give_to_signer};
use meshctl_client::table::Printer;
use meshctl_client::text;
use proto::identity::Identity;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Args)]
pub struct Setup {
    /// This host's file from `meshctl init`; "-" for standard input
    file: PathBuf,
    /// Write the files but do not start the services
    #[arg(long)]
    no_start: bool,
    /// Write the files below DIR as the current user, and start nothing; for containers
    #[arg(long, value_name = "DIR", conflicts_with = "no_start")]
    dir: Option<PathBuf>,
    /// Write only the files of this role
    #[arg(long, value_name = "ROLE", requires = "dir")]
    only: Option<directory::Role>,
    /// Replace an existing configuration with that of the host file; keys and data stay
    #[arg(long, requires = "dir")]
    replace_config: bool,
    #[command(flatten)]
    listen: listen::Listen,
}

/// All that one host needs, its keys too.
#[derive(Serialize, Deserialize)]
pub(crate) struct HostFile {
    pub(crate) address: IpAddr,
    pub(crate) ca: String,
    pub(crate) nodes: Vec<Node>,
    pub(crate) gateway: Option<Gateway>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Gateway {
    pub(crate) config: String,
    /// Key and certificate of `service/console`.
    pub(crate) pem: String,
    /// Key and certificate for browsers.
    pub(crate) web_pem: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) service: Service,
    /// The URI in its certificate.
    pub(crate) identity: String,
    pub(crate) config: String,
    /// Key and certificate.
    pub(crate) pem: String,
    pub(crate) ca_key: Option<String>,
}

pub fn run(setup: &Setup, printer: &Printer) -> Result<()> {
    let name = setup.file.display();
    let text = text::read(&setup.file)?;
    // The reader's own error would quote the text, which holds keys.
    let host = toml::from_str::<HostFile>(&text).ok().with_context(|| {
        format!("{name} is not a host file: specify a NAME.host file from `meshctl init`")
    })?;
    if let Some(dir) = &setup.dir {
        return directory::run(setup, host, &std::path::absolute(dir)?, printer);
    }
    if let Some(gateway) = &host.gateway {
        return gateway::install(gateway, &host.ca, !setup.no_start, printer);
    }
    check_address(host.address).context("this file is for another host")?;
    for node in &host.nodes {
        place(node, &host.ca)?;
    }
    let mut lines = Vec::new();
    if host.nodes.iter().any(|node| node.ca_key.is_some()) {
        if setup.no_start {
            lines.push(format!("the signer: next: systemctl enable --now {SIGNER_UNIT}"));
        } else {
            start_unit(SIGNER_UNIT)?;
            lines.push("the signer: started".to_owned());
        }
    }
    for Node { service, identity, .. } in &host.nodes {
        let state = if setup.no_start {
            format!("next: {}", service.start_command())
        } else {
            service.start()?;
            "started".to_owned()
        };
        let config = Layout::new(*service, None).config();
        lines.push(format!("{identity}: {}, {state}", config.display()));
    }
    let identities: Vec<_> = host.nodes.iter().map(|node| &node.identity).collect();
    let document = json!({ "identities": identities, "started": !setup.no_start });
    printer.done(&document, &lines.join("\n"))
}

/// Writes the files of a node, unless an earlier run did: they may have changed since.
fn place(node: &Node, ca: &str) -> Result<()> {
    let layout = Layout::new(node.service, None);
    let pem = layout.identity(&Identity::parse_uri(&node.identity)?);
    if pem.exists() && text::read(&layout.ca()).is_ok_and(|has| has.contains(ca)) {
        return Ok(());
    }
    let config = layout.config();
    ensure!(
        !layout.ca().exists()
            && !text::read_bytes(&config).is_ok_and(|has| has != node.config.as_bytes()),
        "this host already has another node: to start over, stop {} and remove {} and {}",
        node.service.program(),
        config.display(),
        node.service.home().display()
    );
    let place = layout.prepare()?;
    place.put(&pem, &node.pem, 0o600)?;
    if let Some(key) = &node.ca_key {
        give_to_signer(ca, key)?;
    }
    place.configure(&node.config)?;
    Ok(place.put(&layout.ca(), ca, 0o644)?)
}
