//! Asks the mesh for the streams of calls in progress, and queues the completion of those that have ended.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::engines::transcription::{Request, transcribe_whole};
use desk_platform::health::{CHECK_TIMEOUT, Check, Level, check};
use desk_platform::maintenance::ServerStarting;
use desk_platform::mesh::client::call_any_node;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, HOUR, Timestamp, jobs, now, telemetry};
use desk_records::ids::CallId;

use super::TranslationMode;
use super::completion::Transcribe;

const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A stream that has not connected by then is requested again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A node retries its events at least every 30 s.
const EVENT_DELAY: Duration = Duration::from_mins(2);
const BATCH: usize = 100;

#[derive(Default)]
struct Signal(tokio::sync::Notify);

/// Makes [`run`] look at the transcripts as soon as the transaction commits.
pub(super) fn wake(desk: &Desk, db: &mut Db) {
    let signal = desk.state::<Signal>();
    db.after_commit(move || signal.0.notify_one());
}

pub(super) async fn run(desk: Arc<Desk>) {
    let signal = desk.state::<Signal>();
    loop {
        // The maintenance task reports a database that is down.
        let _ = start_streams(&desk, now()).await;
        let _ = queue_completions(&desk, now()).await;
        let _ = tokio::time::timeout(INTERVAL, signal.0.notified()).await;
    }
}

/// Ends the leases of the process before this one, which on SQLite is the only other.
pub(super) async fn release_streams(desk: &Desk, db: &mut Db, _: &ServerStarting) -> Result<()> {
    if desk.store.postgres_url().is_some() {
        return Ok(());
    }
    let sql = "UPDATE transcript SET stream = NULL, stream_at = 0 WHERE state = 'open' AND stream_at IS NOT NULL";
    db.run(sql, args![]).await.map(drop)
}

async fn start_streams(desk: &Arc<Desk>, now: Timestamp) -> Result<()> {
    let due = format!(
        "SELECT t.id FROM transcript AS t JOIN call ON call.id = t.id WHERE state = 'open' AND created_at > $2 \
         AND stream_at <= $1 AND ended_at IS NULL AND contact_id IS NOT NULL LIMIT {BATCH}"
    );
    if !desk.store.exists(&due, args![now, now - DAY]).await? {
        return Ok(());
    }
    let sql = format!(
        "UPDATE transcript SET stream = NULL, stream_at = $3 WHERE id IN ({due}) AND stream_at <= $1 \
         RETURNING id, translation"
    );
    let mut db = desk.store.write().await?;
    let calls: Vec<(CallId, Option<TranslationMode>)> =
        db.all(&sql, args![now, now - DAY, now + CONNECT_TIMEOUT]).await?;
    db.commit().await?;
    for (call, translation) in calls {
        let desk = desk.clone();
        tokio::spawn(async move {
            let outcome = request_stream(&desk, &call, translation).await;
            // The call may just have ended.
            if let Err(error) = &outcome {
                tracing::debug!(call = &*call, "the mesh has not started a stream: {error:#}");
            }
            telemetry::count_stream(if outcome.is_ok() { "requested" } else { "refused" });
        });
    }
    Ok(())
}

async fn request_stream(
    desk: &Desk,
    call: &CallId,
    translation: Option<TranslationMode>,
) -> Result<()> {
    let url = format!("{}/mesh/streams/{call}", desk.config.hook_url().replacen("http", "ws", 1));
    let is_interpreter = (translation == Some(TranslationMode::Interpreter)).to_string();
    let form = serde_urlencoded::to_string([
        ("Url", url.as_str()),
        ("Name", "desk"),
        ("Track", "both_tracks"),
        ("AgentOnly", "true"),
        ("Interpreter", &is_interpreter),
    ])?;
    let path = format!("Calls/CA{call}/Streams.json");
    call_any_node(desk, &path, Some(form), REQUEST_TIMEOUT).await.map(drop)
}

/// The tickets' ends say when the customer heard music, so a completion waits for them too. After an outage
/// the CDR and the recording may precede all events of the call's own node.
pub async fn queue_completions(desk: &Desk, now: Timestamp) -> Result<()> {
    let due = format!(
        "SELECT t.id FROM transcript AS t LEFT JOIN call ON call.id = t.id WHERE state = 'open' \
         AND (stream IS NULL OR stream_at < $1) AND (created_at < $2 OR (ended_at IS NOT NULL \
         AND NOT EXISTS (SELECT 1 FROM ticket WHERE call_id = t.id AND result IS NULL) \
         AND (call.status IS NOT NULL OR created_at < $3 OR EXISTS (SELECT 1 FROM ticket WHERE call_id = t.id)))) LIMIT {BATCH}"
    );
    let times = || args![now, now - DAY, now - EVENT_DELAY];
    if !desk.store.exists(&due, times()).await? {
        return Ok(());
    }
    let sql = format!(
        "UPDATE transcript SET state = 'queued', stream = NULL WHERE id IN ({due}) AND state = 'open' RETURNING id"
    );
    let mut db = desk.store.write().await?;
    for call in db.all::<CallId>(&sql, times()).await? {
        db.mark_part_changed(super::PART, &call);
        jobs::add(desk, &mut db, &Transcribe { call: call.clone() }, Some(&call)).await?;
    }
    db.commit().await
}

pub(super) fn checks(desk: &Desk) -> Vec<Check<'_>> {
    let fix = "check [engines.transcription] in desk.toml, and try the failed jobs again in Settings, Health";
    let mut checks = vec![check("redaction", Level::Warning, fix, check_backlog(desk))];
    if desk.config.engines.transcription.is_some() {
        let fix = "check [engines.transcription] in desk.toml; new recordings cannot be played without it";
        checks.push(check("transcription", Level::Failure, fix, async {
            let request = Request { language: "en", hints: Vec::new(), timeout: CHECK_TIMEOUT };
            transcribe_whole(desk, &request, vec![0; 4_000]).await.map(|_| "it answers".to_owned())
        }));
        let fix = "set mesh.api, and let the application nodes reach url of desk.toml; see meshctl doctor";
        checks.push(check("live transcripts", Level::Warning, fix, check_streams(desk)));
    }
    checks
}

async fn check_streams(desk: &Desk) -> Result<String> {
    ensure!(
        !desk.config.mesh.api.is_empty(),
        "desk.toml has no mesh.api, so only recordings are transcribed"
    );
    let sql = "SELECT has_streamed FROM transcript WHERE stream_at IS NOT NULL AND created_at < $1 \
        ORDER BY created_at DESC LIMIT 5";
    let last: Vec<(bool,)> = desk.store.all(sql, args![now() - CONNECT_TIMEOUT]).await?;
    let count = last.iter().filter(|(has_streamed,)| *has_streamed).count();
    ensure!(
        count > 0 || last.is_empty(),
        "none of the last {} calls was streamed to desk",
        last.len()
    );
    Ok(format!("{count} of the last {} calls were streamed to desk", last.len()))
}

async fn check_backlog(desk: &Desk) -> Result<String> {
    let sql = "SELECT COUNT(*) FROM recording LEFT JOIN call ON call.id = call_id \
        WHERE is_unchecked = 1 AND place = 'mesh' AND (ended_at < $1 OR created_at < $2)";
    let late: Option<i64> = desk.store.one(sql, args![now() - HOUR / 4, now() - 4 * HOUR]).await?;
    let late = late.unwrap_or(0);
    ensure!(
        late == 0,
        "{late} recordings have waited for more than 15 minutes, and cannot be played"
    );
    Ok("no recording is waiting".to_owned())
}
