//! Everything that desk exchanges with the mesh.

pub(crate) mod calls;
pub(crate) mod client;
pub(crate) mod events;
pub(crate) mod hooks;
pub(crate) mod reconcile;
pub(crate) mod socket;
pub(crate) mod stream;
pub(crate) mod submission;
pub(crate) mod tokens;

use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;

use crate::Desk;
use crate::access::Scope;
use crate::config::read_secret;
use crate::http::{Api, raw_routes};

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/me/phone",
        Scope::Phone,
        "Sign an agent's token for the mesh, valid for an hour",
        tokens::for_agent,
    );
    api.route(
        "GET /v1/me/supervision",
        Scope::Supervise,
        "Sign a supervisor's token for the centre socket, and for a phone to monitor calls with",
        tokens::for_supervisor,
    );
    api.route(
        "GET /v1/centre",
        Scope::Any,
        "Ask the router for its queues and skills",
        client::centre,
    );
}

/// The requests of the mesh are signed with an app's secret.
pub(crate) fn webhooks() -> Router<Arc<Desk>> {
    raw_routes! {
        "POST /mesh/events" => events::receive,
        "POST /mesh/lookup" => hooks::lookup,
        "POST /mesh/survey" => hooks::survey,
        "POST /mesh/callback" => crate::callbacks::receive,
        "POST /mesh/bot" => crate::bot::voice::answer,
        "GET /mesh/streams/{call}" => accept_audio,
        "GET /mesh/detection/{attempt}" => accept_greeting,
    }
}

async fn accept_audio(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    stream::accept(desk, request, crate::transcripts::stream::serve).await
}

async fn accept_greeting(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    stream::accept(desk, request, crate::campaigns::detection::serve).await
}

/// Reads the file each time, so that a secret can be changed without a restart.
pub(crate) fn secrets(desk: &Desk) -> Result<Vec<String>> {
    Ok(read_secret("mesh.secret_file", &desk.config.mesh.secret_file)?
        .split_whitespace()
        .map(str::to_owned)
        .collect())
}

fn unsigned() -> anyhow::Error {
    let fix = "give the app the secret in mesh.secret_file, and check both clocks";
    crate::error::bad_signature(fix)
}
