//! Commands that root runs for the service's user, who is the owner of the configuration's directory.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use desk_platform::replication::settings::SHARED_ENVIRONMENT;
use mesh_host::service::{CONFIG_DIR, parse_environment};
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// Starts this command again with those of the service's variables that it lacks, such as the database's password.
pub(super) fn take_environment(config: &Path, is_service: bool) {
    let read = |path: PathBuf| parse_environment(&mesh_host::text::read(&path).unwrap_or_default());
    let mut missing = read(config.with_file_name(SHARED_ENVIRONMENT));
    // desk's user can write that file, and root must not get a variable such as LD_PRELOAD from it.
    missing.retain(|(name, _)| name.starts_with("AWS_"));
    if is_service {
        missing.extend(read(Path::new(CONFIG_DIR).join("desk.env")));
    }
    missing.retain(|(name, _)| std::env::var_os(name).is_none());
    if let (false, Ok(program)) = (missing.is_empty(), std::env::current_exe()) {
        let error = Command::new(program).args(std::env::args_os().skip(1)).envs(missing).exec();
        eprintln!("desk: the variables of desk.env cannot be set: {error}");
    }
}

fn directory(config: &Path) -> Result<PathBuf> {
    Ok(std::path::absolute(config)?.parent().map(Path::to_owned).unwrap_or_default())
}

/// Returns the owner's user and group, if this process is root's and the owner is not.
fn find_owner(config: &Path) -> Result<Option<(u32, u32)>> {
    let owner = directory(config)?.metadata()?;
    let is_other = rustix::process::geteuid().is_root() && owner.uid() != 0;
    Ok(is_other.then(|| (owner.uid(), owner.gid())))
}

/// Gives the owner the files that root has made beside the configuration.
pub(super) fn give_to_owner(config: &Path) -> Result<()> {
    give_tree(config, directory(config)?)
}

pub(super) fn give_tree(config: &Path, dir: PathBuf) -> Result<()> {
    let Some((uid, gid)) = find_owner(config)? else { return Ok(()) };
    let mut paths = vec![dir];
    while let Some(path) = paths.pop() {
        let Ok(found) = path.symlink_metadata() else { continue };
        // A hard link could be to a file of the system.
        if found.uid() == 0 && (found.is_dir() || found.nlink() == 1) {
            lchown(&path, Some(uid), Some(gid))?;
        }
        if found.is_dir() {
            paths.extend(path.read_dir()?.flatten().map(|entry| entry.path()));
        }
    }
    Ok(())
}

/// Gives up root for the owner. It changes only this thread, so it must precede all others.
pub(super) fn become_owner(config: &Path) -> Result<()> {
    let Some((uid, gid)) = find_owner(config)? else { return Ok(()) };
    give_to_owner(config)?;
    // A container may have no `id`, and then has no further groups either.
    let listed = Command::new("id").args(["-G", &uid.to_string()]).output();
    let listed = listed.map(|output| output.stdout).unwrap_or_default();
    let listed = String::from_utf8_lossy(&listed);
    let groups = listed.split_whitespace().filter_map(|group| group.parse().ok());
    let groups = Vec::from_iter(groups.map(Gid::from_raw));
    let (user, group) = (Uid::from_raw(uid), Gid::from_raw(gid));
    set_thread_groups(&groups)
        .and_then(|()| set_thread_res_gid(group, group, group))
        .and_then(|()| set_thread_res_uid(user, user, user))
        .with_context(|| format!("cannot become user {uid}: run the command as that user"))
}
