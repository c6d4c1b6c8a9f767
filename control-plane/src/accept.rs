//! Accepts connections: TCP, then mutual TLS 1.3, then the caller's identity.
//!
//! Handshakes are bounded in time and number and never hold up the next one. The caller is read from its
//! certificate once per connection; `api` does the authorization. A connection ends when its certificate is
//! revoked.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use mesh_host::shares::{Share, ShareKey, Shares, prefix};
use mesh_identity::cut::ClosableStream;
use mesh_identity::revocation::{Holder, Revocations};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use crate::telemetry::{self, ConnectionRefused};
use crate::tls;

/// Each POP, peer and operator has one or two open connections.
const CONNECTIONS_MAX: usize = 2_048;
/// One network may be the one that most of a mesh stands in.
const CONNECTIONS_PER_PREFIX: usize = 1_536;
/// A program may run many times under one identity.
const CONNECTIONS_PER_IDENTITY: usize = 256;
/// Limit per network prefix on callers without a valid certificate.
const UNAUTHENTICATED_PER_PREFIX: usize = 32;
/// A join takes no longer.
const UNAUTHENTICATED_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a revoked caller stays connected, so that it can learn why its requests are refused.
const REVOKED_TIMEOUT: Duration = Duration::from_secs(2);
/// One network may have this many handshakes at once.
const HANDSHAKES_PER_PREFIX: usize = 128;
/// Callers that never finish a handshake must not use up the slots of those that did.
const HANDSHAKES_MAX: usize = 512;
/// One address may have this many handshakes at once.
const HANDSHAKES_PER_IP: usize = 32;
/// A handshake takes two round trips; longer than this is no client of ours.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// The caller's identity, or why it is not a member of this mesh.
pub type Caller = Result<Holder, Arc<str>>;

pub struct Connection {
    stream: ClosableStream<TlsStream<TcpStream>>,
    caller: Caller,
    _open: Open,
}

struct Open(#[expect(dead_code, reason = "held until the connection closes")] Share);

impl Drop for Open {
    fn drop(&mut self) {
        telemetry::connections(-1.0);
    }
}

#[derive(Debug, Clone)]
pub enum ClientAuth {
    /// Callers need a certificate, and those of this mesh have a name afterwards.
    Mesh(Arc<str>, Revocations),
    /// TLS asks for no certificate, so everybody is let in.
    Anonymous,
}

/// Open connections keep the TLS settings that they began with.
pub type Tls = watch::Receiver<Arc<ServerConfig>>;

/// Accepts until the receiver is gone.
pub async fn run(
    listener: TcpListener,
    tls: Tls,
    client_auth: ClientAuth,
    connections: mpsc::Sender<io::Result<Connection>>,
) {
    let slots = Slots::default();
    let handshakes = Shares::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = connections.closed() => return,
        };
        let Ok((stream, address)) = accepted else {
            // The process is most likely out of file descriptors, so it waits for some to close.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let Some(begun) = begin_handshake(&handshakes, address.ip()) else {
            telemetry::connection_refused(ConnectionRefused::Limit);
            continue;
        };
        let tls = TlsAcceptor::from(tls.borrow().clone());
        let client_auth = client_auth.clone();
        let connections = connections.clone();
        let slots = slots.clone();
        tokio::spawn(async move {
            let connection = handshake(stream, &tls, &client_auth, &slots).await;
            drop(begun);
            if let Some(connection) = connection {
                // This only fails when the server is gone.
                let _ = connections.send(Ok(connection)).await;
            }
        });
    }
}

fn begin_handshake(handshakes: &Shares, address: IpAddr) -> Option<Share> {
    handshakes.take(&[
        (ShareKey::All, HANDSHAKES_MAX),
        (ShareKey::Prefix(prefix(address)), HANDSHAKES_PER_PREFIX),
        (ShareKey::Address(address), HANDSHAKES_PER_IP),
    ])
}

/// Unauthenticated and revoked callers are counted separately and never use a member's slot.
#[derive(Default, Clone)]
struct Slots {
    members: Shares,
    unauthenticated: Shares,
}

impl Slots {
    fn take(&self, address: IpAddr, principal: Option<String>) -> Option<Share> {
        let all = (ShareKey::All, CONNECTIONS_MAX);
        let network = ShareKey::Prefix(prefix(address));
        let Some(principal) = principal else {
            return self.unauthenticated.take(&[all, (network, UNAUTHENTICATED_PER_PREFIX)]);
        };
        let own = (ShareKey::Principal(principal), CONNECTIONS_PER_IDENTITY);
        self.members.take(&[all, (network, CONNECTIONS_PER_PREFIX), own])
    }
}

