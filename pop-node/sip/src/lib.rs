//! SIP and SDP: messages, transactions, dialogs, digest authentication and offer/answer.
//!
//! No clock, socket, disk, RNG or environment: randomness is a seed given to `new`.

pub mod sdp;
pub mod sip;
