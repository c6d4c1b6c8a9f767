//! The shell of a POP with real sockets, a part of it a module.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "a test may panic and speak"
)]

mod common;
mod mutate;

mod bgp;
mod centre;
mod check;
mod control;
mod families;
mod jobs;
mod link;
mod media;
mod outbox;
mod process;
mod recording;
mod rtr;
mod webrtc;
