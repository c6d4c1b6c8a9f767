//! What the log says of drains and takeovers: when one begins and when it ends, however many calls it has.

use std::collections::BTreeMap;

use proto::id::PopId;

use super::Owner;
use crate::call::Name;
use crate::pop::Pop;
use crate::resources::{Notice, Resources};

/// What was said to begin, and not yet to end.
#[derive(Debug, Default)]
pub(super) struct Noticed {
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
    /// Each was a ward, so their bound holds here.
    awaited: Vec<Name>,
    saved: usize,
    gone: usize,
}

impl Resources {
    /// These halves are about to be taken over.
    pub(super) fn notice_takeover<'a>(&mut self, halves: impl Iterator<Item = &'a Owner>) {
        let mut by_pop: BTreeMap<PopId, Vec<Name>> = BTreeMap::new();
        for owner in halves {
            by_pop.entry(owner.pop.clone()).or_default().push(owner.name);
        }
        for (from, names) in by_pop {
            self.notice(Notice::TakingOver { from: from.clone(), halves: names.len() });
            self.guard.noticed.takeovers.entry(from).or_default().awaited.extend(names);
        }
    }
}

impl Pop {
    pub(in crate::pop) fn notice_drain(&mut self) {
        let resources = &mut self.resources;
        let calls = resources.live_calls();
        let (drain, notice) = match (resources.guard.noticed.drain, resources.is_draining()) {
            (None, true) => (Some(Drain::UnderWay), Notice::Draining { calls }),
            (Some(Drain::UnderWay), true) if calls == 0 => (Some(Drain::Done), Notice::Drained),
            (Some(_), false) if !resources.is_closing() => (None, Notice::DrainEnded),
            _ => return,
        };
        resources.guard.noticed.drain = drain;
        resources.notice(notice);
    }

    /// This runs after every event, so it looks no further than the first half that is still under way.
    pub(in crate::pop) fn notice_takeovers_done(&mut self) {
        let mut takeovers = std::mem::take(&mut self.resources.guard.noticed.takeovers);
        takeovers.retain(|from, tally| {
            while let Some(name) = tally.awaited.last() {
                match self.resources.guard.halves.get(name) {
                    Some(key) if self.is_moving(*key) => return true,
                    Some(_) => tally.saved += 1,
                    None => tally.gone += 1,
                }
                tally.awaited.pop();
            }
            let (saved, gone) = (tally.saved, tally.gone);
            self.resources.notice(Notice::TookOver { from: from.clone(), saved, gone });
            false
        });
        self.resources.guard.noticed.takeovers = takeovers;
    }
}
