//! The connection to an upstream, which may answer and close before it has read the whole request.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type RequestBody = UnsyncBoxBody<Bytes, BoxError>;

/// Connects to a service of this host.
pub(crate) async fn connect(address: SocketAddr) -> Option<SendRequest<RequestBody>> {
    let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.ok()?.ok()?;
    handshake(UpstreamSocket::new(socket, std::future::pending())).await.ok()
}

pub(crate) async fn handshake(
    io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> hyper::Result<SendRequest<RequestBody>> {
    let (sender, connection) = http1::handshake(TokioIo::new(io)).await?;
    // It ends when the sender is gone, and the response has been read or dropped.
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

/// Discards what cannot be written, because hyper would otherwise give up a response that has already arrived.
/// Reading reports the end of the connection.
pub(crate) struct UpstreamSocket {
    socket: TcpStream,
    /// `None` once it has completed.
    abort: Option<BoxFuture<'static, ()>>,
}

impl UpstreamSocket {
    /// The connection fails when `abort` completes, also after an upgrade.
    pub(super) fn new(socket: TcpStream, abort: impl Future<Output = ()> + Send + 'static) -> Self {
        let _ = socket.set_nodelay(true);
        Self { socket, abort: Some(Box::pin(abort)) }
    }

    fn is_aborted(&mut self, context: &mut Context<'_>) -> bool {
        self.abort.take_if(|abort| abort.as_mut().poll(context).is_ready());
        self.abort.is_none()
    }
}

impl AsyncRead for UpstreamSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_aborted(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for UpstreamSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_aborted(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let written = Pin::new(&mut self.socket).poll_write(context, bytes);
        written.map(|written| written.or(Ok(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context).map(|_| Ok(()))
    }
}
