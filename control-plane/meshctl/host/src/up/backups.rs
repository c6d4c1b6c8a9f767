//! What `up` does for backups: the recovery key, the schedule, and the start of a restored host.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use meshctl_client::table::note;

use super::systemd::systemctl;
use super::{Run, report, supervisor};
use crate::config::{DailyBackup, Host, Layout, Role, Settings, State};
use crate::recovery;
use crate::recovery::status::Status;

pub(crate) const SERVICE: &str = "voxmesh-backup.service";
pub(crate) const TRIGGERS: [&str; 2] = ["voxmesh-backup.timer", "voxmesh-backup.path"];
pub(crate) const PATHS_DROP_IN: &str = "/etc/systemd/system/voxmesh-backup.path.d/directories.conf";
/// As in the path unit.
const WATCHED: [&str; 4] = [
    "/var/lib/voxmesh-desk/files/erasures",
    "/var/lib/voxmesh-desk/files/journal",
    "/var/lib/voxmesh/pop/data/erasures",
    "/var/lib/voxmesh/recordings",
];
/// As in the timer.
const INTERVAL: Duration = Duration::from_secs(3_600);
/// As in the service.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

const HEADING: &str = "Backups";
const KEEP: u16 = 7;
/// Each backup has all recordings, and these share the disk with them.
const KEEP_ON_HOST: u16 = 3;

#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Flags {
    /// Back up everything to this directory or s3://BUCKET/PREFIX each day, or stop that with `none`; a bucket's
    /// credentials come from the AWS_* variables [default for a new mesh: a directory on this host]
    #[arg(long, value_name = "DIR|URL", help_heading = HEADING)]
    backup_to: Option<String>,
    /// How many of those backups to keep [default: 7, or 3 in the default directory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..), help_heading = HEADING)]
    backup_keep: Option<u16>,
}

impl Flags {
    pub(super) const fn has_target(&self) -> bool {
        self.backup_to.is_some()
    }

    /// Only a new host gets backups that nobody has asked for.
    pub(super) fn apply(
        &self,
        settings: &mut Settings,
        layout: &Layout,
        is_new: bool,
    ) -> Result<()> {
        if let Some(applied) = State::load(layout)?.applied.last() {
            follow_directory(settings, &applied.layout, layout);
        }
        let on_host = recovery::default_target(layout);
        let usual = |to: &str| if to == on_host { KEEP_ON_HOST } else { KEEP };
        let old = settings.backup.take();
        let chosen = old.as_ref().filter(|old| old.keep != usual(&old.to)).map(|old| old.keep);
        let to = self.backup_to.clone().or(old.map(|old| old.to));
        let to = to.or_else(|| is_new.then(|| on_host.clone())).filter(|to| to != "none");
        ensure!(to.is_some() || self.backup_keep.is_none(), "--backup-keep needs --backup-to");
        let Some(to) = to else { return Ok(()) };
        ensure!(
            settings.roles.contains(&Role::Control),
            "--backup-to is for a host with a control node, such as the first"
        );
        let to = meshctl_client::backup::target("--backup-to", &to)?.to_string();
        let keep = self.backup_keep.or(chosen).unwrap_or_else(|| usual(&to));
        settings.backup = Some(DailyBackup { to, keep });
        Ok(())
    }
}

pub(crate) fn on_host(layout: &Layout) -> DailyBackup {
    DailyBackup { to: recovery::default_target(layout), keep: KEEP_ON_HOST }
}

/// Keeps the default target inside a directory that was moved, or restored elsewhere.
pub(crate) fn follow_directory(settings: &mut Settings, old: &Layout, new: &Layout) {
    if let Some(backup) =
        settings.backup.as_mut().filter(|it| it.to == recovery::default_target(old))
    {
        backup.to = recovery::default_target(new);
    }
}

/// Says what happens without `--backup-to`.
pub(super) fn advise(Host { layout, settings }: &Host) -> String {
    let command = "\n  meshctl up --backup-to DIR|s3://BUCKET\n";
    match &settings.backup {
        None => format!("To back up everything each day:{command}"),
        Some(DailyBackup { to, .. }) if *to == recovery::default_target(layout) => format!(
            "Daily backups go to {to}, unless you give --backup-to none.\nA copy on the same disk is not \
             enough, because it is lost with the disk. To keep them on another machine:{command}"
        ),
        Some(_) => String::new(),
    }
}

fn backup_command(layout: &Layout) -> Result<Command> {
    let mut command = supervisor::command(Role::Proxy)?;
    command.arg("backup").stdin(Stdio::null());
    if let Some(dir) = &layout.dir {
        command.arg("--dir").arg(dir);
    }
    Ok(command)
}

