//! SIGHUP reads `[control] endpoints` again. Certificates follow it by themselves
//! ([`crate::tls::rotation`]); every other key takes a restart.

use std::path::PathBuf;
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};

use crate::config::Config;
use crate::control::Shared;

/// Follows the signal until the process ends. A file with a mistake changes nothing.
pub fn start(file: PathBuf, control: Arc<Shared>) -> std::io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            match Config::load(&file) {
                Ok(config) => {
                    let endpoints = config.control.join(" ");
                    tracing::info!(endpoints, "reloaded [control] endpoints");
                    control.set_endpoints(config.control);
                }
                Err(error) => tracing::error!(
                    "cannot reload [control] endpoints; keeping the old list: {error}"
                ),
            }
        }
    });
    Ok(())
}
