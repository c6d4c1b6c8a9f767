//! How soon a message is in the timeline.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;

use crate::bench::Table;
use crate::bench::Target::AtMost;
use crate::console;
use crate::desk::mail::MailServer;
use crate::desk::sms::Kannel;
use crate::desk::{Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, init, start_mesh, write_in_chat};

const ROUNDS: usize = 10;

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
