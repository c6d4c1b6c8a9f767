//! How a machine gets its identity in a mesh, and keeps it fresh.
//!
//! `token` is what an operator hands over, `join` turns it into a certificate, `renew` turns a
//! certificate into the next one, `files` writes them and notices changes, `dial` connects with
//! whatever certificate is valid when a connection is made. Both shells use it, and `log` and `panics` with it.
//!
//! `revocation` knows which certificates have ended, and `cut` ends the connections that showed them.
//!
//! `place` puts a node's files and its `first` configuration where its `service` expects them.
//! `mistakes` and `running` are what the `check` commands of both shells share; `http` and `bucket` are how
//! both reach servers outside the mesh. `seal` closes backups and recordings with a public key, and
//! `recordings` finds and opens the latter.
//!
//! `diagnosis` has the facts that nodes tell `meshctl doctor`, and the rules that `pop-node check` shares with it.
//!
//! Deliberately not here: issuing (the control plane's), and what a configuration means.

pub mod bucket;
pub mod cut;
pub mod diagnosis;
pub mod dial;
pub mod durable;
pub mod files;
pub mod first;
pub mod http;
pub mod join;
pub mod log;
pub mod mistakes;
pub mod notify;
pub mod panics;
pub mod place;
pub mod recordings;
pub mod renew;
pub mod revocation;
pub mod running;
pub mod seal;
pub mod service;
pub mod token;
pub mod usage;
