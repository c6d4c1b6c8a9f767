//! The supervisor's connections to the control nodes, which it keeps open to resign a dead worker's epoch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use proto::control::pops_client::PopsClient;
use proto::control::{ReadConsistency, ResignRequest};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tonic::transport::Channel;

use super::{Shared, node};
use crate::config::Config;
use crate::tls::Credentials;

/// A request at this interval keeps a connection open, or opens it again.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The exit waits no longer for a silent node. The heartbeat timeouts fence the POP in any case.
const RESIGN_TIMEOUT: Duration = Duration::from_millis(500);

/// A worker's epoch and the control nodes that it uses.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Registration {
    epoch: u64,
    endpoints: Vec<String>,
}

impl Registration {
    /// Waits until the POP is registered otherwise than this.
    pub(crate) async fn next(&self, shared: &Shared) -> Self {
        let mut nodes = shared.nodes.subscribe();
        loop {
            let registered = shared.registered.notified();
            let epoch = shared.epoch.load(Ordering::Relaxed);
            let endpoints = shared.nodes().iter().map(|node| node.endpoint.clone()).collect();
            let current = Self { epoch, endpoints };
            if epoch != 0 && current != *self {
                return current;
            }
            tokio::select! {
                () = registered => {}
                _ = nodes.changed() => {}
            }
        }
    }
}

pub(crate) struct Resigner {
    config: Arc<Config>,
    epoch: u64,
    /// The connection to each node and the task that keeps it, by address.
    open: BTreeMap<String, (watch::Receiver<Option<Channel>>, AbortHandle)>,
}

impl Resigner {
    pub(crate) fn new(config: Config) -> Self {
        Self { config: Arc::new(config), epoch: 0, open: BTreeMap::new() }
    }

    pub(crate) fn follow(&mut self, Registration { epoch, endpoints }: Registration) {
        self.epoch = epoch;
        for (_, (_, task)) in self.open.extract_if(.., |at, _| !endpoints.contains(at)) {
            task.abort();
        }
        for at in endpoints {
            self.open.entry(at.clone()).or_insert_with(|| {
                let (publish, channel) = watch::channel(None);
                (channel, tokio::spawn(keep_open(self.config.clone(), at, publish)).abort_handle())
            });
        }
    }

    /// Tells every node that the worker is dead, so that whichever leads next knows it too.
    pub(crate) async fn resign(self) {
        let epoch = self.epoch;
        let resign = |(mut channel, _): (watch::Receiver<Option<Channel>>, _)| {
            tokio::time::timeout(RESIGN_TIMEOUT, async move {
                let channel = channel.wait_for(Option::is_some).await.ok()?.clone()?;
                PopsClient::new(channel).resign(ResignRequest { epoch }).await.ok()
            })
        };
        let answers = join_all(self.open.into_values().map(resign)).await;
        let nodes = answers.iter().filter(|answer| matches!(answer, Ok(Some(_)))).count();
        if !answers.is_empty() {
            tracing::warn!(epoch, nodes, "reported the POP's exit to the control nodes");
        }
    }
}

/// Reads the certificate files again for each new channel, because the worker renews them.
async fn keep_open(config: Arc<Config>, at: String, publish: watch::Sender<Option<Channel>>) {
    loop {
        let config = config.clone();
        // A disk that hangs must not stop the signals and notifications.
        let load = move || Credentials::load(&config, SystemTime::now());
        if let Ok(Ok(credentials)) = tokio::task::spawn_blocking(load).await
            && let Ok(node) = node(&at, &credentials)
        {
            publish.send_replace(Some(node.channel.clone()));
            while mesh_identity::members::list(node.channel.clone(), ReadConsistency::Local)
                .await
                .is_some()
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
