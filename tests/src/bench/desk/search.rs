//! Search among a million messages, on both databases.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::seed::{Deployment, english_words, order_code};
use crate::bench::Target::{AtMost, Informational};
use crate::bench::{Table, percentile};
use crate::desk::Api;

const CONVERSATIONS: u32 = 150_000;
const MESSAGES: u64 = 1_000_000;
const ROUNDS: u32 = 100;
const INDEXING_TIMEOUT: Duration = Duration::from_mins(20);
const COMMON_WORDS: [&str; 5] = ["the", "with", "call", "number", "order"];

async fn search(api: &Api, filter: &str, query: &str) -> Result<Value> {
    api.send(&format!("POST /v1/search?{filter}"), &json!({ "query": query })).await
}

/// Waits until every record is indexed, and the index is in memory.
pub(super) async fn await_index(api: &Api) -> Result<()> {
    let began = Instant::now();
    while search(api, "", "").await?.get("is_complete") != Some(&json!(true)) {
        ensure!(began.elapsed() < INDEXING_TIMEOUT, "the index stays incomplete");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    Ok(())
}

/// Returns the 95th percentile in milliseconds. Each search must have so many results.
async fn time_searches(
    api: &Api,
    filter: &str,
    hits: std::ops::RangeInclusive<usize>,
    query: impl Fn(u32) -> String,
) -> Result<f64> {
    let mut times = Vec::new();
    for query in (0..ROUNDS).map(query) {
        let began = Instant::now();
        let found = search(api, filter, &query).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
        let count = found.get("items").and_then(Value::as_array).context("no items")?.len();
        ensure!(hits.contains(&count), "{query} has {count} results");
    }
    times.sort_by(f64::total_cmp);
    Ok(percentile(&times, 0.95))
}

async fn record_searches(table: &mut Table, api: &Api, conversations: u32) -> Result<()> {
    let words = english_words()?;
    let mut record = |what, p95| table.record(&format!("… {what}, p95"), p95, AtMost(300.0), "ms");
    let common = |round: u32| {
        COMMON_WORDS.iter().cycle().nth(round as usize).copied().unwrap_or_default().to_owned()
    };
    let any = |round: u32| words.get(round as usize * 97).cloned().unwrap_or_default();
    record("a common word", time_searches(api, "", 20..=20, common).await?);
    record("any word of the messages", time_searches(api, "", 0..=20, any).await?);
    let code = |round| order_code(round * 7_919 % conversations);
    record("a code that occurs once", time_searches(api, "", 1..=1, code).await?);
    let absent = |round| format!("qz{}", char::from(b'a' + (round % 26) as u8));
    record("no match", time_searches(api, "", 0..=0, absent).await?);
    let phrase = |round| format!("\"{0} {0} {0}\"", common(round));
    record(
        "a phrase of common words that never occurs",
        time_searches(api, "", 0..=0, phrase).await?,
    );
    record(
        "a common word in a queue that has none",
        time_searches(api, "queue=none", 0..=0, common).await?,
    );
    Ok(())
}

fn resident_mb(deployment: &Deployment) -> Result<f64> {
    Ok(deployment.desk.process.as_ref().context("no process")?.rss_bytes()? as f64 / 1e6)
}

async fn measure(table: &mut Table, is_postgres: bool, conversations: u32) -> Result<()> {
    let mut deployment = Deployment::start(is_postgres).await?;
    let api = Api::new(&deployment.desk).await?;
    deployment.desk.serve().await?;
    await_index(&api).await?;
    let empty_mb = resident_mb(&deployment)?;
    deployment.desk.process = None;
    let messages = MESSAGES * u64::from(conversations) / u64::from(CONVERSATIONS);
    deployment.seed(conversations, messages.try_into()?).await?;
    let mut time_start = async || {
        let began = Instant::now();
        deployment.desk.serve().await?;
        await_index(&api).await.map(|()| began.elapsed().as_secs_f64())
    };
    let database = if is_postgres { "PostgreSQL" } else { "SQLite" };
    let name = format!("{database}: first indexing of {messages} messages");
    table.record(&name, time_start().await?, Informational, "s");
    table.record("… start until the index is loaded", time_start().await?, AtMost(15.0), "s");
    table.record(
        "… memory that it adds",
        resident_mb(&deployment)? - empty_mb,
        AtMost(130.0),
        "MB",
    );
    let size = match is_postgres {
        true => "SELECT pg_total_relation_size('search_index')",
        false => {
            "SELECT SUM(pgsize) FROM dbstat \
             WHERE name IN (SELECT name FROM sqlite_master WHERE tbl_name = 'search_index')"
        }
    };
    table.record("… on disk", deployment.read_number(size).await? / 1e6, AtMost(220.0), "MB");
    record_searches(table, &api, conversations).await
}

/// `VOXMESH_CONVERSATIONS` makes the history smaller, for a slow machine.
pub(super) async fn run(table: &mut Table) -> Result<()> {
    let conversations = match std::env::var("VOXMESH_CONVERSATIONS") {
        Ok(text) => text.parse().ok().filter(|count| *count >= 1_000),
        Err(_) => Some(CONVERSATIONS),
    };
    let conversations = conversations.context("VOXMESH_CONVERSATIONS must be at least 1000")?;
    for is_postgres in [false, true] {
        measure(table, is_postgres, conversations).await?;
    }
    table.note(
        "A message has 37 words, and a contact three conversations. The memory is what desk has \
         resident beyond that with an empty database. The database's files are in the page cache.",
    );
    Ok(())
}
