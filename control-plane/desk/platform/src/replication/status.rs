//! Whether each host could take over. The primary knows its standbys, and each instance reports the rest.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use mesh_host::diagnosis::facts::{ReplicationStatus, StandbyStatus};
use serde::{Deserialize, Serialize};

use super::settings;
use crate::health::{Check, Level, check};
use crate::store::Db;
use crate::store::args;
use crate::{Desk, Timestamp, journal, now};

pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(4);
/// Longer than commits wait when the synchronous standby is lost.
const REPORT_AGE_MAX: Duration = Duration::from_secs(45);
const ETCD_TIMEOUT: Duration = Duration::from_secs(5);
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const PREFIX: &str = "replication/host/";

#[derive(Serialize, Deserialize)]
struct Report {
    at: Timestamp,
    problem: Option<String>,
    storage: Storage,
}

/// What each host configures by itself, although all must agree.
#[derive(PartialEq, Serialize, Deserialize)]
struct Storage {
    has_minors_key: bool,
    bucket: Option<String>,
}

impl Storage {
    fn of(desk: &Desk) -> Self {
        let bucket = (!desk.files.is_in_database()).then(|| desk.config.files.clone());
        Self { has_minors_key: desk.config.minors_key.is_some(), bucket }
    }
}

impl Report {
    fn into_problem(self, desk: &Desk) -> Option<String> {
        let differs = || "its minors_key or files in desk.toml differs from another host's".into();
        self.problem.or_else(|| (self.storage != Storage::of(desk)).then(differs))
    }
}

pub(super) async fn report(desk: &Desk) -> Result<()> {
    let Some(replication) = &desk.config.replication else { return Ok(()) };
    let mut problem = settings::find_problem(desk).await;
    if let Some(address) = replication.etcd
        && !is_healthy(desk, &format!("http://{address}/health")).await.unwrap_or(false)
    {
        problem = Some("its etcd is down, or does not reach the others".to_owned());
    }
    let report = serde_json::to_string(&Report { at: now(), problem, storage: Storage::of(desk) })?;
    let mut db = desk.store.write().await?;
    db.set_meta(&format!("{PREFIX}{}", replication.host), &report).await?;
    db.commit().await
}

async fn is_healthy(desk: &Desk, url: &str) -> Result<bool> {
    let request = axum::http::Request::get(url).body(Vec::new().into())?;
    let response =
        tokio::time::timeout(ETCD_TIMEOUT, desk.engine_client.execute(request)).await??;
    Ok(response.status().is_success())
}

/// Returns the last report of each host, as it is stored.
pub(crate) async fn list_reports(db: &mut Db) -> Result<BTreeMap<String, String>> {
    let rows = journal::list_meta(db, PREFIX).await?.into_iter();
    Ok(rows.map(|(id, report)| (id.replacen(PREFIX, "", 1), report)).collect())
}

/// Returns `None` unless the database is replicated. On a standby, `active` is empty.
pub async fn read(desk: &Desk, db: &mut Db) -> Result<Option<ReplicationStatus>> {
    let Some(replication) = &desk.config.replication else { return Ok(None) };
    let sql = "SELECT application_name, sync_state FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 1";
    let rows: Vec<(String, String)> = db.all(sql, args![]).await?;
    let standbys = rows
        .into_iter()
        .map(|(host, state)| StandbyStatus { host, is_synchronous: state == "sync" });
    let standbys = Vec::from_iter(standbys);
    let active = desk.store.is_own_server().then(|| replication.host.clone());
    let reports = list_reports(db).await?;
    let find_problem = |host: &String| {
        let report = reports.get(host).and_then(|text| serde_json::from_str::<Report>(text).ok());
        let problem = match report.filter(|report| now() < report.at + REPORT_AGE_MAX) {
            Some(report) => report.into_problem(desk),
            // Without a synchronous standby, no report is committed.
            None if Some(host) == active.as_ref() => None,
            None => Some("its desk is not running, or cannot open the database".to_owned()),
        };
        Some((host.clone(), problem?))
    };
    let problems = standbys.iter().map(|it| &it.host).chain(&active).filter_map(find_problem);
    let problems = problems.collect();
    Ok(Some(ReplicationStatus { active: active.unwrap_or_default(), standbys, problems }))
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
