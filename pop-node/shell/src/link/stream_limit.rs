//! How many streams a peer may have open on a connection.
//!
//! quinn reserves memory for every stream that it allows, so the limit starts low and doubles ahead of its
//! use. It is raised on all paths of a peer, because all call streams move at once when a path fails. It never
//! falls.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use proto::id::PopId;
use quinn::{Connection, RecvStream, SendStream, VarInt};
use tokio::sync::watch;

/// Streams in addition to two per call, for calls that just ended.
const SPARE_STREAMS: u32 = 256;
/// This and its doubles just fit into quinn's hash tables, which take 1 MiB at first.
const INITIAL_STREAMS: u32 = 14_000;
/// The limit stays this many times above the open streams. quinn may announce an eighth of it late, which
/// leaves a takeover at least 8,750 streams to open without waiting.
const HEADROOM: u32 = 4;

fn highest(max_calls: u32) -> u32 {
    max_calls.saturating_mul(2).saturating_add(SPARE_STREAMS)
}

pub(super) fn initial(max_calls: u32) -> u32 {
    highest(max_calls).min(INITIAL_STREAMS)
}

struct PeerLimit {
    open: AtomicU32,
    limit: watch::Sender<u32>,
}

/// The limits of all peers that have been connected.
pub(super) struct StreamLimits {
    max_calls: u32,
    peers: Mutex<BTreeMap<PopId, Arc<PeerLimit>>>,
}

impl StreamLimits {
    pub(super) fn new(max_calls: u32) -> Self {
        Self { max_calls, peers: Mutex::default() }
    }

    pub(super) fn acceptor(&self, peer: &PopId, connection: Connection) -> Acceptor {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        let peer = peers.entry(peer.clone()).or_insert_with(|| {
            let limit = watch::Sender::new(initial(self.max_calls));
            Arc::new(PeerLimit { open: AtomicU32::new(0), limit })
        });
        let mut limit = peer.limit.subscribe();
        // It may have been raised before this connection came up.
        limit.mark_changed();
        Acceptor { connection, peer: peer.clone(), limit, highest: highest(self.max_calls) }
    }
}

/// Accepts the streams of one connection and keeps its limit up to date.
pub(super) struct Acceptor {
    connection: Connection,
    peer: Arc<PeerLimit>,
    limit: watch::Receiver<u32>,
    highest: u32,
}

impl Acceptor {
    /// Returns `None` once the connection has ended and all streams that had arrived are taken.
    pub(super) async fn accept(&mut self) -> Option<((SendStream, RecvStream), OpenStream)> {
        loop {
            tokio::select! {
                biased;
                Ok(()) = self.limit.changed() => {
                    let limit = *self.limit.borrow_and_update();
                    self.connection.set_max_concurrent_bi_streams(VarInt::from_u32(limit));
                }
                pair = self.connection.accept_bi() => return Some((pair.ok()?, self.count())),
            }
        }
    }

    fn count(&self) -> OpenStream {
        let open = self.peer.open.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        self.peer.limit.send_if_modified(|limit| {
            let is_low = open > *limit / HEADROOM && *limit < self.highest;
            if is_low {
                *limit = limit.saturating_mul(2).min(self.highest);
            }
            is_low
        });
        OpenStream(self.peer.clone())
    }
}

/// Counts as an open stream of the peer until it is dropped.
pub(super) struct OpenStream(Arc<PeerLimit>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use quinn::{ClientConfig, Endpoint, ServerConfig};
    use rustls_pki_types::PrivatePkcs8KeyDer;

    use super::*;

    type Pair = (SendStream, RecvStream);

    /// A POP that holds every stream open, and one peer of it.
    struct Link {
        endpoint: Endpoint,
        limits: StreamLimits,
    }

    impl Link {
        fn new(max_calls: u32) -> Self {
            let mut transport = super::super::quic::transport(max_calls);
            transport.max_idle_timeout(None);
            let transport = Arc::new(transport);
            let own = rcgen::generate_simple_self_signed(["pop".to_owned()]).unwrap();
            let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
            let chain = vec![own.cert.der().clone()];
            let mut server = ServerConfig::with_single_cert(chain, key.into()).unwrap();
            server.transport_config(transport.clone());
            let mut roots = rustls::RootCertStore::empty();
            roots.add(own.cert.der().clone()).unwrap();
            let mut client = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
            client.transport_config(transport);
            let mut endpoint = Endpoint::server(server, "127.0.0.1:0".parse().unwrap()).unwrap();
            endpoint.set_default_client_config(client);
            Self { endpoint, limits: StreamLimits::new(max_calls) }
        }

        /// Returns the peer's end of a new path.
        async fn connect(&self) -> Connection {
            let dialed = self.endpoint.connect(self.endpoint.local_addr().unwrap(), "pop").unwrap();
            let answered = self.endpoint.accept().await.unwrap().await.unwrap();
            let mut acceptor = self.limits.acceptor(&"fra1".parse().unwrap(), answered);
            tokio::spawn(async move {
                let mut held = Vec::new();
                while let Some(stream) = acceptor.accept().await {
                    held.push(stream);
                }
            });
            dialed.await.unwrap()
        }
    }

    fn open_without_waiting(connection: &Connection) -> Vec<Pair> {
        std::iter::from_fn(|| connection.open_bi().now_or_never()?.ok()).collect()
    }

    /// Opens streams that the POP does not hear of yet.
    async fn open(connection: &Connection, count: u32) -> Vec<Pair> {
        let mut streams = Vec::new();
        for _ in 0..count {
            let opened = tokio::time::timeout(Duration::from_secs(60), connection.open_bi()).await;
            streams.push(opened.expect("the limit was not raised").unwrap());
        }
        streams
    }

    #[tokio::test]
    async fn a_new_path_reserves_the_same_with_ten_times_max_calls() {
        for (max_calls, streams) in [(100, 456), (10_000, 14_000), (100_000, 14_000)] {
            let link = Link::new(max_calls);
            assert_eq!(open_without_waiting(&link.connect().await).len(), streams);
        }
    }

    #[tokio::test]
    async fn a_quarter_in_use_raises_the_limit_of_all_paths_up_to_the_highest() {
        let link = Link::new(10_000);
        let used = link.connect().await;
        let standby = link.connect().await;
        let mut streams = open(&used, INITIAL_STREAMS / HEADROOM + 1).await;
        // A stream that is written to opens all those before it.
        streams.last_mut().unwrap().0.write_all(b"hello").await.unwrap();
        let _on_standby = open(&standby, 20_256).await;
        assert!(open_without_waiting(&standby).is_empty());
        let _on_a_later_path = open(&link.connect().await, 20_256).await;
    }
}
