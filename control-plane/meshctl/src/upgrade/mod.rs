//! `meshctl upgrade` restarts the nodes one by one, and stops at the first that does not come back healthy.
//!
//! The mesh cannot log in to its hosts, so the operator's own command does each restart. No progress is
//! stored: a second run skips the nodes that already have the version.

mod local;

use std::cell::Cell;
use std::io::{Write as _, stderr};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use meshctl_client::mesh::Mesh;
use meshctl_client::table::{Printer, note};
use meshctl_client::values::{counted, duration_ms};
use meshctl_client::versions::{OLDEST_PEER, list_too_old};
use meshctl_client::{status, survey};
use meshctl_host::config::{self, Host};
use meshctl_host::up::running;
use proto::control::list_pops_response::Entry;
use proto::site::PREFIX;
use serde::Serialize;
use serde_json::json;

use crate::pops;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const SSH: &str = "ssh root@{host} systemctl try-restart {units}";

#[derive(Args)]
pub(crate) struct Upgrade {
    /// Only these nodes, such as fra1, site:fra or control-2 [default: all]
    nodes: Vec<String>,
    /// Version that is installed on the hosts [default: that of this meshctl]
    #[arg(long, value_name = "VERSION", default_value = env!("CARGO_PKG_VERSION"), hide_default_value = true)]
    to: String,
    /// Shell command that restarts a node; {host}, {name} and {units} are substituted
    #[arg(long, value_name = "COMMAND", default_value = SSH)]
    restart: String,
    /// Skip these nodes, even if they are down or drained
    #[arg(long, value_name = "NODE,…", value_delimiter = ',')]
    skip: Vec<String>,
    /// How long to wait for each drain, and for each node to return
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, default_value = "10m")]
    wait_at_most: u64,
    /// On a host: restart the only POP at once, which ends its calls
    #[arg(long)]
    now: bool,
    /// On a host: do not take a backup first
    #[arg(long)]
    no_backup: bool,
    /// Print the steps without running them
    #[arg(long)]
    dry_run: bool,
}

/// Nodes are restarted in this order, so that the leader changes once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Follower,
    Leader,
    #[default]
    Pop,
    App,
}

#[derive(Debug, Clone, Default)]
struct Node {
    name: String,
    role: Role,
    host: String,
    /// As `site:NAME`, or empty.
    site: String,
    /// Its number, if it is a further member on a host of `meshctl up`.
    member: Option<u8>,
    /// The other POP of its pair, or empty.
    partner: String,
    is_standby: bool,
    version: String,
    is_up: bool,
    is_learner: bool,
    is_cordoned: bool,
    is_draining: bool,
    lags: bool,
    epoch: u64,
    revision: u64,
    /// `None` without a recent report.
    calls: Option<u32>,
    has_web_url: bool,
    /// Its host has the primary of desk's replicated database.
    has_active_desk: bool,
    /// Its host is one of `meshctl up`, like this one.
    has_proxy: bool,
    /// Its service, if it runs on this host of `meshctl up`.
    local: Option<config::Role>,
    /// Another build was installed here since it started.
    is_replaced: bool,
}

impl Node {
    fn is_among(&self, names: &[String]) -> bool {
        names.iter().any(|name| *name == self.name || !name.is_empty() && *name == self.site)
    }
}

#[derive(Debug, Serialize)]
struct Step {
    node: String,
    from: String,
    command: String,
    /// The service of this host that is restarted instead of running the command.
    #[serde(skip)]
    local: Option<config::Role>,
}