/// Returns a drop-in for the directories that the path unit lacks, or nothing. A service can edit its own paths.
fn describe_paths(dirs: impl Iterator<Item = PathBuf>) -> String {
    // An empty value would clear the unit's own list.
    let is_new = |dir: &PathBuf| {
        dir.is_absolute() && !WATCHED.iter().any(|watched| dir == Path::new(watched))
    };
    let dirs = dirs.filter(is_new).map(|dir| dir.display().to_string().replace('%', "%%"));
    let dirs = dirs.filter(|dir| !dir.contains(|it: char| it.is_control() || it == '\\'));
    let lines = String::from_iter(dirs.map(|dir| format!("PathChanged={dir}\n")));
    if lines.is_empty() { lines } else { format!("# Written by `meshctl up`.\n[Path]\n{lines}") }
}

/// Lets a change in a directory of the operator's choice start its copy, instead of the hourly timer.
fn watch_directories(host: &Host) -> Result<()> {
    let path = Path::new(PATHS_DROP_IN);
    let text =
        describe_paths(recovery::erasures::directories(host).into_iter().map(|(_, dir)| dir));
    if mesh_host::text::read(path).unwrap_or_default() == text {
        return Ok(());
    }
    path.parent().map_or(Ok(()), |dir| mesh_host::durable::create_dir(dir, 0o755))?;
    host.layout.write(None, path, &text, 0o644)?;
    super::systemd::reload()?;
    systemctl(&["try-restart", "voxmesh-backup.path"]).map(drop)
}

impl Run<'_> {
    fn has_new_backup_target(&self) -> bool {
        let target = |host: &Host| host.settings.backup.as_ref().map(|backup| backup.to.clone());
        let applied = self.state.applied.first().filter(|_| self.state.is_finished);
        applied.and_then(target) != target(&self.host)
    }

    /// Tests a target that is new or named again, with the environment that the daily backup will have.
    pub(super) fn check_backup_target(&self) -> Result<()> {
        let backup = self.host.settings.backup.as_ref();
        let layout = &self.host.layout;
        let is_due = self.is_backup_target_given || self.has_new_backup_target();
        let backup = backup.filter(|it| is_due && it.to != recovery::default_target(layout));
        let Some(backup) = backup else { return Ok(()) };
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .filter(|(name, _)| name.starts_with("AWS_") && backup.to.starts_with("s3://"));
        let variables: Vec<_> = variables.collect();
        let mut command = backup_command(layout)?;
        if layout.is_system() {
            command.env_clear().envs(variables.clone());
        }
        let result = command.args(["--output=json", "--check", "--to", &backup.to]).output();
        let result = result.context("meshctl cannot be run")?;
        if !result.status.success() {
            let printed = String::from_utf8_lossy(&result.stderr);
            let last = printed.lines().next_back().unwrap_or_default();
            let document: serde_json::Value = serde_json::from_str(last).unwrap_or_default();
            let message = document.pointer("/error/message").and_then(|it| it.as_str());
            bail!("--backup-to: {}", message.unwrap_or(&printed));
        }
        if variables.iter().any(|(name, _)| name == "AWS_ACCESS_KEY_ID") {
            let file = recovery::environment_file(layout);
            let lines = variables.iter().map(|(name, value)| format!("{name}={value}\n"));
            layout.write(None, &file, &String::from_iter(lines), 0o600)?;
            self.printer.hint(&format!("stored the AWS_* variables in {}", file.display()));
        }
        Ok(())
    }

    /// Says what `--backup-to` has arranged.
    pub(super) fn describe_backups(&self) -> Option<String> {
        let Host { layout, settings } = &self.host;
        let on_host = recovery::default_target(layout);
        let is_in_use = settings.backup.as_ref().is_some_and(|it| it.to == on_host);
        if self.is_backup_target_given && !is_in_use && Path::new(&on_host).exists() {
            note(&format!("the earlier backups in {on_host} stay until you delete them"));
        }
        let DailyBackup { to, keep } =
            settings.backup.as_ref().filter(|_| self.is_backup_target_given)?;
        if let Some(risk) = recovery::status::find_risk(layout, settings) {
            note(&format!(
                "warning: {risk}, which is not enough. Mount another machine's directory there, or use s3://"
            ));
        }
        Some(format!(
            "Backups go to {to} after 03:00 each night, and the newest {keep} are kept. The first \
             starts at once, and `meshctl health` shows the age of the last."
        ))
    }

    /// A joined host gets the public key from the first one.
    pub(super) fn write_recovery_key(&self) -> Result<()> {
        let is_first = self.host.has(Role::Signer) && self.host.settings.endpoints.is_empty();
        if is_first || self.host.settings.backup.is_some() {
            recovery::key::ensure(&self.host.layout)?;
        }
        Ok(())
    }

    pub(super) fn schedule_backups(&self) -> Result<()> {
        if !self.host.layout.is_system() {
            return Ok(());
        }
        let is_wanted = self.host.settings.backup.is_some();
        if is_wanted {
            watch_directories(&self.host)?;
        }
        for unit in TRIGGERS {
            let has = |state| systemctl(&[state, unit]).is_ok();
            if [has("is-enabled"), has("is-active")] != [is_wanted; 2] {
                let verb = if is_wanted { "enable" } else { "disable" };
                let fix = || format!("cannot {verb} {unit}: install the package voxmesh");
                systemctl(&[verb, "--now", unit]).with_context(fix)?;
            }
        }
        if is_wanted && (self.has_new_backup_target() || self.has_started) {
            systemctl(&["start", "--no-block", SERVICE])?;
        }
        Ok(())
    }

    /// Brings the certificates and configurations of a backup in line with this machine.
    pub(crate) fn adopt_restored_files(&mut self) -> Result<()> {
        self.state.has_objects = true;
        self.state.is_finished = true;
        self.write_identities()?;
        self.write_configs()
    }

    /// Starts the services where systemd runs them, and returns what the operator does next.
    pub(crate) async fn start_restored(&mut self) -> Result<String> {
        if let Some(dir) = &self.host.layout.dir {
            return Ok(format!("To start it:\n  meshctl up --dir {}", dir.display()));
        }
        self.converge().await?;
        let rules = report::firewall_text(&report::firewall(&self.host));
        Ok(format!("{}.\n\n{}", report::running(&self.host), rules.trim_end()))
    }
}

