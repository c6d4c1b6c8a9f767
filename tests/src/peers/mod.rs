//! Real peers: programs of others that must understand us.

pub mod asterisk;
pub mod bfd;
pub mod config;
pub mod dnsmasq;
pub mod kamailio;
pub mod linphone;
pub mod quality;
pub mod rpki;
pub mod rtpengine;
pub mod tone;

pub use chaos::lab::routers as bgp;
pub use chaos::peers::{baresip, sipp};
