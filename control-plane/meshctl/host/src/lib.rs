//! Setting up, growing, backing up and restoring the hosts of a mesh.
//!
//! [`config`] describes a host, and [`up`] makes the machine match it.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests read their own files"))]

pub mod backup;
pub mod config;
pub mod connection;
pub mod dns;
pub mod down;
pub mod hosts;
pub mod init;
pub mod join;
pub mod notifications;
mod objects;
pub mod probe;
mod reach;
pub mod recovery;
pub mod replication;
pub mod restore;
pub mod setup;
pub mod up;
