//! Limits the CPU time of this process and all its descendants, with a control group of either version.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use mesh_host::input::Limit;

const ROOT: &str = "/sys/fs/cgroup";
/// With the kernel's default of 100 ms, the processes would stand still rather than be slow.
const PERIOD_US: f64 = 10_000.0;
/// The kernel accepts no smaller quota.
const QUOTA_MIN_US: f64 = 1_000.0;
const REQUIREMENT: &str = "a CPU limit needs a control group with the cpu controller: run this as \
    root, or with `systemd-run --user --scope -p CPUWeight=100` before it";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// Holds the processes that start after it, until it is dropped.
#[derive(Debug)]
pub struct CpuLimit {
    version: Version,
    group: PathBuf,
    previous: PathBuf,
    cores: f64,
}

/// Finds the hierarchy with the cpu controller in `/proc/self/cgroup`, and this process's group in it.
fn parse_membership(text: &str) -> Option<(Version, &str)> {
    let groups = text.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let find = |name| groups.clone().find(|(names, _)| names.split(',').any(|it| it == name));
    let v1 = find("cpu").map(|(_, path)| (Version::V1, path));
    v1.or_else(|| find("").map(|(_, path)| (Version::V2, path)))
}

impl CpuLimit {
    /// Moves this process into a new group, which has no limit before [`Self::begin`].
    ///
    /// `percent` is of all the cores that it may use now. The group has a high weight, so that other work on the
    /// machine takes no more away.
    pub fn prepare(percent: f64) -> Result<Self> {
        let cores = std::thread::available_parallelism()?.get() as f64 * percent / 100.0;
        let membership = Limit::DOCUMENT.read_to_string(Path::new("/proc/self/cgroup"))?;
        let (version, path) = parse_membership(&membership).context(REQUIREMENT)?;
        let (root, weight, value) = match version {
            Version::V1 => (Path::new(ROOT).join("cpu"), "cpu.shares", "102400"),
            Version::V2 => (PathBuf::from(ROOT), "cpu.weight", "10000"),
        };
        let previous = root.join(path);
        // In version 2, a group that has processes passes no controller on to its children.
        let enter = |parent: &Path| {
            let group = parent.join(format!("voxmesh-drill-{}", std::process::id()));
            fs::create_dir(&group).ok()?;
            let limit = Self { version, group, previous: previous.clone(), cores };
            limit.set(weight, value).ok()?;
            limit.set("cgroup.procs", "0").ok().map(|()| limit)
        };
        let mut parents = previous.ancestors().take_while(|parent| parent.starts_with(&root));
        parents.find_map(enter).context(REQUIREMENT)
    }

    /// `exempt` has the names of programs whose running processes leave the group.
    pub fn begin(&self, exempt: &[&str]) -> Result<()> {
        self.release(|pid| {
            let program = fs::read_link(format!("/proc/{pid}/exe"));
            program.is_ok_and(|path| exempt.iter().any(|name| path.ends_with(name)))
        });
        let period = PERIOD_US.max(QUOTA_MIN_US / self.cores).ceil();
        let quota = (period * self.cores).ceil();
        match self.version {
            Version::V1 => {
                self.set("cpu.cfs_period_us", &period.to_string())?;
                self.set("cpu.cfs_quota_us", &quota.to_string())
            }
            Version::V2 => self.set("cpu.max", &format!("{quota} {period}")),
        }
    }

    /// Returns the share of the periods so far in which the processes used up their time, in percent.
    pub fn throttled_percent(&self) -> Option<f64> {
        let stat = Limit::DOCUMENT.read_to_string(&self.group.join("cpu.stat")).ok()?;
        let read = |key| stat.lines().find_map(|it| it.strip_prefix(key)?.parse::<f64>().ok());
        Some((100.0 * read("nr_throttled ")? / read("nr_periods ")?).round())
    }

    fn release(&self, is_chosen: impl Fn(&str) -> bool) {
        let members = Limit::DOCUMENT.read_to_string(&self.group.join("cgroup.procs"));
        for pid in members.unwrap_or_default().lines().filter(|pid| is_chosen(pid)) {
            let _gone = fs::write(self.previous.join("cgroup.procs"), pid);
        }
    }

    fn set(&self, key: &str, value: &str) -> Result<()> {
        let file = self.group.join(key);
        fs::write(&file, value).with_context(|| format!("cannot write {}", file.display()))
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        // A child that is still ending would keep the group from being removed.
        self.release(|_| true);
        let _in_use = fs::remove_dir(&self.group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hierarchy_with_the_cpu_controller_is_found() {
        let unified = "0::/user.slice/run-r1.scope\n";
        assert_eq!(parse_membership(unified), Some((Version::V2, "user.slice/run-r1.scope")));
        let hybrid = "3:cpuset:/other\n2:cpu,cpuacct:/\n0::/user.slice\n";
        assert_eq!(parse_membership(hybrid), Some((Version::V1, "")));
        assert_eq!(parse_membership("3:cpuset:/\n"), None);
    }
}
