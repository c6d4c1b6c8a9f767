//! The report of a year's conversations, which have a million messages.

use std::time::{Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::seed::Deployment;
use super::views::serve;
use crate::bench::Table;
use crate::bench::Target::AtMost;
use crate::bench::growth::meter::peak_mib;
use crate::desk::Api;

const CONVERSATIONS: u32 = 150_000;
/// Each has about seven messages: a ticket, a first and two further responses, and a resolution. There are 200 agents
/// and 20 labels. Reports read no message, so only one is stored.
const ADD_TIMES: &str = "INSERT INTO timing (id, conversation_id, kind, channel, medium, queue, agent, started_at, due_at, \
    ended_at, outcome, duration_ms, business_ms, label_ids, first_contact, score) \
    SELECT c.id || part, c.id, CASE part WHEN 0 THEN 'first' WHEN 3 THEN 'resolution' ELSE 'next' END, channel, c.kind, \
    queue, 'u' || (number % 200), created_at + part * 1000, created_at + 120000, created_at + 900000, \
    CASE part WHEN 3 THEN 'resolved' ELSE 'answered' END, (number * 7919 + part) % (200000 + part * 900000), \
    number * 7919 % 200000, 'l' || (number % 19) || CASE number % 3 WHEN 0 THEN ' vip' ELSE '' END, \
    CASE WHEN created_at < (SELECT MAX(created_at) FROM conversation) - 604800000 THEN 2 END, \
    CASE WHEN part = 3 AND number % 4 = 0 THEN 1 + number % 5 END \
    FROM conversation AS c CROSS JOIN (SELECT 0 AS part UNION SELECT 1 UNION SELECT 2 UNION SELECT 3) AS parts \
    ORDER BY created_at, part; \
    INSERT INTO ticket (id, queue, target_s, entered_at, result, agent, talk_ms, kind, channel, cached_wrap_ms, cached_call_result) \
    SELECT id || '.1', queue, 20, created_at, 'answered', 'u' || (number % 200), 300000, 'inbound', kind, 0, '' FROM conversation";

pub(super) async fn run(table: &mut Table) -> Result<()> {
    let now_ms = UNIX_EPOCH.elapsed()?.as_millis();
    for (database, is_postgres) in [("SQLite", false), ("PostgreSQL", true)] {
        let mut deployment = Deployment::start(is_postgres).await?;
        deployment.seed(CONVERSATIONS, CONVERSATIONS).await?;
        let api = Api::new(&deployment.desk).await?;
        serve(&mut deployment, &api, ADD_TIMES).await?;
        let pid = deployment.desk.process.as_ref().context("no process")?.pid();
        std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
        let before = peak_mib(&[pid])?;
        for group in ["day", "channel", "queue", "agent", "label"] {
            let began = Instant::now();
            let period = format!("from={}&to={now_ms}", now_ms - 366 * 86_400_000);
            let report =
                api.get(&format!("/v1/report?channel=text&group={group}&{period}")).await?;
            let seconds = began.elapsed().as_secs_f64();
            let answered = report.pointer("/total/answered").and_then(Value::as_u64);
            ensure!(answered == Some(CONVERSATIONS.into()), "{answered:?} were answered");
            table.record(
                &format!("{database}: a year's report by {group}"),
                seconds,
                AtMost(2.0),
                "s",
            );
        }
        table.record("… memory that they add", peak_mib(&[pid])? - before, AtMost(100.0), "MiB");
    }
    Ok(())
}
