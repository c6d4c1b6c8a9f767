//! A machine as `make install` leaves it and the shipped units expect it.
//!
//! The configuration is root's, below `/etc`, which a unit cannot write. What a node changes by
//! itself, its data and its certificate, belongs to its user and lies below `/var/lib`.
//!
//! A control node gets its own user from a drop-in that is written when it joins. The unit itself
//! names the POP's user, so an upgrade locks no node out of files that it had.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::identity::Kind;

/// `User=` of the units.
pub const USER: &str = "voxmesh";
/// Where the units look for configurations.
pub const CONFIG_DIR: &str = "/etc/voxmesh";
/// `StateDirectory=` of the units.
pub const STATE_DIR: &str = "/var/lib/voxmesh";

/// `User=` of a control node with [`DROP_IN`].
pub const CONTROL_USER: &str = "voxmesh-control";
/// `StateDirectory=` of such a node.
const CONTROL_DIR: &str = "/var/lib/voxmesh-control";
/// What gives a control node a user of its own.
pub const DROP_IN: &str = "/etc/systemd/system/control-plane.service.d/control-user.conf";
/// The unit of the signer.
pub const SIGNER_UNIT: &str = "control-signer";
/// Its `User=`.
pub const SIGNER_USER: &str = "voxmesh-signer";
/// Its `StateDirectory=`.
pub const SIGNER_DIR: &str = "/var/lib/voxmesh-signer";
/// Where it listens.
pub const SIGNER_SOCKET: &str = "/run/voxmesh-signer/socket";

/// What a machine can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Service {
    Control,
    Pop,
}

impl Service {
    /// The name of its program and of its unit.
    pub const fn program(self) -> &'static str {
        match self {
            Self::Control => "control-plane",
            Self::Pop => "pop-node",
        }
    }

    /// What its certificate calls it.
    pub const fn kind(self) -> Kind {
        match self {
            Self::Control => Kind::Control,
            Self::Pop => Kind::Pop,
        }
    }

    /// Where its identity and data are.
    pub fn home(self) -> PathBuf {
        match self {
            Self::Control => CONTROL_DIR.into(),
            Self::Pop => Path::new(STATE_DIR).join("pop"),
        }
    }

    /// The user of a node that joins now.
    pub const fn user(self) -> &'static str {
        match self {
            Self::Control => CONTROL_USER,
            Self::Pop => USER,
        }
    }

    /// The user that its unit has on this machine, and a home that this user can write.
    fn installed(self) -> (&'static str, PathBuf) {
        if self == Self::Control && !Path::new(DROP_IN).exists() {
            return (USER, Path::new(STATE_DIR).join("control"));
        }
        (self.user(), self.home())
    }

    /// The command that starts it now and at each boot.
    pub fn start_command(self) -> String {
        format!("systemctl enable --now {}", self.program())
    }

    pub fn start(self) -> io::Result<()> {
        start_unit(self.program())
    }
}

/// Starts a unit now and at each boot.
pub fn start_unit(unit: &str) -> io::Result<()> {
    let why = match Command::new("systemctl").args(["enable", "--now", unit]).status() {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!(
        "the files are in place, but `systemctl enable --now {unit}` failed ({why}): \
         see journalctl -u {unit}"
    )))
}

/// The user of a unit.
#[derive(Debug, Clone, Copy)]
pub struct Account {
    uid: u32,
    gid: u32,
}

impl Account {
    /// `None` on a machine without it.
    pub fn find(user: &str) -> Option<Self> {
        let id = |flag| {
            let output = Command::new("id").args([flag, user]).output().ok()?;
            String::from_utf8_lossy(&output.stdout).trim().parse::<u32>().ok()
        };
        Some(Self { uid: id("-u")?, gid: id("-g")? })
    }

    /// Returns the owner of `path`, or of the nearest directory above it that exists.
    pub fn owner(path: &Path) -> Option<Self> {
        let found = path.ancestors().find_map(|dir| dir.metadata().ok())?;
        Some(Self { uid: found.uid(), gid: found.gid() })
    }

    /// Returns a sentence for each existing file that this user cannot read, given with its key in the
    /// configuration. Only root can ask as another user; anybody else gets no answer.
    pub fn unreadable(self, files: &[(&str, PathBuf)]) -> Vec<String> {
        /// Prints the user's name, then each argument that it cannot read.
        const SCRIPT: &str =
            r#"id -un; for file; do test -r "$file" || printf '%s\n' "$file"; done"#;
        if self.uid == 0 {
            return Vec::new();
        }
        // Asking as that user accounts for parent directories, supplementary groups and ACLs.
        let output = Command::new("setpriv")
            .args([format!("--reuid={}", self.uid), format!("--regid={}", self.gid)])
            .args(["--init-groups", "sh", "-c", SCRIPT, "sh"])
            .args(files.iter().map(|(_, path)| path).filter(|path| path.exists()))
            .output();
        let printed = output.map(|output| output.stdout).unwrap_or_default();
        let printed = String::from_utf8_lossy(&printed);
        let Some((user, denied)) = printed.split_once('\n') else { return Vec::new() };
        let denied: BTreeSet<&str> = denied.lines().collect();
        let sentence = |path: &str| {
            let (key, _) = files.iter().find(|(_, file)| file == Path::new(path))?;
            Some(format!(
                "{key} {path} cannot be read by {user}, so the service would fail; \
                 run `chown {user} {path}`, and let {user} enter the directories above it"
            ))
        };
        denied.into_iter().filter_map(sentence).collect()
    }

