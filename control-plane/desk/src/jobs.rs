//! A job queue in SQL. A job is added in the transaction of its cause, and runs at least once.
//!
//! Claiming a job moves `run_at` ahead as a lease. Only the attempt that holds the lease can finish it, and
//! only the oldest job of a lane can be claimed.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::access::Scope;
use crate::conversations::{attachments, outbound};
use crate::error::not_found;
use crate::http::{Api, Context, Done, Empty, Id, List, NoParams};
use crate::store::{Db, args};
use crate::{
    Desk, HOUR, MINUTE, SECOND, bot, channels, connectors, flows, knowledge, new_id, now, privacy,
    recordings, webhooks,
};

/// The conditions on the jobs that workers take. A slow receiver delays no erasure, and neither delays a reply.
#[cfg(test)]
pub(crate) const ANY: &str = "1 = 1";
pub(crate) const INTERACTIVE: &str = "kind IN ('send', 'answer', 'flow_step')";
pub(crate) const WORKERS: [(&str, usize); 5] = [
    ("kind NOT IN ('transcribe', 'review')", 3),
    ("kind NOT IN ('transcribe', 'review', 'webhook')", 1),
    (INTERACTIVE, 8),
    ("kind = 'transcribe'", 3),
    ("kind = 'review'", 2),
];
const RUN_TIMEOUT: Duration = Duration::from_secs(9 * 60);
/// A running job renews its lease, so that one whose process was killed is soon claimed again.
const LEASE: i64 = MINUTE;
const RENEW_INTERVAL: Duration = Duration::from_secs(15);
/// With pauses that double up to an hour, these take about a day. Interactive jobs take an hour.
const ATTEMPTS_MAX: i64 = 37;
/// Beyond this, no webhooks are added.
const PENDING_MAX: i64 = 100_000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum Job {
    Webhook { name: String, event: serde_json::Value },
    Action(connectors::ActionJob),
    Erasure(privacy::ErasureJob),
    DeleteRecording { id: String },
    ResealRecording { id: String },
    RecheckRecording { id: String },
    Retention,
    Send { message: String, since: i64 },
    Receipt { channel: String, receipt: channels::Receipt },
    Fetch { message: String, index: usize },
    Answer { message: String },
    FlowStep { run: String, turn: i64 },
    AnnounceCase { case: String, triggers: Vec<flows::Trigger> },
    Register { channel: String },
    Embed,
    Transcribe { call: String },
    Score { id: String },
    Review { id: String },
}

impl Job {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Webhook { .. } => "webhook",
            Self::Action(_) => "connector_action",
            Self::Erasure(_) => "erasure",
            Self::DeleteRecording { .. } => "delete_recording",
            Self::ResealRecording { .. } => "reseal_recording",
            Self::RecheckRecording { .. } => "recheck_recording",
            Self::Retention => "retention",
            Self::Send { .. } => "send",
            Self::Receipt { .. } => "receipt",
            Self::Fetch { .. } => "fetch_attachment",
            Self::Answer { .. } => "answer",
            Self::FlowStep { .. } => "flow_step",
            Self::AnnounceCase { .. } => "announce_case",
            Self::Register { .. } => "register_channel",
            Self::Embed => "embed",
            Self::Transcribe { .. } => "transcribe",
            Self::Score { .. } => "score",
            Self::Review { .. } => "review",
        }
    }

    async fn run(self, desk: &Desk, id: &str) -> Result<()> {
        match self {
            Self::Webhook { name, event } => webhooks::deliver(desk, &name, &event).await,
            Self::Action(action) => connectors::run_action(desk, id, action).await,
            Self::Erasure(erasure) => privacy::finish_erasure(desk, id, erasure).await,
            Self::DeleteRecording { id } => recordings::delete(desk, &id).await,
            Self::ResealRecording { id } => recordings::reseal(desk, &id).await,
            Self::RecheckRecording { id } => {
                crate::transcripts::completion::reopen(desk, &id).await
            }
            Self::Retention => privacy::apply_retention(desk, now()).await,
            Self::Send { message, since } => {
                Box::pin(outbound::deliver(desk, &message, since)).await
            }
            Self::Receipt { channel, receipt } => {
                outbound::apply_receipt(desk, &channel, &receipt).await.map(drop)
            }
            Self::Fetch { message, index } => attachments::fetch(desk, &message, index).await,
            Self::Answer { message } => Box::pin(bot::answer(desk, &message)).await,
            Self::FlowStep { run, turn } => Box::pin(flows::run_step(desk, &run, turn)).await,
            Self::AnnounceCase { case, triggers } => {
                flows::announce_case(desk, id, &case, &triggers).await
            }
            Self::Register { channel } => channels::register(desk, &channel).await,
            Self::Embed => knowledge::index::embed(desk).await,
            Self::Transcribe { call } => {
                Box::pin(crate::transcripts::completion::complete(desk, &call)).await
            }
            Self::Score { id } => Box::pin(crate::quality::score(desk, &id)).await,
            Self::Review { id } => Box::pin(crate::quality::review(desk, &id)).await,
        }
    }
}

