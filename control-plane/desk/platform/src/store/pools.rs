//! The pools of reading and of writing connections, on either engine.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use sqlx::PgPool;

use super::Replication;
use super::changes::Changes;
use super::postgres::{describe, is_postgres};
use super::primary::{self, Primary};
use super::refusals::Refusals;
use super::{
    ACQUIRE_TIMEOUT, Cell, Connection, Db, QUERY_TIMEOUT, SigningKey, args, pooler, postgres,
    replicated, sqlite, within,
};
use crate::{now, telemetry};

const SQLITE_READERS: usize = 8;
const POSTGRES_CONNECTIONS: u32 = 8;
/// Each commit waits for a round trip to another host.
const REPLICATED_WRITERS: u32 = 32;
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
    /// For the files of a replicated database, which are also used by those who hold another connection.
    files: Pool,
    refusals: Arc<Refusals>,
}

impl Pools {
    fn new(primary: &Primary, servers: &Servers) -> Result<Self> {
        let url = &primary.url;
        let pool = |connections, size, cache_kib| match is_postgres(url) {
            true => postgres::new_pool(url, connections).map(Pool::Postgres),
            false => Ok(Pool::Sqlite(sqlite::Pool::new(url, size, cache_kib))),
        };
        let readers = pool(POSTGRES_CONNECTIONS, SQLITE_READERS, READER_CACHE_KIB)?;
        let (writers, files) = match servers {
            Servers::Listed(_) => (POSTGRES_CONNECTIONS, readers.clone()),
            Servers::Replicated(_) => {
                (REPLICATED_WRITERS, Pool::Postgres(postgres::new_pool(url, POSTGRES_CONNECTIONS)?))
            }
        };
        let writers = pool(writers, 1, WRITER_CACHE_KIB)?;
        Ok(Self { primary: primary.clone(), readers, writers, files, refusals: Arc::default() })
    }
}

#[derive(Clone)]
enum Servers {
    Listed(Vec<String>),
    Replicated(Replication),
}

pub struct Store {
    servers: Servers,
    pools: RwLock<Pools>,
    needs_purge: AtomicBool,
    pub changes: Arc<Changes>,
    signing_key: SigningKey,
}

fn unusable(url: &str) -> String {
    format!("database: {} cannot be used", describe(url))
}

impl Store {
    /// Connects, and applies the migrations that are missing.
    pub async fn open(urls: &[String]) -> Result<Self> {
        let primary = primary::find(urls).await?;
        let url = &primary.url;
        if is_postgres(url) {
            let checked = Box::pin(within(QUERY_TIMEOUT, pooler::check(url))).await;
            checked.with_context(|| unusable(url))?;
        }
        Self::new(&primary, Servers::Listed(urls.to_vec()))?.migrated().await
    }

    /// Does the same for the primary that this host's server is or follows.
    pub async fn open_replicated(replication: &Replication) -> Result<Self> {
        let primary = replicated::find(replication).await?;
        Self::new(&primary, Servers::Replicated(replication.clone()))?.migrated().await
    }

    /// Returns this host's copy of a replicated database, for reading much of it.
    pub fn own_copy(&self) -> Result<Option<Self>> {
        let Servers::Replicated(Replication { server, .. }) = &self.servers else {
            return Ok(None);
        };
        let own = Primary { url: server.clone(), started_at: String::new() };
        Self::new(&own, self.servers.clone()).map(Some)
    }

    fn new(primary: &Primary, servers: Servers) -> Result<Self> {
        Ok(Self {
            pools: RwLock::new(Pools::new(primary, &servers)?),
            servers,
            needs_purge: AtomicBool::new(false),
            changes: Arc::default(),
            signing_key: Arc::default(),
        })
    }

    async fn migrated(self) -> Result<Self> {
        let migrated = async { self.write().await?.migrate(&self).await };
        migrated.await.with_context(|| unusable(&self.pools().primary.url))?;
        Ok(self)
    }

    /// Returns false on a replicated host while another one has the primary.
    pub fn is_own_server(&self) -> bool {
        match &self.servers {
            Servers::Listed(_) => true,
            Servers::Replicated(replication) => self.pools().primary.url == replication.server,
        }
    }

    /// Returns whether the primary can move to another of the known servers.
    pub(crate) fn has_standbys(&self) -> bool {
        !matches!(&self.servers, Servers::Listed(urls) if urls.len() < 2)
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

    async fn begin(&self, pool: fn(Pools) -> Pool, begin: Option<[&'static str; 2]>) -> Result<Db> {
        let pools = self.pools();
        let refusals = pools.refusals.clone();
        let pool = pool(pools);
        // Without `dyn`, the compiler would prove sqlx's futures to be `Send` anew for each caller's caller.
        let connection: BoxFuture<'_, _> = Box::pin(within(QUERY_TIMEOUT, pool.acquire(begin)));
        Ok(Db {
            connection: refusals.observe(connection.await)?,
            refusals,
            changes: self.changes.clone(),
            signing_key: self.signing_key.clone(),
            changed: BTreeSet::new(),
            has_written: false,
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
        self.begin(|pools| pools.readers, None).await
    }

    /// Begins a transaction that sees one state of the database.
    pub async fn snapshot(&self) -> Result<Db> {
        // PostgreSQL overestimates the reports' subqueries, and would compile each for longer than it runs.
        let begin = ["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL jit = off"];
        self.begin(|pools| pools.readers, Some(begin)).await
    }

    pub async fn write(&self) -> Result<Db> {
        self.begin(|pools| pools.writers, Some(["BEGIN IMMEDIATE", "BEGIN"])).await
    }

    pub(crate) async fn read_for_files(&self) -> Result<Db> {
        self.begin(|pools| pools.files, None).await
    }

    pub(crate) async fn begin_for_files(&self) -> Result<Db> {
        self.begin(|pools| pools.files, Some(["BEGIN"; 2])).await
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
        let found = match &self.servers {
            Servers::Replicated(replication) => replicated::find(replication).await?,
            Servers::Listed(urls) => match primary::probe(&current.url).await {
                Ok(found) => found,
                Err(_) => {
                    let others = urls.iter().filter(|url| **url != current.url).cloned();
                    primary::find(&Vec::from_iter(others)).await?
                }
            },
        };
        if found == current && !refusals.is_read_only() {
            return Ok(());
        }
        tracing::warn!(database = describe(&found.url), "reconnecting to the writable server");
        telemetry::count_database_switch();
        let new = Pools::new(&found, &self.servers)?;
        let old = std::mem::replace(
            &mut *self.pools.write().unwrap_or_else(PoisonError::into_inner),
            new,
        );
        if found.url == current.url {
            tokio::time::sleep(DRAIN_TIME).await;
        }
        [old.readers, old.writers, old.files].iter().for_each(Pool::close);
        Ok(())
    }
}