    /// Makes it the owner of a file or directory.
    pub fn take(self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.uid), Some(self.gid))
    }

    /// Whether the mode of `path` denies it this access: 4 to read, 2 to write.
    fn is_denied(self, path: &Path, access: u32) -> bool {
        fs::metadata(path).is_ok_and(|found| {
            let shift = match (found.uid() == self.uid, found.gid() == self.gid) {
                (true, _) => 6,
                (false, true) => 3,
                (false, false) => 0,
            };
            (found.mode() >> shift) & access == 0
        })
    }
}

/// Each sentence names the commands that mend the fault.
#[derive(Debug, Default)]
pub struct Examined {
    /// The service would not start.
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

/// The paths of a configuration that matter to a unit.
#[derive(Debug, Clone, Copy)]
pub struct Paths<'a> {
    pub config: &'a Path,
    pub cert: &'a Path,
    /// Its key; the same file for a certificate that renews itself.
    pub key: &'a Path,
    pub data_dir: &'a Path,
}

fn is_state(dir: &Path) -> bool {
    dir.starts_with(STATE_DIR) || dir.starts_with(CONTROL_DIR)
}

impl Paths<'_> {
    /// Finds what would go wrong under the shipped unit. `files` are the others that the node reads, each
    /// with its key in the configuration.
    pub fn examine(&self, service: Service, files: &[(&str, PathBuf)]) -> Examined {
        let unit_config = Path::new(CONFIG_DIR).join(format!("{}.toml", service.program()));
        let real = |path: &Path| path.canonicalize().ok();
        let is_units = real(self.config).is_some_and(|config| Some(config) == real(&unit_config));
        // With any other file, the node may be started in another way.
        let account = is_units.then(|| Account::find(service.installed().0)).flatten();
        let mut found = Examined::default();
        let misplaced =
            self.below_etc(service).map(|text| (text, self.data_dir.starts_with("/etc")));
        if let Some((text, is_fatal)) = misplaced.or_else(|| Some((self.not_owned(service)?, true)))
        {
            let is_fatal = is_fatal && account.is_some();
            let list = if is_fatal { &mut found.problems } else { &mut found.notes };
            list.push(text);
        }
        let mut files = files.to_vec();
        files.extend(account.map(|_| ("--config", unit_config)));
        let user = account.or_else(|| Account::owner(self.data_dir));
        // Elsewhere, the owner of the directory is only a guess at the service's user.
        let is_certain = account.is_some() || is_state(self.data_dir);
        let list = if is_certain { &mut found.problems } else { &mut found.notes };
        list.extend(user.map(|user| user.unreadable(&files)).unwrap_or_default());
        found
    }

    /// The directory in which the certificate is replaced, if it renews itself.
    fn renewed_in(&self) -> Option<&Path> {
        self.cert.parent().filter(|_| self.cert == self.key)
    }

    fn below_etc(&self, service: Service) -> Option<String> {
        let unit = service.program();
        let (user, home) = service.installed();
        let mut moves = Vec::new();
        if self.renewed_in().is_some_and(|dir| dir.starts_with("/etc")) {
            let harm = "its certificate cannot be renewed and will expire";
            moves.push((self.cert, home.join(self.cert.file_name()?), harm));
        }
        if self.data_dir.starts_with("/etc") {
            moves.push((self.data_dir, home.join("data"), "it cannot write its data"));
        }
        let mut steps = vec![format!("mkdir -p {}", home.display())];
        for (path, to, _) in &moves {
            let from = path.display();
            let to = to.display();
            steps.extend(path.exists().then(|| format!("mv -T {from} {to}")));
            steps.push(format!("sed -i 's|\"{from}\"|\"{to}\"|' {}", self.config.display()));
        }
        steps.push(format!("chown -R {user}: {}", home.display()));
        let harms: Vec<&str> = moves.iter().map(|(_, _, harm)| *harm).collect();
        (!harms.is_empty()).then(|| {
            format!(
                "this machine joined with --dir below /etc, which is read-only under \
                 {unit}.service, so {}; stop it and run as root: {}",
                harms.join(", and "),
                steps.join(" && ")
            )
        })
    }

    fn not_owned(&self, service: Service) -> Option<String> {
        if !is_state(self.data_dir) {
            return None;
        }
        let (user, _) = service.installed();
        let account = Account::find(user)?;
        let home = self.renewed_in().filter(|dir| is_state(dir));
        let needed =
            [(self.key, 4), (self.data_dir, 2)].into_iter().chain(home.map(|dir| (dir, 2)));
        let denied = needed.filter(|(path, access)| account.is_denied(path, *access));
        let denied: Vec<String> = denied.map(|(path, _)| path.display().to_string()).collect();
        (!denied.is_empty()).then(|| {
            format!(
                "{}.service runs as {user}, who may not use all of this node's files; run as root: \
                 chown -R {user}: {}",
                service.program(),
                denied.join(" ")
            )
        })
    }
}

/// Runs `probe`, and removes the directories that it made on the way to `dir`. Those that a
/// `check` by root left behind would keep the units' user out.
pub fn without_trace<T>(dir: &Path, probe: impl FnOnce() -> T) -> T {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    let outcome = probe();
    for dir in missing {
        // One that could not be made, or that a node has begun to use, is not ours to remove.
        let _ = fs::remove_dir(dir);
    }
    outcome
}

/// Returns the variables of a unit's `EnvironmentFile`.
pub fn parse_environment(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().filter(|line| !line.starts_with(['#', ';']));
    let pairs = lines.filter_map(|line| line.split_once('='));
    pairs
        .filter(|(key, _)| !key.trim().is_empty())
        .map(|(key, value)| (key.trim().into(), value.trim().trim_matches(['"', '\'']).into()))
        .collect()
}
