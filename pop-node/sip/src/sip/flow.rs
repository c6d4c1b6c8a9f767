//! Where a message came from or goes to.

use std::net::SocketAddr;

use proto::id::TrunkId;
use sha2::{Digest, Sha256};

use super::Uri;

/// SIP runs over one of these (RFC 3261 §18).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Transport {
    /// Messages in the byte stream are framed by Content-Length.
    Tcp,
    Tls,
    Udp,
    /// Each WebSocket message is one SIP message (RFC 7118).
    Ws,
    Wss,
}

impl Transport {
    /// Returns the transport by which a trunk is called.
    pub fn of(trunk: &proto::control::Trunk) -> Self {
        use proto::control::Transport as Stored;
        match trunk.transport() {
            Stored::Tcp => Self::Tcp,
            Stored::Tls => Self::Tls,
            Stored::Udp | Stored::Unspecified => Self::Udp,
        }
    }

    /// The case of the name is ignored.
    pub fn parse(name: &str) -> Option<Self> {
        let all = [Self::Tcp, Self::Tls, Self::Udp, Self::Ws, Self::Wss];
        all.into_iter().find(|transport| name.eq_ignore_ascii_case(transport.as_param()))
    }

    /// Returns the port of an address that names none (RFC 3261 §19.1.2).
    pub const fn default_port(self) -> u16 {
        match self {
            Self::Tcp | Self::Udp => 5060,
            Self::Tls => 5061,
            Self::Ws => 80,
            Self::Wss => 443,
        }
    }

    /// Returns true if the transport retransmits by itself (RFC 3261 §17: no timers A, E, G; D, I, J, K
    /// zero).
    pub const fn is_reliable(self) -> bool {
        !matches!(self, Self::Udp)
    }

    pub const fn is_encrypted(self) -> bool {
        matches!(self, Self::Tls | Self::Wss)
    }

    pub const fn is_websocket(self) -> bool {
        matches!(self, Self::Ws | Self::Wss)
    }

    pub const fn as_via(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::Tls => "TLS",
            Self::Udp => "UDP",
            Self::Ws => "WS",
            Self::Wss => "WSS",
        }
    }

    /// Returns the name in addresses and, except for `wss`, in the `transport` parameter of a URI.
    pub const fn as_param(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Udp => "udp",
            Self::Ws => "ws",
            Self::Wss => "wss",
        }
    }
}

/// A tag stands for the id of a trunk where that would be too dear to copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TrunkTag(u64);

impl TrunkTag {
    /// The trunk is not known.
    pub const NONE: Self = Self(0);

    /// Returns the tag of a trunk. The hash is a strong one, so that nobody can name a trunk to pass for
    /// another.
    pub fn of(trunk: &TrunkId) -> Self {
        let hash = Sha256::digest(trunk.as_str().as_bytes());
        Self(hash.iter().take(8).fold(0, |tag, byte| tag << 8 | u64::from(*byte)))
    }
}

/// A flow is one direction of SIP traffic: our socket, the far address, and for TCP the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Flow {
    pub transport: Transport,
    pub local: SocketAddr,
    pub remote: SocketAddr,
    /// The shell numbers TCP connections. 0 stands for UDP, or for "reuse or open one to `remote`".
    pub connection: u64,
    /// The trunk whose settings decide which address we advertise, and what the peer's certificate
    /// must prove.
    pub trunk: TrunkTag,
}

impl Flow {
    /// Returns a flow of no particular trunk or connection.
    pub const fn new(transport: Transport, local: SocketAddr, remote: SocketAddr) -> Self {
        Self { transport, local, remote, connection: 0, trunk: TrunkTag::NONE }
    }

    pub const fn udp(local: SocketAddr, remote: SocketAddr) -> Self {
        Self::new(Transport::Udp, local, remote)
    }

    /// Returns a TCP flow for which the shell shall reuse or open a connection.
    pub const fn tcp(local: SocketAddr, remote: SocketAddr) -> Self {
        Self::new(Transport::Tcp, local, remote)
    }

    /// Returns true if this flow is plain and the other one is not. A plain WebSocket exists only on loopback,
    /// behind a proxy that ends TLS, so a page may move there from a secure one.
    pub fn is_weaker_than(&self, other: &Self) -> bool {
        let are_websockets = self.transport.is_websocket() && other.transport.is_websocket();
        other.transport.is_encrypted() && !self.transport.is_encrypted() && !are_websockets
    }

    /// Returns where the peer takes new connections, given the next hop of its dialog. What we dialed once
    /// can be dialed again, but the port that a peer came from cannot.
    pub fn listening_address(&self, hop: &Uri) -> SocketAddr {
        match self.connection {
            0 => self.remote,
            _ => SocketAddr::new(self.remote.ip(), self.port_of(hop)),
        }
    }

    /// Returns the flow to the next hop of a dialog once the connection is gone. The transport stays.
    #[must_use]
    pub fn redial(&self, hop: &Uri) -> Self {
        let named = hop.host_ip().filter(|ip| ip.is_ipv4() == self.local.is_ipv4());
        let named = named.map(|ip| SocketAddr::new(ip, self.port_of(hop)));
        Self { remote: named.unwrap_or(self.listening_address(hop)), connection: 0, ..*self }
    }

    fn port_of(&self, hop: &Uri) -> u16 {
        hop.port.unwrap_or(self.transport.default_port())
    }

    /// Returns true if an error on `failed` concerns messages that were sent on `self`.
    pub fn is_hit_by(&self, failed: &Self) -> bool {
        let is_same = match (self.connection, failed.connection) {
            // Each trunk has a TLS connection of its own.
            (0, _) | (_, 0) => self.transport != Transport::Tls || self.trunk == failed.trunk,
            (ours, theirs) => ours == theirs,
        };
        self.transport == failed.transport && self.remote == failed.remote && is_same
    }
}
