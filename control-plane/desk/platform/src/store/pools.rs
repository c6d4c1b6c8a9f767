//! The pools of reading and of writing connections, on either engine.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use sqlx::PgPool;

use super::changes::Changes;
use super::disk::Disk;
use super::pooler::shares_connections;
use super::postgres::{describe, find_writable, is_postgres, probe};
use super::{
    ACQUIRE_TIMEOUT, Cell, Connection, Db, QUERY_TIMEOUT, SigningKey, args, postgres, sqlite,
    within,
};
use crate::now;

const SQLITE_READERS: usize = 8;
/// Every commit empties the caches of the readers.
const READER_CACHE_KIB: i64 = 2_000;
const WRITER_CACHE_KIB: i64 = 16_000;

#[derive(Clone)]
enum Pool {
    Sqlite(Arc<sqlite::Pool>),
    Postgres(PgPool),
}

impl Pool {
    /// With the statements that begin one on SQLite and on PostgreSQL, it is a transaction.
    async fn acquire(self, begin: Option<[&'static str; 2]>) -> Result<Connection> {
        match self {
            Self::Sqlite(pool) => {
                let connection = within(ACQUIRE_TIMEOUT, pool.acquire()).await?;
                if let Some([begin, _]) = begin {
                    connection.execute(begin, args![]).await?;
                }
                Ok(Connection::Sqlite { connection, is_transaction: begin.is_some() })
            }
            Self::Postgres(pool) => {
                let open = postgres::Connection::open(pool, begin.map(|[_, begin]| begin));
                Ok(Connection::Postgres(Box::new(open.await?)))
            }
        }
    }

    /// Ends the queries at once, without waiting for a server that may be frozen.
    fn close(&self) {
        if let Self::Postgres(pool) = self {
            drop(pool.close());
        }
    }
}

#[derive(Clone)]
struct Pools {
    url: String,
    readers: Pool,
    writers: Pool,
    disk: Arc<Disk>,
}

impl Pools {
    fn new(url: &str) -> Result<Self> {
        let pool = |size, cache_kib| match is_postgres(url) {
            true => postgres::new_pool(url).map(Pool::Postgres),
            false => Ok(Pool::Sqlite(sqlite::Pool::new(url, size, cache_kib))),
        };
        Ok(Self {
            url: url.to_owned(),
            readers: pool(SQLITE_READERS, READER_CACHE_KIB)?,
            writers: pool(1, WRITER_CACHE_KIB)?,
            disk: Arc::default(),
        })
    }
}

pub struct Store {
    urls: Vec<String>,
    pools: RwLock<Pools>,
    needs_purge: AtomicBool,
    /// Whether a pooler was in transaction mode at the start.
    pub shares_connections: bool,
    pub changes: Arc<Changes>,
    signing_key: SigningKey,
}

impl Store {
    /// Connects, and applies the migrations that are missing.
    pub async fn open(urls: &[String]) -> Result<Self> {
        let url = find_writable(urls).await?;
        let unusable = || format!("database: {} cannot be used", describe(url));
        let shares_connections = is_postgres(url)
            && Box::pin(within(QUERY_TIMEOUT, shares_connections(url)))
                .await
                .with_context(unusable)?;
        let pools = RwLock::new(Pools::new(url)?);
        let store = Self {
            urls: urls.to_vec(),
            pools,
            needs_purge: AtomicBool::new(false),
            shares_connections,
            changes: Arc::default(),
            signing_key: Arc::default(),
        };
        let migrated = async { store.write().await?.migrate(&store).await };
        migrated.await.with_context(unusable)?;
        Ok(store)
    }

