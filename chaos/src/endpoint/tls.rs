//! The TLS connections of an agent. It shows its certificate and demands one, in both directions.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};
use pop_sip::sip::framing::Stream;
use pop_sip::sip::{Flow, Transport};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection};
use socket2::{Domain, Socket, Type};

use crate::pki::Files;

/// The tokens of calls stay below this one, and those of connections follow it.
pub(super) const LISTENER: Token = Token(usize::MAX / 2);
const CONNECTIONS_MAX: usize = 256;
/// What may wait for a handshake: the BYEs of all calls.
const WAITING_BYTES_MAX: usize = 4 << 20;

pub(super) struct Tls {
    registry: Registry,
    listener: TcpListener,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    connections: BTreeMap<Token, Connection>,
    last: Token,
}

/// An agent has one connection for each remote address, so its flows need no numbers.
struct Connection {
    flow: Flow,
    socket: TcpStream,
    tls: rustls::Connection,
    framing: Stream,
}

/// What came on one connection.
pub(super) struct Received {
    pub(super) flow: Flow,
    pub(super) messages: Vec<Bytes>,
    pub(super) is_closed: bool,
}

impl Tls {
    pub(super) fn listen(address: SocketAddr, files: &Files, registry: &Registry) -> Result<Self> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&files.ca)?)?;
        let chain = vec![CertificateDer::from_pem_file(&files.cert)?];
        let key = PrivateKeyDer::from_pem_file(&files.key)?;
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key.clone_key())?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier.build()?)
            .with_single_cert(chain, key)?;
        let mut listener = TcpListener::bind(address)?;
        registry.register(&mut listener, LISTENER, Interest::READABLE)?;
        let client = Arc::new(client);
        let server = Arc::new(server);
        let registry = registry.try_clone()?;
        Ok(Self {
            registry,
            listener,
            client,
            server,
            connections: BTreeMap::new(),
            last: LISTENER,
        })
    }

    /// Does all that a socket is ready for.
    pub(super) fn handle_ready(&mut self, token: Token) -> Option<Received> {
        while token == LISTENER
            && let Ok((socket, remote)) = self.listener.accept()
        {
            let tls = ServerConnection::new(self.server.clone()).ok()?;
            let _refused = self.enter(socket, remote, tls.into());
        }
        let connection = self.connections.get_mut(&token)?;
        let flow = connection.flow;
        let mut messages = Vec::new();
        let is_closed = is_fatal(connection.read(&mut messages)) | is_fatal(connection.flush());
        if is_closed {
            self.connections.remove(&token);
        }
        Some(Received { flow, messages, is_closed })
    }

    /// Sends on the connection to the peer, which is opened if need be. False: it cannot go.
    pub(super) fn send(&mut self, flow: Flow, bytes: &[u8]) -> bool {
        let open =
            self.connections.iter().find(|(_, open)| open.flow == flow).map(|(token, _)| *token);
        let token = open.or_else(|| self.connect(flow).ok());
        token.and_then(|token| self.connections.get_mut(&token)).is_some_and(|connection| {
            connection.tls.writer().write_all(bytes).is_ok() && !is_fatal(connection.flush())
        })
    }

    fn connect(&mut self, Flow { local, remote, .. }: Flow) -> Result<Token> {
        let socket = Socket::new(Domain::for_address(remote), Type::STREAM.nonblocking(), None)?;
        socket.bind(&SocketAddr::new(local.ip(), 0).into())?;
        // It is under way, or the first write tells that it failed.
        let _pending = socket.connect(&remote.into());
        let tls = ClientConnection::new(self.client.clone(), remote.ip().into())?;
        self.enter(TcpStream::from_std(socket.into()), remote, tls.into())
    }

    fn enter(
        &mut self,
        mut socket: TcpStream,
        remote: SocketAddr,
        mut tls: rustls::Connection,
    ) -> Result<Token> {
        anyhow::ensure!(self.connections.len() < CONNECTIONS_MAX, "too many connections");
        self.last.0 += 1;
        socket.set_nodelay(true)?;
        tls.set_buffer_limit(Some(WAITING_BYTES_MAX));
        self.registry.register(&mut socket, self.last, Interest::READABLE | Interest::WRITABLE)?;
        let flow = Flow::new(Transport::Tls, self.listener.local_addr()?, remote);
        self.connections
            .insert(self.last, Connection { flow, socket, tls, framing: Stream::new() });
        Ok(self.last)
    }
}

fn is_fatal(outcome: io::Result<()>) -> bool {
    outcome.is_err_and(|error| error.kind() != ErrorKind::WouldBlock)
}

impl Connection {
    /// Reads until the socket would block or is closed.
    fn read(&mut self, messages: &mut Vec<Bytes>) -> io::Result<()> {
        while self.tls.read_tls(&mut self.socket)? > 0 {
            let state = self.tls.process_new_packets().map_err(io::Error::other)?;
            let mut plain = vec![0; state.plaintext_bytes_to_read()];
            self.tls.reader().read_exact(&mut plain)?;
            self.framing.push(&plain);
            while let Some(message) = self.framing.next() {
                messages.push(message.map_err(io::Error::other)?);
            }
        }
        Err(ErrorKind::UnexpectedEof.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut self.socket)?;
        }
        Ok(())
    }
}