/// Does the work of the timer and the path unit for `up --dir`. The supervisor reaps these children.
pub(super) async fn keep_schedule(host: Host) -> Infallible {
    let Some(DailyBackup { to, .. }) = &host.settings.backup else {
        return std::future::pending().await;
    };
    let is_over = |pause: Duration| {
        pause > INTERVAL
            || (pause > RETRY_PAUSE && Status::load(&host.layout, to).is_retried_soon())
    };
    let mut last: Option<(Instant, _)> = None;
    loop {
        let changed = recovery::erasures::stamp(&host);
        if last.as_ref().is_none_or(|(at, seen)| is_over(at.elapsed()) || *seen != changed) {
            last = Some((Instant::now(), changed));
            let started = backup_command(&host.layout).and_then(|mut command| {
                Ok(command.arg("--if-due").stdout(std::io::stderr()).spawn()?)
            });
            if let Err(error) = started {
                note(&format!("warning: the backup cannot be started: {error:#}"));
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_host_gets_backups_by_default() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout { dir: Some(dir.path().into()) };
        let on_host = recovery::default_target(&layout);
        let apply = |settings: &mut Settings, to: Option<&str>, is_new| {
            let flags = Flags { backup_to: to.map(Into::into), backup_keep: None };
            flags.apply(settings, &layout, is_new).unwrap();
            settings.backup.clone().map(|it| (it.to, it.keep))
        };
        let settings = &mut Settings::sip_only();
        assert_eq!(apply(settings, None, false), None);
        assert_eq!(apply(settings, Some("none"), true), None);
        assert_eq!(apply(settings, None, true), Some((on_host.clone(), 3)));
        assert_eq!(apply(settings, None, false), Some((on_host, 3)));
        follow_directory(settings, &layout, &Layout::default());
        assert_eq!(settings.backup.as_ref().unwrap().to, "/var/lib/voxmesh-backup/daily");
        follow_directory(settings, &Layout::default(), &layout);
        assert_eq!(apply(settings, Some("/mnt"), false), Some(("/mnt".into(), 7)));
        assert_eq!(apply(settings, Some("none"), false), None);
        assert_eq!(apply(settings, None, false), None);
    }

    #[test]
    fn the_path_unit_gets_only_the_plain_directories_that_it_lacks() {
        let unit = include_str!("../../../../../deploy/voxmesh-backup.path");
        let watched = unit.lines().filter_map(|line| line.strip_prefix("PathChanged="));
        assert_eq!(Vec::from_iter(watched), WATCHED);
        assert_eq!(describe_paths(WATCHED.map(PathBuf::from).into_iter()), "");
        let dirs = ["", "/srv/100%/journal", "/srv/a\nUnit=other.service"].map(PathBuf::from);
        let text = describe_paths(dirs.into_iter());
        assert!(text.ends_with("[Path]\nPathChanged=/srv/100%%/journal\n"), "{text}");
    }
}
