//! Changes that a restore must not undo, such as a revocation or an opt-out.
//!
//! Each is a statement. It is stored with its transaction, and moved to the files within a second. A database
//! that lacks its id is from an earlier time, and runs it again. Later versions run it too, so it names only
//! ids, keyed hashes and staff, cannot fail on a missing or an existing row, and may be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::store::{Cell, Db, Treatment, args, placeholders};
use crate::{App, Desk, MINUTE, SECOND, Timestamp, audit, new_id, now};

pub const FOLDER: &str = "journal";
const FLUSH_INTERVAL: Duration = SECOND;
const BATCH: usize = 200;
/// The row of `meta` with an id from before the database's first entry.
const SINCE: &str = "journal_since";

/// An id, and a statement with its parameters as JSON.
type Entry = (String, String);

pub fn register(app: &mut App) {
    app.folder(FOLDER);
    app.tables(Treatment::Retained, &["journal"]);
    app.periodic("journal", FLUSH_INTERVAL, |desk| Box::pin(flush(desk)));
}

/// Stores a statement that only a restored database is to run.
pub async fn record(db: &mut Db, sql: &str, values: Vec<Cell>) -> Result<()> {
    let statement = serde_json::to_string(&(sql, values))?;
    let sql = "INSERT INTO journal (id, at, statement) VALUES ($1, $2, $3)";
    db.run(sql, args![new_id(), now(), statement]).await.map(drop)
}

/// Does what [`Db::run`] does, and records the statement if it has changed a row.
pub async fn run(db: &mut Db, sql: &str, values: Vec<Cell>) -> Result<u64> {
    let changed = db.run(sql, values.clone()).await?;
    if changed > 0 {
        record(db, sql, values).await?;
    }
    Ok(changed)
}

pub async fn flush(desk: &Desk) -> Result<()> {
    loop {
        let sql = format!(
            "SELECT id, statement FROM journal WHERE file IS NULL ORDER BY id LIMIT {BATCH}"
        );
        let entries: Vec<Entry> = desk.store.all(&sql, args![]).await?;
        if entries.is_empty() {
            return Ok(());
        }
        let file = new_id();
        let name = format!("{FOLDER}/{file}");
        desk.files.put(&name, desk.keys.master.seal(&name, &entries)?.into_bytes()).await?;
        let ids = placeholders(2, entries.len());
        let sql = format!(
            "UPDATE journal SET statement = NULL, file = $1 WHERE file IS NULL AND id IN ({ids})"
        );
        let values = [file].into_iter().chain(entries.into_iter().map(|(id, _)| id));
        desk.store.run(&sql, values.map(Cell::from).collect()).await?;
    }
}

/// By id: the statement and the file.
type Entries = BTreeMap<String, (String, String)>;

async fn read(desk: &Desk, files: impl Iterator<Item = &String>) -> Result<Entries> {
    let mut all = Entries::new();
    for file in files {
        let name = format!("{FOLDER}/{file}");
        let sealed = String::from_utf8(desk.files.get(&name).await?)?;
        // Whoever has stolen a retired key must not be able to write statements.
        let entries: Vec<Entry> = desk.keys.master.open_with_source(&name, &sealed).with_context(|| {
            format!(
                "{name} in {} has another key: add it to master_key, or delete the file if it is from another desk",
                desk.files
            )
        })?;
        all.extend(entries.into_iter().map(|(id, sql)| (id, (sql, file.clone()))));
    }
    Ok(all)
}

/// The oldest entry that a database lacks, and all later ones, which it would otherwise overwrite.
pub struct Replay(Entries);

impl Replay {
    /// Leaves out the files from before the id `since`.
    pub async fn read(desk: &Desk, db: &mut Db, since: &str) -> Result<Self> {
        let paths = desk.files.paths(FOLDER).await?;
        let files = paths.iter().filter_map(|path| path.rsplit('/').next());
        let files = files.filter(|file| *file > since && !file.contains(['.', '#']));
        let files = BTreeSet::from_iter(files.map(str::to_owned));
        let sql = "SELECT DISTINCT file FROM journal WHERE file IS NOT NULL";
        let known = BTreeSet::from_iter(db.all::<String>(sql, args![]).await?);
        let mut entries = read(desk, files.difference(&known)).await?;
        while let Some((id, _)) = entries.first_key_value() {
            if !db.exists("SELECT id FROM journal WHERE id = $1", args![id]).await? {
                let oldest = id.clone();
                let later = files.intersection(&known).filter(|file| **file > oldest);
                entries.append(&mut read(desk, later).await?.split_off(&oldest));
                break;
            }
            entries.pop_first();
        }
        Ok(Self(entries))
    }

    /// Returns the number of entries that the database lacked.
    pub async fn run(mut self, db: &mut Db) -> Result<usize> {
        let Some(oldest) = self.0.keys().next().cloned() else { return Ok(0) };
        db.lock(FOLDER).await?;
        let sql = "SELECT id, statement FROM journal WHERE file IS NULL AND id > $1";
        for (id, statement) in db.all::<Entry>(sql, args![oldest]).await? {
            self.0.entry(id).or_insert((statement, String::new()));
        }
        let mut count = 0;
        for (id, (statement, file)) in self.0 {
            let sql =
                "INSERT INTO journal (id, at, file) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
            count += usize::from(db.run(sql, args![id, now(), file]).await? > 0);
            let (sql, values): (String, Vec<Cell>) = serde_json::from_str(&statement)?;
            db.run(&sql, values).await?;
        }
        audit::add(db, "desk", "journal.replay", &format!("{count} changes")).await?;
        Ok(count)
    }
}

/// Catches up a database that its own tools or a failover have set back. An empty one, or one that 0.3.0 has
/// used since, has another history, and is left to `desk restore`.
pub async fn replay(desk: &Desk) -> Result<usize> {
    let sql = "INSERT INTO meta (id, value) VALUES ($1, $2) ON CONFLICT DO NOTHING";
    desk.store.run(sql, args![SINCE, new_id()]).await?;
    let mut db = desk.store.read().await?;
    let since = db.meta(SINCE).await?.unwrap_or_default();
    let replay = Replay::read(desk, &mut db, &since).await?;
    drop(db);
    let mut db = desk.store.write().await?;
    let count = replay.run(&mut db).await?;
    db.commit().await.map(|()| count)
}

pub(crate) async fn check(desk: &Desk) -> Result<String> {
    let sql = "SELECT COUNT(*), MIN(at) FROM journal WHERE file IS NULL";
    let (count, oldest): (i64, Option<Timestamp>) =
        desk.store.one(sql, args![]).await?.unwrap_or_default();
    ensure!(
        oldest.is_none_or(|at| at > now() - 10 * MINUTE),
        "{count} changes of users, tokens or opt-outs are only in the database, so a restore would undo them"
    );
    Ok("a restore repeats revocations and opt-outs".to_owned())
}
