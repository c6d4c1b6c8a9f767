//! What goes into and comes out of [`Endpoint`](super::Endpoint): plain data.

use std::fmt;

use bytes::Bytes;

use crate::sip::flow::Flow;
use crate::sip::message::{Request, Response};
use crate::sip::text::Text;
use crate::sip::transaction::TimerValues;

/// Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientTx(pub(super) u64);

/// Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerTx(pub(super) u64);

#[derive(Clone, Debug)]
pub struct Config {
    pub timers: TimerValues,
    /// Branches, tags and Call-IDs follow from it. It must be new at each start.
    pub secret: u128,
    /// With more transactions alive than this, new requests get 503. Each costs about 3 KiB.
    pub max_transactions: usize,
    /// The value of User-Agent and Server, which are left out if it is empty.
    pub user_agent: Text,
    /// The option tags that we accept in Require.
    pub supported: Vec<Text>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            timers: TimerValues::default(),
            secret: 0,
            max_transactions: 50_000,
            user_agent: Text::default(),
            supported: Vec::new(),
        }
    }
}

/// What is kept of an INVITE of ours while a 2xx to it may still come.
#[derive(Clone, Debug)]
pub struct SentInvite {
    /// It has at least its Request-URI, Route and credentials.
    pub request: Request,
    pub flow: Flow,
    /// It is a re-INVITE (RFC 3261 §14).
    pub in_dialog: bool,
    /// See [`Endpoint::label`](super::Endpoint::label).
    pub label: Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many SIP transactions")]
pub struct Overloaded;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailReason {
    /// Timer B or F fired, or a cancelled INVITE got no answer. It counts as 408 (RFC 3261 §8.1.3.1).
    Timeout,
    /// The transport failed: treat as 503 (RFC 3261 §8.1.3.1).
    Transport,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new request came, never ACK or CANCEL. An INVITE has been answered 100 already.
    Request {
        /// The user answers with [`Endpoint::respond`](super::Endpoint::respond).
        tx: ServerTx,
        flow: Flow,
        /// The topmost Via is stamped.
        request: Request,
    },
    /// The caller cancelled: answer the INVITE `tx` with 487. The CANCEL has been answered.
    Cancelled {
        /// The transaction of the INVITE.
        tx: ServerTx,
        request: Request,
    },
    /// The ACK to the 2xx of `tx` came. It is reported once.
    Ack {
        /// The transaction of the INVITE.
        tx: ServerTx,
        flow: Flow,
        /// The ACK may carry the answer SDP.
        request: Request,
    },
    /// A provisional or final response came. A 2xx to INVITE must be answered with
    /// [`Endpoint::send_ack`](super::Endpoint::send_ack); the 2xx of another fork comes as a further event.
    Response { tx: ClientTx, response: Response },
    /// No final response will come.
    ClientFailed { tx: ClientTx, reason: FailReason },
    /// Our 2xx to the INVITE of `tx` was never acknowledged: send BYE (RFC 3261 §13.3.1.4).
    AckMissing {
        /// The transaction of the INVITE.
        tx: ServerTx,
    },
    /// Our reliable provisional response to the INVITE of `tx` was never acknowledged: refuse the
    /// INVITE with 5xx (RFC 3262 §3).
    PrackMissing {
        /// The transaction of the INVITE.
        tx: ServerTx,
    },
}

#[derive(Clone, PartialEq, Eq)]
pub struct Transmit {
    pub flow: Flow,
    pub bytes: Bytes,
}

impl fmt::Debug for Transmit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.bytes.split(|b| *b == b' ').next().unwrap_or_default();
        let word = String::from_utf8_lossy(word);
        write!(f, "Transmit({word}…, {} B to {:?})", self.bytes.len(), self.flow)
    }
}
