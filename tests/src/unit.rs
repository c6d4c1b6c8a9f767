//! Runs a program as a shipped unit file says, on a [`Host`] and without systemd, which need not be
//! process 1 where tests run.
//!
//! User, capabilities, umask, limits and the view of the file system are applied. A directive that
//! is neither applied nor listed in [`NOT_APPLIED`] is an error, so a new restriction is noticed.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use chaos::lab::{Mesh, Node};
use chaos::process::{Process, ProcessSpec};
use rustix::process::{Resource, getrlimit};

use crate::host::Host;

/// What a test does itself (stop, reload, restart), filters of system calls and networks, and protection of
/// what the user may not write anyway.
pub const NOT_APPLIED: &str = "ExecReload KillMode KillSignal OOMPolicy \
    TimeoutStopSec Restart RestartSec PrivateNetwork \
    SystemCallFilter RestrictAddressFamilies RestrictNamespaces RestrictRealtime LockPersonality \
    MemoryDenyWriteExecute PrivateDevices PrivateMounts ProtectKernelTunables ProtectKernelModules \
    ProtectControlGroups ProtectClock ProtectKernelLogs ProtectHostname RestrictSUIDSGID \
    SystemCallArchitectures ProtectProc Type TimeoutStartSec WatchdogSec WatchdogSignal";

