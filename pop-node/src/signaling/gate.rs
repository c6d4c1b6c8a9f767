//! Tells the readers of UDP who is no stranger, so that a flood cannot fill the carriers' queue.
//!
//! The call machine has the last word. This is a copy of what it knows: the addresses of trunks,
//! and those that it has sent to, which it never does to a stranger.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pop_core::view::Acl;

/// An address is remembered until at least so many others were sent to.
const PEERS_MAX: usize = 16_384;

#[derive(Clone, Default)]
pub(super) struct Gate(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// Nobody is a stranger until the loop has started and named the trunks.
    trunks: Option<Acl>,
    recent: BTreeSet<IpAddr>,
    earlier: BTreeSet<IpAddr>,
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_trunks(&self, trunks: Acl) {
        self.lock().trunks = Some(trunks);
    }

    pub(super) fn add_peer(&self, peer: IpAddr) {
        let mut known = self.lock();
        if known.recent.insert(peer) && known.recent.len() >= PEERS_MAX {
            known.earlier = std::mem::take(&mut known.recent);
        }
    }

    pub(super) fn knows(&self, source: IpAddr) -> bool {
        let known = self.lock();
        known.recent.contains(&source)
            || known.earlier.contains(&source)
            || known.trunks.as_ref().is_none_or(|trunks| trunks.knows(source))
    }
}
