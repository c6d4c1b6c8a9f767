//! Moves verified files to their places. Nothing that exists is replaced, so a second run only adds the rest.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, lchown};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use mesh_host::durable;

use super::contents::list;

fn not_writable(path: &Path) -> String {
    format!(
        "{} cannot be written: free some space or make it writable, then run the command again",
        path.display()
    )
}

/// Gives missing parents the modes of those of `from`, which may be all that protects a secret.
pub(crate) fn merge_with_parents(from: &Path, to: &Path) -> Result<()> {
    let parents = from.ancestors().zip(to.ancestors()).skip(1);
    let missing = parents.take_while(|(_, to)| from.exists() && to.symlink_metadata().is_err());
    for (from, to) in Vec::from_iter(missing).into_iter().rev() {
        copy(from, &from.metadata()?, to).with_context(|| not_writable(to))?;
    }
    merge(from, to)
}

/// Does nothing if `from` is missing.
pub(crate) fn merge(from: &Path, to: &Path) -> Result<()> {
    let Ok(found) = from.metadata() else { return Ok(()) };
    let failed = || not_writable(to);
    if to.symlink_metadata().is_err() {
        to.parent().map_or(Ok(()), |dir| durable::create_dir(dir, 0o755)).with_context(failed)?;
        match fs::rename(from, to) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                copy(from, &found, to).with_context(failed)?;
            }
            moved => return moved.and_then(|()| durable::sync_name(to)).with_context(failed),
        }
    }
    if found.is_dir() {
        // A service could lead root into any directory with a link in its home.
        let user = rustix::process::geteuid().as_raw();
        let is_foreign_link =
            to.symlink_metadata().is_ok_and(|it| it.is_symlink() && ![0, user].contains(&it.uid()));
        ensure!(
            !is_foreign_link,
            "{} is another user's link: remove it, then run the command again",
            to.display()
        );
        // A new disk that is mounted there still belongs to root.
        if to.metadata().is_ok_and(|dir| dir.uid() == 0) && rustix::process::geteuid().is_root() {
            lchown(to, Some(found.uid()), Some(found.gid())).with_context(failed)?;
        }
        for path in list(from)? {
            merge(&path, &to.join(path.strip_prefix(from)?))?;
        }
    }
    Ok(())
}

/// Copies a file, or a directory without its content.
fn copy(from: &Path, found: &Metadata, to: &Path) -> io::Result<()> {
    let new = to.with_added_extension("new");
    let _missing = fs::remove_file(&new).or_else(|_| fs::remove_dir(&new));
    if found.is_dir() {
        fs::create_dir(&new)?;
        fs::set_permissions(&new, found.permissions())?;
    } else {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
        file.set_permissions(found.permissions())?;
        io::copy(&mut File::options().read(true).open(from)?, &mut file)?;
        file.set_modified(found.modified()?)?;
        file.sync_all()?;
    }
    lchown(&new, Some(found.uid()), Some(found.gid()))?;
    fs::rename(&new, to)?;
    durable::sync_name(to)
}
