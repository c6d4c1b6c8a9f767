//! Puts the calls of a lost POP on record that no standby has taken over or ended, as when the first standby never
//! got their checkpoints. The lost POP's own records may be gone with its disk.

use std::collections::VecDeque;

use proto::time::{Duration, Instant};

use super::{Owner, Takeover};
use crate::resources::PopCommand;

/// By then a standby has usually announced its takeover, and the busiest moment is over.
const DELAY: Duration = Duration::from_secs(5);
/// So many halves are looked at in one turn, which the shell's queue for the disk has room for.
const SLICE: usize = 64;
const SLICE_INTERVAL: Duration = Duration::from_millis(20);

/// Each entry had a checkpoint here, so the bound of those holds.
#[derive(Debug, Default)]
pub(super) struct Unclaimed {
    /// Each with the time at which it was found lost.
    halves: VecDeque<(Instant, Owner)>,
    next_slice: Instant,
}

impl Unclaimed {
    pub(super) fn watch(&mut self, lost: Vec<Owner>, now: Instant) {
        self.halves.extend(lost.into_iter().map(|owner| (now, owner)));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.halves.front().map(|(lost, _)| (*lost + DELAY).max(self.next_slice))
    }
}

impl Takeover<'_> {
    pub(super) fn record_unclaimed(&mut self, now: Instant) {
        if self.guard.unclaimed.deadline().is_none_or(|at| now < at) {
            return;
        }
        self.guard.unclaimed.next_slice = now + SLICE_INTERVAL;
        for _ in 0..SLICE {
            let due = self.guard.unclaimed.halves.pop_front_if(|(lost, _)| *lost + DELAY <= now);
            let Some((lost, owner)) = due else { return };
            self.record_if_held(&owner, lost);
        }
    }

    /// Runs before all checkpoints are dropped.
    pub(super) fn record_all_unclaimed(&mut self) {
        for (lost, owner) in std::mem::take(&mut self.guard.unclaimed.halves) {
            self.record_if_held(&owner, lost);
        }
    }

    fn record_if_held(&mut self, owner: &Owner, lost: Instant) {
        let Some(half) = self.guard.restore(owner) else { return };
        for cdr in half.to_interim_cdrs(&owner.pop, lost) {
            self.resources.command(PopCommand::PartialCdr(Box::new(cdr)));
        }
    }
}
