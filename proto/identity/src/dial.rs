//! gRPC connections over TLS whose certificates may change while the process runs.
//!
//! Each new connection takes the configuration of that moment; open ones stay as they are, until the
//! certificate of their server is revoked.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::cut::ClosableStream;
use crate::revocation::{Holder, Revocations};

/// What connections are made with.
#[derive(Debug, Clone)]
pub struct Tls {
    /// The configuration of the moment.
    pub config: watch::Receiver<Arc<ClientConfig>>,
    /// Servers that are not spoken to.
    pub revocations: Revocations,
}

/// A handshake takes two round trips; longer than this and another node is tried.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// One that never changes.
pub fn fixed(config: ClientConfig) -> Tls {
    let (sender, receiver) = watch::channel(Arc::new(config));
    drop(sender);
    Tls { config: receiver, revocations: Revocations::default() }
}

/// An endpoint for [`channel`]: without TLS of its own.
pub fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?.tcp_nodelay(true))
}

/// A channel that connects when first used. `name` is what the server's certificate must carry.
pub fn channel(endpoint: &Endpoint, name: ServerName<'static>, tls: Tls) -> Channel {
    endpoint.connect_with_connector_lazy(Dialer { name, tls })
}

struct Dialer {
    name: ServerName<'static>,
    tls: Tls,
}

type Dialed = TokioIo<ClosableStream<TlsStream<TcpStream>>>;

impl Service<Uri> for Dialer {
    type Response = Dialed;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Dialed>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let name = self.name.clone();
        let mut config = (**self.tls.config.borrow()).clone();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let revocations = self.tls.revocations.clone();
        Box::pin(async move {
            let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
            let stream = TcpStream::connect(authority).await?;
            let _ = stream.set_nodelay(true); // Only latency is lost.
            let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
            let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await??;
            let leaf = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
            let Some(holder) = leaf.and_then(|leaf| Holder::of(leaf)) else {
                return Err(io::Error::other("its certificate does not identify a mesh node"));
            };
            if revocations.cover(&holder) {
                return Err(io::Error::other("its certificate was revoked"));
            }
            Ok(TokioIo::new(ClosableStream::new(stream, revocations.wait_for(holder))))
        })
    }
}
