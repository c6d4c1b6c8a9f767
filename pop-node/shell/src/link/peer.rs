//! The life of a connection: dial or answer, prove the identity, serve until it breaks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use mesh_identity::revocation::Holder;
use pop_core::pop::{CallStream, Initiator};
use pop_media::overlay::{Hop, KeyShare, RelayKeys};
use proto::id::PopId;
use proto::identity::{CHILD_SUFFIX, Kind, certified_name, pop_dns_name};
use proto::overlay::{Datagram, PathId};
use quinn::{Connection, Incoming, VarInt};
use rustls_pki_types::CertificateDer;
use tokio::sync::{Semaphore, watch};

use super::path_task::Input;
use super::registry::Instance;
use super::{Context, Event, stream};
use crate::backoff::Backoff;
use crate::drops::Reason;
use crate::tls::{IdentityError, identity_of};

/// The first byte of both greetings is the version of what follows.
const VERSION: u8 = 2;
/// The child of a POP, which shows that POP's certificate, sends this in place of the version, so that
/// it is not taken for a new process of its parent.
const CHILD_VERSION: u8 = VERSION | 0x80;
/// The dialer sends the version, its upstream, which of ours it dialed (several addresses may lead to one
/// socket), and its process.
const HELLO_BYTES: usize = 3 + size_of::<Instance>();
/// The answer holds the version and the process.
const WELCOME_BYTES: usize = 1 + size_of::<Instance>();
/// Up to this many addresses are tried for one name.
const ADDRESSES_MAX: usize = 8;
/// Up to this many handshakes run at once; more are refused before they cost anything.
const HANDSHAKES_MAX: usize = 64;
/// From this many on, a peer must first prove its address (RFC 9000 §8.1).
const HANDSHAKES_UNPROVEN_MAX: usize = 16;
/// A handshake, or the welcome after it, takes no longer.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);

/// The peer prefers another process with our name: time to learn from the control plane which of us
/// is the older one, and has to go.
const REPLACED_PAUSE: Duration = Duration::from_secs(4);

/// The application error codes of a close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Close {
    Shutdown = 0,
    Identity = 1,
    Direction = 2,
    Removed = 3,
    Replaced = 4,
    Fenced = 5,
}

impl Close {
    pub(super) const fn code(self) -> VarInt {
        VarInt::from_u32(self as u32)
    }
}

