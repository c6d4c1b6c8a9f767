//! What must hold before `up` changes anything.

use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::Run;
use crate::config::{Layout, Listener, Port, Protocol, Role};

/// The databases and logs of a first start fit into this, above the reserve below which a control node
/// refuses writes.
const FIRST_START_BYTES: u64 = 100 << 20;
const RESERVE_BYTES_MAX: u64 = 512 << 20;
/// The application node of a killed run takes this long at most to store its recordings and end.
const PORT_RELEASE_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) fn check_user(layout: &Layout, dry_run: bool) -> Result<()> {
    if layout.is_system() {
        let other = "or use --dir DIR, which needs neither root nor systemd";
        ensure!(rustix::process::geteuid().is_root(), "this needs root: use sudo, {other}");
        let has_systemd = Path::new("/run/systemd/system").is_dir();
        ensure!(has_systemd || dry_run, "systemd is not running: start it, {other}");
    } else if let Ok(found) = layout.root().metadata() {
        let is_own = std::os::unix::fs::MetadataExt::uid(&found) == 0;
        ensure!(
            is_own || !rustix::process::geteuid().is_root() || !layout.settings().exists(),
            "{} belongs to another user, who could not read root's files: run this as that user",
            layout.root().display()
        );
    }
    Ok(())
}

/// Returns a file of an installation that has no `host.toml`.
pub(super) fn find_unmanaged(layout: &Layout) -> Result<Option<PathBuf>> {
    let of_role = |role| [layout.config(role), layout.ca(Some(role))];
    let mut ours =
        Role::ALL.into_iter().flat_map(of_role).chain([layout.ca(None), layout.operator_config()]);
    let found = ours.find(|file| file.exists()).filter(|_| !layout.settings().exists());
    ensure!(
        found.is_none() || !crate::recovery::restore_marker(layout).exists(),
        "a restore was interrupted on this host: run the same `meshctl restore` again"
    );
    Ok(found)
}

/// For the commands that need a `host.toml` or an empty machine.
pub(crate) fn check_managed(layout: &Layout) -> Result<()> {
    let Some(file) = find_unmanaged(layout)? else { return Ok(()) };
    bail!(
        "this host has {} but no host.toml: first run `meshctl up`, which adopts it without a restart",
        file.display()
    )
}

