//! Outbound campaigns.
//!
//! An attempt is committed before its call is asked for, and nothing asks twice. A crash can therefore lose a
//! call, but never repeat one.
//!
//! Reading order: `spec` and `rules`, then `attempts`, `dialler` and `outcomes`.

mod api;
pub(crate) mod attempts;
pub(crate) mod detection;
pub(crate) mod dialler;
mod do_not_call;
mod figures;
mod leads;
pub(crate) mod outcomes;
pub(crate) mod placing;
mod preview;
pub(crate) mod rules;
pub(crate) mod spec;

use anyhow::{Result, ensure};

use crate::Desk;
use crate::http::Api;
use crate::store::{Db, args};

pub(crate) fn routes(api: &mut Api) {
    api::routes(api);
    do_not_call::routes(api);
    preview::routes(api);
}

/// Its attempts stay, because they count for the limits of their numbers.
pub(crate) async fn delete(db: &mut Db, name: &str) -> Result<()> {
    db.run("DELETE FROM lead WHERE campaign = $1", args![name]).await?;
    db.run("DELETE FROM campaign WHERE id = $1", args![name]).await.map(drop)
}

/// Two campaigns would count on the same free agents.
pub(crate) async fn check_queues(db: &mut Db) -> Result<()> {
    let mut queues = std::collections::BTreeMap::new();
    for spec::Campaign { name, queue, mode, .. } in spec::Campaign::list_running(db).await? {
        if let Some(other) =
            (mode != spec::Mode::Agentless).then(|| queues.insert(queue, name.clone())).flatten()
        {
            let why = format!("{other} and {name} would run on the same queue");
            return Err(crate::error::conflict(
                "QUEUE_TAKEN",
                why,
                "stop one, or give each a queue",
            ));
        }
    }
    Ok(())
}

/// Makes the dialler look at each lead's hours again.
pub(crate) async fn reschedule_leads(db: &mut Db, name: &str) -> Result<()> {
    db.run("INSERT INTO campaign (id) VALUES ($1) ON CONFLICT DO NOTHING", args![name]).await?;
    let sql = "UPDATE lead SET due_at = ready_at WHERE campaign = $1 AND due_at > ready_at AND agent IS NULL";
    db.run(sql, args![name]).await.map(drop)
}

/// Attempts stay as anonymous counts. The do-not-call lists keep their hashes, so that an opt-out holds.
pub(crate) async fn erase(db: &mut Db, contact: &str) -> Result<()> {
    db.run("DELETE FROM lead WHERE contact_id = $1", args![contact]).await?;
    let sql =
        "UPDATE attempt SET lead_id = NULL, contact_id = NULL, number = NULL WHERE contact_id = $1";
    db.run(sql, args![contact]).await.map(drop)
}

pub(crate) async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    do_not_call::check_complete(&mut db).await?;
    let sql = "SELECT id, problem FROM campaign WHERE is_running = 1 ORDER BY id";
    let running: Vec<(String, Option<String>)> = db.all(sql, args![]).await?;
    let problems =
        running.iter().filter_map(|(name, problem)| Some(format!("{name}: {}", problem.as_ref()?)));
    let problems = Vec::from_iter(problems);
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(format!("{} running", running.len()))
}
