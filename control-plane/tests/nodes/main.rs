//! Real control nodes on loopback. One program with a story a module: each further program would
//! compile the gRPC clients again.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "a test may panic and speak"
)]

#[path = "../cluster/mod.rs"]
mod cluster;

mod api_refusals;
mod api_tokens;
mod apply;
mod apps;
mod backups;
mod catch_up;
mod centres;
mod config;
mod costly_mistakes;
mod damage;
mod fencing;
mod identities;
mod imports;
mod liveness;
mod members;
mod objects;
mod profiles;
mod prometheus;
mod renewal;
mod routing;
mod sealed;
mod secrets;
mod security;
mod team_gateway;
mod three_nodes;
mod versions;
