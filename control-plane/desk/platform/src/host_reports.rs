//! Whether each replicated host could take over. The primary knows its standbys, and each instance reports the rest.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use mesh_host::diagnosis::facts::{ReplicationStatus, StandbyStatus};
use serde::{Deserialize, Serialize};

use crate::store::{Db, args};
use crate::{Desk, Timestamp, journal, now};

/// Longer than commits wait when the synchronous standby is lost.
const REPORT_AGE_MAX: Duration = Duration::from_secs(45);
const PREFIX: &str = "replication/host/";

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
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
    pub(crate) fn into_problem(self, desk: &Desk) -> Option<String> {
        let differs = || "its minors_key or files in desk.toml differs from another host's".into();
        self.problem.or_else(|| (self.storage != Storage::of(desk)).then(differs))
    }
}

pub(crate) async fn store(desk: &Desk, host: &str, problem: Option<String>) -> Result<()> {
    let report = serde_json::to_string(&Report { at: now(), problem, storage: Storage::of(desk) })?;
    let mut db = desk.store.write().await?;
    db.set_meta(&format!("{PREFIX}{host}"), &report).await?;
    db.commit().await
}

/// Returns the last report of each host, as it is stored.
pub(crate) async fn list_reports(db: &mut Db) -> Result<BTreeMap<String, String>> {
    let rows = journal::list_meta(db, PREFIX).await?.into_iter();
    Ok(rows.map(|(id, report)| (id.replacen(PREFIX, "", 1), report)).collect())
}

/// Returns `None` unless the database is replicated. On a standby, `active` is empty.
pub(crate) async fn read(desk: &Desk, db: &mut Db) -> Result<Option<ReplicationStatus>> {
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
