//! The HTTP/1.1 server behind the calls API and the admin page.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use app_core::node::Reply;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

/// Up to this many connections are served at once; more wait in the backlog.
const CONNECTIONS_MAX: usize = 256;
/// A handshake, the head of a request, and its body may take this long.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection is asked to end after this, and is closed after as long again.
const LIFETIME: Duration = Duration::from_secs(300);

pub(super) type Request = hyper::Request<Incoming>;
pub(super) type Response = hyper::Response<Full<Bytes>>;

pub(super) trait Handler: Send + Sync {
    fn answer(&self, request: Request) -> BoxFuture<'_, Response>;
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Serves until the process ends.
pub(super) fn serve(
    listener: std::net::TcpListener,
    tls: Option<TlsAcceptor>,
    handler: Arc<dyn Handler>,
) -> std::io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    tokio::spawn(async move {
        while let Ok(permit) = connections.clone().acquire_owned().await {
            match listener.accept().await {
                Ok((socket, _)) => {
                    let serve_connection = serve_connection(socket, tls.clone(), handler.clone());
                    tokio::spawn(async move {
                        serve_connection.await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    });
    Ok(())
}

async fn serve_connection(socket: TcpStream, tls: Option<TlsAcceptor>, handler: Arc<dyn Handler>) {
    let socket: Box<dyn Socket> = match tls {
        None => Box::new(socket),
        Some(tls) => match tokio::time::timeout(REQUEST_TIMEOUT, tls.accept(socket)).await {
            Ok(Ok(socket)) => Box::new(socket),
            Ok(Err(_)) | Err(_) => return,
        },
    };
    let service = service_fn(move |request| -> BoxFuture<'static, Result<Response, Infallible>> {
        let handler = handler.clone();
        Box::pin(async move { Ok(handler.answer(request).await) })
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT);
    let mut connection = Box::pin(http.serve_connection(TokioIo::new(socket), service));
    if tokio::time::timeout(LIFETIME, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _ = tokio::time::timeout(LIFETIME, connection).await;
    }
}

pub(super) fn respond(status: u16, kind: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    match status {
        401 => headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"calls\"")),
        429 | 503 => headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
        _ => None,
    };
    response
}

pub(super) fn reply(reply: &Reply) -> Response {
    respond(reply.status, "application/json", reply.body.to_string())
}
