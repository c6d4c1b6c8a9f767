//! The client of a WebSocket that a proxy on this host has opened (`[phones] behind_proxy`).
//!
//! The request is only peeked at, before the connection is counted. So limits, bans and registrations all see
//! the client's address, and the handshake reads the request as usual.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::IO_TIMEOUT;

/// Further connections wait in the listen backlog.
pub(super) const PENDING_MAX: usize = 1_024;
const HEAD_BYTES_MAX: usize = 32 << 10;
/// A socket with unread bytes stays readable, so the rest of a request must be polled for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the client's address with the proxy's port, which tells its connections apart. Returns `None` if the
/// request is late, too long or names no valid address.
pub(super) async fn client(socket: &TcpStream, peer: SocketAddr) -> Option<SocketAddr> {
    let peek = async {
        socket.readable().await.ok()?;
        let mut buffer = vec![0; HEAD_BYTES_MAX];
        loop {
            let length = socket.peek(&mut buffer).await.ok()?;
            let text = String::from_utf8_lossy(buffer.get(..length)?);
            if let Some((head, _)) = text.split_once("\r\n\r\n") {
                return Some(SocketAddr::new(address(head, peer.ip())?, peer.port()));
            }
            if length == 0 || length == HEAD_BYTES_MAX {
                return None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(IO_TIMEOUT, peek).await.ok()?
}

/// Only the last entry is the proxy's own. A request without the header comes from a program on this host.
fn address(head: &str, peer: IpAddr) -> Option<IpAddr> {
    let mut fields = head.rsplit("\r\n").filter_map(|line| line.split_once(':'));
    match fields.find(|(name, _)| name.eq_ignore_ascii_case("x-forwarded-for")) {
        Some((_, hops)) => {
            Some(hops.rsplit(',').next()?.trim().parse::<IpAddr>().ok()?.to_canonical())
        }
        None => Some(peer),
    }
}

#[cfg(test)]
mod tests {
    use pop_sip::sip::{Flow, Transport};

    use super::*;

    #[test]
    fn only_the_last_entry_counts_and_it_must_be_an_address() {
        for (fields, expected) in [
            ("Host: a", Some("127.0.0.1")),
            (
                "X-Forwarded-For: 192.0.2.1\r\nx-forwarded-for: 192.0.2.2, 192.0.2.3",
                Some("192.0.2.3"),
            ),
            (
                "X-Forwarded-For: ::ffff:192.0.2.1\r\nOrigin: x-forwarded-for: ::1",
                Some("192.0.2.1"),
            ),
            ("X-Forwarded-For: 192.0.2.1, unknown", None),
        ] {
            let found = address(&format!("GET /sip HTTP/1.1\r\n{fields}"), [127, 0, 0, 1].into());
            assert_eq!(found.map(|ip| ip.to_string()).as_deref(), expected, "{fields}");
        }
    }

    #[test]
    fn a_page_may_move_behind_a_proxy_but_a_tls_phone_may_not() {
        let at = SocketAddr::from(([127, 0, 0, 1], 8080));
        let flow = |transport| Flow::new(transport, at, at);
        assert!(!flow(Transport::Ws).is_weaker_than(&flow(Transport::Wss)));
        assert!(flow(Transport::Ws).is_weaker_than(&flow(Transport::Tls)));
        assert!(flow(Transport::Tcp).is_weaker_than(&flow(Transport::Wss)));
    }
}
