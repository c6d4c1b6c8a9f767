//! `meshctl apply --release`

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::write::new_options;
use proto::control::{ApplyConfigRequest, ConfigChange, ConfigEntry, ListConfigRequest};
use serde_json::json;

use super::{client, list};

pub(super) async fn run(keys: &[String], mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut changes = Vec::new();
    let mut lines = Vec::new();
    for key in BTreeSet::from_iter(keys) {
        let ConfigEntry { key, object, etag, set } = fetch(key, mesh).await?;
        if set.is_empty() {
            lines.push(format!("{key} is in no set"));
        } else {
            lines.push(format!("{key} released from set {set}: remove it from that set's files"));
            changes.push(ConfigChange { key, etag, object });
        }
    }
    let released: Vec<_> = changes.iter().map(|change| change.key.clone()).collect();
    if !released.is_empty() {
        let request = ApplyConfigRequest {
            options: new_options(),
            changes,
            take_over: true,
            no_set: true,
            ..ApplyConfigRequest::default()
        };
        mesh.call(request, async |channel, request| client(channel).apply(request).await).await?;
    }
    printer.done(&json!({ "released": released }), &lines.join("\n"))
}

async fn fetch(key: &str, mesh: &Mesh) -> Result<ConfigEntry> {
    ensure!(!key.is_empty(), "--release is empty: give a key such as centres/acme");
    // Files list menus apart from other apps.
    let key = key.strip_prefix("menus/").map_or_else(|| key.to_owned(), |id| format!("apps/{id}"));
    let request = ListConfigRequest { key: key.clone(), ..ListConfigRequest::default() };
    let (_, mut entries) = list(request, mesh).await?;
    entries.pop().with_context(|| format!("there is no {key}: `meshctl export` lists the objects"))
}
