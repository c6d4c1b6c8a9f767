//! What processes use beyond their idle share. It is read from the kernel, because asking a POP costs it CPU.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::time::sleep;

use crate::bench::edge::cpu_time;

const IDLE_WINDOW: Duration = Duration::from_secs(3);
/// A POP writes its view a second after a change.
const SAVE_DELAY: Duration = Duration::from_millis(1_250);
const QUIET_WINDOW: Duration = Duration::from_millis(250);
/// A process that takes less of a core has finished its work.
const QUIET_SHARE: f64 = 0.1;
const QUIET_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) cpu_ms: f64,
    /// The peak of resident memory, less what was resident at the start.
    pub(crate) memory_mib: f64,
}

pub(crate) struct Meter {
    pids: Vec<u32>,
    idle_share: f64,
    began: Instant,
    cpu: Duration,
    resident_mib: f64,
}

impl Meter {
    pub(crate) fn start(pids: &[u32], idle_share: f64) -> Result<Self> {
        for pid in pids {
            // This resets the peak (proc_pid_clear_refs(5)).
            std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
        }
        let resident_mib = memory_mib(pids, "VmRSS:")?;
        Ok(Self { cpu: cpu_time(pids)?, resident_mib, ..Self::from_launch(pids, idle_share) })
    }

    /// Counts everything that processes have used which were started just now.
    pub(super) fn from_launch(pids: &[u32], idle_share: f64) -> Self {
        let began = Instant::now();
        Self { pids: pids.into(), idle_share, began, cpu: Duration::ZERO, resident_mib: 0.0 }
    }

    pub(crate) fn read(&self) -> Result<Cost> {
        let cpu = (cpu_time(&self.pids)? - self.cpu).as_secs_f64();
        let idle = self.idle_share * self.began.elapsed().as_secs_f64();
        let memory_mib = peak_mib(&self.pids)? - self.resident_mib;
        Ok(Cost { cpu_ms: (cpu - idle) * 1e3, memory_mib })
    }
}

/// Returns the share of a core that processes take which have no load.
pub(super) async fn idle_share(pids: &[u32]) -> Result<f64> {
    settle(pids).await?;
    share(pids, IDLE_WINDOW).await
}

/// Waits for the work that follows a change.
pub(super) async fn settle(pids: &[u32]) -> Result<()> {
    sleep(SAVE_DELAY).await;
    let deadline = Instant::now() + QUIET_TIMEOUT;
    while share(pids, QUIET_WINDOW).await? > QUIET_SHARE * pids.len() as f64
        && Instant::now() < deadline
    {}
    Ok(())
}

async fn share(pids: &[u32], window: Duration) -> Result<f64> {
    let began = Instant::now();
    let before = cpu_time(pids)?;
    sleep(window).await;
    Ok((cpu_time(pids)? - before).div_duration_f64(began.elapsed()))
}

/// Applies to the processes that are started next. With huge pages, memory grows in steps of 2 MiB for each
/// thread, which is more than a small load takes.
pub(super) fn allow_huge_pages(is_allowed: bool) -> Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(!is_allowed)?)
}

pub(crate) fn peak_mib(pids: &[u32]) -> Result<f64> {
    memory_mib(pids, "VmHWM:")
}

/// Counts writes to files and to TCP connections.
pub(super) fn written_bytes(pid: u32) -> Result<f64> {
    read_field(pid, "io", "wchar:")
}

fn memory_mib(pids: &[u32], key: &str) -> Result<f64> {
    pids.iter().map(|pid| Ok(read_field(*pid, "status", key)? / 1_024.0)).sum()
}

fn read_field(pid: u32, file: &str, key: &str) -> Result<f64> {
    let path = format!("/proc/{pid}/{file}");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
    Ok(value.with_context(|| format!("no {key} in {path}"))?.parse()?)
}
