//! The legs in progress by trunk, so that their figures are read without visiting all of them.

use std::collections::{BTreeMap, BTreeSet};

use proto::id::TrunkId;

use super::leg::{Direction, LegHistory};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    trunk: TrunkId,
    is_account: bool,
    is_inbound: bool,
}

#[derive(Debug, Default)]
pub(super) struct LiveLegs {
    /// No group is empty.
    groups: BTreeMap<Group, BTreeSet<u64>>,
    /// The first key of each group, after whether it is of an account.
    oldest: BTreeSet<(bool, u64)>,
    inbound: u64,
    outbound: u64,
}

impl LiveLegs {
    pub(super) fn set(&mut self, key: u64, leg: &LegHistory, is_live: bool) {
        let Some(trunk) = leg.trunk.clone() else { return };
        let is_account = leg.is_of_account;
        let is_inbound = leg.direction == Direction::In;
        let group = Group { trunk, is_account, is_inbound };
        let mut keys = self.groups.remove(&group).unwrap_or_default();
        if let Some(first) = keys.first() {
            self.oldest.remove(&(is_account, *first));
        }
        let total = if is_inbound { &mut self.inbound } else { &mut self.outbound };
        match is_live {
            true => *total += u64::from(keys.insert(key)),
            false => *total -= u64::from(keys.remove(&key)),
        }
        if let Some(first) = keys.first() {
            self.oldest.insert((is_account, *first));
            self.groups.insert(group, keys);
        }
    }

    /// Returns the oldest leg of each trunk and direction, oldest first: at most `limit` of accounts, and as
    /// many of other trunks.
    pub(super) fn oldest(&self, limit: usize) -> BTreeSet<u64> {
        let of = |is_account| self.oldest.range((is_account, 0)..=(is_account, u64::MAX));
        of(false).take(limit).chain(of(true).take(limit)).map(|(_, key)| *key).collect()
    }

    pub(super) fn total(&self, direction: Direction) -> u64 {
        match direction {
            Direction::In => self.inbound,
            Direction::Out => self.outbound,
        }
    }

    pub(super) fn count(&self, trunk: &TrunkId, direction: Direction) -> u64 {
        self.find(trunk, direction).map(|keys| keys.len() as u64).sum()
    }

    pub(super) fn keys(&self, trunk: &TrunkId) -> impl Iterator<Item = &u64> {
        self.find(trunk, Direction::In).chain(self.find(trunk, Direction::Out)).flatten()
    }

    /// A trunk may have become an account while it had calls.
    fn find(&self, trunk: &TrunkId, direction: Direction) -> impl Iterator<Item = &BTreeSet<u64>> {
        let is_inbound = direction == Direction::In;
        let group = |is_account| Group { trunk: trunk.clone(), is_account, is_inbound };
        [false, true].map(|is_account| self.groups.get(&group(is_account))).into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use proto::id::CallId;
    use proto::time::Instant;

    use super::super::{End, History};
    use super::*;
    use crate::random::splitmix;
    use crate::view::View;

    fn begin(history: &mut History, key: u64, trunk: u64, direction: Direction) {
        let leg = LegHistory {
            call_id: Some(CallId([0; 16])),
            trunk: TrunkId::new(&format!("t{trunk}")).ok(),
            is_of_account: !trunk.is_multiple_of(3),
            ..LegHistory::new(direction, &key.to_string(), Instant::ZERO)
        };
        history.begin(key, leg);
    }

    #[test]
    fn a_scrape_visits_no_more_legs_when_ten_times_as_many_trunks_have_calls() {
        let reads = [1_000, 10_000].map(|legs| {
            let mut history = History::default();
            (0..legs).for_each(|key| begin(&mut history, key, key, Direction::In));
            let totals = history.totals(&View::default(), "fra1");
            assert_eq!(totals.values().map(|trunk| trunk.inbound.calls).sum::<u64>(), legs);
            history.reads.get()
        });
        assert_eq!(reads[0], reads[1]);
    }

    #[test]
    fn the_totals_are_those_of_a_count_of_all_legs() {
        let end = End { at: Instant::ZERO, cause: "moved", status: 200 };
        for (seed, trunks) in [(1, 5), (2, 120), (3, 400), (4, 3_000)] {
            let mut history = History::default();
            let mut random = seed;
            for key in 1..=1_500 {
                random = splitmix(random);
                let direction = [Direction::In, Direction::Out][usize::from(random >> 63 == 0)];
                begin(&mut history, key, random % trunks, direction);
                history.end((random >> 20) % (2 * key), end);
                if key % 150 == 0 {
                    // Without trunks in the view, all places become free.
                    if key % 300 == 0 {
                        history.expire(&View::default(), Instant::ZERO);
                    }
                    let mut counted = history.tallies.clone();
                    history.live().for_each(|leg| counted.count(leg, |tally, _| tally.calls += 1));
                    let totals = history.totals(&View::default(), "fra1");
                    assert_eq!(format!("Tallies({totals:?})"), format!("{counted:?}"));
                }
            }
        }
    }
}
