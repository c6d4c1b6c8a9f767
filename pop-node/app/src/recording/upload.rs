//! Uploads finished parts to their stores, retrying indefinitely.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use mesh_host::diagnosis::host::upload_fix;
use mesh_storage::recordings::{self, Store};
use pop_shell::backoff::Backoff;
use pop_shell::failures::{self, Activity};
use pop_shell::telemetry::{RECORDING_FAILURES, RECORDING_PENDING, RECORDING_STORED};
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout};

use super::part::{ADDRESS, MARKS, SOUND};

const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Up to this many parts go to one store side by side. Each is in memory meanwhile.
const CONCURRENT_UPLOADS: usize = 4;
/// What a directory is renamed to before removal, so that a partly removed one is not uploaded
/// again.
const STORED: &str = "stored";

struct PendingPart {
    dir: PathBuf,
    name: String,
    length_ms: Option<u32>,
}

struct Destination {
    store: Option<Store>,
    backoff: Backoff,
    retry: Instant,
    /// The next attempt begins here, so that parts which the store refuses hold up no others.
    refused: usize,
}

/// Ends after a last attempt once `finished` is closed.
pub(super) async fn run(dir: Arc<Path>, mut finished: Receiver<()>) {
    let mut destinations = BTreeMap::<String, Destination>::new();
    let mut is_stopping = false;
    loop {
        let dir = Arc::clone(&dir);
        let waiting = tokio::task::spawn_blocking(move || scan(&dir)).await.unwrap_or_default();
        let mut rest = RETRY_MAX;
        for (url, mut parts) in waiting {
            let destination = destinations.entry(url.clone()).or_insert_with(Destination::new);
            if is_stopping || destination.retry <= Instant::now() {
                destination.attempt(&url, &mut parts).await;
            }
            rest = rest.min(destination.retry.saturating_duration_since(Instant::now()));
        }
        if is_stopping {
            return;
        }
        is_stopping = timeout(rest, finished.recv()).await == Ok(None);
    }
}

/// Returns the finished parts for each store, the oldest first.
fn scan(spool: &Path) -> BTreeMap<String, Vec<PendingPart>> {
    let mut dirs: Vec<_> =
        fs::read_dir(spool).into_iter().flatten().flatten().map(|e| e.path()).collect();
    dirs.sort();
    let mut waiting = BTreeMap::<String, Vec<PendingPart>>::new();
    let mut bytes = 0;
    for dir in dirs {
        if let Some(ending) = dir.extension() {
            if ending == STORED {
                // If this fails, the next scan tries again.
                let _ = fs::remove_dir_all(&dir);
            }
            continue;
        }
        bytes += dir.join(SOUND).metadata().map_or(0, |sound| sound.len());
        let address = fs::read_to_string(dir.join(ADDRESS)).unwrap_or_default();
        let mut lines = address.lines().map(str::to_owned);
        let (Some(url), Some(name)) = (lines.next(), lines.next()) else {
            tracing::error!("{} is not uploaded: its address cannot be read", dir.display());
            continue;
        };
        let length_ms = lines.next().and_then(|length| length.parse().ok());
        waiting.entry(url).or_default().push(PendingPart { dir, name, length_ms });
    }
    RECORDING_PENDING.set(bytes as f64);
    waiting
}

impl Destination {
    fn new() -> Self {
        let backoff = Backoff::new(RETRY_FIRST, RETRY_MAX, std::process::id().into());
        Self { store: None, backoff, retry: Instant::now(), refused: 0 }
    }

    async fn attempt(&mut self, url: &str, parts: &mut [PendingPart]) {
        parts.rotate_left(self.refused % parts.len());
        let outcome = self.upload_all(url, parts).await.map_err(|error| format!("{error:#}"));
        failures::note(Activity::Upload, url, outcome.as_ref().err().map(String::as_str));
        match outcome {
            Ok(()) => self.backoff.reset(),
            Err(error) => {
                metrics::counter!(RECORDING_FAILURES.name).increment(1);
                tracing::warn!(
                    fix = upload_fix(url, &error),
                    "cannot upload recordings; they stay on this node's disk and will be retried: {error}"
                );
                self.retry = Instant::now() + self.backoff.delay();
                self.refused += CONCURRENT_UPLOADS;
            }
        }
    }

    async fn upload_all(&mut self, url: &str, parts: &[PendingPart]) -> Result<()> {
        let store = self.store.take().map_or_else(|| Store::open(url), Ok)?;
        let store = &*self.store.insert(store);
        let mut outcome = Ok(());
        for parts in parts.chunks(CONCURRENT_UPLOADS) {
            let uploads: Vec<_> = parts.iter().map(|part| upload(store, part)).collect();
            let results = join_all(uploads).await;
            let is_down = results.iter().all(Result::is_err);
            outcome = outcome.and(results.into_iter().collect::<Result<()>>());
            if is_down {
                break;
            }
        }
        outcome
    }
}

/// Readers know a part by its sound and a finished recording by its end, so those come last.
async fn upload(store: &Store, PendingPart { dir, name, length_ms }: &PendingPart) -> Result<()> {
    let marks = tokio::fs::read(dir.join(MARKS)).await?;
    store.put(&format!("{name}{}", recordings::MARKS), marks).await?;
    let sound = tokio::fs::read(dir.join(SOUND)).await?;
    store.put(&format!("{name}{}", recordings::SOUND), sound).await?;
    if let Some(length_ms) = length_ms {
        store.put(&format!("{name}{}", recordings::end(*length_ms)), Vec::new()).await?;
    }
    // A store that cannot be listed must not keep its parts on this disk.
    if let Err(error) = store.remove_if_deleted(name).await {
        tracing::warn!(part = name, "cannot check whether a recording was deleted: {error:#}");
    }
    let stored = dir.with_extension(STORED);
    tokio::fs::rename(dir, &stored).await?;
    metrics::counter!(RECORDING_STORED.name).increment(1);
    Ok(tokio::fs::remove_dir_all(stored).await?)
}