pub(crate) async fn run(order: &Upgrade, mesh: &Mesh, printer: &Printer) -> Result<()> {
    // One endpoint is enough to begin with, but it is going to be restarted too.
    let members = status::survey(mesh).await?.nodes.into_iter().map(|node| node.address);
    let host = local::find(mesh)?;
    let host = host.as_ref();
    let route = |address: String| match host {
        Some(host) => host.settings.addresses().route(&address),
        None => address,
    };
    let mesh = &mesh.at(&members.map(route).collect::<Vec<_>>())?;
    let mut all = fetch_nodes(mesh).await?;
    host.inspect(|host| local::mark(host, &mut all));
    if let Some(host) = host
        && let Some(active) = meshctl_host::replication::find_active(host).await
    {
        all.iter_mut().for_each(|node| node.has_active_desk = node.name == active);
    }
    let mut steps = order.plan(&all)?;
    if let Some(host) = host {
        local::complete(host, &mut steps, order.nodes.is_empty())?;
    }
    let document = json!({ "to": order.to, "steps": steps, "dry_run": order.dry_run });
    let proxied = all.iter().filter(|node| node.has_web_url && !node.has_proxy);
    let proxied = Vec::from_iter(proxied.map(|node| node.name.as_str())).join(", ");
    if !proxied.is_empty() {
        note(&format!(
            "the proxy and desk of {proxied} are not restarted from here: run `meshctl upgrade` there"
        ));
    }
    if steps.is_empty() {
        // Another host may have restarted the nodes over SSH.
        start_notifier(host.filter(|_| !order.dry_run));
        return printer.done(&document, &format!("nothing to do: the nodes run {}", order.to));
    }
    if order.dry_run {
        let row = |step: &Step| vec![step.node.clone(), step.from.clone(), step.command.clone()];
        let rows: Vec<_> = steps.iter().map(row).collect();
        return printer.list(&document, &["NODE", "RUNS", "COMMAND"], &rows);
    }
    if let Some(host) = host.filter(|_| !order.no_backup) {
        local::take_backup(host, &order.to)?;
    }
    for (done, step) in steps.iter().enumerate() {
        let Step { node, from, .. } = step;
        // A failed write to standard error does not affect the outcome.
        let _ = writeln!(stderr(), "[{}/{}] {node}: {from} to {}", done + 1, steps.len(), order.to);
        let stopped = || format!("the upgrade stopped at {node}, and the same command resumes it");
        match host.zip(step.local.filter(|role| role.node().is_none())) {
            Some((host, role)) => running::restart(host, role).await,
            None => order.take(step, host, mesh).await,
        }
        .with_context(stopped)?;
    }
    start_notifier(host);
    let count = counted(steps.len(), if host.is_some() { "service" } else { "node" });
    printer.done(&document, &format!("{count} upgraded to {}", order.to))
}

fn start_notifier(host: Option<&Host>) {
    if let Some(Err(error)) = host.map(meshctl_host::up::notifications::start_unit) {
        note(&format!("warning: this host sends no notifications: {error:#}"));
    }
}

impl Upgrade {
    fn plan(&self, all: &[Node]) -> Result<Vec<Step>> {
        for name in self.nodes.iter().chain(&self.skip) {
            if !all.iter().any(|node| node.site == *name) {
                find(all, name)?;
            }
        }
        check_versions(all)?;
        self.check_whole(all)?;
        let mut due: Vec<&Node> =
            all.iter().filter(|node| node.version != self.to || node.is_replaced).collect();
        due.retain(|node| !node.is_among(&self.skip));
        due.retain(|node| self.nodes.is_empty() || node.is_among(&self.nodes));
        // The calls of a pair then move only once, and a desk that cannot start shows on a standby first.
        due.sort_by_key(|node| (node.role, node.has_active_desk, &node.site, !node.is_standby));
        due.into_iter().map(|node| self.plan_step(node)).collect()
    }