impl Run<'_> {
    pub(crate) async fn check_requirements(&mut self) -> Result<()> {
        self.host.services().try_for_each(|role| Layout::program(role).map(drop))?;
        self.check_certificate_files()?;
        self.check_database().await?;
        if let Some(floating) = &self.host.settings.floating {
            floating.check_host(self.host.settings.address)?;
            floating.program()?;
        }
        if !self.state.is_finished {
            check_space(&self.host.layout.home(Role::Control))?;
        }
        let listeners: Vec<Listener> = self.host.listeners().collect();
        for (index, one) in listeners.iter().enumerate() {
            let is_same = |other: &&Listener| {
                (other.protocol, other.address.port()) == (one.protocol, one.address.port())
            };
            if let Some(other) = listeners.iter().take(index).find(is_same) {
                let [one, other] = [one, other].map(|listener| listener.port.name());
                bail!("{one} and {other} have the same port: change one, as in --port {one}=PORT");
            }
        }
        let may_linger = self.supervisor.is_some() && self.host.layout.settings().exists();
        let deadline =
            Instant::now() + if may_linger { PORT_RELEASE_TIMEOUT } else { Duration::ZERO };
        for role in self.host.services().collect::<Vec<_>>() {
            // A unit that is still starting or stopping holds its ports too.
            let layout = &self.host.layout;
            // With the lock of a directory, its processes are those of a killed run, and will end.
            let may_stay = layout.is_system() || self.is_dry_run;
            let has_process = may_stay && super::running::find(layout, role).is_some();
            let is_running = has_process || self.is_running(role)?;
            for listener in listeners.iter().filter(|listener| listener.role == role) {
                // A running service holds its ports, and its check tests those that the operator has chosen.
                let is_held = match Port::DATABASE.contains(&listener.port) {
                    true => super::database::services::holds(listener.port),
                    false => is_running && self.had(listener) || self.is_partners(listener),
                };
                if !(is_held || self.is_edited(listener)) {
                    wait_until_free(listener, deadline).await?;
                }
            }
        }
        Ok(())
    }

    /// Whether the partner may have this port, or on another host its address.
    fn is_partners(&self, listener: &Listener) -> bool {
        let has_local = || {
            self.state.applied.iter().any(|old| old.settings.partner)
                && super::running::find(&self.host.layout, Role::PARTNER).is_some()
        };
        match listener.port {
            Port::Sip | Port::SipTls | Port::Media if self.host.settings.floating.is_some() => true,
            Port::Sip | Port::SipTls | Port::Media | Port::Websocket => {
                self.had(listener) && has_local()
            }
            _ => false,
        }
    }

    fn had(&self, listener: &Listener) -> bool {
        let Listener { role, port, address, .. } = *listener;
        let is_same =
            |old: &crate::config::Host| old.listen_as(role, port).port() == address.port();
        let is_added = || {
            let update = self.update_of(Some(role)).ok().flatten();
            update.is_some_and(|it| it.changes.iter().any(|change| change.starts_with("admin = ")))
        };
        if port == Port::DeskAdmin && !self.state.has_desk_metrics && is_added() {
            return false;
        }
        self.state.applied.is_empty() || self.state.applied.iter().any(is_same)
    }

    /// Whether the service's file, once updated, names another port than the settings do.
    fn is_edited(&self, listener: &Listener) -> bool {
        if Port::DATABASE.contains(&listener.port) {
            return false;
        }
        let port = listener.address.port().to_string();
        let update = self.update_of(Some(listener.role)).ok().flatten();
        update.is_some_and(|update| {
            !update.text.split(|c: char| !c.is_ascii_digit()).any(|it| it == port)
        })
    }
}

fn check_space(home: &Path) -> Result<()> {
    let dir = home.ancestors().find(|dir| dir.exists()).unwrap_or(home);
    let disk =
        rustix::fs::statvfs(dir).with_context(|| format!("{} cannot be read", dir.display()))?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let reserve = RESERVE_BYTES_MAX.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 10);
    let needed = reserve + FIRST_START_BYTES;
    ensure!(
        free >= needed,
        "the disk of {} has {} MiB free, but Voxmesh needs {} MiB: free some space, then run the \
         command again",
        dir.display(),
        free >> 20,
        needed >> 20
    );
    Ok(())
}

async fn wait_until_free(listener: &Listener, deadline: Instant) -> Result<()> {
    loop {
        let bound = match listener.protocol {
            Protocol::Tcp => meshctl_client::listen::bind(listener.address).map(drop),
            Protocol::Udp => UdpSocket::bind(listener.address).map(drop),
        };
        match bound {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(error) => bail!("{}", explain(listener, &error)),
        }
    }
}

fn explain(listener: &Listener, error: &io::Error) -> String {
    let Listener { port, protocol, address, .. } = listener;
    let number = address.port();
    let protocol = format!("{protocol:?}").to_uppercase();
    let mut other = format!("choose another with --port {}=PORT", port.name());
    if matches!(port, Port::Web | Port::Http) && number < 1024 {
        other = "keep your web server in front with --behind-proxy 127.0.0.1/32".into();
    }
    match error.kind() {
        ErrorKind::AddrInUse => format!(
            "{protocol} port {number} is in use: stop the program that `ss -tulpn 'sport = :{number}'` \
             names, or {other}"
        ),
        ErrorKind::PermissionDenied => {
            format!("{protocol} port {number} needs root: run this without --dir, or {other}")
        }
        _ => format!("{protocol} {address} cannot be used ({error}): check --address, or {other}"),
    }
}
