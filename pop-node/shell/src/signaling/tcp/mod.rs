//! SIP over TCP, TLS and WebSocket: listeners, and the table of connections (RFC 3261 §18.2.1).
//!
//! There are bounds on connections in all, bytes of a message (by the framing), messages waiting to be sent
//! per connection, and how long a silent or unread connection, or a handshake, lives. A TLS connection that a
//! peer opened carries its own dialogs only: nothing proves whom it leads to. A phone's connection
//! can be evicted until it has logged in.

mod connection;
mod forwarded;
#[cfg(test)]
mod tests;
mod websocket;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mesh_host::http::{PendingLogin, PendingLogins};
use pop_sip::sip::{Flow, Transport, TrunkTag};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;

use self::connection::{ConnectionTask, Origin};
use super::SipEvent;
use crate::drops::{Drops, Reason};
use crate::sip_tls::Handshake;

/// The most that may be queued for a peer to read. The loop can answer its whole queue before the
/// connection's task runs again, and the re-INVITEs of a takeover come by hundreds a second while
/// we still connect.
const OUTBOX_MAX: usize = 4_096;
const OUTBOX_BYTES_MAX: usize = 2 << 20;
/// Of all connections one address may hold this part: a scanner cannot shut carriers out.
const SHARE_OF_ONE_SOURCE: usize = 4;
/// One address may have this many unfinished TLS handshakes.
const HANDSHAKES_MAX: usize = 64;
/// A page logs in with its first request. Without this bound, many sockets would multiply the rate of one.
const MESSAGES_BEFORE_LOGIN_MAX: u32 = 20;
/// Behind the proxy, the shares are of this number, so that the proxy's own limit on sockets is not used up first.
const PENDING_BEHIND_PROXY_MAX: usize = 4_096;

pub struct Tcp {
    connections: BTreeMap<u64, Connection>,
    /// The newest connection to a peer, by its [`reuse_key`].
    by_remote: BTreeMap<Flow, u64>,
    by_host: BTreeSet<(IpAddr, u64)>,
    handshakes_max: usize,
    is_behind_proxy: bool,
    /// Only phones log in.
    logins: Option<PendingLogins>,
    next: u64,
    max: usize,
    listeners: BTreeMap<SocketAddr, AbortHandle>,
    events: mpsc::Sender<SipEvent>,
    drops: Drops,
}

struct Connection {
    flow: Flow,
    outbox: mpsc::Sender<QueuedMessage>,
    /// A permit for each byte that the outbox may still take.
    room: Arc<Semaphore>,
    handshake: Option<Handshake>,
    is_shaking_hands: bool,
    login: Option<PendingLogin>,
    messages_before_login: u32,
}

struct QueuedMessage {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

/// Trunks share a plain connection, but each has a TLS connection that was checked for it.
fn reuse_key(flow: Flow) -> Flow {
    let trunk = if flow.transport == Transport::Tls { flow.trunk } else { TrunkTag::NONE };
    Flow { connection: 0, trunk, ..flow }
}

impl Tcp {
    /// Starts to accept at all listeners; at most `max` connections at once.
    pub fn start(
        listeners: Vec<(Transport, std::net::TcpListener)>,
        max: usize,
        events: mpsc::Sender<SipEvent>,
        drops: Drops,
    ) -> io::Result<Self> {
        let connections = BTreeMap::new();
        let by_remote = BTreeMap::new();
        let waiting = BTreeMap::new();
        let mut tcp = Self {
            connections,
            by_remote,
            by_host: BTreeSet::new(),
            handshakes_max: HANDSHAKES_MAX,
            is_behind_proxy: false,
            logins: None,
            next: 1,
            max,
            listeners: waiting,
            events,
            drops,
        };
        listeners
            .into_iter()
            .try_for_each(|(transport, listener)| tcp.listen(transport, listener))?;
        Ok(tcp)
    }

    /// Their connections are numbered apart from those of carriers. When a POP is lost, all phones of an
    /// office shake hands at once, from one address.
    pub(super) fn for_phones(self, is_behind_proxy: bool) -> Self {
        let shared =
            if is_behind_proxy { self.max.min(PENDING_BEHIND_PROXY_MAX) } else { self.max };
        let logins = Some(PendingLogins::new(shared));
        Self { next: 1 << 40, handshakes_max: 16 * HANDSHAKES_MAX, is_behind_proxy, logins, ..self }
    }

    /// Another POP may name a connection of the process before this one, so the number alone proves nothing.
    pub(super) fn has(&self, flow: &Flow) -> bool {
        self.connections.get(&flow.connection).is_some_and(|held| held.flow.is_hit_by(flow))
    }

