//! The copies that this node holds for others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::id::PopId;

use super::item::{Batch, Item, Key, Mask};
use crate::link::Instance;

/// A process that restarts, or a link that returns, within this time causes no repeated delivery.
pub(super) const TAKEOVER_DELAY: Duration = Duration::from_secs(10);
const BYTES_MAX: usize = 512 << 20;

pub(super) type Process = (PopId, Instance);

#[derive(Default)]
pub(super) struct Held {
    origins: BTreeMap<Process, Origin>,
    streams: u64,
}

#[derive(Default)]
struct Origin {
    stream: u64,
    lost_at: Option<Instant>,
    items: BTreeMap<Key, Item>,
    bytes: usize,
}

impl Origin {
    fn remove(&mut self, key: &Key) {
        self.bytes -= self.items.remove(key).map_or(0, |item| item.size());
    }
}

impl Held {
    /// Returns the stream's number. The process is alive, and sends again what is still pending.
    pub(super) fn open_stream(&mut self, process: Process) -> u64 {
        self.streams += 1;
        self.origins.insert(process, Origin { stream: self.streams, ..Origin::default() });
        self.streams
    }

    pub(super) fn close_stream(&mut self, stream: u64, now: Instant) {
        for origin in self.origins.values_mut().filter(|origin| origin.stream == stream) {
            origin.lost_at = Some(now);
        }
    }

    pub(super) fn has_stream(&self, node: &PopId) -> bool {
        self.origins.iter().any(|((id, _), origin)| id == node && origin.lost_at.is_none())
    }

    /// Returns the items that found no room, or `None` if a newer stream has replaced this one.
    pub(super) fn apply(
        &mut self,
        process: &Process,
        stream: u64,
        batch: Batch,
    ) -> Option<Vec<Item>> {
        self.origins.get(process).filter(|origin| origin.stream == stream)?;
        // A new process answers for what it has found on the disk of the old one.
        for (_, origin) in self.origins.iter_mut().filter(|((id, _), _)| *id == process.0) {
            let keys = batch.put.iter().map(|item| &item.key).chain(&batch.remove);
            keys.for_each(|key| origin.remove(key));
        }
        let mut bytes: usize = self.origins.values().map(|origin| origin.bytes).sum();
        let origin = self.origins.get_mut(process)?;
        let mut refused = Vec::new();
        for item in batch.put {
            if bytes + item.size() > BYTES_MAX {
                refused.push(item);
                continue;
            }
            origin.remove(&item.key);
            bytes += item.size();
            origin.bytes += item.size();
            origin.items.insert(item.key.clone(), item);
        }
        Some(refused)
    }

    /// Returns the items of the processes that are lost, in the order in which each had made them.
    pub(super) fn poll_takeover(&mut self, now: Instant) -> Vec<Item> {
        let is_due = |origin: &Origin| origin.lost_at.is_some_and(|at| at + TAKEOVER_DELAY <= now);
        let lost = self.origins.extract_if(.., |_, origin| is_due(origin));
        let mut items = Vec::from_iter(lost.flat_map(|(_, origin)| origin.items.into_values()));
        items.sort_by_key(|item| item.sequence);
        items
    }

    /// Masks events, and removes callbacks. Returns how many have had the number.
    pub(super) fn erase(&mut self, mask: Mask<'_>, only_finds: bool) -> u64 {
        let mut count = 0;
        for origin in self.origins.values_mut() {
            origin.items.retain(|_, item| {
                let Some(line) = mask(&item.line) else { return true };
                count += 1;
                if !only_finds {
                    item.line = line.into();
                }
                only_finds || item.is_event()
            });
            origin.bytes = origin.items.values().map(Item::size).sum();
        }
        count
    }

    pub(super) fn count(&self) -> usize {
        self.origins.values().map(|origin| origin.items.len()).sum()
    }
}
