//! The admin listener, and the client of its `/status`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use http_body_util::{BodyExt as _, Limited};
use jiff::Timestamp;
use mesh_host::http::{PROMETHEUS, get_only, plain, respond};
use serde::{Deserialize, Serialize};

use crate::Proxy;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
const STATUS_BYTES_MAX: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
pub struct Status {
    /// Empty for plain HTTP.
    pub certificates: Vec<CertificateStatus>,
    /// The origin of the host that gets desk's requests instead of this host's desk.
    #[serde(default)]
    pub forwarding_to: Option<String>,
    pub(super) listeners: Vec<SocketAddr>,
    pub(super) data_dir: PathBuf,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct CertificateStatus {
    pub name: String,
    pub state: CertificateState,
    /// Of the certificate in use, in RFC 3339.
    pub not_after: Option<String>,
    /// The problem and its fix. A valid certificate has one if its renewal is overdue.
    pub error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CertificateState {
    Valid,
    Pending,
    Failed,
}

pub(crate) fn routes(proxy: Arc<Proxy>) -> Router {
    let routes = Router::new()
        .route("/healthz", get(async || plain(StatusCode::OK, "ok\n")))
        .route("/metrics", get(async |State(proxy): State<Arc<Proxy>>| metrics(&proxy)))
        .route("/status", get(async |State(proxy): State<Arc<Proxy>>| status(&proxy)));
    get_only(routes.with_state(proxy), "text/plain")
}

fn status(proxy: &Proxy) -> Response {
    let target = proxy.failover.as_ref().and_then(|failover| failover.target());
    mesh_web::request::json(&Status {
        certificates: proxy.certificates.statuses(),
        forwarding_to: target.map(|link| link.origin.clone()),
        listeners: proxy.config.listeners().map(|(_, address)| address).collect(),
        data_dir: proxy.config.data_dir.clone(),
    })
}

fn metrics(proxy: &Proxy) -> Response {
    let mut text = proxy.metrics.render();
    for (name, pool) in [
        ("proxy_connections", &proxy.pools.connections),
        ("proxy_requests", &proxy.pools.requests),
        ("proxy_sockets", &proxy.pools.sockets),
    ] {
        text += &format!("# TYPE {name} gauge\n{name} {}\n", pool.used());
    }
    let metric = "proxy_certificate_expiry_timestamp_seconds";
    text += &format!("# TYPE {metric} gauge\n");
    for CertificateStatus { name, not_after, .. } in proxy.certificates.statuses() {
        if let Some(time) = not_after.and_then(|time| time.parse::<Timestamp>().ok()) {
            text += &format!("{metric}{{name=\"{name}\"}} {}\n", time.as_second());
        }
    }
    respond(StatusCode::OK, PROMETHEUS, text)
}

/// Asks the proxy on this host whose `admin` is `address`.
pub async fn fetch_status(address: SocketAddr) -> Result<Status> {
    let url = format!("http://{}/status", meshctl_client::listen::local(address));
    let fetch = async {
        let request = hyper::Request::get(&url).body(Vec::new().into())?;
        let response = mesh_storage::http::client(STATUS_TIMEOUT).execute(request).await?;
        let body = Limited::new(response.into_body(), STATUS_BYTES_MAX).collect().await;
        anyhow::Ok(serde_json::from_slice(&body.map_err(anyhow::Error::from_boxed)?.to_bytes())?)
    };
    let status = fetch.await.map_err(|error| anyhow::anyhow!("{}", error.root_cause()));
    status.with_context(|| format!("{url} does not answer"))
}
