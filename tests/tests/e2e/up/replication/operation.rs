//! Everyday work on replicated hosts.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::site::{Site, id_of, within};
use super::writer::Writer;
use crate::machine::TIMEOUT;
use crate::up::expect;
use crate::up::hosts::until;
use crate::up::upgrades::PEBBLE_HOSTS_CACHE;

const SETTINGS: &str = "/var/lib/voxmesh-desk/desk.toml";
const PSQL: &str =
    "setpriv --reuid=voxmesh-database psql -h /run/voxmesh-database -p 7002 -U postgres postgres";
const NEW_NAME: &str = "calls.example.com";

pub(super) fn commands_work_on_each_host(site: &Site) -> Result<()> {
    for server in site.cloud.servers() {
        let script = format!(
            "meshctl desk status; desk link you@example.com; desk token host{server} --scopes contacts
             desk put channel web chat.toml --secret-file chat.secret; meshctl backup --to more"
        );
        expect(&site.cloud.on(server, &script)?, &["synchronous", "#login=", "MiB, sealed"])?;
    }
    Ok(())
}

pub(super) async fn the_active_desk_moves(site: &mut Site) -> Result<()> {
    let target = site.status()?.server("standby")?;
    let writer = Writer::start(&site.api, "move").await?;
    site.on_any(&format!("meshctl desk move {}", id_of(target)))?;
    let status = site.await_cluster(TIMEOUT).await?;
    ensure!(status.server("active")? == target, "{status:?}");
    writer.await_write(Instant::now()).await?;
    println!("measured: the pause of `desk move`: {:.1?}", writer.finish(&mut site.api)?);
    Ok(())
}

pub(super) async fn settings_reach_each_host(site: &Site) -> Result<()> {
    let edit = format!(r#"sed -i 's,^reach = .*,reach = ["192.0.2.0/24"],' {SETTINGS}"#);
    site.cloud.on(3, &format!("{edit}; systemctl restart voxmesh-desk"))?;
    for server in site.cloud.servers() {
        until(|| site.cloud.on(server, &format!("grep -F 192.0.2.0/24 {SETTINGS}"))).await?;
    }
    site.await_cluster(TIMEOUT).await.map(drop)
}

pub(super) async fn health_reports_a_missing_standby(site: &Site) -> Result<()> {
    let status = site.status()?;
    let active = status.server("active")?;
    let standby = status.server("standby")?;
    site.cloud.on(standby, "systemctl stop voxmesh-database")?;
    until(|| site.cloud.on(active, "meshctl health | grep desk_replication")).await?;
    site.cloud.on(standby, "systemctl start voxmesh-database")?;
    site.check_no_promotion(&status).await?;
    until(|| site.cloud.refused(active, "meshctl health | grep desk_")).await.map(drop)
}

pub(super) async fn a_standby_that_is_far_behind_is_copied_anew(site: &mut Site) -> Result<()> {
    let status = site.status()?;
    let active = status.server("active")?;
    let standby = status.server("standby")?;
    site.cloud.on(standby, "systemctl stop voxmesh-database")?;
    site.cloud.on(
        active,
        "patronictl -c /etc/voxmesh/database/patroni.yml edit-config --force \
           -p wal_keep_size=16MB -p max_slot_wal_keep_size=16MB",
    )?;
    until(|| site.cloud.on(active, &format!("{PSQL} -Atc 'SHOW wal_keep_size' | grep -x 16MB")))
        .await?;
    // The commit waits for the synchronous standby, which must keep up.
    let switch = format!(
        "{PSQL} -c 'SELECT pg_switch_wal()' -c 'CREATE TEMPORARY TABLE t ()' -c CHECKPOINT"
    );
    site.cloud.on(active, &format!("for n in $(seq 8); do {switch}; done"))?;
    let writer = Writer::start(&site.api, "new-copy").await?;
    writer.finish(&mut site.api)?;

    let began = Instant::now();
    site.cloud.on(standby, "systemctl start voxmesh-database")?;
    let streams = format!(
        "{PSQL} -Atc \"SELECT COUNT(*) FROM pg_stat_replication WHERE state = 'streaming'\""
    );
    within(Duration::from_mins(4), async || {
        site.cloud.on(active, &format!("{streams} | grep -x 2"))
    })
    .await?;
    println!("measured: a standby is copied anew after {:.1?}", began.elapsed());
    site.check_no_promotion(&status).await
}

pub(super) async fn an_upgrade_causes_no_promotion(site: &mut Site) -> Result<()> {
    let before = site.status()?;
    let writer = Writer::start(&site.api, "upgrade").await?;
    for role in ["standby", "synchronous", "active"] {
        // A debug build takes minutes for a backup of the writer's files.
        let backup = if role == "standby" { "" } else { "--no-backup" };
        let upgrade = format!(
            "apt-get install -y --reinstall ./deb/*.deb; meshctl upgrade --wait-at-most 90s {backup}"
        );
        expect(&site.cloud.on(before.server(role)?, &upgrade)?, &["services upgraded"])?;
    }
    writer.await_write(Instant::now()).await?;
    println!("measured: the longest pause of an upgrade: {:.1?}", writer.finish(&mut site.api)?);
    site.check_no_promotion(&before).await
}

pub(super) async fn the_workspace_is_renamed(site: &Site) -> Result<()> {
    site.cloud.resolve(NEW_NAME, "203.0.113.1")?;
    tokio::time::sleep(PEBBLE_HOSTS_CACHE).await;
    for server in site.cloud.servers() {
        site.cloud.on(server, &format!("meshctl up --name {NEW_NAME}"))?;
    }
    for server in site.cloud.servers() {
        let address = format!("--resolve {NEW_NAME}:443:203.0.113.{server}");
        let read =
            format!("curl -fsS -m 5 --cacert root.pem {address} https://{NEW_NAME}/auth/methods");
        until(|| site.cloud.run(&read)).await?;
    }
    expect(&site.link("you@example.com")?, &[NEW_NAME])?;
    expect(&site.on_any("meshctl menus get main-line")?, &[&format!("https://{NEW_NAME}/")])
}
