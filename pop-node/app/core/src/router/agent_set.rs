//! A set of agents with one bit for each, so that a class of tickets meets 64 agents in one step.

use super::Slot;

const BITS: usize = u64::BITS as usize;

#[derive(Debug, Clone, Default)]
pub(super) struct AgentSet(Vec<u64>);

impl AgentSet {
    /// Returns whether the set changed.
    pub(super) fn set(&mut self, slot: Slot, is_member: bool) -> bool {
        if self.contains(slot) == is_member {
            return false;
        }
        self.0.resize(self.0.len().max(slot / BITS + 1), 0);
        if let Some(word) = self.0.get_mut(slot / BITS) {
            *word ^= 1 << (slot % BITS);
        }
        true
    }

    pub(super) fn contains(&self, slot: Slot) -> bool {
        self.0.get(slot / BITS).is_some_and(|word| word & (1 << (slot % BITS)) != 0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(super) fn intersects(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).any(|(ours, theirs)| ours & theirs != 0)
    }

    pub(super) fn retain(&mut self, other: &Self) {
        self.0.truncate(other.0.len());
        self.0.iter_mut().zip(&other.0).for_each(|(ours, theirs)| *ours &= theirs);
    }

    pub(super) fn intersection(&self, other: &Self) -> Self {
        Self(self.0.iter().zip(&other.0).map(|(ours, theirs)| ours & theirs).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Slot> {
        self.0.iter().enumerate().flat_map(|(index, word)| {
            let mut rest = *word;
            std::iter::from_fn(move || {
                let bit = (rest != 0).then(|| rest.trailing_zeros() as usize)?;
                rest &= rest - 1;
                Some(index * BITS + bit)
            })
        })
    }
}

impl FromIterator<Slot> for AgentSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::default();
        for slot in slots {
            set.set(slot, true);
        }
        set
    }
}
