//! Price lists of trunks. A new list removes those that can price no call any more.

use proto::control::{
    PriceList, PriceListKey, PriceListSummary, Resource, Trunk, resource, resource_key,
};
use proto::raft::{Done, Reason, outcome};

use super::tables::Record;
use super::{Answer, Index, State, Step, Store, refuse};

/// The lists of a trunk are limited because a call may look into each.
const TRUNK_LISTS_MAX: usize = 64;
const LISTS_MAX: usize = 10_000;
/// The bytes of all lists are limited because every POP has them in memory.
const BYTES_MAX: u64 = 32_000_000;

impl Record for PriceList {
    const TABLE: u8 = b'P';
    fn name(&self) -> String {
        name(&self.trunk_id, self.number)
    }
}

fn name(trunk_id: &str, number: u64) -> String {
    format!("{trunk_id}/{number:020}")
}

/// Tells whether `later` leaves nothing to `list` from now on.
fn supersedes(later: &PriceListSummary, list: &PriceListSummary, now_ms: u64) -> bool {
    !later.partial
        && (later.valid_from_ms, later.number) > (list.valid_from_ms, list.number)
        && later.settled_ms <= now_ms.max(list.valid_from_ms)
}

impl Index {
    pub(super) fn add_prices(&mut self, list: &PriceList) {
        self.prices.insert(list.name(), list.summarize());
    }
}

impl<S: Store> State<S> {
    /// Returns the price lists of all trunks, by trunk and number.
    pub fn price_lists(&self) -> Vec<PriceListSummary> {
        self.index.prices.values().cloned().collect()
    }

    /// Returns the price lists of a trunk, by number.
    pub fn price_lists_of(&self, trunk_id: &str) -> Vec<PriceListSummary> {
        let lists = self.index.prices.range(name(trunk_id, 0)..=name(trunk_id, u64::MAX));
        lists.map(|(_, list)| list.clone()).collect()
    }

    pub(super) fn put_prices(&mut self, list: &PriceList, now_ms: u64, step: &mut Step) -> Answer {
        let id = &list.trunk_id;
        if !self.tables.contains::<Trunk>(id) {
            return refuse(Reason::NotFound, format!("there is no trunk {id}"));
        }
        let list = PriceList {
            number: self.revision().0.saturating_add(1),
            valid_from_ms: list.valid_from_ms.max(now_ms),
            stored_ms: now_ms,
            ..list.clone()
        };
        let mut lists = self.price_lists_of(id);
        let new = list.summarize();
        let bytes = new.bytes + self.index.prices.values().map(|list| list.bytes).sum::<u64>();
        lists.push(new);
        let is_spent = |old: &&PriceListSummary| lists.iter().any(|l| supersedes(l, old, now_ms));
        let spent: Vec<_> = lists.iter().filter(is_spent).collect();
        if lists.len() - spent.len() > TRUNK_LISTS_MAX {
            let fix = "store a complete one that is valid now, or delete some";
            let message = format!("trunk {id} has {TRUNK_LISTS_MAX} price lists already: {fix}");
            return refuse(Reason::Limit, message);
        }
        let freed: u64 = spent.iter().map(|list| list.bytes).sum();
        if bytes - freed > BYTES_MAX || self.index.prices.len() >= LISTS_MAX + spent.len() {
            let most = format!("{LISTS_MAX} price lists of {BYTES_MAX} bytes in all");
            return refuse(Reason::Limit, format!("a mesh holds {most}: delete some"));
        }
        spent.into_iter().for_each(|old| self.remove_prices(old, step));
        self.index.add_prices(&list);
        self.tables.put(&list);
        step.put(Resource { kind: Some(resource::Kind::PriceList(list)) });
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(super) fn delete_prices(&mut self, key: &PriceListKey, step: &mut Step) -> Answer {
        let mut lists = self.price_lists_of(&key.trunk_id);
        lists.retain(|list| key.number == 0 || key.number == list.number);
        if lists.is_empty() {
            let message = format!("trunk {} has no such price list", key.trunk_id);
            return refuse(Reason::NotFound, message);
        }
        lists.iter().for_each(|list| self.remove_prices(list, step));
        Ok(outcome::Kind::Done(Done {}))
    }

    pub(super) fn remove_prices(&mut self, list: &PriceListSummary, step: &mut Step) {
        let key = PriceListKey { trunk_id: list.trunk_id.clone(), number: list.number };
        let name = name(&key.trunk_id, key.number);
        self.index.prices.remove(&name);
        self.tables.delete::<PriceList>(name);
        step.delete(resource_key::Kind::PriceList(key));
    }
}

#[cfg(test)]
mod tests {
    use proto::control::{RateGroup, RateTerms};
    use proto::raft::Command;
    use proto::raft::command::Kind;

    use super::*;

    /// Returns the numbers of the lists that are there afterwards, also for who starts from a snapshot.
    fn apply(state: &mut State, now_ms: u64, kind: Kind) -> Vec<u64> {
        let request_id = now_ms.to_string();
        let principal = "operator/anna".into();
        let command = Command { request_id, principal, kind: Some(kind) };
        assert_eq!(state.dry_run(now_ms, &command), state.apply(now_ms, &command).outcome);
        let tables = state.entries().map(|(key, value)| (key.to_vec(), value.to_vec().into()));
        let lists = State::from_tables(tables).unwrap().price_lists();
        assert_eq!(lists, state.price_lists());
        assert_eq!(state.resources().count(), lists.len() + state.trunks().count());
        lists.iter().map(|list| list.number).collect()
    }

    fn list(valid_from_ms: u64, rate_from_ms: u64, partial: bool) -> Kind {
        let terms = Some(RateTerms { valid_from_ms: rate_from_ms, ..<_>::default() });
        let groups = vec![RateGroup { terms, prefix_steps: vec![149], prices: vec![1] }];
        let trunk_id = "a".into();
        Kind::PutPrices(PriceList { trunk_id, valid_from_ms, partial, groups, ..<_>::default() })
    }

    #[test]
    fn price_lists_stay_while_they_can_price_a_call_and_go_with_their_trunk() {
        let state = &mut State::bootstrap(&[1]);
        assert!(apply(state, 1, list(0, 0, false)).is_empty(), "there is no trunk");
        apply(state, 2, Kind::PutTrunk(Trunk { trunk_id: "a".into(), ..Trunk::default() }));
        assert_eq!(apply(state, 3, list(0, 0, false)), [2]);
        assert_eq!(apply(state, 4, list(900, 0, false)), [2, 3], "next month's");
        assert_eq!(apply(state, 5, list(900, 0, false)), [2, 4], "and its correction");
        assert_eq!(apply(state, 6, list(0, 0, false)), [4, 5], "a correction of this month's");
        assert_eq!(apply(state, 7, list(0, 50, false)), [4, 5, 6], "a rate has yet to begin");
        assert_eq!(apply(state, 50, list(0, 0, true)), [4, 6, 7]);
        let key = PriceListKey { trunk_id: "a".into(), number: 4 };
        assert_eq!(apply(state, 51, Kind::DeletePrices(key)), [6, 7]);
        let most = (100..170).map(|now_ms| apply(state, now_ms, list(0, 0, true)).len()).max();
        assert_eq!(most, Some(TRUNK_LISTS_MAX));
        assert_eq!(apply(state, 200, list(0, 0, false)).len(), 1);
        assert!(apply(state, 201, Kind::DeleteTrunk("a".into())).is_empty());
    }
}
