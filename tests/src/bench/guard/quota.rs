//! Holds a process to a share of a core, with a control group of either version.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The kernel gives no shorter turns. With long ones the process would stand still rather than be slow.
const TURN_US: f64 = 1_000.0;

/// The process is free again when this is dropped.
pub(super) struct Quota {
    group: PathBuf,
    pid: String,
}

impl Quota {
    pub(super) fn hold(pid: u32, share: f64) -> Result<Self> {
        let is_v1 = Path::new("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists();
        let root = Path::new(if is_v1 { "/sys/fs/cgroup/cpu" } else { "/sys/fs/cgroup" });
        let quota = Self { group: root.join(format!("voxmesh-bench-{pid}")), pid: pid.to_string() };
        fs::create_dir(&quota.group).context("a control group needs root")?;
        let set = |key: &'static str, value| fs::write(quota.group.join(key), value).context(key);
        let period = (TURN_US / share).round();
        if is_v1 {
            set("cpu.cfs_period_us", period.to_string())?;
            set("cpu.cfs_quota_us", TURN_US.to_string())?;
        } else {
            set("cpu.max", format!("{TURN_US} {period}"))?;
        }
        set("cgroup.procs", quota.pid.clone())?;
        Ok(quota)
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        // The process may have ended.
        let _ = fs::write(self.group.with_file_name("cgroup.procs"), &self.pid);
        let _ = fs::remove_dir(&self.group);
    }
}