async fn handshake(
    stream: TcpStream,
    tls: &TlsAcceptor,
    client_auth: &ClientAuth,
    slots: &Slots,
) -> Option<Connection> {
    let address = stream.peer_addr().ok()?;
    let _ = stream.set_nodelay(true); // Only latency is lost.
    let stream = match tokio::time::timeout(HANDSHAKE, tls.accept(stream)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            tracing::debug!(?address, %error, "TLS handshake failed");
            telemetry::connection_refused(ConnectionRefused::Tls);
            return None;
        }
        Err(_) => {
            telemetry::connection_refused(ConnectionRefused::HandshakeTimeout);
            return None;
        }
    };
    let caller = match client_auth {
        ClientAuth::Anonymous => Err("was not requested on this port".into()),
        ClientAuth::Mesh(mesh, _) => {
            let caller = caller_of(&stream, mesh);
            if let Err(why) = &caller {
                tracing::warn!(?address, "client connection refused: its certificate {why}");
            }
            caller
        }
    };
    let (stream, principal) = match (&caller, client_auth) {
        (Ok(holder), ClientAuth::Mesh(_, revocations)) => {
            let revoked = revocations.clone().wait_for(holder.clone());
            let end = async {
                revoked.await;
                telemetry::connection_refused(ConnectionRefused::Revoked);
                tokio::time::sleep(REVOKED_TIMEOUT).await;
            };
            let counts = !revocations.cover(holder);
            (ClosableStream::new(stream, end), counts.then(|| holder.identity.principal()))
        }
        _ => (ClosableStream::new(stream, tokio::time::sleep(UNAUTHENTICATED_TIMEOUT)), None),
    };
    let Some(slot) = slots.take(address.ip(), principal) else {
        telemetry::connection_refused(ConnectionRefused::Limit);
        return None;
    };
    telemetry::connections(1.0);
    Some(Connection { stream, caller, _open: Open(slot) })
}

fn caller_of(stream: &TlsStream<TcpStream>, mesh: &str) -> Caller {
    let (_, session) = stream.get_ref();
    let leaf = session.peer_certificates().and_then(|chain| chain.first());
    let identity = leaf.map_or(Err(tls::NoIdentity::Unreadable), tls::identity_of);
    let identity = identity.map_err(|error| Arc::<str>::from(error.to_string()))?;
    if identity.mesh != mesh {
        let why =
            format!("belongs to mesh \"{}\", but this node is in mesh \"{mesh}\"", identity.mesh);
        return Err(why.into());
    }
    leaf.and_then(|leaf| Holder::of(leaf)).ok_or_else(|| "names nobody".into())
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(take: impl FnMut() -> Option<Share>, held: &mut Vec<Share>) -> usize {
        let before = held.len();
        held.extend(std::iter::from_fn(take));
        held.len() - before
    }

    #[test]
    fn one_address_or_network_cannot_take_all_handshakes() {
        let handshakes = Shares::default();
        let mut held = Vec::new();
        let mut from = |network, subnet| {
            let address = IpAddr::from([0x2001, 0xdb8, network, subnet, 0, 0, 0, 1]);
            fill(|| begin_handshake(&handshakes, address), &mut held)
        };
        assert_eq!(from(0, 0), HANDSHAKES_PER_IP);
        assert_eq!((0..99).map(|subnet| from(1, subnet)).sum::<usize>(), HANDSHAKES_PER_PREFIX);
        (2..99).for_each(|network| _ = from(network, 0));
        assert_eq!(held.len(), HANDSHAKES_MAX);
    }

    #[test]
    fn one_identity_or_network_cannot_take_all_connections() {
        let slots = Slots::default();
        let mut held = Vec::new();
        let take =
            |network, host: u8| slots.take([127, 0, network, host].into(), Some(host.to_string()));
        assert_eq!(fill(|| take(0, 1), &mut held), CONNECTIONS_PER_IDENTITY);
        assert!(take(1, 1).is_none(), "from wherever it comes");
        (2..99).for_each(|host| _ = fill(|| take(0, host), &mut held));
        assert_eq!(held.len(), CONNECTIONS_PER_PREFIX);
        assert_eq!(
            fill(|| slots.take([127, 0, 1, 1].into(), None), &mut held),
            UNAUTHENTICATED_PER_PREFIX
        );
        assert!(take(1, 99).is_some());
        held.clear();
        assert_eq!(fill(|| take(0, 1), &mut held), CONNECTIONS_PER_IDENTITY);
    }
}
