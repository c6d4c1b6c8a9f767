//! The pure core of a POP: protocol logic as values. Input and time go in, effects come out.
//!
//! No clock, socket, disk, RNG or environment: randomness is a seed given to `new`.

#[cfg(test)]
mod abuse_patterns;
mod admission;
pub mod bans;
pub mod bgp;
pub mod call;
pub mod caller;
pub mod caps;
pub mod codec;
pub mod dialplan;
pub mod health;
pub mod history;
pub mod media;
mod messaging;
pub mod overlay;
pub mod pop;
mod probe;
pub mod quality;
mod random;
mod registrar;
mod resources;
pub mod route;
pub mod rtp;
pub mod sdp;
pub mod sickness;
pub mod sip;
pub mod srtp;
pub mod symptoms;
mod takeover;
pub mod view;
