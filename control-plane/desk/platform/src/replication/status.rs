//! Writes this host's report, and checks those of all hosts.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use mesh_host::diagnosis::facts::ReplicationStatus;

use super::settings;
use crate::Desk;
use crate::health::{Check, Level, check};
use crate::host_reports::{self, Report, list_reports, read};

pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(4);
const ETCD_TIMEOUT: Duration = Duration::from_secs(5);
const READY_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn report(desk: &Desk) -> Result<()> {
    let Some(replication) = &desk.config.replication else { return Ok(()) };
    let mut problem = settings::find_problem(desk).await;
    if let Some(address) = replication.etcd
        && !is_healthy(desk, &format!("http://{address}/health")).await.unwrap_or(false)
    {
        problem = Some("its etcd is down, or does not reach the others".to_owned());
    }
    host_reports::store(desk, &replication.host, problem).await
}

async fn is_healthy(desk: &Desk, url: &str) -> Result<bool> {
    let request = axum::http::Request::get(url).body(Vec::new().into())?;
    let response =
        tokio::time::timeout(ETCD_TIMEOUT, desk.engine_client.execute(request)).await??;
    Ok(response.status().is_success())
}

/// Waits until the instance of this host, or of each host, has reported anew and without a problem.
pub async fn await_reports(desk: &Desk, of_all: bool) -> Result<()> {
    let own = &desk.config.replication.as_ref().context("desk.toml has no [replication]")?.host;
    let began = Instant::now();
    let earlier = list_reports(&mut desk.store.read().await?).await?;
    let compare = async || {
        let mut reports = list_reports(&mut desk.store.read().await?).await?;
        reports.retain(|host, text| earlier.get(host) != Some(text) && (of_all || host == own));
        for (host, text) in &reports {
            if let Some(problem) = serde_json::from_str::<Report>(text)?.into_problem(desk) {
                bail!("{host}: {problem}");
            }
        }
        let running = Vec::from_iter(reports.into_keys());
        ensure!(!running.is_empty(), "desk does not run: see `journalctl -u voxmesh-desk`");
        ensure!(
            !of_all || running.len() >= ReplicationStatus::HOSTS,
            "desk runs only on {}: see `journalctl -u voxmesh-desk` on the others",
            running.join(" and ")
        );
        Ok(())
    };
    while compare().await.is_err() && began.elapsed() < READY_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    compare().await
}

pub(super) fn checks(desk: &Desk) -> Vec<Check<'_>> {
    let work = async {
        let status = read(desk, &mut desk.store.read().await?).await?.unwrap_or_default();
        let count = status.standbys.len();
        ensure!(count + 1 >= ReplicationStatus::HOSTS, "{count} of 2 standbys follow the primary");
        let problems =
            Vec::from_iter(status.problems.iter().map(|(at, why)| format!("{at}: {why}")));
        ensure!(problems.is_empty(), problems.join("; "));
        Ok("each host can take over".to_owned())
    };
    let check = || check("replication", Level::Warning, "see meshctl desk status", work);
    desk.config.replication.is_some().then(check).into_iter().collect()
}
