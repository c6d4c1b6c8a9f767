//! `desk backup` and `restore`, which share one format for both databases.
//!
//! A backup has a header, batches of rows, files, and an end marker. The keys are not in it.

mod format;
mod surviving;

use std::io::{BufRead, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::files::{self, Files};
use desk_platform::maintenance::announce_restore;
use desk_platform::store::{Cell, Db, Folder, Restore, Store, args, tables};
use desk_platform::{Desk, Timestamp, audit, journal};
use serde_json::Value;

pub(crate) use self::format::Row;
use self::format::{Decoder, Encoder, Line};
pub use self::surviving::restore_beside_database;
use crate::privacy;

const BATCH: usize = 1_000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// What starting desk leaves in a database.
const INCIDENTAL_TABLES: [&str; 7] =
    ["account", "audit", "credential", "job", "journal", "login_attempt", "meta"];

fn copied_tables() -> impl Iterator<Item = &'static str> {
    tables().filter(|table| !files::TABLES.contains(table))
}

/// Reads all tables of a transaction.
pub(crate) struct Reader<'a> {
    db: &'a mut Db,
    tables: Vec<&'static str>,
    after: String,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(db: &'a mut Db) -> Self {
        Self { db, tables: copied_tables().collect(), after: String::new() }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<(&'static str, Vec<Row>)>> {
        while let Some(&table) = self.tables.last() {
            let sql = format!("SELECT * FROM {table} WHERE id > $1 ORDER BY id LIMIT {BATCH}");
            let rows: Vec<Row> = self.db.all(&sql, args![&self.after]).await?;
            self.after =
                rows.last().and_then(|row| row.get("id")?.as_str()).unwrap_or_default().to_owned();
            if !rows.is_empty() {
                return Ok(Some((table, rows)));
            }
            self.tables.pop();
        }
        Ok(None)
    }
}

async fn has_data(db: &mut Db) -> Result<bool> {
    for table in copied_tables().filter(|table| !INCIDENTAL_TABLES.contains(table)) {
        if db.exists(&format!("SELECT id FROM {table} LIMIT 1"), args![]).await? {
            return Ok(true);
        }
    }
    db.exists("SELECT id FROM account LIMIT 1 OFFSET 1", args![]).await
}

/// Empties a database. Returns whether it had no customers; if it had, the transaction must not be committed.
pub(crate) async fn clear(db: &mut Db) -> Result<bool> {
    let was_unused = !has_data(db).await?;
    for table in tables() {
        db.run(&format!("DELETE FROM {table} WHERE id <> 'schema'"), args![]).await?;
    }
    Ok(was_unused)
}

pub(crate) async fn insert(db: &mut Db, table: &str, mut rows: Vec<Row>) -> Result<usize> {
    let count = rows.len();
    rows.retain(|row| table != "meta" || row.get("id").is_some_and(|id| id != "schema"));
    let columns: Vec<String> =
        rows.first().into_iter().flat_map(|row| row.keys().cloned()).collect();
    let is_name =
        |name: &String| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    ensure!(
        tables().any(|known| known == table) && columns.iter().all(is_name),
        "it names an unknown table or column"
    );
    let cell = |value: Option<Value>| match value {
        Some(Value::String(text)) => Cell::from(text),
        Some(Value::Number(number)) => Cell::from(number.as_i64()),
        _ => Cell::Null,
    };
    let rows =
        rows.into_iter().map(|mut row| columns.iter().map(|name| cell(row.remove(name))).collect());
    db.insert(&format!("{table} ({})", columns.join(", ")), rows.collect()).await?;
    Ok(count)
}

pub type Progress<'a> = &'a mut (dyn FnMut(usize) + Send);

/// Returns the number of rows.
pub async fn write(
    desk: &Desk,
    out: &mut (dyn Write + Send),
    progress: Progress<'_>,
) -> Result<usize> {
    let mut db = desk.store.write().await?;
    audit::add(&mut db, "command", "backup", "").await?;
    let began = desk_platform::now().to_string();
    db.set_meta(journal::BACKED_UP_AT, &began).await?;
    db.commit().await?;
    let store = find_nearest_copy(desk, &began).await?;
    let own_files = desk.files.is_in_database().then(|| desk.files.in_database(store.clone()));
    let files = own_files.as_ref().unwrap_or(&desk.files);
    let mut encoder = Encoder::begin(&desk.keys.master, out)?;
    let mut snapshot = store.snapshot().await?;
    let mut reader = Reader::new(&mut snapshot);
    let mut count = 0;
    while let Some((table, rows)) = reader.next().await? {
        count += rows.len();
        encoder.write(&Line::Rows { table: table.to_owned(), rows })?;
        progress(count);
    }
    let names = list_files(desk, files).await?;
    for name in names.into_iter().filter(|name| find_backed_up(desk, name).is_some()) {
        encoder.write(&Line::File { content: STANDARD.encode(files.get(&name).await?), name })?;
    }
    encoder.write(&Line::End)?;
    Ok(count)
}

