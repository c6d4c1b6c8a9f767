//! This instance's copy of all filters. It has no ids of records, and says only whether a record may have a guessed word.

use std::collections::BTreeSet;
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
    progress: Mutex<Progress>,
    is_loaded: AtomicBool,
}

#[derive(Default)]
struct Progress {
    /// Of the last row that was loaded.
    sequence: i64,
    /// The contacts whose filters are empty, because this instance lacks the key of minors.
    minors: BTreeSet<String>,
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
    fn open(self, desk: &Desk, minors: &mut BTreeSet<String>) -> Entry {
        let Self { id, number, kind, began_at, changed_at, bloom, owner, .. } = self;
        let open =
            || skip_damaged(owner.key(&desk.keys).and_then(|key| Filter::open(&key, &id, &bloom)));
        let filter = owner.is_accessible(&desk.keys).then(open).flatten().unwrap_or_default();
        if !owner.is_accessible(&desk.keys) {
            minors.insert(owner.contact_id);
        }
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

    async fn load(&self, desk: &Desk, Progress { sequence, minors }: &mut Progress) -> Result<()> {
        let select = format!(
            "SELECT s.id, number, sequence, kind, began_at, changed_at, bloom, {} FROM search_index AS s \
             JOIN contact AS k ON k.id = s.contact_id",
            Owner::COLUMNS
        );
        let newer = format!("{select} WHERE sequence > $1 ORDER BY sequence LIMIT {ROWS_AT_ONCE}");
        let of_contact = format!("{select} WHERE s.contact_id = $1");
        loop {
            let rows: Vec<Row> = desk.store.all(&newer, args![*sequence]).await?;
            let has_more = rows.len() == ROWS_AT_ONCE;
            if let Some(last) = rows.last().map(|row| row.sequence) {
                // When a minor becomes an adult, only the contact's own row changes.
                let owners = rows.iter().map(|row| &row.owner);
                let adults = owners
                    .filter(|it| minors.contains(&it.contact_id) && it.is_accessible(&desk.keys));
                let adults = BTreeSet::from_iter(adults.map(|owner| owner.contact_id.clone()));
                self.replace(rows.into_iter().map(|row| row.open(desk, minors)).collect());
                for id in adults {
                    let rows: Vec<Row> = desk.store.all(&of_contact, args![&id]).await?;
                    minors.remove(&id);
                    self.replace(rows.into_iter().map(|row| row.open(desk, minors)).collect());
                }
                *sequence = last;
            }
            if !has_more {
                self.is_loaded.store(true, Ordering::Relaxed);
                return Ok(());
            }
        }
    }

    /// Loads what is new. Returns false instead of waiting for the first loading.
    pub(super) async fn catch_up(&self, desk: &Desk) -> Result<bool> {
        let mut progress = match self.progress.try_lock() {
            Ok(progress) => progress,
            Err(_) if self.is_loaded.load(Ordering::Relaxed) => self.progress.lock().await,
            Err(_) => return Ok(false),
        };
        self.load(desk, &mut progress).await.map(|()| true)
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
pub async fn forget_deleted(desk: &Desk) -> Result<()> {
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
