//! The admin page, plain HTTP/1.1: `/metrics` for Prometheus, `/healthz` for process
//! supervisors.
//!
//! The page is read-only and deliberately has no TLS and no authentication. Listen on loopback or a management
//! network.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use mesh_host::http::{self, Limits, PROMETHEUS};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::driver::Progress;
use crate::liveness::Liveness;
use crate::telemetry;

/// The driver loop runs at every tick. If it has not for this long, it hangs, most likely on its disk.
const STALL_THRESHOLD: Duration = Duration::from_secs(2);

pub struct Page {
    pub prometheus: PrometheusHandle,
    pub progress: watch::Receiver<Progress>,
    pub liveness: Arc<Liveness>,
}

/// Serves until the process ends.
pub async fn serve(listener: TcpListener, page: Page) {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .fallback(async || respond(StatusCode::NOT_FOUND, "try /metrics or /healthz\n".into()))
        .with_state(Arc::new(page));
    let limits = Limits { keep_alive: false, ..Limits::ADMIN };
    let count = || telemetry::connection_refused(telemetry::ConnectionRefused::Limit);
    http::serve(listener, None, limits, http::get_only(router, PROMETHEUS), count).await;
}

/// Every response of this page has the content type of the metrics.
fn respond(status: StatusCode, text: String) -> Response {
    http::respond(status, PROMETHEUS, text)
}

async fn metrics(State(page): State<Arc<Page>>) -> Response {
    telemetry::pops_alive(page.liveness.alive(Instant::now()));
    telemetry::log_lost();
    let cpu = telemetry::usage();
    respond(StatusCode::OK, page.prometheus.render() + &cpu)
}

async fn health(State(page): State<Arc<Page>>) -> Response {
    let progress = page.progress.borrow().clone();
    if let Some(why) = why_unhealthy(&progress, Instant::now()) {
        return respond(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"));
    }
    let leader = progress.leader.map_or(0, |leader| leader.0);
    respond(StatusCode::OK, format!("ok, revision {}, leader {leader}\n", progress.revision))
}

fn why_unhealthy(progress: &Progress, now: Instant) -> Option<&'static str> {
    if now.saturating_duration_since(progress.turned) > STALL_THRESHOLD {
        return Some("the driver hangs: look at the disk of node.data_dir");
    }
    if progress.leader.is_none() {
        return Some("no leader is known: a majority of the members must run and reach each other");
    }
    if progress.cluster_id.is_empty() {
        return Some("the cluster begins: its first entry is not applied here yet");
    }
    None
}

#[cfg(test)]
mod tests {
    use proto::id::{NodeId, Revision};

    use super::*;

    #[test]
    fn health_names_what_is_missing() {
        let now = Instant::now();
        let good = Progress {
            node: NodeId(1),
            applied: 1,
            revision: Revision(0),
            log_time_ms: 1,
            term: 1,
            leader: Some(NodeId(2)),
            leads: false,
            cluster_id: "x".into(),
            policy: Arc::default(),
            turned: now,
        };
        assert_eq!(why_unhealthy(&good, now), None);
        let cases = [
            (Progress { leader: None, ..good.clone() }, "no leader is known"),
            (Progress { cluster_id: "".into(), ..good.clone() }, "the cluster begins"),
        ];
        for (progress, why) in cases {
            assert!(why_unhealthy(&progress, now).unwrap().starts_with(why));
        }
        assert!(why_unhealthy(&good, now + STALL_THRESHOLD * 2).unwrap().contains("disk"));
    }
}
