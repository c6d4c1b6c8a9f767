//! What `desk serve` does on a replicated host before it is the active instance.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::http::StatusCode;
use desk_platform::config::Config;
use desk_platform::mesh::hosts::hosts_header;
use desk_platform::{Desk, http, replication};
use mesh_host::http::{Limits, plain, serve};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Answers every request with 503 until `work` completes. `desk` is set once the database is open.
pub(super) async fn refuse_during<T>(
    config: &Config,
    desk: Arc<OnceLock<Arc<Desk>>>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let listen = config.listen;
    let listener = super::serve::bind("listen", listen).await?;
    let refuse = async move || {
        let response = plain(StatusCode::SERVICE_UNAVAILABLE, "this instance is a standby\n");
        (desk.get().and_then(|desk| hosts_header(desk)), response)
    };
    // A connection that stayed open would be refused after the promotion too.
    let limits = Limits { keep_alive: false, is_behind_proxy: true, ..http::LIMITS };
    let router = Router::new().fallback(refuse);
    tokio::select! {
        outcome = work => outcome,
        () = serve(listener, None, limits, router, super::serve::count_refusal) => {
            anyhow::bail!("listen: {listen} has failed")
        }
    }
}

/// Waits until this host's database is or follows the primary.
pub(super) async fn open(path: &Path) -> Result<Arc<Desk>> {
    let mut last_error = String::new();
    loop {
        let config = Config::load(path)?;
        let open = async {
            replication::check_switched(&config).await?;
            crate::open(config).await
        };
        let error = match open.await {
            Ok(desk) => return Ok(desk),
            Err(error) => format!("{error:#}"),
        };
        if error != last_error {
            tracing::warn!("waiting, because {error}");
            last_error = error;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
