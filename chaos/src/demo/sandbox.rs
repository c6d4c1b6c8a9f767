//! The mesh that stays up after the demo, with a queue for the reader and numbers for softphones.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use pop_media::codec::Codec;
use proto::control::RouteCandidate;
use proto::control::allocate_number_request::Which;
use serde_json::json;
use tokio::sync::mpsc::Receiver;

use super::plan::{self, POOL, TENANT};
use crate::endpoint::{Agent, Config, Dial};
use crate::lab::browsers::Tenant;
use crate::lab::{Apps, Mesh, SIP_PORT, Site, Topology};
use crate::speech::Voice;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// It has no prompt, so it works without espeak-ng.
const QUEUE_MENU: &str = "languages = ['en']\n[steps.start]\nqueue = 'support'";

#[derive(Debug)]
pub struct Sandbox {
    // Dropped in this order: the endpoints go before the mesh they call through.
    agents: Vec<Agent>,
    pub mesh: Mesh,
    /// The owner of the queue.
    pub tenant: Tenant,
    callers: u32,
}

impl Sandbox {
    /// The POP that the agent's page tries first. Callers and programs are at the other two.
    pub const AGENT_POP: &str = "iad1";

    /// Starts and provisions [`Topology::three_regions`], with a carrier beside each POP.
    pub async fn start(topology: Topology) -> Result<Self> {
        let apps = Apps { children: vec!["fra1".into(), "sin1".into()], ..Apps::default() };
        let topology = Topology { apps, browsers: true, ..topology };
        let mesh = Mesh::start(&topology).await?;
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
        let tenant = provision_queue(&mesh).await?;
        Ok(Self { agents, mesh, tenant, callers: 0 })
    }

    /// Returns the link that opens the example page as an agent.
    pub fn link(&self) -> Result<String> {
        let claims = json!({"role": "agent", "skills": {"lang.en": 1}});
        let token = self.tenant.token("you", &claims)?;
        let page = self.mesh.apps().first().context("no application node")?.page_url();
        let mut sites: Vec<&Site> = self.mesh.sites().iter().collect();
        sites.sort_by_key(|site| site.id != Self::AGENT_POP);
        let pops = sites.iter().map(|site| format!("&pop={}", site.ws_url()));
        let nodes = self.mesh.apps().iter().map(|app| format!("&centre={}", app.centre_url()));
        Ok(format!("{page}#token={token}{}", pops.chain(nodes).collect::<String>()))
    }

    /// Returns the carrier from which the queue's callers come.
    pub fn carrier(&self) -> Result<&Agent> {
        self.agents.first().context("no carrier")
    }

    /// Sends a caller into the queue, who speaks English and never hangs up. Returns the caller ID.
    pub fn add_caller(&mut self) -> Result<String> {
        self.callers += 1;
        let from = format!("{}{:02}", plan::numbers(0).carrier, self.callers % 100);
        self.carrier()?.dial(Dial {
            proxy: self.mesh.sites().first().context("no POP")?.sip,
            from: from.clone(),
            to: plan::QUEUE_NUMBER.into(),
            codecs: vec![Codec::Pcma],
            talk: None,
            digits: String::new(),
            srtp: false,
        });
        Ok(from)
    }

    /// Adds a caller if the last one has gone, and returns the caller ID.
    pub fn replace_caller(&mut self) -> Result<Option<String>> {
        (self.carrier()?.open() == 0).then(|| self.add_caller()).transpose()
    }

    /// Answers calls and keeps a caller in the queue until the user presses Enter; returns the line.
    pub(super) async fn serve(&mut self, input: &mut Receiver<String>) -> Result<String> {
        loop {
            self.replace_caller()?;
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

async fn provision_queue(mesh: &Mesh) -> Result<Tenant> {
    let tenant = Tenant::create(mesh, "acme", &[]).await?;
    tenant.put_centre(mesh, "[queues.support]").await?;
    tenant.put_menu(mesh, "hotline", QUEUE_MENU).await?;
    let to_menu = vec![RouteCandidate::new("app/hotline", 0, 1)];
    mesh.client().allocate(&tenant.name, Which::E164(plan::QUEUE_NUMBER.into()), to_menu).await?;
    mesh.settled().await?;
    Ok(tenant)
}
