//! Nodes that run programs: children of POPs, and nodes on hosts of their own.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use proto::identity::{CHILD_SUFFIX, certified_name};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::address::Block;
use super::{ADMIN_PORT, Mesh, Node, OVERLAY_PORT, Site, Topology, admin};
use crate::wan::UpstreamProxy;

/// A child's ports are so far above those of its POP.
const ABOVE: u16 = 100;
const CALLS_API_PORT: u16 = 8_480;
const CENTRE_PORT: u16 = 8_444;

/// Where programs run.
#[derive(Debug, Clone, Default)]
pub struct Apps {
    /// POPs with `[apps]`. The child of `fra1` is named `fra1--apps`, and shares its log.
    pub children: Vec<String>,
    /// Id and region of each node on a host of its own. Its process is `Node::pop(id)`.
    pub hosts: Vec<(String, String)>,
    /// TOML for the end of each `[apps]`: more keys, and tables after them.
    pub settings: String,
}

/// The addresses of a node that runs programs.
#[derive(Debug, Clone)]
pub struct AppSite {
    /// Its name in the mesh and in the WAN.
    pub id: String,
    /// Region.
    pub region: String,
    /// Its metrics, health and status.
    pub admin: SocketAddr,
    /// The calls API, as plain HTTP.
    pub api: SocketAddr,
    /// The centre socket and the example page, as plain HTTP, with [`Topology::browsers`].
    pub centre: SocketAddr,
    overlay: SocketAddr,
}

impl AppSite {
    pub(super) fn plan(topology: &Topology, sites: &[Site], block: &Block) -> Vec<Self> {
        let site = |id: String, region: &str, ip: IpAddr| Self {
            id,
            region: region.to_owned(),
            admin: SocketAddr::new(ip, ADMIN_PORT + ABOVE),
            api: SocketAddr::new(ip, CALLS_API_PORT),
            centre: SocketAddr::new(ip, CENTRE_PORT),
            overlay: SocketAddr::new(ip, OVERLAY_PORT + ABOVE),
        };
        let parents = sites.iter().filter(|pop| topology.apps.children.contains(&pop.id));
        let children =
            parents.map(|pop| site(format!("{}{CHILD_SUFFIX}", pop.id), &pop.region, pop.sip.ip()));
        let hosts = topology.apps.hosts.iter().enumerate();
        children
            .chain(hosts.map(|(i, (id, region))| site(id.clone(), region, block.app(i))))
            .collect()
    }

    /// The process that the lab starts for it: its POP, or itself.
    pub fn host(&self) -> Node {
        Node::pop(certified_name(&self.id))
    }

    pub(super) fn is_child(&self) -> bool {
        self.id.ends_with(CHILD_SUFFIX)
    }

    pub(super) fn front(&self) -> UpstreamProxy {
        let listen = SocketAddr::new(self.overlay.ip(), self.overlay.port() + ABOVE);
        UpstreamProxy { pop: self.id.clone(), listen, target: self.overlay }
    }

    /// `[apps]`, and on a host of its own the tables with its other addresses.
    pub(super) fn tables(&self, topology: &Topology) -> String {
        let Self { admin, api, centre, overlay, .. } = self;
        let advertise = if topology.wan.is_some() { self.front().listen } else { *overlay };
        let overlay = format!("listen = \"{overlay}\"\nadvertise = \"{advertise}\"\n");
        let addresses = match self.is_child() {
            false => format!("[overlay]\n{overlay}[admin]\nlisten = \"{admin}\"\n[apps]\n"),
            true if topology.wan.is_some() => format!("[apps]\n{overlay}"),
            true => "[apps]\n".to_owned(),
        };
        let centre = if topology.browsers { &format!("centre = \"{centre}\"\n") } else { "" };
        format!("\n{addresses}api = \"{api}\"\n{centre}{}\n", topology.apps.settings)
    }

    /// Its `/status`.
    pub async fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&admin::get(self.admin, "/status").await?)?)
    }
}

impl Mesh {
    /// The nodes that run programs.
    pub fn apps(&self) -> &[AppSite] {
        &self.apps
    }

    /// A short call and its attempts.
    pub fn app(&self, id: &str) -> Result<&AppSite> {
        self.apps
            .iter()
            .find(|app| app.id == id)
            .with_context(|| format!("no application node {id}"))
    }

    /// kill -9. A child is started again by its POP.
    pub async fn kill_app(&mut self, id: &str) -> Result<()> {
        let app = self.app(id)?;
        if !app.is_child() {
            return self.kill(&Node::pop(id));
        }
        let pid = app.status().await?.get("pid").and_then(Value::as_i64);
        let pid = pid
            .and_then(|pid| Pid::from_raw(pid.try_into().ok()?))
            .context("/status has no pid")?;
        Ok(kill_process(pid, Signal::KILL)?)
    }

    /// Waits until each of them has this revision of the view, and a link to every running node.
    pub async fn apps_ready(&self, revision: u64, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        let all = self.sites.iter().map(|site| &site.id).chain(self.apps.iter().map(|app| &app.id));
        let running: Vec<_> =
            all.filter(|id| self.is_running(&Node::pop(certified_name(id)))).collect();
        for app in self.apps.iter().filter(|app| running.contains(&&app.id)) {
            let is_ready = |status: &Value| {
                let links =
                    status.get("links").and_then(Value::as_array).cloned().unwrap_or_default();
                status.get("revision").and_then(Value::as_u64) >= Some(revision)
                    && running
                        .iter()
                        .all(|id| **id == app.id || links.iter().any(|link| link == *id))
            };
            loop {
                match app.status().await {
                    Ok(status) if is_ready(&status) => break,
                    status if Instant::now() >= deadline => {
                        let tail =
                            self.process(&app.host()).map(|p| p.log_tail(12)).unwrap_or_default();
                        bail!(
                            "{} is not ready after {timeout:?}: {status:?}. Its log ends with:\n{tail}",
                            app.id
                        );
                    }
                    _ => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        }
        Ok(())
    }
}
