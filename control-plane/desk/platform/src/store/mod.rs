//! One set of queries for SQLite and PostgreSQL.
//!
//! Queries use `$1` parameters and are not checked at compile time, so tests run them on both engines. SQLite
//! has one writing connection: never wait for the network, or begin a second write, inside a write.

mod changes;
mod pools;
mod row;
mod tables;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::de::DeserializeOwned;
use sqlx::any::{AnyArguments, AnyRow};
use sqlx::pool::{CloseEvent, PoolConnection};
use sqlx::{Any, AnyConnection, AnyPool, AssertSqlSafe, Transaction};

use self::changes::Changes;
pub use self::changes::{Change, Follower};
pub use self::pools::{Store, is_postgres};
pub use self::row::{Cell, label, placeholders};
pub use self::tables::{Folder, Table, Treatment};
pub use crate::args;
use crate::ids::{IdKind, TypedId};

/// Migrations only add, so that instances can be upgraded one at a time.
const MIGRATIONS: [&str; 7] = [
    include_str!("../../../migrations/001.sql"),
    include_str!("../../../migrations/002.sql"),
    include_str!("../../../migrations/003.sql"),
    include_str!("../../../migrations/004.sql"),
    include_str!("../../../migrations/005.sql"),
    include_str!("../../../migrations/006.sql"),
    include_str!("../../../migrations/007.sql"),
];
pub const SCHEMA_VERSION: usize = MIGRATIONS.len();
/// A server that is frozen sends no error.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
const INSERT_CELLS_MAX: usize = 4_000;
/// Locks the rows of a query until the commit. SQLite has one writer, and needs no such lock.
pub const FOR_UPDATE: &str = " FOR UPDATE";

/// Returns the names of all tables.
pub fn tables() -> impl Iterator<Item = &'static str> {
    let lines = MIGRATIONS.iter().flat_map(|sql| sql.lines());
    lines.filter_map(|line| line.strip_prefix("CREATE TABLE ")?.split(' ').next()).chain(["meta"])
}

enum Connection {
    Plain(PoolConnection<Any>),
    Transaction(Transaction<'static, Any>),
}

/// A connection, or a transaction that is rolled back unless it is committed.
pub struct Db {
    connection: Connection,
    pool: AnyPool,
    is_postgres: bool,
    changes: Arc<Changes>,
    changed: BTreeSet<Change>,
    after_commit: Vec<Box<dyn FnOnce() + Send + Sync>>,
}

/// Also fails as soon as the pool is closed, which happens when another server has been promoted.
async fn within_timeout<T>(
    mut closed: CloseEvent,
    query: impl Future<Output = sqlx::Result<T>>,
) -> sqlx::Result<T> {
    let timed_out = |_| Err(std::io::Error::from(std::io::ErrorKind::TimedOut).into());
    closed.do_until(tokio::time::timeout(QUERY_TIMEOUT, query)).await?.unwrap_or_else(timed_out)
}

impl Db {
    /// With the statement `begin`, it is a transaction.
    async fn open(
        pool: AnyPool,
        is_postgres: bool,
        begin: Option<&'static str>,
        changes: Arc<Changes>,
    ) -> Result<Self> {
        let connection = within_timeout(pool.close_event(), async {
            Ok(match begin {
                Some(begin) => Connection::Transaction(pool.begin_with(begin).await?),
                None => Connection::Plain(pool.acquire().await?),
            })
        });
        let connection = Box::pin(connection).await?;
        Ok(Self {
            connection,
            pool,
            is_postgres,
            changes,
            changed: BTreeSet::new(),
            after_commit: Vec::new(),
        })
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

    fn connection(&mut self) -> &mut AnyConnection {
        match &mut self.connection {
            Connection::Plain(connection) => connection,
            Connection::Transaction(transaction) => transaction,
        }
    }

    fn query(&self, sql: &str, args: Vec<Cell>) -> sqlx::query::Query<'static, Any, AnyArguments> {
        let sql = match self.is_postgres {
            true => Cow::Borrowed(sql),
            false => sql.replace(" FOR UPDATE SKIP LOCKED", "").replace(FOR_UPDATE, "").into(),
        };
        args.into_iter().fold(sqlx::query(AssertSqlSafe(sql.into_owned())), Cell::bind)
    }

    /// Returns the number of changed rows.
    pub async fn run(&mut self, sql: &str, args: Vec<Cell>) -> Result<u64> {
        let query = self.query(sql, args);
        Ok(within_timeout(self.pool.close_event(), query.execute(self.connection()))
            .await?
            .rows_affected())
    }

    async fn fetch(&mut self, sql: &str, args: Vec<Cell>) -> Result<Vec<AnyRow>> {
        let query = self.query(sql, args);
        Ok(within_timeout(self.pool.close_event(), query.fetch_all(self.connection())).await?)
    }

    /// Reads rows into structs by column name, into tuples by position, or into single values.
    pub async fn all<T: DeserializeOwned>(&mut self, sql: &str, args: Vec<Cell>) -> Result<Vec<T>> {
        self.fetch(sql, args).await?.iter().map(row::read).collect()
    }

    pub async fn one<T: DeserializeOwned>(
        &mut self,
        sql: &str,
        args: Vec<Cell>,
    ) -> Result<Option<T>> {
        self.fetch(sql, args).await?.first().map(row::read).transpose()
    }

    /// Reads one row into two structs by column name, which saves a round trip.
    pub async fn pair<A: DeserializeOwned, B: DeserializeOwned>(
        &mut self,
        sql: &str,
        args: Vec<Cell>,
    ) -> Result<Option<(A, B)>> {
        let rows = self.fetch(sql, args).await?;
        rows.first().map(|found| Ok((row::read(found)?, row::read(found)?))).transpose()
    }

    pub async fn exists(&mut self, sql: &str, args: Vec<Cell>) -> Result<bool> {
        Ok(!self.fetch(sql, args).await?.is_empty())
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
                    if self.is_postgres { format!("${}", cells.len()) } else { "?".to_owned() }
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
        if self.is_postgres {
            self.run("SELECT pg_advisory_xact_lock(hashtextextended($1, 0))", args![name]).await?;
        }
        Ok(())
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

    /// Commits, and then tells the pages and tasks that the transaction concerns.
    pub async fn commit(self) -> Result<()> {
        if let Connection::Transaction(transaction) = self.connection {
            within_timeout(self.pool.close_event(), transaction.commit()).await?;
        }
        self.after_commit.into_iter().for_each(|action| action());
        self.changed.into_iter().for_each(|change| self.changes.announce(change));
        Ok(())
    }

    async fn migrate(mut self) -> Result<()> {
        self.lock("migrations").await?;
        // Ids and hashes must sort by their bytes.
        let text = if self.is_postgres { "TEXT COLLATE \"C\"" } else { "TEXT" };
        let sql =
            format!("CREATE TABLE IF NOT EXISTS meta (id {text} PRIMARY KEY, value TEXT NOT NULL)");
        self.run(&sql, args![]).await?;
        let applied: usize = self.meta("schema").await?.map_or(Ok(0), |version| version.parse())?;
        ensure!(
            applied <= SCHEMA_VERSION + 1,
            "the database is from a much newer desk: upgrade this one"
        );
        for statement in MIGRATIONS.iter().skip(applied).flat_map(|sql| sql.split_terminator(";\n"))
        {
            self.run(&statement.replace("TEXT", text), args![]).await?;
        }
        if self.is_postgres && (1..SCHEMA_VERSION).contains(&applied) {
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
