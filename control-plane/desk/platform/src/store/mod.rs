//! One set of queries for SQLite and PostgreSQL.
//!
//! Queries use `$1` parameters and are not checked at compile time, so tests run them on both engines. SQLite
//! has one writing connection: never wait for the network, or begin a second write, inside a write.

mod changes;
pub(crate) mod older_instance;
mod pooler;
mod pools;
mod postgres;
mod primary;
mod refusals;
mod replicated;
mod row;
mod sqlite;
mod tables;

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;

use self::changes::Changes;
pub use self::changes::{Change, Follower};
pub use self::pooler::delivers_notifications;
pub use self::pools::Store;
pub use self::postgres::{is_postgres, new_listener};
use self::refusals::Refusals;
pub use self::replicated::Replication;
pub(crate) use self::replicated::ask_own_server;
use self::row::Rows;
pub use self::row::{Cell, label, placeholders};
pub use self::tables::{Folder, Lifetime, Restore, Rules, Table, Treatment};
pub use crate::args;
use crate::ids::{IdKind, TypedId};

/// Migrations only add, so that instances can be upgraded one at a time.
const MIGRATIONS: [&str; 8] = [
    include_str!("../../../migrations/001.sql"),
    include_str!("../../../migrations/002.sql"),
    include_str!("../../../migrations/003.sql"),
    include_str!("../../../migrations/004.sql"),
    include_str!("../../../migrations/005.sql"),
    include_str!("../../../migrations/006.sql"),
    include_str!("../../../migrations/007.sql"),
    include_str!("../../../migrations/008.sql"),
];
pub const SCHEMA_VERSION: usize = MIGRATIONS.len();
/// A server that is frozen sends no error.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
const INSERT_CELLS_MAX: usize = 4_000;
/// Locks the rows of a query until the commit. SQLite has one writer, and needs no such lock.
pub const FOR_UPDATE: &str = " FOR UPDATE";

/// Returns the names of all tables.
pub fn tables() -> impl Iterator<Item = &'static str> {
    let lines = MIGRATIONS.iter().flat_map(|sql| sql.lines());
    lines.filter_map(|line| line.strip_prefix("CREATE TABLE ")?.split(' ').next()).chain(["meta"])
}

/// Returns whether the database has failed, as opposed to the work on its rows.
pub fn is_failure(error: &anyhow::Error) -> bool {
    error.is::<sqlx::Error>() || error.is::<rusqlite::Error>() || error.is::<TimedOut>()
}

#[derive(Debug)]
struct TimedOut;

impl std::fmt::Display for TimedOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the database has timed out")
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, work).await.map_err(|_| anyhow::Error::msg(TimedOut))?
}

enum Connection {
    Sqlite { connection: sqlite::Connection, is_transaction: bool },
    Postgres(Box<postgres::Connection>),
}

impl Connection {
    async fn execute(&mut self, sql: &str, mut args: Vec<Cell>, wants_rows: bool) -> Result<Rows> {
        args.iter_mut().for_each(Cell::replace_nul);
        match self {
            Self::Sqlite { connection, .. } => connection.execute(sql, args).await,
            Self::Postgres(connection) => connection.execute(sql, args, wants_rows).await,
        }
    }

    async fn commit(self) -> Result<()> {
        match self {
            Self::Sqlite { is_transaction: false, .. } => Ok(()),
            Self::Sqlite { connection, .. } => {
                connection.execute("COMMIT", args![]).await.map(drop)
            }
            Self::Postgres(connection) => connection.commit().await,
        }
    }
}

/// All connections of a store share it.
type SigningKey = Arc<RwLock<Option<hmac::Key>>>;

/// A connection, or a transaction that is rolled back unless it is committed.
pub struct Db {
    connection: Connection,
    refusals: Arc<Refusals>,
    changes: Arc<Changes>,
    signing_key: SigningKey,
    changed: BTreeSet<Change>,
    has_written: bool,
    after_commit: Vec<Box<dyn FnOnce() + Send + Sync>>,
}

impl Db {
    pub(crate) fn set_signing_key(&self, key: hmac::Key) {
        *self.signing_key.write().unwrap_or_else(PoisonError::into_inner) = Some(key);
    }

    /// Returns a MAC by which a row proves that desk has written it.
    pub(crate) fn sign(&self, row: &str) -> Result<hmac::Tag> {
        let key = self.signing_key.read().unwrap_or_else(PoisonError::into_inner);
        Ok(hmac::sign(key.as_ref().context("the keys are not loaded")?, row.as_bytes()))
    }

    const fn is_postgres(&self) -> bool {
        matches!(self.connection, Connection::Postgres(_))
    }

