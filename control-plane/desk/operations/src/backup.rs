//! `desk backup` and `restore`, which share one format for both databases.
//!
//! A backup is JSON lines in gzip: a header, batches of rows, files, and an end marker. Sealed values stay
//! sealed, and the keys are not in it.

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::events::publish;
use desk_platform::maintenance::BackupRestored;
use desk_platform::store::{Cell, Db, Folder, SCHEMA_VERSION, args, tables};
use desk_platform::{Desk, audit};
use mesh_host::input::Limit;
use mesh_storage::recordings::Store as Files;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::privacy;

const FORMAT: u32 = 1;
const BATCH: usize = 1_000;
const LINE: Limit =
    Limit { file_mib: 2_048, line_mib: 2_048, fix: "check that it is a backup of desk" };
/// What starting desk leaves in a database.
const INCIDENTAL_TABLES: [&str; 6] =
    ["account", "audit", "credential", "job", "login_attempt", "meta"];

pub(crate) type Row = BTreeMap<String, Value>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Header { format: u32, schema: usize, master_key: String },
    Rows { table: String, rows: Vec<Row> },
    File { name: String, content: String },
    End,
}

/// Reads all tables of a transaction.
pub(crate) struct Reader<'a> {
    db: &'a mut Db,
    tables: Vec<&'static str>,
    after: String,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(db: &'a mut Db) -> Self {
        Self { db, tables: tables().collect(), after: String::new() }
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

/// Empties a database. Returns whether it had no customers; if it had, the transaction must not be committed.
pub(crate) async fn clear(db: &mut Db) -> Result<bool> {
    let users: i64 = db.one("SELECT COUNT(*) FROM account", args![]).await?.unwrap_or(0);
    let mut was_unused = users <= 1;
    for table in tables() {
        let deleted = db.run(&format!("DELETE FROM {table} WHERE id <> 'schema'"), args![]).await?;
        was_unused &= deleted == 0 || INCIDENTAL_TABLES.contains(&table);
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
    db.commit().await?;
    let mut put =
        |line: Line| anyhow::Ok(out.write_all((serde_json::to_string(&line)? + "\n").as_bytes())?);
    put(Line::Header {
        format: FORMAT,
        schema: SCHEMA_VERSION,
        master_key: desk.keys.master.seal("backup", &())?,
    })?;
    let mut snapshot = desk.store.snapshot().await?;
    let mut reader = Reader::new(&mut snapshot);
    let mut count = 0;
    while let Some((table, rows)) = reader.next().await? {
        count += rows.len();
        put(Line::Rows { table: table.to_owned(), rows })?;
        progress(count);
    }
    for name in list_files(desk, &desk.files).await? {
        put(Line::File { content: STANDARD.encode(desk.files.get(&name).await?), name })?;
    }
    put(Line::End)?;
    Ok(count)
}

/// Returns the names of the files that belong in a backup.
pub(crate) async fn list_files(desk: &Desk, files: &Files) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for Folder(folder) in desk.app.all() {
        for path in files.paths(folder).await? {
            names.push(format!("{folder}/{}", path.rsplit('/').next().unwrap_or_default()));
        }
    }
    names.retain(|name| is_file_name(desk, name));
    Ok(names)
}

fn is_file_name(desk: &Desk, name: &str) -> bool {
    let is_id = |id: &str| {
        !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_folder = |name: &str| desk.app.all().iter().any(|Folder(folder)| *folder == name);
    name.split_once('/').is_some_and(|(folder, id)| is_folder(folder) && is_id(id))
}

/// Returns the number of rows, and that of the erasures that were repeated.
pub async fn restore(
    desk: &Desk,
    input: &mut (dyn BufRead + Send),
    with_mesh: bool,
    progress: Progress<'_>,
) -> Result<(usize, usize)> {
    let mut next = || -> Result<Line> {
        let line = LINE
            .read_line(&mut *input)
            .context("it is damaged, incomplete or no backup of desk")?;
        serde_json::from_str(&line).ok().context("it is incomplete or no backup of desk")
    };
    let Line::Header { format, schema, master_key } = next()? else {
        bail!("it is no backup of desk")
    };
    ensure!(
        format == FORMAT && schema <= SCHEMA_VERSION,
        "it is from a newer desk: upgrade this one"
    );
    let has_key = desk.keys.master.open::<()>("backup", &master_key).is_ok();
    ensure!(
        has_key,
        "it was made with another master_key: put that file in place, and move this SQLite database away"
    );
    let mut db = desk.store.write().await?;
    ensure!(
        clear(&mut db).await?,
        "{} is in use: name an empty database, or move the SQLite files away",
        desk.store.describe()
    );
    let mut count = 0;
    loop {
        match next()? {
            Line::Rows { table, rows } => count += insert(&mut db, &table, rows).await?,
            Line::File { name, content } if is_file_name(desk, &name) => {
                desk.files.put(&name, STANDARD.decode(content)?).await?
            }
            Line::End => break,
            _ => bail!("it is damaged"),
        }
        progress(count);
    }
    // This reads gzip's checksum.
    ensure!(input.fill_buf().context("it is damaged")?.is_empty(), "it is damaged");
    // Sessions and links that were ended since then must not come back.
    db.run("DELETE FROM credential WHERE kind <> 'token'", args![]).await?;
    publish(desk, &mut db, BackupRestored).await?;
    audit::add(&mut db, "command", "restore", "").await?;
    db.commit().await?;
    desk.files.remove(audit::COPY).await?;
    let erasures = privacy::replay_erasures(desk, with_mesh).await?;
    desk.store.purge_log().await?;
    Ok((count, erasures))
}
