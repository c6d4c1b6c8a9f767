//! `meshctl backup` and `meshctl restore`: everything that a host of `meshctl up` needs, in one sealed file.
//!
//! The code is synchronous, because tar and the seal are streams of `Read` and `Write`.

mod acl;
mod archive;
pub(crate) mod backup;
mod contents;
mod erasures;
pub(crate) mod key;
mod placement;
pub(crate) mod restore;
pub(crate) mod status;
mod target;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
pub(crate) use erasures::directories as erasure_directories;
use serde::{Deserialize, Serialize};

use crate::host::{Host, Layout};

/// The entries of a backup. The others are below `mesh`, `root`, `home/ROLE` and `other`.
const MANIFEST: &str = "manifest.json";
const DESK_BACKUP: &str = "desk.gz";

#[derive(Serialize, Deserialize)]
struct Manifest {
    version: String,
    taken_at: String,
    host: Host,
    /// The addresses of the control nodes.
    members: Vec<String>,
    other_pops: Vec<String>,
    others: Vec<Other>,
    left_out: Vec<String>,
}

/// A file or directory outside the services' own, which is restored to the same path.
#[derive(Clone, Serialize, Deserialize)]
struct Other {
    path: PathBuf,
    is_for_desk: bool,
    has_acl_for_desk: bool,
}

impl Other {
    fn entry(&self) -> PathBuf {
        Path::new("other").join(self.path.strip_prefix("/").unwrap_or(&self.path))
    }
}

/// The directory for the record of backups and for work in progress.
pub(crate) fn home(layout: &Layout) -> PathBuf {
    layout.dir.as_ref().map_or_else(|| "/var/lib/voxmesh-backup".into(), |dir| dir.join("backup"))
}

/// The file with the credentials of a bucket.
pub(crate) fn environment_file(layout: &Layout) -> PathBuf {
    layout.root().join("backup.env")
}

/// A private directory that is removed with this value.
struct Scratch(PathBuf);

impl Scratch {
    /// Replaces what an interrupted run has left. The caller holds a lock.
    fn new(layout: &Layout, name: &str) -> Result<Self> {
        let path = home(layout).join(name);
        let _missing = std::fs::remove_dir_all(&path);
        mesh_host::durable::create_dir(&path, 0o700)
            .with_context(|| format!("{} cannot be created", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _next_run_removes_it = std::fs::remove_dir_all(&self.0);
    }
}

fn list_left_out(left_out: &[String]) -> String {
    let lines: String = left_out.iter().map(|line| format!("\n  {line}")).collect();
    if lines.is_empty() { lines } else { format!("\nNot in this backup:{lines}") }
}
