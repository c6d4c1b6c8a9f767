//! Real control nodes with what their hosts have: disks (as root), `dig`, curl, a server that speaks S3.
//! `tests/run e2e` runs it.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "a test may panic and speak"
)]

#[path = "../cluster/mod.rs"]
mod cluster;

mod console;
mod disks;
mod dns;
mod objects;
mod power_loss;
mod uplink;
