//! Disk health, shared by the writers, the API that refuses growth, and status reports.
//!
//! Below the low-water mark commands that make the state grow are refused, all else goes on. What
//! waits to be written to the tables counts as written. The last quarter of the mark belongs to
//! the log alone: tables can wait, the log cannot. A reserve file is given up when a write finds
//! no space in spite of that, and made again when there is space.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use proto::id::NodeId;

use super::error::WalError;

const MIB: u64 = 1024 * 1024;
/// Segments and a file of tables fit in.
const RESERVE_BYTES_MAX: u64 = 64 * MIB;
/// A voter reports a low disk twice a second. The report expires, so that a failed voter does not block
/// writes.
const REPORT_TTL: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marks {
    /// Less free space than this is low.
    pub low_bytes: u64,
    pub reserve_bytes: u64,
}

impl Marks {
    /// The low-water mark is `low_bytes`, by default a tenth of the disk and at most 512 MiB.
    pub fn of_disk(total: u64, low_bytes: Option<u64>) -> Self {
        let low_bytes = low_bytes.unwrap_or((total / 10).min(512 * MIB));
        Self { low_bytes, reserve_bytes: (low_bytes / 8).min(RESERVE_BYTES_MAX) }
    }
}

/// All threads share this.
#[derive(Debug)]
pub struct Health {
    dir: PathBuf,
    marks: Marks,
    total: u64,
    free: AtomicU64,
    /// Bytes that wait to be written to the tables.
    unwritten: AtomicU64,
    /// Other voters whose disk is low, and when they reported it.
    low_voters: Mutex<BTreeMap<NodeId, Instant>>,
    low: AtomicBool,
    has_reserve: AtomicBool,
    #[cfg(test)]
    pretended: Mutex<Option<u64>>,
}

