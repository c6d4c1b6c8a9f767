//! desk on the hosts of `meshctl desk replicate`, each of which has a PostgreSQL server.
//!
//! Only the instance beside the primary serves, because a request takes up to 30 round trips to the database. The
//! others stay connected to the primary, and keep ready to take over. Patroni alone decides which server that is.

pub mod settings;
pub mod status;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::join_all;

use crate::config::Config;
use crate::maintenance::{BackupRestored, Work, every};
use crate::store::{Db, args, ask_own_server};
use crate::{App, Desk, HOUR, MINUTE, SECOND, Timestamp, audit, mesh, now, rotation};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

type Duty = (&'static str, Duration, Work<()>);

const OF_EACH_HOST: [Duty; 2] = [
    ("mirror", Duration::from_secs(2), |desk| Box::pin(mirror(desk))),
    ("report", status::REPORT_INTERVAL, |desk| Box::pin(status::report(desk))),
];
/// The active instance does these among its other work.
const OF_STANDBYS: [Duty; 3] = [
    ("hosts", mesh::HOSTS_INTERVAL, |desk| Box::pin(mesh::hosts::refresh(desk))),
    ("keys", SECOND, |desk| Box::pin(rotation::follow(desk))),
    ("audit", MINUTE, |desk| Box::pin(audit::copy_head(desk))),
];
const PRUNING: Duty = ("files", HOUR, |desk| Box::pin(desk.files.prune(now())));

pub fn register(app: &mut App) {
    app.task(|desk| {
        Box::pin(async move {
            if desk.config.replication.is_some() {
                run(&desk, OF_EACH_HOST.into_iter().chain([PRUNING])).await;
            }
        })
    });
    app.checks(status::checks);
    app.on(forget);
}

async fn run(desk: &Arc<Desk>, duties: impl Iterator<Item = Duty>) {
    join_all(duties.map(|(name, interval, work)| every(desk.clone(), name, interval, work))).await;
}

/// A restored database must not count as the replicated one before it has been switched to.
async fn forget(desk: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    if desk.config.replication.is_some() {
        return Ok(());
    }
    db.run("DELETE FROM meta WHERE id LIKE 'replication/%'", args![]).await.map(drop)
}

/// Fails until `meshctl desk replicate` has switched to this database, before which nothing else may write to it.
pub async fn check_switched(config: &Config) -> Result<()> {
    let Some(replication) = &config.replication else { return Ok(()) };
    let sql = "SELECT CASE WHEN to_regclass('meta') IS NULL THEN '' ELSE 'yes' END";
    let has_tables = !ask_own_server(replication, sql).await.map_err(unusable)?.is_empty();
    let sql = "SELECT CAST(COUNT(*) AS TEXT) FROM meta WHERE id = 'replication/settings'";
    ensure!(
        has_tables && ask_own_server(replication, sql).await.map_err(unusable)? != "0",
        "the replicated database is not in use yet: run `meshctl desk replicate` on the first host"
    );
    Ok(())
}

fn unusable(error: anyhow::Error) -> anyhow::Error {
    error.context(
        "this host's database cannot be used: see `meshctl desk status`, or use another host",
    )
}

/// Does a standby's work until this host has the primary.
pub async fn await_promotion(desk: &Arc<Desk>) {
    let promoted = async {
        while !desk.store.is_own_server() {
            tokio::time::sleep(PROBE_INTERVAL).await;
            // While there is no primary, the reports fail, and log that.
            let _ = desk.store.follow_promotion().await;
        }
    };
    let work = async {
        let duties = run(desk, OF_EACH_HOST.into_iter().chain(OF_STANDBYS));
        tokio::join!(duties, mesh::control::run(desk.clone()))
    };
    tokio::select! {
        biased;
        () = promoted => {}
        _ = work => {}
    }
}

/// Completes when this host no longer has the primary.
///
/// A fenced server reopens for reading, with commits that no standby has received and that nobody must see.
pub async fn await_demotion(desk: &Desk) {
    let is_standby = async || {
        let sql = "SELECT 1 WHERE pg_is_in_recovery()";
        desk.store.exists(sql, args![]).await.unwrap_or(false)
    };
    while desk.store.is_own_server() && !is_standby().await {
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

#[derive(Default)]
struct MirroredUntil(Mutex<Timestamp>);

async fn mirror(desk: &Desk) -> Result<()> {
    let state = desk.state::<MirroredUntil>();
    let until = || state.0.lock().unwrap_or_else(PoisonError::into_inner);
    let since = *until();
    let began = now();
    desk.files.mirror(since).await?;
    // A file's time is from another clock, and from before a commit that may have waited for a standby.
    *until() = began - 5 * MINUTE;
    Ok(())
}
