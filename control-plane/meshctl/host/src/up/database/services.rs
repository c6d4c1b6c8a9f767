//! The units of etcd and Patroni.

use std::process::Command;

use anyhow::{Context as _, Result};

use super::{SOCKET_DIR, USER, config_file, configs};
use crate::config::{Host, Port};
use crate::up::systemd::systemctl;
use crate::up::{Run, output};

const ETCD: &str = "voxmesh-etcd";
const PATRONI: &str = "voxmesh-database";
const REPAIR_TIMER: &str = "voxmesh-database-repair.timer";
/// In the order in which they stop. Patroni gives up its lock while etcd still runs.
pub(crate) const UNITS: [&str; 4] =
    [REPAIR_TIMER, "voxmesh-database-repair.service", PATRONI, ETCD];

const CREATE_DATABASE: [&str; 3] = [
    "DO $$ BEGIN CREATE ROLE desk LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$",
    // desk reads which server is the primary, and which standbys follow it.
    "GRANT pg_read_all_stats TO desk",
    "SELECT COUNT(*) FROM pg_database WHERE datname = 'desk'",
];

/// Returns whether the unit that listens on this port has been started.
pub(crate) fn holds(port: Port) -> bool {
    let unit = match port {
        Port::Postgres | Port::Patroni => PATRONI,
        Port::Etcd | Port::EtcdClient | Port::EtcdAdmin => ETCD,
        _ => return false,
    };
    let state = systemctl(&["show", "--value", "--property", "ActiveState", unit]);
    !["", "inactive", "failed"].contains(&state.unwrap_or_default().as_str())
}

/// Lets a running Patroni and its PostgreSQL read their configuration and certificate again.
pub(crate) fn reload() -> Result<()> {
    if systemctl(&["is-active", PATRONI]).is_ok() {
        systemctl(&["reload", PATRONI])?;
    }
    Ok(())
}

impl Run<'_> {
    /// It waits for neither, because etcd needs a second host.
    pub(crate) fn start_database(&mut self) -> Result<()> {
        let host = &self.host;
        let Some(replication) = &host.settings.replication else { return Ok(()) };
        let files = [
            (ETCD, "etcd.env", configs::etcd(host, replication), "restart"),
            (PATRONI, "patroni.yml", configs::patroni(host, replication), "reload"),
        ];
        for (unit, name, text, verb) in files {
            let path = config_file(name);
            let is_changed = mesh_host::text::read(&path).ok().as_ref() != Some(&text);
            host.layout.write(None, &path, &text, 0o644)?;
            if systemctl(&["is-active", unit]).is_err() {
                self.printer.hint(&format!("starting {unit}"));
                self.has_started = true;
            } else if is_changed {
                systemctl(&[verb, unit])?;
            }
            enable(unit)?;
        }
        enable(REPAIR_TIMER)
    }
}

fn enable(unit: &str) -> Result<()> {
    if ["is-enabled", "is-active"].iter().any(|state| systemctl(&[state, unit]).is_err()) {
        let fix = || format!("{unit} cannot be started: install the package voxmesh");
        systemctl(&["enable", "--now", unit]).with_context(fix)?;
    }
    Ok(())
}

/// Creates desk's user and database, if they are missing. This host must have the primary.
pub(crate) fn create_database(host: &Host, version: u16) -> Result<()> {
    let run = |statements: &[&str]| {
        let mut command = Command::new("setpriv");
        command.args([
            format!("--reuid={USER}"),
            format!("--regid={USER}"),
            "--init-groups".into(),
        ]);
        command.arg(format!("{}/psql", configs::programs(version))).env_clear().current_dir("/");
        command.args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "-h", SOCKET_DIR, "-p"]);
        command.arg(host.port(Port::Postgres).to_string());
        output(command.args(statements.iter().flat_map(|sql| ["-c", sql])))
            .context("desk's database cannot be created")
    };
    if run(&CREATE_DATABASE)? == "0" {
        run(&["CREATE DATABASE desk OWNER desk"])?;
    }
    Ok(())
}
