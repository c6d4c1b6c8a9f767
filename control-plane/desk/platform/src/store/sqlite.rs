//! Connections to an SQLite file.
//!
//! Handing a statement to another thread costs more than a lookup by key. So a query starts on the caller's
//! thread, and only one that turns out slow is repeated on a blocking thread. Interrupting a write would roll
//! its transaction back, so only those of one row run on the caller's thread. Commits wait for the disk.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rusqlite::ErrorCode::OperationInterrupted;
use rusqlite::config::DbConfig;
use rusqlite::types::{Assign, FromSql, FromSqlResult, ToSql, ValueRef};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{spawn_blocking, yield_now};

use super::FOR_UPDATE;
use super::row::{Cell, Rows};

const INLINE_TIME_MAX: Duration = Duration::from_millis(2);
/// Each step may read a page from the disk.
const STEPS_BETWEEN_CHECKS: i32 = 100;
const STATEMENTS_CACHED: usize = 100;
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);
const SETTINGS: &str = "PRAGMA journal_mode = WAL; \
    PRAGMA synchronous = FULL; PRAGMA secure_delete = ON; PRAGMA foreign_keys = ON";

pub(super) struct Pool {
    path: String,
    cache_kib: i64,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<rusqlite::Connection>>,
}

impl Pool {
    pub(super) fn new(path: &str, size: usize, cache_kib: i64) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(size));
        Arc::new(Self { path: path.to_owned(), cache_kib, permits, idle: Mutex::default() })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<rusqlite::Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect(&self) -> rusqlite::Result<rusqlite::Connection> {
        let connection = rusqlite::Connection::open(&self.path)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        connection.execute_batch(SETTINGS)?;
        connection.pragma_update(None, "cache_size", -self.cache_kib)?;
        // Otherwise a statement with a parameter in its LIMIT is compiled again each time it runs.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS_CACHED);
        Ok(connection)
    }

    pub(super) async fn acquire(self: Arc<Self>) -> Result<Connection> {
        let permit = self.permits.clone().acquire_owned().await?;
        let idle = self.idle().pop();
        let pool = self.clone();
        let connection = match idle {
            Some(connection) => connection,
            None => spawn_blocking(move || pool.connect()).await??,
        };
        let lease =
            Lease { connection: Some(connection), pool: self, is_writing: false, _permit: permit };
        Ok(Connection(Arc::new(lease.into())))
    }
}

struct Lease {
    /// Present until the drop.
    connection: Option<rusqlite::Connection>,
    pool: Arc<Pool>,
    /// It has the lock that all other writers wait for.
    is_writing: bool,
    _permit: OwnedSemaphorePermit,
}

impl Lease {
    fn connection(&mut self) -> Result<&mut rusqlite::Connection> {
        self.connection.as_mut().context("the connection has been returned")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let is_clean = |connection: &rusqlite::Connection| {
            connection.is_autocommit() || execute(connection, "ROLLBACK", &[]).is_ok()
        };
        let clean = self.connection.take().filter(is_clean);
        self.pool.idle().extend(clean);
    }
}

/// A blocking thread shares the lease, so a statement whose caller is cancelled ends before the rollback.
pub(super) struct Connection(Arc<tokio::sync::Mutex<Lease>>);

impl Connection {
    pub(super) async fn execute(&self, sql: &str, args: Vec<Cell>) -> Result<Rows> {
        let sql = translate(sql);
        let mut lease = self.0.clone().lock_owned().await;
        if sql == "BEGIN" || (lease.is_writing && is_write_of_one_row(&sql)) {
            return Ok(execute(lease.connection()?, &sql, &args)?);
        }
        if sql == "BEGIN IMMEDIATE" {
            lease.is_writing = true;
            let connection = lease.connection()?;
            connection.busy_timeout(Duration::ZERO)?;
            let begun = execute(connection, &sql, &args);
            connection.busy_timeout(BUSY_TIMEOUT)?;
            // Otherwise another process has the lock.
            if let Ok(rows) = begun {
                return Ok(rows);
            }
        }
        if !sql.starts_with("SELECT ") {
            return spawn_blocking(move || Ok(execute(lease.connection()?, &sql, &args)?)).await?;
        }
        let deadline = Instant::now() + INLINE_TIME_MAX;
        match query(lease.connection()?, &sql, &args, move || Instant::now() > deadline) {
            Err(error) if error.sqlite_error_code() == Some(OperationInterrupted) => {}
            rows => {
                if !lease.is_writing {
                    yield_now().await;
                }
                return Ok(rows?);
            }
        }
        let (sender, _caller) = oneshot::channel::<()>();
        let is_abandoned = move || sender.is_closed();
        spawn_blocking(move || Ok(query(lease.connection()?, &sql, &args, is_abandoned)?)).await?
    }
}

fn is_write_of_one_row(sql: &str) -> bool {
    let is_insert = sql.starts_with("INSERT") && !sql.contains("),(");
    let is_update = sql.starts_with("UPDATE") && sql.ends_with("WHERE id = ?1");
    (is_insert || is_update) && !sql.contains("SELECT")
}

