//! A job queue in SQL. A job is added in the transaction of its cause, and runs at least once.
//!
//! Claiming a job moves `run_at` ahead as a lease. Only the attempt that holds the lease can finish it, and
//! only the oldest job of a lane can be claimed.

mod api;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::error::{Permanent, Retry};
use crate::health::Level;
use crate::store::{Db, Lifetime, Restore, Treatment, args};
use crate::{App, Desk, HOUR, MINUTE, Timestamp, new_id, now};

const RUN_TIMEOUT: Duration = Duration::from_secs(9 * 60);
/// A running job renews its lease, so that one whose process was killed is soon claimed again.
const LEASE: Duration = MINUTE;
const RENEW_INTERVAL: Duration = Duration::from_secs(15);
/// With pauses that double up to an hour, these take about a day. Interactive jobs take an hour.
const ATTEMPTS_MAX: i64 = 37;
/// Beyond this, no webhooks are added.
const PENDING_MAX: i64 = 100_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Which workers take a job.
#[derive(Clone, Copy, PartialEq)]
pub enum Queue {
    General,
    Webhook,
    /// A customer waits for it.
    Interactive,
    Transcription,
    Review,
    Sentiment,
}

/// The queues of each group of workers, and its size. A slow receiver delays no erasure, and neither delays a reply.
const WORKERS: [(&[Queue], usize); 6] = [
    (&[Queue::General, Queue::Webhook, Queue::Interactive], 3),
    (&[Queue::General, Queue::Interactive], 1),
    (&[Queue::Interactive], 8),
    (&[Queue::Transcription], 3),
    (&[Queue::Review], 2),
    (&[Queue::Sentiment], 2),
];
pub const ALL_QUEUES: &[Queue] = &[
    Queue::General,
    Queue::Webhook,
    Queue::Interactive,
    Queue::Transcription,
    Queue::Review,
    Queue::Sentiment,
];

/// Its fields are stored, and instances of the previous release may read them.
#[async_trait]
pub trait Job: Serialize + DeserializeOwned + Send + Sync + 'static {
    const KIND: &str;
    const QUEUE: Queue = Queue::General;
    /// Whether an administrator may delete it after a failure.
    const IS_DISCARDABLE: bool = false;

    async fn run(self, desk: &Desk, id: &str) -> Result<()>;
}

struct Kind {
    name: &'static str,
    queue: Queue,
    is_discardable: bool,
    run: for<'a> fn(&'a Desk, &'a Claim) -> BoxFuture<'a, Result<()>>,
}

impl App {
    pub fn job<J: Job>(&mut self) {
        self.add(Kind {
            name: J::KIND,
            queue: J::QUEUE,
            is_discardable: J::IS_DISCARDABLE,
            run: |desk, Claim { id, payload, .. }| {
                Box::pin(async move {
                    desk.keys.master.open::<J>(&format!("job {id}"), payload)?.run(desk, id).await
                })
            },
        });
    }
}

pub fn register(app: &mut App) {
    app.routes(api::routes);
    app.tables(Treatment::Retained, &[("job", Restore::Adjusted, Lifetime::UntilDeleted)]);
    app.check("jobs", Level::Warning, "see Settings, Health for each job's error", |desk| {
        Box::pin(api::check_jobs(desk))
    });
}

fn find_kind<'a>(desk: &'a Desk, name: &str) -> Option<&'a Kind> {
    desk.app.all::<Kind>().iter().find(|kind| kind.name == name)
}

/// Returns the names of some kinds as a list in SQL, which is never empty.
fn list_kinds(desk: &Desk, is_wanted: impl Fn(&Kind) -> bool) -> String {
    let kinds = desk.app.all::<Kind>().iter().filter(|kind| is_wanted(kind));
    kinds.fold("''".to_owned(), |list, kind| format!("{list}, '{}'", kind.name))
}

#[derive(Default)]
struct Workers {
    general: Notify,
    interactive: Notify,
    slow: Notify,
    pending: AtomicI64,
}

impl Workers {
    fn signal(&self, queues: &[Queue]) -> &Notify {
        match queues {
            [Queue::Interactive] => &self.interactive,
            // These poll, so that they use up no signal for a job that they do not take.
            [Queue::Transcription | Queue::Review | Queue::Sentiment] => &self.slow,
            _ => &self.general,
        }
    }
}

