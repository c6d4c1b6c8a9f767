//! Runs the embedding model of `engines.embeddings.path` in this process, on blocking threads.
//!
//! Questions and indexing have separate threads, so that a customer never waits for a batch.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use desk_encoder::{Encoder, Folder};
use tokio::sync::Semaphore;

use crate::config::Engine;
use crate::{Desk, telemetry};

/// Somebody waits for a request whose timeout is no longer than this.
const INTERACTIVE_TIMEOUT: Duration = Duration::from_secs(10);
const REQUESTS_MAX: usize = 256;
const THREADS_MAX: usize = 8;
/// A request that has timed out ends after this many texts.
const BATCH: usize = 8;
const FIX: &str = "run desk model fetch or correct path, and restart desk";

struct State {
    /// A failure is kept too, because an attempt takes up to a second.
    encoder: OnceLock<Result<Encoder>>,
    requests: Semaphore,
    interactive: OnceLock<Arc<Semaphore>>,
    background: Arc<Semaphore>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            encoder: OnceLock::new(),
            requests: Semaphore::new(REQUESTS_MAX),
            interactive: OnceLock::new(),
            background: Arc::new(Semaphore::new(1)),
        }
    }
}

impl State {
    fn encode(&self, folder: &Folder, texts: &[String]) -> Result<Vec<Vec<f32>>> {
        let encoder = self.encoder.get_or_init(|| Encoder::load(folder)).as_ref();
        let texts = Vec::from_iter(texts.iter().map(String::as_str));
        encoder.map_err(with_fix)?.encode(&texts).map_err(|error| with_fix(&error))
    }
}

fn with_fix(error: &anyhow::Error) -> anyhow::Error {
    anyhow!("{error:#}; {FIX}")
}

impl Engine {
    /// Opens the files once, so that the ids and the vectors of a process are from the same model.
    pub(super) fn folder(&self, path: &Path) -> Result<&Arc<Folder>> {
        if let Some(folder) = self.folder.get() {
            return Ok(folder);
        }
        let folder = Folder::open(path).map_err(|error| with_fix(&error))?;
        Ok(self.folder.get_or_init(|| Arc::new(folder)))
    }

    fn threads(&self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.concurrency.map_or_else(|| cores().min(THREADS_MAX), |limit| limit.get().into())
    }

    pub(super) async fn encode(
        &self,
        desk: &Desk,
        path: &Path,
        texts: &[&str],
        timeout: Duration,
    ) -> Result<Vec<Vec<f32>>> {
        let state = desk.state::<State>();
        let admitted = state.requests.try_acquire();
        let _request = admitted
            .inspect_err(|_| telemetry::count_drop("encoder"))
            .ok()
            .with_context(|| format!("{REQUESTS_MAX} requests are already waiting"))?;
        let threads = match timeout <= INTERACTIVE_TIMEOUT {
            true => state.interactive.get_or_init(|| Arc::new(Semaphore::new(self.threads()))),
            false => &state.background,
        };
        let mut vectors = Vec::new();
        for batch in texts.chunks(BATCH) {
            let folder = self.folder(path)?.clone();
            let batch = Vec::from_iter(batch.iter().map(|text| (*text).to_owned()));
            let thread = threads.clone().acquire_owned().await?;
            let state = state.clone();
            let work = move || {
                // The thread stays busy even if the request is dropped.
                let _thread = thread;
                state.encode(&folder, &batch)
            };
            vectors.extend(tokio::task::spawn_blocking(work).await??);
        }
        Ok(vectors)
    }
}

/// Loads the model before the first question.
pub(super) async fn preload(desk: &Desk) {
    if let Some(engine) = desk.embeddings()
        && let Some(path) = &engine.path
        && let Err(error) = engine.encode(desk, path, &[""], Duration::MAX).await
    {
        tracing::warn!("engines.embeddings: {error:#}");
    }
}
