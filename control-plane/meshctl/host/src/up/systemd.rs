//! The services as the shipped units.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::services::output;
use crate::config::Role;

pub(crate) fn systemctl(words: &[&str]) -> Result<String> {
    output(Command::new("systemctl").args(words))
}

pub(super) fn property(role: Role, name: &str) -> Result<String> {
    systemctl(&["show", "--value", "--property", name, &role.unit()])
}

pub(super) fn is_active(role: Role) -> Result<bool> {
    let is_booted = Path::new("/run/systemd/system").is_dir();
    Ok(is_booted && ["active", "reloading"].contains(&property(role, "ActiveState")?.as_str()))
}

pub(super) fn enable(role: Role) -> Result<()> {
    let unit = role.unit();
    if property(role, "UnitFileState")? != "enabled" {
        let fix = || format!("{unit}.service cannot be enabled: install the package voxmesh");
        systemctl(&["enable", &unit]).with_context(fix)?;
    }
    Ok(())
}

/// Stops a unit and keeps it from starting at boot. Returns whether it was running or enabled.
pub(crate) fn disable(unit: &str) -> Result<bool> {
    let show = |name| systemctl(&["show", "--value", "--property", name, unit]);
    let is_enabled = show("UnitFileState")? == "enabled";
    let is_running = !["", "inactive", "failed"].contains(&show("ActiveState")?.as_str());
    for (verb, is_needed) in [("disable", is_enabled), ("stop", is_running)] {
        if is_needed {
            systemctl(&[verb, unit]).with_context(|| format!("cannot {verb} {unit}"))?;
        }
    }
    Ok(is_enabled || is_running)
}

pub(crate) fn reload() -> Result<()> {
    systemctl(&["daemon-reload"]).map(drop)
}

pub(super) fn stop(role: Role) -> Result<()> {
    systemctl(&["stop", &role.unit()]).map(drop)
}

pub(super) fn restart(role: Role) -> Result<()> {
    // A drop-in gives the control node its user.
    if role == Role::Control {
        reload()?;
    }
    let started = systemctl(&["restart", &role.unit()]).ok();
    started.map(drop).with_context(|| format!("{} did not start{}", role.unit(), log_tail(role)))
}

/// Returns the end of a sentence about a unit that failed.
pub(super) fn log_tail(role: Role) -> String {
    let unit = role.unit();
    let lines =
        output(Command::new("journalctl").args(["--unit", &unit, "--lines=8", "--output=cat"]));
    format!(": see `journalctl -u {unit}`, which ends with:\n{}", lines.unwrap_or_default())
}

/// Returns a command with the user and the capability of a service's unit.
pub(super) fn as_user(role: Role, program: &Path) -> Command {
    let user = role.user();
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={user}"), format!("--regid={user}")]);
    command.args(["--init-groups", "--pdeathsig=KILL"]);
    if role.node().is_some() || role == Role::Proxy {
        command.args(["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"]);
    }
    command.arg(program);
    // The service's user could read root's environment otherwise.
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
}
