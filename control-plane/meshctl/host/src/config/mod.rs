//! A host: its settings, paths, services and ports.
//!
//! `host.toml` holds each name and address once. [`keys`] derives what the services' own files say about
//! them, and [`document`] writes just those keys, so that the rest of each file belongs to the operator.

pub(crate) mod document;
pub(crate) mod identities;
mod keys;
mod layout;
mod pair;
mod ports;
mod role;
mod service;
mod settings;
mod state;

pub(crate) use keys::{DATABASE_CA, DATABASE_CERT, DATABASE_SOCKET_DIR};
pub use layout::Layout;
pub(crate) use ports::{Listener, Port, Protocol};
pub use role::Role;
pub(crate) use service::{Config, named_paths};
pub use settings::Settings;
pub(crate) use settings::{
    Certificate, DailyBackup, Detected, Floating, LETS_ENCRYPT, Replication,
};
pub(crate) use state::State;

/// The name in the certificate of root's `meshctl`.
pub(crate) const OPERATOR: &str = "admin";

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Host {
    pub layout: Layout,
    pub settings: Settings,
}

#[cfg(test)]
impl Host {
    pub(crate) fn example() -> Self {
        let mut settings = Settings::new("voice.example.com", "you@example.com");
        settings.address = [10, 0, 0, 5].into();
        settings.public = Some([203, 0, 113, 5].into());
        Self { layout: Layout::default(), settings }
    }
}
