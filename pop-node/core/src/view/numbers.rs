//! The numbers of the inventory, at 12 bytes each: a packed key, and the id of an assignment that
//! all numbers with the same state, tenant and candidates share.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use proto::control::{Number, NumberState, RouteCandidate};

use super::chunked::ChunkedMap;

/// So many digits fit a key. E.164 allows 15.
const DIGITS_MAX: usize = 18;

/// The part of a number that calls depend on.
#[derive(Debug, PartialEq, Eq)]
pub struct Assignment {
    state: i32,
    pub tenant: String,
    pub candidates: Box<[RouteCandidate]>,
}

impl Assignment {
    pub fn state(&self) -> NumberState {
        NumberState::try_from(self.state).unwrap_or_default()
    }
}

impl Ord for Assignment {
    fn cmp(&self, other: &Self) -> Ordering {
        fn fields(candidate: &RouteCandidate) -> (&str, &str, u32, u32) {
            let RouteCandidate { trunk_id, app_id, priority, weight } = candidate;
            (trunk_id, app_id, *priority, *weight)
        }
        (self.state, &self.tenant).cmp(&(other.state, &other.tenant)).then_with(|| {
            self.candidates.iter().map(fields).cmp(other.candidates.iter().map(fields))
        })
    }
}

impl PartialOrd for Assignment {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Debug, Clone, Copy)]
struct Usage {
    id: u32,
    numbers: u32,
}

/// Clones share their memory until they change.
#[derive(Debug, Clone, Default)]
pub(super) struct Numbers {
    ids: ChunkedMap<u64, u32>,
    assignments: ChunkedMap<u32, Arc<Assignment>>,
    usage: ChunkedMap<Arc<Assignment>, Usage>,
    next_id: u32,
}

/// Ids depend on the order of changes, and do not count.
impl PartialEq for Numbers {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

/// Returns the digits behind a 1, which preserves leading zeros.
fn pack(e164: &str) -> Option<u64> {
    let digits = e164.strip_prefix('+').filter(|digits| digits.len() <= DIGITS_MAX)?;
    digits.chars().try_fold(1, |key, digit| Some(key * 10 + u64::from(digit.to_digit(10)?)))
}

fn unpack(key: u64) -> String {
    let mut e164 = key.to_string();
    e164.replace_range(..1, "+");
    e164
}

impl Numbers {
    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn get(&self, e164: &str) -> Option<&Assignment> {
        self.assignments.get(self.ids.get(&pack(e164)?)?).map(Arc::as_ref)
    }

    /// Visits all numbers.
    pub(super) fn list_active(&self, tenant: &str) -> Vec<String> {
        let own = self.usage.iter().filter(|(assignment, _)| {
            assignment.tenant == tenant && assignment.state() == NumberState::Active
        });
        let own: BTreeSet<u32> = own.map(|(_, usage)| usage.id).collect();
        self.ids.iter().filter(|(_, id)| own.contains(id)).map(|(key, _)| unpack(*key)).collect()
    }

    /// Visits all assignments.
    pub(super) fn tenant_routed_to(&self, trunk_id: &str) -> Option<&str> {
        let assignments = self.usage.iter().map(|(assignment, _)| assignment);
        let routed = assignments.filter(|assignment| {
            assignment.state() == NumberState::Active
                && assignment.candidates.iter().any(|candidate| candidate.trunk_id == trunk_id)
        });
        let mut tenants = routed.map(|assignment| assignment.tenant.as_str());
        let first = tenants.next()?;
        tenants.all(|tenant| tenant == first).then_some(first)
    }

    /// Returns false, and leaves the number out, unless its key is `+` and digits.
    pub(super) fn put(&mut self, number: Number) -> bool {
        let Some(key) = pack(&number.e164) else { return false };
        let Number { state, tenant, candidates, .. } = number;
        let id = self.acquire(Assignment { state, tenant, candidates: candidates.into() });
        if let Some(old) = self.ids.insert(key, id) {
            self.release(old);
        }
        true
    }

    pub(super) fn delete(&mut self, e164: &str) {
        if let Some(id) = pack(e164).and_then(|key| self.ids.remove(&key)) {
            self.release(id);
        }
    }

    /// Returns the numbers with the fields that are kept.
    pub(super) fn messages(&self) -> impl Iterator<Item = Number> {
        self.iter().map(|(key, assignment)| Number {
            e164: unpack(key),
            state: assignment.state,
            tenant: assignment.tenant.clone(),
            candidates: assignment.candidates.to_vec(),
            ..Number::default()
        })
    }

    fn iter(&self) -> impl Iterator<Item = (u64, &Arc<Assignment>)> {
        self.ids.iter().filter_map(|(key, id)| Some((*key, self.assignments.get(id)?)))
    }

