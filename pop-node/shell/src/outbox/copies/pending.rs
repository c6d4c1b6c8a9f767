//! This node's own pending deliveries, and which node has the copy of each.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use proto::id::PopId;

use super::item::{Batch, Item, Key, Mask};

/// An hour of voicemail, or about 40,000 events.
pub(super) const APP_BYTES_MAX: usize = 64 << 20;
const BYTES_MAX: usize = 256 << 20;
/// A batch ends with the item that reaches this size.
const BATCH_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Pending {
    entries: BTreeMap<Key, Entry>,
    apps: BTreeMap<String, App>,
    /// For each node to which a stream is open, the keys whose state it has yet to be sent.
    changed: BTreeMap<PopId, BTreeSet<Key>>,
    bytes: usize,
    sequence: u64,
}

struct Entry {
    item: Item,
    standby: Option<PopId>,
}

#[derive(Default)]
struct App {
    bytes: usize,
    unassigned: BTreeSet<Key>,
    has_overflowed: bool,
}

impl Pending {
    /// Replaces an item with the same key. Returns whether there was room.
    pub(super) fn add(&mut self, mut item: Item) -> bool {
        self.remove(&item.key);
        self.sequence += 1;
        item.sequence = self.sequence;
        let size = item.size();
        if self.bytes + size > BYTES_MAX || self.bytes_of(&item.app) + size > APP_BYTES_MAX {
            self.apps.entry(item.app).or_default().has_overflowed = true;
            return false;
        }
        let app = self.apps.entry(item.app.clone()).or_default();
        app.bytes += size;
        app.unassigned.insert(item.key.clone());
        self.bytes += size;
        self.entries.insert(item.key.clone(), Entry { item, standby: None });
        true
    }

    fn bytes_of(&self, app: &str) -> usize {
        self.apps.get(app).map_or(0, |app| app.bytes)
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Item> {
        let Entry { item, standby } = self.entries.remove(key)?;
        self.bytes -= item.size();
        if let Some(app) = self.apps.get_mut(&item.app) {
            app.bytes -= item.size();
            app.unassigned.remove(key);
        }
        if self.bytes_of(&item.app) == 0 {
            self.apps.remove(&item.app);
        }
        if self.bytes == 0 {
            self.apps.clear();
        }
        if let Some(changed) = standby.and_then(|node| self.changed.get_mut(&node)) {
            changed.insert(key.clone());
        }
        Some(item)
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.entries.contains_key(key)
    }

    pub(super) fn has_stream(&self, node: &PopId) -> bool {
        self.changed.contains_key(node)
    }

    pub(super) fn open_stream(&mut self, node: PopId) {
        self.changed.insert(node, BTreeSet::new());
    }

    pub(super) fn close_stream(&mut self, node: &PopId) {
        self.changed.remove(node);
        self.unassign(|_, standby| standby == node);
    }

    /// Takes back the copies for whose app and standby `is_wrong` holds.
    pub(super) fn unassign(&mut self, is_wrong: impl Fn(&str, &PopId) -> bool) {
        for (key, Entry { item, standby }) in &mut self.entries {
            let Some(node) = standby.take_if(|node| is_wrong(&item.app, node)) else { continue };
            self.apps.entry(item.app.clone()).or_default().unassigned.insert(key.clone());
            if let Some(changed) = self.changed.get_mut(&node) {
                changed.insert(key.clone());
            }
        }
    }

    /// Gives the items without a standby to the first of `nodes` that may have their app's data.
    pub(super) fn assign(&mut self, nodes: &[PopId], may_hold: impl Fn(&str, &PopId) -> bool) {
        for (name, app) in &mut self.apps {
            let Some(node) = nodes.iter().find(|node| may_hold(name, node)) else { continue };
            let Some(changed) = self.changed.get_mut(node) else { continue };
            for key in std::mem::take(&mut app.unassigned) {
                self.entries.entry(key.clone()).and_modify(|it| it.standby = Some(node.clone()));
                changed.insert(key);
            }
        }
    }

    pub(super) fn poll_batch(&mut self, node: &PopId) -> Option<Batch> {
        let changed = self.changed.get_mut(node)?;
        let mut batch = Batch::default();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(key) = changed.pop_first()
        {
            bytes += key.len();
            match self.entries.get(&key).filter(|entry| entry.standby.as_ref() == Some(node)) {
                Some(Entry { item, .. }) => {
                    bytes += item.encoded_len();
                    batch.put.push(item.clone());
                }
                None => batch.remove.push(key),
            }
        }
        (bytes > 0).then_some(batch)
    }

    /// Masks events, and removes callbacks.
    pub(super) fn erase(&mut self, mask: Mask<'_>) {
        let find = |(key, entry): (&Key, &Entry)| Some((key.clone(), mask(&entry.item.line)?));
        for (key, line) in Vec::from_iter(self.entries.iter().filter_map(find)) {
            if let Some(item) = self.remove(&key).filter(Item::is_event) {
                self.add(Item { line: line.into(), ..item });
            }
        }
    }

    /// Returns how many items have a standby, and how many have none.
    pub(super) fn count(&self) -> (usize, usize) {
        let unassigned = self.apps.values().map(|app| app.unassigned.len()).sum();
        (self.entries.len().saturating_sub(unassigned), unassigned)
    }

    pub(super) fn apps_without_standby(&self) -> impl Iterator<Item = &String> {
        self.apps.iter().filter(|(_, app)| !app.unassigned.is_empty()).map(|(name, _)| name)
    }

    pub(super) fn apps_without_room(&self) -> impl Iterator<Item = &String> {
        self.apps.iter().filter(|(_, app)| app.has_overflowed).map(|(name, _)| name)
    }
}
