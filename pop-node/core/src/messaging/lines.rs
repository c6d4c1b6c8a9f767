//! What the calls at this POP show on busy lamps.
//!
//! All calls are read once, when the first subject is watched. After that only those that change are.

use std::collections::{BTreeMap, BTreeSet};

use proto::id::TrunkId;

use super::documents::LineState;
use crate::call::{Call, Calls, Phase, Side};
use crate::resources::{CallKey, Resources};

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Lines {
    /// The rank that each half shows, and its subjects.
    halves: BTreeMap<CallKey, (u64, Vec<String>)>,
    /// The number of halves by subject and rank; none is 0.
    counts: BTreeMap<(String, u64), usize>,
}

fn describe(call: &Call, resources: &Resources) -> Option<(u64, Vec<String>)> {
    let half = &call.half;
    let is_caller = half.side == Side::Ingress;
    let line = match call.phase() {
        Phase::SettingUp if is_caller => LineState::Calling,
        Phase::SettingUp => LineState::Ringing,
        Phase::Answered => LineState::Talking,
        Phase::Ending => return None,
    };
    let number = if is_caller { half.record.from.as_ref() } else { Some(&half.record.to) };
    // While several accounts ring, the peer of the half is only the one that spoke last.
    let ringing = match line {
        LineState::Ringing => resources.ring_group(&half.leg.trunk),
        LineState::Calling | LineState::Talking => Vec::new(),
    };
    let accounts = ringing.iter().chain([half.peer_trunk()]).map(TrunkId::as_str);
    let subjects = accounts.chain(number.map(|number| number.as_str()));
    Some((line as u64, subjects.map(str::to_owned).collect()))
}

impl Lines {
    /// Returns the highest rank among the calls of a subject, or 0 without any.
    pub(super) fn rank(&self, subject: &str) -> u64 {
        let mut ranks = self.counts.range((subject.to_owned(), 0)..=(subject.to_owned(), u64::MAX));
        ranks.next_back().map_or(0, |((_, rank), _)| *rank)
    }

    /// Reads the calls that have changed, and returns the watched subjects whose rank is another now.
    pub(crate) fn update(
        &mut self,
        calls: &mut Calls,
        resources: &Resources,
        is_watched: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        let changed = calls.lookup.take_changes();
        let mut before = BTreeMap::new();
        for key in changed.unwrap_or_else(|| calls.iter().map(|(key, _)| *key).collect()) {
            let old = self.halves.remove(&key);
            let new = calls.get(&key).and_then(|call| describe(call, resources));
            if old != new {
                let subjects = old.iter().chain(&new).flat_map(|(_, subjects)| subjects);
                for subject in subjects.filter(|subject| is_watched(subject)) {
                    before.entry(subject.clone()).or_insert_with(|| self.rank(subject));
                }
                self.count(old.as_ref(), -1);
                self.count(new.as_ref(), 1);
            }
            self.halves.extend(new.map(|new| (key, new)));
        }
        before.retain(|subject, rank| self.rank(subject) != *rank);
        before.into_keys().collect()
    }

    /// Forgets all, and stops following changes until the next update.
    pub(crate) fn clear(&mut self, calls: &mut Calls) {
        calls.lookup.ignore_changes();
        *self = Self::default();
    }

    fn count(&mut self, half: Option<&(u64, Vec<String>)>, change: isize) {
        let Some((rank, subjects)) = half else { return };
        for subject in subjects {
            let line = (subject.clone(), *rank);
            let count = self.counts.remove(&line).unwrap_or(0).saturating_add_signed(change);
            if count > 0 {
                self.counts.insert(line, count);
            }
        }
    }
}
