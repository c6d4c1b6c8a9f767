//! Logs the start and end of each drain and takeover once, however many calls it has.

use std::collections::BTreeMap;

use proto::id::{CallId, PopId};
use proto::time::Instant;

use super::{Owner, Takeover};
use crate::call::{Call, MediaCheck, Name};
use crate::history::MoveReason;
use crate::resources::Notice;

/// Drains and takeovers whose start has been logged, but not yet their end.
#[derive(Debug, Default)]
pub(super) struct LoggedEvents {
    drain: Option<Drain>,
    takeovers: BTreeMap<PopId, Tally>,
}

#[derive(Debug, Clone, Copy)]
enum Drain {
    UnderWay,
    Done,
}

#[derive(Debug, Default)]
struct Tally {
    /// Each had a checkpoint here, so the bound of those holds.
    awaited: Vec<Name>,
    saved: usize,
    gone: usize,
    /// Both halves of a call are adjacent in `awaited`, and count as one call.
    last_saved: Option<CallId>,
}

impl Takeover<'_> {
    pub(super) fn notice_drain(&mut self) {
        let calls = self.resources.live_calls();
        let (drain, notice) =
            match (self.guard.noticed.drain, self.guard.is_draining(self.resources)) {
                (None, true) => (Some(Drain::UnderWay), Notice::Draining { calls }),
                (Some(Drain::UnderWay), true) if calls == 0 => (Some(Drain::Done), Notice::Drained),
                (Some(_), false) if !self.resources.is_closing() => (None, Notice::DrainEnded),
                _ => return,
            };
        self.guard.noticed.drain = drain;
        self.resources.notice(notice);
    }

    /// Runs after every event, so it stops at the first half that is still under way.
    pub(super) fn notice_takeovers_done(&mut self, now: Instant) {
        let mut takeovers = std::mem::take(&mut self.guard.noticed.takeovers);
        takeovers.retain(|from, tally| {
            while let Some(name) = tally.awaited.last() {
                let call = self.guard.halves.get(name).and_then(|key| self.calls.get(key));
                match call.map(Call::media_check) {
                    Some(_) if call.is_some_and(Call::is_moving) => return true,
                    Some(MediaCheck::Pending(_)) => return true,
                    None if self.guard.queue.contains(*name) => return true,
                    Some(MediaCheck::Passed) => {
                        tally.saved += 1;
                        if tally.last_saved.replace(name.call_id) != Some(name.call_id) {
                            self.resources.symptoms.count_takeover(from, now);
                        }
                    }
                    Some(MediaCheck::Failed) | None => tally.gone += 1,
                }
                tally.awaited.pop();
            }
            let saved = tally.saved;
            let gone = tally.gone;
            self.resources.notice(Notice::TookOver { from: from.clone(), saved, gone });
            false
        });
        self.guard.noticed.takeovers = takeovers;
    }

    /// Notes that `halves` are about to be taken over. A partner's planned move is no failure.
    pub(super) fn notice_takeover<'a>(&mut self, halves: impl Iterator<Item = &'a Owner>) {
        let mut by_pop: BTreeMap<PopId, Vec<Name>> = BTreeMap::new();
        let pair = &self.guard.pair;
        for owner in halves.filter(|it| pair.move_reason(&it.pop, it.epoch) == MoveReason::PopLost)
        {
            by_pop.entry(owner.pop.clone()).or_default().push(owner.name);
        }
        for (from, names) in by_pop {
            // Declined halves come one by one, and join the takeover that is under way.
            if !self.guard.noticed.takeovers.contains_key(&from) {
                let halves = names.len();
                self.resources.notice(Notice::TakingOver { from: from.clone(), halves });
            }
            self.guard.noticed.takeovers.entry(from).or_default().awaited.extend(names);
        }
    }

    pub(super) fn notice_abroad(&mut self) {
        self.resources.counters.halves_guarded_abroad += 1;
        if !std::mem::replace(&mut self.guard.noticed_abroad, true) {
            self.resources.notice(Notice::GuardedAbroad);
        }
    }
}
