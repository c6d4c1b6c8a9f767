//! Lets media threads do the QUIC work of their own datagrams.
//!
//! Handing a burst to tokio and back costs more than encrypting and sending it. So the thread that wakes one
//! of quinn's tasks also polls it ([`task`]), and media threads read the overlay's sockets while media flows
//! ([`socket`]). tokio does both at all other times, and keeps the timers.

mod socket;
mod task;

pub use socket::OverlaySocket;
pub(crate) use task::{Executor, SharedRuntime};
