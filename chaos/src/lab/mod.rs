//! A whole mesh on one machine: real processes on own loopback addresses.
//!
//! [`Mesh::start`] makes certificates and configurations in a temporary directory, starts control
//! nodes and POPs, and puts a [`Wan`] between the POPs. Dropping the mesh kills every process and
//! removes the directory.

mod address;
pub mod admin;
mod apps;
pub mod browsers;
pub mod config;
pub mod cpu_limit;
pub mod desk;
mod directory;
pub mod flood;
pub mod host_fault;
mod plan;
pub mod provision;
pub mod relay;
pub mod routers;
mod site;
#[cfg(test)]
mod tests;
mod topology;
pub mod web;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use address::Block;
pub(crate) use address::POPS_MAX;
pub use address::{
    ADMIN_PORT, API_PORT, BMP_PORT, OVERLAY_PORT, PHONE_PORT, PHONE_TLS_PORT, SIP_PORT,
    SIP_TLS_PORT,
};
use anyhow::{Context, Result, bail};
pub use apps::{AppSite, Apps};
pub use directory::abandon;
use directory::{Directory, directory, forget_directory};
use plan::Plan;
use proto::identity::{Identity, Kind};
use provision::Client;
pub use site::Site;
pub use topology::{Routers, Topology};

use crate::pki;
use crate::process::{self, Process, ProcessSpec};
use crate::wan::{TcpWan, Wan};

/// Where the executables of this build are: beside the running one.
pub fn bin_dir() -> Result<PathBuf> {
    let exe = std::env::current_exe().context("cannot find the running executable")?;
    let dir = exe.parent().context("the running executable has no directory")?;
    // Test executables live one level below.
    let dir = if dir.ends_with("deps") { dir.parent().unwrap_or(dir) } else { dir };
    Ok(dir.to_owned())
}

/// One process of the mesh.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Node {
    /// A control node, by id (from 1).
    Control(u64),
    /// A POP, by id.
    Pop(String),
}

impl Node {
    pub fn pop(id: &str) -> Self {
        Self::Pop(id.to_owned())
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Control(id) => write!(f, "control-{id}"),
            Self::Pop(id) => f.write_str(id),
        }
    }
}

#[derive(Debug)]
struct Member {
    node: Node,
    admin: SocketAddr,
    process: Option<Process>,
    recipe: ProcessSpec,
}

/// A running mesh.
#[derive(Debug)]
pub struct Mesh {
    // Fields drop in this order: processes first, the directory last.
    members: Vec<Member>,
    wan: Option<Wan>,
    control_wan: Option<TcpWan>,
    client: Client,
    sites: Vec<Site>,
    pairs: Vec<[String; 2]>,
    apps: Vec<AppSite>,
    api: Vec<SocketAddr>,
    operator: pki::Files,
    authority: pki::Authority,
    sip_authority: pki::Authority,
    bin_dir: PathBuf,
    _block: Block,
    directory: Directory,
}

impl Mesh {
    /// Starts everything, and waits until each POP serves calls and knows the others.
    pub async fn start(topology: &Topology) -> Result<Self> {
        Self::prepare(topology)?.bring_up().await
    }

    /// Does the same for a mesh that is prepared.
    pub async fn bring_up(mut self) -> Result<Self> {
        // Of a pair, the POP that registers first is the active one.
        let standbys = Vec::from_iter(self.pairs.iter().map(|[_, second]| Node::pop(second)));
        self.launch_except(&standbys)?;
        for [first, _] in &self.pairs {
            self.site(first)?.wait_for_standing("serving", Duration::from_secs(30)).await?;
        }
        self.launch()?;
        self.ready(Duration::from_secs(30)).await?;
        self.linked(Duration::from_secs(20)).await?;
        Ok(self)
    }

