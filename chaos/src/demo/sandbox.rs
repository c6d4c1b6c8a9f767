//! The demo's mesh: running calls, the console, the workspace with a queue, and numbers for softphones.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pop_media::codec::Codec;
use proto::control::RouteCandidate;
use proto::control::allocate_number_request::Which;
use serde_json::json;
use tokio::time::MissedTickBehavior;

use super::console::Console;
use super::desk;
use super::plan::{self, POOL, TENANT};
use crate::drill;
use crate::endpoint::{Agent, Config, Dial};
use crate::lab::browsers::Tenant;
use crate::lab::desk::Desk;
use crate::lab::web::WebServer;
use crate::lab::{Apps, Mesh, SIP_PORT, Site, Topology};
use crate::live::{Callers, Carrier, Host, Socket};
use crate::speech::Voice;

const TICK: Duration = Duration::from_millis(500);
/// The port of the queue's callers, at the address of the first carrier.
const QUEUE_CALLER_PORT: u16 = 5_070;

#[derive(Debug)]
pub struct Sandbox {
    // Dropped in this order: the endpoints go before the mesh they call through.
    carriers: Vec<Agent>,
    queue: QueueCallers,
    pub desk: Desk,
    _servers: [WebServer; 2],
    pub mesh: Mesh,
    /// The owner of the queue.
    pub tenant: Tenant,
    topology: Topology,
}

#[derive(Debug)]
struct QueueCallers {
    agent: Agent,
    pop: SocketAddr,
    placed: u32,
}

impl QueueCallers {
    fn add(&mut self) -> String {
        self.placed += 1;
        let from = format!("{}{:02}", plan::numbers(0).carrier, self.placed % 100);
        self.agent.dial(Dial::new(self.pop, &from, plan::QUEUE_NUMBER, Codec::Pcma));
        from
    }

    fn replace(&mut self) -> Option<String> {
        (self.agent.open() == 0).then(|| self.add())
    }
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
                packet_log: true,
                replies: plan::replies(index),
                ..Config::beside(site, SIP_PORT)
            })
        };
        let carriers = mesh.sites().iter().enumerate().map(carrier).collect::<Result<_>>()?;
        let first = mesh.sites().first().context("no POP")?;
        let config = Config::beside(first, QUEUE_CALLER_PORT);
        let queue = QueueCallers { agent: Agent::start(config)?, pop: first.sip, placed: 0 };
        provision(&mesh).await?;
        let (desk, tenant, servers) = desk::start(&mesh, &topology.mesh).await?;
        Ok(Self { carriers, queue, desk, _servers: servers, mesh, tenant, topology })
    }

    /// Returns the link that opens the example page as an agent.
    pub fn link(&self) -> Result<String> {
        let claims = json!({"role": "agent", "skills": {"lang.en": 1}});
        let token = self.tenant.token("you", &claims)?;
        let page = self.mesh.apps().first().context("no application node")?.page_url();
        let sites = desk::agent_pops(&self.mesh);
        let pops = sites.iter().map(|site| format!("&pop={}", site.ws_url()));
        let nodes = self.mesh.apps().iter().map(|app| format!("&centre={}", app.centre_url()));
        Ok(format!("{page}#token={token}{}", pops.chain(nodes).collect::<String>()))
    }

    /// Returns the endpoint from which the queue's callers come.
    pub const fn carrier(&self) -> &Agent {
        &self.queue.agent
    }

    /// Sends a caller into the queue, who speaks English and never hangs up. Returns the caller ID.
    pub fn add_caller(&mut self) -> String {
        self.queue.add()
    }

    /// Adds a caller if the last one has gone, and returns the caller ID.
    pub fn replace_caller(&mut self) -> Option<String> {
        self.queue.replace()
    }

    /// Starts the console with its chaos panel, and runs `user`. Meanwhile, it keeps `calls` calls
    /// running between the regions, and a caller in the queue.
    pub async fn serve<T>(
        &mut self,
        calls: u16,
        user: impl AsyncFnOnce(&mut Console) -> Result<T>,
    ) -> Result<T> {
        // The mesh's own directory may have too long a path for a socket.
        let dir = tempfile::Builder::new().prefix("voxmesh-").tempdir()?;
        let path = dir.path().join("lab.sock");
        let socket = Socket::bind(&path).await?;
        let mut console = Console::start(&self.mesh, &["--lab", &path.to_string_lossy()])?;
        let drill = drill::find("region-loss")?;
        let carriers = self.carriers.iter().zip(self.mesh.sites().to_vec()).enumerate().map(
            |(index, (agent, site))| Carrier { agent, site, prefix: plan::numbers(index).carrier },
        );
        let flows = drill.load.flows.into_iter().cycle().take(calls.into());
        let callers = Callers::new(carriers.collect(), flows);
        let mut host = Host::new(&mut self.mesh, drill.mesh, &self.topology);
        host.set_callers(callers);
        tokio::select! {
            result = user(&mut console) => result,
            Err(why) = keep_running(&mut host, &socket, &mut self.queue) => Err(why),
        }
    }

    /// Hangs up, then stops the processes.
    pub(super) async fn close(self) -> Result<()> {
        self.carriers.iter().chain([&self.queue.agent]).for_each(Agent::hang_up_all);
        tokio::time::sleep(Duration::from_millis(200)).await;
        drop((self.carriers, self.queue, self.desk));
        let mut mesh = self.mesh;
        tokio::task::spawn_blocking(move || mesh.stop_all(Duration::from_secs(3)))
            .await
            .context("stopping the mesh failed")
    }
}

async fn keep_running(
    host: &mut Host<'_>,
    socket: &Socket,
    queue: &mut QueueCallers,
) -> Result<()> {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            connected = socket.accept() => {
                let is_down = host.serve_client(connected?).await.unwrap_or(false);
                ensure!(!is_down, "chaos lab down stopped the demo's mesh");
            }
            _ = ticks.tick() => {
                host.mesh.check()?;
                host.tick_calls().await?;
                if host.is_serving(queue.pop) {
                    queue.replace();
                }
                // Nothing reads these reports; they must not pile up.
                queue.agent.forget_reports();
            }
        }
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
