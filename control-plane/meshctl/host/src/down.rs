//! `meshctl down`: stops a host's services, and with `--wipe` deletes its keys and data.
//!
//! It needs neither `host.toml` nor the mesh, so it also clears what an interrupted run or a purge has left.

use std::fs;
use std::io::{self, ErrorKind, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use mesh_host::service::{DROP_IN, STATE_DIR};
use meshctl_client::table::{Printer, note};
use meshctl_client::text::confirm;
use serde_json::json;

use crate::config::{DailyBackup, Host, Layout, Role, Settings};
use crate::recovery::contents::list;
use crate::recovery::{self, key};
use crate::up::storage::DeskConfig;
use crate::up::{self, backups, database, hairpin, pair, systemd};

#[derive(Args)]
#[command(
    after_help = "Calls move to the other hosts, and end if there are none. `meshctl up` starts the host again.
To stop `meshctl up --dir`, press Ctrl-C. See `meshctl docs packages#uninstall`."
)]
pub struct Down {
    /// Also delete this host's configuration, keys, data and the backups in its default directory, for good
    #[arg(long)]
    wipe: bool,
    /// Do not ask for confirmation
    #[arg(short, long, requires = "wipe")]
    yes: bool,
}

pub fn run(args: &Down, printer: &Printer) -> Result<()> {
    let layout = Layout::default();
    ensure!(rustix::process::geteuid().is_root(), "this needs root: use sudo");
    ensure!(
        Path::new("/run/systemd/system").is_dir(),
        "systemd is not running. To stop `meshctl up --dir`, press Ctrl-C; its data is in that directory"
    );
    let _lock = up::lock(&layout)?;
    // A damaged file costs only the advice.
    let settings = Settings::load(&layout).ok().flatten();
    let host = settings.map(|settings| Host { layout: layout.clone(), settings });
    let mut remains = host.as_ref().map(list_elsewhere).unwrap_or_default();
    let mut deleted = Vec::new();
    if args.wipe {
        deleted = list(Path::new(&recovery::default_target(&layout)))?;
        deleted.retain(|path| path.to_string_lossy().ends_with(crate::backup::ENDING));
        if !deleted.is_empty() {
            note(&warn_of_backups(&layout, host.as_ref()));
        }
        args.check_wipe(&layout, host.as_ref())?;
    }
    let mut stopped = Vec::new();
    let timers = backups::TRIGGERS.into_iter().chain([backups::SERVICE]).map(str::to_owned);
    // The floating address stays until the POP has left its calls to the partner.
    let last = [pair::UNIT].into_iter().chain(database::services::UNITS).map(str::to_owned);
    for unit in timers.chain(Role::stop_order().map(Role::unit)).chain(last) {
        if systemd::disable(&unit)? {
            printer.hint(&format!("stopped {unit}"));
            stopped.push(unit);
        }
    }
    // After the next start, it would count as that of a notifier that has failed.
    remove(&layout.notifier_status())?;
    hairpin::remove()?;
    if args.wipe {
        wipe(&layout)?;
    }
    let mut kept = Vec::new();
    for dir in data_directories(&layout).chain([layout.root().into()]) {
        kept.extend(has_files(&dir)?.then_some(dir));
    }
    kept.extend(
        list(Path::new(STATE_DIR))?
            .into_iter()
            .filter(|path| data_directories(&layout).all(|own| own != *path)),
    );
    kept.sort();
    remains.splice(0..0, kept.iter().map(|path| path.display().to_string()));
    let text = args.describe(!stopped.is_empty(), &remains, host.as_ref());
    let document = json!({
        "stopped": stopped, "wiped": args.wipe, "remains": remains, "deleted_backups": deleted,
    });
    printer.done(&document, &text)
}

fn warn_of_backups(layout: &Layout, host: Option<&Host>) -> String {
    let only = if host.and_then(chosen_backups).is_some() {
        ""
    } else {
        ", and this host has no other target"
    };
    format!(
        "warning: --wipe also deletes the daily backups in {}{only}",
        recovery::default_target(layout)
    )
}

impl Down {
    fn check_wipe(&self, layout: &Layout, host: Option<&Host>) -> Result<()> {
        if let Some(backup) = host.and_then(chosen_backups) {
            let target = Path::new(&backup.to);
            ensure!(
                !target.exists() || !data_directories(layout).any(|dir| target.starts_with(dir)),
                "--wipe would delete the daily backups in {}: move them away",
                backup.to
            );
        }
        let key = key::private_path(layout);
        ensure!(
            !(key.exists() && recovery::home(layout).exists()),
            "no backup of this host can be restored without {}: move it to a safe place, or delete it",
            key.display()
        );
        if !self.yes {
            ensure!(
                io::stdin().is_terminal(),
                "there is no terminal to confirm --wipe on: add --yes"
            );
            let question = "Delete the configuration, keys, call records, local backups and all other data of this host? \
                 Recordings and desk's data elsewhere then open only with the keys in a backup.";
            ensure!(confirm(question)?, "cancelled: nothing was changed");
        }
        Ok(())
    }

