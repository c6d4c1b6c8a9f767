//! The work that `desk serve` does besides requests: workers, tasks, deadlines and housekeeping.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::BoxFuture;

use crate::events::publish;
use crate::store::{Db, args, older_instance};
use crate::{App, DAY, Desk, MINUTE, Timestamp, audit, changes, jobs, now, telemetry};

const INTERVAL: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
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
    older_instance::forget(db).await?;
    publish(desk, db, BackupRestored).await
}

pub(crate) type Work<T> = fn(&Desk) -> BoxFuture<'_, Result<T>>;

struct Task(fn(Arc<Desk>) -> BoxFuture<'static, ()>);
#[derive(Clone, Copy)]
struct Periodic<T> {
    name: &'static str,
    interval: Duration,
    work: Work<T>,
}
struct Deadlines(fn(&Desk, Timestamp) -> BoxFuture<'_, Result<()>>);

impl App {
    /// Adds a task that each server starts once.
    pub fn task(&mut self, task: fn(Arc<Desk>) -> BoxFuture<'static, ()>) {
        self.add(Task(task));
    }

    pub fn periodic(&mut self, name: &'static str, interval: Duration, work: Work<()>) {
        self.add(Periodic { name, interval, work });
    }

    /// Adds work on stored data, which each server repeats from its start until it returns true.
    pub fn backfill(&mut self, name: &'static str, interval: Duration, work: Work<bool>) {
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
    for periodic in desk.app.all::<Periodic<()>>() {
        tokio::spawn(repeat(desk.clone(), *periodic, |()| false));
    }
    for backfill in desk.app.all::<Periodic<bool>>() {
        tokio::spawn(repeat(desk.clone(), *backfill, |is_done| is_done));
    }
    Ok(())
}

/// Repeats work for ever, without registering it.
pub(crate) async fn every(desk: Arc<Desk>, name: &'static str, interval: Duration, work: Work<()>) {
    repeat(desk, Periodic { name, interval, work }, |()| false).await;
}

/// Logs only the first of a series of failures.
async fn repeat<T>(desk: Arc<Desk>, periodic: Periodic<T>, is_done: fn(T) -> bool) {
    let mut has_failed = false;
    loop {
        match (periodic.work)(&desk).await.map(is_done) {
            Ok(true) => return,
            Ok(false) => has_failed = false,
            Err(_) if has_failed => {}
            Err(error) => {
                tracing::warn!(what = periodic.name, "periodic work has failed: {error:#}");
                has_failed = true;
            }
        }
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
    let mut probed_at = Instant::now();
    while desk.store.postgres_url().is_some() {
        tokio::time::sleep(PROBE_INTERVAL).await;
        // Each probe is a login, and one address moves only when its service has finished a failover.
        let is_urgent = desk.store.has_standbys() || desk.store.is_read_only();
        if is_urgent || probed_at.elapsed() >= INTERVAL {
            probed_at = Instant::now();
            // `run` reports that no server is writable.
            let _ = desk.store.follow_promotion().await;
        }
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
    desk.store.retry_purge().await?;
    let jobs::Counts { pending, retrying, failed } = jobs::count(desk).await?;
    for (state, count) in [("pending", pending), ("retrying", retrying), ("failed", failed)] {
        telemetry::set_jobs(state, count);
    }
    let mut db = desk.store.write().await?;
    db.lock("maintenance").await?;
    if db.set_meta("housekeeping_minute", &now.periods(MINUTE).to_string()).await? {
        db.run("DELETE FROM credential WHERE expires_at < $1", args![now]).await?;
        db.run("DELETE FROM quota WHERE expires_at < $1", args![now]).await?;
        db.run("DELETE FROM idempotency WHERE created_at < $1", args![now - DAY]).await?;
        db.run("DELETE FROM login_attempt WHERE allowed_at < $1", args![now - DAY]).await?;
    }
    publish(desk, &mut db, Tick { now }).await?;
    db.commit().await
}

/// Accepts the unsigned audit rows of 0.3.0, once.
pub async fn begin_signed_audit(desk: &Desk) -> Result<()> {
    if audit::has_acceptance(&mut desk.store.read().await?).await? {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    db.lock("audit acceptance").await?;
    if !audit::has_acceptance(&mut db).await? {
        audit::accept(desk, &mut db, "desk").await?;
    }
    db.commit().await
}
