//! What must hold on a host before it gets the database. Nothing here changes the host.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use jiff::Timestamp;
use meshctl_client::table::Printer;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use crate::config::{Config, Host, Layout, Port, Replication, Role};
use crate::recovery::contents::list;
use crate::up::Run;
use crate::up::database::{HOME, configs};

const INSTALL: &str = "run `apt-get install postgresql patroni etcd-server python3-etcd` there";
/// The log that PostgreSQL keeps, and etcd's files.
const RESERVE_BYTES: u64 = 3 << 30;
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// What `replicate` asks another host to check.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    pub(super) version: String,
    /// The host that is meant.
    pub(super) id: String,
    pub(super) replication: Replication,
    pub(super) ports: BTreeMap<Port, u16>,
    pub(super) data_bytes: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Inspection {
    pub(super) unix_ms: i64,
}

/// Returns the newest major version that is installed.
pub(super) fn find_postgresql() -> Result<u16> {
    let dirs = list(Path::new("/usr/lib/postgresql"))?;
    let installed = dirs.iter().filter(|dir| dir.join("bin/postgres").exists());
    let versions = installed.filter_map(|dir| dir.file_name()?.to_str()?.parse().ok());
    versions.max().with_context(|| format!("PostgreSQL is not installed: {INSTALL}"))
}

fn differs(own: u16, wanted: u16) -> String {
    format!(
        "it has PostgreSQL {own}, but the cluster has {wanted}: all three hosts need the same version of \
         PostgreSQL, and so the same release of Debian"
    )
}

/// Returns the size of desk's database and files.
pub(super) fn measure_data(layout: &Layout) -> Result<u64> {
    let config = Config::read(layout, Role::Desk)?;
    let places = [config.path("database", "desk.sqlite"), config.path("files", "files")];
    let mut paths = Vec::from_iter(places.into_iter().flatten());
    let mut bytes = 0;
    while let Some(path) = paths.pop() {
        let Ok(found) = path.symlink_metadata() else { continue };
        bytes += found.len();
        if found.is_dir() {
            paths.extend(list(&path)?);
        }
    }
    Ok(bytes)
}

fn check_space(data_bytes: u64) -> Result<()> {
    let home = Path::new(HOME);
    let dir = home.ancestors().find(|dir| dir.exists()).unwrap_or(home);
    let disk = rustix::fs::statvfs(dir)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    // The copy is written twice, to the tables and to the log.
    let needed = RESERVE_BYTES + 3 * data_bytes;
    ensure!(
        free >= needed,
        "the disk of {} has {} MiB free, but the database needs {} MiB: free some space",
        dir.display(),
        free >> 20,
        needed >> 20
    );
    Ok(())
}

/// Nothing listens yet, so a refusal shows that the firewall is open.
async fn check_firewalls(host: &Host, replication: &Replication) -> Result<()> {
    let others = replication.members.iter().filter(|(id, _)| **id != host.settings.id);
    let ports = [Port::Postgres, Port::Etcd, Port::Patroni].map(|port| host.port(port));
    let probes = others.flat_map(|(id, ip)| {
        ports.map(move |port| async move {
            let connect = TcpStream::connect(SocketAddr::new(*ip, port));
            let is_open = match tokio::time::timeout(PROBE_TIMEOUT, connect).await {
                Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
                outcome => outcome.is_ok(),
            };
            (!is_open).then(|| format!("TCP {port} of {id}"))
        })
    });
    let closed = Vec::from_iter(join_all(probes).await.into_iter().flatten());
    ensure!(
        closed.is_empty(),
        "it does not reach {}: admit these ports from the other two hosts in each host's firewall",
        closed.join(", ")
    );
    Ok(())
}

impl Run<'_> {
    /// `up` checks the ports and certificates.
    pub(crate) async fn check_database(&self) -> Result<()> {
        let Host { settings, layout } = &self.host;
        let Some(replication) = &settings.replication else { return Ok(()) };
        let address = settings.addresses().advertised();
        ensure!(
            replication.members.get(&settings.id) == Some(&address),
            "a host of desk's database cannot move to {address}: replace it, as `meshctl docs replicate` describes"
        );
        let is_member = |host: &Host| host.settings.replication.is_some();
        if self.state.applied.iter().any(is_member) {
            return Ok(());
        }
        let newest = find_postgresql()?;
        let programs = configs::programs(replication.postgresql);
        ensure!(Path::new(&programs).exists(), differs(newest, replication.postgresql));
        for program in ["/usr/bin/patroni", "/usr/bin/etcd"] {
            ensure!(Path::new(program).is_file(), "{program} is missing: {INSTALL}");
        }
        let has_client =
            crate::up::output(Command::new("/usr/bin/python3").args(["-c", "import etcd"]));
        has_client.ok().with_context(|| format!("Patroni lacks its client for etcd: {INSTALL}"))?;
        let has_begun =
            crate::config::Settings::load(layout)?.is_some_and(|it| it.replication.is_some());
        ensure!(
            has_begun || list(HOME.as_ref())?.iter().all(|path| path.ends_with("lost+found")),
            "{HOME} has the data of another cluster: move it away"
        );
        check_space(0)?;
        check_firewalls(&self.host, replication).await
    }
}

impl Plan {
    /// Checks a host as it would be with this plan.
    pub(super) async fn check(&self, mut host: Host, printer: &Printer) -> Result<()> {
        let settings = &mut host.settings;
        ensure!(
            settings.id == self.id,
            "its name leads to {}: correct the DNS record",
            settings.id
        );
        let version = env!("CARGO_PKG_VERSION");
        ensure!(
            self.version == version,
            "it has Voxmesh {version}: install {} there",
            self.version
        );
        if settings.replication.is_none() {
            ensure!(
                self.replication.is_preparing || !settings.roles.contains(&Role::Desk),
                "it runs a desk of its own: remove the host, and add it again"
            );
            let newest = find_postgresql()?;
            ensure!(
                newest == self.replication.postgresql,
                differs(newest, self.replication.postgresql)
            );
            check_space(self.data_bytes)?;
            settings.roles.insert(Role::Desk);
            settings.ports.extend(&self.ports);
            settings.replication = Some(self.replication.clone());
        }
        Run::new(host, printer)?.check_requirements().await
    }
}

pub(super) async fn inspect(host: Host, printer: &Printer) -> Result<()> {
    let text = meshctl_client::text::read("-".as_ref())?;
    let inspection = Inspection { unix_ms: Timestamp::now().as_millisecond() };
    let plan = serde_json::from_str::<Plan>(&text).ok();
    let plan = plan.context("it has another version of Voxmesh: install the same on all hosts")?;
    plan.check(host, printer).await?;
    printer.raw(serde_json::to_string(&inspection)?.as_bytes())
}
