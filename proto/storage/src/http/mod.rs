//! HTTP to object stores and webhooks, on the TLS that everything else here uses. Connections are kept,
//! and no request has a time limit as long as its bytes move.

pub mod answer;
mod dial;
pub mod multipart;
mod progress;
mod proxy;
mod reach;
pub mod signature;

use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::Uri;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioIo};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;
use tonic::codegen::{BoxFuture, Service};

pub use self::dial::dial;
use self::progress::{Io, StallGuard};
pub use self::proxy::Proxy;
pub use self::reach::{Reach, is_block};

/// Idle connections that are kept: as many as a webhook is sent requests at once.
const IDLE_MAX: usize = 64;
/// The kernel takes no more than this ahead of the link. With megabytes there, the end of a slow
/// upload would look like silence.
const UNSENT_BYTES_MAX: u32 = 64 * 1024;
const DEBIAN_CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Makes clients and their connections.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    /// For a connection to be made, and for its next byte.
    pub(crate) timeout: Duration,
    pub(crate) proxy: fn() -> Option<Proxy>,
    /// The entries and URLs of a [`Reach`].
    pub(crate) reach: Option<Arc<[Vec<String>; 2]>>,
    /// Replaces the configuration of [`tls`].
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

impl Connector {
    fn within(timeout: Duration, reach: Reach<'_>, proxy: fn() -> Option<Proxy>) -> Self {
        let reach = Some(Arc::new([reach.entries.to_vec(), reach.urls.to_vec()]));
        Self { timeout, proxy, reach, tls: None }
    }

    fn client(self) -> HttpClient {
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE_MAX)
            .pool_idle_timeout(self.timeout / 2)
            .build(self);
        HttpClient::new(Client(pool))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.clone().client())
    }
}

/// A client that waits so long for a connection, and for its next byte. It follows no redirection.
pub fn client(timeout: Duration) -> HttpClient {
    Connector { timeout, proxy: Proxy::from_env, reach: None, tls: None }.client()
}

/// A [`client`] for servers with a private CA.
pub fn client_with_tls(timeout: Duration, tls: ClientConfig) -> HttpClient {
    Connector { timeout, proxy: Proxy::from_env, reach: None, tls: Some(Arc::new(tls)) }.client()
}

/// A [`client`] that connects only where `reach` allows, and uses no proxy.
pub fn client_within(timeout: Duration, reach: Reach<'_>) -> HttpClient {
    Connector::within(timeout, reach, || None).client()
}

/// A [`client_within`] that follows `HTTPS_PROXY`.
pub fn proxied_client_within(timeout: Duration, reach: Reach<'_>) -> HttpClient {
    Connector::within(timeout, reach, Proxy::from_env).client()
}

impl Service<Uri> for Connector {
    type Response = TokioIo<StallGuard>;
    type Error = std::io::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { timeout, proxy, reach, tls } = self.clone();
        Box::pin(async move {
            let reach = reach.as_deref().map(|[entries, urls]| Reach { entries, urls });
            let io = tokio::time::timeout(timeout, connect(&uri, proxy(), reach, tls)).await??;
            Ok(TokioIo::new(StallGuard::new(io, timeout)))
        })
    }
}

#[derive(Debug)]
struct Client(legacy::Client<Connector, HttpRequestBody>);

#[tonic::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Errors of both kinds are tried again; a kept connection may just have been closed.
        let failed = |error: legacy::Error| match error.is_connect() {
            true => HttpError::new(HttpErrorKind::Connect, error),
            false => HttpError::new(HttpErrorKind::Request, error),
        };
        let answer = self.0.request(request).await.map_err(failed)?;
        let broken = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(answer.map(|body| HttpResponseBody::new(body.map_err(broken))))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0} is not allowed: add its address to reach")]
struct OutOfReach(String);

