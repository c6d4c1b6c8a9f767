//! Builds the filters of queued records.
//!
//! It reads outside any transaction, and then stores only the filters that nobody else has replaced meanwhile.
//! So the lease merely saves work, and a change that arrives in between has its own row in the queue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use desk_platform::keys::Key;
use desk_platform::store::{Db, args, label};
use desk_platform::{Desk, Timestamp, new_id, now};
use serde::Deserialize;

use super::bind_list;
use super::filter::{Builder, Filter};
use super::kind::{Columns, Kind};
use super::queue::{Mark, Position};
use super::source::{Owner, Reader, Text, read_texts, skip_damaged};
use super::words::{VERSION, Words};

const LEASE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const SEQUENCE: &str = "search_sequence";

struct Holder(String);

impl Default for Holder {
    fn default() -> Self {
        Self(new_id())
    }
}

#[derive(Deserialize)]
struct Stored {
    id: String,
    number: i64,
    sequence: i64,
    stamp: i64,
    bloom: String,
}

#[derive(Deserialize)]
struct Record {
    id: String,
    began_at: Timestamp,
    changed_at: Timestamp,
    stamp: i64,
    #[serde(flatten)]
    owner: Owner,
}

struct Update {
    kind: Kind,
    record: Record,
    /// `None` if it is damaged, or a minor's on an instance without their key.
    key: Option<Key>,
    builder: Builder,
}

/// Empties the queue. Recent changes come before each batch of the backlog.
pub async fn index_queued(desk: &Desk) -> Result<()> {
    let mut backlog = Position::of_backlog();
    loop {
        let mut changes = Position::of_changes();
        while let Some(marks) = changes.next(desk).await? {
            if !index_with_lease(desk, marks).await? {
                return Ok(());
            }
        }
        let Some(marks) = backlog.next(desk).await? else { return Ok(()) };
        if !index_with_lease(desk, marks).await? {
            return Ok(());
        }
    }
}

/// Returns false if another instance has the lease. Those without the key of minors have one of their own.
async fn index_with_lease(desk: &Desk, marks: Vec<Mark>) -> Result<bool> {
    let lease = if desk.keys.of_class(true).is_ok() { "search_all" } else { "search_adults" };
    if !desk.store.lease(lease, &desk.state::<Holder>().0, LEASE).await? {
        return Ok(false);
    }
    let busy = index(desk, marks).await?;
    if !busy.is_empty() {
        tokio::time::sleep(RETRY_PAUSE).await;
        index(desk, busy).await?;
    }
    Ok(true)
}

/// Returns the marks of the records that somebody else was changing.
async fn index(desk: &Desk, mut marks: Vec<Mark>) -> Result<Vec<Mark>> {
    let mut db = desk.store.read().await?;
    let mut args = Vec::new();
    let list = bind_list(&mut args, marks.iter().map(|mark| &mark.record_id));
    let sql = format!("SELECT * FROM search_index WHERE id IN ({list})");
    let rows: Vec<Stored> = db.all(&sql, args).await?;
    let stored = BTreeMap::from_iter(rows.into_iter().map(|row| (row.id.clone(), row)));
    let mut updates = Vec::new();
    for kind in Kind::ALL {
        let own = Vec::from_iter(marks.iter().filter(|mark| mark.kind == kind));
        if !own.is_empty() {
            updates.extend(build(desk, &mut db, kind, &own, &stored).await?);
        }
    }
    drop(db);
    for update in updates.extract_if(.., |update| !update.record.owner.is_accessible(&desk.keys)) {
        marks.retain(|mark| mark.record_id != update.record.id);
    }
    if marks.is_empty() { Ok(marks) } else { store(desk, marks, &stored, updates).await }
}

/// Leaves out the records that are gone.
async fn build(
    desk: &Desk,
    db: &mut Db,
    kind: Kind,
    marks: &[&Mark],
    stored: &BTreeMap<String, Stored>,
) -> Result<Vec<Update>> {
    let Columns { table, contact_id, began_at, changed_at, stamp } = kind.columns();
    let mut args = Vec::new();
    let sql = format!(
        "SELECT c.id, {began_at} AS began_at, {changed_at} AS changed_at, {stamp} + {VERSION} AS stamp, {} \
         FROM {table} AS c JOIN contact AS k ON k.id = {contact_id} WHERE c.id IN ({})",
        Owner::COLUMNS,
        bind_list(&mut args, marks.iter().map(|mark| &mark.record_id))
    );
    let whole = marks.iter().filter(|mark| mark.part_id.is_none());
    let whole = BTreeSet::from_iter(whole.map(|mark| &mark.record_id));
    let mut updates = Vec::new();
    for mut record in db.all::<Record>(&sql, args).await? {
        let owner = &record.owner;
        let key = owner.is_accessible(&desk.keys).then(|| skip_damaged(owner.key(&desk.keys)));
        let key = key.flatten();
        let mut builder = Builder::Collecting(Vec::new());
        if let Some((key, old)) = key.as_ref().zip(stored.get(&record.id))
            && !whole.contains(&record.id)
            && let Ok(filter) = Filter::open(key, &old.id, &old.bloom)
        {
            builder = Builder::Filling(filter);
            // A newer stamp may stand for texts that are not read now.
            record.stamp = old.stamp;
        }
        updates.push(Update { kind, record, key, builder });
    }
    let add = |builder: &mut Builder, text: Text| {
        Words::new(&text.text).stored_tokens(text.part, |token| builder.add(token));
    };
    let parts = Vec::from_iter(marks.iter().filter_map(|mark| mark.part_id.as_deref()));
    let filling = updates.iter_mut().filter(|update| !update.builder.needs_all());
    let readers = filling.filter_map(Update::reader).collect();
    read_texts(desk, db, kind, readers, Some(&parts), &add).await?;
    let mut readers = Vec::new();
    for update in updates.iter_mut().filter(|update| update.builder.needs_all()) {
        update.builder = Builder::Collecting(Vec::new());
        readers.extend(update.reader());
    }
    read_texts(desk, db, kind, readers, None, &add).await?;
    Ok(updates)
}

