//! The directory of a mesh, and its removal after a panic.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::process;

#[derive(Debug)]
pub(super) enum Directory {
    Temporary(TempDir),
    Kept(PathBuf),
}

/// Temporary directories of running meshes.
static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(super) fn forget_directory(path: &Path) {
    DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner).retain(|dir| dir != path);
}

/// Kills every process and removes every temporary directory of every mesh: for the panic hook,
/// because a panic that aborts drops nothing.
pub fn abandon() {
    process::kill_all();
    let Ok(mut directories) = DIRECTORIES.try_lock() else { return };
    for directory in directories.drain(..) {
        let _gone = std::fs::remove_dir_all(directory);
    }
}

impl Directory {
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Temporary(dir) => dir.path(),
            Self::Kept(dir) => dir,
        }
    }
}

pub(super) fn directory(keep: Option<&Path>) -> Result<Directory> {
    match keep {
        Some(dir) => {
            if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
                bail!("{} is not empty: name another directory to keep the run in", dir.display());
            }
            std::fs::create_dir_all(dir)
                .with_context(|| format!("cannot create {}", dir.display()))?;
            let dir = dir.canonicalize().with_context(|| format!("no {}", dir.display()))?;
            Ok(Directory::Kept(dir))
        }
        None => {
            let dir = tempfile::Builder::new().prefix("voxmesh-").tempdir();
            let dir = dir.context("cannot create a temporary directory")?;
            let mut directories = DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner);
            directories.push(dir.path().to_owned());
            Ok(Directory::Temporary(dir))
        }
    }
}
