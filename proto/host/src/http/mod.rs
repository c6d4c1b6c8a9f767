//! The HTTP/1.1 server behind every admin page and HTTP API.
//!
//! It serves an axum [`Router`] and adds what `axum::serve` lacks: connection limits, timeouts and
//! TLS. A handler that reads a request body must limit its size and duration itself. An upgraded
//! connection no longer counts against these limits.

mod addresses;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

pub use self::addresses::{Addresses, Peer, forwarded_for, is_localhost};

/// The content type of the Prometheus text format.
pub const PROMETHEUS: &str = "text/plain; version=0.0.4";
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Connections beyond the limit of their address wait, because its first requests may yet prove a credential.
const WAITING_MAX: usize = 256;

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Further connections wait in the listen backlog.
    pub connections_max: usize,
    /// All clients then have the proxy's address, so no address is limited.
    pub is_behind_proxy: bool,
    /// For the TLS handshake, and for the head of each request, including idle time before it.
    pub header_timeout: Duration,
    pub keep_alive: bool,
    /// After this, a connection only finishes its current request, for at most as long again.
    pub lifetime: Duration,
}

impl Limits {
    /// For an admin page, whose clients are a few scrapers and probes.
    pub const ADMIN: Self = Self {
        connections_max: 32,
        is_behind_proxy: false,
        header_timeout: Duration::from_secs(5),
        keep_alive: true,
        lifetime: Duration::MAX,
    };
}

struct Server {
    tls: Option<TlsAcceptor>,
    limits: Limits,
    router: Router,
    connections: Arc<Semaphore>,
    addresses: Arc<Addresses>,
    waiting: Semaphore,
}

