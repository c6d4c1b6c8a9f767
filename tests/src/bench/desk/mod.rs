//! The figures of `desk`: the look-up, the screen pop and an erasure. Only the largest groups also use PostgreSQL.

mod inbox;
mod knowledge;
mod load;
mod outbound;
mod pages;
mod rules;
mod search;
mod seed;
mod sentiment;
mod size;
mod speech;
mod views;
mod year;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chaos::lab::admin;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};

use super::Target::{AtMost, Informational};
use super::{Table, percentile};
use crate::desk::{Api, CUSTOMER, Callers, HOTLINE, init, init_alone, start_mesh, start_tryton};

const GROUPS: [&str; 20] = [
    "lookup",
    "pop",
    "erase",
    "timeline",
    "load",
    "bot",
    "articles",
    "speech",
    "cards",
    "ordinary",
    "pacing",
    "machines",
    "forecast",
    "staffing",
    "size",
    "search",
    "views",
    "rules",
    "year",
    "sentiment",
];
const ADDRESS: &str = "127.0.0.1:18445";
const CONTACTS: u64 = 1_000_000;
const LOOKUPS: u64 = 5_000;
const POPS: usize = 10;
const ENTRIES: u64 = 100_000;

/// Notes the router's time of each offer, and the first frame after it that has the expected answer.
const OBSERVER: &str = r#"
globalThis.pops = new Map();
globalThis.WebSocket = class extends WebSocket {
  constructor(...parameters) {
    super(...parameters);
    this.addEventListener("message", ({ data }) => {
      const item = data[0] === "{" && JSON.parse(data).items?.find((it) => it.state === "offered");
      if (!item || pops.has(item.ticket)) return;
      pops.set(item.ticket, null);
      const look = () => {
        const isShown = [".button.answer", ".person", `.case[data-answer=${expected}]`];
        if (isShown.every((it) => document.querySelector(it))) pops.set(item.ticket, Date.now() - item.since);
        else requestAnimationFrame(look);
      };
      requestAnimationFrame(look);
    });
  }
};
"#;

/// Copies the only note, and adds as many calls: the API would need minutes for them.
const MULTIPLY: &str = "import sqlite3, sys
db = sqlite3.connect(sys.argv[1])
each = f'WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {sys.argv[2]}) '
db.execute(each + \"INSERT INTO call (id, contact_id, app, is_outbound, source, started_at, answered_at, ended_at, cause) SELECT hex(randomblob(16)), contact_id, 'line', 0, 3, i, i, i, NULL FROM n, entry\")
db.execute(each + 'INSERT INTO entry SELECT id || i, contact_id, NULL, author, body, i FROM n, entry WHERE i > 1')
db.commit()";

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    if let Some(unknown) = arguments.iter().find(|group| !GROUPS.contains(&group.as_str())) {
        bail!("no group '{unknown}'; there are: {}", GROUPS.join(", "));
    }
    let mut table = Table::new("desk");
    for group in GROUPS {
        let measured = match group {
            _ if !arguments.is_empty() && !arguments.iter().any(|it| it == group) => continue,
            "lookup" => look_up(&mut table).await,
            "pop" => Box::pin(pop(&mut table)).await,
            "timeline" => Box::pin(inbox::timeline(&mut table)).await,
            "load" => Box::pin(load::run(&mut table)).await,
            "views" => Box::pin(views::run(&mut table)).await,
            "rules" => Box::pin(rules::run(&mut table)).await,
            "year" => Box::pin(year::run(&mut table)).await,
            "bot" => knowledge::bot(&mut table).await,
            "sentiment" => sentiment::run(&mut table).await,
            "articles" => knowledge::search(&mut table).await,
            "speech" => Box::pin(speech::delays(&mut table)).await,
            "cards" => Box::pin(speech::cards(&mut table)).await,
            "ordinary" => speech::ordinary(&mut table).await,
            "pacing" => {
                outbound::pacing(&mut table);
                Ok(())
            }
            "machines" => outbound::machines(&mut table).await,
            "forecast" => outbound::forecast(&mut table),
            "staffing" => outbound::staffing(&mut table),
            "search" => Box::pin(search::run(&mut table)).await,
            "size" => Box::pin(size::run(&mut table)).await,
            _ => erase(&mut table).await,
        };
        table.end_group(group, measured)?;
    }
    Ok(table)
}

/// Sends a menu's request. The fields are in alphabetical order.
async fn post_hook(desk: &Desk, path: &str, fields: &[(&str, &str)]) -> Result<String> {
    let secret = std::fs::read_to_string(desk.dir.join("app.secret"))?;
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.trim().as_bytes());
    let mut signed = desk.url() + path;
    let mut form = String::new();
    for (name, value) in [("AccountSid", "ACacme")].iter().chain(fields) {
        signed.extend([*name, *value]);
        write!(form, "&{name}=")?;
        value.bytes().try_for_each(|byte| write!(form, "%{byte:02x}"))?;
    }
    let tag = STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
    let header = format!("X-Twilio-Signature: {tag}\r\n");
    let (status, answer) =
        admin::request(desk.address, &format!("POST {path}"), &header, &form).await?;
    ensure!(status == 200, "{answer}");
    Ok(answer)
}

