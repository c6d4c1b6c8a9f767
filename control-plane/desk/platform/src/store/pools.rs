//! The pools of reading and of writing connections, on either engine.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use sqlx::PgPool;

use super::changes::Changes;
use super::postgres::{describe, is_postgres};
use super::primary::{self, Primary};
use super::refusals::Refusals;
use super::{
    ACQUIRE_TIMEOUT, Cell, Connection, Db, QUERY_TIMEOUT, SigningKey, args, pooler, postgres,
    sqlite, within,
};
use crate::{now, telemetry};

const SQLITE_READERS: usize = 8;
/// Every commit empties the caches of the readers.
const READER_CACHE_KIB: i64 = 2_000;
const WRITER_CACHE_KIB: i64 = 16_000;
/// For the transactions that already run on the right server, as after its restart.
const DRAIN_TIME: Duration = Duration::from_secs(1);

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
    primary: Primary,
    readers: Pool,
    writers: Pool,
    refusals: Arc<Refusals>,
}

impl Pools {
    fn new(primary: &Primary) -> Result<Self> {
        let url = &primary.url;
        let pool = |size, cache_kib| match is_postgres(url) {
            true => postgres::new_pool(url).map(Pool::Postgres),
            false => Ok(Pool::Sqlite(sqlite::Pool::new(url, size, cache_kib))),
        };
        Ok(Self {
            primary: primary.clone(),
            readers: pool(SQLITE_READERS, READER_CACHE_KIB)?,
            writers: pool(1, WRITER_CACHE_KIB)?,
            refusals: Arc::default(),
        })
    }
}

pub struct Store {
    urls: Vec<String>,
    pools: RwLock<Pools>,
    needs_purge: AtomicBool,
    pub changes: Arc<Changes>,
    signing_key: SigningKey,
}

impl Store {
    /// Connects, and applies the migrations that are missing.
    pub async fn open(urls: &[String]) -> Result<Self> {
        let primary = primary::find(urls).await?;
        let url = &primary.url;
        let unusable = || format!("database: {} cannot be used", describe(url));
        if is_postgres(url) {
            Box::pin(within(QUERY_TIMEOUT, pooler::check(url))).await.with_context(unusable)?;
        }
        let pools = RwLock::new(Pools::new(&primary)?);
        let store = Self {
            urls: urls.to_vec(),
            pools,
            needs_purge: AtomicBool::new(false),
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
        describe(&self.pools().primary.url)
    }

    pub fn postgres_url(&self) -> Option<String> {
        Some(self.pools().primary.url).filter(|url| is_postgres(url))
    }

    /// Completes when desk has left the server that it uses now.
    pub(crate) fn left_server(&self) -> impl Future<Output = ()> + use<> {
        let closed = match self.pools().readers {
            Pool::Postgres(pool) => Some(pool.close_event()),
            Pool::Sqlite(_) => None,
        };
        async move {
            match closed {
                Some(closed) => closed.await,
                None => std::future::pending().await,
            }
        }
    }

    async fn begin(&self, is_write: bool, begin: Option<[&'static str; 2]>) -> Result<Db> {
        let Pools { readers, writers, refusals, .. } = self.pools();
        let pool = if is_write { writers } else { readers };
        let connection = Box::pin(within(QUERY_TIMEOUT, pool.acquire(begin))).await;
        Ok(Db {
            connection: refusals.observe(connection)?,
            refusals,
            changes: self.changes.clone(),
            signing_key: self.signing_key.clone(),
            changed: BTreeSet::new(),
            after_commit: Vec::new(),
        })
    }

    /// Returns whether the disk of the current database has refused a write within about a minute.
    pub fn is_disk_failing(&self) -> bool {
        self.pools().refusals.is_disk_failing()
    }

    /// Returns whether the server has refused a write as read-only, and no writable one was found since.
    pub fn is_read_only(&self) -> bool {
        self.pools().refusals.is_read_only()
    }

    pub async fn read(&self) -> Result<Db> {
        self.begin(false, None).await
    }

    /// Begins a transaction that sees one state of the database.
    pub async fn snapshot(&self) -> Result<Db> {
        // PostgreSQL overestimates the reports' subqueries, and would compile each for longer than it runs.
        let begin = ["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL jit = off"];
        self.begin(false, Some(begin)).await
    }

    pub async fn write(&self) -> Result<Db> {
        self.begin(true, Some(["BEGIN IMMEDIATE", "BEGIN"])).await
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
            let is_done = sqlite::truncate_log(self.pools().primary.url).await?;
            self.needs_purge.fetch_or(!is_done, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Replaces all connections if they do not lead to the writable server. While there is none, they stay.
    pub async fn follow_promotion(&self) -> Result<()> {
        let Pools { primary: current, refusals, .. } = self.pools();
        let found = match primary::probe(&current.url).await {
            Ok(found) if found == current && !refusals.is_read_only() => return Ok(()),
            Ok(found) => found,
            Err(_) => {
                let others = self.urls.iter().filter(|url| **url != current.url).cloned();
                primary::find(&Vec::from_iter(others)).await?
            }
        };
        tracing::warn!(database = describe(&found.url), "reconnecting to the writable server");
        telemetry::count_database_switch();
        let new = Pools::new(&found)?;
        let old = std::mem::replace(
            &mut *self.pools.write().unwrap_or_else(PoisonError::into_inner),
            new,
        );
        if found.url == current.url {
            tokio::time::sleep(DRAIN_TIME).await;
        }
        old.readers.close();
        old.writers.close();
        Ok(())
    }
}
