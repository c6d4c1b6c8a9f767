//! Downloads the built-in model that an administrator has turned on.
//!
//! Each instance needs its own copy. It reports to the database, where the other instances and `desk check` read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, oneshot};

use super::download::{Cause, Model};
use super::stored;
use crate::config::ModelRequest;
use crate::health::{Advice, Level};
use crate::store::Db;
use crate::{Desk, HOUR, MINUTE, SECOND, Timestamp, now};

const REPORTS: &str = "model_downloads";

/// The download of one instance of desk.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(super) struct ModelDownload {
    instance: String,
    bytes: u64,
    total_bytes: u64,
    /// Null while it runs.
    failure: Option<DownloadFailure>,
    reported_at: Timestamp,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct DownloadFailure {
    cause: Cause,
    message: String,
}

/// The last attempt that has failed, and when the next is due.
#[derive(Default)]
struct Retry(Mutex<Option<(ModelRequest, Timestamp)>>);

impl Cause {
    /// After a wrong hash, the whole file is fetched again.
    const fn retry_delay(self) -> Duration {
        if matches!(self, Self::Hash) { HOUR } else { MINUTE }
    }

    const fn fix(self) -> &'static str {
        match self {
            Self::Network => {
                "enter a mirror in Settings, Features, or set HTTPS_PROXY for desk; it keeps trying"
            }
            Self::Interrupted => "wait, because desk continues the download",
            Self::Hash => "enter another mirror in Settings, Features",
            Self::Foreign => "delete the folder model beside desk.toml",
            Self::Disk => "free 500 MB beside desk.toml, and let desk's user write there",
        }
    }
}

fn instance_name(desk: &Desk) -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{} {}", host.trim(), desk.config.dir.display())
}

/// Leaves out the reports of instances that have stopped.
pub(super) async fn read_reports(db: &mut Db) -> Result<Vec<ModelDownload>> {
    let text = db.meta(REPORTS).await?.unwrap_or_default();
    let mut all: Vec<ModelDownload> = serde_json::from_str(&text).unwrap_or_default();
    all.retain(|it| {
        let delay = it.failure.as_ref().map_or(Duration::ZERO, |it| it.cause.retry_delay());
        now() < it.reported_at + delay + MINUTE
    });
    Ok(all)
}

async fn report(desk: &Desk, download: Option<ModelDownload>) -> Result<()> {
    let mut db = desk.store.write().await?;
    db.lock(REPORTS).await?;
    let all = read_reports(&mut db).await?.into_iter();
    let mut all = BTreeMap::from_iter(all.map(|it| (it.instance.clone(), it)));
    all.remove(&instance_name(desk));
    all.extend(download.map(|it| (it.instance.clone(), it)));
    db.set_meta(REPORTS, &serde_json::to_string(&Vec::from_iter(all.values()))?).await?;
    db.commit().await
}

fn open_request(desk: &Desk) -> Option<ModelRequest> {
    let stored = desk.config.engines.stored();
    stored.model_request.clone().filter(|_| !stored.has_model)
}

/// Downloads the model if it is turned on and missing. Ends early when the administrator changes the request.
pub async fn install(desk: &Desk, model: &'static Model<'static>) -> Result<()> {
    let retry = desk.state::<Retry>();
    let mut retry = retry.0.lock().await;
    let Some(request) = open_request(desk) else {
        // It has failed, and was then turned off or copied by hand.
        return if retry.take().is_some() { report(desk, None).await } else { Ok(()) };
    };
    if retry.as_ref().is_some_and(|(failed, due)| *failed == request && now() < *due) {
        return Ok(());
    }
    let bytes = Arc::new(AtomicU64::new(0));
    let state = |failure| ModelDownload {
        instance: instance_name(desk),
        bytes: bytes.load(Relaxed),
        total_bytes: model.bytes(),
        failure,
        reported_at: now(),
    };
    let mut download = std::pin::pin!(download(desk, model, &request, bytes.clone()));
    let outcome = loop {
        if open_request(desk).as_ref() != Some(&request) {
            break Ok(());
        }
        report(desk, Some(state(None))).await?;
        if let Ok(outcome) = tokio::time::timeout(SECOND, &mut download).await {
            break outcome;
        }
    };
    let failure = outcome.err().map(|error| {
        tracing::warn!("the built-in model: {error:#}");
        DownloadFailure { cause: Cause::of(&error), message: format!("{error:#}") }
    });
    *retry = failure.as_ref().map(|it| (request.clone(), now() + it.cause.retry_delay()));
    stored::follow(desk).await?;
    report(desk, failure.map(|it| state(Some(it)))).await
}

/// Uses a thread, because it waits for the disk. Dropping the future stops it.
async fn download(
    desk: &Desk,
    model: &'static Model<'static>,
    request: &ModelRequest,
    bytes: Arc<AtomicU64>,
) -> Result<()> {
    let (_alive, dropped) = oneshot::channel::<()>();
    let client = desk.client.clone();
    let hub = request.hub.clone();
    let dir = stored::model_dir(desk);
    let work = async move {
        let mut progress = |done| bytes.store(done, Relaxed);
        tokio::select! {
            biased;
            _ = dropped => Ok(()),
            outcome = model.download(&client, &hub, &dir, &mut progress) => outcome,
        }
    };
    let runtime = tokio::runtime::Handle::current();
    tokio::task::spawn_blocking(move || runtime.block_on(work)).await?
}

pub(super) async fn check(desk: &Desk) -> Result<String> {
    let reports = read_reports(&mut desk.store.read().await?).await?;
    if let Some((instance, failure)) =
        reports.iter().find_map(|it| Some((&it.instance, it.failure.as_ref()?)))
    {
        let cause = anyhow!("{instance}: {}", failure.message);
        return Err(Advice::error(Level::Warning, failure.cause.fix(), &cause));
    }
    ensure!(reports.is_empty() && desk.embeddings().is_some(), "the download has not finished");
    Ok("it is downloaded".to_owned())
}
