//! Links: QUIC connections to each other POP, mutual TLS 1.3, ALPN `voxmesh/1`: one from each of our
//! upstreams to each of the peer's, all kept warm. Each is a path: quinn has no multipath, and a handshake is too
//! late for a call.
//!
//! The POP with the lower id dials, both greet; only then the path is up (a client without
//! certificate sees its handshake succeed first). The certificate identifies the peer, which must
//! be the POP dialed, of our mesh. Call signaling has one bidirectional stream per call, that moves
//! when its path fails ([`stream`]). Media travels in datagrams, handed to the media thread. Probes
//! go to the [`path_task`], which chooses the paths. What a message means and which path is best
//! are left to the core.

mod path_task;
mod peer;
mod quic;
mod registry;
mod secret;
pub mod stream;
mod stream_limit;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pop_core::pop::{CallStream, StreamEvent};
use pop_media::bgp::Hint;
use pop_media::overlay::{PathsConfig, PathsSnapshot, PeerReport};
use proto::id::PopId;
use proto::overlay::{PathId, PopTag};
use proto::time::Instant;
pub use registry::Instance;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use crate::clock::Clock;
use crate::config::LocalRoutes;
use crate::drops::Drops;
use crate::media;
use crate::quic::{OverlaySocket, SharedRuntime};
use crate::tls::{Credentials, TlsError};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    pub id: PopId,
    /// Its overlay is at the `host:port` of each upstream, with commas between.
    pub address: String,
}

/// An event from the links for the signaling loop.
#[derive(Debug)]
pub enum Event {
    /// A connection is up; an older one of the same path is replaced, and so are all that were
    /// with another process.
    Up {
        peer: PopId,
        path: PathId,
        connection: quinn::Connection,
        /// The process at the other end.
        instance: Instance,
    },
    /// A connection is gone.
    Down {
        peer: PopId,
        path: PathId,
        /// The `stable_id` of the connection: a newer one may already be up.
        connection: usize,
    },
    /// The peer opened a call stream; its events follow.
    Accepted {
        /// The stream's number, chosen by this POP.
        stream: CallStream,
        outbox: stream::Outbox,
    },
    /// Something happened to a call stream.
    Call { stream: CallStream, event: StreamEvent },
}

pub(crate) struct Context {
    own: PopId,
    own_tag: PopTag,
    local_routes: LocalRoutes,
    /// Identifies this process to its peers.
    instance: Instance,
    /// The key shares for all peers are made from this.
    relay_secret: [u8; 32],
    credentials: Credentials,
    /// The current settings; they change with the certificates.
    client: watch::Sender<quinn::ClientConfig>,
    max_calls: u32,
    stream_limits: stream_limit::StreamLimits,
    /// There is one for each upstream.
    endpoints: Vec<quinn::Endpoint>,
    runtime: Arc<SharedRuntime>,
    registry: Arc<registry::Registry>,
    path_task: mpsc::Sender<path_task::Input>,
    events: mpsc::Sender<Event>,
    media: media::Handle,
    drops: Drops,
    /// Call streams of peers that may resume on another QUIC stream.
    resumable: Mutex<stream::Resumable>,
    /// Room for closed call streams that wait for their peer to grant a QUIC stream.
    backlog: Semaphore,
    /// The counter that numbers the streams peers open.
    accepted: AtomicU64,
}

#[derive(Clone)]
pub struct Links {
    context: Arc<Context>,
    known: path_task::PathWatches,
}

