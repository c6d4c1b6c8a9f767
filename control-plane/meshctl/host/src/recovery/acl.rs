//! The POSIX ACL that lets desk play and erase the recordings in a directory. A backup records only that
//! there is one, because user ids differ between machines.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{Dir, FileType, Mode, OFlags, XattrFlags};
use rustix::io::{Errno, Result};

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";
/// The layout and tags of linux/posix_acl_xattr.h and linux/posix_acl.h.
const VERSION: u32 = 2;
const OWNER: u32 = 0x01;
const NAMED_USER: u32 = 0x02;
const GROUP: u32 = 0x04;
const MASK: u32 = 0x10;
const OTHERS: u32 = 0x20;
const NO_ID: u32 = u32::MAX;
/// A service could replace one of its files with a pipe that blocks.
const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// Permissions by tag and id, which is the order that the kernel requires.
type Acl = BTreeMap<(u32, u32), u32>;

fn read(file: &OwnedFd, name: &str) -> Option<Acl> {
    let mut bytes = [0; 4_096];
    let length = rustix::fs::fgetxattr(file, name, &mut bytes[..]).ok()?;
    let (entries, _) = bytes.get(size_of_val(&VERSION)..length)?.as_chunks();
    let entry = |&[tag, _, permissions, _, id @ ..]: &[u8; 8]| {
        ((tag.into(), u32::from_le_bytes(id)), permissions.into())
    };
    Some(entries.iter().map(entry).collect())
}

fn grant(file: &OwnedFd, name: &str, user: u32, granted: u32, mode: u32) -> Result<()> {
    // The mode's group bits were the mask of the ACL in the backup, so the group gets what others have.
    let of_mode = [(OWNER, mode >> 6), (GROUP, mode), (OTHERS, mode)];
    let of_mode = of_mode.map(|(tag, permissions)| ((tag, NO_ID), permissions & 0o7));
    let mut acl = read(file, name).unwrap_or_else(|| of_mode.into());
    for key in [(NAMED_USER, user), (MASK, NO_ID)] {
        *acl.entry(key).or_default() |= granted;
    }
    let entries =
        acl.into_iter().flat_map(|((tag, id), permissions)| [tag | permissions << 16, id]);
    let bytes = Vec::from_iter([VERSION].into_iter().chain(entries).flat_map(u32::to_le_bytes));
    rustix::fs::fsetxattr(file, name, &bytes, XattrFlags::empty())
}

/// Whether the directory's default ACL gives this user all rights.
pub(super) fn is_shared_with(dir: &Path, user: u32) -> bool {
    let acl = rustix::fs::open(dir, READ, Mode::empty()).ok().and_then(|dir| read(&dir, DEFAULT));
    acl.is_some_and(|acl| acl.get(&(NAMED_USER, user)) == Some(&0o7))
}

/// Like `setfacl -Rm u:USER:rwX,d:u:USER:rwX DIR`.
pub(crate) fn share(dir: &Path, user: u32) -> Result<()> {
    share_tree(&rustix::fs::open(dir, READ, Mode::empty())?, user)
}

/// Like [`share`], for a directory whose parent a service can write.
pub(crate) fn share_without_link(dir: &Path, user: u32) -> Result<()> {
    share_tree(&rustix::fs::open(dir, READ | OFlags::NOFOLLOW, Mode::empty())?, user)
}

fn share_tree(file: &OwnedFd, user: u32) -> Result<()> {
    let mode = rustix::fs::fstat(file)?.st_mode;
    let is_dir = FileType::from_raw_mode(mode).is_dir();
    grant(file, ACCESS, user, if is_dir { 0o7 } else { 0o6 }, mode)?;
    if is_dir {
        grant(file, DEFAULT, user, 0o7, mode)?;
        for child in Dir::read_from(file)? {
            if let Some(child) = open_child(file, child?.file_name())? {
                share_tree(&child, user)?;
            }
        }
    }
    Ok(())
}

/// Follows no link, with which a service could lead root to any file.
fn open_child(dir: impl AsFd, name: &CStr) -> Result<Option<OwnedFd>> {
    if [c".", c".."].contains(&name) {
        return Ok(None);
    }
    match rustix::fs::openat(dir, name, READ | OFlags::NOFOLLOW, Mode::empty()) {
        Err(Errno::LOOP | Errno::NOENT | Errno::NXIO) => Ok(None),
        child => child.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn old_and_new_folders_are_shared_but_not_the_targets_of_links() {
        let dir = tempfile::tempdir().unwrap();
        let [store, outside] = ["store", "outside"].map(|name| dir.path().join(name));
        fs::create_dir_all(store.join("old")).unwrap();
        fs::create_dir(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, store.join("link")).unwrap();
        let user = rustix::process::geteuid().as_raw();

        share(&store, user + 2).unwrap();
        share(&store, user).unwrap();

        fs::create_dir(store.join("old/new")).unwrap();
        assert!([user, user + 2].iter().all(|it| is_shared_with(&store.join("old/new"), *it)));
        assert!(!is_shared_with(&store, user + 1) && !is_shared_with(&outside, user));
    }
}
