//! The mesh that stays up after the demo, for softphones to call.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use proto::control::RouteCandidate;
use proto::control::allocate_number_request::Which;
use tokio::sync::mpsc::Receiver;

use super::plan::{self, POOL, TENANT};
use crate::endpoint::{Agent, Config};
use crate::lab::{Mesh, SIP_PORT, Site, Topology};
use crate::speech::Voice;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Sandbox {
    // Dropped in this order: the endpoints go before the mesh they call through.
    agents: Vec<Agent>,
    pub(super) mesh: Mesh,
}

impl Sandbox {
    /// Starts and provisions a mesh, with a carrier beside each POP that answers calls.
    pub(super) async fn start(topology: &Topology) -> Result<Self> {
        let mesh = Mesh::start(topology).await?;
        let carrier = |(index, site): (usize, &Site)| {
            Agent::start(Config {
                seed: topology.seed,
                voice: Voice::English,
                replies: plan::replies(index),
                ..Config::new(SocketAddr::new(site.carrier, SIP_PORT))
            })
        };
        let agents = mesh.sites().iter().enumerate().map(carrier).collect::<Result<_>>()?;
        provision(&mesh).await?;
        Ok(Self { agents, mesh })
    }

    /// Answers calls until the user presses Enter; returns the line.
    pub(super) async fn serve(&mut self, input: &mut Receiver<String>) -> Result<String> {
        loop {
            tokio::select! {
                line = input.recv() => return Ok(line.unwrap_or_default()),
                () = tokio::time::sleep(CHECK_INTERVAL) => self.mesh.check()?,
            }
            // Nothing reads these reports; they must not pile up.
            self.agents.iter().for_each(Agent::forget_reports);
        }
    }

    /// Hangs up, then stops the processes.
    pub(super) async fn close(self) -> Result<()> {
        self.agents.iter().for_each(Agent::hang_up_all);
        tokio::time::sleep(Duration::from_millis(200)).await;
        drop(self.agents);
        let mut mesh = self.mesh;
        tokio::task::spawn_blocking(move || mesh.stop_all(Duration::from_secs(3)))
            .await
            .context("stopping the mesh failed")
    }
}

/// Trunks, routes and numbers, as an operator would enter them.
async fn provision(mesh: &Mesh) -> Result<()> {
    let client = mesh.client();
    let sites = mesh.sites();
    for trunk in plan::trunks(sites) {
        client.put_trunk(trunk).await?;
    }
    for route in plan::routes(sites) {
        client.put_route(route).await?;
    }
    client.import(POOL, &plan::inventory(sites)).await?;
    let menu = mesh.dir().join("menu.toml");
    std::fs::write(&menu, include_str!("menu.toml"))?;
    mesh.meshctl(&["menus", "put", "welcome", &menu.to_string_lossy(), "--tenant", TENANT]).await?;
    let to_menu = vec![RouteCandidate::new("app/welcome", 0, 1)];
    let (_, mut revision) =
        client.allocate(TENANT, Which::E164(plan::MENU_NUMBER.into()), to_menu).await?;
    for (index, site) in sites.iter().enumerate() {
        for number in plan::owned(index) {
            let candidates = vec![plan::candidate(site)];
            (_, revision) = client.allocate(TENANT, Which::E164(number), candidates).await?;
        }
    }
    mesh.in_view(revision, Duration::from_secs(10)).await
}