impl Links {
    /// Answers other POPs at each of `sockets`, our upstreams in their order, and dials those of
    /// `peers` with a higher id from each.
    pub fn start(
        credentials: Credentials,
        sockets: Vec<std::net::UdpSocket>,
        settings: Settings,
        peers: watch::Receiver<Vec<Peer>>,
    ) -> Result<Self, StartError> {
        let Settings { own, local_routes, max_calls, data_dir, events, media, drops, clock } =
            settings;
        let quic::Configs { server, client } = quic::configs(&credentials, max_calls)?;
        let secret = secret::Secret::keep(&data_dir, credentials.random());
        let runtime = Arc::new(SharedRuntime::new(peer::HANDSHAKE_TIMEOUT));
        let sockets = sockets.into_iter().map(|socket| OverlaySocket::new(socket, drops.clone()));
        let sockets = sockets.collect::<Result<Vec<_>, _>>()?;
        // Without this order tokio reads them.
        drop(media.order(media::Order::Overlay(sockets.iter().map(Arc::downgrade).collect())));
        let endpoint =
            |socket| quic::endpoint(server.clone(), socket, runtime.clone(), &own, &secret);
        let endpoints = sockets.into_iter().map(endpoint).collect::<Result<Vec<_>, _>>()?;
        let (path_task, inputs) = mpsc::channel(path_task::INPUTS_MAX);
        let registry = Arc::new(registry::Registry::default());
        let config =
            PathsConfig { own: own.clone(), seed: u64::from_ne_bytes(credentials.random()) };
        let (paths, known) = path_task::PathTask::new(
            config,
            registry.clone(),
            media.clone(),
            clock,
            drops.clone(),
            inputs,
        );
        let context = Arc::new(Context {
            own_tag: PopTag::of(&own),
            own,
            local_routes,
            instance: credentials.random(),
            relay_secret: credentials.random(),
            credentials,
            client: watch::Sender::new(client),
            max_calls,
            stream_limits: stream_limit::StreamLimits::new(max_calls),
            endpoints,
            runtime,
            registry,
            path_task,
            events,
            media,
            drops,
            resumable: Mutex::default(),
            backlog: Semaphore::new(stream::BACKLOG_MAX),
            accepted: AtomicU64::new(0),
        });
        tokio::spawn(paths.run());
        for upstream in 0..context.upstreams() {
            tokio::spawn(peer::answer(context.clone(), upstream));
        }
        tokio::spawn(dial_all(context.clone(), peers));
        Ok(Self { context, known })
    }

    /// Opens a call stream; `Opened` or `Failed` follows as an event.
    pub fn open(&self, stream: CallStream) -> stream::Outbox {
        stream::open(self.context.clone(), stream)
    }

    /// Returns what is known of all paths, as of now, or `None` while the process ends.
    pub async fn paths(&self) -> Option<Vec<PeerReport>> {
        let (answer, report) = oneshot::channel();
        self.context.path_task.send(path_task::Input::Report(answer)).await.ok()?;
        report.await.ok()
    }

    /// Returns the paths to a POP as they were at `at`; `None` in it means that nothing is known from then.
    pub async fn past(&self, peer: &str, at: Instant) -> Option<Option<PathsSnapshot>> {
        let (answer, moment) = oneshot::channel();
        let input = path_task::Input::Past(peer.to_owned(), at, answer);
        self.context.path_task.send(input).await.ok()?;
        moment.await.ok()
    }

    /// Returns the best connection with a reachable POP.
    pub(crate) fn connection_for_copies(&self, peer: &PopId) -> Option<quinn::Connection> {
        if self.known.unseen.borrow().contains(peer) {
            return None;
        }
        let connections = self.context.registry.watch(peer);
        connections.borrow().preferred().map(|(_, connection)| connection.clone())
    }

    /// Returns addresses at the other ends of paths, as they become known.
    pub fn remotes(&self) -> watch::Receiver<BTreeSet<IpAddr>> {
        self.known.remotes.clone()
    }

    /// Returns POPs that a path led to and none does now, as that changes.
    pub fn unseen(&self) -> watch::Receiver<BTreeSet<PopId>> {
        self.known.unseen.clone()
    }

    /// Returns the POPs whose probes are missing on all paths, and for how many ms, as that changes.
    pub fn outages_ms(&self) -> watch::Receiver<BTreeMap<String, u32>> {
        self.known.outages_ms.clone()
    }

    /// Returns the packet loss from the other POPs.
    pub fn peer_loss(&self) -> pop_core::sickness::PeerLoss {
        self.known.peer_loss.borrow().clone()
    }

    /// Replaces the BGP hints, each for one of our upstreams and a remote address.
    pub async fn hint(&self, hints: Vec<(u8, IpAddr, Hint)>) {
        // Only while the process ends nobody listens.
        drop(self.context.path_task.send(path_task::Input::Hints(hints)).await);
    }

    /// A newer process has our name: closes all connections, dials and answers no more.
    pub fn fence(&self) {
        for endpoint in &self.context.endpoints {
            endpoint.close(peer::Close::Fenced.code(), b"fenced");
        }
    }

