//! SIP (RFC 3261): messages, framing, transactions, dialogs, digest.
//!
//! Standards: RFC 3261, RFC 6026 (2xx to INVITE), RFC 3262 (PRACK), RFC 3581 (rport), RFC 5626 §3.5.1 (keep-alive),
//! RFC 7616 and RFC 8760 (digest).
//! Invariants: nothing here panics on network input; every message that is dropped or answered
//! without the transaction user has a [`Reason`] that is counted.
//! Deliberately not here: sockets, DNS (RFC 3263), registrar, forking proxy, S/MIME.
//!
//! No crate does this: dialogs have to be data that can move between POPs, and those there are lose headers or refuse
//! valid messages at the edge.
//! Scripts: `testdata/sip/*.txt`; torture messages: `testdata/torture.txt`.

mod advertised;
pub mod answers;
mod counters;
mod dialog;
pub mod digest;
pub mod echo;
mod endpoint;
mod flow;
pub mod framing;
mod header;
mod lex;
mod message;
pub mod multipart;
mod nat;
mod params;
mod parse;
pub mod peek;
mod status;
mod text;
mod transaction;
mod uri;
mod value;

pub use advertised::AdvertisedHosts;
pub use counters::{Counters, Reason};
pub use dialog::{Dialog, DialogError, DialogId, DialogState};
pub use endpoint::{
    ClientTx, Config, Endpoint, Event, FailReason, Overloaded, SentInvite, ServerTx, Transmit,
};
pub use flow::{Flow, Transport, TrunkTag};
pub use header::{Header, HeaderName, HeaderValue, Headers};
pub use message::{Message, Method, Request, Response};
pub use nat::is_public;
pub use params::Params;
pub use parse::{MAX_HEADERS, MAX_MESSAGE_BYTES, Malformed, ParseError, parse};
pub use status::{Status, StatusClass};
pub use text::Text;
pub use transaction::{Timer, TimerValues};
pub use uri::{Scheme, Uri};
pub use value::{CSeq, NameAddr, RAck, Refresher, SessionExpires, Via};

#[cfg(test)]
mod tests;
