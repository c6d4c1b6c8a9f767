//! The resource usage of this process, for the metrics of both programs.

use std::fs;
use std::time::Duration;

/// Linux counts CPU time for programs in hundredths of a second, whatever its own tick is.
const TICK_MS: u64 = 10;

#[derive(Debug)]
pub struct Usage {
    pub cpu: Duration,
    pub resident_bytes: u64,
    pub open_fds: u64,
    pub fds_limit: u64,
}

impl Usage {
    /// Returns `None` where there is no /proc.
    pub fn read() -> Option<Self> {
        let number_after = |file: &str, name: &str| -> Option<u64> {
            fs::read_to_string(file)
                .ok()?
                .split_once(name)?
                .1
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        };
        // From Linux 6.2 on, the size is the count, which spares listing thousands of sockets.
        let open_fds = match fs::metadata("/proc/self/fd").ok()?.len() {
            0 => fs::read_dir("/proc/self/fd").ok()?.count() as u64,
            count => count,
        };
        Some(Self {
            cpu: parse_stat(&fs::read_to_string("/proc/self/stat").ok()?)?.1,
            resident_bytes: number_after("/proc/self/status", "VmRSS:")? * 1024,
            open_fds,
            fds_limit: number_after("/proc/self/limits", "Max open files")?,
        })
    }
}

/// Returns the name and the CPU time of each thread.
pub fn threads() -> Vec<(String, Duration)> {
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    tasks
        .filter_map(|task| parse_stat(&fs::read_to_string(task.path().join("stat")).ok()?))
        .collect()
}

fn parse_stat(text: &str) -> Option<(String, Duration)> {
    let (name, fields) = text.split_once('(')?.1.rsplit_once(") ")?;
    let mut ticks = fields.split(' ').skip(11).map(|field| field.parse::<u64>().ok());
    let user = ticks.next()??;
    let system = ticks.next()??;
    Some((name.to_owned(), Duration::from_millis((user + system) * TICK_MS)))
}
