//! The work that `desk serve` does besides requests: workers, tasks, deadlines and housekeeping.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::BoxFuture;

use crate::error::conflict;
use crate::events::publish;
use crate::store::{Db, args};
use crate::{App, DAY, Desk, MINUTE, Timestamp, audit, changes, jobs, now, telemetry};

const INTERVAL: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// An instance of 0.3.0 or earlier writes this row of `meta` every five seconds. Later ones only delete it.
const OLDER_MARK: &str = "maintenance_minute";
/// The last interval that was counted, and how many more must pass without the mark.
const OLDER_COUNTDOWN: &str = "older_instance";
const OLDER_SILENT_INTERVALS: i64 = 12;
const RESTORED_AT: &str = "restored_at";

/// Published before a server's workers and tasks start.
pub struct ServerStarting;

/// Published every five seconds, on one instance at a time.
pub struct Tick {
    pub now: Timestamp,
}

/// Published in the transaction that loads a backup.
pub struct BackupRestored;

/// Returns the time of the last restore. What was due before it may have been done after the backup.
pub async fn restored_at(db: &mut Db) -> Result<Timestamp> {
    let unix_ms = db.meta(RESTORED_AT).await?.map_or(Ok(0), |text| text.parse())?;
    Ok(Timestamp::from_millis(unix_ms))
}

pub async fn announce_restore(desk: &Desk, db: &mut Db) -> Result<()> {
    db.set_meta(RESTORED_AT, &now().to_string()).await?;
    publish(desk, db, BackupRestored).await
}

type Work = fn(&Desk) -> BoxFuture<'_, Result<()>>;

