//! Maps external identifiers to calls.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use pop_sip::sip::{ClientTx, ServerTx, Text};
use proto::id::{LegId, PopId};

use super::links::streams_with;
use super::phones::Aor;
use super::{CallKey, CallStream};

/// An external identifier that belongs to one call.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Handle {
    /// A call that waits for the link to this POP.
    Awaited(PopId, CallKey),
    /// The key under which a half receives local messages from one of several callees that ring here.
    Branch(CallKey),
    Client(ClientTx),
    /// A dialog is known by its Call-ID and our tag.
    Dialog(Text, Text),
    Leg(LegId),
    /// A half that rings, or talks with, a device of this account.
    Phone(Aor, CallKey),
    Query(u64),
    Server(ServerTx),
    Stream(CallStream),
    /// The target of an attended transfer waits to become a half of this call.
    Target(proto::id::CallId),
}

/// A two-way map between handles and calls, so that an ended call leaves nothing behind.
#[derive(Debug, Default)]
pub(crate) struct Index {
    owners: BTreeMap<Handle, CallKey>,
    /// Each call has only a few.
    handles: BTreeMap<CallKey, Vec<Handle>>,
    /// Counts the handles that searches have visited.
    #[cfg(test)]
    pub(crate) visits: std::cell::Cell<usize>,
}

impl Index {
    pub(crate) fn add(&mut self, handle: Handle, key: CallKey) {
        let handles = self.handles.entry(key).or_default();
        if !handles.contains(&handle) {
            handles.push(handle.clone());
        }
        self.owners.insert(handle, key);
    }

    pub(crate) fn remove(&mut self, handle: &Handle) {
        let Some(key) = self.owners.remove(handle) else { return };
        if let Some(handles) = self.handles.get_mut(&key) {
            handles.retain(|other| other != handle);
            // Most of a call's handles are those of its set-up.
            handles.shrink_to(2);
        }
    }

    pub(crate) fn find(&self, handle: &Handle) -> Option<CallKey> {
        self.owners.get(handle).copied()
    }

    /// The call is gone.
    pub(crate) fn forget(&mut self, key: CallKey) {
        for handle in self.handles.remove(&key).into_iter().flatten() {
            self.owners.remove(&handle);
        }
    }

    /// Returns calls with a stream to this POP.
    pub(crate) fn with_peer(&self, peer: &PopId) -> Vec<(CallKey, CallStream)> {
        let (first, last) = streams_with(peer).into_inner();
        let handles = self.range(Handle::Stream(first)..=Handle::Stream(last));
        let streams = handles.filter_map(|(handle, key)| match handle {
            Handle::Stream(stream) => Some((key, stream.clone())),
            _ => None,
        });
        streams.collect()
    }

    /// Counts the calls with a stream to this POP, without reading any of them.
    pub(crate) fn count_with_peer(&self, peer: &PopId) -> usize {
        let (first, last) = streams_with(peer).into_inner();
        let streams = self.range(Handle::Stream(first)..=Handle::Stream(last));
        streams.map(|(_, key)| key).collect::<BTreeSet<_>>().len()
    }

    /// Returns calls that wait for the link to this POP.
    pub(crate) fn awaiting(&self, peer: &PopId) -> Vec<CallKey> {
        let handle = |key| Handle::Awaited(peer.clone(), CallKey(key));
        self.range(handle(0)..=handle(u64::MAX)).map(|(_, key)| key).collect()
    }

    pub(crate) fn with_phone(&self, account: &Aor) -> impl Iterator<Item = CallKey> {
        let handle = |key| Handle::Phone(account.clone(), CallKey(key));
        self.range(handle(0)..=handle(u64::MAX)).map(|(_, key)| key)
    }

    pub(crate) fn phone_accounts(&self) -> BTreeSet<Aor> {
        // Handles sort by variant, and these are the two around `Phone`.
        let handles = self.range(Handle::Leg(LegId(u64::MAX))..=Handle::Query(0));
        let accounts = handles.filter_map(|(handle, _)| match handle {
            Handle::Phone(account, _) => Some(account.clone()),
            _ => None,
        });
        accounts.collect()
    }

    fn range(&self, handles: RangeInclusive<Handle>) -> impl Iterator<Item = (&Handle, CallKey)> {
        self.owners.range(handles).map(move |(handle, key)| {
            #[cfg(test)]
            self.visits.update(|visits| visits + 1);
            (handle, *key)
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }
}