impl Health {
    /// Watches the disk that `dir` is on. `low_bytes` is the configured mark.
    pub fn new(dir: &Path, low_bytes: Option<u64>) -> Self {
        let total = space(dir).map_or(u64::MAX, |(total, _)| total);
        Self {
            dir: dir.to_owned(),
            marks: Marks::of_disk(total, low_bytes),
            total,
            free: AtomicU64::new(u64::MAX),
            unwritten: AtomicU64::new(0),
            low_voters: Mutex::default(),
            low: AtomicBool::new(false),
            has_reserve: AtomicBool::new(false),
            #[cfg(test)]
            pretended: Mutex::new(None),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn marks(&self) -> Marks {
        self.marks
    }

    /// Growth is to be refused.
    pub fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }

    /// Returns the free bytes when last looked.
    pub fn free_bytes(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    /// Returns what will be free when the tables have caught up with the log.
    pub fn unclaimed_bytes(&self) -> u64 {
        self.free_bytes().saturating_sub(self.unwritten.load(Ordering::Relaxed))
    }

    /// Records how many bytes are waiting to be written to the tables.
    pub(super) fn note_unwritten(&self, bytes: u64) {
        self.unwritten.store(bytes, Ordering::Relaxed);
    }

    /// Returns the size above which the log is compacted, so that the log alone cannot keep a small disk low.
    pub fn log_bytes_max(&self) -> usize {
        usize::try_from((self.total / 4).max(4 * MIB)).unwrap_or(usize::MAX)
    }

    /// Records whether another voter's disk is low.
    pub fn note_voter(&self, node: NodeId, low: bool) {
        let mut voters = self.low_voters.lock().unwrap_or_else(PoisonError::into_inner);
        voters.retain(|voter, reported| *voter != node && reported.elapsed() < REPORT_TTL);
        if low {
            voters.insert(node, Instant::now());
        }
    }

    /// Returns another voter that runs and whose disk is low.
    pub fn low_voter(&self) -> Option<NodeId> {
        let voters = self.low_voters.lock().unwrap_or_else(PoisonError::into_inner);
        voters.iter().find(|(_, reported)| reported.elapsed() < REPORT_TTL).map(|(voter, _)| *voter)
    }

    /// Returns how many bytes a merge may write: the space above the low-water mark. Small merges continue
    /// below it, or files would pile up while the disk is low.
    pub(super) fn room_to_merge(&self) -> u64 {
        let Some((_, free)) = self.space() else { return u64::MAX };
        let low = self.marks.low_bytes;
        free.saturating_sub(low).max(free.saturating_sub(self.log_share()).min(low / 8))
    }

    /// Checks whether `path` may grow by `needed` bytes without using the space reserved for the log.
    pub(super) fn check_log_share(&self, path: &Path, needed: u64) -> Result<(), WalError> {
        self.check_above(self.log_share(), path, needed)
    }

    fn log_share(&self) -> u64 {
        self.marks.low_bytes / 4
    }

    /// Checks whether `path` may grow by `needed` bytes. Other files must leave the log its reserved space.
    pub fn check_room(&self, path: &Path, needed: u64) -> Result<(), WalError> {
        self.check_above(self.marks.low_bytes, path, needed)
    }

    fn check_above(&self, kept: u64, path: &Path, needed: u64) -> Result<(), WalError> {
        let Some((_, free)) = self.space() else { return Ok(()) };
        let low = self.marks.low_bytes;
        if free >= kept.saturating_add(needed) {
            return Ok(());
        }
        Err(WalError::Low { path: path.to_owned(), needed, free, low })
    }

    fn space(&self) -> Option<(u64, u64)> {
        #[cfg(test)]
        if let Some(free) = *self.pretended.lock().unwrap() {
            return Some((u64::MAX, free));
        }
        space(&self.dir)
    }

    /// Overrides the free space.
    #[cfg(test)]
    pub(crate) fn pretend(&self, free: u64) {
        *self.pretended.lock().unwrap() = Some(free);
    }

    /// Measures the free space, and creates the reserve file if there is room.
    pub fn measure_space(&self) {
        let Some((_, free)) = self.space() else { return };
        self.free.store(free, Ordering::Relaxed);
        let free = self.unclaimed_bytes();
        // Once low, it takes some more to be well again: no flapping at the mark.
        let was = self.is_low();
        let mark = if was { self.marks.low_bytes / 8 * 9 } else { self.marks.low_bytes };
        let low = free < mark;
        if low != was {
            self.low.store(low, Ordering::Relaxed);
            let dir = self.dir.display();
            if low {
                tracing::warn!(%dir, free, "disk space is low: writes that grow the state are refused");
            } else {
                tracing::info!(%dir, free, "disk space is no longer low");
            }
        }
        if !low && free > self.marks.low_bytes + self.marks.reserve_bytes {
            self.make_reserve();
        }
    }

    fn make_reserve(&self) {
        if self.marks.reserve_bytes == 0 || self.has_reserve.load(Ordering::Relaxed) {
            return;
        }
        let path = self.dir.join("reserve");
        let mode = rustix::fs::FallocateFlags::empty();
        let made = File::create(&path)
            .and_then(|file| Ok(rustix::fs::fallocate(&file, mode, 0, self.marks.reserve_bytes)?));
        if let Err(error) = made {
            tracing::warn!(%error, "cannot create the disk reserve file");
            // Part of a reserve is none.
            let _ = fs::remove_file(&path);
            return;
        }
        self.has_reserve.store(true, Ordering::Relaxed);
    }

    /// Frees the reserve, and returns whether there was one.
    pub(super) fn release_reserve(&self) -> bool {
        self.low.store(true, Ordering::Relaxed);
        self.has_reserve.store(false, Ordering::Relaxed);
        let released = fs::remove_file(self.dir.join("reserve")).is_ok();
        if released {
            tracing::error!(dir = %self.dir.display(), "the disk is full: deleted the reserve file to free space");
        }
        released
    }
}

/// Returns the size and free bytes (for this user) of the file system.
fn space(dir: &Path) -> Option<(u64, u64)> {
    let found = rustix::fs::statvfs(dir).ok()?;
    Some((
        found.f_blocks.saturating_mul(found.f_frsize),
        found.f_bavail.saturating_mul(found.f_frsize),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_disks_have_small_marks() {
        let marks = Marks::of_disk(64 * MIB, None);
        assert!(marks.low_bytes < 7 * MIB && marks.reserve_bytes < 2 * MIB, "{marks:?}");
        assert_eq!(Marks::of_disk(1 << 40, None).low_bytes, 512 * MIB);
        assert_eq!(Marks::of_disk(1 << 40, Some(0)).reserve_bytes, 0);
    }

    #[test]
    fn low_space_is_noticed_and_the_reserve_given_up_once() {
        let dir = tempfile::tempdir().unwrap();
        let low = Health::new(dir.path(), Some(u64::MAX / 16));
        low.measure_space();
        assert!(low.is_low() && !dir.path().join("reserve").exists());
        let mut health = Health::new(dir.path(), Some(0));
        health.marks.reserve_bytes = 4096;
        health.measure_space();
        assert!(!health.is_low() && health.free_bytes() > 0);
        assert_eq!(dir.path().join("reserve").metadata().unwrap().len(), 4096);
        assert!(health.release_reserve() && health.is_low());
        assert!(!health.release_reserve());
    }
}