    fn describe(&self, was_running: bool, remains: &[String], host: Option<&Host>) -> String {
        let mut text = match (self.wipe, was_running) {
            (true, _) => "Voxmesh is stopped, and its configuration, keys and data are deleted.",
            (false, true) => "Voxmesh is stopped, and no longer starts at boot.",
            (false, false) => "Voxmesh was not running.",
        }
        .to_owned();
        if !remains.is_empty() {
            text += &format!("\n\nThese remain:\n  {}\n", remains.join("\n  "));
        }
        if !self.wipe && !remains.is_empty() {
            text += "\nTo start it again:\n  meshctl up\nTo delete its keys and data:\n  meshctl down --wipe";
        }
        let has_peers = |host: &&Host| {
            let Settings { endpoints, signers, .. } = &host.settings;
            host.has(Role::Pop) && !(endpoints.is_empty() && signers.is_empty())
        };
        if let Some(Host { settings: Settings { id, .. }, .. }) = host.filter(has_peers) {
            text += &format!(
                "\nIf it will not return, run this on another host:\n  meshctl hosts remove {id}"
            );
        }
        text + "\nTo remove the programs:\n  apt-get purge 'voxmesh*' meshctl"
    }
}

/// Those in the default directory are part of the host's data.
fn chosen_backups(host: &Host) -> Option<&DailyBackup> {
    host.settings.backup.as_ref().filter(|it| it.to != recovery::default_target(&host.layout))
}

/// Names the data that is not in the host's own directories, without URLs that may hold a password.
fn list_elsewhere(host: &Host) -> Vec<String> {
    let backups = chosen_backups(host).map(|backup| format!("the backups in {}", backup.to));
    let mut all = Vec::from_iter(backups);
    if let Ok(desk) = DeskConfig::load(&host.layout) {
        all.extend(desk.has_postgres().then(|| "desk's database in PostgreSQL".to_owned()));
        all.extend(desk.is_replicated().then(|| "desk's database on the other hosts".to_owned()));
        all.extend(desk.has_bucket().then(|| "desk's files in their bucket".to_owned()));
    }
    all
}

fn data_directories(layout: &Layout) -> impl Iterator<Item = PathBuf> {
    let sip = layout.sip_certificate().parent().map(Path::to_owned);
    let roles = Role::with_members().chain([Role::Notifier]);
    let others = [recovery::home(layout), database::HOME.into()];
    roles.map(|role| layout.home(role)).chain(sip).chain(others)
}

fn has_files(dir: &Path) -> Result<bool> {
    Ok(list(dir)?.iter().any(|path| !path.ends_with("lost+found")))
}

/// Empties the directories, which may be mount points, and leaves the operator's own files in /etc/voxmesh.
/// `host.toml` is last, so that a second run still knows what remains.
fn wipe(layout: &Layout) -> Result<()> {
    Role::with_members().try_for_each(|role| layout.check_home(role))?;
    for dir in data_directories(layout) {
        list(&dir)?
            .iter()
            .filter(|path| !path.ends_with("lost+found"))
            .try_for_each(|path| remove(path))?;
    }
    let _is_mounted = fs::remove_dir(recovery::home(layout));
    let _has_recordings = fs::remove_dir(layout.default_recordings());
    let of_role = |role| [layout.config(role), layout.environment_file(role)];
    let own = [
        DROP_IN.into(),
        database::CONFIG_DIR.into(),
        backups::PATHS_DROP_IN.into(),
        pair::DROP_IN.into(),
        layout.root().join(pair::ENVIRONMENT_FILE),
        recovery::environment_file(layout),
        layout.environment_file(Role::Notifier),
        key::private_path(layout),
        key::public_path(layout),
        layout.operator_config().with_extension("members.json"),
        layout.operator_config(),
        layout.operator_identity().with_extension(mesh_identity::revoked_nodes::EXTENSION),
        layout.operator_identity(),
        layout.ca(None),
        layout.state(),
        layout.settings(),
    ];
    Role::with_members().flat_map(of_role).chain(own).try_for_each(|path| remove(&path))?;
    systemd::reload()
}

/// Never follows a link.
fn remove(path: &Path) -> Result<()> {
    let removed = match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    removed.with_context(|| format!("{} cannot be deleted", path.display()))
}
