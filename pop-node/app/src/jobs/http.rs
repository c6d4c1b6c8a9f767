//! Connections and single HTTP exchanges. The pool is our own because it must know the address of
//! each connection: what one app has opened may be out of another's reach.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use app_core::job::{Fault, Reason};
use app_core::webhook::{Failure, reply, urls};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{HeaderMap, StatusCode};
use hyper_util::rt::TokioIo;
use mesh_storage::http::{Proxy, dial};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use url::{Origin, Position, Url};

use super::Access;
use super::prompts::FILE_BYTES_MAX;
use super::unresponsive::Unresponsive;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_MAX: usize = 256;
/// Less than the five seconds after which Node and Uvicorn close a connection.
const IDLE_TIME: Duration = Duration::from_secs(4);
/// With megabytes in the kernel, a peer that has stopped reading would be noticed minutes late.
const UNSENT_BYTES_MAX: u32 = 32 << 10;

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

#[derive(Default)]
pub(super) struct Client {
    idle: Mutex<VecDeque<Connection>>,
    unresponsive: Mutex<Unresponsive>,
    tls: OnceLock<Result<TlsConnector, String>>,
}

struct Connection {
    origin: Origin,
    address: SocketAddr,
    sender: SendRequest<Full<Bytes>>,
    used: Instant,
}

/// Counts an address as unresponsive when it is dropped, which also a caller's timeout does.
struct AwaitedAddress<'a> {
    client: &'a Client,
    address: Option<SocketAddr>,
}

impl AwaitedAddress<'_> {
    fn finish(mut self) {
        self.address = None;
    }
}

impl Drop for AwaitedAddress<'_> {
    fn drop(&mut self) {
        if let Some(address) = self.address {
            self.client.unresponsive().insert(address, Instant::now());
            // Through a load balancer, these may lead to the same server.
            let mut idle = self.client.idle.lock().unwrap_or_else(PoisonError::into_inner);
            idle.retain(|kept| kept.address != address);
        }
    }
}

pub(super) struct Exchange<'a> {
    pub(super) url: &'a Url,
    /// `None` means that the operator has written this URL into the node's configuration.
    pub(super) access: Option<&'a Access>,
    pub(super) headers: Vec<(&'static str, String)>,
    /// With one it is a POST.
    pub(super) body: Option<Body>,
    /// Reading stops soon after this many bytes of the answer.
    pub(super) limit: usize,
}

pub(super) struct Limits {
    /// Covers DNS, TCP and TLS.
    pub(super) connect_timeout: Duration,
    pub(super) read_timeout: Duration,
    /// With these, an answer of audio takes a permit and may be as large as a prompt.
    pub(super) audio_permits: Option<Arc<Semaphore>>,
}

#[derive(Clone)]
pub(super) struct Body {
    pub(super) kind: String,
    pub(super) bytes: Bytes,
}

pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) body: Vec<u8>,
    pub(super) headers: HeaderMap,
    _audio_permit: Option<OwnedSemaphorePermit>,
}

impl Answer {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(super) fn headers(&self, name: &str) -> impl Iterator<Item = &str> {
        self.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok())
    }
}

impl Body {
    /// Builds a form with a WAV file in the field `name`.
    pub(super) fn multipart(fields: &[(String, String)], name: &str, wav: &[u8]) -> Self {
        let (kind, bytes) = mesh_storage::http::multipart::with_wav(fields, name, wav);
        Self { kind, bytes: bytes.into() }
    }
}

/// Puts the URL before a fault's detail, without password and query: both may be secret.
pub(super) fn prefix_url(url: &Url, fault: &Fault) -> Fault {
    let place = &url[Position::BeforeHost..Position::AfterPath];
    fault.during(format_args!("{}://{place:.120}", url.scheme()))
}

pub(super) fn timed_out(limit: Duration) -> Fault {
    Reason::Timeout.because(format_args!("no answer within {} s", limit.as_secs_f32()))
}

fn unreachable(error: impl std::fmt::Display) -> Fault {
    Reason::Unreachable.because(error)
}

fn interrupted(error: hyper::Error) -> (Failure, Fault) {
    (Failure::Interrupted, unreachable(error))
}

/// Classifies a fault that came before the request was sent.
fn unsent(fault: Fault) -> (Failure, Fault) {
    let is_unreachable = fault.reason == Reason::Unreachable;
    (if is_unreachable { Failure::Connection } else { Failure::Refused }, fault)
}

impl Client {
    /// Waits for the answer without a time limit.
    pub(super) async fn exchange(&self, exchange: Exchange<'_>) -> Result<Answer, Fault> {
        let limits = Limits {
            connect_timeout: CONNECT_TIMEOUT,
            read_timeout: Duration::MAX,
            audio_permits: None,
        };
        self.exchange_within(exchange, &limits).await.map_err(|(_, fault)| fault)
    }

