//! What the registrar has yet to do because POPs or links have changed, and the accounts that it watches.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use proto::id::{PopId, TrunkId};
use proto::time::{Duration, Instant, earlier};

use super::Aor;

/// A watch is renewed so often, and lasts three times as long.
const WATCH_RENEWAL: Duration = Duration::from_secs(20);

/// The accounts that a pass visits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Selection {
    Watched,
    /// This POP is among their homes or watchers, and is sent their bindings again.
    SentTo(PopId),
    HeldBy(PopId),
    RingGroups,
    WithBindings,
}

#[derive(Debug, Default)]
pub(crate) struct Review {
    /// Each pass under way, and where it goes on.
    pub(crate) passes: BTreeMap<Selection, Bound<Aor>>,
    last_served: Option<Selection>,
    pub(crate) continue_at: Option<Instant>,
    /// The POPs that could be homes at the last review.
    pub(crate) possible_homes: Vec<PopId>,
    /// The listeners of each, which decide whether it is one for phones, for browsers or for both.
    pub(crate) listeners: Vec<Vec<String>>,
    pub(crate) ring_groups: RingGroups,
    /// The accounts that other POPs were asked to tell us of. Each has one entry in `renewals`.
    pub(crate) watched: BTreeSet<Aor>,
    renewals: VecDeque<(Instant, Aor)>,
}

impl Review {
    pub(crate) fn begin(&mut self, selection: Selection) {
        self.passes.insert(selection, Bound::Unbounded);
    }

    /// Serves the passes in rotation, so that one that keeps restarting cannot starve the others.
    pub(crate) fn pop_pass(&mut self) -> Option<(Selection, Bound<Aor>)> {
        let after = self.last_served.take().map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.passes.range((after, Bound::Unbounded)).next();
        let next = later.or_else(|| self.passes.first_key_value())?.0.clone();
        self.passes.remove_entry(self.last_served.insert(next))
    }

    pub(super) fn note_watch(&mut self, name: &Aor, now: Instant) {
        if self.watched.insert(name.clone()) {
            self.renewals.push_back((now + WATCH_RENEWAL, name.clone()));
        }
    }

    /// Returns an account whose watch ends unless it is renewed.
    pub(crate) fn poll_renewal(&mut self, now: Instant) -> Option<Aor> {
        let (_, name) = self.renewals.pop_front_if(|(at, _)| *at <= now)?;
        self.watched.remove(&name);
        Some(name)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earlier(self.continue_at, self.renewals.front().map(|(at, _)| *at))
    }
}

/// The accounts that also ring others.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct RingGroups {
    /// A group has its members listed only if this POP is one of its homes.
    members: BTreeMap<TrunkId, Vec<TrunkId>>,
    /// The number of lists that name an account.
    memberships: BTreeMap<TrunkId, usize>,
}

impl RingGroups {
    pub(crate) fn all(&self) -> &BTreeMap<TrunkId, Vec<TrunkId>> {
        &self.members
    }

    pub(crate) fn has_member(&self, name: &TrunkId) -> bool {
        self.memberships.contains_key(name)
    }

    /// With `None`, the account is no group.
    pub(crate) fn set(&mut self, group: &TrunkId, members: Option<Vec<TrunkId>>) {
        for old in self.members.remove(group).unwrap_or_default() {
            if let Some(count) = self.memberships.remove(&old).filter(|count| *count > 1) {
                self.memberships.insert(old, count - 1);
            }
        }
        let Some(members) = members else { return };
        for new in &members {
            *self.memberships.entry(new.clone()).or_default() += 1;
        }
        self.members.insert(group.clone(), members);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_that_keeps_restarting_does_not_starve_the_others() {
        let mut review = Review::default();
        review.begin(Selection::WithBindings);
        review.begin(Selection::RingGroups);
        for expected in
            [Selection::Watched, Selection::RingGroups, Selection::WithBindings, Selection::Watched]
        {
            review.begin(Selection::Watched);
            assert_eq!(review.pop_pass(), Some((expected, Bound::Unbounded)));
        }
        assert_eq!(review.pop_pass(), None);
    }
}
