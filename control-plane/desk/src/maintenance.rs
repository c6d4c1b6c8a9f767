//! The periodic work of an instance. All of it may run on several instances at once.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::BoxFuture;

use crate::callbacks::Callbacks;
use crate::channels::email::mailbox;
use crate::conversations::attachments;
use crate::conversations::routing::Conversations;
use crate::jobs::{self, Job};
use crate::mesh::submission;
use crate::store::args;
use crate::{DAY, Desk, MINUTE, audit, cases, conversations, flows, now, privacy, telemetry};

const INTERVAL: Duration = Duration::from_secs(5);
const CALENDAR_INTERVAL: Duration = Duration::from_secs(15);
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long after the end of its call a ticket's own event is awaited.
const TICKET_DELAY: i64 = 2 * MINUTE;

pub(crate) fn start(desk: &Arc<Desk>) {
    for kinds in
        jobs::WORKERS.into_iter().flat_map(|(kinds, count)| std::iter::repeat_n(kinds, count))
    {
        tokio::spawn(jobs::work(desk.clone(), kinds));
    }
    tokio::spawn(crate::changes::share(desk.clone()));
    tokio::spawn(submission::run::<Callbacks>(desk.clone()));
    tokio::spawn(submission::run::<Conversations>(desk.clone()));
    tokio::spawn(crate::transcripts::schedule::run(desk.clone()));
    tokio::spawn(crate::campaigns::dialler::run(desk.clone()));
    tokio::spawn(mailbox::follow_all(desk.clone()));
    tokio::spawn(repeat("deadlines", desk.clone(), INTERVAL, |desk| {
        Box::pin(handle_deadlines(desk, now()))
    }));
    tokio::spawn(repeat("attachments", desk.clone(), SWEEP_INTERVAL, |desk| {
        Box::pin(attachments::sweep(desk, now()))
    }));
    tokio::spawn(repeat("calendars", desk.clone(), CALENDAR_INTERVAL, |desk| {
        Box::pin(async { cases::types::copy_calendars(desk).await.map(drop) })
    }));
    tokio::spawn(repeat("campaigns", desk.clone(), PROBE_INTERVAL, |desk| {
        Box::pin(crate::campaigns::placing::cancel_stopped(desk))
    }));
    tokio::spawn(follow_promotion(desk.clone()));
    tokio::spawn(run(desk.clone()));
}

/// Logs only the first of a series of failures.
async fn repeat(
    what: &'static str,
    desk: Arc<Desk>,
    interval: Duration,
    work: fn(&Desk) -> BoxFuture<'_, Result<()>>,
) {
    let mut has_failed = false;
    loop {
        let outcome = work(&desk).await;
        if let Err(error) = &outcome
            && !has_failed
        {
            tracing::warn!(what, "periodic work has failed: {error:#}");
        }
        has_failed = outcome.is_err();
        tokio::time::sleep(interval).await;
    }
}

pub(crate) async fn handle_deadlines(desk: &Desk, now: i64) -> Result<()> {
    let runs = Box::pin(flows::expire(desk, now)).await;
    let cases = Box::pin(cases::report_overdue(desk, now)).await;
    runs.and(cases).and(conversations::close_idle(desk, now).await)
}

async fn follow_promotion(desk: Arc<Desk>) {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        // `run` reports that no server is writable.
        let _ = desk.store.follow_promotion().await;
    }
}

async fn run(desk: Arc<Desk>) {
    // The database may have been restored with its own tools.
    if let Err(error) = privacy::replay_erasures(&desk).await {
        tracing::error!("cannot compare the database with the list of erasures: {error:#}");
    }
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

pub(crate) async fn run_once(desk: &Desk, now: i64) -> Result<()> {
    audit::chain(desk).await?;
    desk.store.retry_purge().await?;
    telemetry::set_jobs(&jobs::count(desk).await?);
    let mut db = desk.store.write().await?;
    db.lock("maintenance").await?;
    let sql = "UPDATE ticket SET result = 'lost' WHERE result IS NULL \
               AND (SELECT ended_at FROM call WHERE call.id = ticket.call_id) < $1";
    db.run(sql, args![now - TICKET_DELAY]).await?;
    if db.set_meta("maintenance_minute", &(now / MINUTE).to_string()).await? {
        db.run("DELETE FROM credential WHERE expires_at < $1", args![now]).await?;
        db.run("DELETE FROM idempotency WHERE created_at < $1", args![now - DAY]).await?;
        db.run("DELETE FROM login_attempt WHERE allowed_at < $1", args![now - DAY]).await?;
    }
    if db.set_meta("retention_day", &(now / DAY).to_string()).await? {
        jobs::add(desk, &mut db, &Job::Retention, Some("retention")).await?;
    }
    db.commit().await
}
