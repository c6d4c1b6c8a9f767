//! How soon a view of very many conversations opens, on both databases.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::pages::{Client, add_agents};
use super::search::await_index;
use super::seed::Deployment;
use crate::bench::Table;
use crate::bench::Target::AtMost;
use crate::desk::Api;

/// A development build only shows that this runs.
pub(super) const CONVERSATIONS: u32 = if cfg!(debug_assertions) { 1_500 } else { 150_000 };
const AGENTS: u32 = 200;
/// The agents may not see them.
const MINORS: usize = CONVERSATIONS as usize / 300;
const ROUNDS: usize = 3;
/// The team's counts have expired by then, so each round counts anew.
const PAUSE: Duration = Duration::from_millis(CONVERSATIONS as u64 / 20 + 100);

/// Every third has one of ten labels, and every 997th is urgent.
const LABELS: &str = "\
    INSERT INTO label (id, name) SELECT DISTINCT 'l' || (number % 10), 'Label ' || (number % 10) FROM conversation; \
    INSERT INTO conversation_label (id, conversation_id, label_id) \
    SELECT id || ' l' || (number % 10), id, 'l' || (number % 10) FROM conversation WHERE number % 3 = 0; \
    UPDATE conversation SET agent = 'u' || (number % 200), priority = CASE WHEN number % 997 = 0 THEN 3 ELSE 1 END;";
const OPEN_ALL: &str = "\
    UPDATE conversation SET closed_at = NULL, work_status = CASE WHEN number % 7 < 2 THEN 'open' ELSE 'pending' END, \
    state = CASE WHEN number % 7 = 0 THEN 'waiting' ELSE 'active' END;";

/// Changes the seeded rows while desk is stopped, and returns once it has nothing left to index.
pub(super) async fn serve(deployment: &mut Deployment, api: &Api, sql: &str) -> Result<()> {
    deployment.desk.process = None;
    deployment.run_sql(sql).await?;
    if deployment.postgres.is_some() {
        deployment.run_sql("VACUUM ANALYZE").await?;
    }
    deployment.desk.serve().await?;
    await_index(api).await.map(drop)
}

/// Marks the last active adults as minors, and returns the number of their conversations.
async fn mark_minors(deployment: &Deployment, api: &Api) -> Result<u32> {
    for _ in 0..MINORS {
        let adults = api.wait_for("/v1/contacts", "/items/0").await?;
        let id = adults.pointer("/items/0/id").and_then(Value::as_str).context("no contact")?;
        let minor = json!({ "profile": {}, "is_minor": true });
        api.send(&format!("PUT /v1/contacts/{id}"), &minor).await?;
    }
    let sql = "SELECT COUNT(*) FROM conversation WHERE contact_id IN (SELECT id FROM contact WHERE is_minor = 1)";
    Ok(deployment.read_number(sql).await? as u32)
}

/// Returns the most milliseconds until a page has both the list and the counts.
async fn time_view(api: &Api, query: &str, open: u32) -> Result<f64> {
    let [first, second] = [0, 0].map(|agent| Client::new(api.address, agent));
    let line = format!("GET /v1/inbox?{query}");
    let mut slowest = 0_f64;
    for _ in 0..ROUNDS {
        tokio::time::sleep(if open > 0 { PAUSE } else { Duration::ZERO }).await;
        let began = Instant::now();
        let (list, counts) =
            tokio::try_join!(first.send(&line, ""), second.send("GET /v1/inbox/counts", ""))?;
        slowest = slowest.max(began.elapsed().as_secs_f64() * 1e3);
        let [list, counts]: [Value; 2] =
            [serde_json::from_str(&list)?, serde_json::from_str(&counts)?];
        ensure!(list.pointer("/items/0").is_some(), "{query} is empty");
        ensure!(counts.get("all") == Some(&open.into()), "conversations are missing: {counts}");
    }
    Ok(slowest)
}

pub(super) async fn run(table: &mut Table) -> Result<()> {
    for (database, is_postgres) in [("SQLite", false), ("PostgreSQL", true)] {
        let mut deployment = Deployment::start(is_postgres).await?;
        deployment.seed(CONVERSATIONS, CONVERSATIONS).await?;
        add_agents(&deployment, AGENTS).await?;
        let api = Api::new(&deployment.desk).await?;
        // Changing a contact would otherwise wait until the addresses of all are indexed.
        serve(&mut deployment, &api, "UPDATE contact SET indexed_version = version").await?;
        let readable = CONVERSATIONS - mark_minors(&deployment, &api).await?;
        for (view, sql, open) in [("resolved", LABELS, 0), ("all", OPEN_ALL, readable)] {
            serve(&mut deployment, &api, sql).await?;
            let title = format!("{database}: view {view} of {CONVERSATIONS}, slowest of {ROUNDS}");
            let took = time_view(&api, &format!("view={view}"), open).await?;
            table.record(&title, took, AtMost(200.0), "ms");
            for filter in ["label=l3", "priority=urgent", "agent=u3"] {
                let took = time_view(&api, &format!("view={view}&{filter}"), open).await?;
                table.record(&format!("… with {filter}"), took, AtMost(200.0), "ms");
            }
        }
    }
    Ok(())
}
