//! `meshctl proxy --check`. It changes no file and does not contact the CA.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use mesh_host::running::Running;
use meshctl_client::listen;
use meshctl_client::table::note;
use rustix::fs::Access;

use crate::acme;
use crate::admin::{self, CertificateStatus};
use crate::certificates::{self, Certificates};
use crate::config::{Config, STATE_DIR};
use crate::failover::key::Key;

/// `User=` of the unit.
const USER: &str = "voxmesh-proxy";

pub(crate) async fn run(file: &Path, config: &Config) -> Result<()> {
    if let Some(files) = &config.tls {
        let certificates = Certificates::new(config);
        certificates.set_all(&certificates::read(files)?);
        for CertificateStatus { error, .. } in certificates.statuses() {
            error.iter().for_each(|error| note(error));
        }
    }
    if let Some(settings) = &config.acme {
        acme::check(settings, &config.data_dir)?;
    }
    config.forwarding_key.as_deref().map(Key::read).transpose()?;
    check_access(file, config)?;
    check_ports(file, config).await
}

/// Root can use every file, so it asks as the user who will run the proxy.
fn check_access(file: &Path, config: &Config) -> Result<()> {
    let Config { data_dir, tls, acme, forwarding_key, .. } = config;
    let account_key = acme.as_ref().map(|acme| acme.account_key(data_dir));
    let mut needed = vec![("the configuration", file, Access::READ_OK)];
    needed.extend(forwarding_key.as_deref().map(|key| ("forwarding_key", key, Access::READ_OK)));
    for tls in tls.iter() {
        needed.push(("tls.cert", &tls.cert, Access::READ_OK));
        needed.push(("tls.key", &tls.key, Access::READ_OK));
    }
    if let Some((acme, key)) = acme.as_ref().zip(account_key.as_deref()) {
        needed.extend(acme.ca.as_deref().map(|ca| ("acme.ca", ca, Access::READ_OK)));
        needed.push(("data_dir", data_dir, Access::WRITE_OK));
        let access = if key.exists() { Access::READ_OK } else { Access::WRITE_OK };
        needed.push(("acme.account_key", key, access));
    }
    let user = service_user(data_dir);
    // systemd creates its state directory, and changes its owner if that is wrong.
    let is_prepared = data_dir == Path::new(STATE_DIR) && owner(data_dir).unwrap_or(0) == 0;
    needed.retain(|(_, path, _)| !(is_prepared && path.starts_with(STATE_DIR)));
    for (key, path, access) in needed {
        let path = path.ancestors().find(|path| path.exists()).unwrap_or(path);
        let is_read = access == Access::READ_OK;
        let is_allowed = match &user {
            None => rustix::fs::access(path, access).is_ok(),
            Some(user) => Command::new("setpriv")
                .args([&format!("--reuid={user}"), &format!("--regid={}", group(user))])
                .args(["--init-groups", "test", if is_read { "-r" } else { "-w" }])
                .arg(path)
                .status()
                .context("cannot run setpriv: install util-linux")?
                .success(),
        };
        let user = user.as_deref().unwrap_or("this user");
        ensure!(
            is_allowed && (is_read || path.is_dir()),
            "{key}: {user} cannot {} {}; change its owner or mode, and let {user} enter the \
             directories above it",
            if is_read { "read" } else { "create files in" },
            path.display()
        );
    }
    Ok(())
}

fn owner(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|metadata| metadata.uid())
}

fn id(arguments: &[&str]) -> Option<String> {
    let output = Command::new("id").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn group(user: &str) -> String {
    id(&["-g", user]).unwrap_or_default()
}

/// Returns the unit's user, or the owner of another `data_dir`, if root runs the check for them.
fn service_user(data_dir: &Path) -> Option<String> {
    let user = match data_dir == Path::new(STATE_DIR) {
        true => USER.to_owned(),
        false => owner(data_dir).filter(|uid| *uid != 0)?.to_string(),
    };
    id(&["-un", &user]).filter(|_| rustix::process::geteuid().is_root())
}

async fn check_ports(file: &Path, config: &Config) -> Result<()> {
    // Only root can see the sockets of a process with capabilities, so the running proxy is asked too.
    let mut held = Vec::new();
    if let Some(address) = config.admin
        && let Ok(status) = admin::fetch_status(address).await
        && status.data_dir == config.data_dir
    {
        held = status.listeners;
    }
    let running = Running::find_meshctl("proxy", file);
    let has_capability = id(&["-un"]).as_deref() == Some(USER);
    config.listeners().try_for_each(|(key, at)| {
        let is_own = held.iter().any(|held| listen::overlap(*held, at)) || running.holds_tcp(at);
        listen::check(key, at, is_own, has_capability)
    })
}
