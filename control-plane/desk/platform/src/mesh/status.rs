//! What desk tells the application nodes about itself, for `meshctl health`, the doctor and the console.

use std::collections::BTreeMap;

use anyhow::Result;
use axum::extract::Request;
use axum::response::Response;
use mesh_host::diagnosis::facts::DeskStatus;

use crate::Desk;
use crate::health::find_database_problem;
use crate::http::limits::trust;
use crate::settings::{Section as _, Settings};
use crate::store::Db;

const CHANNEL_ERRORS: &str = "channel_errors";

pub async fn load_channel_errors(db: &mut Db) -> Result<BTreeMap<String, String>> {
    let text = db.meta(CHANNEL_ERRORS).await?;
    Ok(text.map(|text| serde_json::from_str(&text)).transpose()?.unwrap_or_default())
}

pub async fn save_channel_errors(db: &mut Db, errors: &BTreeMap<String, String>) -> Result<()> {
    db.set_meta(CHANNEL_ERRORS, &serde_json::to_string(errors)?).await.map(drop)
}

/// Needs no database to authenticate, so that it can report one that is down.
pub(super) async fn get(desk: &Desk, request: Request) -> Result<Response> {
    let (head, _) = request.into_parts();
    super::require_node_signature(desk, &head.headers, [DeskStatus::PATH])?;
    trust(&head);
    let mut status = DeskStatus {
        database_error: find_database_problem(desk).await.map(str::to_owned),
        has_older_settings: desk.config.has_changed(),
        ..DeskStatus::default()
    };
    if status.database_error.is_none() {
        let mut db = desk.store.read().await?;
        status.channel_errors = load_channel_errors(&mut db).await?;
        status.replication = crate::host_reports::read(desk, &mut db).await?;
        status.reconnects = Settings::load(&mut db).await?.reconnect_dropped_calls;
    }
    Ok(mesh_web::request::json(&status))
}
