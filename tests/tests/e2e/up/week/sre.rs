//! What the SRE types.

use anyhow::{Result, ensure};
use tests::cloud::CARRIER;
use tests::desk::CUSTOMER;

use super::company::Company;
use crate::up::hosts::{
    NAME, THREE_VOTERS, add, admit_hosts, boot, remove_lost, start_first_host, until,
};
use crate::up::{NUMBER, expect, link_in};

/// The carrier's echo test.
const ECHO: &str = "+493023125050";
const ECHO_THAT_HANGS_UP: &str = "+493023125059";
const CDRS: &str = "/var/lib/voxmesh/pop/data/cdr.jsonl";
const BACKUPS: &str = "s3://backups/voxmesh";

/// Returns the administrator's login link.
pub(super) fn start_the_first_host(Company { cloud, .. }: &mut Company) -> Result<String> {
    let printed = start_first_host(cloud, "")?;
    cloud.on(1, "mv /etc/voxmesh/recovery.key .")?;
    link_in(&printed).map(str::to_owned)
}

pub(super) fn connect_the_carrier(Company { cloud, .. }: &Company) -> Result<()> {
    let flags = format!("--source {CARRIER} --number {NUMBER} --test-to {ECHO}");
    let printed = cloud.on(1, &format!("meshctl connect --host {CARRIER} {flags}"))?;
    expect(&printed, &["trunk carrier works", "udp:203.0.113.1:5060"])
}

pub(super) async fn compare_with_the_cdrs(Company { cloud, .. }: &Company) -> Result<()> {
    let reconcile = format!("desk reconcile --dry-run {CDRS} | tee /dev/stderr");
    until(|| cloud.on(1, &format!("{reconcile} | grep -x '2 calls, 0 differences'")))
        .await
        .map(drop)
}

pub(super) async fn add_two_regions(Company { cloud, .. }: &mut Company) -> Result<()> {
    admit_hosts(cloud, 1)?;
    for server in [2, 3] {
        boot(cloud, server)?;
        admit_hosts(cloud, server)?;
        add(cloud, 1, server, "")?;
    }
    until(|| cloud.on(1, THREE_VOTERS)).await.map(drop)
}

pub(super) async fn move_to_postgresql(company: &Company) -> Result<()> {
    let Company { cloud, database, s3, .. } = company;
    database.query("CREATE DATABASE desk").await?;
    cloud.run("curl -fsS -X PUT http://198.51.100.1:9000/desk")?;
    let url = format!("postgres://desk@db.example.com:{}/desk", database.port);
    cloud.on(1, &format!("{s3} meshctl up --database {url} --files s3://desk/eu"))?;
    cloud.on(1, "desk check | grep '^ok  *files: s3://'")?;
    cloud.on(1, &format!("meshctl up --host-name fra1.{NAME}"))?;
    for server in [2, 3] {
        expect(&add(cloud, 1, server, "--desk")?, &["proxy, desk."])?;
    }
    until(|| cloud.refused(1, "meshctl doctor | grep desk_one_host")).await.map(drop)
}

pub(super) fn test_the_outbound_failover(Company { cloud, .. }: &Company) -> Result<()> {
    let test = format!("meshctl trunks test carrier --failover --to {ECHO_THAT_HANGS_UP}");
    for (standby, missing) in [
        ("iad1", "outbound to fra1, sin1;"),
        ("fra1", "outbound to sin1;"),
        ("sin1", "inbound to iad1, sin1."),
    ] {
        let printed = cloud.on(1, &format!("{test} --standby {standby}"))?;
        expect(&printed, &[" proved: audio", &format!("Still to pass: {missing}")])?;
    }
    Ok(())
}

pub(super) fn turn_on_backups(Company { cloud, s3, .. }: &Company) -> Result<()> {
    let printed = cloud.on(1, &format!("{s3} meshctl up --backup-to {BACKUPS}; meshctl backup"))?;
    expect(&printed, &["MiB, sealed"])
}

pub(super) async fn lose_the_first_region(Company { cloud, .. }: &mut Company) -> Result<()> {
    cloud.destroy(1);
    // A DNS health check would do this.
    cloud.resolve(NAME, "203.0.113.2")?;
    until(|| cloud.on(3, "meshctl hosts list | grep 'fra1 .* lost'")).await.map(drop)
}

pub(super) fn drain_for_maintenance(Company { cloud, .. }: &Company, host: &str) -> Result<()> {
    let lines =
        format!("meshctl pops drain {host} --wait-at-most 30s; meshctl pops uncordon {host}");
    cloud.on(3, &lines).map(drop)
}

pub(super) async fn restore_on_an_empty_host(company: &mut Company) -> Result<()> {
    let Company { cloud, database, s3, .. } = company;
    cloud.destroy(2);
    cloud.destroy(3);
    // A restore keeps a database that has data, which would prove nothing about the backup.
    database.query("DROP DATABASE desk WITH (FORCE)").await?;
    database.query("CREATE DATABASE desk").await?;
    boot(cloud, 4)?;
    cloud.resolve(NAME, "203.0.113.4")?;
    cloud.resolve(&format!("fra1.{NAME}"), "203.0.113.4")?;
    let flags = format!("--from {BACKUPS} --key recovery.key --old-hosts-stopped");
    let printed = cloud.on(4, &format!("{s3} meshctl restore {flags}"))?;
    expect(&printed, &["Restored the host", "Voxmesh is running", "hosts remove iad1"])?;
    // Erasures stay incomplete while the mesh lists the lost hosts.
    for host in ["iad1", "sin1"] {
        remove_lost(cloud, 4, host).await?;
    }
    expect(&cloud.on(4, &format!("cat {CDRS}*"))?, &[CUSTOMER])
}

pub(super) fn check_the_erased_cdrs(Company { cloud, .. }: &Company) -> Result<()> {
    let cdrs = cloud.on(4, &format!("cat {CDRS}*"))?;
    ensure!(cdrs.contains(ECHO) && !cdrs.contains(&CUSTOMER[1..]), "{cdrs}");
    Ok(())
}