/// Returns this host's copy of a replicated database once that has caught up, or else the only database.
async fn find_nearest_copy(desk: &Desk, backed_up_at: &str) -> Result<Arc<Store>> {
    let Some(own) = desk.store.own_copy()? else { return Ok(desk.store.clone()) };
    let began = Instant::now();
    while own.read().await?.meta(journal::BACKED_UP_AT).await?.as_deref() < Some(backed_up_at) {
        ensure!(
            began.elapsed() < CATCH_UP_TIMEOUT,
            "this host's database is behind the primary: see `meshctl desk status`"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(Arc::new(own))
}

/// Returns the names of the files in the declared folders.
pub(crate) async fn list_files(desk: &Desk, files: &Files) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for Folder { name: folder, .. } in desk.app.all() {
        for path in files.paths(folder).await? {
            names.push(format!("{folder}/{}", path.rsplit('/').next().unwrap_or_default()));
        }
    }
    names.retain(|name| find_folder(desk, name).is_some());
    Ok(names)
}

/// Returns the folder and the id of a file's name.
fn find_folder<'a>(desk: &'a Desk, name: &'a str) -> Option<(&'a Folder, &'a str)> {
    let (folder, id) = name.split_once('/')?;
    let is_id =
        !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    Some((desk.app.all::<Folder>().iter().find(|it| is_id && it.name == folder)?, id))
}

fn find_backed_up<'a>(desk: &'a Desk, name: &'a str) -> Option<(&'a Folder, &'a str)> {
    find_folder(desk, name).filter(|(folder, _)| folder.restore != Restore::Excluded)
}

#[derive(Debug, Default)]
pub struct Restored {
    pub rows: usize,
    /// Those that were repeated, like the journal's changes.
    pub erasures: usize,
    pub changes: usize,
    pub is_plain: bool,
    /// Whether the files have a journal at all.
    pub has_journal: bool,
    /// Whether the journal no longer has all changes since the backup.
    pub is_journal_pruned: bool,
    /// The audit rows from after the backup.
    pub lost_rows: i64,
    /// The time of the newest change that the database or the files have. Files that are a copy may lack later ones.
    pub known_until: Timestamp,
}

/// Returns whether the database has more than what starting desk leaves.
pub async fn is_in_use(desk: &Desk) -> Result<bool> {
    let mut db = desk.store.read().await?;
    has_data(&mut db).await
}

pub async fn restore(
    desk: &Desk,
    input: &mut (dyn BufRead + Send),
    with_mesh: bool,
    progress: Progress<'_>,
) -> Result<Restored> {
    let mut decoder = Decoder::begin(&desk.keys.master, input)?;
    let is_plain = !decoder.is_sealed();
    let mut db = desk.store.write().await?;
    ensure!(
        clear(&mut db).await?,
        "{} is in use: name an empty database, or move the SQLite files away",
        desk.store.describe()
    );
    let mut count = 0;
    loop {
        match decoder.read()? {
            Line::Rows { table, rows } => count += insert(&mut db, &table, rows).await?,
            Line::File { name, content } if find_backed_up(desk, &name).is_some() => {
                desk.files.put(&name, STANDARD.decode(content)?).await?
            }
            Line::End => break,
            _ => bail!("it is damaged"),
        }
        progress(count);
    }
    decoder.finish()?;
    desk.keys.load(&mut db).await?;
    Ok(Restored { rows: count, is_plain, ..finish(desk, db, with_mesh).await? })
}

/// Does what follows a restore, for a database that its own tools have set back.
pub async fn finish_in_place(desk: &Desk, with_mesh: bool) -> Result<Restored> {
    finish(desk, desk.store.write().await?, with_mesh).await
}

/// Returns the time of the newest erasure or file of the journal, with which its id begins.
async fn find_last_listed(desk: &Desk) -> Result<Option<Timestamp>> {
    let mut paths = desk.files.paths(journal::FOLDER).await?;
    paths.extend(desk.files.paths(privacy::ERASURES_FOLDER).await?);
    let time = |path: &String| {
        let digits = path.rsplit('/').next()?.get(..13)?.replace('-', "");
        i64::from_str_radix(&digits, 16).ok().map(Timestamp::from_millis)
    };
    Ok(paths.iter().filter_map(time).max())
}

async fn finish(desk: &Desk, mut db: Db, with_mesh: bool) -> Result<Restored> {
    // Sessions and links that were ended since then must not come back.
    db.run("DELETE FROM credential WHERE kind <> 'token'", args![]).await?;
    let (rows, audited_at): (i64, Option<Timestamp>) =
        db.one("SELECT COUNT(*), MAX(at) FROM audit", args![]).await?.unwrap_or_default();
    let known_until = audited_at.max(find_last_listed(desk).await?).unwrap_or_default();
    let copied = audit::copied_position(desk, &desk.files).await.ok().flatten();
    let lost_rows = copied.map_or(0, |last| (last - rows).max(0));
    let has_journal = !desk.files.paths(journal::FOLDER).await?.is_empty();
    let (changes, is_journal_pruned) = journal::replay_all(desk, &mut db).await?;
    announce_restore(desk, &mut db).await?;
    let subject =
        if lost_rows > 0 { format!("{lost_rows} audit rows lost") } else { String::new() };
    audit::add(&mut db, "command", "restore", &subject).await?;
    db.commit().await?;
    desk.files.remove(audit::COPY).await?;
    let erasures = privacy::replay_erasures(desk, with_mesh).await?;
    desk.store.purge_log().await?;
    Ok(Restored {
        erasures,
        changes,
        has_journal,
        is_journal_pruned,
        lost_rows,
        known_until,
        ..Restored::default()
    })
}
