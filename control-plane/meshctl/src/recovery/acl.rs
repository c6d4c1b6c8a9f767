//! The POSIX ACL that lets desk play and erase the recordings in a directory. A backup records only that
//! there is one, because user ids differ between machines.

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

fn entry(tag: u32, permissions: u32, id: u32) -> Vec<u8> {
    [tag | permissions << 16, id].map(u32::to_le_bytes).concat()
}

/// Whether the directory's default ACL gives this user all rights.
pub(super) fn is_shared_with(dir: &Path, user: u32) -> bool {
    let mut acl = [0; 4_096];
    let length = rustix::fs::getxattr(dir, DEFAULT, &mut acl[..]).unwrap_or(0);
    let wanted = entry(NAMED_USER, 0o7, user);
    acl.get(size_of_val(&VERSION)..length).unwrap_or_default().chunks(8).any(|it| it == wanted)
}

/// Like `setfacl -Rm u:USER:rwX,d:u:USER:rwX DIR`.
pub(super) fn share(dir: &Path, user: u32) -> Result<()> {
    share_tree(&rustix::fs::open(dir, READ, Mode::empty())?, user)
}

fn share_tree(file: &OwnedFd, user: u32) -> Result<()> {
    let mode = rustix::fs::fstat(file)?.st_mode;
    let is_dir = FileType::from_raw_mode(mode).is_dir();
    let granted = if is_dir { 0o7 } else { 0o6 };
    // The mode's group bits were the old ACL's mask, so the group's own rights are not known.
    let acl = [
        VERSION.to_le_bytes().into(),
        entry(OWNER, mode >> 6 & 0o7, NO_ID),
        entry(NAMED_USER, granted, user),
        entry(GROUP, mode >> 3 & 0o5, NO_ID),
        entry(MASK, granted, NO_ID),
        entry(OTHERS, mode & 0o7, NO_ID),
    ]
    .concat();
    rustix::fs::fsetxattr(file, ACCESS, &acl, XattrFlags::empty())?;
    if is_dir {
        rustix::fs::fsetxattr(file, DEFAULT, &acl, XattrFlags::empty())?;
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

        share(&store, user).unwrap();

        fs::create_dir(store.join("old/new")).unwrap();
        assert!(is_shared_with(&store.join("old/new"), user));
        assert!(!is_shared_with(&store, user + 1) && !is_shared_with(&outside, user));
    }
}