    fn plan_step(&self, node: &Node) -> Result<Step> {
        let Node { name, host, .. } = node;
        // These values come from the node, which must not be able to run commands on the operator's machine.
        for word in [name, host] {
            let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || ".:-_".contains(c));
            ensure!(
                is_plain && !word.starts_with('-'),
                "{name:?} advertises {word:?}, which is not a host name: --skip it"
            );
        }
        let member = node.member.map(|number| config::Role::Member(number).unit());
        let units = match node.role {
            Role::Follower | Role::Leader => "control-signer control-plane",
            Role::Pop if node.has_proxy => "pop-node voxmesh-gateway voxmesh-proxy voxmesh-desk",
            Role::Pop | Role::App => member.as_deref().unwrap_or("pop-node"),
        };
        let command =
            self.restart.replace("{host}", host).replace("{name}", name).replace("{units}", units);
        let local = node.local.filter(|_| self.restart == SSH);
        Ok(Step { node: name.clone(), from: node.version.clone(), command, local })
    }

    /// Refuses to take a node out while another is out already.
    fn check_whole(&self, all: &[Node]) -> Result<()> {
        for node in all.iter().filter(|node| !node.is_among(&self.skip)) {
            let name = &node.name;
            ensure!(node.is_up, "{name} does not answer: bring it back, or add --skip {name}");
            ensure!(
                !node.is_draining,
                "{name} is drained: run `meshctl pops uncordon {name}`, or add --skip {name}"
            );
        }
        Ok(())
    }

    async fn take(&self, step: &Step, host: Option<&Host>, mesh: &Mesh) -> Result<()> {
        // Our connections may have been closed during the backup, and the POPs' by the only control node's restart.
        let began = Instant::now();
        while began.elapsed() < RECONNECT_TIMEOUT
            && !fetch_nodes(mesh).await.is_ok_and(|all| self.check_whole(&all).is_ok())
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let is_available =
            |node: &Node| !node.lags || node.name == step.node || node.is_among(&self.skip);
        let all = self.wait(mesh, &|all| all.iter().all(is_available)).await;
        let all =
            all.context("a POP cannot keep up, or no control node answers: see `meshctl health`")?;
        self.check_whole(&all)?;
        let name = &step.node;
        let node = find(&all, &step.node)?;
        let revision = all.iter().map(|node| node.revision).max().unwrap_or(0);
        if node.role < Role::Pop {
            check_majority(&all)?;
            return self.restart(step, host, node, revision, mesh).await;
        }
        // A drain would refuse new callers, and has nowhere to move calls.
        // Further members cannot take the browsers of their host's first POP.
        let is_other = |other: &Node| {
            let is_own_member =
                node.member.is_none() && other.host == node.host && other.member.is_some();
            let takes_all = !is_own_member || other.name == node.partner;
            other.role == Role::Pop && other.is_up && other.name != *name && takes_all
        };
        if host.is_some() && node.role == Role::Pop && !all.iter().any(is_other) {
            self.wait_until_idle(name, mesh).await?;
            return self.restart(step, host, node, revision, mesh).await;
        }
        self.wait_for_standby(node, mesh).await?;
        if let Err(why) = pops::empty(name, self.wait_at_most, mesh).await {
            let drain_warning = || {
                format!(
                    "{name} was not restarted ({why:#}), and may stay drained until `meshctl pops uncordon {name}`"
                )
            };
            pops::end_drain(name, node.is_cordoned, mesh).await.with_context(drain_warning)?;
            return Err(
                why.context(format!("{name} was not restarted, and its drain was cancelled"))
            );
        }
        let stays = || format!("{name} stays drained until `meshctl pops uncordon {name}`");
        // The active POP of a pair has begun a new epoch in its drain.
        let drained = self.wait(mesh, &|_| true).await.with_context(stays)?;
        self.restart(step, host, find(&drained, name)?, revision, mesh)
            .await
            .with_context(stays)?;
        let revision = pops::end_drain(name, node.is_cordoned, mesh).await.with_context(stays)?;
        // The next POP can move its calls here only after it has seen that the drain ended.
        let has_revision = |node: &Node| node.revision >= revision || node.is_among(&self.skip);
        self.wait(mesh, &|all| all.iter().all(has_revision))
            .await
            .context("not all nodes have caught up with the control plane")?;
        self.wait_for_standby(node, mesh).await
    }

    /// Waits until the active POP of this node's pair has a path to the standby. Before that, a drain would move
    /// calls by re-INVITE, and a crash would end them.
    async fn wait_for_standby(&self, node: &Node, mesh: &Mesh) -> Result<()> {
        let Node { name, partner, .. } = node;
        let began = Instant::now();
        while !partner.is_empty() && !self.has_ready_standby(node, mesh).await.unwrap_or(false) {
            ensure!(
                began.elapsed() < Duration::from_millis(self.wait_at_most),
                "{name} and its partner {partner} do not reach each other: see `meshctl doctor`"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn has_ready_standby(&self, node: &Node, mesh: &Mesh) -> Result<bool> {
        let all = fetch_nodes(mesh).await?;
        // A partner that is down was skipped, or has yet to join.
        let partner = find(&all, &node.partner).ok().filter(|it| it.partner == node.name);
        let Some(partner) = partner.filter(|it| it.is_up || !it.is_among(&self.skip)) else {
            return Ok(true);
        };
        let [active, standby] = if partner.is_standby { [node, partner] } else { [partner, node] };
        let peers = meshctl_client::paths::fetch_peers(mesh, &active.name).await?;
        Ok(peers.iter().any(|it| it.peer == standby.name && it.primary.is_some()))
    }

    async fn wait_until_idle(&self, name: &str, mesh: &Mesh) -> Result<()> {
        let reported = Cell::new(None);
        let is_idle = |all: &[Node]| {
            let calls = find(all, name).ok().and_then(|node| node.calls);
            if let Some(count @ 1..) = calls.filter(|_| reported.replace(calls) != calls) {
                note(&format!("waiting until {name} has no calls; it has {count}"));
            }
            calls == Some(0)
        };
        if !self.now {
            self.wait(mesh, &is_idle).await.with_context(|| {
                format!("{name} still has calls: raise --wait-at-most, or end them with --now")
            })?;
        }
        Ok(())
    }

    async fn restart(
        &self,
        step: &Step,
        host: Option<&Host>,
        old: &Node,
        revision: u64,
        mesh: &Mesh,
    ) -> Result<()> {
        let Step { node: name, command, .. } = step;
        if let Some((host, role)) = host.zip(step.local) {
            running::restart(host, role).await?;
        } else {
            let status = Command::new("sh").args(["-c", command]).stdout(stderr()).status();
            let status = status.context("--restart needs `sh`, which the container image lacks")?;
            ensure!(
                status.success(),
                "`{command}` failed ({status}): fix the cause, or use a different --restart"
            );
        }
        let is_back = |node: &Node| {
            node.is_up
                && node.revision >= revision
                && (node.role < Role::Pop || node.epoch > old.epoch)
        };
        let is_ready = |all: &[Node]| {
            find(all, name).is_ok_and(is_back) && all.iter().any(|node| node.role == Role::Leader)
        };
        let all = self.wait(mesh, &is_ready).await;
        let all = all
            .with_context(|| format!("{name} did not come back: see journalctl on {}", old.host))?;
        let version = &find(&all, name)?.version;
        let to = &self.to;
        ensure!(
            version == to,
            "{name} runs {version}, not {to}: install {to} on {}, and check with `systemctl cat` \
             that its unit starts that binary",
            old.host
        );
        Ok(())
    }

    async fn wait(&self, mesh: &Mesh, is_ready: &dyn Fn(&[Node]) -> bool) -> Result<Vec<Node>> {
        let began = Instant::now();
        let timeout = Duration::from_millis(self.wait_at_most);
        loop {
            // A mesh of one control node cannot answer while that restarts.
            if let Some(all) = fetch_nodes(mesh).await.ok().filter(|all| is_ready(all)) {
                return Ok(all);
            }
            ensure!(began.elapsed() < timeout, "waited for {timeout:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn find<'a>(all: &'a [Node], name: &str) -> Result<&'a Node> {
    all.iter().find(|node| node.name == name).with_context(|| {
        let names: Vec<&str> = all.iter().map(|node| node.name.as_str()).collect();
        format!("there is no node {name:?}, only {}", names.join(", "))
    })
}

/// A skipped node counts too, because it would run beside the new version. A stopped one does not.
fn check_versions(all: &[Node]) -> Result<()> {
    let running = all.iter().filter(|node| node.is_up);
    if let Some(old) = list_too_old(running.map(|node| (&node.name, &node.version))) {
        bail!(
            "a rolling upgrade needs {OLDEST_PEER} or later on every node, and these are older: {old}. \
             Either upgrade to {OLDEST_PEER} first, with the meshctl of {OLDEST_PEER}, or stop all nodes, \
             install the new version and start them again: see `meshctl docs upgrade`"
        );
    }
    Ok(())
}

/// With fewer than three voters, any restart loses the quorum, so require only that all are up.
fn check_majority(all: &[Node]) -> Result<()> {
    let voters = all.iter().filter(|node| node.role < Role::Pop && !node.is_learner);
    let up = voters.clone().filter(|node| node.is_up).count();
    let count = voters.count();
    ensure!(
        up == count || up > count / 2 + 1,
        "only {up} of {count} control nodes answer, so a restart would lose the quorum: bring one back"
    );
    Ok(())
}

async fn fetch_nodes(mesh: &Mesh) -> Result<Vec<Node>> {
    let mut all: Vec<Node> =
        status::survey(mesh).await?.nodes.into_iter().map(control_node).collect();
    let members = survey::members(mesh).await?;
    let pops = || members.pops.iter().flat_map(|entry| &entry.pop);
    for entry in &members.pops {
        let first =
            entry.pop.as_ref().and_then(|pop| meshctl_client::sites::first_member(pop, pops()));
        all.push(Node { member: first.map(|(_, number)| number), ..pop_node(entry.clone()) });
    }
    for app in members.app_nodes.into_iter().map(pop_node) {
        // The child of a POP is restarted with it. A node that is too old must be seen wherever it runs.
        let is_child = all.iter().any(|node| node.role == Role::Pop && node.host == app.host);
        if !is_child || check_versions(std::slice::from_ref(&app)).is_err() {
            all.push(app);
        }
    }
    Ok(all)
}

fn control_node(node: status::NodeDoc) -> Node {
    Node {
        name: format!("control-{}", node.node_id.unwrap_or(0)),
        role: if node.role.as_deref() == Some("leader") { Role::Leader } else { Role::Follower },
        host: host_of(&node.address),
        version: node.version.unwrap_or_default(),
        is_up: node.role.is_some(),
        is_learner: node.is_learner,
        revision: node.revision.unwrap_or(0),
        ..Node::default()
    }
}

fn pop_node(entry: Entry) -> Node {
    let pop = entry.pop.unwrap_or_default();
    Node {
        lags: pop.lags(),
        calls: entry.silent_ms.filter(|ms| *ms <= survey::REPORT_AGE_MAX_MS).map(|_| entry.calls),
        has_web_url: !pop.web_url.is_empty(),
        site: Some(&pop.site)
            .filter(|it| !it.is_empty())
            .map(|it| [PREFIX, it].concat())
            .unwrap_or_default(),
        name: pop.pop_id,
        partner: pop.partner,
        is_standby: pop.standby,
        role: if pop.runs_apps { Role::App } else { Role::Pop },
        host: host_of(&pop.overlay_address),
        version: pop.version,
        is_up: entry.alive,
        is_learner: false,
        is_cordoned: pop.cordoned,
        is_draining: pop.draining,
        epoch: pop.epoch,
        revision: entry.view_revision,
        ..Node::default()
    }
}

fn host_of(address: &str) -> String {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']).to_owned()
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn mesh() -> Vec<Node> {
        let nodes = [
            ("fra1", Role::Pop, "[2001:db8::1]:4433", "1"),
            ("iad1", Role::Pop, "iad.example:4433", "2"),
            ("control-1", Role::Leader, "192.0.2.1:7000", "1"),
            ("control-2", Role::Follower, "192.0.2.2:7000", "1"),
            ("control-3", Role::Follower, "192.0.2.3:7000", "2"),
        ];
        Vec::from(nodes.map(|(name, role, address, version)| Node {
            name: name.into(),
            role,
            host: host_of(address),
            version: version.into(),
            is_up: true,
            ..Node::default()
        }))
    }

    fn plan(flags: &str, all: &[Node]) -> String {
        let line = format!("upgrade --to 2 --restart {{name}}@{{host}} {flags}");
        let given = Upgrade::augment_args(clap::Command::new("upgrade"))
            .get_matches_from(line.split_whitespace());
        match Upgrade::from_arg_matches(&given).unwrap().plan(all) {
            Ok(steps) => steps.into_iter().map(|step| step.command).collect::<Vec<_>>().join(" "),
            Err(why) => why.to_string(),
        }
    }

    #[test]
    fn followers_come_first_and_what_is_done_is_left_out() {
        assert_eq!(plan("", &mesh()), "control-2@192.0.2.2 control-1@192.0.2.1 fra1@2001:db8::1");
        assert_eq!(plan("control-1 iad1", &mesh()), "control-1@192.0.2.1");
        assert!(plan("fra9", &mesh()).contains("no node \"fra9\""));
    }

    #[test]
    fn a_site_is_named_as_one_and_each_member_has_its_unit() {
        let mut all = mesh();
        all[0].site = "site:fra".into();
        all.push(Node { name: "fra1-2".into(), member: Some(2), ..all[0].clone() });
        assert_eq!(plan("site:fra", &all), "fra1@2001:db8::1 fra1-2@2001:db8::1");
        assert!(!plan("--skip site:fra", &all).contains("fra"));
        let given =
            Upgrade::augment_args(clap::Command::new("upgrade")).get_matches_from(["upgrade"]);
        let step = Upgrade::from_arg_matches(&given).unwrap().plan_step(&all[5]).unwrap();
        assert!(step.command.ends_with("try-restart pop-node@2"));
    }

    #[test]
    fn the_standby_of_a_pair_comes_first() {
        let mut all = mesh();
        all.push(Node { name: "fra2".into(), is_standby: true, ..all[0].clone() });
        assert_eq!(plan("fra1 fra2", &all), "fra2@2001:db8::1 fra1@2001:db8::1");
    }

    #[test]
    fn no_node_is_taken_out_beside_another() {
        let mut all = mesh();
        check_majority(&all).unwrap();
        all[1].is_draining = true;
        all[4].is_up = false;
        assert!(plan("", &all).starts_with("iad1 is drained"));
        assert!(plan("--skip iad1", &all).starts_with("control-3 does not answer"));
        assert_eq!(plan("fra1 --skip iad1,control-3", &all), "fra1@2001:db8::1");
        check_majority(&all).unwrap_err();
        let learner =
            || Node { role: Role::Follower, is_up: true, is_learner: true, ..<_>::default() };
        all.extend([learner(), learner()]);
        check_majority(&all).expect_err("learners have no vote");
    }

    #[test]
    fn a_running_node_that_is_too_old_is_named_even_if_it_is_skipped() {
        let mut all = mesh();
        for (node, version) in all.iter_mut().zip(["0.3.1", OLDEST_PEER, "0.1.0", "0.10.0"]) {
            node.version = version.into();
        }
        for flags in ["", "iad1", "--skip fra1,control-1"] {
            let refusal = plan(flags, &all);
            assert!(refusal.contains("older: fra1 (0.3.1), control-1 (0.1.0). "), "{refusal}");
        }
        all[0].is_up = false;
        all[2].version = "2".into();
        assert_eq!(plan("--skip fra1", &all), "control-2@192.0.2.2 iad1@iad.example");
    }

    #[test]
    fn what_a_node_announces_never_becomes_a_command() {
        for host in ["a;id", "$(id)", "a b", "-v", "{name}"] {
            let mut all = mesh();
            all[0].host = host.into();
            assert!(plan("", &all).contains("not a host name"), "{host}");
        }
    }
}
