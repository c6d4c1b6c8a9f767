//! The pure core of the control plane: what must be agreed across regions, and how.
//!
//! [`command`] checks what may be proposed, [`replica`] agrees on an order (raft), [`state`] applies it (total
//! and deterministic), [`watch`] keeps the last changes for watchers, [`liveness`] finds which POPs are gone.
//! The crate has no clock, socket, disk or thread: ticks, wall time, peer messages and completed writes go in,
//! [`replica::ReplicaCommand`]s come out.

pub mod access;
mod check;
pub mod command;
pub mod config;
pub mod group;
pub mod level;
pub mod liveness;
pub mod object;
pub mod replica;
pub mod secrets;
pub mod state;
pub mod watch;
