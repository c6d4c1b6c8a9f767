//! The connections to another host's proxy.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::{Request, Response};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::sync::{OnceCell, watch};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use crate::config::normalize;
use crate::limits::lock;
use crate::upstream::{self, CONNECT_TIMEOUT, RequestBody, UpstreamSocket};

/// A new connection costs two more round trips.
const WARM_CONNECTIONS: usize = 8;
const IDLE_CONNECTIONS_MAX: usize = 64;
/// Well below the 30 s after which the other side closes a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Link {
    pub(crate) origin: String,
    /// The `Host` of its requests.
    pub(crate) authority: String,
    name: String,
    port: u16,
    is_tls: bool,
    is_serving: AtomicBool,
    /// The oldest first. Taking that one lets the probes keep all of them open.
    idle: Mutex<VecDeque<(Instant, SendRequest<RequestBody>)>>,
    abort: watch::Sender<()>,
}

pub(crate) enum SendError {
    Connect(io::Error),
    Http(hyper::Error),
}

impl Link {
    pub(super) fn new(url: &Url) -> Self {
        Self {
            origin: url.origin().ascii_serialization(),
            authority: url[Position::BeforeHost..Position::AfterPort].to_owned(),
            name: normalize(url.host_str().unwrap_or_default()),
            port: url.port_or_known_default().unwrap_or_default(),
            is_tls: url.scheme() == "https",
            is_serving: AtomicBool::new(false),
            idle: Mutex::default(),
            abort: watch::Sender::new(()),
        }
    }

    /// Whether it has proven the key, and its desk serves.
    pub(super) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    /// Ends all requests and streams if it stops serving, so that pages reconnect.
    pub(super) fn set_serving(&self, is_serving: bool) {
        if self.is_serving.swap(is_serving, Ordering::Relaxed) && !is_serving {
            self.abort.send_replace(());
            lock(&self.idle).clear();
        }
    }

    /// Sends the request at most once.
    pub(crate) async fn send(
        self: &Arc<Self>,
        mut request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, SendError> {
        loop {
            let (mut sender, is_reused) = match self.take_idle() {
                Some(sender) => (sender, true),
                None => (self.connect().await.map_err(SendError::Connect)?, false),
            };
            match sender.try_send_request(request).await {
                Ok(response) => {
                    tokio::spawn(self.clone().keep(sender));
                    return Ok(response);
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) if is_reused => request = unsent,
                    _ => return Err(SendError::Http(error.into_error())),
                },
            }
        }
    }

    pub(super) fn warm_up(self: &Arc<Self>) {
        for _ in lock(&self.idle).len()..WARM_CONNECTIONS {
            let link = self.clone();
            tokio::spawn(async move {
                if let Ok(sender) = link.connect().await {
                    link.keep(sender).await;
                }
            });
        }
    }

    fn take_idle(&self) -> Option<SendRequest<RequestBody>> {
        let mut idle = lock(&self.idle);
        idle.retain(|(since, sender)| since.elapsed() < IDLE_TIMEOUT && !sender.is_closed());
        idle.pop_front().map(|(_, sender)| sender)
    }

    /// Pools the connection once both bodies have ended.
    async fn keep(self: Arc<Self>, mut sender: SendRequest<RequestBody>) {
        if sender.ready().await.is_ok() {
            let mut idle = lock(&self.idle);
            if idle.len() < IDLE_CONNECTIONS_MAX {
                idle.push_back((Instant::now(), sender));
            }
        }
    }

    async fn connect(&self) -> io::Result<SendRequest<RequestBody>> {
        let mut abort = self.abort.subscribe();
        let connect = async {
            let socket = TcpStream::connect((self.name.as_str(), self.port)).await?;
            let aborted = async move { abort.changed().await.unwrap_or_default() };
            let socket = UpstreamSocket::new(socket, aborted);
            if !self.is_tls {
                return upstream::handshake(socket).await.map_err(io::Error::other);
            }
            let name = ServerName::try_from(self.name.clone()).map_err(io::Error::other)?;
            let stream = connector().await?.connect(name, socket).await?;
            upstream::handshake(stream).await.map_err(io::Error::other)
        };
        timeout(CONNECT_TIMEOUT, connect).await?
    }
}

/// Reads the CAs at the first use, so that a proxy without any still starts.
async fn connector() -> io::Result<&'static TlsConnector> {
    static CONNECTOR: OnceCell<TlsConnector> = OnceCell::const_new();
    let load = || async {
        let config = tokio::task::spawn_blocking(mesh_storage::http::tls).await??;
        Ok(Arc::new(config).into())
    };
    CONNECTOR.get_or_try_init(load).await
}
