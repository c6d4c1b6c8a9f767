//! SIGHUP reads `[control] endpoints` again. Certificates follow it by themselves
//! ([`crate::tls::rotation`]); every other key takes a restart.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};
use toml::{Table, Value};

use crate::config::Config;
use crate::control::Shared;

/// Follows the signal until the process ends. A file with a mistake changes nothing.
pub fn start(file: PathBuf, control: Arc<Shared>) -> std::io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    let running = read_table(&file);
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            match Config::load(&file) {
                Ok(config) => {
                    let endpoints = config.control.join(" ");
                    tracing::info!(endpoints, "reloaded [control] endpoints");
                    control.set_endpoints(config.control);
                    let mut keys = find_changed_keys(&running, &read_table(&file));
                    keys.retain(|key| key != "control.endpoints");
                    if !keys.is_empty() {
                        let keys = keys.join(" ");
                        tracing::warn!(keys, "changed keys take effect only after a restart");
                    }
                }
                Err(error) => tracing::error!(
                    "cannot reload [control] endpoints; keeping the old list: {error}"
                ),
            }
        }
    });
    Ok(())
}

fn read_table(file: &Path) -> Table {
    std::fs::read_to_string(file).ok().and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Returns dotted keys, without their values, which may be secret.
fn find_changed_keys(old: &Table, new: &Table) -> Vec<String> {
    let empty = Value::Table(Table::new());
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let compare = |name: &String| match [old, new].map(|table| table.get(name).unwrap_or(&empty)) {
        [Value::Table(old), Value::Table(new)] => {
            find_changed_keys(old, new).iter().map(|key| format!("{name}.{key}")).collect()
        }
        [old, new] if old == new => Vec::new(),
        _ => vec![name.clone()],
    };
    names.into_iter().flat_map(compare).collect()
}
