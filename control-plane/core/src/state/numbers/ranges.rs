//! Sets of numbers, kept as ranges.

use std::ops::{Bound, RangeInclusive};

use crate::state::store::CowMap;

/// One set for each group, such as a shelf. The ranges of a group neither overlap nor touch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ranges {
    /// Maps the group and first number of each range to its last number, which is included.
    map: CowMap<(u64, u64), u64>,
}

impl Ranges {
    /// Puts `first..=last` in, whatever of it is there already.
    pub(crate) fn insert(&mut self, group: u64, first: u64, last: u64) {
        if first > last {
            return;
        }
        let mut first = first;
        let mut last = last;
        // Whatever begins up to just after the end and reaches our beginning melts in.
        while let Some((start, end)) = self.last_up_to(group, last.saturating_add(1)) {
            if end.saturating_add(1) < first {
                break;
            }
            self.map.remove(&(group, start));
            first = first.min(start);
            last = last.max(end);
        }
        self.map.insert((group, first), last);
    }

    /// Takes `first..=last` out, whatever of it is there.
    pub(crate) fn remove(&mut self, group: u64, first: u64, last: u64) {
        while let Some((start, end)) = self.last_up_to(group, last) {
            if end < first {
                break;
            }
            if start < first {
                self.map.insert((group, start), first - 1);
            } else {
                self.map.remove(&(group, start));
            }
            if last < end {
                self.map.insert((group, last + 1), end);
            }
        }
    }

    /// Returns the last range of a group that begins at `number` or before.
    fn last_up_to(&self, group: u64, number: u64) -> Option<(u64, u64)> {
        let mut before = self.map.range(Bound::Unbounded, Bound::Included(&(group, number)));
        let &((found, start), end) = before.next_back()?;
        (found == group).then_some((start, end))
    }

    /// Returns the lowest and highest number of a group.
    pub(crate) fn span(&self, group: u64) -> Option<(u64, u64)> {
        let mut all =
            self.map.range(Bound::Included(&(group, 0)), Bound::Included(&(group, u64::MAX)));
        let &((_, lowest), end) = all.next()?;
        Some((lowest, all.next_back().map_or(end, |(_, end)| *end)))
    }

    /// Yields the intersection with a group in order.
    pub(crate) fn within(
        &self,
        group: u64,
        window: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = RangeInclusive<u64>> + '_ {
        self.between((group, *window.start()), (group, *window.end())).map(|(_, range)| range)
    }

    /// Yields the groups and ranges from one group and number to another, both included.
    pub(crate) fn between(
        &self,
        from: (u64, u64),
        to: (u64, u64),
    ) -> impl DoubleEndedIterator<Item = (u64, RangeInclusive<u64>)> + '_ {
        let before = self.last_up_to(from.0, from.1).filter(|(_, end)| *end >= from.1);
        let first = before.map_or(from, |(start, _)| (from.0, start));
        // Crossed bounds hold nothing; `range` would panic.
        let found =
            (from <= to).then(|| self.map.range(Bound::Included(&first), Bound::Included(&to)));
        found.into_iter().flatten().map(move |&((group, start), end)| {
            (group, (group, start).max(from).1..=(group, end).min(to).1)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The ranges behave as a plain set and never touch.
        #[test]
        fn behaves_as_a_set(steps in proptest::collection::vec((any::<bool>(), 1u64..60, 0u64..9), 1..80)) {
            let mut ranges = Ranges::default();
            // The groups next to it must stay as they are.
            ranges.insert(0, 0, 70);
            ranges.insert(2, 0, 70);
            let mut set = BTreeSet::new();
            for (put, first, more) in steps {
                if put {
                    ranges.insert(1, first, first + more);
                    set.extend(first..=first + more);
                } else {
                    ranges.remove(1, first, first + more);
                    set.retain(|number| !(first..=first + more).contains(number));
                }
                let all: Vec<u64> = ranges.within(1, 0..=u64::MAX).flatten().collect();
                prop_assert_eq!(all, set.iter().copied().collect::<Vec<_>>());
                let some: Vec<u64> = ranges.within(1, first..=first + more).flatten().collect();
                prop_assert_eq!(some, set.range(first..=first + more).copied().collect::<Vec<_>>());
                let gaps = ranges.map.iter().zip(ranges.map.iter().skip(1));
                prop_assert!(gaps.into_iter().all(|(((group, _), end), (start, _))| (*group, end + 1) < *start));
                prop_assert_eq!(ranges.span(1), set.first().copied().zip(set.last().copied()));
                prop_assert_eq!([ranges.span(0), ranges.span(2)], [Some((0, 70)); 2]);
            }
        }
    }

    #[test]
    fn crossed_windows_are_empty() {
        let mut ranges = Ranges::default();
        ranges.insert(1, 1, 100);
        ranges.insert(1, 5, 3);
        #[allow(clippy::reversed_empty_ranges, reason = "what is tested")]
        let none = ranges.within(1, 7..=6).count();
        assert_eq!((none, ranges.map.len()), (0, 1));
    }
}