/// The context of an error after which another attempt is useless.
#[derive(Debug)]
pub(crate) struct Permanent;

impl std::fmt::Display for Permanent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("refused")
    }
}

/// The context of an error after which nothing has happened. The next attempt waits at least so long.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry(pub(crate) i64);

impl std::fmt::Display for Retry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not sent")
    }
}

impl Retry {
    pub(crate) fn unless_decided(error: anyhow::Error) -> anyhow::Error {
        if error.is::<Permanent>() || error.is::<Self>() { error } else { error.context(Self(0)) }
    }
}

#[derive(Default)]
pub(crate) struct Queue {
    pub(crate) wake: Notify,
    pub(crate) wake_interactive: Notify,
    wake_slow: Notify,
    pending: AtomicI64,
}

impl Queue {
    fn wake_of(&self, kinds: &str) -> &Notify {
        match kinds {
            INTERACTIVE => &self.wake_interactive,
            // These poll, so that they use up no signal for a job that they do not take.
            _ if kinds.starts_with("kind = ") => &self.wake_slow,
            _ => &self.wake,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.pending.load(Ordering::Relaxed) >= PENDING_MAX
    }
}

pub(crate) async fn add(desk: &Desk, db: &mut Db, job: &Job, lane: Option<&str>) -> Result<String> {
    add_at(desk, db, job, lane, now()).await
}

pub(crate) async fn add_at(
    desk: &Desk,
    db: &mut Db,
    job: &Job,
    lane: Option<&str>,
    run_at: i64,
) -> Result<String> {
    match INTERACTIVE.contains(&format!("'{}'", job.kind())) {
        true => db.effects.wakes_interactive = true,
        false => db.effects.wakes_workers = true,
    }
    let id = new_id();
    let payload = desk.keys.master.seal(&format!("job {id}"), job)?;
    let sql = "INSERT INTO job (id, kind, lane, payload, run_at) VALUES ($1, $2, $3, $4, $5)";
    db.run(sql, args![&id, job.kind(), lane, payload, run_at]).await?;
    Ok(id)
}

/// Saves what a running job has learned, for its next attempt.
pub(crate) async fn save(desk: &Desk, id: &str, job: &Job) -> Result<()> {
    let payload = desk.keys.master.seal(&format!("job {id}"), job)?;
    desk.store.run("UPDATE job SET payload = $2 WHERE id = $1", args![id, payload]).await.map(drop)
}

#[derive(Deserialize)]
pub(crate) struct Claim {
    pub(crate) id: String,
    kind: String,
    payload: String,
    attempt: i64,
}

/// Claims a job that meets one of the conditions of [`WORKERS`].
pub(crate) async fn claim(desk: &Desk, now: i64, kinds: &str) -> Result<Option<Claim>> {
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
pub(crate) async fn finish(desk: &Desk, claim: &Claim, outcome: &Result<()>) -> Result<bool> {
    let Claim { id, attempt, .. } = claim;
    let mut db = desk.store.write().await?;
    let changed = match outcome {
        Ok(()) => {
            db.run("DELETE FROM job WHERE id = $1 AND attempt = $2", args![id, *attempt]).await?
        }
        Err(error) => {
            // A customer waits for these.
            let longest =
                if INTERACTIVE.contains(&format!("'{}'", claim.kind)) { 2 * MINUTE } else { HOUR };
            let asked = error.downcast_ref().map_or(0, |Retry(pause)| *pause);
            let pause = (SECOND << attempt.clamp(&0, &12)).min(longest).max(asked);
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
pub(crate) async fn run_next(desk: &Desk, now: i64, kinds: &str) -> Result<bool> {
    let Some(claim) = claim(desk, now, kinds).await? else { return Ok(false) };
    // One transaction may have added several.
    desk.jobs.wake_of(kinds).notify_one();
    let run = async {
        let job: Job = desk.keys.master.open(&format!("job {}", claim.id), &claim.payload)?;
        let outcome = tokio::time::timeout(RUN_TIMEOUT, Box::pin(job.run(desk, &claim.id))).await;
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
pub(crate) async fn release_leases(desk: &Desk) -> Result<()> {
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

pub(crate) async fn work(desk: Arc<Desk>, kinds: &'static str) {
    loop {
        // The maintenance task reports a database that is down.
        if !run_next(&desk, now(), kinds).await.unwrap_or(false) {
            let _ = tokio::time::timeout(POLL_INTERVAL, desk.jobs.wake_of(kinds).notified()).await;
        }
    }
}

#[derive(Default, Deserialize)]
pub(crate) struct Counts {
    pub(crate) pending: i64,
    pub(crate) retrying: i64,
    pub(crate) failed: i64,
}

pub(crate) async fn count(desk: &Desk) -> Result<Counts> {
    let sql = "SELECT COUNT(run_at) AS pending, COUNT(*) - COUNT(run_at) AS failed, \
               COUNT(CASE WHEN error IS NOT NULL THEN run_at END) AS retrying FROM job";
    let counts: Counts = desk.store.one(sql, args![]).await?.unwrap_or_default();
    desk.jobs.pending.store(counts.pending, Ordering::Relaxed);
    Ok(counts)
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct FailedJob {
    id: String,
    kind: String,
    attempt: i64,
    /// The next attempt. Null: there will be none.
    run_at: Option<i64>,
    error: String,
}

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/jobs",
        Scope::Admin,
        "List the newest 100 jobs whose last attempt failed",
        list_failed,
    );
    api.route("POST /v1/jobs/{id}/retry", Scope::Admin, "Run a failed job again", retry);
    api.route(
        "DELETE /v1/jobs/{id}",
        Scope::Admin,
        "Discard a failed webhook, connector action or registration",
        discard,
    );
}

async fn list_failed(cx: Context, _: NoParams, _: Empty) -> Result<List<FailedJob>> {
    let sql = "SELECT id, kind, attempt, run_at, error FROM job WHERE error IS NOT NULL ORDER BY id DESC LIMIT 100";
    Ok(cx.store.all(sql, args![]).await?.into())
}

async fn retry(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let sql = "UPDATE job SET run_at = $2 WHERE id = $1 AND error IS NOT NULL";
    let mut db = cx.store.write().await?;
    anyhow::ensure!(db.run(sql, args![&id, now()]).await? > 0, not_found("failed job"));
    cx.commit(db, "job.retry", &id).await
}

async fn discard(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let sql = "DELETE FROM job WHERE id = $1 AND error IS NOT NULL AND kind IN ('webhook', 'connector_action', 'register_channel')";
    let mut db = cx.store.write().await?;
    anyhow::ensure!(db.run(sql, args![&id]).await? > 0, not_found("failed webhook or action"));
    cx.commit(db, "job.discard", &id).await
}
