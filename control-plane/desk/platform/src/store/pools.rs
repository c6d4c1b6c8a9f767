//! Connections to the database, and the search for the PostgreSQL server that is writable.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde::de::DeserializeOwned;
use sqlx::any::{AnyConnectOptions, AnyPoolOptions};
use sqlx::{AnyPool, ConnectOptions as _, Connection as _};

use super::changes::Changes;
use super::{Cell, Db, args};
use crate::now;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pool also pings each connection that is returned, so a second ping right after it is wasted.
const IDLE_BEFORE_PING: Duration = Duration::from_millis(200);
const SQLITE_SETTINGS: &str = "PRAGMA busy_timeout = 30000; PRAGMA journal_mode = WAL; \
    PRAGMA synchronous = FULL; PRAGMA secure_delete = ON";
/// A long export passes through every reading connection, and fills the cache of each.
const READER_CACHE: &str = "PRAGMA cache_size = -4000";
const WRITER_CACHE: &str = "PRAGMA cache_size = -32000";

pub fn is_postgres(url: &str) -> bool {
    url.starts_with("postgres://") || url.starts_with("postgresql://")
}

/// Returns a URL without its credentials, for messages.
fn describe(url: &str) -> String {
    match url::Url::parse(url) {
        Ok(url) => format!(
            "{}:{}{}",
            url.host_str().unwrap_or_default(),
            url.port().unwrap_or(5432),
            url.path()
        ),
        Err(_) if is_postgres(url) => "a URL that is not valid".to_owned(),
        Err(_) => url.to_owned(),
    }
}

fn options(url: &str) -> Result<AnyConnectOptions> {
    let url = match url::Url::from_file_path(url) {
        Ok(file) => format!("sqlite://{}?mode=rwc", file.path()),
        Err(()) => url.to_owned(),
    };
    Ok(url.parse::<AnyConnectOptions>()?.disable_statement_logging())
}

#[derive(Clone)]
struct Pools {
    url: String,
    readers: AnyPool,
    writers: AnyPool,
}

impl Pools {
    fn new(url: &str) -> Result<Self> {
        let pool = |size, cache: &'static str| -> Result<AnyPool> {
            let mut pool = AnyPoolOptions::new()
                .max_connections(size)
                .acquire_timeout(ACQUIRE_TIMEOUT)
                .test_before_acquire(false);
            if is_postgres(url) {
                pool = pool.before_acquire(|connection, usage| {
                    Box::pin(async move {
                        if usage.idle_for > IDLE_BEFORE_PING {
                            connection.ping().await?;
                        }
                        Ok(true)
                    })
                });
            } else {
                pool = pool.after_connect(move |connection, _| {
                    Box::pin(async move {
                        sqlx::raw_sql(SQLITE_SETTINGS).execute(&mut *connection).await?;
                        sqlx::raw_sql(cache).execute(connection).await.map(drop)
                    })
                });
            }
            Ok(pool.connect_lazy_with(options(url)?))
        };
        let writers = if is_postgres(url) { 8 } else { 1 };
        Ok(Self {
            url: url.to_owned(),
            readers: pool(8, READER_CACHE)?,
            writers: pool(writers, WRITER_CACHE)?,
        })
    }
}

pub struct Store {
    urls: Vec<String>,
    pools: RwLock<Pools>,
    needs_purge: AtomicBool,
    pub changes: Arc<Changes>,
}

impl Store {
    /// Connects, and applies the migrations that are missing.
    pub async fn open(urls: &[String]) -> Result<Self> {
        sqlx::any::install_default_drivers();
        let url = find_writable(urls).await?;
        let pools = RwLock::new(Pools::new(url)?);
        let store = Self {
            urls: urls.to_vec(),
            pools,
            needs_purge: AtomicBool::new(false),
            changes: Arc::default(),
        };
        let migrated = async { store.write().await?.migrate().await };
        migrated.await.with_context(|| format!("database: {} cannot be used", describe(url)))?;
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

    pub async fn read(&self) -> Result<Db> {
        let Pools { url, readers, .. } = self.pools();
        Db::open(readers, is_postgres(&url), None, self.changes.clone()).await
    }

    /// Begins a transaction that sees one state of the database.
    pub async fn snapshot(&self) -> Result<Db> {
        let Pools { url, readers, .. } = self.pools();
        let is_postgres = is_postgres(&url);
        let begin = if is_postgres { "BEGIN ISOLATION LEVEL REPEATABLE READ" } else { "BEGIN" };
        Db::open(readers, is_postgres, Some(begin), self.changes.clone()).await
    }

    pub async fn write(&self) -> Result<Db> {
        let Pools { url, writers, .. } = self.pools();
        let is_postgres = is_postgres(&url);
        let begin = if is_postgres { "BEGIN" } else { "BEGIN IMMEDIATE" };
        Db::open(writers, is_postgres, Some(begin), self.changes.clone()).await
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

    /// A purge stops all writes while it waits for readers, so it soon gives up, and is tried again.
    pub async fn retry_purge(&self) -> Result<()> {
        if self.needs_purge.swap(false, Ordering::Relaxed) {
            let mut connection = options(&self.pools().url)?.connect().await?;
            sqlx::raw_sql("PRAGMA busy_timeout = 200").execute(&mut connection).await?;
            let purge = sqlx::query_scalar("PRAGMA wal_checkpoint(TRUNCATE)");
            let is_busy = purge.fetch_one(&mut connection).await.unwrap_or(1_i64) != 0;
            self.needs_purge.fetch_or(is_busy, Ordering::Relaxed);
            connection.close().await?;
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
        // This ends the queries at once. The returned futures would wait for a server that may be frozen.
        drop([old.readers.close(), old.writers.close()]);
        Ok(())
    }
}

async fn find_writable(urls: &[String]) -> Result<&String> {
    let mut failures = Vec::new();
    let results = futures_util::future::join_all(urls.iter().map(|url| probe(url))).await;
    for (url, result) in urls.iter().zip(results) {
        match result {
            Ok(()) => return Ok(url),
            Err(error) => failures.push(format!("{}: {error}", describe(url))),
        }
    }
    Err(anyhow!("database: no server is writable: {}", failures.join("; ")))
}

async fn probe(url: &str) -> Result<()> {
    let probe = async {
        let mut connection = options(url)?.connect().await?;
        let query = sqlx::query_scalar("SELECT current_setting('transaction_read_only')");
        let is_read_only: String = query.fetch_one(&mut connection).await?;
        connection.close().await?;
        ensure!(is_read_only == "off", "it is a standby");
        Ok(())
    };
    match is_postgres(url) {
        true => tokio::time::timeout(PROBE_TIMEOUT, probe).await.context("it does not answer")?,
        false => Ok(()),
    }
}