/// The other end goes on without this connection: it has a newer one of the path, or the view names
/// the path no more.
pub(super) fn is_of_one_path(code: VarInt) -> bool {
    [Close::Replaced, Close::Removed].iter().any(|close| code == close.code())
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("cannot be dialed: {0}")]
    Dial(#[from] quinn::ConnectError),
    #[error("disconnected: {0}")]
    Connection(#[from] quinn::ConnectionError),
    #[error("did not send its handshake: {0}")]
    Welcome(#[from] quinn::ReadExactError),
    #[error("did not accept our handshake: {0}")]
    Write(#[from] quinn::WriteError),
    #[error("uses protocol version {0}, but this POP uses {VERSION}")]
    Version(u8),
    #[error("address does not resolve: {0}")]
    Address(#[from] std::io::Error),
    #[error("has no address of the family (IPv4, IPv6) of this [overlay] listen")]
    NoAddress,
    #[error("did not answer within 4 s")]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("presented a certificate that {0}")]
    Identity(#[from] IdentityError),
    #[error("is {0}, not a POP that is allowed on this link")]
    Stranger(String),
    #[error("presented a revoked certificate of {0}")]
    Revoked(String),
    #[error("connected to us, but the POP with the lower id must connect")]
    Direction,
    #[error("has upstream {0}: a POP has 16 at most")]
    Upstream(u8),
}

/// A path to a peer pairs an upstream of ours with one of its.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Upstreams {
    pub(super) ours: u8,
    pub(super) theirs: u8,
}

struct EstablishedLink {
    peer: PopId,
    path: PathId,
    instance: Instance,
    keys: RelayKeys,
    connection: Connection,
}

/// Dials one address of a peer from one upstream, for as long as the view names it.
pub(super) async fn dial(
    context: Arc<Context>,
    peer: PopId,
    upstreams: Upstreams,
    mut address: watch::Receiver<String>,
) {
    let seed = u64::from_ne_bytes(context.credentials.random());
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5), seed);
    loop {
        let target = address.borrow_and_update().clone();
        match connect(&context, &peer, upstreams, &target).await {
            Ok(linked) => {
                let since = std::time::Instant::now();
                let path = linked.path;
                let connection = linked.connection.clone();
                tokio::select! {
                    () = serve(&context, linked) => {
                        // A child is welcomed before its id is checked, and may be refused after that.
                        if !context.is_child() || since.elapsed() > HANDSHAKE_TIMEOUT {
                            backoff.reset();
                        }
                        if is_replaced(&connection) {
                            tracing::error!(%peer, "another process is using this POP's name");
                            tokio::time::sleep(REPLACED_PAUSE).await;
                        }
                    }
                    () = wait_until_removed(&mut address) => {
                        connection.close(Close::Removed.code(), b"removed");
                        down(&context, &peer, path, &connection).await;
                        return;
                    }
                }
            }
            Err(LinkError::Dial(quinn::ConnectError::EndpointStopping)) => return,
            Err(error) => tracing::info!(%peer, address = target, "peer {error}"),
        }
        // A new address is tried at once.
        tokio::select! {
            () = tokio::time::sleep(backoff.delay()) => {}
            changed = address.changed() => {
                if changed.is_err() {
                    return;
                }
                backoff.reset();
            }
        }
    }
}

/// The peer has a newer connection of this POP: not ours, for we have one at a time.
fn is_replaced(connection: &Connection) -> bool {
    use quinn::ConnectionError::ApplicationClosed;
    matches!(
        connection.close_reason(),
        Some(ApplicationClosed(close)) if close.error_code == Close::Replaced.code()
    )
}

/// Returns when the view no longer names the peer.
async fn wait_until_removed(address: &mut watch::Receiver<String>) {
    // A changed address matters only for the next dial: calls stay on this connection.
    while address.changed().await.is_ok() {}
}

/// Tries the addresses of `target` that our upstream's family can reach, one after the other.
async fn connect(
    context: &Context,
    peer: &PopId,
    upstreams: Upstreams,
    target: &str,
) -> Result<EstablishedLink, LinkError> {
    let endpoint =
        context.endpoints.get(usize::from(upstreams.ours)).ok_or(LinkError::NoAddress)?;
    let is_ipv4 = endpoint.local_addr()?.is_ipv4();
    let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host(target).await?.collect();
    addresses.retain(|address| address.is_ipv4() == is_ipv4);
    let mut failure = LinkError::NoAddress;
    for address in addresses.into_iter().take(ADDRESSES_MAX) {
        match connect_to(context, peer, upstreams, endpoint, address).await {
            Ok(linked) => return Ok(linked),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect_to(
    context: &Context,
    peer: &PopId,
    upstreams: Upstreams,
    endpoint: &quinn::Endpoint,
    address: SocketAddr,
) -> Result<EstablishedLink, LinkError> {
    let name = pop_dns_name(certified_name(peer.as_str()));
    let client = context.client.borrow().clone();
    let connecting = context.runtime.handshake(|| endpoint.connect_with(client, address, &name))?;
    let connection = tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await??;
    let welcome = async {
        let shown = identify(context, &connection)?;
        if shown.as_str() != certified_name(peer.as_str()) {
            return Err(LinkError::Stranger(format!("pop/{shown}")));
        }
        let Upstreams { ours, theirs } = upstreams;
        let path = PathId::direct(ours, theirs).ok_or(LinkError::Upstream(ours.max(theirs)))?;
        let share = RelayKeys::share(&context.relay_secret, peer);
        let mut hello = connection.open_uni().await?;
        let version = if context.is_child() { CHILD_VERSION } else { VERSION };
        hello
            .write_all(&[&[version, ours, theirs], context.instance.as_slice(), &share].concat())
            .await?;
        // It was just opened: it cannot be finished already.
        let _ = hello.finish();
        let mut welcome = [0; WELCOME_BYTES];
        let keys = read_greeting(&connection, &mut welcome, share).await?;
        let [version, instance @ ..] = welcome;
        if version != VERSION {
            return Err(LinkError::Version(version));
        }
        let peer = peer.clone();
        let connection = connection.clone();
        Ok(EstablishedLink { peer, path, instance, keys, connection })
    };
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, welcome).await {
        Ok(Ok(linked)) => Ok(linked),
        Ok(Err(error)) => {
            context.drops.count(Reason::LinkRefused);
            connection.close(Close::Identity.code(), b"identity");
            Err(error)
        }
        Err(elapsed) => Err(elapsed.into()),
    }
}

/// Answers every POP that dials one of our upstreams.
pub(super) async fn answer(context: Arc<Context>, upstream: u8) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let Some(endpoint) = context.endpoints.get(usize::from(upstream)).cloned() else { return };
    while let Some(incoming) = endpoint.accept().await {
        let Ok(permit) = handshakes.clone().try_acquire_owned() else {
            context.drops.count(Reason::LinkRefused);
            incoming.refuse();
            continue;
        };
        let busy = HANDSHAKES_MAX - handshakes.available_permits() > HANDSHAKES_UNPROVEN_MAX;
        if busy && !incoming.remote_address_validated() {
            // This fails only if it was validated.
            let _ = incoming.retry();
            continue;
        }
        let context = context.clone();
        tokio::spawn(async move {
            let remote = incoming.remote_address();
            let accepted =
                tokio::time::timeout(HANDSHAKE_TIMEOUT, accept(&context, incoming)).await;
            drop(permit);
            match accepted.map_err(LinkError::from).flatten() {
                Ok(linked) => serve(&context, linked).await,
                Err(error) => {
                    context.drops.count(Reason::LinkRefused);
                    tracing::info!(%remote, "inbound peer {error}");
                }
            }
        });
    }
}

async fn accept(context: &Context, incoming: Incoming) -> Result<EstablishedLink, LinkError> {
    let connection = context.runtime.handshake(|| incoming.accept())?.await?;
    let peer = match identify(context, &connection) {
        Ok(peer) => peer,
        Err(error) => {
            connection.close(Close::Identity.code(), b"identity");
            return Err(error);
        }
    };
    if peer >= context.own {
        connection.close(Close::Direction.code(), b"the lower id dials");
        return Err(LinkError::Direction);
    }
    let share = RelayKeys::share(&context.relay_secret, &peer);
    let mut welcome = connection.open_uni().await?;
    welcome.write_all(&[&[VERSION], context.instance.as_slice(), &share].concat()).await?;
    // It was just opened: it cannot be finished already.
    let _ = welcome.finish();
    let mut hello = [0; HELLO_BYTES];
    let keys = read_greeting(&connection, &mut hello, share).await?;
    let [version, theirs, ours, instance @ ..] = hello;
    let peer = match version {
        VERSION => peer,
        CHILD_VERSION => {
            let child = PopId::new(&format!("{peer}{CHILD_SUFFIX}")).ok();
            child.filter(|child| *child < context.own).ok_or(LinkError::Direction)?
        }
        _ => return Err(LinkError::Version(version)),
    };
    let path = PathId::direct(theirs, ours).ok_or(LinkError::Upstream(theirs.max(ours)))?;
    Ok(EstablishedLink { peer, path, instance, keys, connection })
}

/// Reads the peer's greeting, and the key share behind it.
async fn read_greeting(
    connection: &Connection,
    greeting: &mut [u8],
    ours: KeyShare,
) -> Result<RelayKeys, LinkError> {
    let mut stream = connection.accept_uni().await?;
    stream.read_exact(greeting).await?;
    let mut theirs = KeyShare::default();
    stream.read_exact(&mut theirs).await?;
    Ok(RelayKeys::new(ours, theirs))
}

/// Returns the POP of our mesh that the certificate names. TLS has verified the chain.
fn identify(context: &Context, connection: &Connection) -> Result<PopId, LinkError> {
    let shown = connection.peer_identity().ok_or(IdentityError::Missing)?;
    let chain =
        shown.downcast::<Vec<CertificateDer<'static>>>().map_err(|_| IdentityError::Certificate)?;
    let identity = identity_of(chain.first().ok_or(IdentityError::Missing)?)?;
    if holder(connection).is_none_or(|holder| context.credentials.revocations().cover(&holder)) {
        return Err(LinkError::Revoked(identity.principal()));
    }
    if identity.mesh != context.credentials.identity().mesh || identity.kind != Kind::Pop {
        return Err(LinkError::Stranger(identity.to_uri()));
    }
    PopId::new(&identity.name).map_err(|_| LinkError::Stranger(identity.to_uri()))
}

fn holder(connection: &Connection) -> Option<Holder> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Holder::of(chain.first()?)
}

/// Runs as a task of its own, so that the check costs nothing per datagram.
async fn close_when_revoked(context: Arc<Context>, connection: Connection) {
    let Some(holder) = holder(&connection) else { return };
    let peer = holder.identity.principal();
    tokio::select! {
        () = context.credentials.revocations().clone().wait_for(holder) => {
            tracing::warn!(peer, "its certificate was revoked: the link is closed");
            connection.close(Close::Identity.code(), b"revoked");
        }
        _ = connection.closed() => {}
    }
}

/// Reports the path up, serves datagrams and call streams until the connection breaks, and reports it down.
async fn serve(context: &Arc<Context>, linked: EstablishedLink) {
    let EstablishedLink { peer, path, instance, keys, connection } = linked;
    let remote = connection.remote_address();
    tracing::info!(%peer, path = %Hop::direct(path), address = %remote, "path up");
    // Old connections are closed before the new one is announced, so all open ones belong to the newest process.
    context.registry.up(&peer, path, &connection, instance, keys).iter().for_each(super::replace);
    let up = Event::Up { peer: peer.clone(), path, connection: connection.clone(), instance };
    let known = Input::Changed(peer.clone());
    if context.events.send(up).await.is_err() || context.path_task.send(known).await.is_err() {
        return;
    }
    tokio::spawn(close_when_revoked(context.clone(), connection.clone()));
    // This ends after the connection, once it has taken the streams that had arrived.
    tokio::spawn(accept_streams(context.clone(), peer.clone(), connection.clone()));
    let datagrams = read_datagrams(context.clone(), peer.clone(), connection.clone());
    context.runtime.spawn_shared(Duration::ZERO, Box::pin(datagrams));
    let broken = connection.closed().await;
    tracing::info!(%peer, path = %Hop::direct(path), %broken, "path down");
    down(context, &peer, path, &connection).await;
}

async fn read_datagrams(context: Arc<Context>, peer: PopId, connection: Connection) {
    while let Ok(datagram) = connection.read_datagram().await {
        context.sort(&peer, datagram);
    }
}

impl Context {
    fn is_child(&self) -> bool {
        self.own.as_str().ends_with(CHILD_SUFFIX)
    }

    /// Probes for us go to the path task, all else to the media thread.
    fn sort(&self, peer: &PopId, datagram: Bytes) {
        match Datagram::decode(&datagram).map(|datagram| datagram.header) {
            Ok(header)
                if header.probe && header.relayed.is_none_or(|ends| ends.to == self.own_tag) =>
            {
                if self.path_task.try_send(Input::Probe(peer.clone(), datagram)).is_err() {
                    self.drops.count(Reason::ProbeQueueFull);
                }
            }
            // What is malformed is counted there.
            Ok(_) | Err(_) => self.media.datagram(peer, datagram),
        }
    }
}

async fn down(context: &Context, peer: &PopId, path: PathId, connection: &Connection) {
    context.registry.down(peer, path, connection);
    // Nobody listens any more: the process is ending.
    let _ = context.path_task.send(Input::Changed(peer.clone())).await;
    let connection = connection.stable_id();
    let event = Event::Down { peer: peer.clone(), path, connection };
    let _ = context.events.send(event).await;
}

async fn accept_streams(context: Arc<Context>, peer: PopId, connection: Connection) {
    let mut acceptor = context.stream_limits.acceptor(&peer, connection);
    while let Some((pair, open)) = acceptor.accept().await {
        let number = context.accepted.fetch_add(1, Ordering::Relaxed);
        let stream = CallStream { peer: peer.clone(), number, initiator: Initiator::Remote };
        tokio::spawn(stream::accept(context.clone(), stream, pair, open));
    }
}
