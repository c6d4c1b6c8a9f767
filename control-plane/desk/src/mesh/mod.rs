//! Everything that desk exchanges with the mesh.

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
use axum::extract::{Path, Request, State};
use axum::routing::{get, post};

use crate::Desk;
use crate::access::Scope;
use crate::config::read_secret;
use crate::http::{Api, timed};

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
    type Shared = State<Arc<Desk>>;
    Router::new()
        .route(
            "/mesh/events",
            post(async |State(desk): Shared, request: Request| {
                timed("POST /mesh/events", events::receive(&desk, request)).await
            }),
        )
        .route(
            "/mesh/lookup",
            post(async |State(desk): Shared, request: Request| {
                timed("POST /mesh/lookup", hooks::lookup(&desk, request)).await
            }),
        )
        .route(
            "/mesh/callback",
            post(async |State(desk): Shared, request: Request| {
                timed("POST /mesh/callback", crate::callbacks::receive(&desk, request)).await
            }),
        )
        .route(
            "/mesh/bot",
            post(async |State(desk): Shared, request: Request| {
                timed("POST /mesh/bot", Box::pin(crate::bot::voice::answer(&desk, request))).await
            }),
        )
        .route(
            "/mesh/streams/{call}",
            get(async |State(desk): Shared, Path(call): Path<String>, request: Request| {
                let own = desk.clone();
                let serve = async move |socket| {
                    crate::transcripts::stream::serve(&own, &call, socket).await
                };
                timed("GET /mesh/streams/{call}", async { stream::accept(&desk, request, serve) })
                    .await
            }),
        )
        .route(
            "/mesh/detection/{attempt}",
            get(async |State(desk): Shared, Path(attempt): Path<String>, request: Request| {
                let own = desk.clone();
                let serve = move |socket| crate::campaigns::detection::serve(own, attempt, socket);
                timed("GET /mesh/detection/{attempt}", async {
                    stream::accept(&desk, request, serve)
                })
                .await
            }),
        )
        .route(
            "/mesh/survey",
            post(async |State(desk): Shared, request: Request| {
                timed("POST /mesh/survey", hooks::survey(&desk, request)).await
            }),
        )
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
    crate::error::refuse(
        axum::http::StatusCode::UNAUTHORIZED,
        "BAD_SIGNATURE",
        "the signature is missing, wrong or old",
        fix,
    )
}
