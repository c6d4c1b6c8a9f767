//! Limits how many requests run at once, and leaves no client more than its share of them.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Result, ensure};

use super::limits::throttled;

pub(super) struct Capacity {
    pub(super) total: usize,
    pub(super) of_client: usize,
}

/// A group, with a client or as a whole.
type Key = (String, Option<String>);

pub struct Slots {
    /// The label of its drops.
    what: &'static str,
    capacity: Capacity,
    taken: Mutex<HashMap<Key, usize>>,
}

pub struct Slot<'a> {
    slots: &'a Slots,
    keys: [Key; 2],
}

impl Slots {
    pub(super) fn new(what: &'static str, capacity: Capacity) -> Self {
        Self { what, capacity, taken: Mutex::default() }
    }

    fn taken(&self) -> MutexGuard<'_, HashMap<Key, usize>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Each group has the whole capacity, so a client must not be able to invent one.
    pub fn take(&self, group: &str, client: &str) -> Result<Slot<'_>> {
        let keys = [None, Some(client.to_owned())].map(|client| (group.to_owned(), client));
        let mut taken = self.taken();
        let [total, of_client] = keys.each_ref().map(|key| taken.get(key).copied().unwrap_or(0));
        let has_room = total < self.capacity.total && of_client < self.capacity.of_client;
        ensure!(has_room, throttled(self.what));
        for key in &keys {
            *taken.entry(key.clone()).or_default() += 1;
        }
        Ok(Slot { slots: self, keys })
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut taken = self.slots.taken();
        for key in &self.keys {
            if let Some((key, count @ 2..)) = taken.remove_entry(key) {
                taken.insert(key, count - 1);
            }
        }
    }
}