    /// Accepts at one more.
    pub(super) fn listen(
        &mut self,
        transport: Transport,
        listener: std::net::TcpListener,
    ) -> io::Result<()> {
        let listener = TcpListener::from_std(listener)?;
        let local = listener.local_addr()?;
        let events = self.events.clone();
        let acceptor = if self.is_behind_proxy && transport == Transport::Ws {
            tokio::spawn(accept_forwarded(listener, local, events, self.drops.clone()))
        } else {
            tokio::spawn(accept(listener, transport, local, events))
        };
        self.listeners.insert(local, acceptor.abort_handle());
        Ok(())
    }

    /// Stops accepting at one listener; its connections go on.
    pub(super) fn close(&mut self, local: SocketAddr) {
        if let Some(acceptor) = self.listeners.remove(&local) {
            acceptor.abort();
        }
    }

    /// Stops accepting, and ends each connection after what is queued for it.
    pub(super) fn close_all(&mut self) {
        std::mem::take(&mut self.listeners).into_values().for_each(|acceptor| acceptor.abort());
        for flow in Vec::from_iter(self.connections.values().map(|held| held.flow)) {
            self.forget(flow);
        }
    }

    pub(super) fn connections(&self) -> usize {
        self.connections.len()
    }

    /// Takes a connection a peer opened, if there is room, and returns its flow.
    pub(super) fn accept(
        &mut self,
        flow: Flow,
        socket: TcpStream,
        handshake: Option<Handshake>,
    ) -> Option<Flow> {
        let host = flow.remote.ip();
        if !self.make_room(host, self.max.div_ceil(SHARE_OF_ONE_SOURCE), |_| true) {
            self.drops.count(Reason::TcpConnectionRefused);
            return None;
        }
        if handshake.is_some()
            && !self.make_room(host, self.handshakes_max, |held| held.is_shaking_hands)
        {
            self.drops.count(Reason::TlsHandshakesPending);
            return None;
        }
        let (task, flow) = self.enter(flow, handshake)?;
        let Some(logins) = &self.logins else {
            tokio::spawn(task.run(flow, Origin::Accepted(socket)));
            return Some(flow);
        };
        let Some(login) = logins.admit(host) else {
            self.drops.count(Reason::TcpConnectionRefused);
            self.forget(flow);
            return None;
        };
        tokio::spawn(task.run_until(login.evicted(), flow, socket));
        self.connections.get_mut(&flow.connection)?.login = Some(login);
        Some(flow)
    }

    /// Returns whether a host may have another connection of a kind. At its limit, the oldest of that kind that
    /// has not logged in is evicted: one client must not keep out the others behind its NAT.
    fn make_room(
        &mut self,
        host: IpAddr,
        most: usize,
        is_of_kind: fn(&Connection) -> bool,
    ) -> bool {
        let numbers = self.by_host.range((host, 0)..=(host, u64::MAX));
        let held = numbers.filter_map(|(_, number)| self.connections.get(number));
        let mut held = held.filter(|held| is_of_kind(held));
        if held.clone().count() < most {
            return true;
        }
        let oldest = held.find(|held| held.login.is_some()).map(|held| held.flow);
        let Some(flow) = oldest else { return false };
        self.take_login(flow.connection).into_iter().for_each(PendingLogin::evict);
        self.forget(flow);
        true
    }

    fn take_login(&mut self, number: u64) -> Option<PendingLogin> {
        self.connections.get_mut(&number)?.login.take()
    }

    /// A request on the connection was authenticated.
    pub(super) fn mark_logged_in(&mut self, number: u64) {
        self.take_login(number).into_iter().for_each(PendingLogin::complete);
    }

    /// Returns whether a message is handled. A WebSocket that has sent too many without logging in is closed.
    pub(super) fn admit_message(&mut self, flow: Flow) -> bool {
        if !flow.transport.is_websocket() {
            return true;
        }
        let Some(connection) = self.connections.get_mut(&flow.connection) else { return false };
        if connection.login.is_none() {
            return true;
        }
        connection.messages_before_login += 1;
        let has_room = connection.messages_before_login <= MESSAGES_BEFORE_LOGIN_MAX;
        if !has_room {
            self.drops.count(Reason::WebSocketTooFast);
            self.forget(flow);
        }
        has_room
    }

    pub(super) fn awaits_login(&self, flow: &Flow) -> bool {
        self.connections.get(&flow.connection).is_some_and(|held| held.login.is_some())
    }

    /// The handshake of a connection is complete.
    pub(super) fn mark_secured(&mut self, flow: Flow) {
        if let Some(connection) = self.connections.get_mut(&flow.connection) {
            connection.is_shaking_hands = false;
        }
    }

    /// Returns the number of a connection to the flow's peer, and opens one if there is none.
    pub(super) fn connect(
        &mut self,
        flow: Flow,
        handshake: Option<Handshake>,
        source_port: impl FnOnce() -> u16,
    ) -> Option<u64> {
        self.find(flow, handshake.as_ref()).or_else(|| {
            let (task, flow) = self.enter(reuse_key(flow), handshake)?;
            tokio::spawn(task.run(flow, Origin::Outbound { source_port: source_port() }));
            Some(flow.connection)
        })
    }

