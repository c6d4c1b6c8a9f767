//! Changes that a restore must not undo, such as a revocation or an opt-out.
//!
//! Each is a statement. It is stored with its transaction, and moved to the files within a second. A database
//! that lacks its id is from an earlier time, and runs it again. Later versions run it too, so it names only
//! ids, keyed hashes and staff, cannot fail on a missing or an existing row, and may be repeated.
//!
//! A change that needs keys or events leaves a row in `meta`, which a handler of [`Replayed`] carries out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::events::publish;
use crate::store::{Cell, Db, Lifetime, Restore, Treatment, args, placeholders};
use crate::{App, DAY, Desk, MINUTE, SECOND, Timestamp, audit, new_id, now};

pub const FOLDER: &str = crate::files::JOURNAL_FOLDER;
const FLUSH_INTERVAL: Duration = SECOND;
const BATCH: usize = 200;
/// The row of `meta` with an id from before the database's first entry.
const SINCE: &str = "journal_since";
/// The row of `meta` with the newest file that was deleted.
const PRUNED: &str = "journal_pruned";
/// The row of `meta` that has the time of the last backup.
pub const BACKED_UP_AT: &str = "backed_up_at";

/// Published in the transaction that has repeated statements.
pub struct Replayed;

/// An id, and a statement with its parameters as JSON.
type Entry = (String, String);

pub fn register(app: &mut App) {
    app.folder(Treatment::Retained, (FOLDER, Restore::Excluded, Lifetime::Expires));
    app.tables(Treatment::Retained, &[("journal", Restore::Adjusted, Lifetime::Expires)]);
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

/// Stores a row of `meta` that only a restored database is to have.
pub async fn record_meta(db: &mut Db, id: &str, value: &str) -> Result<()> {
    let sql =
        "INSERT INTO meta (id, value) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = $2";
    record(db, sql, args![id, value]).await
}

/// Returns the ids and values of such rows that begin with `prefix`.
pub async fn list_meta(db: &mut Db, prefix: &str) -> Result<Vec<(String, String)>> {
    db.all("SELECT id, value FROM meta WHERE id > $1 AND id < $1 || '~'", args![prefix]).await
}

/// Returns the ids of the finished files.
async fn list_files(desk: &Desk) -> Result<BTreeSet<String>> {
    let paths = desk.files.paths(FOLDER).await?;
    let files = paths.iter().filter_map(|path| path.rsplit('/').next());
    Ok(files.filter(|file| !file.contains(['.', '#'])).map(str::to_owned).collect())
}

/// Deletes the changes that are older than both `journal_days` and the last backup.
pub async fn prune(desk: &Desk, now: Timestamp) -> Result<()> {
    if desk.config.journal_days == 0 {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    db.lock(FOLDER).await?;
    let backed_up_at = db.meta(BACKED_UP_AT).await?.map_or(Ok(i64::MAX), |text| text.parse())?;
    let before = (now - desk.config.journal_days * DAY).min(Timestamp::from_millis(backed_up_at));
    let sql = "SELECT file FROM journal WHERE at < $1 AND file <> '' \
        AND file < COALESCE((SELECT MIN(file) FROM journal WHERE at >= $1 AND file <> ''), '~') \
        ORDER BY file DESC LIMIT 1";
    let old: Option<String> = db.one(sql, args![before]).await?;
    let Some(newest) = old.max(db.meta(PRUNED).await?) else { return Ok(()) };
    if db.set_meta(PRUNED, &newest).await? {
        // It tells the restore of an older backup that changes are missing.
        record_meta(&mut db, PRUNED, &newest).await?;
    }
    db.run("DELETE FROM journal WHERE at < $1 AND file <= $2", args![before, &newest]).await?;
    db.commit().await?;
    flush(desk).await?;
    for file in list_files(desk).await?.iter().filter(|file| **file <= newest) {
        desk.files.remove(&format!("{FOLDER}/{file}")).await?;
    }
    Ok(())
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
struct Replay(Entries);

impl Replay {
    /// Leaves out the files from before the id `since`.
    async fn read(desk: &Desk, db: &mut Db, since: &str) -> Result<Self> {
        // A copy of the files may still have those whose rows were pruned.
        let pruned = db.meta(PRUNED).await?.unwrap_or_default();
        let mut files = list_files(desk).await?;
        files.retain(|file| file.as_str() > since && *file > pruned);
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
    async fn run(mut self, desk: &Desk, db: &mut Db) -> Result<usize> {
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
        publish(desk, db, Replayed).await?;
        audit::add(db, "desk", "journal.replay", &format!("{count} changes")).await?;
        Ok(count)
    }
}

/// Catches up a restored database. Returns the number of changes, and whether some that it lacks were pruned.
pub async fn replay_all(desk: &Desk, db: &mut Db) -> Result<(usize, bool)> {
    let before = db.meta(PRUNED).await?;
    let count = Replay::read(desk, db, "").await?.run(desk, db).await?;
    let pruned = db.meta(PRUNED).await?;
    let sql = "SELECT id FROM journal WHERE file = $1 LIMIT 1";
    Ok((count, pruned > before && !db.exists(sql, args![&pruned]).await?))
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
    let count = replay.run(desk, &mut db).await?;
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
