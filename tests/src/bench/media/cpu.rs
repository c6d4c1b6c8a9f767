//! CPU and memory of processes, and who runs where.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

/// The core of the system under test, and the generator's.
pub(in crate::bench) const CORE_TESTED: usize = 0;
pub(in crate::bench) const CORE_GENERATOR: usize = 1;

/// What a process used.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::bench) struct Usage {
    /// Time on a core, all threads, to the nanosecond.
    pub(in crate::bench) cpu: Duration,
    /// The parts of the first two media threads, and of all other threads together.
    pub(in crate::bench) by_thread: [Duration; 3],
    /// Resident now.
    pub(in crate::bench) rss_kib: f64,
}

impl Usage {
    /// CPU since then; memory now.
    pub(in crate::bench) fn since(self, before: &Self) -> Self {
        let by_thread = std::array::from_fn(|n| self.part(n).saturating_sub(before.part(n)));
        Self { cpu: self.cpu.saturating_sub(before.cpu), by_thread, rss_kib: self.rss_kib }
    }

    fn part(&self, thread: usize) -> Duration {
        self.by_thread.get(thread).copied().unwrap_or_default()
    }
}

/// Reads `/proc/PID/task/*/schedstat`: exact, where `stat` counts in 10 ms.
pub(in crate::bench) fn of(pid: u32) -> Result<Usage> {
    let [mut first, mut second, mut others] = [Duration::ZERO; 3];
    let tasks = format!("/proc/{pid}/task");
    for task in std::fs::read_dir(&tasks).with_context(|| format!("no {tasks}"))?.flatten() {
        // A thread that ended meanwhile has no file any more.
        let Ok(text) = std::fs::read_to_string(task.path().join("schedstat")) else { continue };
        let ns = text.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0);
        *match std::fs::read_to_string(task.path().join("comm")).unwrap_or_default().trim() {
            "media0" => &mut first,
            "media1" => &mut second,
            _ => &mut others,
        } += Duration::from_nanos(ns);
    }
    let (cpu, by_thread) = (first + second + others, [first, second, others]);
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let rss = rss.and_then(|rss| rss.trim().trim_end_matches(" kB").parse().ok());
    Ok(Usage { cpu, by_thread, rss_kib: rss.context("no VmRSS")? })
}

/// Returns the CPU time of the calling thread, and that of soft interrupts which no other thread is charged.
/// A kernel without `CONFIG_IRQ_TIME_ACCOUNTING` charges them to the thread that they interrupt.
pub(in crate::bench) fn own_and_softirq() -> Result<Duration> {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let number = |text: &str, at| {
        text.split_whitespace().nth(at).and_then(|it| it.parse().ok()).unwrap_or(0)
    };
    let mut time: Duration = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now()?.into();
    if Path::new("/proc/pressure/irq").exists() {
        return Ok(time + Duration::from_millis(10 * number(&read("/proc/stat".as_ref()), 7)));
    }
    for process in std::fs::read_dir("/proc")?.flatten().map(|entry| entry.path()) {
        if read(&process.join("comm")).starts_with("ksoftirqd/") {
            time += Duration::from_nanos(number(&read(&process.join("schedstat")), 0));
        }
    }
    Ok(time)
}

/// Idle time of all cores since boot, s.
pub(in crate::bench) fn idle_seconds() -> Result<f64> {
    let text = std::fs::read_to_string("/proc/stat")?;
    let first = text.lines().next().context("/proc/stat is empty")?;
    let ticks: f64 =
        first.split_whitespace().nth(4).and_then(|t| t.parse().ok()).context("no idle time")?;
    Ok(ticks / 100.0)
}

/// Pins all threads of a process and gives them real-time priority: other work on the machine then
/// adds only cache noise. Without the right to do so the measurement goes on, noisier.
pub(in crate::bench) fn isolate(pid: u32) {
    let pid = pid.to_string();
    quiet("taskset", &["-a", "-c", "-p", &CORE_TESTED.to_string(), &pid]);
    quiet("chrt", &["-a", "-r", "-p", "5", &pid]);
}

/// The same for the calling thread.
pub(in crate::bench) fn own_thread(core: Option<usize>) {
    let Some(core) = core else { return };
    let tid = nix::unistd::gettid().to_string();
    quiet("taskset", &["-c", "-p", &core.to_string(), &tid]);
    quiet("chrt", &["-r", "-p", "10", &tid]);
}

fn quiet(program: &str, arguments: &[&str]) {
    let _best_effort = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
}