    /// Sends on the connection named, or else on a plain one to the same peer, which is opened if need be.
    /// False means that the message cannot go.
    pub(super) fn send(&mut self, flow: Flow, bytes: Bytes) -> bool {
        let number = match flow.connection {
            0 => self.connect(flow, None, || 0),
            number => Some(number),
        };
        let Some(number) = number else { return false };
        let Some(connection) = self.connections.get(&number) else { return false };
        if let Ok(length) = u32::try_from(bytes.len())
            && let Ok(room) = connection.room.clone().try_acquire_many_owned(length)
            && connection.outbox.try_send(QueuedMessage { bytes, _room: room }).is_ok()
        {
            return true;
        }
        if connection.is_shaking_hands && connection.outbox.is_closed() {
            // The handshake has failed already. Why, and then the end, are on their way to the loop.
            return true;
        }
        // It does not read: the connection is given up.
        self.drops.count(Reason::TcpOutboxFull);
        let flow = connection.flow;
        self.forget(flow);
        false
    }

    /// Returns the flow of a connection, without its trunk if that uses a newer one by now: what becomes of
    /// the old one then says nothing about the trunk.
    pub(super) fn attribute(&self, flow: Flow) -> Flow {
        let is_newest = self.by_remote.get(&reuse_key(flow)) == Some(&flow.connection);
        if is_newest { flow } else { Flow { trunk: TrunkTag::NONE, ..flow } }
    }

    pub(super) fn forget(&mut self, flow: Flow) {
        self.connections.remove(&flow.connection);
        self.by_host.remove(&(flow.remote.ip(), flow.connection));
        let key = reuse_key(flow);
        if self.by_remote.get(&key) == Some(&flow.connection) {
            self.by_remote.remove(&key);
        }
    }

    fn find(&self, flow: Flow, wanted: Option<&Handshake>) -> Option<u64> {
        let number = *self.by_remote.get(&reuse_key(flow))?;
        let made_by = self.connections.get(&number)?.handshake.as_ref();
        made_by
            .is_none_or(|made_by| wanted.is_some_and(|wanted| made_by.satisfies(wanted)))
            .then_some(number)
    }

    fn enter(
        &mut self,
        flow: Flow,
        handshake: Option<Handshake>,
    ) -> Option<(ConnectionTask, Flow)> {
        let is_shaking_hands = handshake.is_some();
        if flow.transport.is_encrypted() && !is_shaking_hands {
            self.drops.count(Reason::TlsHandshakeFailed);
            return None;
        }
        // An evicted connection stays in the table until its task has reported its end.
        if self.connections.len() >= self.max
            && !self.logins.as_ref().is_some_and(PendingLogins::evict)
        {
            self.drops.count(Reason::TcpConnectionRefused);
            return None;
        }
        let flow = Flow { connection: self.next, ..flow };
        self.next += 1;
        let (outbox, messages) = mpsc::channel(OUTBOX_MAX);
        let room = Arc::new(Semaphore::new(OUTBOX_BYTES_MAX));
        let connection = Connection {
            flow,
            outbox,
            room,
            handshake: handshake.clone(),
            is_shaking_hands,
            login: None,
            messages_before_login: 0,
        };
        self.connections.insert(flow.connection, connection);
        self.by_host.insert((flow.remote.ip(), flow.connection));
        self.by_remote.insert(reuse_key(flow), flow.connection);
        Some((
            ConnectionTask {
                events: self.events.clone(),
                drops: self.drops.clone(),
                messages,
                handshake,
            },
            flow,
        ))
    }
}

async fn accept(
    listener: TcpListener,
    transport: Transport,
    local: SocketAddr,
    events: mpsc::Sender<SipEvent>,
) {
    loop {
        let (socket, remote) = next_connection(&listener, local).await;
        let event = SipEvent::Accepted { flow: Flow::new(transport, local, remote), socket };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

async fn accept_forwarded(
    listener: TcpListener,
    local: SocketAddr,
    events: mpsc::Sender<SipEvent>,
    drops: Drops,
) {
    let pending = Arc::new(Semaphore::new(forwarded::PENDING_MAX));
    while let Ok(permit) = pending.clone().acquire_owned().await {
        let (socket, peer) = next_connection(&listener, local).await;
        let events = events.clone();
        let drops = drops.clone();
        tokio::spawn(async move {
            let Some(remote) = forwarded::client(&socket, peer).await else {
                return drops.count(Reason::WebSocketRefused);
            };
            let flow = Flow::new(Transport::Ws, local, remote);
            // Nobody listens any more: the process is ending.
            let _ = events.send(SipEvent::Accepted { flow, socket }).await;
            drop(permit);
        });
    }
}

async fn next_connection(listener: &TcpListener, local: SocketAddr) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                // The process is most likely out of files: the next try must not spin.
                tracing::warn!(%local, %error, "cannot accept SIP over TCP");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}