pub fn is_full(desk: &Desk) -> bool {
    desk.state::<Workers>().pending.load(Ordering::Relaxed) >= PENDING_MAX
}

fn seal<J: Job>(desk: &Desk, id: &str, job: &J) -> Result<String> {
    desk.keys.master.seal(&format!("job {id}"), job)
}

pub async fn add<J: Job>(desk: &Desk, db: &mut Db, job: &J, lane: Option<&str>) -> Result<String> {
    add_at(desk, db, job, lane, now()).await
}

pub async fn add_at<J: Job>(
    desk: &Desk,
    db: &mut Db,
    job: &J,
    lane: Option<&str>,
    run_at: Timestamp,
) -> Result<String> {
    anyhow::ensure!(find_kind(desk, J::KIND).is_some(), "the job {} is not registered", J::KIND);
    let workers = desk.state::<Workers>();
    let queue = if J::QUEUE == Queue::Interactive { Queue::Interactive } else { Queue::General };
    db.after_commit(move || workers.signal(&[queue]).notify_one());
    let id = new_id();
    let sql = "INSERT INTO job (id, kind, lane, payload, run_at) VALUES ($1, $2, $3, $4, $5)";
    db.run(sql, args![&id, J::KIND, lane, seal(desk, &id, job)?, run_at]).await?;
    Ok(id)
}

/// Saves what a running job has learned, for its next attempt.
pub async fn save(desk: &Desk, id: &str, job: &impl Job) -> Result<()> {
    desk.store
        .run("UPDATE job SET payload = $2 WHERE id = $1", args![id, seal(desk, id, job)?])
        .await
        .map(drop)
}

/// Lets the later jobs of a running job's lane go ahead of its next attempts.
pub async fn leave_lane(desk: &Desk, id: &str) -> Result<()> {
    desk.store.run("UPDATE job SET lane = NULL WHERE id = $1", args![id]).await.map(drop)
}

#[derive(Deserialize)]
pub struct Claim {
    pub id: String,
    kind: String,
    payload: String,
    attempt: i64,
}

pub async fn claim(desk: &Desk, now: Timestamp, queues: &[Queue]) -> Result<Option<Claim>> {
    // The general workers also take unknown kinds, so that those show up as failures.
    let kinds = match queues.contains(&Queue::General) {
        true => format!("kind NOT IN ({})", list_kinds(desk, |kind| !queues.contains(&kind.queue))),
        false => format!("kind IN ({})", list_kinds(desk, |kind| queues.contains(&kind.queue))),
    };
    let due = format!(
        "SELECT id FROM job AS j WHERE run_at <= $1 AND {kinds} AND NOT EXISTS \
         (SELECT 1 FROM job AS older WHERE older.lane = j.lane AND older.id < j.id AND older.run_at IS NOT NULL) \
         ORDER BY run_at LIMIT 1"
    );
    if !desk.store.exists(&due, args![now]).await? {
        return Ok(None);
    }
    let sql = format!(
        "WITH due AS MATERIALIZED ({due} FOR UPDATE SKIP LOCKED) \
         UPDATE job SET run_at = $2, attempt = attempt + 1, error = NULL WHERE id IN (SELECT id FROM due) \
         RETURNING id, kind, payload, attempt"
    );
    let mut db = desk.store.write().await?;
    let claim = db.one(&sql, args![now, now + LEASE]).await?;
    db.commit().await?;
    Ok(claim)
}

/// Returns whether the claim still held.
pub async fn finish(desk: &Desk, claim: &Claim, outcome: &Result<()>) -> Result<bool> {
    let Claim { id, attempt, .. } = claim;
    let mut db = desk.store.write().await?;
    let changed = match outcome {
        Ok(()) => {
            db.run("DELETE FROM job WHERE id = $1 AND attempt = $2", args![id, *attempt]).await?
        }
        Err(error) => {
            let queue = find_kind(desk, &claim.kind).map(|kind| kind.queue);
            let longest = if queue == Some(Queue::Interactive) { 2 * MINUTE } else { HOUR };
            let asked = error.downcast_ref().map_or(Duration::ZERO, |Retry(pause)| *pause);
            let pause = Duration::from_secs(1 << attempt.clamp(&0, &12)).min(longest).max(asked);
            let run_at =
                (*attempt < ATTEMPTS_MAX && !error.is::<Permanent>()).then(|| now() + pause);
            let sql = "UPDATE job SET run_at = $3, error = $4 WHERE id = $1 AND attempt = $2";
            db.run(sql, args![id, *attempt, run_at, format!("{error:#}")]).await?
        }
    };
    db.commit().await?;
    Ok(changed > 0)
}

