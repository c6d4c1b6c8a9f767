//! What the requests, jobs and commands of one process share.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use mesh_storage::http::{Reach, client, proxied_client_within};
use object_store::client::HttpClient;

use crate::app::App;
use crate::config::Config;
use crate::files::Files;
use crate::keys::Keys;
use crate::store::Store;

const OUTGOING_TIMEOUT: Duration = Duration::from_secs(30);
const ENGINE_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Desk {
    pub app: App,
    pub config: Config,
    pub store: Arc<Store>,
    pub keys: Keys,
    pub files: Files,
    /// For the URLs that administrators enter: it obeys `reach`.
    pub client: HttpClient,
    /// For the URLs in `desk.toml`.
    pub engine_client: HttpClient,
    states: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

impl Desk {
    pub async fn open(config: Config, app: App) -> Result<Arc<Self>> {
        let keys = Keys::read(&config).await?;
        let store = Arc::new(match &config.replication {
            Some(replication) => Store::open_replicated(replication).await?,
            None => Store::open(&config.database).await?,
        });
        let mut db = store.write().await?;
        keys.load(&mut db).await?;
        db.commit().await?;
        let is_directory = !config.files.contains("://");
        if is_directory {
            let created = mesh_host::durable::create_dir(config.files.as_ref(), 0o750);
            created.with_context(|| format!("files: {} cannot be created", config.files))?;
        }
        let fix = "let desk's user write it, or set files in desk.toml";
        let mut files = Files::open(&config.files, fix).context("files")?;
        if is_directory && config.replication.is_some() {
            files = files.in_database(store.clone());
        }
        Ok(Arc::new(Self {
            files,
            client: proxied_client_within(
                OUTGOING_TIMEOUT,
                Reach { entries: &config.reach, urls: &[] },
            ),
            engine_client: client(ENGINE_TIMEOUT),
            states: Mutex::default(),
            app,
            config,
            store,
            keys,
        }))
    }

    /// Returns this instance's one value of a type, such as a feature's cache. The first call creates it.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
        let state = states.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        state.clone().downcast().unwrap_or_default()
    }
}
