//! `meshctl desk status` and `move`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use mesh_host::diagnosis::facts::ReplicationStatus;
use meshctl_client::table::{Printer, or_dash, table};
use serde::Serialize;
use serde_json::json;

use super::cluster::{Cluster, PatroniMember, Stream};
use crate::config::Host;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Active,
    Synchronous,
    Standby,
    Copying,
    Down,
}

#[derive(Serialize)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) role: Role,
    timeline: Option<u64>,
}

#[derive(Default, Serialize)]
pub(crate) struct Status {
    pub(crate) hosts: Vec<Member>,
    etcd_leader: Option<String>,
}

impl Role {
    /// `streams` is `None` if the primary does not answer.
    fn of(member: &PatroniMember, streams: Option<&[Stream]>) -> Self {
        let mut own =
            streams.unwrap_or_default().iter().filter(|it| it.application_name == member.name);
        match own
            .find(|it| it.state != "backup")
            .map(|it| (it.state.as_str(), it.sync_state.as_str()))
        {
            _ if member.role == "leader" && member.state == "running" && streams.is_some() => {
                Self::Active
            }
            _ if member.state == "creating replica" => Self::Copying,
            // Patroni promotes only a standby that it has recorded as synchronous.
            Some(("streaming", "sync")) if member.role == "sync_standby" => Self::Synchronous,
            Some(("streaming", _)) => Self::Standby,
            Some(_) => Self::Copying,
            None => Self::Down,
        }
    }

    const fn describe(self) -> &'static str {
        match self {
            Self::Active => "serves the workspace",
            Self::Synchronous => "has every commit, and takes over",
            Self::Standby => "follows the primary",
            Self::Copying => "is catching up",
            Self::Down => "does not follow a primary",
        }
    }
}

impl Status {
    pub(crate) async fn fetch(cluster: &Cluster<'_>) -> Result<Self> {
        let members = cluster.patroni_members().await?;
        let streams = match members.iter().find(|member| member.role == "leader") {
            Some(primary) => cluster.streams(primary).await.ok(),
            None => None,
        };
        let mut hosts = Vec::from_iter(members.iter().map(|member| Member {
            id: member.name.clone(),
            role: Role::of(member, streams.as_deref()),
            timeline: member.timeline,
        }));
        let voters = cluster.etcd_members().await.unwrap_or_default();
        for voter in &voters {
            let address =
                voter.address().map(|ip| ip.to_string()).filter(|_| voter.name.is_empty());
            let id = address.unwrap_or_else(|| voter.name.clone());
            if hosts.iter().all(|host| host.id != id) {
                hosts.push(Member { id, role: Role::Down, timeline: None });
            }
        }
        hosts.sort_by(|one, other| one.id.cmp(&other.id));
        let etcd = cluster.etcd("maintenance/status", json!({})).await.unwrap_or_default();
        let leader = voters.into_iter().find(|it| etcd.get("leader") == Some(&json!(it.id)));
        Ok(Self { hosts, etcd_leader: leader.map(|it| it.name) })
    }

    pub(crate) fn find(&self, role: Role) -> Option<&str> {
        self.hosts.iter().find(|host| host.role == role).map(|host| host.id.as_str())
    }

    pub(crate) fn role_of(&self, id: &str) -> Option<Role> {
        self.hosts.iter().find(|host| host.id == id).map(|host| host.role)
    }

    /// Returns whether the cluster would survive the loss of any host.
    pub(crate) fn is_whole(&self) -> bool {
        let ready = self.hosts.iter().filter(|it| !matches!(it.role, Role::Copying | Role::Down));
        ready.count() >= ReplicationStatus::HOSTS && self.find(Role::Synchronous).is_some()
    }

    pub(crate) fn table(&self) -> String {
        let has_primary = self.find(Role::Active).is_some();
        let row = |Member { id, role, .. }: &Member| {
            if !has_primary {
                return vec![or_dash(id), "-".into(), "unknown until there is a primary".into()];
            }
            let name = json!(role).as_str().unwrap_or_default().to_owned();
            vec![or_dash(id), name, role.describe().to_owned()]
        };
        table(&["HOST", "ROLE", "STATE"], &Vec::from_iter(self.hosts.iter().map(row)))
    }
}

/// Returns the last status if the time is over first.
pub(crate) async fn wait(
    cluster: &Cluster<'_>,
    timeout: Duration,
    is_done: impl Fn(&Status) -> bool,
) -> Result<Status, Status> {
    let began = Instant::now();
    loop {
        let status = Status::fetch(cluster).await.unwrap_or_default();
        if is_done(&status) {
            return Ok(status);
        }
        if began.elapsed() > timeout {
            return Err(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the host of the active desk, if this host is one of a cluster.
pub async fn find_active(host: &Host) -> Option<String> {
    host.settings.replication.as_ref()?;
    let status = Status::fetch(&Cluster::new(host).ok()?).await.ok()?;
    status.find(Role::Active).map(str::to_owned)
}

pub(crate) async fn show(host: &Host, printer: &Printer) -> Result<()> {
    let status = Status::fetch(&Cluster::new(host)?).await;
    let status = status.context("the database needs two of its three hosts")?;
    let verdict = match (status.find(Role::Active), status.find(Role::Synchronous)) {
        _ if status.is_whole() => "The database survives the loss of any one host.",
        (Some(_), Some(_)) => "The workspace would not survive the loss of another host.",
        (Some(_), None) => "Nothing can be stored until a standby follows the primary.",
        (None, _) => {
            "No host serves the workspace. A failover takes up to 45 s, and needs two hosts."
        }
    };
    printer.done(&json!(status), &format!("{}\n{verdict}", status.table()))
}

pub(crate) async fn move_to(host: &Host, id: &str, printer: &Printer) -> Result<()> {
    switch_over(&Cluster::new(host)?, id, printer).await?;
    printer.done(&json!({ "active": id }), &format!("{id} serves the workspace"))
}

pub(crate) async fn switch_over(cluster: &Cluster<'_>, id: &str, printer: &Printer) -> Result<()> {
    let status = Status::fetch(cluster).await?;
    let see = "see `meshctl desk status`";
    let role =
        status.role_of(id).with_context(|| format!("{id} has no copy of the database: {see}"))?;
    let active =
        status.find(Role::Active).with_context(|| format!("there is no primary: {see}"))?;
    if role == Role::Active {
        return Ok(());
    }
    ensure!(matches!(role, Role::Synchronous | Role::Standby), "{id} {}: {see}", role.describe());
    let set_count = async |count: u8| {
        cluster.patroni("PATCH /config", json!({ "synchronous_node_count": count })).await
    };
    // Patroni switches over only to a synchronous standby. If this stays, commits merely wait for both.
    set_count(2).await?;
    let moved = async {
        let is_synchronous = |status: &Status| status.role_of(id) == Some(Role::Synchronous);
        let waited = wait(cluster, MOVE_TIMEOUT, is_synchronous).await.ok();
        waited.with_context(|| format!("{id} does not catch up: {see}"))?;
        printer.hint(&format!("moving the primary from {active} to {id}"));
        cluster.patroni("POST /switchover", json!({ "leader": active, "candidate": id })).await
    };
    let moved = moved.await;
    moved.and(set_count(1).await)?;
    let is_done =
        |it: &Status| it.find(Role::Active) == Some(id) && it.find(Role::Synchronous).is_some();
    let waited = wait(cluster, MOVE_TIMEOUT, is_done).await.ok();
    waited.map(drop).with_context(|| format!("{id} has not taken over: {see}"))
}
