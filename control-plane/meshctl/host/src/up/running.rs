//! The processes of a host's services, as seen by a command beside them.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use mesh_host::input::Limit;
use rustix::process::{self, Pid, Signal};

use super::systemd;
use crate::config::{Host, Layout, Role};

const RESTART_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, PartialEq)]
pub struct Process(Pid);

impl Process {
    fn file(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.0.as_raw_nonzero()).into()
    }

    /// Returns a path to its program if an installation has replaced that file since it started.
    pub fn replaced_program(self) -> Option<PathBuf> {
        let link = self.file("exe");
        link.read_link().ok()?.as_os_str().as_bytes().ends_with(b" (deleted)").then_some(link)
    }
}

pub fn find(layout: &Layout, role: Role) -> Option<Process> {
    let parse = |text: &str| Pid::from_raw(text.parse::<i32>().ok()?.max(0)).map(Process);
    if layout.is_system() {
        return parse(&systemd::property(role, "MainPID").ok()?);
    }
    let [arguments, _] = role.arguments(layout)?;
    let wanted: Vec<u8> =
        arguments.iter().flat_map(|word| [word.as_bytes(), b"\0"].concat()).collect();
    // A container may have another directory at the same path.
    let inode = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    let dir = inode(layout.root())?;
    let all = std::fs::read_dir("/proc").ok()?.flatten();
    all.filter_map(|entry| parse(entry.file_name().to_str()?)).find(|found| {
        let line = Limit::DOCUMENT.read(&found.file("cmdline")).unwrap_or_default();
        // The supervisor gives each service a group of its own, which its children share.
        line.splitn(2, |byte| *byte == 0).nth(1) == Some(&wanted)
            && process::getpgid(Some(found.0)) == Ok(found.0)
            && inode(&found.file(&format!("root{}", layout.root().display()))) == Some(dir)
    })
}

/// Returns a command that runs `program` as a service's user.
pub(crate) fn command(layout: &Layout, role: Role, program: &Path) -> Result<Command> {
    let mut command = match layout.is_system() {
        true => systemd::as_user(role, program),
        false => super::supervisor::supervised(program)?,
    };
    command.envs(layout.environment(role)?).current_dir("/").stdin(Stdio::null());
    Ok(command)
}

/// Returns once the new process listens.
pub async fn restart(host: &Host, role: Role) -> Result<()> {
    let layout = &host.layout;
    let old = find(layout, role);
    if layout.is_system() {
        systemd::restart(role)?;
    } else {
        let old =
            old.with_context(|| format!("{} is not running: start `meshctl up`", role.unit()))?;
        process::kill_process(old.0, Signal::TERM)?;
    }
    let began = Instant::now();
    while find(layout, role).is_none_or(|new| Some(new) == old) || !host.is_listening(role).await {
        ensure!(
            began.elapsed() < RESTART_TIMEOUT,
            "{} did not come back{}",
            role.unit(),
            if layout.is_system() { systemd::log_tail(role) } else { ": see `meshctl up`".into() }
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    if role == Role::Desk { super::database::await_desk(host) } else { Ok(()) }
}
