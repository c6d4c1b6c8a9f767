//! Keeps a node's export up with its state, and warns before rows are lost to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use control_core::replica::Replica;
use control_core::state::audit::KEPT;
use tokio::task::spawn_blocking;

use super::export::{Export, Files, ROTATE_BYTES};
use super::head;
use crate::archive::Target;
use crate::config::{Config, TlsFiles};
use crate::driver::{Driver, Stopped};
use crate::telemetry;

const EVERY: Duration = Duration::from_secs(1);
/// The next try after a failure waits this long.
const AGAIN: Duration = Duration::from_secs(10);
const ROWS: usize = 2_000;

/// Exports where there is a place, and watches in any case.
pub fn start(config: &Config, driver: &Driver) {
    let exported = Arc::new(AtomicU64::new(0));
    tokio::spawn(watch(driver.clone(), exported.clone()));
    tokio::spawn(run(config.clone(), driver.clone(), exported));
}

/// The export goes where configured, else beside the archive. Rows are not sealed and are appended to, so a
/// node with a sealed archive or a bucket keeps them with its data.
fn place(config: &Config, cluster: &str) -> Option<Export> {
    config.audit.clone().or_else(|| {
        let backup = config.backup.as_ref()?;
        let dir = match &backup.target {
            Target::Directory(dir) if backup.seal_with.is_none() => {
                dir.join(cluster).join(format!("audit-{}", config.node.id))
            }
            _ => config.node.data_dir.join("audit"),
        };
        Some(Export { dir, rotate_bytes: ROTATE_BYTES, mode: 0o700 })
    })
}

/// Runs beside the export, so that it still reports while that fails or hangs.
async fn watch(driver: Driver, exported: Arc<AtomicU64>) {
    let mut was_short = false;
    loop {
        tokio::time::sleep(EVERY).await;
        let Ok(head) = driver.query(|replica| replica.state().audit_head().0).await else { return };
        let last = exported.load(Ordering::Relaxed);
        let room = KEPT.saturating_sub(head.saturating_sub(last));
        telemetry::audit_room(room);
        let is_short = room < KEPT / 2;
        if is_short && !was_short {
            tracing::warn!(
                room,
                "audit rows will be lost unless another node exports: see [audit]"
            );
        }
        was_short = is_short;
    }
}

/// Runs until this node stops. A failure is logged, and tried again from what is on the disk.
async fn run(config: Config, driver: Driver, exported: Arc<AtomicU64>) {
    let mut progress = driver.progress();
    let cluster = match progress.wait_for(|progress| !progress.cluster_id.is_empty()).await {
        Ok(progress) => progress.cluster_id.clone(),
        Err(_) => return,
    };
    let Some(export) = place(&config, &cluster) else { return };
    while let Err(error) = follow(&export, &config.tls, &driver, &exported).await {
        telemetry::audit_export_failed();
        tracing::error!("the audit log is not exported: {error:#}");
        tokio::time::sleep(AGAIN).await;
    }
}

async fn follow(
    export: &Export,
    signer: &TlsFiles,
    driver: &Driver,
    exported: &AtomicU64,
) -> Result<Stopped> {
    let opened = export.clone();
    let mut files = spawn_blocking(move || Files::open(opened)).await??;
    // The last row is fetched again: only what the state confirms is signed, never the file's content alone.
    let mut after = files.last().saturating_sub(1);
    loop {
        let inspect = move |replica: &Replica| {
            let state = replica.state();
            (state.audit_rows(after).take(ROWS).collect::<Vec<_>>(), state.audit_head().0)
        };
        let Ok((rows, newest)) = driver.query(inspect).await else { return Ok(Stopped) };
        let full = rows.len() == ROWS;
        let mut missing = 0;
        if let Some(last) = rows.last().cloned() {
            after = last.sequence;
            let dir = export.dir.clone();
            let signer = signer.clone();
            let write = move || {
                let missing = files.append(rows)?;
                ensure!(
                    files.end_with(&last),
                    "{} holds another chain: move it away",
                    dir.display()
                );
                head::write(&dir, &last, &signer)?;
                anyhow::Ok((files, missing))
            };
            (files, missing) = spawn_blocking(write).await??;
            exported.store(after, Ordering::Relaxed);
        }
        if missing > 0 {
            tracing::error!(missing, "audit rows were overwritten before they were exported");
        }
        telemetry::audit_exported(files.last(), newest, missing);
        if !full {
            tokio::time::sleep(EVERY).await;
        }
    }
}