    /// Makes addresses, certificates, configurations and the WAN; starts no process. Call it
    /// within a tokio runtime: the API client lives there.
    pub fn prepare(topology: &Topology) -> Result<Self> {
        for name in ["control-plane", "pop-node"] {
            process::check_executable(&topology.bin_dir.join(name))?;
        }
        let block = Block::claim(topology.control.len(), topology.pops.len())?;
        let directory = directory(topology.keep_dir.as_deref())?;
        let dir = directory.path().to_owned();
        std::fs::create_dir_all(dir.join("log"))
            .with_context(|| format!("cannot create {}", dir.join("log").display()))?;
        let plan = Plan::new(topology, &block, &dir);
        let authority = pki::Authority::new(&topology.mesh, &dir.join("pki"))?;
        let operator = Identity {
            mesh: topology.mesh.clone(),
            kind: Kind::Operator,
            name: "lab".into(),
            region: topology.control.first().cloned().unwrap_or_default(),
            groups: Vec::new(),
        };
        let operator = authority.issue(&operator, "operator-lab", None)?;
        let mut members = plan.controls(&authority)?;
        let sip_authority = pki::Authority::new("SIP", &dir.join("sip-pki"))?;
        members.extend(plan.pops(&authority, &sip_authority)?);
        members.extend(plan.app_nodes(&authority)?);
        config::operator(&dir.join("operator.toml"), &plan.api, &operator)?;
        let wan = topology.wan.map(|p| Wan::start(&plan.fronts, p, topology.seed)).transpose()?;
        let control_wan = topology
            .region_delay
            .map(|delay| TcpWan::start(&plan.control_proxies(), plan.node_regions(), delay));
        Ok(Self {
            members,
            wan,
            control_wan: control_wan.transpose()?,
            client: Client::new(&plan.api, &operator)?,
            sites: plan.sites,
            pairs: topology.pairs.clone(),
            apps: plan.apps,
            api: plan.api,
            operator,
            authority,
            sip_authority,
            bin_dir: topology.bin_dir.clone(),
            _block: block,
            directory,
        })
    }

    /// Starts every process that does not run.
    pub fn launch(&mut self) -> Result<()> {
        self.launch_except(&[])
    }

    fn launch_except(&mut self, later: &[Node]) -> Result<()> {
        for member in &mut self.members {
            if member.process.is_none() && !later.contains(&member.node) {
                member.process = Some(Process::start(member.recipe.clone())?);
            }
        }
        Ok(())
    }