    /// New links use these certificates; those that are up stay as they are.
    pub fn rotate(&self, credentials: &Credentials) -> Result<(), StartError> {
        let configs = quic::configs(credentials, self.context.max_calls)?;
        for endpoint in &self.context.endpoints {
            endpoint.set_server_config(Some(configs.server.clone()));
        }
        self.context.client.send_replace(configs.client);
        Ok(())
    }

    /// Closes all connections; peers see it at once.
    pub async fn shutdown(&self) {
        let endpoints = &self.context.endpoints;
        endpoints.iter().for_each(|e| e.close(peer::Close::Shutdown.code(), b"shutdown"));
        // This waits until the last close frame left, but not for a peer that does not answer.
        let grace = std::time::Duration::from_millis(500);
        let idle = async {
            for endpoint in endpoints {
                endpoint.wait_idle().await;
            }
        };
        let _ = tokio::time::timeout(grace, idle).await;
    }
}

impl Context {
    fn upstreams(&self) -> u8 {
        u8::try_from(self.endpoints.len()).unwrap_or(u8::MAX).min(PathId::UPSTREAMS_MAX)
    }

    fn resumable(&self) -> MutexGuard<'_, stream::Resumable> {
        // Nothing panics half way.
        self.resumable.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes a connection that a newer one replaces.
fn replace(old: &quinn::Connection) {
    old.close(peer::Close::Replaced.code(), b"replaced");
}

pub struct Settings {
    pub own: PopId,
    pub local_routes: LocalRoutes,
    /// Determines window sizes and stream counts.
    pub max_calls: u32,
    /// The secret of stateless resets is kept here.
    pub data_dir: PathBuf,
    /// The channel to the signaling loop.
    pub events: mpsc::Sender<Event>,
    pub media: media::Handle,
    pub drops: Drops,
    /// The clock of the media thread.
    pub clock: Clock,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The socket is of no use to QUIC.
    #[error("[overlay] listen cannot be used for QUIC: {0}; choose another address")]
    Socket(#[from] std::io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// TLS without a cipher suite for QUIC.
    #[error("QUIC has no cipher suite: {0}; build with aws-lc-rs")]
    Cipher(#[from] quinn::crypto::rustls::NoInitialCipherSuite),
}

/// Keeps a dialer for each path to each peer with a higher id.
async fn dial_all(context: Arc<Context>, mut peers: watch::Receiver<Vec<Peer>>) {
    // Dropping a sender ends its dialer and closes its connection.
    let mut dialers: BTreeMap<(PopId, peer::Upstreams), watch::Sender<String>> = BTreeMap::new();
    loop {
        let known: Vec<PopId> = peers.borrow_and_update().iter().map(|p| p.id.clone()).collect();
        if context.path_task.send(path_task::Input::Pops(known)).await.is_err() {
            return;
        }
        let wanted = wanted(&context, &peers.borrow());
        dialers.retain(|path, _| wanted.contains_key(path));
        for (path, address) in wanted {
            if let Some(dialer) = dialers.get(&path) {
                dialer.send_if_modified(|old| {
                    let changed = *old != address;
                    *old = address;
                    changed
                });
                continue;
            }
            let (sender, receiver) = watch::channel(address);
            tokio::spawn(peer::dial(context.clone(), path.0.clone(), path.1, receiver));
            dialers.insert(path, sender);
        }
        if peers.changed().await.is_err() {
            return;
        }
    }
}

/// Lists the paths from each of our upstreams to each address of each peer.
fn wanted(context: &Context, peers: &[Peer]) -> BTreeMap<(PopId, peer::Upstreams), String> {
    let higher = peers.iter().filter(|peer| peer.id > context.own);
    let addresses = higher.flat_map(|peer| {
        let addresses = peer.address.split(',').take(usize::from(PathId::UPSTREAMS_MAX));
        let addresses = addresses.map(|at| context.local_routes.route(&peer.id, at));
        (0_u8..).zip(addresses).map(|(theirs, address)| (peer.id.clone(), theirs, address))
    });
    let paths = addresses.flat_map(|(id, theirs, address)| {
        (0..context.upstreams())
            .map(move |ours| ((id.clone(), peer::Upstreams { ours, theirs }), address.clone()))
    });
    paths.collect()
}
