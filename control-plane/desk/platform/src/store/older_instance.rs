//! Keeps desk from opening a database that an instance of 0.3.0 serves. That instance cannot read all that this
//! version writes, and accepts the schema nevertheless.
//!
//! Its heartbeat stays in the database after it has stopped, and in every copy. Only one that returns after its
//! deletion shows a running instance. No times are compared, because that instance has a clock of its own.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Db, Store, args};

/// 0.3.0 writes this row of `meta` every five seconds.
const HEARTBEAT: &str = "maintenance_minute";
/// 0.4.0 replaces each heartbeat with this row, `[INTERVAL,12]`, and counts the second number down.
const COUNTDOWN: &str = "older_instance";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Two periods of the heartbeat.
const POLLS: usize = 40;

/// Returns whether an instance of 0.3.0 has served since this version last opened the database.
pub(crate) async fn has_served(db: &mut Db) -> Result<bool> {
    db.exists("SELECT id FROM meta WHERE id IN ($1, $2)", args![HEARTBEAT, COUNTDOWN]).await
}

pub(crate) async fn forget(db: &mut Db) -> Result<()> {
    db.run("DELETE FROM meta WHERE id IN ($1, $2)", args![HEARTBEAT, COUNTDOWN]).await.map(drop)
}

/// `migration` must hold the lock of migrations, so that no other process deletes the heartbeat meanwhile.
pub(super) async fn ensure_stopped(store: &Store, migration: &mut Db) -> Result<()> {
    // SQLite has one instance.
    if migration.is_postgres() && has_served(migration).await? {
        tracing::info!("waiting ten seconds to be sure that no instance of 0.3.0 is running");
        let mut db = store.write().await?;
        db.lock("maintenance").await?;
        forget(&mut db).await?;
        // With this row, 0.4.0 stays cautious, and a process that is ended now leaves the wait to the next one.
        db.set_meta(COUNTDOWN, "[0,11]").await?;
        db.commit().await?;
        for _ in 0..POLLS {
            tokio::time::sleep(POLL_INTERVAL).await;
            let sql = "SELECT id FROM meta WHERE id = $1 OR (id = $2 AND value LIKE '%,12]')";
            ensure!(
                !migration.exists(sql, args![HEARTBEAT, COUNTDOWN]).await?,
                "an instance of 0.3.0 is running on it: upgrade every instance to 0.4.0 first, or stop them all first"
            );
        }
    }
    forget(migration).await
}
