//! A POP's shell: sockets, clocks, disks and certificates around the pure core `pop_core`.
//!
//! Reading order: [`run`] puts it together; [`signaling`] is the loop that owns the calls,
//! [`media`] the thread that owns packets, [`bgp`] data from routers, [`link`] QUIC to other POPs,
//! [`control`] the control plane's client. Nothing here decides what a call does.

pub mod admin;
pub mod announce;
pub mod app_child;
pub mod backoff;
pub mod bgp;
pub mod callers;
pub mod cdr;
pub mod check;
pub mod clock;
pub mod config;
pub mod control;
mod cpu;
pub mod drops;
pub mod erase;
pub mod export;
pub mod facts;
pub mod failures;
mod json;
pub mod link;
pub mod log;
pub mod media;
pub mod outbox;
pub mod quality;
pub mod quic;
pub mod reload;
pub mod resolve;
pub mod run;
pub mod signaling;
pub mod signs;
pub mod sip_tls;
pub mod sockets;
pub mod supervisor;
pub mod telemetry;
pub mod tls;
pub mod webrtc;