    pub(super) async fn exchange_within(
        &self,
        exchange: Exchange<'_>,
        limits: &Limits,
    ) -> Result<Answer, (Failure, Fault)> {
        let Exchange { url, access, headers, body, mut limit } = exchange;
        let Limits { connect_timeout, read_timeout, .. } = *limits;
        let mut request = hyper::Request::get(urls::target(url))
            .header("host", &url[Position::BeforeHost..Position::AfterPort])
            .header("user-agent", "Voxmesh");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        if let Some(body) = &body {
            request = request.method("POST").header("content-type", &body.kind);
        }
        let request = request
            .body(Full::new(body.map(|body| body.bytes).unwrap_or_default()))
            .map_err(|error| unsent(unreachable(error)))?;
        let mut connection = match self.take_idle(url, access) {
            Some(connection) => connection,
            None => {
                let opened = timeout(connect_timeout, self.open(url, access)).await;
                let seconds = connect_timeout.as_secs_f32();
                let late = |_| Err(unreachable(format_args!("no connection within {seconds} s")));
                opened.unwrap_or_else(late).map_err(unsent)?
            }
        };
        let late = |_| (Failure::ReadTimeout, timed_out(read_timeout));
        let awaited = self.await_address(connection.address);
        let answer = timeout(read_timeout, connection.sender.try_send_request(request)).await;
        let answer = answer.map_err(late)?.map_err(|mut error| match error.take_message() {
            Some(_) => unsent(unreachable(error.into_error())),
            None => interrupted(error.into_error()),
        })?;
        // A proxy whose server is down answers with these.
        let is_down = matches!(answer.status().as_u16(), 502..=504);
        if is_down {
            drop(awaited);
        } else {
            awaited.finish();
            self.unresponsive().remove(connection.address);
        }
        let (head, mut incoming) = answer.into_parts();
        let content_type = head.headers.get("content-type").and_then(|kind| kind.to_str().ok());
        let is_audio = content_type.is_some_and(reply::is_audio);
        let mut _audio_permit = None;
        if let Some(permits) = limits.audio_permits.clone().filter(|_| is_audio) {
            _audio_permit = permits.acquire_owned().await.ok();
            limit = FILE_BYTES_MAX;
        }
        let mut body = Vec::new();
        while body.len() <= limit {
            let Some(frame) = timeout(read_timeout, incoming.frame()).await.map_err(late)? else {
                if !is_down {
                    self.keep(connection);
                }
                break;
            };
            body.extend_from_slice(&frame.map_err(interrupted)?.into_data().unwrap_or_default());
        }
        Ok(Answer { status: head.status, body, headers: head.headers, _audio_permit })
    }

    fn unresponsive(&self) -> MutexGuard<'_, Unresponsive> {
        self.unresponsive.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn await_address(&self, address: SocketAddr) -> AwaitedAddress<'_> {
        AwaitedAddress { client: self, address: Some(address) }
    }

    async fn open(&self, url: &Url, access: Option<&Access>) -> Result<Connection, Fault> {
        let (io, address) = self.connect(url, access).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(io)).await.map_err(unreachable)?;
        tokio::spawn(driver);
        Ok(Connection { origin: url.origin(), address, sender, used: Instant::now() })
    }

    fn take_idle(&self, url: &Url, access: Option<&Access>) -> Option<Connection> {
        let origin = url.origin();
        let permits =
            |address| access.is_none_or(|access| access.check_address(url, address).is_ok());
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|kept| kept.used.elapsed() < IDLE_TIME && !kept.sender.is_closed());
        let at = idle.iter().position(|kept| {
            kept.origin == origin && kept.sender.is_ready() && permits(kept.address.ip())
        })?;
        idle.remove(at)
    }

    fn keep(&self, connection: Connection) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.push_front(Connection { used: Instant::now(), ..connection });
        idle.truncate(IDLE_MAX);
    }

    /// Dials exactly the addresses that were judged, so a second answer of DNS changes nothing.
    /// The caller limits the time.
    pub(super) async fn connect(
        &self,
        url: &Url,
        access: Option<&Access>,
    ) -> Result<(Box<dyn Io>, SocketAddr), Fault> {
        let secure = match url.scheme() {
            "http" | "ws" => false,
            "https" | "wss" => true,
            other => {
                return Err(
                    Reason::OutOfReach.because(format_args!("the URL scheme {other}: is not HTTP"))
                );
            }
        };
        access.map_or(Ok(()), |access| access.check_host(url))?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let proxy = Proxy::from_env().filter(|proxy| secure && proxy.applies_to(host));
        let found =
            tokio::net::lookup_host((host, url.port_or_known_default().unwrap_or(80))).await;
        let mut refusal = None;
        let mut addresses = Vec::from_iter(found.map_err(unreachable)?);
        addresses.retain(|address| {
            let judged = access.map_or(Ok(()), |access| access.check_address(url, address.ip()));
            judged.map_err(|fault| _ = refusal.get_or_insert(fault)).is_ok()
        });
        if addresses.is_empty() {
            return Err(refusal.unwrap_or_else(|| unreachable("the host name has no address")));
        }
        self.unresponsive().sort(&mut addresses, Instant::now());
        let (stream, address) = dial(&addresses, proxy.as_ref()).await.map_err(unreachable)?;
        stream.set_nodelay(true).map_err(unreachable)?;
        let socket = socket2::SockRef::from(&stream);
        socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX).map_err(unreachable)?;
        let awaited = self.await_address(address);
        let io = if secure { self.secure(host, stream).await? } else { Box::new(stream) };
        awaited.finish();
        Ok((io, address))
    }

    async fn secure(&self, host: &str, stream: TcpStream) -> Result<Box<dyn Io>, Fault> {
        let read = || {
            mesh_storage::http::tls()
                .map(|config| Arc::new(config).into())
                .map_err(|error| error.to_string())
        };
        let tls = self.tls.get_or_init(read).as_ref().map_err(unreachable)?;
        let name = ServerName::try_from(host.to_owned()).map_err(unreachable)?;
        Ok(Box::new(tls.connect(name, stream).await.map_err(unreachable)?))
    }
}
