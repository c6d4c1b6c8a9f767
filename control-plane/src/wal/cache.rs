//! Makes sure that what a start reads is on the disk, not only in the page cache.
//!
//! After a failed sync Linux keeps the pages and marks them clean: the next process reads them, and
//! its own sync succeeds without writing them. After a kill between write and sync they are merely
//! not written yet. Either way a node would acknowledge entries that its disk lacks. How the last
//! process ended cannot be noted on a disk that fails, so every start does the same.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::Path;

use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

use super::error::{IoContext as _, WalError};
use super::log::{acked_path, log_dir, vote_path};
use super::runs::state_dir;
use super::{files, scan};

/// Pieces that hold only zeros, as the unused part of a segment does, are not copied.
const PIECE_BYTES: usize = 64 * 1024;

/// Rewrites, byte for byte, the files that were being written in place. The others were synced successfully
/// before they were closed or renamed; their directory entries are synced here.
pub(super) fn settle(dir: &Path) -> Result<(), WalError> {
    let log = log_dir(dir);
    let last = if log.exists() { scan::numbers(&log)?.pop() } else { None };
    let last = last.map(|number| scan::segment_path(&log, number));
    let in_place = [vote_path(dir), acked_path(dir)].into_iter().chain(last);
    for path in in_place.filter(|path| path.exists()) {
        let beside = path.with_extension("new");
        let rewritten = rewrite(&path, &beside).named(&path, "written anew");
        // It is there only after a failure.
        let _ = fs::remove_file(&beside);
        match rewritten {
            Err(WalError::Full { .. }) => evict(&path).named(&path, "synced")?,
            other => other?,
        }
    }
    for part in [log, state_dir(dir), dir.to_owned()].iter().filter(|part| part.exists()) {
        files::sync_dir(part).named(part, "synced")?;
    }
    Ok(())
}

/// Writes into another file: after a failure the file system may be wrong about the blocks of this one.
fn rewrite(path: &Path, beside: &Path) -> io::Result<()> {
    let bytes = fs::read(path)?;
    let old = path.metadata()?;
    let file = File::create(beside)?;
    file.set_permissions(old.permissions())?;
    // Only root may, and a start as root must not lock the service's user out.
    let _ = fchown(&file, Some(old.uid()), Some(old.gid()));
    file.set_len(old.len())?;
    if !bytes.is_empty() {
        match fallocate(&file, FallocateFlags::empty(), 0, old.len()) {
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let zeros = vec![0; PIECE_BYTES];
    for (at, piece) in (0u64..).step_by(PIECE_BYTES).zip(bytes.chunks(PIECE_BYTES)) {
        if !zeros.starts_with(piece) {
            file.write_all_at(piece, at)?;
        }
    }
    file.sync_all()?;
    fs::rename(beside, path)
}

/// Without room for a copy, the next read has to ask the disk. This is second best: ext4 may refuse
/// to read blocks whose write failed until it is mounted again.
fn evict(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    file.sync_all()?;
    Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
}