/// Tells whether this is the error of [`resolve_within`] for a host that is not allowed.
pub fn is_out_of_reach(error: &(dyn std::error::Error + 'static)) -> bool {
    let inner = error.downcast_ref().and_then(std::io::Error::get_ref);
    inner.is_some_and(|inner| inner.is::<OutOfReach>())
}

/// Returns the addresses of a URL's host that `reach` allows.
pub async fn resolve_within(
    reach: Reach<'_>,
    url: &str,
    port: u16,
) -> std::io::Result<Vec<SocketAddr>> {
    let url: url::Url = url.parse().map_err(std::io::Error::other)?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let mut allowed = Vec::new();
    if reach.may_resolve(&url) {
        let all = tokio::net::lookup_host((host, port)).await?;
        allowed.extend(all.filter(|address| reach.allows(&url, address.ip())));
    }
    if allowed.is_empty() {
        return Err(std::io::Error::other(OutOfReach(host.to_owned())));
    }
    Ok(allowed)
}

async fn connect(
    uri: &Uri,
    proxy: Option<Proxy>,
    reach: Option<Reach<'_>>,
    config: Option<Arc<ClientConfig>>,
) -> std::io::Result<Box<dyn Io>> {
    let secure = uri.scheme_str() == Some("https");
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let allowed = match reach {
        Some(reach) => Some(resolve_within(reach, &uri.to_string(), port).await?),
        None => None,
    };
    let stream = match (proxy.filter(|proxy| secure && proxy.applies_to(&host)), allowed) {
        (Some(proxy), None) => {
            proxy.tunnel(&format!("{}:{port}", uri.host().unwrap_or_default())).await?
        }
        (proxy, Some(allowed)) => dial(&allowed, proxy.as_ref()).await?.0,
        (None, None) => {
            let addresses = Vec::from_iter(tokio::net::lookup_host((host.as_str(), port)).await?);
            dial(&addresses, None).await?.0
        }
    };
    stream.set_nodelay(true)?;
    socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    if !secure {
        return Ok(Box::new(stream));
    }
    let name = ServerName::try_from(host).map_err(std::io::Error::other)?;
    let config = match config {
        Some(config) => config,
        // Read for each new connection, so that a changed CA needs no restart.
        None => Arc::new(tokio::task::spawn_blocking(tls).await??),
    };
    let tls = TlsConnector::from(config).connect(name, stream).await?;
    Ok(Box::new(tls))
}

/// Returns a client configuration that trusts the CAs in `SSL_CERT_FILE`, or else the system's.
pub fn tls() -> std::io::Result<ClientConfig> {
    let file = std::env::var_os("SSL_CERT_FILE");
    // `load_native_certs` would let `SSL_CERT_DIR`, which many hosts set, replace the system's CAs.
    let bundle = Some(std::path::Path::new(DEBIAN_CA_BUNDLE)).filter(|path| path.exists());
    let loaded = match file.as_ref().map(AsRef::as_ref).or(bundle) {
        Some(path) => rustls_native_certs::load_certs_from_paths(Some(path), None),
        None => rustls_native_certs::load_native_certs(),
    };
    // An empty file is valid, and trusts no server.
    if loaded.certs.is_empty() && (file.is_none() || !loaded.errors.is_empty()) {
        let cause = loaded.errors.first().map(|error| format!(" ({error})")).unwrap_or_default();
        return Err(std::io::Error::other(format!(
            "no CA certificates found{cause}: install ca-certificates, or set SSL_CERT_FILE"
        )));
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(loaded.certs);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(std::io::Error::other)?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    const PIECE: usize = 64 * 1024;
    const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 30\r\n\r\n";

    /// Puts so many bytes to a server that does `serve` after the head: the length of the answer.
    async fn put(
        bytes: usize,
        timeout: Duration,
        serve: impl AsyncFnOnce(&mut BufReader<TcpStream>),
    ) -> anyhow::Result<usize> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(PIECE as u32)?;
        socket.bind("127.0.0.1:0".parse()?)?;
        let listener = socket.listen(1)?;
        let request = hyper::Request::put(format!("http://{}/x", listener.local_addr()?));
        let request = request.body(HttpRequestBody::from(vec![0u8; bytes]))?;
        let client = client(timeout);
        let server = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            while stream.read_line(&mut String::new()).await.unwrap() > 2 {}
            serve(&mut stream).await;
            tokio::time::sleep(Duration::from_secs(30)).await;
        };
        let asked = async { client.execute(request).await?.into_body().bytes().await };
        tokio::select! {
            () = server => panic!("the client still waits"),
            answer = asked => Ok(answer?.len()),
        }
    }

    #[tokio::test]
    async fn silence_ends_a_request_wherever_it_begins() {
        let timeout = Duration::from_secs(1);
        let (sending, waiting, receiving) = tokio::join!(
            put(100 * PIECE, timeout, async |_| ()),
            put(1, timeout, async |_| ()),
            put(1, timeout, async |stream| stream.write_all(HEAD).await.unwrap()),
        );
        for ended in [sending, waiting, receiving] {
            let error_text = format!("{:#}", ended.unwrap_err());
            assert!(error_text.contains("no data was transferred for 1s"), "{error_text}");
        }
    }

    #[tokio::test]
    #[ignore = "measures time"]
    async fn a_slow_link_takes_as_long_as_it_needs() {
        let timeout = Duration::from_secs(4);
        let pause = Duration::from_millis(170);
        let up = put(30 * PIECE, timeout, async |stream| {
            let mut piece = vec![0; PIECE];
            for _ in 0..30 {
                tokio::time::sleep(pause).await;
                stream.read_exact(&mut piece).await.unwrap();
            }
            stream.write_all(HEAD).await.unwrap();
            stream.write_all(&[0; 30]).await.unwrap();
        });
        let down = put(1, timeout, async |stream| {
            stream.write_all(HEAD).await.unwrap();
            for _ in 0..30 {
                tokio::time::sleep(pause).await;
                stream.write_all(&[0]).await.unwrap();
            }
        });
        let (up, down) = tokio::join!(up, down);
        assert_eq!((up.unwrap(), down.unwrap()), (30, 30));
    }
}