    /// Makes open pages read a record again.
    pub fn mark_changed<Kind: IdKind>(&mut self, id: &TypedId<Kind>) {
        self.mark_changed_as(Kind::NAME, id);
    }

    /// Does the same for an id without a type.
    pub fn mark_changed_as(&mut self, kind: &str, id: &str) {
        self.changed.insert(Change::record(kind, id));
    }

    /// Sends a signal to the pages that follow its kind or its id, if the transaction commits.
    pub fn signal(&mut self, kind: &str, id: &str) {
        self.changed.insert(Change::signal(kind, id));
    }

    /// Makes open pages read only a part of a record again, such as a call's transcript.
    pub fn mark_part_changed(&mut self, kind: &str, id: &str) {
        self.mark_changed_as(kind, &format!("{id}/{kind}"));
    }

    /// Adds something to do in this process if the transaction commits, such as waking a task.
    pub fn after_commit(&mut self, action: impl FnOnce() + Send + Sync + 'static) {
        self.after_commit.push(Box::new(action));
    }

    /// The box keeps both engines' code out of every caller's future.
    fn execute<'a>(
        &'a mut self,
        sql: &'a str,
        args: Vec<Cell>,
        wants_rows: bool,
    ) -> BoxFuture<'a, Result<Rows>> {
        Box::pin(async move {
            let rows = within(QUERY_TIMEOUT, self.connection.execute(sql, args, wants_rows)).await;
            self.refusals.observe(rows)
        })
    }

    /// Returns the number of changed rows.
    pub async fn run(&mut self, sql: &str, args: Vec<Cell>) -> Result<u64> {
        let changed = self.execute(sql, args, false).await?.changed;
        // PostgreSQL also counts the rows of a SELECT, such as that of a lock.
        self.has_written |= changed > 0 && !sql.starts_with("SELECT");
        Ok(changed)
    }

    /// Reads rows into structs by column name, into tuples by position, or into single values.
    pub async fn all<T: DeserializeOwned>(&mut self, sql: &str, args: Vec<Cell>) -> Result<Vec<T>> {
        let Rows { columns, cells, .. } = self.execute(sql, args, true).await?;
        cells.into_iter().map(|cells| row::read(&columns, cells)).collect()
    }

    pub async fn one<T: DeserializeOwned>(
        &mut self,
        sql: &str,
        args: Vec<Cell>,
    ) -> Result<Option<T>> {
        let Rows { columns, cells, .. } = self.execute(sql, args, true).await?;
        cells.into_iter().next().map(|cells| row::read(&columns, cells)).transpose()
    }

    /// Reads each row into two structs by column name, which saves a round trip.
    pub async fn pairs<A: DeserializeOwned, B: DeserializeOwned>(
        &mut self,
        sql: &str,
        args: Vec<Cell>,
    ) -> Result<Vec<(A, B)>> {
        let Rows { columns, cells, .. } = self.execute(sql, args, true).await?;
        let read = |cells: Vec<Cell>| {
            Ok((row::read(&columns, cells.clone())?, row::read(&columns, cells)?))
        };
        cells.into_iter().map(read).collect()
    }

    pub async fn exists(&mut self, sql: &str, args: Vec<Cell>) -> Result<bool> {
        Ok(!self.execute(sql, args, true).await?.cells.is_empty())
    }

    /// Inserts many rows. `target` is like `term (id)`.
    pub async fn insert(&mut self, target: &str, rows: Vec<Vec<Cell>>) -> Result<()> {
        let width = rows.first().map_or(1, Vec::len).max(1);
        let mut rows = rows.into_iter().peekable();
        while rows.peek().is_some() {
            let mut tuples = Vec::new();
            let mut cells = Vec::new();
            for row in rows.by_ref().take(INSERT_CELLS_MAX / width) {
                let marks = row.into_iter().map(|cell| {
                    if cell == Cell::Null {
                        return "NULL".to_owned();
                    }
                    cells.push(cell);
                    // SQLite takes quadratic time for numbered parameters.
                    if self.is_postgres() { format!("${}", cells.len()) } else { "?".to_owned() }
                });
                tuples.push(format!("({})", marks.collect::<Vec<_>>().join(",")));
            }
            self.run(&format!("INSERT INTO {target} VALUES {}", tuples.join(",")), cells).await?;
        }
        Ok(())
    }

    /// Changes the row whose id is the first of `columns`.
    pub async fn update(&mut self, table: &str, columns: Vec<(&str, Cell)>) -> Result<()> {
        let (names, values): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        let sets = Vec::from_iter(
            (1..).zip(names).skip(1).map(|(number, name)| format!("{name} = ${number}")),
        );
        self.run(&format!("UPDATE {table} SET {} WHERE id = $1", sets.join(", ")), values)
            .await
            .map(drop)
    }

    /// Makes other transactions that lock this name wait until this one ends.
    pub async fn lock(&mut self, name: &str) -> Result<()> {
        if self.is_postgres() {
            self.run("SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", args![name]).await?;
        }
        Ok(())
    }

    /// Takes several locks in their order, with one round trip.
    pub async fn lock_all(&mut self, names: Vec<String>) -> Result<()> {
        if self.is_postgres() {
            let lock = |number| format!("pg_advisory_xact_lock(hashtextextended(${number}, 0))");
            let sql = format!("SELECT {}", Vec::from_iter((1..=names.len()).map(lock)).join(", "));
            self.run(&sql, names.into_iter().map(Cell::from).collect()).await?;
        }
        Ok(())
    }

    /// Begins a part of a transaction that [`Self::end_savepoint`] can undo, also after a failed statement.
    pub async fn begin_savepoint(&mut self) -> Result<()> {
        self.run("SAVEPOINT part", args![]).await.map(drop)
    }

    pub async fn end_savepoint(&mut self, is_kept: bool) -> Result<()> {
        if !is_kept {
            self.run("ROLLBACK TO SAVEPOINT part", args![]).await?;
        }
        self.run("RELEASE SAVEPOINT part", args![]).await.map(drop)
    }

    pub async fn meta(&mut self, id: &str) -> Result<Option<String>> {
        self.one("SELECT value FROM meta WHERE id = $1", args![id]).await
    }

    /// Returns whether the value is new.
    pub async fn set_meta(&mut self, id: &str, value: &str) -> Result<bool> {
        let sql = "INSERT INTO meta (id, value) VALUES ($1, $2) \
                   ON CONFLICT (id) DO UPDATE SET value = $2 WHERE meta.value <> $2";
        Ok(self.run(sql, args![id, value]).await? > 0)
    }

    /// Commits a transaction that may have found its work done by an earlier request.
    ///
    /// That one's commit is visible without having reached a synchronous standby if its wait was cut short, as when a
    /// primary is fenced. Only a transaction that writes waits for the standby, which then has all earlier ones too.
    pub async fn confirm_earlier(mut self) -> Result<()> {
        if self.is_postgres() && !self.has_written {
            let id = format!("confirmation/{}", crate::new_id());
            self.run("INSERT INTO meta (id, value) VALUES ($1, '')", args![&id]).await?;
            self.run("DELETE FROM meta WHERE id = $1", args![id]).await?;
        }
        self.commit().await
    }

    /// Commits, and then tells the pages and tasks that the transaction concerns.
    pub async fn commit(self) -> Result<()> {
        let commit: BoxFuture<'_, _> = Box::pin(within(QUERY_TIMEOUT, self.connection.commit()));
        self.refusals.observe(commit.await)?;
        self.after_commit.into_iter().for_each(|action| action());
        self.changed.into_iter().for_each(|change| self.changes.announce(change));
        Ok(())
    }

    async fn migrate(mut self, store: &Store) -> Result<()> {
        self.lock("migrations").await?;
        // Ids and hashes must sort by their bytes.
        let text = if self.is_postgres() { "TEXT COLLATE \"C\"" } else { "TEXT" };
        let sql =
            format!("CREATE TABLE IF NOT EXISTS meta (id {text} PRIMARY KEY, value TEXT NOT NULL)");
        self.run(&sql, args![]).await?;
        let applied: usize = self.meta("schema").await?.map_or(Ok(0), |version| version.parse())?;
        ensure!(
            applied <= SCHEMA_VERSION + 1,
            "the database is from a much newer desk: upgrade this one"
        );
        Box::pin(older_instance::ensure_stopped(store, &mut self)).await?;
        for statement in MIGRATIONS.iter().skip(applied).flat_map(|sql| sql.split_terminator(";\n"))
        {
            self.run(&statement.replace("TEXT", text), args![]).await?;
        }
        if self.is_postgres() && (1..SCHEMA_VERSION).contains(&applied) {
            // An older instance's prepared `SELECT *` fails for good once its table has a further column. It
            // cannot prepare one anew before this commit. Instances that wait to migrate have prepared nothing.
            let sql = "SELECT COUNT(pg_terminate_backend(pid)) FROM pg_stat_activity \
                WHERE datname = current_database() AND usename = current_user AND pid <> pg_backend_pid() \
                AND application_name = current_setting('application_name') \
                AND backend_type = 'client backend' AND wait_event IS DISTINCT FROM 'advisory'";
            self.run(sql, args![]).await?;
        }
        self.set_meta("schema", &applied.max(SCHEMA_VERSION).to_string()).await?;
        self.commit().await
    }
}
