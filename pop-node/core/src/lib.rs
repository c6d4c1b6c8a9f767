//! The calls of a POP, above `pop_sip` and `pop_media`: admission, routing, the B2BUA and call failover.
//! Input and time go in, effects come out.
//!
//! No clock, socket, disk, RNG or environment: randomness is a seed given to `new`.

#[cfg(test)]
mod abuse_patterns;
mod admission;
pub mod bans;
pub mod billing;
pub mod call;
pub mod caller;
pub mod capacity;
pub mod caps;
pub mod dialplan;
#[cfg(test)]
mod fixtures;
pub mod health;
pub mod history;
mod messaging;
pub mod node_hint;
pub mod pop;
mod probe;
pub mod random;
mod registrar;
mod resources;
pub mod route;
mod screening;
pub mod sickness;
pub mod stir;
pub mod symptoms;
mod takeover;
pub mod token;
pub mod view;
