//! `desk serve`.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use desk_platform::config::Config;
use desk_platform::replication::{self, settings};
use desk_platform::{Desk, http, journal, maintenance, telemetry};
use mesh_host::files::{self, WatchedFiles};
use mesh_host::http::{Limits, PROMETHEUS, respond, serve};
use mesh_web::tls::WebCertificate;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::standby;

const JOURNAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs until SIGTERM or SIGINT. A request that was not answered is sent again.
pub(super) async fn run(desk: Arc<Desk>) -> Result<()> {
    let router = check(&desk)?;
    let listener = bind("listen", desk.config.listen).await?;
    start_metrics(&desk).await?;
    start_work(&desk).await?;
    serve_requests(&desk, listener, router).await
}

/// Also ends when the settings have changed or the primary has moved. The unit then starts it again.
pub(super) async fn run_replicated(path: &Path, config: &Config) -> Result<()> {
    let opened = Arc::new(OnceLock::new());
    let activate = async {
        let desk = standby::open(path).await?;
        let _first = opened.set(desk.clone());
        let router = check(&desk);
        if router.is_ok() {
            settings::store_edits(&desk).await?;
        }
        // Settings from another host may be what repairs this one.
        if settings::follow(&desk).await.unwrap_or(false) {
            return Ok(None);
        }
        let router = router?;
        start_metrics(&desk).await?;
        tracing::info!(
            primary = desk.store.describe(),
            "desk is a standby until this host has the primary"
        );
        tokio::select! {
            () = replication::await_promotion(&desk) => {}
            () = settings::await_change(&desk) => return Ok(None),
        }
        start_work(&desk).await?;
        Ok(Some((desk, router)))
    };
    let mut reason = "another host has changed the settings";
    if let Some((desk, router)) = standby::refuse_during(config, opened.clone(), activate).await? {
        let listener = bind("listen", config.listen).await?;
        tokio::select! {
            outcome = serve_requests(&desk, listener, router) => return outcome,
            () = settings::await_change(&desk) => {}
            () = replication::await_demotion(&desk) => reason = "this host no longer has the primary",
        }
    }
    tracing::info!("desk restarts, because {reason}");
    Ok(())
}

/// Fails for settings with which desk cannot serve.
fn check(desk: &Arc<Desk>) -> Result<Router> {
    desk_platform::mesh::secrets(desk)?;
    desk_platform::mesh::tokens::sign(desk, "desk", serde_json::json!({}))?;
    desk.config.tls.clone().map(WebCertificate::load).transpose()?;
    drop(tokio::task::spawn_blocking(proto::e164::E164::warm_up));
    crate::server::router(desk)
}

pub(super) async fn bind(key: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("{key}: cannot use {address}"))
}

async fn start_metrics(desk: &Arc<Desk>) -> Result<()> {
    if let Some(address) = desk.config.admin {
        let listener = bind("admin", address).await?;
        tokio::spawn(serve(listener, None, Limits::ADMIN, metrics(desk)?, count_refusal));
    }
    Ok(())
}

async fn start_work(desk: &Arc<Desk>) -> Result<()> {
    replay_journal(desk).await;
    maintenance::start(desk).await
}

async fn serve_requests(desk: &Desk, listener: TcpListener, router: Router) -> Result<()> {
    let config = &desk.config;
    let certificate = config.tls.clone().map(WebCertificate::load).transpose()?;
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
    let _ = tokio::time::timeout(JOURNAL_TIMEOUT / 10, journal::flush(desk)).await;
    Ok(())
}

pub(super) fn count_refusal() {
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
