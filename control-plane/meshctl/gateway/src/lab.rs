//! `/lab`: the chaos panel's requests, relayed to the socket of `chaos lab up` or `chaos demo`.
//!
//! The lab takes and returns one line of JSON (`chaos/src/live/protocol.rs`), and validates faults
//! itself. Its other requests cannot be reached from here.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::http::{self, read_json};
use crate::problem::Problem;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

#[derive(Deserialize)]
struct LabResponse {
    error: Option<String>,
    facts: Value,
}

pub(crate) fn routes(socket: PathBuf) -> Router {
    Router::new()
        .route("/lab", get(state))
        .route("/lab/faults", post(inject))
        .route("/lab/restore", post(restore))
        .with_state(socket)
}

async fn state(State(socket): State<PathBuf>) -> Result<Response, Problem> {
    relay(&socket, json!("panel")).await
}

async fn inject(State(socket): State<PathBuf>, request: Request) -> Result<Response, Problem> {
    let fault: Value = read_json(request).await?;
    relay(&socket, json!({ "inject": fault })).await
}

async fn restore(State(socket): State<PathBuf>) -> Result<Response, Problem> {
    relay(&socket, json!("restore")).await
}

async fn relay(socket: &Path, request: Value) -> Result<Response, Problem> {
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange(socket, request)).await;
    match response.context("no response in time").flatten() {
        Ok(LabResponse { error: None, facts }) => Ok(http::json(&facts)),
        Ok(LabResponse { error: Some(why), .. }) => {
            let fix = "GET /lab lists the POPs, regions, links and active faults";
            Err(Problem::new(StatusCode::BAD_REQUEST, "LAB_REFUSED", why, fix))
        }
        Err(why) => Err(Problem::new(
            StatusCode::BAD_GATEWAY,
            "LAB_UNREACHABLE",
            format!("cannot reach the lab at {}: {why:#}", socket.display()),
            "start it with chaos lab up, and give its socket to meshctl console --lab",
        )),
    }
}

async fn exchange(socket: &Path, request: Value) -> Result<LabResponse> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(format!("{request}\n").as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(serde_json::from_slice(&response)?)
}
