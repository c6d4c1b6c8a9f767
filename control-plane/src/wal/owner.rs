//! Whose directory it is: the file `owner`, text that a person can read, written once.
//!
//! It is also the lock: two processes on one directory would vote twice.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use proto::id::NodeId;

use super::error::{IoContext as _, WalError, damaged};
use super::files;

/// The layout of the directory that this version reads and writes. Format 1 was one redb file.
pub(super) const FORMAT_NOW: u64 = 2;

const TITLE: &str = "voxmesh control data";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub mesh: String,
    pub node: NodeId,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OwnerFile {
    pub(super) owner: Owner,
    /// An id created with the directory; a wiped directory gets a new one.
    pub(super) incarnation: String,
}

pub(super) fn path(dir: &Path) -> PathBuf {
    dir.join("owner")
}

/// Reads the owner file; `None` if the directory has none.
pub(super) fn read(dir: &Path) -> Result<Option<OwnerFile>, WalError> {
    let file = path(dir);
    let Some(bytes) = files::read(&file)? else {
        let old = dir.join("control.redb");
        if old.exists() {
            return Err(WalError::Format { file: old, format: 1 });
        }
        return Ok(None);
    };
    let unreadable = || damaged(&file, "the owner file");
    let (title, lines) = files::open_lines(&bytes).ok_or_else(unreadable)?;
    let line = |key| files::line(&lines, key).ok_or_else(unreadable);
    let format = line("format")?.parse().map_err(|_| unreadable())?;
    if title != TITLE {
        return Err(unreadable());
    }
    if format != FORMAT_NOW {
        return Err(WalError::Format { file, format });
    }
    let node = NodeId(line("node")?.parse().map_err(|_| unreadable())?);
    let owner = Owner { mesh: line("mesh")?.to_owned(), node };
    Ok(Some(OwnerFile { owner, incarnation: line("incarnation")?.to_owned() }))
}

/// Makes the file of a new directory.
pub(super) fn write(dir: &Path, owner_file: &OwnerFile) -> Result<(), WalError> {
    let lines = [
        ("format", FORMAT_NOW.to_string()),
        ("mesh", owner_file.owner.mesh.clone()),
        ("node", owner_file.owner.node.to_string()),
        ("incarnation", owner_file.incarnation.clone()),
    ];
    files::replace(&path(dir), files::seal_lines(TITLE, &lines).as_bytes())
}

pub(super) fn check(dir: &Path, owner_file: &OwnerFile, owner: &Owner) -> Result<(), WalError> {
    if owner_file.owner == *owner {
        return Ok(());
    }
    let name = |owner: &Owner| format!("node {} of mesh \"{}\"", owner.node, owner.mesh);
    let (stored, configured) = (name(&owner_file.owner), name(owner));
    Err(WalError::Owner { file: path(dir), stored, configured })
}

/// The lock is held as long as the value lives.
pub(super) fn lock(dir: &Path) -> Result<File, WalError> {
    let file = path(dir);
    let handle = File::open(&file).named(&file, "opened")?;
    match handle.try_lock() {
        Ok(()) => Ok(handle),
        Err(TryLockError::WouldBlock) => Err(WalError::InUse { file: dir.to_owned() }),
        Err(TryLockError::Error(error)) => Err(error).named(&file, "locked"),
    }
}
