//! Runs in the background, with their progress and results. Only the newest one goes on.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use desk_platform::error::not_found;
use desk_platform::http::{Api, Context, Done, Empty, Id, NoParams};
use desk_platform::jobs::{self, Job};
use desk_platform::roles::Scope;
use desk_platform::store::{self, Db, args};
use desk_platform::{App, Desk, SECOND, Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::report::{Results, Summary};
use super::run::Run;
use super::{drafts, object};

const KEPT_MAX: i64 = 10;
const LANE: &str = "bot run";
/// With one more test, this stays within the time of a job. Another job then continues.
const SLICE: Duration = Duration::from_mins(2);

#[derive(Deserialize)]
struct Row {
    id: String,
    version: String,
    created_at: Timestamp,
    ended_at: Option<Timestamp>,
    done: i64,
    total: i64,
    error: Option<String>,
    summary: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct BotRun {
    id: String,
    /// That of `GET /v1/bot` when it began.
    version: String,
    created_at: Timestamp,
    /// Null while it runs. Then there is an error or a summary.
    ended_at: Option<Timestamp>,
    /// Tests and questions.
    done: i64,
    total: i64,
    error: Option<String>,
    pub(super) summary: Option<Summary>,
}

impl TryFrom<Row> for BotRun {
    type Error = anyhow::Error;

    fn try_from(row: Row) -> Result<Self> {
        let Row { id, version, created_at, ended_at, done, total, error, summary } = row;
        let summary = summary.as_deref().map(serde_json::from_str).transpose()?;
        Ok(Self { id, version, created_at, ended_at, done, total, error, summary })
    }
}

pub(super) async fn last(db: &mut Db) -> Result<Option<BotRun>> {
    let sql = "SELECT id, version, created_at, ended_at, done, total, error, summary FROM bot_run ORDER BY id DESC LIMIT 1";
    let Some(mut row) = db.one::<Row>(sql, args![]).await? else { return Ok(None) };
    // One statement, because the job ends the run.
    let sql = "SELECT id FROM bot_run WHERE id = $1 AND ended_at IS NULL \
        AND NOT EXISTS (SELECT 1 FROM job WHERE kind = $2)";
    if db.exists(sql, args![&row.id, ContinueRun::KIND]).await? {
        row.ended_at = Some(row.created_at);
        row.error = Some("its job was discarded".to_owned());
    }
    row.try_into().map(Some)
}

#[derive(Serialize, Deserialize)]
struct ContinueRun {
    run: String,
}

#[async_trait]
impl Job for ContinueRun {
    const KIND: &str = "bot_run";
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        match self.run_slice(desk).await {
            Err(error) if !store::is_failure(&error) => {
                let sql = "UPDATE bot_run SET ended_at = $2, error = $3 WHERE id = $1 AND ended_at IS NULL";
                desk.store.run(sql, args![&self.run, now(), format!("{error:#}")]).await.map(drop)
            }
            outcome => outcome,
        }
    }
}

impl ContinueRun {
    async fn run_slice(&self, desk: &Desk) -> Result<()> {
        let sql = "SELECT version, results FROM bot_run WHERE id = $1 AND ended_at IS NULL";
        let found: Option<(String, String)> = desk.store.one(sql, args![&self.run]).await?;
        let Some((version, results)) = found else { return Ok(()) };
        let mut results: Results = serde_json::from_str(&results)?;
        let began = Instant::now();
        let run = Run::prepare(desk, None).await?;
        ensure!(
            run.version == version,
            "the bot or its tests were changed meanwhile: run it again"
        );
        let total = i64::try_from(run.count())?;
        let mut reported: Option<Instant> = None;
        let summary = loop {
            if reported.is_none_or(|at| at.elapsed() >= SECOND) {
                reported = Some(Instant::now());
                let sql =
                    "UPDATE bot_run SET done = $2, total = $3 WHERE id = $1 AND ended_at IS NULL";
                let done = i64::try_from(results.count())?;
                if desk.store.run(sql, args![&self.run, done, total]).await? == 0 {
                    return Ok(());
                }
            }
            let summary = run.advance(desk, &mut results).await?;
            if summary.is_some() || began.elapsed() >= SLICE {
                break summary;
            }
        };
        let sql = "UPDATE bot_run SET done = $2, results = $3, summary = $4, ended_at = $5 \
            WHERE id = $1 AND ended_at IS NULL";
        let values = args![
            &self.run,
            i64::try_from(results.count())?,
            serde_json::to_string(&results)?,
            &summary.as_ref().map(serde_json::to_string).transpose()?,
            summary.is_some().then(now)
        ];
        let mut db = desk.store.write().await?;
        if db.run(sql, values).await? > 0 && summary.is_none() {
            jobs::add(desk, &mut db, self, Some(LANE)).await?;
        }
        db.commit().await
    }
}

pub(super) fn register(app: &mut App) {
    app.job::<ContinueRun>();
    app.routes(routes);
}

fn routes(api: &mut Api) {
    let summary = "Run the tests and the questions against the drafts and the published bot";
    api.route("POST /v1/bot/runs", Scope::Supervise, summary, start);
    api.route("GET /v1/bot/runs/{id}", Scope::Supervise, "Read one of the last ten runs", read);
}

async fn start(cx: Context, _: NoParams, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    object::lock(&mut db).await?;
    let version = drafts::fingerprint(&mut db).await?;
    let sql = "UPDATE bot_run SET ended_at = $1, error = 'a newer run has replaced it' WHERE ended_at IS NULL";
    db.run(sql, args![now()]).await?;
    let sql = "DELETE FROM job WHERE kind = $1 AND (attempt = 0 OR error IS NOT NULL)";
    db.run(sql, args![ContinueRun::KIND]).await?;
    let id = new_id();
    let sql = "INSERT INTO bot_run (id, version, created_at, done, total, results) VALUES ($1, $2, $3, 0, 0, $4)";
    db.run(sql, args![&id, version, now(), serde_json::to_string(&Results::default())?]).await?;
    let sql =
        "DELETE FROM bot_run WHERE id NOT IN (SELECT id FROM bot_run ORDER BY id DESC LIMIT $1)";
    db.run(sql, args![KEPT_MAX]).await?;
    jobs::add(&cx, &mut db, &ContinueRun { run: id.clone() }, Some(LANE)).await?;
    cx.commit(db, "bot.test", &id).await
}

#[derive(Serialize, JsonSchema)]
struct BotRunDetails {
    #[serde(flatten)]
    run: BotRun,
    /// They are complete once there is a summary.
    #[serde(flatten)]
    results: Results,
}

async fn read(cx: Context, Id { id }: Id, _: Empty) -> Result<BotRunDetails> {
    #[derive(Deserialize)]
    struct Stored {
        results: String,
    }
    let sql = "SELECT * FROM bot_run WHERE id = $1";
    let found = cx.store.read().await?.pairs::<Row, Stored>(sql, args![id]).await?.pop();
    let (row, Stored { results }) = found.ok_or_else(|| not_found("run"))?;
    Ok(BotRunDetails { run: row.try_into()?, results: serde_json::from_str(&results)? })
}
