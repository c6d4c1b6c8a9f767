//! What a browser's leg exchanges with its call, and with the shell that speaks STUN and DTLS for it.

use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use proto::id::LegId;

use crate::srtp::SrtpKeys;

/// The SHA-256 of a DTLS certificate (RFC 8122 §5).
pub type Fingerprint = [u8; 32];

/// Our `a=ice-ufrag` and `a=ice-pwd` (RFC 8839 §5.4).
#[derive(Clone, PartialEq, Eq)]
pub struct IceCredentials {
    pub ufrag: String,
    pub password: String,
}

impl fmt::Debug for IceCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IceCredentials").field("ufrag", &self.ufrag).finish_non_exhaustive()
    }
}

/// The transport of a browser's leg, as offer and answer have it so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowserParams {
    /// The credentials in use, and those of an ICE restart that we have offered.
    pub ice: Vec<IceCredentials>,
    /// The browser's. It may connect before its answer has arrived.
    pub fingerprint: Option<Fingerprint>,
    /// The one SSRC that the leg sends with. It must be new under `keys`.
    pub ssrc: u32,
    /// The keys of an earlier handshake, which make a new one unnecessary.
    pub keys: Option<SrtpKeys>,
    /// The browser was told to connect to this leg. Until then nothing is its fault.
    pub is_expected: bool,
    /// Its page has lost its WebSocket, and has no new one.
    pub is_detached: bool,
}

/// Why a browser's leg cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BrowserFault {
    /// No connectivity check has ever arrived.
    Ice,
    /// ICE connected, but the DTLS handshake failed or did not end.
    Dtls,
    /// The browser's certificate is not the one that its description names.
    Fingerprint,
    /// The browser was connected, and its packets stopped.
    Lost,
}

impl BrowserFault {
    pub const ALL: [Self; 4] = [Self::Ice, Self::Dtls, Self::Fingerprint, Self::Lost];

    /// Returns the name in records and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ice => "ice_failed",
            Self::Dtls => "dtls_failed",
            Self::Fingerprint => "wrong_fingerprint",
            Self::Lost => "browser_lost",
        }
    }
}

/// A STUN or DTLS packet for the shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandshakePacket {
    pub leg: LegId,
    pub source: SocketAddr,
    pub bytes: Bytes,
    pub kind: HandshakeKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeKind {
    /// A connectivity check that names these credentials, and is yet to be authenticated.
    Stun(IceCredentials),
    /// DTLS from an address that passed a check.
    Dtls,
    /// The same after the handshake. The browser may have missed our last flight.
    LateDtls,
}

/// What the shell made of a leg's STUN and DTLS packets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeStep {
    /// A connectivity check was authentic.
    Checked {
        source: SocketAddr,
        is_nominated: bool,
        response: Bytes,
    },
    /// A DTLS datagram for the browser.
    Send {
        dst: SocketAddr,
        bytes: Bytes,
    },
    /// The handshake ended with a peer whose certificate has this fingerprint.
    Done {
        keys: Box<SrtpKeys>,
        fingerprint: Fingerprint,
    },
    Failed,
}
