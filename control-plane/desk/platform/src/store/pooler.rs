//! Finds a connection pooler, such as PgBouncer, that is not in session mode.

use std::time::Duration;

use anyhow::{Context as _, Result};
use sqlx::{ConnectOptions as _, Connection as _, Executor as _, PgConnection};

use super::postgres::{new_listener, options, read_text};

const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns whether `LISTEN` works, which live updates between instances need.
pub async fn delivers_notifications(url: &str) -> Result<bool> {
    let mut listener = new_listener(url).await?;
    listener.listen("desk_check").await?;
    let mut sender = options(url)?.connect().await?;
    sender.execute("NOTIFY desk_check").await?;
    sender.close().await?;
    let received = tokio::time::timeout(NOTIFICATION_TIMEOUT, listener.recv()).await;
    Ok(received.ok().transpose()?.is_some())
}

/// Warns if clients share the server's connections, and fails if the pooler also loses their prepared statements.
/// It can miss a busy pooler, unlike [`delivers_notifications`], but does not delay the start.
pub(super) async fn check(url: &str) -> Result<()> {
    let options = options(url)?;
    let mut first = options.connect().await?;
    let mut second = options.connect().await?;
    let mut is_shared = false;
    let backend = backend_of(&mut first).await?;
    for _ in 0..2 {
        is_shared |= backend_of(&mut first).await? != backend;
        is_shared |= backend_of(&mut second).await? == backend;
    }
    let prepared =
        if is_shared { prepare_on_each([&mut first, &mut second]).await } else { Ok(()) };
    for mut connection in [first, second] {
        // The statement would stay on the shared connection, and fail its next client.
        connection.clear_cached_statements().await?;
        connection.close().await?;
    }
    prepared.context(
        "a connection pooler in transaction mode loses prepared statements: \
         set pool_mode = session for this database in PgBouncer, or connect directly",
    )?;
    if is_shared {
        tracing::warn!(
            "a connection pooler in transaction mode keeps live updates from other instances: \
             set pool_mode = session for this database in PgBouncer, or connect directly"
        );
    }
    Ok(())
}

async fn backend_of(connection: &mut PgConnection) -> Result<String> {
    read_text(connection, "SELECT CAST(pg_backend_pid() AS TEXT)").await
}

/// Each client gives its first statement the same name.
async fn prepare_on_each(connections: [&mut PgConnection; 2]) -> Result<()> {
    for connection in connections {
        sqlx::query("SELECT 1").execute(connection).await?;
    }
    Ok(())
}
