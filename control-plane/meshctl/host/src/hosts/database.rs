//! Admits hosts to desk's replicated database, and takes them out.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use mesh_host::diagnosis::facts::ReplicationStatus;
use meshctl_client::table::Printer;
use serde_json::{Value, json};

use super::inventory::Inventory;
use crate::config::{Host, Layout, Port, Replication, Role, Settings};
use crate::up::database::cluster::{Cluster, EtcdMember};
use crate::up::database::configs::{client_rules, peer_url};
use crate::up::database::status::{self, Status};
use crate::up::storage::DeskConfig;

/// etcd refuses a change until it has been connected to its members for five seconds.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// Gives a host's settings the database and desk, if it is a member or the cluster lacks one.
pub(crate) async fn admit(
    own: &Host,
    new: &mut Settings,
    address: IpAddr,
    inventory: &Inventory,
    printer: &Printer,
) -> Result<()> {
    let Some(first) = &own.settings.replication else { return Ok(()) };
    let replication = if first.is_preparing && first.members.get(&new.id) == Some(&address) {
        // etcd may have no quorum yet.
        Replication { is_preparing: false, ..first.clone() }
    } else {
        let Some(members) = add(own, new, address, inventory, printer).await? else {
            return Ok(());
        };
        Replication { members, joins: true, is_preparing: false, ..*first }
    };
    new.replication = Some(replication);
    new.roles.insert(Role::Desk);
    new.ports.extend(own.settings.ports.iter().filter(|(port, _)| Port::DATABASE.contains(port)));
    if new.roles.contains(&Role::Signer) && own.settings.backup.is_some() {
        new.backup = Some(crate::up::backups::on_host(&own.layout));
    }
    Ok(())
}

/// Returns all members, or `None` if this host is not to be one.
async fn add(
    own: &Host,
    new: &Settings,
    address: IpAddr,
    inventory: &Inventory,
    printer: &Printer,
) -> Result<Option<BTreeMap<String, IpAddr>>> {
    let cluster = Cluster::new(own)?;
    let name = |ip: IpAddr| match ip == address {
        true => Some(new.id.clone()),
        false => {
            inventory.hosts.iter().find(|it| it.address == ip.to_string()).map(|it| it.id.clone())
        }
    };
    let mut members = BTreeMap::new();
    let mut gone = Vec::new();
    for member in cluster.etcd_members().await? {
        // A new host may have the address of a removed one, and even its id.
        let is_current =
            |(id, _): &(String, _)| inventory.find(id).is_some() || !member.has_started();
        let found = member.address().and_then(|ip| Some((name(ip)?, ip))).filter(is_current);
        match found.filter(|(id, _)| member.name.is_empty() || member.name == *id) {
            Some((id, ip)) => drop(members.insert(id, ip)),
            None => gone.push(member),
        }
    }
    let is_member = members.contains_key(&new.id);
    let has_room = members.len() < ReplicationStatus::HOSTS && new.roles.contains(&Role::Control);
    if !is_member && !has_room {
        return Ok(None);
    }
    check_residency(&own.layout, &new.id, &new.region)?;
    for member in &gone {
        change(&cluster, "remove", json!({ "ID": member.id })).await?;
    }
    if !is_member {
        printer.hint(&format!(
            "admitting {} to desk's database, of which it gets a full copy",
            new.id
        ));
        change(&cluster, "add", json!({ "peerURLs": [peer_url(own, address)] })).await?;
        members.insert(new.id.clone(), address);
    }
    store_client_rules(&cluster).await.map(|()| Some(members))
}

async fn change(cluster: &Cluster<'_>, verb: &str, body: Value) -> Result<()> {
    let began = Instant::now();
    loop {
        match cluster.etcd(&format!("cluster/member/{verb}"), body.clone()).await {
            Err(error)
                if format!("{error:#}").contains("unhealthy")
                    && began.elapsed() < CHANGE_TIMEOUT =>
            {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            outcome => {
                return outcome
                    .map(drop)
                    .context("the database needs its other two hosts for this");
            }
        }
    }
}

async fn store_client_rules(cluster: &Cluster<'_>) -> Result<()> {
    let members = cluster.etcd_members().await?;
    let rules = client_rules(members.iter().filter_map(EtcdMember::address));
    cluster.patroni("PATCH /config", json!({ "postgresql": { "pg_hba": rules } })).await.map(drop)
}

/// Returns whether the host was a member. From a machine outside the cluster, the next `hosts add` does this.
pub(crate) async fn remove(own: Option<Host>, id: &str, address: Option<&str>) -> Result<bool> {
    let Some(own) = own.filter(|own| own.settings.replication.is_some()) else { return Ok(false) };
    let cluster = Cluster::new(&own)?;
    // Its connections would outlast the change of the rules.
    let role = Status::fetch(&cluster).await?.role_of(id);
    ensure!(
        role.is_none_or(|role| role == status::Role::Down),
        "{id} still runs desk's database: run `meshctl down` there, and try again in a minute"
    );
    let members = cluster.etcd_members().await?;
    let is_gone = |it: &&EtcdMember| {
        it.name == id || it.address().map(|ip| ip.to_string()).as_deref() == address
    };
    let gone = members.iter().find(is_gone);
    if let Some(member) = gone {
        change(&cluster, "remove", json!({ "ID": member.id })).await?;
    }
    store_client_rules(&cluster).await.map(|()| gone.is_some())
}

pub(crate) fn check_residency(layout: &Layout, id: &str, region: &str) -> Result<()> {
    let regions = DeskConfig::load(layout)?.residency.regions;
    ensure!(
        regions.is_empty() || regions.iter().any(|it| it == region),
        "{id} would hold all of the workspace's data, but its region {region} is not among residency.regions in \
         desk.toml ({}): use hosts in those regions, or add {region} there",
        regions.join(", ")
    );
    Ok(())
}