impl Update {
    fn reader(&mut self) -> Option<Reader<'_, Builder>> {
        Some(Reader { id: &self.record.id, key: self.key.as_ref()?, state: &mut self.builder })
    }
}

/// Returns the records that another indexer has stored meanwhile, or whose contact or row is locked or erased. It
/// locks the others, and waits for none, so that it cannot deadlock with an erasure or an expiry.
async fn find_busy(
    db: &mut Db,
    marks: &[Mark],
    stored: &BTreeMap<String, Stored>,
    updates: &[Update],
) -> Result<BTreeSet<String>> {
    let mut args = Vec::new();
    let list = bind_list(&mut args, updates.iter().map(|update| &update.record.owner.contact_id));
    let sql = format!("SELECT id FROM contact WHERE id IN ({list}) FOR UPDATE SKIP LOCKED");
    let locked = BTreeSet::<String>::from_iter(db.all(&sql, args).await?);
    let mut args = Vec::new();
    let list = bind_list(&mut args, marks.iter().map(|mark| &mark.record_id));
    let sql = format!("SELECT id, sequence FROM search_index WHERE id IN ({list})");
    let locking = format!("{sql} FOR UPDATE SKIP LOCKED");
    let current = BTreeMap::<String, i64>::from_iter(db.all(&sql, args.clone()).await?);
    let own = BTreeMap::<String, i64>::from_iter(db.all(&locking, args).await?);
    let held = current.keys().filter(|id| !own.contains_key(*id));
    let ids = marks.iter().map(|mark| &mark.record_id);
    let replaced = ids.filter(|id| current.get(*id) != stored.get(*id).map(|old| &old.sequence));
    let unlocked =
        updates.iter().filter(|update| !locked.contains(&update.record.owner.contact_id));
    Ok(replaced.chain(held).chain(unlocked.map(|update| &update.record.id)).cloned().collect())
}

async fn store(
    desk: &Desk,
    marks: Vec<Mark>,
    stored: &BTreeMap<String, Stored>,
    updates: Vec<Update>,
) -> Result<Vec<Mark>> {
    let mut db = desk.store.write().await?;
    // Instances follow the sequence, so its numbers must be committed in order.
    db.lock(SEQUENCE).await?;
    let busy = find_busy(&mut db, &marks, stored, &updates).await?;
    let last = db.meta(SEQUENCE).await?.and_then(|text| text.parse().ok()).unwrap_or(0);
    // With the time in it, it also rises if a standby that lags is promoted.
    let mut sequence = now().as_millis().saturating_mul(1_000).max(last);
    let mut rows = Vec::new();
    for Update { kind, record, key, builder } in updates {
        let Record { id, began_at, changed_at, stamp, owner } = record;
        if busy.contains(&id) {
            continue;
        }
        sequence += 1;
        let number = stored.get(&id).map_or(sequence, |old| old.number);
        let bloom = key.map(|key| builder.finish().seal(&key, &id)).transpose()?;
        let mut row = args![id, owner.contact_id, number, sequence, stamp, began_at, changed_at];
        row.extend([label(&kind), bloom.unwrap_or_default().into()]);
        rows.push(row);
    }
    let (left, done): (Vec<_>, Vec<_>) =
        marks.into_iter().partition(|mark| busy.contains(&mark.record_id));
    let records = Vec::from_iter(done.iter().map(|mark| &mark.record_id));
    let marks = Vec::from_iter(done.iter().map(|mark| &mark.id));
    for (table, ids) in [("search_index", records), ("search_queue", marks)] {
        let mut args = Vec::new();
        let sql = format!("DELETE FROM {table} WHERE id IN ({})", bind_list(&mut args, ids));
        db.run(&sql, args).await?;
    }
    let target =
        "search_index (id, contact_id, number, sequence, stamp, began_at, changed_at, kind, bloom)";
    db.insert(target, rows).await?;
    db.set_meta(SEQUENCE, &sequence.to_string()).await?;
    db.commit().await?;
    Ok(left)
}
