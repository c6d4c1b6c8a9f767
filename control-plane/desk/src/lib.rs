//! `desk`: customers, conversations, cases, reports and the agents' web app, for one tenant in one residency domain.
//!
//! No call waits for it. It learns of calls from the mesh's events, and every effect on another system is a
//! job that is committed together with its cause. Live routing stays in the mesh.
//!
//! Reading order: `store` and `keys`, then `contacts`, `mesh`, `conversations`, and `http`, which lists the other features.

mod access;
mod assist;
mod audit;
mod backup;
mod bot;
mod callbacks;
mod campaigns;
mod cases;
mod changes;
mod channels;
mod cli;
mod config;
mod connectors;
mod contacts;
mod conversations;
mod dialogue;
mod documents;
mod engines;
mod error;
mod flows;
mod health;
mod http;
mod jobs;
mod keys;
mod knowledge;
mod language;
mod maintenance;
mod mesh;
mod packs;
mod phrases;
mod privacy;
mod quality;
mod recordings;
mod redaction;
mod reports;
mod screening;
mod settings;
mod store;
mod telemetry;
mod template;
#[cfg(test)]
mod tests;
mod timeline;
mod transcripts;
mod webhooks;
mod words;
mod workforce;

use std::sync::Arc;

use anyhow::{Context as _, Result};
use mesh_storage::http::{Reach, client, client_within};
use mesh_storage::recordings::Store as Files;
use object_store::client::HttpClient;

pub use self::cli::main;
use self::config::Config;
use self::keys::Keys;
use self::store::Store;

const OUTGOING_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
const ENGINE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);

/// What the requests, jobs and commands of one process share.
struct Desk {
    config: Config,
    store: Store,
    keys: Keys,
    files: Files,
    /// For the URLs that administrators enter: it obeys `reach`.
    client: HttpClient,
    /// For the URLs in `desk.toml`.
    engine_client: HttpClient,
    index: knowledge::index::Cache,
    admission: http::limits::Admission,
    changes: changes::Changes,
    jobs: jobs::Queue,
    cards: connectors::Cache,
    centre: mesh::client::CentreCache,
    packs: packs::Cache,
    wake_transcripts: tokio::sync::Notify,
}

impl Desk {
    async fn open(config: Config) -> Result<Arc<Self>> {
        let keys = Keys::read(&config)?;
        let store = Store::open(&config.database).await?;
        keys.check(&store).await?;
        if !config.files.contains("://") {
            let created = mesh_host::durable::create_dir(config.files.as_ref(), 0o750);
            created.with_context(|| format!("files: {} cannot be created", config.files))?;
        }
        let files = Files::open(&config.files).context("files")?;
        Ok(Arc::new(Self {
            files: files.with_write_fix("let desk's user write it, or set files in desk.toml"),
            client: client_within(OUTGOING_TIMEOUT, Reach { entries: &config.reach, urls: &[] }),
            engine_client: client(ENGINE_TIMEOUT),
            index: knowledge::index::Cache::default(),
            admission: http::limits::Admission::default(),
            config,
            store,
            keys,
            changes: changes::Changes::default(),
            jobs: jobs::Queue::default(),
            cards: connectors::Cache::default(),
            centre: mesh::client::CentreCache::default(),
            packs: packs::Cache::default(),
            wake_transcripts: tokio::sync::Notify::new(),
        }))
    }

    /// Commits, and then wakes the workers and the pages that the transaction concerns.
    async fn commit(&self, mut db: store::Db) -> Result<()> {
        let store::Effects { changed, wakes_workers, wakes_interactive } =
            std::mem::take(&mut db.effects);
        db.commit().await?;
        changed.iter().for_each(|id| self.changes.announce(id));
        wakes_workers.then(|| self.jobs.wake.notify_one());
        wakes_interactive.then(|| self.jobs.wake_interactive.notify_one());
        Ok(())
    }
}

const SECOND: i64 = 1_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// Returns Unix milliseconds.
fn now() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn rfc3339(unix_ms: i64) -> String {
    format!("{:.3}", jiff::Timestamp::from_millisecond(unix_ms).unwrap_or_default())
}

/// Ids sort by their time.
fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}
