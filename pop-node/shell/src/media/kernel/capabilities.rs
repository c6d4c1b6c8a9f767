//! The capabilities that loading the kernel relay needs. Linux keeps them for each thread.

use std::io;

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

const NEEDED: CapabilitySet = CapabilitySet::BPF.union(CapabilitySet::NET_ADMIN);

pub(super) fn are_permitted() -> bool {
    capabilities(None).is_ok_and(|sets| sets.permitted.contains(NEEDED))
}

/// Makes them effective. The program in the container image gets them from its file, as permitted only.
pub(super) fn raise() -> io::Result<()> {
    let mut sets = capabilities(None)?;
    sets.effective |= sets.permitted & NEEDED;
    Ok(set_capabilities(None, sets)?)
}

/// Removes them from this thread, and from the threads and programs that it starts later.
/// Root keeps them, because it could get them back.
pub fn give_up() -> io::Result<()> {
    let mut sets = capabilities(None)?;
    if rustix::process::geteuid().is_root()
        || !(sets.permitted | sets.inheritable).intersects(NEEDED)
    {
        return Ok(());
    }
    // The kernel removes them from the ambient set too.
    for set in [&mut sets.effective, &mut sets.permitted, &mut sets.inheritable] {
        set.remove(NEEDED);
    }
    Ok(set_capabilities(None, sets)?)
}
