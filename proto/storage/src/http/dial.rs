//! Connects to the first of a name's addresses that answers, as in RFC 8305 §5.
//!
//! Tried one after another, the address of a host without power would use up the whole timeout.

use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;

use super::Proxy;

const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// A proxy is given addresses and not the name, which it might resolve to one that is out of reach. The caller limits
/// the time.
pub async fn dial(
    addresses: &[SocketAddr],
    proxy: Option<&Proxy>,
) -> Result<(TcpStream, SocketAddr)> {
    let attempt = |address: SocketAddr| async move {
        // A name may stand for loopback, which at the proxy is another host.
        let stream = match proxy.filter(|proxy| proxy.applies_to(&address.ip().to_string())) {
            Some(proxy) => proxy.tunnel(&address.to_string()).await,
            None => TcpStream::connect(address).await,
        };
        Ok((stream?, address))
    };
    let mut attempts = FuturesUnordered::new();
    let mut outcome = Err(ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        attempts.push(attempt(*address));
        match tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(failure)) => outcome = failure,
            Ok(None) | Err(_) => {}
        }
    }
    while outcome.is_err()
        && let Some(next) = attempts.next().await
    {
        outcome = next;
    }
    outcome
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_silent_and_a_refusing_address_are_passed_over() {
        let bind = || {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            (socket.local_addr().unwrap(), socket)
        };
        let (refusing, _bound) = bind();
        let (silent, socket) = bind();
        // With a full backlog, the kernel drops further SYNs.
        let _listener = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let living = listener.local_addr().unwrap();

        assert_eq!(dial(&[silent, refusing, living], None).await.unwrap().1, living);
        assert_eq!(dial(&[refusing], None).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        assert!(dial(&[], None).await.is_err());
    }
}