async fn hold_lease(desk: &Desk, claim: &Claim) -> Result<()> {
    loop {
        tokio::time::sleep(RENEW_INTERVAL).await;
        let sql = "UPDATE job SET run_at = $3 WHERE id = $1 AND attempt = $2";
        let is_held =
            desk.store.run(sql, args![&claim.id, claim.attempt, now() + LEASE]).await? > 0;
        anyhow::ensure!(is_held, "another worker has taken the job over");
    }
}

/// Runs one job that is due, and returns whether there was one.
pub async fn run_next(desk: &Desk, now: Timestamp, queues: &[Queue]) -> Result<bool> {
    let Some(claim) = claim(desk, now, queues).await? else { return Ok(false) };
    // One transaction may have added several.
    desk.state::<Workers>().signal(queues).notify_one();
    let run = async {
        let kind = find_kind(desk, &claim.kind).context("its kind is unknown: upgrade desk")?;
        let outcome = tokio::time::timeout(RUN_TIMEOUT, (kind.run)(desk, &claim)).await;
        outcome.unwrap_or_else(|_| Err(anyhow!("it took longer than {RUN_TIMEOUT:?}")))
    };
    let outcome = tokio::select! {
        outcome = run => outcome,
        lost = hold_lease(desk, &claim) => lost,
    };
    if let Err(error) = &outcome {
        tracing::warn!(
            job = claim.id,
            kind = claim.kind,
            attempt = claim.attempt,
            "a job failed: {error:#}"
        );
    }
    crate::telemetry::count_job(&claim.kind, outcome.is_ok());
    finish(desk, &claim, &outcome).await?;
    Ok(true)
}

/// Ends the leases of the process before this one, which on SQLite is the only other.
pub async fn release_leases(desk: &Desk) -> Result<()> {
    if desk.store.postgres_url().is_some() {
        return Ok(());
    }
    desk.store
        .run(
            "UPDATE job SET run_at = $1 WHERE attempt > 0 AND error IS NULL AND run_at > $1",
            args![now()],
        )
        .await
        .map(drop)
}

pub(crate) fn start_workers(desk: &Arc<Desk>) {
    for (queues, count) in WORKERS {
        for _ in 0..count {
            tokio::spawn(work(desk.clone(), queues));
        }
    }
}

async fn work(desk: Arc<Desk>, queues: &'static [Queue]) {
    let workers = desk.state::<Workers>();
    loop {
        // The maintenance task reports a database that is down.
        if !run_next(&desk, now(), queues).await.unwrap_or(false) {
            let _ = tokio::time::timeout(POLL_INTERVAL, workers.signal(queues).notified()).await;
        }
    }
}

/// Leaves the jobs of a kind to an administrator, as if they had failed for good.
pub async fn suspend<J: Job>(db: &mut Db, reason: &str) -> Result<()> {
    let sql = "UPDATE job SET run_at = NULL, error = $2 WHERE kind = $1 AND run_at IS NOT NULL";
    db.run(sql, args![J::KIND, reason]).await.map(drop)
}

#[derive(Default, Deserialize)]
pub struct Counts {
    pub pending: i64,
    pub retrying: i64,
    pub failed: i64,
}

pub async fn count(desk: &Desk) -> Result<Counts> {
    let sql = "SELECT COUNT(run_at) AS pending, COUNT(*) - COUNT(run_at) AS failed, \
               COUNT(CASE WHEN error IS NOT NULL THEN run_at END) AS retrying FROM job";
    let counts: Counts = desk.store.one(sql, args![]).await?.unwrap_or_default();
    desk.state::<Workers>().pending.store(counts.pending, Ordering::Relaxed);
    Ok(counts)
}
