//! Reasons why the disk cannot be used, worded for the operator.

use std::io;
use std::path::{Path, PathBuf};

use control_core::replica::RestoreError;

use super::owner::FORMAT_NOW;

#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// What must never be lost cannot be read, and no other node has it.
    #[error(
        "{file}: {what} is damaged: this node must not vote again with it; move node.data_dir aside and replace the node, or restore the directory from a copy made while it was stopped"
    )]
    Damaged { file: PathBuf, what: String },
    /// The file was written by another version.
    #[error(
        "{file} has format {format}, this version reads {FORMAT_NOW}: run the version that wrote it"
    )]
    Format { file: PathBuf, format: u64 },
    /// Another process has it open.
    #[error(
        "{file} is in use: stop the other control-plane process, or give this node its own node.data_dir"
    )]
    InUse { file: PathBuf },
    /// The file belongs to someone else.
    #[error(
        "{file} belongs to {stored}, but the configuration says {configured}: correct node.data_dir, node.id or node.mesh"
    )]
    Owner { file: PathBuf, stored: String, configured: String },
    /// There is data, but no owner file.
    #[error(
        "{dir} holds {what}, but the file \"owner\", which identifies the node, is missing; nothing was changed: restore the file from a copy of the directory, or set node.data_dir to an empty directory and replace the node"
    )]
    Unowned { dir: PathBuf, what: String },
    /// The data is not for this version or this node; nothing was changed.
    #[error("{dir}: {why}; nothing was changed")]
    Unfit { dir: PathBuf, why: RestoreError },
    /// The disk is full, the reserve file is used up.
    #[error(
        "{file}: the disk is full and the reserve file is used up: free space, then start the node again"
    )]
    Full { file: PathBuf },
    /// There would be too little space left.
    #[error(
        "{path} needs {needed} bytes, the disk has {free} bytes free and the low-water mark is {low} bytes: free some space; the write is retried automatically"
    )]
    Low {
        path: PathBuf,
        needed: u64,
        free: u64,
        /// `storage.low_water`.
        low: u64,
    },
    #[error("{file} cannot be {action} ({source}): check the disk")]
    Io {
        file: PathBuf,
        /// The message needs a participle here, such as "written" or "synced".
        action: &'static str,
        source: io::Error,
    },
}

/// Adds the file and the action to an I/O error.
pub(crate) trait IoContext<T> {
    fn named(self, file: &Path, action: &'static str) -> Result<T, WalError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn named(self, file: &Path, action: &'static str) -> Result<T, WalError> {
        self.map_err(|source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                WalError::Full { file: file.to_owned() }
            }
            _ => WalError::Io { file: file.to_owned(), action, source },
        })
    }
}

pub(crate) fn damaged(file: &Path, what: impl Into<String>) -> WalError {
    WalError::Damaged { file: file.to_owned(), what: what.into() }
}
