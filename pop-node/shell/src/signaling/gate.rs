//! A source filter for the UDP readers, so that a flood from unknown addresses cannot fill the
//! carriers' queue.
//!
//! The call machine makes the final decision. This is a copy of what it knows: the addresses of
//! trunks, and those that it has sent to, since it never sends to an unknown source.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pop_core::view::Acl;
use proto::control::Trunk;
use proto::id::TrunkId;

/// An address is remembered until at least this many others were sent to.
const PEERS_MAX: usize = 16_384;
/// Up to this many datagrams from unknown sources reach the loop between two of its ticks.
const UNKNOWN_PER_TICK: u32 = 16;

#[derive(Clone, Default)]
pub(super) struct Gate(Arc<Mutex<AllowedSources>>);

#[derive(Default)]
struct AllowedSources {
    /// Every source passes until the loop has started and named the trunks.
    trunks: Option<Acl>,
    recent: BTreeSet<IpAddr>,
    earlier: BTreeSet<IpAddr>,
    /// Up to this many more datagrams from unknown sources may pass; `None` means any number.
    unknown_budget: Option<u32>,
    is_shedding: bool,
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, AllowedSources> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_trunks(&self, trunks: Acl) {
        self.lock().trunks = Some(trunks);
    }

    pub(super) fn replace_trunk(&self, id: &TrunkId, old: Option<&Trunk>, new: Option<&Trunk>) {
        if let Some(trunks) = &mut self.lock().trunks {
            trunks.replace(id, old, new);
        }
    }

    pub(super) fn add_peer(&self, peer: IpAddr) {
        let mut known = self.lock();
        if known.recent.insert(peer) && known.recent.len() >= PEERS_MAX {
            known.earlier = std::mem::take(&mut known.recent);
        }
    }

    pub(super) fn tick(&self, is_shedding: bool) {
        let mut known = self.lock();
        known.unknown_budget = Some(UNKNOWN_PER_TICK);
        known.is_shedding = is_shedding;
    }

    pub(super) fn is_shedding(&self) -> bool {
        self.lock().is_shedding
    }

    /// A few unknown sources pass while the loop is not busy: it may know one that the gate does
    /// not know yet.
    pub(super) fn admits(&self, source: IpAddr, is_busy: bool) -> bool {
        let mut known = self.lock();
        let is_known = known.recent.contains(&source)
            || known.earlier.contains(&source)
            || known.trunks.as_ref().is_none_or(|trunks| trunks.knows(source));
        if is_known || is_busy {
            return is_known;
        }
        let left = known.unknown_budget;
        known.unknown_budget = left.map(|left| left.saturating_sub(1));
        left != Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gate_follows_a_trunk_that_is_added_moved_and_deleted() {
        let gate = Gate::default();
        gate.set_trunks(Acl::default());
        let id = TrunkId::new("carrier").unwrap();
        let sources = ["192.0.2.1", "192.0.2.2"];
        let [first, second] =
            sources.map(|source| Trunk { sources: vec![source.into()], ..Trunk::default() });
        let admitted = || sources.map(|source| gate.admits(source.parse().unwrap(), true));
        gate.replace_trunk(&id, None, Some(&first));
        assert_eq!(admitted(), [true, false]);
        gate.replace_trunk(&id, Some(&first), Some(&second));
        assert_eq!(admitted(), [false, true]);
        gate.replace_trunk(&id, Some(&second), None);
        assert_eq!(admitted(), [false, false]);
    }
}