/// Turns `$1` into `?1`, because SQLite would take it for a name, and removes the row locks that it lacks.
fn translate(sql: &str) -> String {
    let sql = sql.replace(" FOR UPDATE SKIP LOCKED", "").replace(FOR_UPDATE, "");
    let mut is_quoted = false;
    let convert = |character| {
        is_quoted ^= character == '\'';
        if character == '$' && !is_quoted { '?' } else { character }
    };
    sql.chars().map(convert).collect()
}

/// Fails with [`OperationInterrupted`] once `must_stop` says so.
fn query(
    connection: &mut rusqlite::Connection,
    sql: &str,
    args: &[Cell],
    must_stop: impl FnMut() -> bool + Send + 'static,
) -> rusqlite::Result<Rows> {
    connection.progress_handler(STEPS_BETWEEN_CHECKS, Some(must_stop))?;
    let rows = execute(connection, sql, args);
    connection.progress_handler(0, None::<fn() -> bool>)?;
    rows
}

fn execute(connection: &rusqlite::Connection, sql: &str, args: &[Cell]) -> rusqlite::Result<Rows> {
    let mut statement = connection.prepare_cached(sql)?;
    for (index, cell) in (1..=statement.parameter_count()).zip(args) {
        statement.raw_bind_parameter(index, cell)?;
    }
    let mut rows = Rows::default();
    let mut cursor = statement.raw_query();
    while let Some(row) = cursor.next()? {
        if rows.columns.is_empty() {
            rows.columns = row.as_ref().column_names().map(str::to_owned).collect();
        }
        let cells = (0..rows.columns.len()).map(|index| row.get(index));
        rows.cells.push(cells.collect::<rusqlite::Result<_>>()?);
    }
    Ok(Rows { changed: connection.changes(), ..rows })
}

/// Empties the write-ahead log. It stops all writes while it waits for readers, so it soon gives up.
pub(super) async fn truncate_log(path: String) -> Result<bool> {
    let truncate = move || {
        let connection = rusqlite::Connection::open(path)?;
        connection.busy_timeout(Duration::from_millis(200))?;
        let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        Ok(is_busy == Ok(false))
    };
    spawn_blocking(truncate).await?
}

impl ToSql for Cell {
    fn to_sql(&self, parameter: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Integer(value) => value.to_sql(parameter),
            Self::Text(value) => value.to_sql(parameter),
            Self::Null => ValueRef::Null.to_sql(parameter),
        }
    }
}

impl FromSql for Cell {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        match value {
            ValueRef::Null => Ok(Self::Null),
            ValueRef::Text(_) => value.as_str().map(Self::from),
            _ => value.as_i64().map(Self::from),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use crate::store::{Store, args};

    const COUNT_SLOWLY: &str = "SELECT COUNT(*) FROM (WITH RECURSIVE n (i) AS \
        (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < $1) SELECT i FROM n) AS numbers";

    async fn open() -> Store {
        Store::open(&[":memory:".to_owned()]).await.unwrap()
    }

    fn run_with_one_blocking_thread(test: impl Future<Output = ()>) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().max_blocking_threads(1).build().unwrap().block_on(test);
    }

    /// Keeps statements waiting for that thread until the result is dropped.
    fn occupy_blocking_thread() -> std::sync::mpsc::Sender<()> {
        let (hold, released) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || released.recv());
        hold
    }

    #[test]
    fn a_slow_query_leaves_the_thread_to_others_and_its_transaction_intact() {
        run_with_one_blocking_thread(async {
            let store = open().await;
            let mut db = store.write().await.unwrap();
            db.set_meta("mark", "kept").await.unwrap();
            let hold = occupy_blocking_thread();
            let mut count = Box::pin(db.one::<i64>(COUNT_SLOWLY, args![1_000_000_i64]));
            assert!(
                (0..10).all(|_| count.as_mut().now_or_never().is_none()),
                "the thread was blocked"
            );
            drop(hold);
            assert_eq!(count.await.unwrap(), Some(1_000_000));
            assert_eq!(db.meta("mark").await.unwrap().as_deref(), Some("kept"));
        });
    }

    #[test]
    fn a_transaction_that_is_cancelled_during_a_write_stores_nothing() {
        run_with_one_blocking_thread(async {
            let store = open().await;
            let mut db = store.write().await.unwrap();
            let sql = format!("INSERT INTO meta (id, value) VALUES ('mark', ({COUNT_SLOWLY}))");
            let hold = occupy_blocking_thread();
            assert!(db.run(&sql, args![1_000_000_i64]).now_or_never().is_none());
            drop(db);
            drop(hold);
            let mut db = store.write().await.unwrap();
            assert!(db.meta("schema").await.unwrap().is_some());
            assert_eq!(db.meta("mark").await.unwrap(), None);
        });
    }

    #[tokio::test]
    async fn a_cancelled_query_frees_its_connection() {
        let store = open().await;
        let mut db = store.write().await.unwrap();
        let endless = db.exists(COUNT_SLOWLY, args![i64::MAX]);
        tokio::time::timeout(std::time::Duration::from_millis(50), endless).await.unwrap_err();
        drop(db);
        store.write().await.unwrap();
    }

    #[tokio::test]
    async fn parameters_go_by_their_numbers_and_literals_stay() {
        let mut db = open().await.write().await.unwrap();
        let row = db.one("SELECT $2, '$1', $1, $2", args!["a", 3_i64]).await.unwrap();
        assert_eq!(row, Some((3, "$1".to_owned(), "a".to_owned(), 3)));
    }
}
