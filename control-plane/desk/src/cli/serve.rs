//! `desk serve`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use desk_platform::{Desk, http, journal, maintenance, telemetry};
use mesh_host::files::{self, WatchedFiles};
use mesh_host::http::{Limits, PROMETHEUS, respond, serve};
use mesh_web::tls::WebCertificate;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

const JOURNAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs until SIGTERM or SIGINT. A request that was not answered is sent again.
pub(super) async fn run(desk: Arc<Desk>) -> Result<()> {
    let config = &desk.config;
    desk_platform::mesh::secrets(&desk)?;
    desk_platform::mesh::tokens::sign(&desk, "desk", serde_json::json!({}))?;
    let certificate = config.tls.clone().map(WebCertificate::load).transpose()?;
    let router = crate::server::router(&desk)?;
    let listener = TcpListener::bind(config.listen)
        .await
        .with_context(|| format!("listen: cannot use {}", config.listen))?;
    if let Some(address) = config.admin {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("admin: cannot use {address}"))?;
        tokio::spawn(serve(listener, None, Limits::ADMIN, metrics(&desk)?, count_refusal));
    }
    drop(tokio::task::spawn_blocking(proto::e164::E164::warm_up));
    replay_journal(&desk).await;
    maintenance::start(&desk).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let paths = config.tls.iter().flat_map(|tls| [tls.cert.clone(), tls.key.clone()]);
    let reload = files::watch(WatchedFiles::new(paths.collect()), || {
        match certificate.as_deref().map(WebCertificate::reload) {
            Some(Ok(())) => tracing::info!("reloaded the certificate"),
            Some(Err(error)) => tracing::error!("keeping the old certificate: {error:#}"),
            None => {}
        }
    });
    let tls = certificate.clone().map(WebCertificate::acceptor).transpose()?;
    let limits = Limits { is_behind_proxy: config.behind_proxy, ..http::LIMITS };
    tracing::info!(listen = %config.listen, url = config.url, database = desk.store.describe(), "desk is ready");
    tokio::select! {
        () = serve(listener, tls, limits, router, count_refusal) => {}
        ended = reload => ended?,
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    tracing::info!("desk stops");
    // The next start moves what is left.
    let _ = tokio::time::timeout(JOURNAL_TIMEOUT / 10, journal::flush(&desk)).await;
    Ok(())
}

fn count_refusal() {
    telemetry::count_drop("connection");
}

/// It precedes all requests, but a bucket that is down does not keep desk from serving.
async fn replay_journal(desk: &Desk) {
    let replayed = tokio::time::timeout(JOURNAL_TIMEOUT, journal::replay(desk)).await;
    match replayed.context("files do not answer").flatten() {
        Ok(0) => {}
        Ok(count) => tracing::warn!(
            count,
            "the database was set back: stop desk, and run desk restore --in-place"
        ),
        Err(error) => tracing::error!("cannot compare the database with the journal: {error:#}"),
    }
}

fn metrics(desk: &Arc<Desk>) -> Result<Router> {
    let prometheus = telemetry::start_metrics()?;
    let upkeep = prometheus.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(10)).await;
            upkeep.run_upkeep();
        }
    });
    let page = async move || respond(StatusCode::OK, PROMETHEUS, prometheus.render());
    Ok(Router::new()
        .route("/metrics", get(page))
        .route("/healthz", get(desk_platform::health::probe))
        .with_state(desk.clone()))
}
