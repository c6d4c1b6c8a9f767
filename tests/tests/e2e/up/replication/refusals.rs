//! The checks that precede every change.

use anyhow::{Result, ensure};

use super::OWN_NAME;
use super::site::{REPLICATE, Site};
use crate::up::expect;

const STATE: &str = "find /etc/voxmesh -type f | sort | xargs sha256sum
    systemctl show -p Id,MainPID pop-node control-plane control-signer \
      voxmesh-proxy voxmesh-desk voxmesh-etcd voxmesh-database";
const RESTORE_SETTINGS: &str = "cat desk.toml > /var/lib/voxmesh-desk/desk.toml";

/// A server, a script that causes a fault there, one that ends it, and a part of the refusal.
const FAULTS: [(u8, &str, &str, &str); 8] = [
    (3, "mv /usr/bin/patroni .", "mv patroni /usr/bin", "apt-get install"),
    (
        2,
        "systemd-run --unit other --socket-property ListenStream=7003 sleep infinity",
        "systemctl stop other.socket other.service",
        "is in use",
    ),
    (
        3,
        "cd /usr/lib/postgresql; cp -as $PWD/* $PWD/99",
        "rm -r /usr/lib/postgresql/99",
        "same version of PostgreSQL",
    ),
    (
        2,
        "mkdir -p /var/lib/voxmesh-database; mount -t tmpfs -o size=20m small /var/lib/voxmesh-database",
        "umount /var/lib/voxmesh-database",
        "MiB free",
    ),
    (
        3,
        "printf 'FAKETIME=+60\\nLD_PRELOAD=/srv/libfaketime.so.1\\n' > /etc/environment",
        ": > /etc/environment",
        "clock",
    ),
    (
        1,
        r#"printf '\n[recordings]\nplace = "/var/lib/recordings"\nkeys = ["/srv/eu.key"]\n' >> /var/lib/voxmesh-desk/desk.toml"#,
        RESTORE_SETTINGS,
        "bucket",
    ),
    (
        1,
        r#"printf '\n[residency]\nregions = ["eu", "us"]\n' >> /var/lib/voxmesh-desk/desk.toml"#,
        RESTORE_SETTINGS,
        "residency.regions",
    ),
    (2, "systemctl stop ssh", "systemctl start ssh", "--no-ssh"),
];

fn check_refusal(site: &Site, command: &str, fix: &str) -> Result<()> {
    let state = || -> Result<String> {
        site.cloud.servers().map(|server| site.cloud.on(server, STATE)).collect()
    };
    let before = state()?;
    expect(&site.cloud.refused(1, command)?, &[fix])?;
    let after = state()?;
    ensure!(after == before, "the refusal with {fix:?} changed\n{before}\ninto\n{after}");
    Ok(())
}

pub(super) fn two_hosts_are_refused(site: &Site) -> Result<()> {
    check_refusal(site, &format!("{REPLICATE} {OWN_NAME}"), "three hosts")
}

pub(super) fn each_failed_check_names_its_fix(site: &Site) -> Result<()> {
    let cloud = &site.cloud;
    let command = format!("{REPLICATE} {OWN_NAME}");
    check_refusal(site, REPLICATE, "--host-name")?;
    check_refusal(site, &format!("meshctl desk replicate {OWN_NAME} < /dev/null"), "--yes")?;
    cloud.drop_packets("ip daddr 203.0.113.3 tcp dport 7002")?;
    check_refusal(site, &command, "TCP 7002")?;
    cloud.heal()?;
    cloud.run("cp /usr/lib/*/faketime/libfaketime.so.1 .")?;
    cloud.on(
        1,
        "cp /var/lib/voxmesh-desk/desk.toml .; meshctl recordings keygen eu.key; chmod 644 eu.key",
    )?;
    for (server, cause, repair, fix) in FAULTS {
        cloud.on(server, cause)?;
        check_refusal(site, &command, fix)?;
        cloud.on(server, repair)?;
    }
    Ok(())
}
