//! What the calls API, the centre socket and the admin page share: server limits, TLS and response headers.

use std::sync::Arc;
use std::time::Duration;

use app_core::node::Reply;
use axum::Router;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
pub(super) use axum::response::Response;
use mesh_host::http::{self, Limits};
use pop_shell::check::apps::name_certificate;
use pop_shell::config::Apps;
use pop_shell::sip_tls::Certificates;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

/// For each of the TLS handshake, the head of a request, and its body.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const LIMITS: Limits = Limits {
    connections_max: 256,
    is_behind_proxy: false,
    header_timeout: REQUEST_TIMEOUT,
    keep_alive: true,
    lifetime: Duration::from_secs(300),
};

/// Loads and follows `[[apps.certificate]]`, if there is one.
pub(super) fn accept_tls(apps: &Apps) -> anyhow::Result<Option<TlsAcceptor>> {
    if apps.certificates.is_empty() {
        return Ok(None);
    }
    let certificates = Certificates::start(&apps.certificates).map_err(name_certificate)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?;
    Ok(Some(Arc::new(builder.with_no_client_auth().with_cert_resolver(certificates)).into()))
}

/// Starts a task that serves until the process ends.
pub(super) fn serve(
    name: &'static str,
    listener: std::net::TcpListener,
    tls: Option<TlsAcceptor>,
    router: Router,
) -> std::io::Result<()> {
    let count = pop_shell::telemetry::count_refused_connections(name);
    tokio::spawn(http::serve(TcpListener::from_std(listener)?, tls, LIMITS, router, count));
    Ok(())
}

pub(super) fn respond(status: u16, content_type: &'static str, body: impl Into<Body>) -> Response {
    let code = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
    let mut response = http::respond(code, content_type, body);
    let headers = response.headers_mut();
    match status {
        401 => headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"calls\"")),
        429 | 503 => headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
        _ => None,
    };
    response
}

pub(super) fn reply(reply: &Reply) -> Response {
    respond(reply.status, "application/json", reply.body.to_string())
}
