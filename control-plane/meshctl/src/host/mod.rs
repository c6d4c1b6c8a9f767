//! A host that `meshctl up` manages: its settings, paths, services and ports.
//!
//! `host.toml` holds each name and address once. [`keys`] derives what the services' own files say about
//! them, and [`document`] writes just those keys, so that the rest of each file belongs to the operator.

pub(crate) mod document;
pub(crate) mod identities;
pub(crate) mod keys;
mod layout;
mod ports;
mod role;
mod settings;
mod state;

pub(crate) use layout::Layout;
pub(crate) use ports::{Listener, Port, Protocol};
pub(crate) use role::Role;
pub(crate) use settings::{Certificate, DailyBackup, Detected, LETS_ENCRYPT, Settings};
pub(crate) use state::State;

/// The name in the certificate of root's `meshctl`.
pub(crate) const OPERATOR: &str = "admin";

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Host {
    pub(crate) layout: Layout,
    pub(crate) settings: Settings,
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
