//! Indexes of the stored halves: by call id, and of those that have changed.
//!
//! `Calls` removes a half here before it changes, and inserts it again afterwards.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use proto::id::CallId;

use super::Call;
use crate::resources::CallKey;

#[derive(Debug, Default)]
pub(crate) struct Lookup {
    /// The halves that count as calls.
    listed: BTreeSet<(CallId, CallKey)>,
    /// The other halves, and all halves under the ids of their parent calls.
    unlisted: BTreeSet<(CallId, CallKey)>,
    /// `None` while nobody asks for changes.
    changed: Option<BTreeSet<CallKey>>,
    /// Counts the halves that were read from `Calls`.
    #[cfg(test)]
    pub(crate) reads: std::cell::Cell<usize>,
}

fn unlisted_ids(call: &Call) -> impl Iterator<Item = CallId> {
    let half = &call.half;
    let of_program = half.program.as_ref().map(|program| program.call_id(half));
    let parents = half.record.details.parent.into_iter().chain(of_program);
    parents.filter(|id| *id != half.call_id).chain((!half.counts()).then_some(half.call_id))
}

impl Lookup {
    pub(super) fn insert(&mut self, call: &Call) {
        let key = call.half.key;
        if call.half.counts() {
            self.listed.insert((call.half.call_id, key));
        }
        self.unlisted.extend(unlisted_ids(call).map(|id| (id, key)));
        self.note_change(key);
    }

    pub(super) fn remove(&mut self, call: &Call) {
        let key = call.half.key;
        if call.half.counts() {
            self.listed.remove(&(call.half.call_id, key));
        }
        for id in unlisted_ids(call) {
            self.unlisted.remove(&(id, key));
        }
        self.note_change(key);
    }

    fn note_change(&mut self, key: CallKey) {
        if let Some(changed) = &mut self.changed {
            changed.insert(key);
        }
    }

    /// Returns the halves that count as calls, in the order of their ids.
    pub(crate) fn calls_after(
        &self,
        after: Option<CallId>,
    ) -> impl Iterator<Item = (CallId, CallKey)> {
        let first = after.map_or(Unbounded, |id| Excluded((id, CallKey(u64::MAX))));
        self.listed.range((first, Unbounded)).copied()
    }

    /// Returns the halves of a call and of the calls that it is the parent of, oldest first.
    pub(crate) fn halves_of(&self, id: CallId) -> BTreeSet<CallKey> {
        let range = || (id, CallKey(0))..=(id, CallKey(u64::MAX));
        let entries = self.listed.range(range()).chain(self.unlisted.range(range()));
        entries.map(|(_, key)| *key).collect()
    }

    /// Returns the halves that began, changed or ended since the last call, or `None` at the first. The
    /// caller must come back regularly, or call [`Self::ignore_changes`].
    pub(crate) fn take_changes(&mut self) -> Option<BTreeSet<CallKey>> {
        self.changed.replace(BTreeSet::new())
    }

    pub(crate) fn ignore_changes(&mut self) {
        self.changed = None;
    }

    #[cfg(test)]
    pub(crate) fn assert_matches<'a>(&self, calls: impl Iterator<Item = &'a Call>) {
        let mut rebuilt = Self::default();
        calls.for_each(|call| rebuilt.insert(call));
        assert_eq!((&self.listed, &self.unlisted), (&rebuilt.listed, &rebuilt.unlisted));
    }
}
