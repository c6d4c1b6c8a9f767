//! Which numbers have an owner or a last one, in order of [`OwnerKey`].
//!
//! Numbers of one tenant, state, type and country often follow each other, as carriers hand them
//! out and as `any` gives them: kept as ranges they cost next to nothing, alone as much as in a
//! set.

use std::ops::{Bound, RangeInclusive};

use super::index::OwnerKey;
use super::ranges::Ranges;

/// The numbers, grouped by the first part of the key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Owners(Ranges);

impl Owners {
    pub(crate) fn insert(&mut self, OwnerKey(head, number): OwnerKey) {
        self.0.insert(head, number, number);
    }

    pub(crate) fn remove(&mut self, OwnerKey(head, number): OwnerKey) {
        self.0.remove(head, number, number);
    }

    /// Returns the keys from here to there, in order.
    pub(crate) fn range(
        &self,
        from: Bound<OwnerKey>,
        to: OwnerKey,
    ) -> impl Iterator<Item = OwnerKey> + '_ {
        let (first, skipped) = match from {
            Bound::Unbounded => (OwnerKey(0, 0), None),
            Bound::Included(key) => (key, None),
            Bound::Excluded(key) => (key, Some(key)),
        };
        let ranges = self.0.between((first.0, first.1), (to.0, to.1));
        let keys =
            ranges.flat_map(|(head, numbers)| numbers.map(move |number| OwnerKey(head, number)));
        keys.skip_while(move |key| Some(*key) == skipped)
    }

    /// Returns the highest number of a kind in a window.
    pub(crate) fn highest(&self, head: u64, window: RangeInclusive<u64>) -> Option<u64> {
        self.0.within(head, window).next_back().map(|range| *range.end())
    }

    pub(crate) fn lowest(&self, head: u64, window: RangeInclusive<u64>) -> Option<u64> {
        self.0.within(head, window).next().map(|range| *range.start())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_as_a_set(
            steps in proptest::collection::vec((any::<bool>(), 1u64..4, 1u64..20), 1..60),
            (from, to) in ((0u64..5, 0u64..22), (0u64..5, 0u64..22)),
            excluded: bool,
        ) {
            let mut owners = Owners::default();
            let mut set = BTreeSet::new();
            for (put, head, number) in steps {
                let key = OwnerKey(head, number);
                if put {
                    owners.insert(key);
                    set.insert(key);
                } else {
                    owners.remove(key);
                    set.remove(&key);
                }
            }
            let (from, to) = (OwnerKey(from.0, from.1), OwnerKey(to.0, to.1));
            let bound = if excluded { Bound::Excluded(from) } else { Bound::Included(from) };
            let wanted = |key: &&OwnerKey| **key <= to && (**key > from || (!excluded && **key == from));
            let expected: Vec<OwnerKey> = set.iter().filter(wanted).copied().collect();
            prop_assert_eq!(owners.range(bound, to).collect::<Vec<_>>(), expected);
            let (low, high) = (from.1.min(to.1), from.1.max(to.1));
            let within = |key: &&OwnerKey| key.0 == from.0 && (low..=high).contains(&key.1);
            let mut within = set.iter().filter(within).map(|key| key.1);
            prop_assert_eq!(owners.lowest(from.0, low..=high), within.clone().next());
            prop_assert_eq!(owners.highest(from.0, low..=high), within.next_back());
            let mut again = Owners::default();
            set.iter().for_each(|key| again.insert(*key));
            prop_assert_eq!(owners, again, "nothing is left of what was removed");
        }
    }
}
