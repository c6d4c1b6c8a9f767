//! Follows the members of the control plane, and keeps one heartbeat task for each of them.
//!
//! Every node is queried for its id and member list.
//! What was learnt is kept in `members.json`: at the next start all endpoints may be gone.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mesh_identity::first::Addresses;
use mesh_identity::known_members::{KnownMembers, NodeIds};
use mesh_identity::members::ask;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::{Event, Node, Nodes, Settings, Shared, heartbeat};
use crate::tls::Credentials;

/// The interval between two rounds of questions.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Members {
    shared: Arc<Shared>,
    credentials: Credentials,
    pop_id: String,
    events: mpsc::Sender<Event>,
    /// The configured ones, then the local address of a member on this host.
    endpoints: Vec<String>,
    nat: Option<Addresses>,
    roster: KnownMembers,
    file: PathBuf,
    /// The nodes in use and their heartbeat tasks, by address.
    open: BTreeMap<String, (Arc<Node>, AbortHandle)>,
}

impl Members {
    /// Dials the members that are remembered, or else the endpoints, and follows them from then on.
    pub(super) fn start(
        shared: Arc<Shared>,
        settings: &Settings,
        credentials: Credentials,
        events: mpsc::Sender<Event>,
    ) {
        let file = settings.data_dir.join("members.json");
        let mut this = Self {
            shared,
            credentials,
            pop_id: settings.pop.pop_id.clone(),
            events,
            endpoints: Vec::new(),
            nat: settings.nat,
            roster: load(&file),
            file,
            open: BTreeMap::new(),
        };
        this.set_endpoints(&settings.endpoints);
        this.roster.note(&this.endpoints, &NodeIds::new());
        this.connect();
        tokio::spawn(this.run());
    }

    async fn run(mut self) {
        let mut endpoints = self.shared.endpoints.subscribe();
        let mut answered = NodeIds::new();
        let mut saved = self.roster.clone();
        while !self.shared.is_fenced() {
            let configured = endpoints.borrow_and_update().clone();
            self.set_endpoints(&configured);
            answered =
                self.query_all(self.roster.addresses_to_query(&self.endpoints, &answered)).await;
            self.roster.note(&self.endpoints, &answered);
            self.connect();
            if self.roster != saved {
                match self.save().await {
                    Ok(()) => saved = self.roster.clone(),
                    Err(error) => {
                        let path = self.file.display();
                        tracing::error!(%path, %error, "cannot save the list of control nodes; retrying");
                    }
                }
            }
            if tokio::time::timeout(POLL_INTERVAL, endpoints.changed()).await.is_ok()
                && *endpoints.borrow() != configured
            {
                // New endpoints are asked even while all members answer.
                answered.clear();
            }
        }
    }

    fn set_endpoints(&mut self, configured: &[String]) {
        self.endpoints = configured.to_vec();
        let Some(nat) = self.nat else { return };
        for member in &self.roster.members {
            let local = nat.route(&member.address);
            if local != member.address && !self.endpoints.contains(&local) {
                self.endpoints.push(local);
            }
        }
    }

    /// Asks all at once, and takes the members from the first in their order that has news.
    async fn query_all(&mut self, addresses: Vec<String>) -> NodeIds {
        let begin = |at: String| {
            let channel = self.node(&at)?.channel.clone();
            Some((at, tokio::spawn(ask(channel, self.roster.members.clone()))))
        };
        let requests: Vec<_> = addresses.into_iter().filter_map(begin).collect();
        let mut answered = NodeIds::new();
        let mut update = None;
        for (at, answer) in requests {
            if let Ok(Some((id, members))) = answer.await {
                answered.insert(at, id);
                update = update.or(members);
            }
        }
        if let Some(members) = update {
            let named: Vec<_> = members.iter().map(|m| format!("{}={}", m.id, m.address)).collect();
            tracing::info!(members = named.join(" "), "control plane members updated");
            self.roster.members = members;
        }
        answered
    }

    /// Returns the node in use at this address, or a new one.
    fn node(&self, at: &str) -> Option<Arc<Node>> {
        if let Some((node, _)) = self.open.get(at) {
            return Some(node.clone());
        }
        let node = super::node(at, &self.credentials).inspect_err(|error| {
            tracing::warn!(at, %error, "cannot be dialed: see meshctl control members set");
        });
        node.ok().map(Arc::new)
    }

    /// Makes the nodes in use those of the roster. The streams of those that stay are not touched.
    fn connect(&mut self) {
        let dialed = self.roster.dialed(&self.endpoints);
        self.open.retain(|at, (_, beats)| {
            let stays = dialed.iter().any(|(wanted, _)| wanted == at);
            if !stays {
                beats.abort();
            }
            stays
        });
        let majority = self.roster.majority(&self.endpoints);
        let mut nodes = Nodes { majority, ..Nodes::default() };
        for (at, votes) in dialed {
            let Some(node) = self.node(&at) else { continue };
            self.open.entry(at).or_insert_with(|| {
                let seed = u64::from_ne_bytes(self.credentials.random());
                let shared = self.shared.clone();
                let events = self.events.clone();
                let beats = heartbeat::run(shared, node.clone(), self.pop_id.clone(), events, seed);
                (node.clone(), tokio::spawn(beats).abort_handle())
            });
            nodes.voters.extend(votes.then(|| node.clone()));
            nodes.all.push(node);
        }
        self.shared.nodes.send_replace(nodes);
    }

    async fn save(&self) -> io::Result<()> {
        let file = self.file.clone();
        let bytes = serde_json::to_vec(&self.roster)?;
        tokio::task::spawn_blocking(move || mesh_host::files::write(&file, &bytes, 0o644)).await?
    }
}

fn load(file: &Path) -> KnownMembers {
    let read =
        std::fs::read(file).and_then(|bytes| Ok(serde_json::from_slice::<KnownMembers>(&bytes)?));
    read.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::error!(path = %file.display(), %error, "cannot read the saved control nodes; using [control] endpoints");
        }
        KnownMembers::default()
    })
}
