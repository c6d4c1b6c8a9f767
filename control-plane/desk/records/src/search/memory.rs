//! This instance's copy of all filters. It has no ids, and says only whether a record may have a guessed word.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use anyhow::Result;
use desk_platform::store::args;
use desk_platform::{Desk, Timestamp};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::filter::Filter;
use super::kind::Kind;
use super::source::{Owner, skip_damaged};

const ROWS_AT_ONCE: usize = 1_000;
const ENTRIES_PER_COUNT: usize = 10_000;

pub(super) struct Entry {
    pub(super) number: i64,
    pub(super) kind: Kind,
    pub(super) began_at: Timestamp,
    pub(super) changed_at: Timestamp,
    /// Empty if this instance cannot decrypt it.
    pub(super) filter: Filter,
}

#[derive(Default)]
pub(super) struct Memory {
    /// Sorted by number.
    entries: RwLock<Vec<Entry>>,
    /// Of the last row that was loaded.
    sequence: Mutex<i64>,
    is_loaded: AtomicBool,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    number: i64,
    sequence: i64,
    kind: Kind,
    began_at: Timestamp,
    changed_at: Timestamp,
    bloom: String,
    #[serde(flatten)]
    owner: Owner,
}

impl Row {
    fn open(self, desk: &Desk) -> Entry {
        let Self { id, number, kind, began_at, changed_at, bloom, owner, .. } = self;
        let open =
            || skip_damaged(owner.key(&desk.keys).and_then(|key| Filter::open(&key, &id, &bloom)));
        let filter = owner.is_accessible(&desk.keys).then(open).flatten().unwrap_or_default();
        Entry { number, kind, began_at, changed_at, filter }
    }
}

impl Memory {
    pub(super) fn entries(&self) -> RwLockReadGuard<'_, Vec<Entry>> {
        self.entries.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn entries_mut(&self) -> RwLockWriteGuard<'_, Vec<Entry>> {
        self.entries.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn replace(&self, new: Vec<Entry>) {
        let mut entries = self.entries_mut();
        let mut added = Vec::new();
        for entry in new {
            let index = entries.binary_search_by_key(&entry.number, |old| old.number).ok();
            match index.and_then(|index| entries.get_mut(index)) {
                Some(old) => *old = entry,
                None => added.push(entry),
            }
        }
        if !added.is_empty() {
            entries.extend(added);
            entries.sort_by_key(|entry| entry.number);
        }
    }

    async fn load(&self, desk: &Desk, sequence: &mut i64) -> Result<()> {
        let sql = format!(
            "SELECT s.id, number, sequence, kind, began_at, changed_at, bloom, {} FROM search_index AS s \
             JOIN contact AS k ON k.id = s.contact_id WHERE sequence > $1 ORDER BY sequence LIMIT {ROWS_AT_ONCE}",
            Owner::COLUMNS
        );
        loop {
            let rows: Vec<Row> = desk.store.all(&sql, args![*sequence]).await?;
            let has_more = rows.len() == ROWS_AT_ONCE;
            if let Some(last) = rows.last() {
                *sequence = last.sequence;
                self.replace(rows.into_iter().map(|row| row.open(desk)).collect());
            }
            if !has_more {
                self.is_loaded.store(true, Ordering::Relaxed);
                return Ok(());
            }
        }
    }

    /// Loads what is new. Returns false instead of waiting for the first loading.
    pub(super) async fn catch_up(&self, desk: &Desk) -> Result<bool> {
        let mut sequence = match self.sequence.try_lock() {
            Ok(sequence) => sequence,
            Err(_) if self.is_loaded.load(Ordering::Relaxed) => self.sequence.lock().await,
            Err(_) => return Ok(false),
        };
        self.load(desk, &mut sequence).await.map(|()| true)
    }
}

pub(super) async fn follow(desk: &Desk) -> Result<()> {
    desk.state::<Memory>().catch_up(desk).await.map(drop)
}

/// Returns the number of filters that this instance holds.
pub fn count_in_memory(desk: &Desk) -> usize {
    desk.state::<Memory>().entries().len()
}

/// Drops the filters whose rows are gone. A deleted row leaves no trace, so it compares counts.
pub(super) async fn forget_deleted(desk: &Desk) -> Result<()> {
    let memory = desk.state::<Memory>();
    let ranges = Vec::from_iter(
        memory
            .entries()
            .chunks(ENTRIES_PER_COUNT)
            .filter_map(|chunk| Some((chunk.first()?.number, chunk.last()?.number, chunk.len()))),
    );
    for (first, last, count) in ranges {
        let sql = "SELECT COUNT(*) FROM search_index WHERE number BETWEEN $1 AND $2";
        if desk.store.one(sql, args![first, last]).await? == Some(count) {
            continue;
        }
        let sql = "SELECT number FROM search_index WHERE number BETWEEN $1 AND $2 ORDER BY number";
        let stored: Vec<i64> = desk.store.all(sql, args![first, last]).await?;
        memory.entries_mut().retain(|Entry { number, .. }| {
            !(first..=last).contains(number) || stored.binary_search(number).is_ok()
        });
    }
    Ok(())
}
