//! Connections to PostgreSQL.

use std::time::Duration;

use anyhow::Result;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgConnectOptions, PgListener, PgPoolOptions, PgRow};
use sqlx::{
    AssertSqlSafe, Column as _, ConnectOptions as _, Connection as _, Executor as _, PgConnection,
    PgPool, Postgres, Row as _, Transaction, TypeInfo as _, ValueRef as _,
};

use super::row::{Cell, Rows};

/// The pool also pings each connection that is returned, so a second ping right after it is wasted.
const IDLE_BEFORE_PING: Duration = Duration::from_millis(200);

pub fn is_postgres(url: &str) -> bool {
    url.starts_with("postgres://") || url.starts_with("postgresql://")
}

/// Returns a URL without its credentials, for messages.
pub(super) fn describe(url: &str) -> String {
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

pub(super) fn options(url: &str) -> Result<PgConnectOptions> {
    // PgBouncer refuses this startup parameter, and no column has a floating-point type.
    Ok(url.parse::<PgConnectOptions>()?.extra_float_digits(None).disable_statement_logging())
}

/// Opens a connection of its own for `LISTEN`.
pub async fn new_listener(url: &str) -> Result<PgListener> {
    let pool = PgPoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
    Ok(PgListener::connect_with(&pool.connect_with(options(url)?).await?).await?)
}

/// Returns one text without preparing a statement, which a pooler may not support.
pub(super) async fn read_text(connection: &mut PgConnection, sql: &'static str) -> Result<String> {
    Ok(connection.fetch_one(sql).await?.try_get(0)?)
}

pub(super) fn new_pool(url: &str, size: u32) -> Result<PgPool> {
    let pool = PgPoolOptions::new()
        .max_connections(size)
        .test_before_acquire(false)
        .before_acquire(|connection, usage| {
            Box::pin(async move {
                if usage.idle_for > IDLE_BEFORE_PING {
                    connection.ping().await?;
                }
                Ok(true)
            })
        })
        .acquire_timeout(super::ACQUIRE_TIMEOUT);
    Ok(pool.connect_lazy_with(options(url)?))
}

enum Session {
    Plain(PoolConnection<Postgres>),
    Transaction(Transaction<'static, Postgres>),
}

/// Everything fails as soon as the pool is closed, which happens when another server has been promoted.
pub(super) struct Connection {
    session: Session,
    pool: PgPool,
}

impl Connection {
    pub(super) async fn open(pool: PgPool, begin: Option<&'static str>) -> Result<Self> {
        // These futures are large, and each wrapper would copy them.
        let mut closed = pool.close_event();
        let session = match begin {
            Some(begin) => {
                Session::Transaction(closed.do_until(Box::pin(pool.begin_with(begin))).await??)
            }
            None => Session::Plain(closed.do_until(Box::pin(pool.acquire())).await??),
        };
        Ok(Self { session, pool })
    }

    pub(super) async fn execute(
        &mut self,
        sql: &str,
        args: Vec<Cell>,
        wants_rows: bool,
    ) -> Result<Rows> {
        let connection: &mut PgConnection = match &mut self.session {
            Session::Plain(connection) => connection,
            Session::Transaction(transaction) => transaction,
        };
        let query =
            args.into_iter().fold(sqlx::query(AssertSqlSafe(sql)), |query, cell| match cell {
                Cell::Integer(value) => query.bind(value),
                Cell::Text(value) => query.bind(value),
                Cell::Null => query.bind(None::<String>),
            });
        let mut closed = self.pool.close_event();
        if !wants_rows {
            let changed = closed.do_until(query.execute(connection)).await??.rows_affected();
            return Ok(Rows { changed, ..Rows::default() });
        }
        let rows = closed.do_until(query.fetch_all(connection)).await??;
        let columns = rows.first().map(PgRow::columns).unwrap_or_default();
        Ok(Rows {
            columns: columns.iter().map(|column| column.name().to_owned()).collect(),
            cells: rows.iter().map(read_cells).collect::<sqlx::Result<_>>()?,
            changed: 0,
        })
    }

    pub(super) async fn commit(self) -> Result<()> {
        let Session::Transaction(transaction) = self.session else { return Ok(()) };
        Ok(self.pool.close_event().do_until(Box::pin(transaction.commit())).await??)
    }
}

fn read_cells(row: &PgRow) -> sqlx::Result<Vec<Cell>> {
    let read = |index| {
        let value = row.try_get_raw(index)?;
        match value.type_info().name() {
            _ if value.is_null() => Ok(Cell::Null),
            "TEXT" => row.try_get_unchecked::<String, _>(index).map(Cell::from),
            "INT2" | "INT4" | "INT8" => row.try_get_unchecked::<i64, _>(index).map(Cell::from),
            _ => row.try_get::<String, _>(index).map(Cell::from),
        }
    };
    (0..row.len()).map(read).collect()
}
