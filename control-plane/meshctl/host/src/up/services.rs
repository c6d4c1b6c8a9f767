//! Checks, starts and restarts the services, and waits until each one works.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use control_core::level::LEVELS;
use meshctl_client::mesh::Mesh;
use meshctl_client::values::Read;
use meshctl_client::write::Write;
use meshctl_client::{members, survey};
use proto::control::cluster_client::ClusterClient;
use proto::control::{ClusterMember, ListMembersRequest, MemberRole, member_change};

use super::storage::DeskConfig;
use super::{Run, systemd};
use crate::config::{Layout, Port, Role, Settings};

const START_TIMEOUT: Duration = Duration::from_secs(90);
/// A new control node is ready once the leader has connected to it.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Run<'_> {
    pub(super) async fn start(&mut self, role: Role, mesh: &Mesh) -> Result<()> {
        let is_running = self.is_running(role)?;
        let is_stale = self.state.restart.contains(&role)
            || role == Role::Proxy && self.has_failed_order().await;
        if self.supervisor.is_none() {
            systemd::enable(role)?;
        }
        if is_running && !is_stale {
            return Ok(());
        }
        // Its check would need the database, for which the service itself waits.
        if role != Role::Desk
            || !DeskConfig::load(&self.host.layout).is_ok_and(|it| it.is_replicated())
        {
            self.check(role)?;
        }
        let verb = if is_running { "restarting" } else { "starting" };
        self.printer.hint(&format!("{verb} {}", role.unit()));
        match &mut self.supervisor {
            Some(supervisor) => supervisor.start(role)?,
            None => systemd::restart(role)?,
        }
        self.has_started = true;
        if role == Role::Control {
            self.wait_until_ready(role, None).await?;
            self.move_member(mesh).await?;
        }
        self.wait_until_ready(role, Some(mesh)).await?;
        self.state.restart.remove(&role);
        self.save_state()
    }

    /// Stops the members that the settings no longer have, and gives new ones their share of the carriers' calls.
    pub(super) async fn follow_members(&mut self, mesh: &Mesh) -> Result<()> {
        let applied = self.state.applied.iter().map(|old| old.settings.members.unwrap_or(1));
        let [fewest, most] = [applied.clone().min(), applied.max()].map(|it| it.unwrap_or(1));
        let count = self.host.settings.members.unwrap_or(1);
        for role in (count + 1..=most).map(Role::Member).filter(|role| !self.host.has(*role)) {
            if self.supervisor.is_none() {
                systemd::systemctl(&["disable", "--now", &role.unit()])?;
            }
            let id = self.host.settings.pop_id(role);
            meshctl_client::table::note(&format!(
                "{id} no longer runs: take it out of its trunks with `meshctl trunks set TRUNK pops-={id}`. \
                 To remove it for good, run `meshctl pops delete {id}`, and move {} away: it has call records",
                self.host.layout.home(role).display()
            ));
        }
        if count > fewest && self.host.has_operator() {
            crate::objects::extend_to_members(&self.host.settings, mesh, self.printer).await?;
        }
        Ok(())
    }

    pub(super) fn is_running(&mut self, role: Role) -> Result<bool> {
        match &mut self.supervisor {
            Some(supervisor) => Ok(supervisor.is_running(role)),
            None => systemd::is_active(role),
        }
    }

    /// Returns a service's program, to be run as that service's user.
    pub(crate) fn command(&self, role: Role) -> Result<Command> {
        super::running::command(&self.host.layout, role, &Layout::program(role)?)
    }

    fn check(&self, role: Role) -> Result<()> {
        let Some([_, arguments]) = role.arguments(&self.host.layout) else { return Ok(()) };
        let result = self.command(role)?.args(arguments).output();
        let result = result.with_context(|| format!("{} cannot be run", role.program()))?;
        let printed =
            String::from_utf8_lossy(&[result.stdout, result.stderr].concat()).into_owned();
        let lines = printed.lines().filter(|line| !line.starts_with("ok "));
        let printed = lines.collect::<Vec<_>>().join("\n");
        // desk also fails for a broken connector or mail server, which can be repaired only while it runs.
        // A damaged audit log cannot be repaired at all, and must not stop a restore.
        let mut failures = printed.lines().filter(|line| line.starts_with("FAILURE"));
        let is_audit_only = failures.next().is_some_and(|it| it.contains("  audit log: "))
            && failures.next().is_none();
        let may_start = role == Role::Desk
            && (self.state.is_finished || is_audit_only)
            && result.status.code() == Some(1);
        ensure!(
            result.status.success() || may_start,
            "{} could not start; correct this, then run the command again:\n{printed}",
            role.unit()
        );
        let is_news = |line: &&str| !result.status.success() || line.contains("espeak-ng");
        printed.lines().filter(is_news).for_each(meshctl_client::table::note);
        Ok(())
    }

    /// Without a mesh, it waits only until the service listens.
    async fn wait_until_ready(&mut self, role: Role, mesh: Option<&Mesh>) -> Result<()> {
        let began = Instant::now();
        let mesh = mesh.map(|mesh| mesh.clone().with_max_timeout(Duration::from_secs(2)));
        while !self.is_ready(role, mesh.as_ref(), began).await {
            let has_ended = !self.is_running(role)?;
            let is_joining = role == Role::Control
                && !self.state.is_finished
                && !self.host.settings.endpoints.is_empty();
            ensure!(
                has_ended || !is_joining || began.elapsed() < JOIN_TIMEOUT,
                "the other hosts do not reach this one: admit TCP {} from them in its firewall, check \
                 that {} leads to this machine, and run both commands again",
                self.host.port(Port::Control),
                self.host.settings.addresses().advertised()
            );
            if has_ended || began.elapsed() > START_TIMEOUT {
                let what = if has_ended { "has stopped" } else { "does not become ready" };
                let log = match self.supervisor {
                    Some(_) => ": see its messages above".to_owned(),
                    None => systemd::log_tail(role),
                };
                bail!("{} {what}{log}", role.unit());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn is_ready(&self, role: Role, mesh: Option<&Mesh>, started: Instant) -> bool {
        let is_listening = self.host.is_listening(role).await;
        let Some(mesh) = mesh.filter(|_| is_listening && self.host.has_operator()) else {
            return is_listening;
        };
        match role {
            // A new mesh raises its feature level by itself, and the first objects need it.
            Role::Control => {
                let is_founding =
                    !self.state.is_finished && self.host.settings.endpoints.is_empty();
                let needed = if is_founding { LEVELS.1 } else { 0 };
                // Another host answers for a node that has not joined yet.
                members::feature_level(mesh).await.is_some_and(|level| level >= needed)
                    && (self.host.settings.endpoints.is_empty() || self.is_member(mesh).await)
            }
            Role::Pop | Role::Member(_) => {
                let members = survey::members(mesh).await.unwrap_or_default();
                let id = self.host.settings.pop_id(role);
                // The lease of the process before a restart may still run.
                let is_new = |silent_ms| Duration::from_millis(silent_ms) <= started.elapsed();
                let has_own = |nodes: &[proto::control::list_pops_response::Entry]| {
                    let mut alive = nodes
                        .iter()
                        .filter(|node| node.alive && node.silent_ms.is_some_and(is_new))
                        .flat_map(|node| &node.pop);
                    alive.any(|pop| pop.registrant() == id)
                };
                let runs_apps = role == Role::Pop && self.host.settings.has_centre();
                has_own(&members.pops) && (!runs_apps || has_own(&members.app_nodes))
            }
            Role::Signer | Role::Gateway | Role::Proxy | Role::Desk | Role::Notifier => true,
        }
    }

    async fn is_member(&self, mesh: &Mesh) -> bool {
        let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
        let listed = mesh.call(ListMembersRequest::default(), ask).await;
        listed.is_ok_and(|it| it.members.iter().any(|it| it.node_id == self.host.settings.node_id))
    }

    /// Gives the Raft member the host's new address, unless it has one that `up` never derived. Until then the leader
    /// cannot reach this node, so the request goes to the other members first.
    async fn move_member(&self, mesh: &Mesh) -> Result<()> {
        let Settings { node_id, region, .. } = &self.host.settings;
        let address = self.host.advertised(Port::Control).to_string();
        let derived =
            self.state.applied.iter().map(|old| old.advertised(Port::Control).to_string());
        let old: Vec<String> = derived.filter(|old| *old != address).collect();
        if old.is_empty() {
            return Ok(());
        }
        let fix = format!(
            "on another host, run `meshctl control members set {node_id} --address {address} --region {region}`"
        );
        if !self.host.has_operator() {
            meshctl_client::table::note(&format!("warning: the mesh has the old address: {fix}"));
            return Ok(());
        }
        let store = async {
            let all = members::list(Read { local: true, ..Read::default() }, mesh).await?.members;
            let (own, others): (Vec<_>, Vec<_>) =
                all.into_iter().partition(|it| it.node_id == *node_id);
            let Some(own) = own.into_iter().find(|own| old.contains(&own.address)) else {
                return Ok(());
            };
            self.printer.hint(&format!("storing the address {address} of control node {node_id}"));
            let voters = others.into_iter().filter(|it| it.role() == MemberRole::Voter);
            let mut endpoints = Vec::from_iter(voters.map(|it| it.address));
            endpoints.push(self.host.listen(Port::Control).to_string());
            let ClusterMember { node_id, region, priority, .. } = own;
            let moved = ClusterMember {
                node_id,
                address: address.clone(),
                region,
                priority,
                ..<_>::default()
            };
            let change = vec![member_change::Kind::Update(moved)];
            members::change(change, &Write::default(), &mesh.at(&endpoints)?).await
        };
        store.await.with_context(|| {
            format!(
                "the new address was not stored. Admit it in the other hosts' firewalls and run the command \
                 again, or {fix}"
            )
        })
    }
}

/// Returns what a command prints, or its error.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let result = command.output().with_context(|| format!("{program} cannot be run"))?;
    ensure!(result.status.success(), "{}", String::from_utf8_lossy(&result.stderr).trim());
    Ok(String::from_utf8_lossy(&result.stdout).trim().to_owned())
}