struct Task(fn(Arc<Desk>) -> BoxFuture<'static, ()>);
#[derive(Clone, Copy)]
struct Periodic {
    name: &'static str,
    interval: Duration,
    work: Work,
}
struct Deadlines(fn(&Desk, Timestamp) -> BoxFuture<'_, Result<()>>);

impl App {
    /// Adds a task that each server starts once.
    pub fn task(&mut self, task: fn(Arc<Desk>) -> BoxFuture<'static, ()>) {
        self.add(Task(task));
    }

    pub fn periodic(&mut self, name: &'static str, interval: Duration, work: Work) {
        self.add(Periodic { name, interval, work });
    }

    /// Adds a function that handles what is due at a time. It is called every five seconds.
    pub fn deadlines(&mut self, handle: fn(&Desk, Timestamp) -> BoxFuture<'_, Result<()>>) {
        self.add(Deadlines(handle));
    }
}

pub fn register(app: &mut App) {
    app.task(|desk| Box::pin(changes::share(desk)));
    app.task(|desk| Box::pin(follow_promotion(desk)));
    app.task(|desk| Box::pin(run(desk)));
    app.periodic("deadlines", INTERVAL, |desk| Box::pin(handle_deadlines(desk, now())));
}

pub async fn start(desk: &Arc<Desk>) -> Result<()> {
    jobs::release_leases(desk).await?;
    let mut db = desk.store.write().await?;
    publish(desk, &mut db, ServerStarting).await?;
    db.commit().await?;
    jobs::start_workers(desk);
    for Task(task) in desk.app.all() {
        tokio::spawn(task(desk.clone()));
    }
    for periodic in desk.app.all::<Periodic>() {
        tokio::spawn(repeat(desk.clone(), *periodic));
    }
    Ok(())
}

/// Logs only the first of a series of failures.
async fn repeat(desk: Arc<Desk>, periodic: Periodic) {
    let mut has_failed = false;
    loop {
        let outcome = (periodic.work)(&desk).await;
        if let Err(error) = &outcome
            && !has_failed
        {
            tracing::warn!(what = periodic.name, "periodic work has failed: {error:#}");
        }
        has_failed = outcome.is_err();
        tokio::time::sleep(periodic.interval).await;
    }
}

/// Begins with the features, because a flow that times out may keep its conversation from being closed as idle.
pub async fn handle_deadlines(desk: &Desk, now: Timestamp) -> Result<()> {
    let mut outcome = Ok(());
    for Deadlines(handle) in desk.app.all().iter().rev() {
        outcome = outcome.and(handle(desk, now).await);
    }
    outcome
}

async fn follow_promotion(desk: Arc<Desk>) {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        // `run` reports that no server is writable.
        let _ = desk.store.follow_promotion().await;
    }
}

async fn run(desk: Arc<Desk>) {
    let mut was_up = true;
    loop {
        let outcome = run_once(&desk, now()).await;
        match &outcome {
            Err(error) if was_up => tracing::error!("the database cannot be used: {error:#}"),
            Ok(()) if !was_up => tracing::info!("the database works again"),
            _ => {}
        }
        was_up = outcome.is_ok();
        telemetry::set_database_up(was_up);
        tokio::time::sleep(INTERVAL).await;
    }
}

pub async fn run_once(desk: &Desk, now: Timestamp) -> Result<()> {
    audit::chain(desk).await?;
    begin_signed_audit(desk).await?;
    desk.store.retry_purge().await?;
    let jobs::Counts { pending, retrying, failed } = jobs::count(desk).await?;
    for (state, count) in [("pending", pending), ("retrying", retrying), ("failed", failed)] {
        telemetry::set_jobs(state, count);
    }
    let mut db = desk.store.write().await?;
    db.lock("maintenance").await?;
    watch_older_instances(&mut db, now).await?;
    if db.set_meta("housekeeping_minute", &now.periods(MINUTE).to_string()).await? {
        db.run("DELETE FROM credential WHERE expires_at < $1", args![now]).await?;
        db.run("DELETE FROM quota WHERE expires_at < $1", args![now]).await?;
        db.run("DELETE FROM idempotency WHERE created_at < $1", args![now - DAY]).await?;
        db.run("DELETE FROM login_attempt WHERE allowed_at < $1", args![now - DAY]).await?;
    }
    publish(desk, &mut db, Tick { now }).await?;
    db.commit().await
}

/// Accepts the audit rows of 0.3.0, once, when none of its instances is left.
pub async fn begin_signed_audit(desk: &Desk) -> Result<()> {
    if audit::has_acceptance(&mut desk.store.read().await?).await? {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    db.lock("audit acceptance").await?;
    if !audit::has_acceptance(&mut db).await? && !has_older_instance(desk, &mut db).await? {
        audit::accept(desk, &mut db, "desk").await?;
    }
    db.commit().await
}

/// Counts intervals instead of comparing times, so that neither another clock nor an outage of the database
/// makes a running instance look stopped.
async fn watch_older_instances(db: &mut Db, now: Timestamp) -> Result<()> {
    const DELETE: &str = "DELETE FROM meta WHERE id = $1";
    let interval = now.periods(INTERVAL);
    let left = if db.run(DELETE, args![OLDER_MARK]).await? > 0 {
        OLDER_SILENT_INTERVALS
    } else {
        let Some(stored) = db.meta(OLDER_COUNTDOWN).await? else { return Ok(()) };
        let (counted, left): (i64, i64) = serde_json::from_str(&stored)?;
        left - i64::from(counted != interval)
    };
    if left == 0 {
        return db.run(DELETE, args![OLDER_COUNTDOWN]).await.map(drop);
    }
    db.set_meta(OLDER_COUNTDOWN, &serde_json::to_string(&(interval, left))?).await.map(drop)
}

/// Returns whether an instance of 0.3.0 or earlier has served this database within about a minute.
pub async fn has_older_instance(desk: &Desk, db: &mut Db) -> Result<bool> {
    let sql = "SELECT id FROM meta WHERE id IN ($1, $2)";
    // SQLite has one instance.
    Ok(desk.store.postgres_url().is_some()
        && db.exists(sql, args![OLDER_MARK, OLDER_COUNTDOWN]).await?)
}

/// Refuses to store something that such an instance cannot read. `what` is like "the key forms".
pub async fn check_no_older_instance(desk: &Desk, db: &mut Db, what: &str) -> Result<()> {
    let detail = format!("an instance of 0.3.0 or earlier is running, and cannot read {what}");
    let fix = "upgrade every instance, and try again a minute later";
    ensure!(!has_older_instance(desk, db).await?, conflict("OLDER_INSTANCE", detail, fix));
    Ok(())
}
