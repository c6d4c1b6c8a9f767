//! A host's member of desk's replicated database: PostgreSQL under Patroni, and etcd.

pub(crate) mod certificates;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod services;
pub(crate) mod status;

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::running;
use crate::config::{DATABASE_SOCKET_DIR as SOCKET_DIR, Host, Layout, Role};

/// The file beside desk.toml with a bucket's variables, which desk shares.
pub(crate) const SHARED_ENVIRONMENT: &str = "shared.env";
/// The user of both units, and their `StateDirectory=` and `RuntimeDirectory=`.
const USER: &str = "voxmesh-database";
pub(crate) const HOME: &str = "/var/lib/voxmesh-database";
/// Backups have no subdirectory of /etc/voxmesh, and a restored host begins with SQLite.
pub(crate) const CONFIG_DIR: &str = "/etc/voxmesh/database";

fn config_file(name: &str) -> PathBuf {
    Path::new(CONFIG_DIR).join(name)
}

/// Runs `desk replication` with these words.
pub(crate) fn run_desk(host: &Host, words: &[&str]) -> Result<()> {
    let mut command = running::command(&host.layout, Role::Desk, &Layout::program(Role::Desk)?)?;
    command.arg("--config").arg(host.layout.config(Role::Desk));
    crate::up::output(command.arg("replication").args(words)).map(drop)
}

/// Waits until a replicated host's desk could serve. Its port is open long before that.
pub(crate) fn await_desk(host: &Host) -> Result<()> {
    if host.is_replicated() { run_desk(host, &["wait"]) } else { Ok(()) }
}
