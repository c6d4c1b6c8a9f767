//! Reading the stores of recordings: for the calls API, and to learn that a recording has arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use app_core::node::{PendingRecording, RecordingQuery, Reply, describe_recording};
use mesh_storage::recordings::Store;
use mesh_storage::seal::PrivateKey;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::driver::DriverInput;
use super::http::{self, Response};

pub(super) struct Stores {
    /// The stores are keyed by the place of a domain.
    open: BTreeMap<String, Store>,
    reader: Arc<Reader>,
    driver_inputs: mpsc::Sender<DriverInput>,
}

struct Reader {
    keys: Vec<PrivateKey>,
    /// One recording is opened at a time, because all of it is in memory then.
    turn: Semaphore,
}

impl Stores {
    pub(super) fn new(keys: Vec<PrivateKey>, driver_inputs: mpsc::Sender<DriverInput>) -> Self {
        Self {
            open: BTreeMap::new(),
            reader: Arc::new(Reader { keys, turn: Semaphore::new(1) }),
            driver_inputs,
        }
    }

    fn open(&mut self, place: &str) -> Result<Store> {
        if let Some(store) = self.open.get(place) {
            return Ok(store.clone());
        }
        let store = Store::open(place)?;
        self.open.insert(place.to_owned(), store.clone());
        Ok(store)
    }

    pub(super) fn wait_for(&mut self, awaited: Box<PendingRecording>) {
        let store = self.open(&awaited.place);
        let driver_inputs = self.driver_inputs.clone();
        tokio::spawn(async move {
            let stored = async { store?.wait_for(&awaited.app.tenant, awaited.id).await }.await;
            let _ = driver_inputs
                .send(DriverInput::Stored(awaited, stored.map_err(|error| error.to_string())))
                .await;
        });
    }

    pub(super) fn fetch(&mut self, wanted: RecordingQuery, answer: oneshot::Sender<Response>) {
        let store = self.open(&wanted.place);
        let reader = self.reader.clone();
        tokio::spawn(async move {
            let response =
                async { reader.read(store?, &wanted).await }.await.unwrap_or_else(|error| {
                    tracing::warn!(recording = %wanted.id, "cannot be fetched: {error:#}");
                    http::reply(&Reply::error(
                        502,
                        "the recording cannot be read; the node's log says why",
                    ))
                });
            let _ = answer.send(response);
        });
    }
}

impl Reader {
    async fn read(self: Arc<Self>, store: Store, wanted: &RecordingQuery) -> Result<Response> {
        let Some(listed) = store.find(&wanted.tenant, wanted.id).await? else {
            return Ok(http::reply(&Reply::error(
                404,
                "there is no such recording in the app's domain, or not yet",
            )));
        };
        if !wanted.as_sound {
            let status = if listed.length_ms.is_some() { "completed" } else { "processing" };
            let body = describe_recording(
                wanted.id,
                &wanted.tenant,
                listed.call,
                status,
                listed.length_ms,
            );
            return Ok(http::reply(&Reply { status: 200, body }));
        }
        if self.keys.is_empty() {
            let why = "this node cannot open recordings: it has no [apps] recording_keys";
            return Ok(http::reply(&Reply::error(403, why)));
        }
        let _turn = self.turn.acquire().await?;
        // Opening and merging an hour takes longer than a prompt may stall.
        let runtime = tokio::runtime::Handle::current();
        let reader = self.clone();
        let open = move || {
            runtime.block_on(store.read(&listed, &reader.keys)).map(|opened| opened.merged.to_wav())
        };
        Ok(http::respond(200, "audio/wav", tokio::task::spawn_blocking(open).await??))
    }
}
