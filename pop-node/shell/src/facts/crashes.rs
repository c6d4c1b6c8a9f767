//! Detects at a start that the previous process did not shut down.
//!
//! A file in the data directory has the Unix times of the last such starts, one per line, and the line
//! `running` while a process runs.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use mesh_host::diagnosis::facts::EventCount;

use crate::clock::unix_ms;

const FILE: &str = "crashes";
const RUNNING: &str = "running";
const CRASHES_MAX: usize = 1_000;

static CRASHES: OnceLock<Vec<u64>> = OnceLock::new();

/// Records an orderly shutdown when dropped.
pub struct RunMarker {
    path: PathBuf,
    crashes: Vec<u64>,
}

impl RunMarker {
    /// The node's ports must be bound first, so that a second process is not taken for a restart.
    pub fn set(data_dir: &Path) -> Self {
        let marker = Self::set_at(data_dir, unix_ms() / 1_000);
        CRASHES.get_or_init(|| marker.crashes.clone());
        marker
    }

    fn set_at(data_dir: &Path, unix_s: u64) -> Self {
        let path = data_dir.join(FILE);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let mut crashes: Vec<u64> = text.lines().filter_map(|line| line.parse().ok()).collect();
        if text.lines().any(|line| line == RUNNING) {
            tracing::warn!("the previous process crashed or was killed");
            crashes.push(unix_s);
        }
        crashes.drain(..crashes.len().saturating_sub(CRASHES_MAX));
        let marker = Self { path, crashes };
        marker.write(RUNNING);
        marker
    }

    fn write(&self, state: &str) {
        let times: String = self.crashes.iter().map(|at| format!("{at}\n")).collect();
        let text = format!("{times}{state}\n");
        if let Err(error) = mesh_host::files::write(&self.path, text.as_bytes(), 0o640) {
            tracing::warn!(%error, "cannot write {}", self.path.display());
        }
    }
}

impl Drop for RunMarker {
    fn drop(&mut self) {
        self.write("stopped");
    }
}

pub(crate) fn last_crash_unix_s() -> Option<u64> {
    CRASHES.get()?.last().copied()
}

pub(super) fn report(period: Duration) -> EventCount {
    count(CRASHES.get().map_or(&[], Vec::as_slice), period, unix_ms() / 1_000)
}

fn count(crashes: &[u64], period: Duration, unix_s: u64) -> EventCount {
    // The clock may have been set back since.
    let ages = crashes.iter().map(|at| unix_s.abs_diff(*at)).filter(|age| *age <= period.as_secs());
    EventCount { count: ages.clone().count() as u64, last_seconds_ago: ages.min().unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_start_after_a_crash_counts_and_it_survives_restarts() {
        let dir = tempfile::tempdir().unwrap();
        drop(RunMarker::set_at(dir.path(), 100));
        for unix_s in [200, 300] {
            std::mem::forget(RunMarker::set_at(dir.path(), unix_s));
        }
        drop(RunMarker::set_at(dir.path(), 400));
        let marker = RunMarker::set_at(dir.path(), 500);
        assert_eq!(marker.crashes, [300, 400]);
        let recent = count(&marker.crashes, Duration::from_secs(150), 500);
        assert_eq!((recent.count, recent.last_seconds_ago), (1, 100));
    }
}
