//! SIP over TCP and TLS (RFC 3261 §18.2.1): listeners, connections of peers, connections to peers.
//!
//! There are bounds on connections in all, bytes of a message (by the framing), messages waiting to be sent
//! per connection, and how long a silent or unread connection, or a handshake, lives. A TLS connection that a
//! peer opened carries its own dialogs only: nothing proves whom it leads to.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pop_sip::sip::framing::{FramingError, Stream};
use pop_sip::sip::{Flow, Transport, TrunkTag};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::SipEvent;
use crate::drops::{Drops, Reason};
use crate::sip_tls::{Handshake, Progress, explain};

/// The most that may be queued for a peer to read. The loop can answer its whole queue before the
/// connection's task runs again, and the re-INVITEs of a takeover come by hundreds a second while
/// we still connect.
const OUTBOX_MAX: usize = 4_096;
const OUTBOX_BYTES_MAX: usize = 2 << 20;
/// Of all connections one address may hold this part: a scanner cannot shut carriers out.
const SHARE_OF_ONE_SOURCE: usize = 4;
/// One address may have this many unfinished TLS handshakes.
const HANDSHAKES_MAX: usize = 64;
/// Keeps a NAT mapping open. A connection that acknowledges nothing for twice as long is closed, or
/// new calls would go into it for a quarter of an hour.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// Up to this many bytes are read at once.
const READ_BYTES: usize = 8 << 10;
/// There is this much time to connect, to shake hands, and to write what the peer should read:
/// Timer B is not much longer.
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// A peer that never sent a whole message is given this long.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Carriers keep connections for a long time, and may be silent for as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// After bytes that cannot be framed, the answer has this long to leave.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Tcp {
    connections: BTreeMap<u64, Connection>,
    /// The newest connection to a peer, by its [`reuse_key`].
    by_remote: BTreeMap<Flow, u64>,
    by_host: BTreeSet<(IpAddr, u64)>,
    handshakes_max: usize,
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
    pub(super) fn for_phones(self) -> Self {
        Self { next: 1 << 40, handshakes_max: 16 * HANDSHAKES_MAX, ..self }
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
        let acceptor = tokio::spawn(accept(listener, transport, local, self.events.clone()));
        self.listeners.insert(local, acceptor.abort_handle());
        Ok(())
    }

    /// Stops accepting at one listener; its connections go on.
    pub(super) fn close(&mut self, local: SocketAddr) {
        if let Some(acceptor) = self.listeners.remove(&local) {
            acceptor.abort();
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
        let numbers = self.by_host.range((flow.remote.ip(), 0)..=(flow.remote.ip(), u64::MAX));
        let from_there = numbers.clone().filter_map(|(_, number)| self.connections.get(number));
        if numbers.count() >= self.max.div_ceil(SHARE_OF_ONE_SOURCE) {
            self.drops.count(Reason::TcpConnectionRefused);
            return None;
        }
        if handshake.is_some()
            && from_there.filter(|held| held.is_shaking_hands).count() >= self.handshakes_max
        {
            self.drops.count(Reason::TlsHandshakesPending);
            return None;
        }
        let (task, flow) = self.enter(flow, handshake)?;
        tokio::spawn(task.run(flow, Some(socket)));
        Some(flow)
    }

    /// The handshake of a connection is complete.
    pub(super) fn mark_secured(&mut self, flow: Flow) {
        if let Some(connection) = self.connections.get_mut(&flow.connection) {
            connection.is_shaking_hands = false;
        }
    }

    /// Sends on the connection named, or on one to the same peer, or opens one. False means that the message
    /// cannot go.
    pub(super) fn send(&mut self, flow: Flow, bytes: Bytes, handshake: Option<Handshake>) -> bool {
        let number = match flow.connection {
            0 => self.find(flow, handshake.as_ref()).or_else(|| self.open(flow, handshake)),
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

    fn open(&mut self, flow: Flow, handshake: Option<Handshake>) -> Option<u64> {
        let (task, flow) = self.enter(reuse_key(flow), handshake)?;
        tokio::spawn(task.run(flow, None));
        Some(flow.connection)
    }

    fn enter(
        &mut self,
        flow: Flow,
        handshake: Option<Handshake>,
    ) -> Option<(ConnectionTask, Flow)> {
        let is_shaking_hands = handshake.is_some();
        if flow.transport == Transport::Tls && !is_shaking_hands {
            self.drops.count(Reason::TlsHandshakeFailed);
            return None;
        }
        if self.connections.len() >= self.max {
            self.drops.count(Reason::TcpConnectionRefused);
            return None;
        }
        let flow = Flow { connection: self.next, ..flow };
        self.next += 1;
        let (outbox, messages) = mpsc::channel(OUTBOX_MAX);
        let room = Arc::new(Semaphore::new(OUTBOX_BYTES_MAX));
        let connection =
            Connection { flow, outbox, room, handshake: handshake.clone(), is_shaking_hands };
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
        match listener.accept().await {
            Ok((socket, remote)) => {
                let event =
                    SipEvent::Accepted { flow: Flow::new(transport, local, remote), socket };
                if events.send(event).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                // The process is most likely out of files: the next try must not spin.
                tracing::warn!(%local, %error, "cannot accept SIP over TCP");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Connects from the address carriers know, at a port of the system's choice.
async fn connect(local: SocketAddr, remote: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(remote), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::new(local.ip(), 0).into())?;
    TcpSocket::from_std_stream(socket.into()).connect(remote).await
}

fn tune(socket: &TcpStream) -> io::Result<()> {
    // Messages are written whole: waiting for more would only delay them.
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    socket
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(IO_TIMEOUT))?;
    socket.set_tcp_user_timeout(Some(2 * KEEP_ALIVE))
}

/// A connection may be with or without TLS.
trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

async fn write(wire: &mut Box<dyn Wire>, bytes: &[u8]) -> io::Result<()> {
    timeout(IO_TIMEOUT, wire.write_all(bytes)).await??;
    timeout(IO_TIMEOUT, wire.flush()).await?
}

struct ConnectionTask {
    events: mpsc::Sender<SipEvent>,
    drops: Drops,
    messages: mpsc::Receiver<QueuedMessage>,
    handshake: Option<Handshake>,
}

enum End {
    /// It was closed by the peer, or given up by us.
    Closed,
    Broken(io::Error),
    /// It cannot be framed any further; an answer may still leave.
    Unframed,
}

impl ConnectionTask {
    /// Without a socket, it connects.
    async fn run(mut self, flow: Flow, accepted: Option<TcpStream>) {
        let idle = if accepted.is_some() { FIRST_MESSAGE_TIMEOUT } else { IDLE_TIMEOUT };
        if let Some(mut wire) = self.establish(flow, accepted).await {
            match self.exchange_messages(flow, &mut wire, idle).await {
                End::Unframed => drop(timeout(LINGER_TIMEOUT, self.write_rest(&mut wire)).await),
                End::Broken(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.report(flow, Progress::Failed(explain(&error))).await;
                }
                End::Broken(_) | End::Closed => {}
            }
            let _ = timeout(LINGER_TIMEOUT, wire.shutdown()).await;
        }
        // Nobody listens any more: the process is ending.
        let _ = self.events.send(SipEvent::Closed { flow }).await;
    }

    async fn establish(
        &mut self,
        flow: Flow,
        accepted: Option<TcpStream>,
    ) -> Option<Box<dyn Wire>> {
        let socket = match accepted {
            Some(socket) => socket,
            None => {
                self.report(flow, Progress::Connecting).await;
                timeout(IO_TIMEOUT, connect(flow.local, flow.remote)).await.ok()?.ok()?
            }
        };
        // The connection works without it.
        let _ = tune(&socket);
        let Some(handshake) = self.handshake.take() else { return Some(Box::new(socket)) };
        self.report(flow, Progress::Begun).await;
        // The future is boxed, or the task of each plain connection would be as large as a handshake.
        let done = timeout(IO_TIMEOUT, Box::pin(handshake.perform(socket))).await;
        match done
            .unwrap_or_else(|late| Err(late.into()))
            .map(|(stream, session)| (Box::new(stream), session))
        {
            Ok((stream, session)) => {
                self.report(flow, Progress::Done(session)).await;
                Some(stream)
            }
            Err(error) => {
                self.report(flow, Progress::Failed(explain(&error))).await;
                None
            }
        }
    }

    async fn report(&self, flow: Flow, progress: Progress) {
        if flow.transport == Transport::Tls {
            let _ = self.events.send(SipEvent::Tls { flow, progress }).await;
        }
    }

    async fn exchange_messages(
        &mut self,
        flow: Flow,
        wire: &mut Box<dyn Wire>,
        mut idle: Duration,
    ) -> End {
        let mut framing = Stream::new();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            tokio::select! {
                // One read brings many requests and one write takes one answer: by turns they would pile up.
                biased;
                message = self.messages.recv() => {
                    let Some(message) = message else { return End::Closed };
                    if write(wire, &message.bytes).await.is_err() {
                        // The peer may have said why before it closed.
                        if let Ok(Err(error)) = timeout(LINGER_TIMEOUT, wire.read(&mut buffer)).await {
                            return End::Broken(error);
                        }
                        return End::Closed;
                    }
                }
                received = timeout(idle, wire.read(&mut buffer)) => {
                    let length = match received {
                        Ok(Ok(length)) if length > 0 => length,
                        Ok(Ok(_)) => return End::Closed,
                        Ok(Err(error)) => return End::Broken(error),
                        Err(_) => {
                            self.drops.count(Reason::TcpIdle);
                            return End::Closed;
                        }
                    };
                    framing.push(buffer.get(..length).unwrap_or_default());
                    match self.take_messages(flow, &mut framing, wire).await {
                        Ok(true) => idle = IDLE_TIMEOUT,
                        Ok(false) => {}
                        Err(end) => return end,
                    }
                }
            }
        }
    }

    /// Hands every whole message to the loop; true if there was one.
    async fn take_messages(
        &self,
        flow: Flow,
        framing: &mut Stream,
        wire: &mut Box<dyn Wire>,
    ) -> Result<bool, End> {
        let mut some = false;
        while let Some(message) = framing.next() {
            let (bytes, unframed) = match message {
                Ok(bytes) => (bytes, false),
                Err(FramingError::ContentLength { head } | FramingError::TooLarge { head }) => {
                    (head, true)
                }
            };
            some = true;
            let event = SipEvent::Message { flow, bytes };
            self.events.send(event).await.map_err(|_| End::Closed)?;
            if unframed {
                return Err(End::Unframed);
            }
        }
        while framing.poll_pong() {
            // RFC 5626 §4.4.1 asks for this answer to a keep-alive.
            write(wire, b"\r\n").await.map_err(|_| End::Closed)?;
        }
        Ok(some)
    }

    async fn write_rest(&mut self, wire: &mut Box<dyn Wire>) -> io::Result<()> {
        while let Some(message) = self.messages.recv().await {
            write(wire, &message.bytes).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IO_TIMEOUT: Duration = Duration::from_secs(30);

    fn start(max: usize) -> (Tcp, SocketAddr, mpsc::Receiver<SipEvent>, Drops) {
        let listener = crate::sockets::tcp("127.0.45.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, events) = mpsc::channel(16);
        let drops = Drops::default();
        let tcp = Tcp::start(vec![(Transport::Tcp, listener)], max, sender, drops.clone()).unwrap();
        (tcp, address, events, drops)
    }

    async fn next(events: &mut mpsc::Receiver<SipEvent>) -> SipEvent {
        timeout(IO_TIMEOUT, events.recv()).await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn one_source_gets_its_share_and_all_together_the_maximum() {
        let (mut tcp, address, mut events, drops) = start(8);
        let mut peers = Vec::new();
        for (source, admitted) in [
            (1, true),
            (1, true),
            (1, false),
            (2, true),
            (3, true),
            (3, true),
            (4, true),
            (4, true),
        ] {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(SocketAddr::from(([127, 0, 46, source], 0))).unwrap();
            peers.push(socket.connect(address).await.unwrap());
            let before = tcp.connections();
            let SipEvent::Accepted { flow, socket } = next(&mut events).await else {
                panic!("not accepted");
            };
            tcp.accept(flow, socket, None);
            assert_eq!(tcp.connections() - before, usize::from(admitted), "{flow:?}");
        }
        assert_eq!(drops.get(Reason::TcpConnectionRefused), 1);
    }

    #[tokio::test]
    async fn a_connection_is_opened_on_demand_reused_and_reported_when_it_ends() {
        let (mut tcp, local, mut events, _drops) = start(4);
        let peer = TcpListener::bind("127.0.45.2:0").await.unwrap();
        let flow = Flow::tcp(local, peer.local_addr().unwrap());
        assert!(tcp.send(flow, Bytes::from_static(b"one "), None));
        assert!(tcp.send(flow, Bytes::from_static(b"two"), None));
        let (mut socket, source) = timeout(IO_TIMEOUT, peer.accept()).await.unwrap().unwrap();
        assert_eq!(source.ip(), local.ip(), "not from the address carriers know");
        let mut read = [0; 7];
        socket.read_exact(&mut read).await.unwrap();
        assert_eq!((&read, tcp.connections()), (b"one two", 1));
        drop(socket);
        let SipEvent::Closed { flow: closed } = next(&mut events).await else { panic!() };
        assert!(flow.is_hit_by(&closed));
        tcp.forget(closed);
        assert_eq!(tcp.connections(), 0);
        // Its number is not used again.
        assert!(!tcp.send(closed, Bytes::from_static(b"three"), None));
    }

    #[tokio::test]
    async fn a_burst_keeps_its_connection_and_what_waits_is_bounded_in_bytes() {
        let (mut tcp, local, _events, drops) = start(4);
        let peer = TcpListener::bind("127.0.45.2:0").await.unwrap();
        let flow = Flow::tcp(local, peer.local_addr().unwrap());
        let mut burst =
            |messages| (0..messages).all(|_| tcp.send(flow, Bytes::from_static(&[0; 1_000]), None));
        assert!(burst(2_000));
        let (mut socket, _) = timeout(IO_TIMEOUT, peer.accept()).await.unwrap().unwrap();
        timeout(IO_TIMEOUT, socket.read_exact(&mut vec![0; 2_000_000])).await.unwrap().unwrap();
        assert!(burst(2_000), "what was read makes room");
        assert!(!burst(100));
        assert_eq!(drops.get(Reason::TcpOutboxFull), 1);
    }

    #[tokio::test]
    async fn tls_is_never_plain_and_unfinished_handshakes_are_bounded() {
        let (mut tcp, local, mut events, drops) = start(1_024);
        assert!(!tcp.send(Flow::new(Transport::Tls, local, local), Bytes::from_static(b"x"), None));
        let certificates = crate::sip_tls::Certificates::load(&[]).unwrap();
        let handshake = Handshake::Server { certificates, requests_client_cert: false };
        let mut peers = Vec::new();
        let mut accepted = Vec::new();
        for _ in 0..=HANDSHAKES_MAX {
            peers.push(TcpStream::connect(local).await.unwrap());
            accepted.push(next(&mut events).await);
        }
        for event in accepted {
            let SipEvent::Accepted { flow, socket } = event else { panic!("{event:?}") };
            tcp.accept(Flow { transport: Transport::Tls, ..flow }, socket, Some(handshake.clone()));
        }
        assert_eq!(
            (tcp.connections(), drops.get(Reason::TlsHandshakesPending)),
            (HANDSHAKES_MAX, 1)
        );
    }

    #[tokio::test]
    async fn the_end_of_a_replaced_connection_does_not_hit_its_trunk() {
        let (mut tcp, local, _events, _drops) = start(4);
        let trunk = TrunkTag::of(&proto::id::TrunkId::new("carrier").unwrap());
        let flow = Flow { trunk, ..Flow::new(Transport::Tls, local, local) };
        let certificates = crate::sip_tls::Certificates::load(&[]).unwrap();
        let handshake = Some(Handshake::Server { certificates, requests_client_cert: false });
        let both = [(); 2].map(|()| tcp.enter(flow, handshake.clone()).unwrap().1);
        assert_eq!(both.map(|ended| flow.is_hit_by(&tcp.attribute(ended))), [false, true]);
    }

    #[tokio::test]
    async fn a_send_does_not_overtake_the_report_of_a_failed_handshake() {
        let (mut tcp, local, _events, drops) = start(4);
        let certificates = crate::sip_tls::Certificates::load(&[]).unwrap();
        let handshake = Some(Handshake::Server { certificates, requests_client_cert: false });
        let (task, flow) = tcp.enter(Flow::new(Transport::Tls, local, local), handshake).unwrap();
        drop(task);
        assert!(tcp.send(flow, Bytes::from_static(b"x"), None));
        assert_eq!((tcp.connections(), drops.get(Reason::TcpOutboxFull)), (1, 0));
    }

    #[tokio::test]
    async fn a_peer_that_cannot_be_reached_is_reported() {
        let (mut tcp, local, mut events, _drops) = start(4);
        let nobody: SocketAddr = "127.0.45.3:1".parse().unwrap();
        assert!(tcp.send(Flow::tcp(local, nobody), Bytes::from_static(b"x"), None));
        let SipEvent::Closed { flow } = next(&mut events).await else { panic!() };
        assert_eq!(flow.remote, nobody);
    }
}