/// `ProtectSystem=strict`: every mount becomes read-only, but for the kernel's and `$writable`.
const READ_ONLY: &str = r#"
for path in $writable; do mount --rbind $path $path; done
for mount in $(findmnt -rno TARGET | sort -u); do
  for path in /dev /proc /sys $writable; do case $mount/ in $path/*) continue 2;; esac; done
  if mountpoint -q $mount; then mount -o remount,bind,ro $mount; fi
done"#;

/// A unit file of `deploy/`.
#[derive(Debug, Clone)]
pub struct Unit {
    name: String,
    /// Section, key and value, in the order of the file.
    lines: Vec<(String, String, String)>,
    environment: String,
}

/// The variables with which faketime puts a program's calendar ahead. Its command is not used,
/// because it would stay as the program's parent and take the signals.
pub fn days_later(days: u32) -> String {
    format!(
        "LD_PRELOAD='/usr/$LIB/faketime/libfaketimeMT.so.1' FAKETIME=+{days}d \
         FAKETIME_DONT_FAKE_MONOTONIC=1"
    )
}

impl Unit {
    /// Reads `deploy/NAME.service`.
    pub fn shipped(name: &str) -> Result<Self> {
        let path = crate::root().join(format!("deploy/{name}.service"));
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let empty = Self { name: name.to_owned(), lines: Vec::new(), environment: String::new() };
        Ok(empty.amended(&text))
    }

    /// With the directives of a further file. Lists add up, until an empty value resets them.
    fn amended(mut self, text: &str) -> Self {
        let mut section = "";
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let Some((key, value)) = line.split_once('=') else {
                section = line.trim_matches(['[', ']']);
                continue;
            };
            let replaces = value.is_empty() || matches!(key, "User" | "Group");
            self.lines.retain(|old| old.1 != key || !(replaces || old.2.is_empty()));
            self.lines.push((section.into(), key.into(), value.into()));
        }
        self
    }

    /// The value of a directive.
    pub fn value(&self, section: &str, key: &str) -> Result<&str> {
        let line = self.lines.iter().rfind(|line| line.0 == section && line.1 == key);
        Ok(&line.with_context(|| format!("{}.service has no [{section}] {key}", self.name))?.2)
    }

    /// How long after SIGTERM systemd kills.
    pub fn stop_timeout(&self) -> Result<Duration> {
        Ok(Duration::from_secs(self.value("Service", "TimeoutStopSec")?.parse()?))
    }

    /// The same unit, started so many days from now.
    pub fn on_day(self, day: u32) -> Self {
        Self { environment: days_later(day), ..self }
    }

    /// As in the lab: on a shared machine, other tests would make a POP unhealthy.
    pub fn on_shared_machine(mut self) -> Self {
        self.environment += " VOXMESH_SICKNESS=off VOXMESH_SHED=off";
        self
    }

    /// `systemctl start`, on a host that `make install` has run on.
    pub fn start(&self, host: &Host) -> Result<Process> {
        Process::start(self.recipe(host)?)
    }

    /// Installs a node of the lab on a host of its own, where it runs under this unit from now on.
    /// Its addresses, log and data stay where the mesh looks for them. Keep the host.
    pub fn adopt(&self, mesh: &mut Mesh, node: &Node) -> Result<Host> {
        let host = Host::beside()?;
        host.run("make install")?;
        let was_running = mesh.is_running(node);
        mesh.kill(node)?;
        let config = std::fs::read_to_string(mesh.config(node))?;
        let data = config.lines().find_map(|line| line.strip_prefix("data_dir = "));
        let data = data.context("the lab's configuration has no data_dir")?;
        let pki = mesh.dir().join("pki").display().to_string();
        let moved = config.replace(data, "'/var/lib/voxmesh/data'").replace(&pki, "/etc/voxmesh");
        host.write(&format!("/etc/voxmesh/{}.toml", self.name), &moved)?;
        host.run(&format!(
            "cp '{pki}'/ca.pem '{pki}'/{node}.* /etc/voxmesh
             mkdir -p {data} /var/lib/voxmesh/data
             mount --bind {data} /var/lib/voxmesh/data
             chown -R voxmesh: /etc/voxmesh /var/lib/voxmesh"
        ))?;
        let recipe = mesh.recipe_mut(node)?;
        *recipe = ProcessSpec { log: recipe.log.clone(), ..self.recipe(&host)? };
        if was_running {
            mesh.restart(node)?;
        }
        Ok(host)
    }

    fn recipe(&self, host: &Host) -> Result<ProcessSpec> {
        let drop_ins =
            format!("cat /etc/systemd/system/{}.service.d/* 2>/dev/null || :", self.name);
        let script = self.clone().amended(&host.run(&drop_ins)?).script()?;
        Ok(host.recipe(&self.name, &["unshare", "--mount", "sh", "-ec", &script]))
    }

    /// A shell script that does what systemd would, and then becomes the program.
    fn script(&self) -> Result<String> {
        let user = self.value("Service", "User")?;
        let mut prepare = vec!["cd /".to_owned()];
        let mut mounts = Vec::new();
        let mut privileges = Vec::new();
        let mut commands = Vec::new();
        for (_, key, value) in self.lines.iter().filter(|line| line.0 == "Service") {
            match (key.as_str(), value.as_str()) {
                ("ExecStartPre", _) => commands.push(("", value)),
                ("ExecStart", _) => commands.push(("exec", value)),
                ("User", _) => privileges.push(format!("--reuid={value} --init-groups")),
                ("Group", _) => privileges.push(format!("--regid={value}")),
                ("NoNewPrivileges", "yes") => privileges.push("--no-new-privs".to_owned()),
                ("CapabilityBoundingSet", _) => {
                    privileges.push(format!("--bounding-set={}", capabilities(value)));
                }
                ("AmbientCapabilities", _) => {
                    let set = capabilities(value);
                    privileges.push(format!("--inh-caps={set} --ambient-caps={set}"));
                }
                ("UMask", _) => prepare.push(format!("umask {value}")),
                ("LimitNOFILE", _) => {
                    // Like systemd in a container, take the closest that is allowed.
                    let allowed = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
                    prepare.push(format!("ulimit -n {}", allowed.min(value.parse()?)));
                }
                // systemd looks at the owner of the top directory only.
                ("StateDirectory", _) => prepare.push(format!(
                    "state=/var/lib/{value}; mkdir -p $state; writable=\"$writable $state\"
                     [ $(stat -c %U $state) = {user} ] || chown -R {user}: $state"
                )),
                ("StateDirectoryMode", _) => prepare.push(format!("chmod {value} $state")),
                ("RuntimeDirectory", _) => prepare.push(format!(
                    "install -d -o {user} /run/{value}; writable=\"$writable /run/{value}\""
                )),
                ("EnvironmentFile", path) => prepare.push(format!(
                    "file={path}; set -a; [ ! -f ${{file#-}} ] || . ${{file#-}}; set +a"
                )),
                ("LimitCORE", _) => prepare.push(format!("ulimit -c {value}")),
                // The dash makes it optional, and a host has no such directory of its own.
                ("ReadWritePaths", path) if path.starts_with("-/mnt/") => {}
                ("ReadWritePaths", path) if path.starts_with("-/var/lib/") => {
                    let path = path.trim_start_matches('-');
                    prepare.push(format!("[ ! -d {path} ] || writable=\"$writable {path}\""));
                }
                ("ProtectSystem", "strict") => mounts.insert(0, READ_ONLY),
                ("ProtectHome", "yes") => {
                    mounts.push("for d in /home /root; do mount -t tmpfs -o ro,mode=0 x $d; done");
                }
                ("PrivateTmp", "yes") => {
                    mounts.push("for d in /tmp /var/tmp; do mount -t tmpfs x $d; done");
                }
                _ if NOT_APPLIED.split(' ').any(|known| known == key) => {}
                _ => bail!("{}.service has {key}={value}: teach it to {}", self.name, file!()),
            }
        }
        let confined = format!("setpriv {} env {}", privileges.join(" "), self.environment);
        prepare.extend(mounts.into_iter().map(str::to_owned));
        prepare.extend(commands.iter().map(|(exec, line)| format!("{exec} {confined} {line}")));
        Ok(prepare.join("\n"))
    }
}

/// `CAP_A CAP_B` as setpriv writes it.
fn capabilities(list: &str) -> String {
    let names = list.split_whitespace().map(|name| name.replace("CAP_", ",+").to_lowercase());
    format!("-all{}", names.collect::<String>())
}
