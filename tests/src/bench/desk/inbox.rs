//! How soon a message is in the timeline, and SQLite under load.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::ADDRESS;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::{Table, percentile};
use crate::console;
use crate::desk::mail::MailServer;
use crate::desk::sms::Kannel;
use crate::desk::{
    Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, init, init_alone, start_mesh, write_in_chat,
};

const ROUNDS: usize = 10;
const PAGES: usize = 200;
const RATE: u32 = 200;
const SECONDS: u32 = 60;

/// Returns the milliseconds from `began` until the timeline shows a text so often.
async fn time_until(page: &Page, began: Instant, text: &str, count: usize) -> Result<f64> {
    let is_shown =
        format!("document.querySelector('.timeline').innerText.split({text:?}).length > {count}");
    while !page.eval::<bool>(&is_shown).await? {
        ensure!(began.elapsed() < crate::desk::TIMEOUT, "the timeline lacks {text}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

pub(super) async fn timeline(table: &mut Table) -> Result<()> {
    let scene = start_mesh(&["fra1"]).await?;
    let mut desk = init(&scene.mesh).await?;
    desk.connect(&scene.mesh, HOTLINE).await?;
    let mail = MailServer::start(&mut desk).await?;
    desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, "")).await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    let mut kannel = Kannel::start(&desk).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    mail.send("From: a@example.org\n\nHello").await?;
    let list = api.wait_for("/v1/conversations", "/items/0").await?;
    let contact =
        list.pointer("/items/0/contact_id").and_then(|id| id.as_str()).context("no contact")?;
    api.send(
        &format!("PUT /v1/contacts/{contact}"),
        &json!({ "profile": { "phones": [CUSTOMER] } }),
    )
    .await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
    let page = console::open(&browser, &desk.link().await?).await?;
    console::go(&page, &format!("/contacts/{contact}")).await?;
    console::has_loaded(&page, "Hello").await?;
    let callers = Callers::start(&scene.mesh, "fra1")?;
    for channel in ["e-mail", "chat", "SMS", "call"] {
        let mut slowest = 0_f64;
        for round in 0..ROUNDS {
            let mut text = format!("{channel}-{round}");
            let began = Instant::now();
            match channel {
                "e-mail" => mail.send(&format!("From: a@example.org\n\n{text}")).await?,
                "chat" => {
                    write_in_chat(&desk, &json!({ "sub": "7", "phone": CUSTOMER }), &text, &text)
                        .await?
                }
                "SMS" => kannel.send(CUSTOMER, &format!("text {text}")).await?,
                _ => text = (callers.dial(CUSTOMER, HOTLINE), "acme-line".to_owned()).1,
            }
            slowest = slowest.max(
                time_until(&page, began, &text, if channel == "call" { round + 1 } else { 1 })
                    .await?,
            );
            callers.agent.hang_up_all();
            tokio::time::sleep(Duration::from_millis(500 + 37 * round as u64)).await;
        }
        table.record(
            &format!("{channel} in the timeline, slowest of {ROUNDS}"),
            slowest,
            AtMost(1_000.0),
            "ms",
        );
    }
    Ok(())
}

/// Follows the changes as the workspace does, and reports the number of each message that it then shows.
async fn follow(
    api: Api,
    id: String,
    contact: String,
    shown: mpsc::Sender<(u32, Instant)>,
) -> Result<()> {
    let mut socket = TcpStream::connect(api.address).await?;
    let request = format!(
        "GET /v1/changes HTTP/1.1\r\nHost: desk\r\nAuthorization: Bearer {}\r\n\r\n",
        api.token
    );
    socket.write_all(request.as_bytes()).await?;
    let mut lines = BufReader::new(socket).lines();
    let paths = [
        format!("/v1/conversations/{id}"),
        format!("/v1/conversations?ids={id}"),
        format!("/v1/contacts/{contact}/timeline"),
    ];
    let mut seen = 1;
    while let Some(line) = lines.next_line().await? {
        if line.strip_prefix("data: ") != Some(&id) {
            continue;
        }
        let [transcript, inbox, timeline] = &paths;
        let (transcript, ..) =
            tokio::try_join!(api.get(transcript), api.get(inbox), api.get(timeline))?;
        let messages =
            transcript.get("messages").and_then(|all| all.as_array()).context("no messages")?;
        for message in messages.iter().skip(seen) {
            let number =
                message.get("text").and_then(|text| text.as_str()?.split(' ').next()?.parse().ok());
            shown.send((number.context("no number")?, Instant::now())).await?;
        }
        seen = messages.len();
    }
    anyhow::bail!("desk has dropped a page")
}

fn time_fsync(dir: &std::path::Path) -> Result<f64> {
    let file = std::fs::File::create(dir.join("probe"))?;
    let began = Instant::now();
    for _ in 0..200 {
        std::io::Write::write_all(&mut &file, &[0; 4_096])?;
        file.sync_data()?;
    }
    Ok(began.elapsed().as_secs_f64() * 5.0)
}

async fn write(desk: &Desk, number: u32) -> Result<()> {
    let member = json!({ "sub": (number as usize % PAGES).to_string() });
    let text = format!(
        "{number} is the number of my order, and I would like to know when it will arrive."
    );
    write_in_chat(desk, &member, &number.to_string(), &text).await
}

pub(super) async fn load(table: &mut Table) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut desk = init_alone(dir.path(), ADDRESS, "").await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let total = RATE * SECONDS;
    let (shown, mut reports) = mpsc::channel(total as usize);
    let mut tasks = JoinSet::new();
    for number in total..total + PAGES as u32 {
        write(&desk, number).await?;
        let list = api.get("/v1/conversations").await?;
        let field =
            |name: &str| Some(list.pointer(&format!("/items/0/{name}"))?.as_str()?.to_owned());
        let (id, contact) = field("id").zip(field("contact_id")).context("no conversation")?;
        tasks.spawn(follow(api.clone(), id, contact, shown.clone()));
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let desk = Arc::new(desk);
    let began = Instant::now();
    let due = |number: u32| began + Duration::from_secs(1) * number / RATE;
    for number in 0..total {
        tokio::time::sleep_until(due(number).into()).await;
        let desk = desk.clone();
        tasks.spawn(async move { write(&desk, number).await });
        while let Some(ended) = tasks.try_join_next() {
            ended??;
        }
    }
    let mut delays = Vec::new();
    while delays.len() < total as usize {
        let (number, at) =
            tokio::time::timeout(crate::desk::TIMEOUT, reports.recv()).await?.context("no page")?;
        delays.push(at.duration_since(due(number)).as_secs_f64() * 1e3);
    }
    delays.sort_by(f64::total_cmp);
    let process = desk.process.as_ref().context("no process")?;
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid()))?;
    let peak = status.lines().find_map(|line| {
        line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse::<f64>().ok()
    });
    let in_time = delays.iter().filter(|delay| **delay <= 1_000.0).count() as f64;
    table.record(
        "messages a second on their page within 1 s, with 200 pages",
        in_time / f64::from(SECONDS),
        AtLeast(RATE.into()),
        "/s",
    );
    table.record("… delay, p99", percentile(&delays, 0.99), Informational, "ms");
    table.record(
        "… median, to an fsync",
        percentile(&delays, 0.5) / time_fsync(dir.path())?,
        Informational,
        "×",
    );
    table.record("… peak memory", peak.context("no VmHWM")? * 1.024e-3, AtMost(300.0), "MB");
    table.record(
        "… CPU of desk",
        process.cpu_time()?.as_secs_f64() / f64::from(SECONDS) * 100.0,
        Informational,
        "%",
    );
    Ok(())
}