/// Serves until the process ends. `count_refusal` learns of each connection that its address was refused.
pub async fn serve(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    limits: Limits,
    router: Router,
    count_refusal: impl Fn() + Clone + Send + 'static,
) {
    let connections = Arc::new(Semaphore::new(limits.connections_max));
    let addresses = Addresses::new(limits.connections_max);
    let waiting = Semaphore::new(WAITING_MAX);
    let server = Arc::new(Server { tls, limits, router, connections, addresses, waiting });
    while let Ok(permit) = server.connections.clone().acquire_owned().await {
        let (socket, address) = match listener.accept().await {
            Ok((socket, address)) => (socket, address.ip()),
            Err(error) => {
                let address = listener.local_addr().ok().map(tracing::field::display);
                tracing::warn!(%error, address, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        let admitted = server.admit(address).map(|peer| (peer, permit));
        let server = server.clone();
        let count_refusal = count_refusal.clone();
        tokio::spawn(async move {
            let admitted = match admitted {
                None => server.wait_for_room(address).await,
                admitted => admitted,
            };
            let Some((peer, _permit)) = admitted else { return count_refusal() };
            let router = server.router.clone();
            let Some(tls) = &server.tls else {
                return serve_connection(socket, peer, limits, router).await;
            };
            if let Ok(Ok(socket)) = timeout(limits.header_timeout, tls.accept(socket)).await {
                serve_connection(socket, peer, limits, router).await;
            }
        });
    }
}

impl Server {
    fn admit(&self, address: IpAddr) -> Option<Peer> {
        match self.limits.is_behind_proxy {
            true => Some(self.addresses.peer(address, None)),
            false => self.addresses.admit(address),
        }
    }

    /// Polls, because waking all that wait whenever a connection ends would cost more.
    async fn wait_for_room(&self, address: IpAddr) -> Option<(Peer, OwnedSemaphorePermit)> {
        let _waiting = self.waiting.try_acquire().ok()?;
        let wait = async {
            loop {
                tokio::time::sleep(ACCEPT_RETRY).await;
                if let Some(peer) = self.admit(address) {
                    return Some((peer, self.connections.clone().acquire_owned().await.ok()?));
                }
            }
        };
        timeout(self.limits.header_timeout, wait).await.ok()?
    }
}

/// Ignores connection errors: they affect only the client that caused them.
async fn serve_connection(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Peer,
    limits: Limits,
    router: Router,
) {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(limits.header_timeout);
    http.keep_alive(limits.keep_alive);
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<_>| {
        request.extensions_mut().insert(peer.clone());
        router.call(request)
    });
    let connection = http.serve_connection(TokioIo::new(socket), service);
    let mut connection = Box::pin(connection.with_upgrades());
    if timeout(limits.lifetime, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _ = timeout(limits.lifetime, connection).await;
    }
}

/// Answers every method but GET with 405, including HEAD, and whether or not the path exists.
pub fn get_only(router: Router, content_type: &'static str) -> Router {
    let check = move |request: Request, next: Next| async move {
        if request.method() == Method::GET {
            next.run(request).await
        } else {
            respond(StatusCode::METHOD_NOT_ALLOWED, content_type, "only GET\n")
        }
    };
    // A layer on `router` itself would run after routing, which adds `Allow: GET,HEAD`.
    Router::new().fallback_service(router).layer(middleware::from_fn(check))
}

pub fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let body: Body = body.into();
    (status, [(CONTENT_TYPE, content_type)], body).into_response()
}

pub fn plain(status: StatusCode, text: impl Into<Body>) -> Response {
    respond(status, "text/plain", text)
}

/// Returns 200 with a value that displays as JSON.
pub fn json(value: &impl ToString) -> Response {
    respond(StatusCode::OK, "application/json", value.to_string())
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use axum::Extension;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    const SHORT: Duration = Duration::from_millis(200);
    const LONG: Duration = Duration::from_secs(3600);

    static REFUSED: AtomicUsize = AtomicUsize::new(0);

    async fn start(limits: Limits) -> SocketAddr {
        let count = || _ = REFUSED.fetch_add(1, Ordering::Relaxed);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/a", get(async || plain(StatusCode::OK, "ok\n")));
        let router = router.route("/login", get(async |peer: Extension<Peer>| peer.trust()));
        tokio::spawn(serve(listener, None, limits, get_only(router, "text/plain"), count));
        address
    }

    /// Sends one request, and returns all that arrives until the server closes the connection.
    async fn exchange(address: SocketAddr, request: &str) -> String {
        send(TcpStream::connect(address).await.unwrap(), request).await
    }

    async fn send(mut socket: TcpStream, request: &str) -> String {
        socket.write_all(format!("{request} HTTP/1.1\r\n\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        let closed = timeout(Duration::from_secs(20), socket.read_to_string(&mut response));
        closed.await.unwrap().unwrap();
        response
    }

    #[tokio::test]
    async fn only_get_is_routed() {
        let limits = Limits { keep_alive: false, header_timeout: LONG, ..Limits::ADMIN };
        let address = start(limits).await;
        for (request, status, body) in [
            ("GET /a?b=c", 200, "ok\n"),
            ("GET /a/", 404, ""),
            ("HEAD /a", 405, ""),
            ("POST /a", 405, "only GET\n"),
            ("POST /b", 405, "only GET\n"),
            ("OPTIONS *", 405, "only GET\n"),
        ] {
            let response = exchange(address, request).await;
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {response}");
            assert!(response.ends_with(&format!("\r\n\r\n{body}")), "{request}: {response}");
            assert!(!response.contains("allow:"), "{request}: {response}");
        }
    }

    #[tokio::test]
    async fn an_idle_client_holds_its_slot_until_the_header_timeout() {
        let address =
            start(Limits { connections_max: 1, header_timeout: SHORT, ..Limits::ADMIN }).await;
        let start = std::time::Instant::now();
        let _idle = TcpStream::connect(address).await.unwrap();
        assert!(exchange(address, "GET /a").await.ends_with("ok\n"));
        // One timeout for the idle client, and one after the response.
        assert!(start.elapsed() >= SHORT * 2);
    }

    #[tokio::test]
    async fn one_address_cannot_hold_all_connections_until_it_has_logged_in() {
        let limits = Limits { keep_alive: false, header_timeout: LONG, ..Limits::ADMIN };
        let address = start(limits).await;
        let connect = async |host: u8| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, host], 0).into()).unwrap();
            socket.connect(address).await.unwrap()
        };
        let mut held = Vec::new();
        for _ in 0..8 + WAITING_MAX {
            held.push(connect(2).await);
        }
        let closed = timeout(SHORT * 50, connect(2).await.read(&mut [0])).await;
        assert_eq!((closed.unwrap().unwrap(), REFUSED.load(Ordering::Relaxed)), (0, 1));
        assert!(send(connect(3).await, "GET /a").await.ends_with("ok\n"));

        held.truncate(20);
        send(held.remove(0), "GET /login").await;
        assert!(send(held.pop().unwrap(), "GET /a").await.ends_with("ok\n"));
    }

    #[tokio::test]
    async fn a_kept_connection_closes_after_its_lifetime() {
        let address =
            start(Limits { lifetime: SHORT, header_timeout: LONG, ..Limits::ADMIN }).await;
        assert!(exchange(address, "GET /a").await.ends_with("ok\n"));
    }
}
