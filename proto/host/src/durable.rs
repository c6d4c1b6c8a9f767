//! Syncs a file's directory entry, which `fsync` of the file alone does not do.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

/// Makes the name of a new or renamed file survive a loss of power.
pub fn sync_name(path: &Path) -> io::Result<()> {
    // The parent of a bare name is "".
    path.parent().map_or(Ok(()), |dir| File::open(dir.join("."))?.sync_all())
}

/// Makes a directory and those above it that are missing, durably. The umask applies to `mode`.
pub fn create_dir(dir: &Path, mode: u32) -> io::Result<()> {
    let missing: Vec<&Path> = dir.ancestors().take_while(|dir| !dir.exists()).collect();
    DirBuilder::new().recursive(true).mode(mode).create(dir)?;
    missing.into_iter().try_for_each(sync_name)
}