/// Returns the sorted times of look-ups among so many contacts, each on a new connection, and of the import.
async fn time_lookups(contacts: u64) -> Result<(Vec<f64>, Duration)> {
    let dir = tempfile::tempdir()?;
    let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
    let number = |index: u64| 493_020_000_000 + index;
    let mut file = String::from("name,phone,vip\n");
    for index in 0..contacts {
        writeln!(file, "Customer {index},+{},yes", number(index))?;
    }
    std::fs::write(dir.path().join("all.csv"), file)?;
    let began = Instant::now();
    desk.run("import all.csv").await?;
    let imported = began.elapsed();
    desk.serve().await?;
    let mut times = Vec::new();
    for round in 0..LOOKUPS {
        let from = number(round * 7_919 % contacts);
        let began = Instant::now();
        let answer = post_hook(&desk, "/mesh/lookup", &[("From", &format!("+{from}"))]).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
        ensure!(answer.contains("priority_s"), "{answer}");
    }
    times.sort_by(f64::total_cmp);
    Ok((times, imported))
}

async fn look_up(table: &mut Table) -> Result<()> {
    let (few, _) = time_lookups(1_000).await?;
    let (many, imported) = time_lookups(CONTACTS).await?;
    table.record(
        "look-up among 1,000,000 contacts, p99",
        percentile(&many, 0.99),
        AtMost(20.0),
        "ms",
    );
    table.record("… median", percentile(&many, 0.5), Informational, "ms");
    table.record(
        "… median, to that among 1,000",
        percentile(&many, 0.5) / percentile(&few, 0.5),
        Informational,
        "×",
    );
    table.record("import of these contacts", imported.as_secs_f64(), Informational, "s");
    Ok(())
}

async fn pop(table: &mut Table) -> Result<()> {
    let scene = start_mesh(&["fra1"]).await?;
    let mesh = &scene.mesh;
    let mut desk = init(mesh).await?;
    desk.connect(mesh, HOTLINE).await?;
    desk.serve().await?;
    let mut tryton = Some(start_tryton(mesh.dir(), &Api::new(&desk).await?).await?);
    let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
    let page = crate::console::open(&browser, &desk.link().await?).await?;
    page.command("Page.addScriptToEvaluateOnNewDocument", json!({ "source": OBSERVER })).await?;
    let callers = Callers::start(mesh, "fra1")?;
    for (expected, what) in [("card", "Tryton's card"), ("notice", "a notice, Tryton stopped")] {
        let mut slowest = 0_f64;
        for _ in 0..POPS {
            slowest = slowest.max(time_pop(&page, &callers, expected).await?);
        }
        table.record(
            &format!("screen pop with {what}, slowest of {POPS}"),
            slowest,
            AtMost(300.0),
            "ms",
        );
        drop(tryton.take());
    }
    Ok(())
}

/// The page is loaded anew, so that it has nothing of the customer in its cache.
async fn time_pop(page: &Page, callers: &Callers, expected: &str) -> Result<f64> {
    page.reload().await?;
    page.run(&format!("globalThis.expected = '{expected}'")).await?;
    crate::console::shows(page, "Connected").await?;
    page.run("document.querySelector('main .button.primary')?.click()").await?;
    crate::console::shows(page, "Waiting for a call").await?;
    callers.dial(CUSTOMER, HOTLINE);
    page.wait_for("[...pops.values()][0]").await?;
    let took = page.eval("[...pops.values()][0]").await?;
    callers.agent.hang_up_all();
    page.wait_for("!document.querySelector('.button.answer')").await?;
    Ok(took)
}

async fn erase(table: &mut Table) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut desk: Desk = init_alone(dir.path(), ADDRESS, "").await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let id = api.post("/v1/contacts", &json!({ "profile": { "phones": [CUSTOMER] } })).await?;
    api.post(&format!("/v1/contacts/{id}/notes"), &json!({ "text": "a note ".repeat(40) })).await?;
    let mut python = tokio::process::Command::new("python3");
    python.args(["-c", MULTIPLY]).arg(dir.path().join("desk.sqlite")).arg(ENTRIES.to_string());
    ensure!(python.status().await?.success(), "the entries were not added");
    let began = Instant::now();
    let receipt = api.post(&format!("/v1/contacts/{id}/erasure"), &Value::Null).await?;
    let receipt = api.wait_for(&format!("/v1/erasures/{receipt}"), "/finished_at").await?;
    let took = began.elapsed().as_secs_f64();
    for kind in ["notes", "calls"] {
        ensure!(
            *receipt.pointer(&format!("/erased/{kind}")).context("no count")? == ENTRIES,
            "{receipt}"
        );
    }
    table.record("erasure of 100,000 notes and 100,000 calls", took, AtMost(60.0), "s");
    Ok(())
}
