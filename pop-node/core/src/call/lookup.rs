//! Indexes of the stored halves: by call id, and of those that have changed.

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

/// The ids under which a half is found.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ids {
    listed: Option<CallId>,
    unlisted: [Option<CallId>; 3],
}

impl Ids {
    pub(super) fn of(call: &Call) -> Self {
        let half = &call.half;
        let of_program = half.program.as_ref().map(|program| program.call_id(half));
        let [parent, of_program] =
            [half.record.details.parent, of_program].map(|id| id.filter(|id| *id != half.call_id));
        Self {
            listed: half.counts().then_some(half.call_id),
            unlisted: [parent, of_program, (!half.counts()).then_some(half.call_id)],
        }
    }
}

impl Lookup {
    pub(super) fn update(&mut self, key: CallKey, before: Ids, after: Ids) {
        if before != after {
            if let Some(id) = before.listed {
                self.listed.remove(&(id, key));
            }
            for id in before.unlisted.into_iter().flatten() {
                self.unlisted.remove(&(id, key));
            }
            self.listed.extend(after.listed.map(|id| (id, key)));
            self.unlisted.extend(after.unlisted.into_iter().flatten().map(|id| (id, key)));
        }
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
        calls.for_each(|call| rebuilt.update(call.half.key, Ids::default(), Ids::of(call)));
        assert_eq!((&self.listed, &self.unlisted), (&rebuilt.listed, &rebuilt.unlisted));
    }
}