    fn pools(&self) -> Pools {
        self.pools.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn describe(&self) -> String {
        describe(&self.pools().url)
    }

    pub fn postgres_url(&self) -> Option<String> {
        Some(self.pools().url).filter(|url| is_postgres(url))
    }

    async fn begin(&self, pool: Pool, begin: Option<[&'static str; 2]>) -> Result<Db> {
        let disk = self.pools().disk;
        let connection = Box::pin(within(QUERY_TIMEOUT, pool.acquire(begin))).await;
        Ok(Db {
            connection: disk.observe(connection)?,
            disk,
            changes: self.changes.clone(),
            signing_key: self.signing_key.clone(),
            changed: BTreeSet::new(),
            after_commit: Vec::new(),
        })
    }

    /// Returns whether the disk of the current database has refused a write within about a minute.
    pub fn is_disk_failing(&self) -> bool {
        self.pools().disk.is_failing()
    }

    pub async fn read(&self) -> Result<Db> {
        self.begin(self.pools().readers, None).await
    }

    /// Begins a transaction that sees one state of the database.
    pub async fn snapshot(&self) -> Result<Db> {
        // PostgreSQL overestimates the reports' subqueries, and would compile each for longer than it runs.
        let begin = ["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL jit = off"];
        self.begin(self.pools().readers, Some(begin)).await
    }

    pub async fn write(&self) -> Result<Db> {
        self.begin(self.pools().writers, Some(["BEGIN IMMEDIATE", "BEGIN"])).await
    }

    /// Commits one statement, and returns the number of changed rows.
    pub async fn run(&self, sql: &str, args: Vec<Cell>) -> Result<u64> {
        let mut db = self.write().await?;
        let changed = db.run(sql, args).await?;
        db.commit().await.map(|()| changed)
    }

    pub async fn all<T: DeserializeOwned>(&self, sql: &str, args: Vec<Cell>) -> Result<Vec<T>> {
        self.read().await?.all(sql, args).await
    }

    pub async fn one<T: DeserializeOwned>(&self, sql: &str, args: Vec<Cell>) -> Result<Option<T>> {
        self.read().await?.one(sql, args).await
    }

    pub async fn exists(&self, sql: &str, args: Vec<Cell>) -> Result<bool> {
        self.read().await?.exists(sql, args).await
    }

    /// Takes or renews a lease that one instance holds at a time. Returns false if another one has it.
    pub async fn lease(&self, id: &str, holder: &str, duration: Duration) -> Result<bool> {
        // SQLite has one instance, which need not wait for the lease that it had before a restart.
        if self.postgres_url().is_none() {
            return Ok(true);
        }
        let sql = "INSERT INTO meta (id, value) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = $2 \
            WHERE meta.value < $3 OR meta.value LIKE $4";
        let value = format!("{:015} {holder}", now() + duration);
        Ok(self.run(sql, args![id, value, format!("{:015}", now()), format!("% {holder}")]).await?
            > 0)
    }

    /// Removes deleted rows from SQLite's write-ahead log.
    pub async fn purge_log(&self) -> Result<()> {
        self.needs_purge.store(self.postgres_url().is_none(), Ordering::Relaxed);
        self.retry_purge().await
    }

    /// Repeats a purge that readers have prevented.
    pub async fn retry_purge(&self) -> Result<()> {
        if self.needs_purge.swap(false, Ordering::Relaxed) {
            let is_done = sqlite::truncate_log(self.pools().url).await?;
            self.needs_purge.fetch_or(!is_done, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Turns to another server if the current one is no longer the writable one.
    pub async fn follow_promotion(&self) -> Result<()> {
        let current = self.pools().url;
        if self.urls.len() < 2 || probe(&current).await.is_ok() {
            return Ok(());
        }
        let others: Vec<_> = self.urls.iter().filter(|url| **url != current).cloned().collect();
        let url = find_writable(&others).await?;
        tracing::warn!(database = describe(url), "changed to another database server");
        let new = Pools::new(url)?;
        let old = std::mem::replace(
            &mut *self.pools.write().unwrap_or_else(PoisonError::into_inner),
            new,
        );
        old.readers.close();
        old.writers.close();
        Ok(())
    }
}