    /// Waits until every running node is healthy: control nodes know a leader, POPs have a view.
    pub async fn ready(&mut self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        for index in 0..self.members.len() {
            loop {
                self.check()?;
                let Some(member) = self.members.get(index) else { break };
                if member.process.is_none() {
                    break;
                }
                let Err(why) = admin::get(member.admin, "/healthz").await else { break };
                if Instant::now() >= deadline {
                    let tail = member.process.as_ref().map(|p| p.log_tail(12)).unwrap_or_default();
                    let name = &member.node;
                    bail!(
                        "{name} is not ready after {timeout:?}: {why:#}. Its log ends with:\n{tail}"
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    /// Waits until every running POP has an overlay link to every other one.
    pub async fn linked(&mut self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        let running: Vec<Site> =
            self.sites.iter().filter(|s| self.is_running(&Node::pop(&s.id))).cloned().collect();
        loop {
            self.check()?;
            let mut missing = Vec::new();
            for site in &running {
                let status: serde_json::Value =
                    serde_json::from_str(&admin::get(site.admin, "/status").await?)
                        .with_context(|| format!("/status of {} is not valid JSON", site.id))?;
                let links = status.get("links").and_then(serde_json::Value::as_array);
                let up = |peer: &str| {
                    links.into_iter().flatten().any(|link| {
                        link.get("peer").is_some_and(|p| p == peer)
                            && link.get("up").is_some_and(|up| up == true)
                    })
                };
                let others = running.iter().filter(|other| other.id != site.id);
                let absent = others.filter(|other| !up(&other.id));
                missing.extend(absent.map(|other| format!("{} to {}", site.id, other.id)));
            }
            if missing.is_empty() {
                return self.apps_ready(0, timeout).await;
            }
            if Instant::now() >= deadline {
                bail!("no overlay link from {} after {timeout:?}", missing.join(", "));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until each POP that runs works with this revision of the view, or a later one.
    pub async fn in_view(&self, revision: u64, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            let list = self.client.pops().await?;
            let late: Vec<_> = self
                .sites
                .iter()
                .filter(|s| self.is_running(&Node::pop(&s.id)))
                .filter(|s| {
                    !list.pops.iter().any(|e| {
                        e.pop.as_ref().is_some_and(|p| p.pop_id == s.id)
                            && e.view_revision >= revision
                    })
                })
                .map(|s| s.id.as_str())
                .collect();
            if late.is_empty() {
                return self.apps_ready(revision, timeout).await;
            }
            if Instant::now() >= deadline {
                bail!("{} did not see revision {revision} in {timeout:?}", late.join(", "));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Fails if a process exited unexpectedly.
    pub fn check(&mut self) -> Result<()> {
        self.members.iter_mut().filter_map(|m| m.process.as_mut()).try_for_each(Process::check)
    }

    /// kill -9.
    pub fn kill(&mut self, node: &Node) -> Result<()> {
        self.member(node)?.process = None;
        Ok(())
    }

    /// SIGTERM, then kill -9 after `grace`; its exit status.
    pub fn stop(
        &mut self,
        node: &Node,
        grace: Duration,
    ) -> Result<Option<std::process::ExitStatus>> {
        Ok(self.member(node)?.process.take().and_then(|mut p| p.stop(grace)))
    }

    /// SIGTERM to all, POPs first (none stays, so they say BYE), then kill -9 to what is left after `grace`.
    pub fn stop_all(&mut self, grace: Duration) {
        for pops in [true, false] {
            let chosen = |m: &&mut Member| matches!(m.node, Node::Pop(_)) == pops;
            for member in self.members.iter_mut().filter(chosen) {
                let _asked = member.process.as_mut().map(|p| p.signal(process::Signal::TERM));
            }
            let deadline = Instant::now() + grace;
            for member in self.members.iter_mut().filter(chosen) {
                if let Some(mut process) = member.process.take() {
                    process.wait(deadline.saturating_duration_since(Instant::now()));
                }
            }
        }
    }

    /// Sends a signal (SIGSTOP, SIGCONT, …).
    pub fn signal(&mut self, node: &Node, signal: process::Signal) -> Result<()> {
        self.member(node)?.process.as_mut().map_or(Ok(()), |p| p.signal(signal))
    }

    /// Waits for the end of a node that was told to stop; its exit status.
    pub async fn ended(
        &mut self,
        node: &Node,
        timeout: Duration,
    ) -> Result<std::process::ExitStatus> {
        let process = self.member(node)?.process.take();
        let mut process = process.with_context(|| format!("{node} is not running"))?;
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = process.ended() {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!(
                    "{node} still runs after {timeout:?}. Its log ends with:\n{}",
                    process.log_tail(12)
                );
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts a node again, on its own data.
    pub fn restart(&mut self, node: &Node) -> Result<()> {
        let member = self.member(node)?;
        member.process = None;
        member.process = Some(Process::start(member.recipe.clone())?);
        Ok(())
    }

    /// How a node is started the next time.
    pub fn recipe_mut(&mut self, node: &Node) -> Result<&mut ProcessSpec> {
        Ok(&mut self.member(node)?.recipe)
    }

    /// Whether a node's process runs.
    pub fn is_running(&self, node: &Node) -> bool {
        self.process(node).is_some()
    }

    /// A node's process, while it runs.
    pub fn process(&self, node: &Node) -> Option<&Process> {
        self.members.iter().find(|m| m.node == *node).and_then(|m| m.process.as_ref())
    }

    /// All nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.members.iter().map(|m| &m.node)
    }

    /// The client of the public API.
    pub const fn client(&self) -> &Client {
        &self.client
    }

    /// The API addresses of the control nodes, by id.
    pub fn api(&self) -> &[SocketAddr] {
        &self.api
    }

    /// The operator's certificate, for `meshctl`.
    pub const fn operator(&self) -> &pki::Files {
        &self.operator
    }

    /// The POPs' addresses.
    pub fn sites(&self) -> &[Site] {
        &self.sites
    }

    /// One POP's addresses.
    pub fn site(&self, pop: &str) -> Result<&Site> {
        self.sites.iter().find(|s| s.id == pop).with_context(|| format!("no POP {pop}"))
    }

    /// A node's admin address.
    pub fn admin(&self, node: &Node) -> Result<SocketAddr> {
        let member = self.members.iter().find(|m| m.node == *node);
        Ok(member.with_context(|| format!("no node {node}"))?.admin)
    }

    /// What lies between the POPs.
    pub const fn wan(&self) -> Option<&Wan> {
        self.wan.as_ref()
    }

    /// What lies before the control nodes, if there is a delay between regions.
    pub const fn control_wan(&self) -> Option<&TcpWan> {
        self.control_wan.as_ref()
    }

    /// Certificates (`pki/`), configurations, data, logs (`log/`), and `operator.toml` for
    /// `meshctl --config`.
    pub fn dir(&self) -> &Path {
        self.directory.path()
    }

    /// Where the executables are.
    pub fn bin_dir(&self) -> &Path {
        &self.bin_dir
    }

    /// Runs `meshctl` as the operator, against all control nodes; what it printed.
    pub async fn meshctl(&self, args: &[&str]) -> Result<String> {
        run_meshctl(self.meshctl_command(args), args).await
    }

    /// The same, with words that are separated by spaces.
    pub async fn meshctl_line(&self, line: &str) -> Result<String> {
        self.meshctl(&Vec::from_iter(line.split_whitespace())).await
    }

    /// The same, to be awaited without the mesh.
    pub fn meshctl_later(&self, args: &[&str]) -> impl Future<Output = Result<String>> + use<> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let command = self.meshctl_command(&args);
        async move { run_meshctl(command, &args).await }
    }

    /// The same as a command, for callers that need its exit code.
    pub fn meshctl_command(&self, args: &[impl AsRef<std::ffi::OsStr>]) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(self.bin_dir.join("meshctl"));
        let endpoints: Vec<String> = self.api.iter().map(ToString::to_string).collect();
        let pki::Files { ca, cert, key } = &self.operator;
        command.args(["--endpoint", &endpoints.join(",")]);
        for (flag, file) in [("--ca", ca), ("--cert", cert), ("--key", key)] {
            command.arg(flag).arg(file);
        }
        command.args(args).kill_on_drop(true);
        command
    }

    /// Makes a certificate of this mesh, for a party that the lab does not run.
    pub fn certificate(&self, identity: &Identity) -> Result<pki::Files> {
        self.authority.issue(identity, &identity.principal().replace('/', "-"), None)
    }

    /// Makes a certificate for SIP over TLS with these names and addresses.
    pub fn carrier_certificate(&self, stem: &str, hosts: &[&str]) -> Result<pki::Files> {
        self.sip_authority.issue_for_hosts(stem, hosts)
    }

    /// The authority of all certificates for SIP, as `tls.roots` takes it.
    pub fn sip_roots(&self) -> Result<String> {
        std::fs::read_to_string(self.sip_authority.files("").ca)
            .context("no certificate authority for SIP")
    }

    /// A node's configuration file.
    pub fn config(&self, node: &Node) -> PathBuf {
        self.dir().join(format!("{node}.toml"))
    }

    fn member(&mut self, node: &Node) -> Result<&mut Member> {
        let found = self.members.iter_mut().find(|m| m.node == *node);
        found.with_context(|| format!("no node {node}"))
    }
}

async fn run_meshctl(
    mut command: tokio::process::Command,
    args: &[impl AsRef<str> + std::fmt::Debug],
) -> Result<String> {
    let output = command.output().await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    anyhow::ensure!(output.status.success(), "meshctl {args:?}: {}", text(&output.stderr));
    Ok(text(&output.stdout))
}

impl Drop for Mesh {
    fn drop(&mut self) {
        // Before the directory goes: a living node would write into it again.
        self.members.clear();
        if let Directory::Temporary(dir) = &self.directory {
            forget_directory(dir.path());
        }
    }
}
