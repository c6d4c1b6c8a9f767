//! What the nodes report, combined for meshctl's commands and for the HTTP API.

pub mod calls;
pub mod doctor;
pub mod outcomes;
pub mod phones;
pub mod resources;
pub mod routers;
pub mod takeovers;
pub mod trace;
pub mod trunk_stats;
