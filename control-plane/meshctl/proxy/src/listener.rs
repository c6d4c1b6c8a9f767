//! Accepts connections, ends TLS, and answers what is not forwarded.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::http::uri::{Authority, PathAndQuery};
use axum::response::{IntoResponse as _, Redirect, Response};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use mesh_host::http::{MinRate, Socket, plain};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::limits::{Busy, Connection};
use crate::metrics::Reason;
use crate::route::{self, Peer};
use crate::{Proxy, forward, refusal};

const ACCEPT_RETRY: Duration = Duration::from_millis(100);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// For the head of each request, including the idle time before it.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// A client that neither reads nor answers keep-alive probes for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Bounds the head of a request, and the memory of a connection.
const BUFFER_BYTES_MAX: usize = 32 << 10;

#[derive(Clone)]
pub(crate) enum Port {
    Main(Option<TlsAcceptor>),
    /// Answers ACME challenges, and redirects everything else to HTTPS.
    Redirect,
}

pub(crate) fn bind(key: &str, address: SocketAddr) -> Result<TcpListener> {
    let listener = meshctl_client::listen::bind(address).and_then(TcpListener::from_std);
    listener.map_err(|error| anyhow!(meshctl_client::listen::explain(key, address, &error)))
}

/// Serves until the process ends.
pub(crate) async fn serve(listener: TcpListener, port: Port, proxy: Arc<Proxy>) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => admit(socket, peer.ip().to_canonical(), &port, &proxy),
            Err(error) => {
                proxy.metrics.count_drop(Reason::AcceptFailed);
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

fn admit(socket: TcpStream, address: IpAddr, port: &Port, proxy: &Arc<Proxy>) {
    let counted = Some(address).filter(|address| !proxy.config.trusts(*address));
    let connection = match proxy.pools.admit(counted) {
        Ok(connection) => connection,
        Err(reason) => return proxy.metrics.count_drop(reason),
    };
    // The connection works without it.
    let _ = tune(&socket);
    let client =
        Client { proxy: proxy.clone(), port: port.clone(), connection: connection.clone() };
    tokio::spawn(async move {
        let (socket, traffic) = Socket::new(socket, Some(MinRate::CLIENT));
        tokio::select! {
            () = client.serve(socket, address) => if traffic.was_too_slow() {
                client.proxy.metrics.count_drop(Reason::TooSlow);
            },
            () = connection.evicted() => client.proxy.metrics.count_drop(Reason::Evicted),
        }
    });
}

fn tune(socket: &TcpStream) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    let probes = TcpKeepalive::new().with_time(STALL_TIMEOUT / 2).with_interval(STALL_TIMEOUT / 6);
    socket.set_tcp_keepalive(&probes)?;
    socket.set_tcp_user_timeout(Some(STALL_TIMEOUT))
}

struct Client {
    proxy: Arc<Proxy>,
    port: Port,
    connection: Arc<Connection>,
}

impl Client {
    async fn serve(&self, socket: Socket, address: IpAddr) {
        let Port::Main(Some(acceptor)) = &self.port else {
            let peer = Peer { address, is_tls: false, server_name: None };
            return self.serve_http(socket, &peer).await;
        };
        let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await else {
            return self.proxy.metrics.count_drop(Reason::TlsHandshakeFailed);
        };
        let server_name = stream.get_ref().1.server_name().map(str::to_owned);
        self.serve_http(stream, &Peer { address, is_tls: true, server_name }).await;
    }

    async fn serve_http(
        &self,
        io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        peer: &Peer,
    ) {
        let service = service_fn(move |request| async move {
            let response = self.respond(request, peer, self.connection.begin_request()).await;
            Ok::<_, Infallible>(response.unwrap_or_else(|reason| {
                self.proxy.metrics.count_drop(reason);
                refusal::page(reason, "This server")
            }))
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        http.max_buf_size(BUFFER_BYTES_MAX);
        let ended = http.serve_connection(TokioIo::new(io), service).with_upgrades().await;
        if ended.is_err_and(|error| error.is_parse()) {
            self.proxy.metrics.count_drop(Reason::BadRequest);
        }
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        peer: &Peer,
        busy: Busy,
    ) -> Result<Response, Reason> {
        let Proxy { config, acme, .. } = &*self.proxy;
        let (head, body) = request.into_parts();
        // The name may be one that only another host of the mesh lists.
        if let Some(answer) = acme.as_ref().and_then(|acme| acme.answer(head.uri.path())) {
            return Ok(plain(StatusCode::OK, answer));
        }
        let host = route::host(&head, peer, config)?;
        Ok(match self.port {
            Port::Redirect => redirect(&head, &host, config.listen.port()),
            Port::Main(_) => forward::request(&self.proxy, head, body, &host, peer, busy).await,
        })
    }
}

fn redirect(head: &Parts, host: &Authority, port: u16) -> Response {
    let port = if port == 443 { String::new() } else { format!(":{port}") };
    let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    Redirect::permanent(&format!("https://{}{port}{path}", host.host())).into_response()
}