    fn acquire(&mut self, assignment: Assignment) -> u32 {
        let assignment = Arc::new(assignment);
        if let Some(usage) = self.usage.get_mut(&assignment) {
            usage.numbers += 1;
            return usage.id;
        }
        while self.assignments.get(&self.next_id).is_some() {
            self.next_id = self.next_id.wrapping_add(1);
        }
        let id = self.next_id;
        self.assignments.insert(id, assignment.clone());
        self.usage.insert(assignment, Usage { id, numbers: 1 });
        id
    }

    fn release(&mut self, id: u32) {
        let Some(assignment) = self.assignments.get(&id) else { return };
        let Some(usage) = self.usage.get_mut(assignment) else { return };
        usage.numbers -= 1;
        if usage.numbers == 0 {
            self.usage.remove(assignment);
            self.assignments.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::random::splitmix;

    /// Returns a number of one of 1,000 tenants, with an etag and a time of its own.
    fn number(n: u64) -> Number {
        Number {
            e164: format!("+4930{n:08}"),
            state: NumberState::Active.into(),
            tenant: format!("tenant-{}", splitmix(n) % 1_000),
            etag: n.to_string(),
            until_ms: n,
            ..Number::default()
        }
    }

    fn numbers(all: impl Iterator<Item = u64>) -> Numbers {
        let mut numbers = Numbers::default();
        all.for_each(|n| assert!(numbers.put(number(n))));
        numbers
    }

    fn bytes_beyond(numbers: &Numbers, other: &Numbers) -> usize {
        numbers.ids.bytes_beyond(&other.ids)
            + numbers.assignments.bytes_beyond(&other.assignments)
            + numbers.usage.bytes_beyond(&other.usage)
    }

    #[test]
    fn a_number_takes_under_16_bytes_in_any_order_and_frees_them() {
        let shuffled = (0..50_000).map(|n| n * 7_919 % 50_000);
        for mut numbers in [numbers(0..50_000), numbers(shuffled)] {
            assert_eq!((numbers.len(), numbers.assignments.len()), (50_000, 1_000));
            let full = bytes_beyond(&numbers, &Numbers::default());
            assert!(full < 16 * 50_000, "{full}");
            (0..50_000).filter(|n| n % 10 != 0).for_each(|n| numbers.delete(&number(n).e164));
            assert!(bytes_beyond(&numbers, &Numbers::default()) < full / 2);
            (0..50_000).step_by(10).for_each(|n| numbers.delete(&number(n).e164));
            assert_eq!(bytes_beyond(&numbers, &Numbers::default()), 0);
        }
    }

    #[test]
    fn a_change_of_a_shared_table_copies_as_little_at_ten_times_the_size() {
        for size in [5_000, 50_000] {
            let before = numbers(0..size);
            let mut after = before.clone();
            after.put(Number { tenant: "new".into(), ..number(77) });
            let copied = bytes_beyond(&after, &before);
            assert!(copied < 32 << 10, "{copied} bytes at {size} numbers");
            assert_eq!(after.get(&number(77).e164).unwrap().tenant, "new");
            assert_eq!(before.get(&number(77).e164).unwrap().tenant, number(77).tenant);
        }
    }

    #[test]
    fn leading_zeros_do_not_collide_and_other_keys_are_refused() {
        let keys = ["+", "+0", "+49", "+049", "+0049", "+999999999999999999"];
        let named = |key: &str| Number { e164: key.into(), tenant: key.into(), ..<_>::default() };
        let mut numbers = Numbers::default();
        assert!(keys.iter().all(|key| numbers.put(named(key))));
        for key in ["", "49", "++49", "+4a", "+4 9", "+٤٩", "+99999999999999999999"] {
            assert!(!numbers.put(named(key)), "{key}");
            assert_eq!(numbers.get(key), None);
            numbers.delete(key);
        }
        assert_eq!(numbers.messages().collect::<Vec<_>>(), keys.map(named));
    }

    #[test]
    fn random_changes_give_what_a_plain_map_gives() {
        let mut numbers = Numbers { next_id: u32::MAX - 100, ..Numbers::default() };
        let mut model = BTreeMap::new();
        for step in 0..20_000 {
            let random = |salt: u64, below: u64| (splitmix(step * 8 + salt) % below) as u32;
            let e164 = number(random(0, 3_000).into()).e164;
            if random(1, 3) == 0 {
                numbers.delete(&e164);
                model.remove(&e164);
                continue;
            }
            let candidate = RouteCandidate {
                trunk_id: random(2, 4).to_string(),
                app_id: random(3, 4).to_string(),
                priority: random(4, 4),
                weight: random(5, 4),
            };
            let state = random(6, 3) as i32;
            let candidates = vec![candidate; random(7, 3) as usize];
            let number = Number { e164: e164.clone(), state, candidates, ..Number::default() };
            numbers.put(number.clone());
            model.insert(e164, number);
        }
        assert!(numbers.messages().eq(model.values().cloned()));
        assert_eq!(numbers.len(), model.len());
        let used: BTreeSet<_> = model.keys().map(|e164| numbers.get(e164).unwrap()).collect();
        assert_eq!((numbers.assignments.len(), numbers.usage.len()), (used.len(), used.len()));
    }
}
