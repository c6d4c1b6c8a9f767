//! Installs a gateway where its unit expects it.

use anyhow::{Result, ensure};
use mesh_host::service::start_unit;
use meshctl_client::table::Printer;
use meshctl_client::text;
use serde_json::json;

use super::Gateway;
use crate::config::{Layout, Role};

/// Leaves alone what an earlier run wrote, which may have been renewed or edited since.
pub(super) fn install(gateway: &Gateway, ca: &str, start: bool, printer: &Printer) -> Result<()> {
    let layout = Layout::default();
    let owner = Some(Role::Gateway);
    let home = layout.home(Role::Gateway);
    let config = layout.config(Role::Gateway);
    let unit = Role::Gateway.unit();
    let stored_ca = layout.ca(owner);
    ensure!(
        if stored_ca.exists() { text::read(&stored_ca)?.contains(ca) } else { !config.exists() },
        "this host already has another gateway: to start over, stop {unit} and remove {} and {}",
        config.display(),
        home.display()
    );
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let mut text = gateway.config.clone();
    for (name, content) in
        [("ca.pem", ca), ("console.pem", &gateway.pem), ("web.pem", &gateway.web_pem)]
    {
        let path = home.join(name);
        if !path.exists() {
            layout.write(owner, &path, content, 0o600)?;
        }
        layout.give(owner, &path)?;
        text = text.replace(&format!("{name:?}"), &format!("{path:?}"));
    }
    if !config.exists() {
        layout.write(None, &config, &text, 0o644)?;
    }
    if start {
        start_unit(&unit)?;
    }
    let state =
        if start { "started".into() } else { format!("next: systemctl enable --now {unit}") };
    let sentence = format!("the gateway: {}, {state}", config.display());
    printer.done(&json!({ "config": config, "started": start }), &sentence)
}
