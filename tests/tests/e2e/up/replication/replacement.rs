//! Hosts that never return.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::failover::{REJOIN_LIMIT, lose};
use super::site::Site;
use crate::up::expect;
use crate::up::hosts::{boot, remove_lost, until};
use crate::up::upgrades::PEBBLE_HOSTS_CACHE;

/// Returns the path of a backup that still has the erased contact.
pub(super) async fn back_up_and_erase(site: &mut Site) -> Result<String> {
    site.api.post("/v1/contacts", &json!({ "profile": { "name": "Kept" } }))?;
    let erased = site.api.post("/v1/contacts", &json!({ "profile": { "name": "Erased" } }))?;
    site.cloud.on(1, "meshctl backup; cp /etc/voxmesh/recovery.key .")?;
    let backup = site.cloud.run("ls backups/*-fra1-*.backup | tail -1")?;
    site.api.post(&format!("/v1/contacts/{erased}/erasure"), &json!({}))?;
    until(|| site.cloud.run("ls backups/erasures-*/ | grep -v partial")).await?;
    Ok(backup.trim().to_owned())
}

pub(super) async fn replace_a_host_and_lose_another(site: &mut Site) -> Result<()> {
    site.cloud.power_off(1)?;
    site.point_name_at(&[2, 3])?;
    site.api.get("/v1/conversations")?;
    remove_lost(&site.cloud, 2, "fra1").await?;
    site.add_host(2, 4)?;
    site.point_name_at(&[2, 3, 4])?;
    site.await_voters().await?;
    let status = site.await_cluster(2 * REJOIN_LIMIT).await?;
    lose(site, status.server("active")?).await
}

/// Follows the manual, with two of three hosts off.
pub(super) fn the_last_host_serves_alone(site: &mut Site) -> Result<()> {
    site.cloud.power_off(site.status()?.server("active")?)?;
    site.on_any(
        "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/voxmesh/database/etcd.env; systemctl restart voxmesh-etcd
         patronictl -c /etc/voxmesh/database/patroni.yml edit-config --force --set synchronous_mode=false",
    )?;
    site.api.get("/v1/conversations")?;
    site.on_any("desk backup last.gz").map(drop)
}

pub(super) async fn a_restore_repeats_the_erasure(site: &mut Site, backup: &str) -> Result<()> {
    for server in Vec::from_iter(site.cloud.servers()) {
        site.cloud.power_off(server)?;
    }
    site.point_name_at(&[1])?;
    boot(&mut site.cloud, 1)?;
    tokio::time::sleep(PEBBLE_HOSTS_CACHE).await;
    let restore = format!("meshctl restore --from {backup} --key recovery.key --old-hosts-stopped");
    expect(&site.cloud.on(1, &restore)?, &["repeated 1 erasures", "Voxmesh is running"])?;
    site.cloud
        .on(1, "test -s /var/lib/voxmesh-desk/desk.sqlite; ! systemctl is-active voxmesh-database")
        .context("the restored host does not use SQLite")?;
    let contacts = site.api.list("/v1/contacts", "items")?;
    let has = |name: &str| contacts.iter().any(|contact| contact["profile"]["name"] == name);
    ensure!(has("Kept") && !has("Erased"), "{contacts:?}");
    Ok(())
}
