//! The HTTP side of the calls API: credentials and forms in, JSON out. The core decides what a
//! request means.

use std::sync::Arc;

use anyhow::Result;
use app_core::node::{self, Reply};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderMap, Method};
use axum::{Extension, Router};
use base64::Engine as _;
use http_body_util::BodyExt as _;
use mesh_host::http::Peer;
use pop_shell::config::Apps;
use pop_shell::telemetry;
use pop_shell::tls::Credentials;
use proto::id::CallId;
use tokio::sync::{mpsc, oneshot};
use tokio_rustls::TlsAcceptor;

use super::check;
use super::driver::DriverInput;
use super::http::{self, Response};

/// A document of 16 KiB fits, also if each byte is escaped.
const BODY_BYTES_MAX: usize = 64 << 10;

struct Api {
    /// The source of random call ids.
    credentials: Credentials,
    driver_inputs: mpsc::Sender<DriverInput>,
}

/// Listens at `[apps] api`, if that is given.
pub(super) fn start(
    apps: &Apps,
    tls: Option<TlsAcceptor>,
    credentials: Credentials,
    driver_inputs: mpsc::Sender<DriverInput>,
) -> Result<()> {
    let Some(address) = apps.api else { return Ok(()) };
    // The core matches paths and methods, so one handler takes every request.
    let api = Arc::new(Api { credentials, driver_inputs });
    let router = Router::new().fallback(handle).with_state(api);
    Ok(http::serve("api", check::bind("api", address)?, tls, router)?)
}

async fn handle(State(api): State<Arc<Api>>, peer: Extension<Peer>, request: Request) -> Response {
    let response = api.forward(request).await.unwrap_or_else(|refusal| http::reply(&refusal));
    if response.status().is_success() {
        peer.trust();
    }
    let status = response.status().as_str().to_owned();
    metrics::counter!(telemetry::APP_API_REQUESTS.name, "status" => status).increment(1);
    response
}

impl Api {
    async fn forward(&self, request: Request) -> Result<Response, Reply> {
        let (head, body) = request.into_parts();
        let is_post = head.method == Method::POST;
        let is_delete = head.method == Method::DELETE;
        if !is_post && !is_delete && head.method != Method::GET {
            return Err(Reply::error(405, "only GET, POST and DELETE"));
        }
        let no_token = || Reply::error(401, "give a token, as Bearer or as the password of Basic");
        let token = read_token(&head.headers).ok_or_else(no_token)?;
        let body = tokio::time::timeout(http::REQUEST_TIMEOUT, read_body(body)).await;
        let body = body.map_err(|_| Reply::error(408, "the body did not arrive"))??;
        let kind = head.headers.get(CONTENT_TYPE).map(|kind| kind.as_bytes().to_ascii_lowercase());
        if !body.is_empty()
            && kind.is_some_and(|kind| !kind.starts_with(b"application/x-www-form-urlencoded"))
        {
            return Err(Reply::error(415, "send a form: application/x-www-form-urlencoded"));
        }
        let query = head.uri.query().unwrap_or_default().as_bytes();
        let form = if is_post { body.as_slice() } else { query };
        let request = node::Request {
            token,
            is_delete,
            is_post,
            path: head.uri.path().to_owned(),
            params: url::form_urlencoded::parse(form).into_owned().collect(),
            fresh: CallId(self.credentials.random()),
        };
        let (answer, response) = oneshot::channel();
        let _ = self.driver_inputs.send(DriverInput::Request(request, answer)).await;
        response.await.map_err(|_| Reply::error(503, "this node is stopping; try another"))
    }
}

async fn read_body(mut body: Body) -> Result<Vec<u8>, Reply> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| Reply::error(400, "the body is incomplete"))?;
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
        if bytes.len() > BODY_BYTES_MAX {
            return Err(Reply::error(413, "the body is longer than 64 KiB"));
        }
    }
    Ok(bytes)
}

fn read_token(headers: &HeaderMap) -> Option<String> {
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(value.to_owned());
    }
    let pair = base64::engine::general_purpose::STANDARD.decode(value).ok()?;
    let (_, password) = std::str::from_utf8(&pair).ok()?.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| password.to_owned())
}
