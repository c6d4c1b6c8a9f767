//! A contact centre of the last release is upgraded while its agents talk and chat.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::drill::restart::upgrade_node;
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Reply};
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, bin_dir};
use chaos::peers::postgres::Postgres;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::desk::{
    Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, TIMEOUT, start_mesh_with, write_in_chat,
};

use crate::run;
use crate::up::upgrades::all_hear;

const WAITING: &str = "+493023125902";

#[test]
fn long_calls_and_chats_continue_on_sqlite() {
    run(upgrade_at_work(""));
}

#[test]
fn long_calls_and_chats_continue_on_postgresql() {
    run(async {
        let server = Postgres::start().await?;
        upgrade_at_work(&format!(" --database {}", server.url)).await
    });
}

async fn upgrade_at_work(options: &str) -> Result<()> {
    let (mut mesh, mut old) = start_release(options).await?;
    let api = Api::new(&old).await?;
    let on_phone = log_in(&mesh, &old, &api, "voice").await?;
    let in_chat = log_in(&mesh, &old, &api, "chat").await?;
    let default_reply = Reply::Answer { ring: Duration::ZERO, codecs: vec![Codec::Pcma] };
    let address = (mesh.site("sin1")?.carrier, 5_060).into();
    let phone = Agent::start(Config { default_reply, ..Config::new(address) })?;
    let callers = Callers::start(&mesh, "fra1")?;
    callers.dial(CUSTOMER, HOTLINE);
    let call = on_phone.item("active").await?;
    callers.dial(WAITING, HOTLINE);
    all_hear(&callers.agent, 2).await?;
    write(&old, 0).await?;
    let chat = in_chat.item("offered").await?;
    in_chat.command(json!({ "type": "accept", "ticket": chat.ticket })).await?;
    let chats = api.wait_for("/v1/conversations?state=active", "/items/0").await?;
    let path = format!("/v1/conversations/{}", chats["items"][0]["id"].as_str().context("no id")?);

    let mut new = Desk::new(&bin_dir()?, old.dir.clone(), old.address)?;
    let website = Desk::new(&bin_dir()?, old.dir.clone(), old.address)?;
    let is_upgraded = AtomicBool::new(false);
    let upgrade = async {
        for node in Vec::from_iter(mesh.nodes().cloned()) {
            upgrade_node(&mut mesh, node.clone(), &bin_dir()?).await?;
            all_hear(&callers.agent, 2)
                .await
                .with_context(|| format!("the callers, after {node}"))?;
            all_hear(&phone, 1).await.with_context(|| format!("the agent, after {node}"))?;
        }
        old.process = None;
        new.serve().await?;
        is_upgraded.store(true, Ordering::Relaxed);
        Ok(())
    };
    let ((), written) = tokio::try_join!(upgrade, keep_writing(&website, &is_upgraded))?;

    ensure!(in_chat.item("active").await?.ticket == chat.ticket);
    api.post(&format!("{path}/messages"), &json!({ "text": "Answer" })).await?;
    check_chat(&api.get(&path).await?, written)?;
    api.post(&format!("{path}/closure"), &json!({})).await?;
    eventually("the chat ends", TIMEOUT, async || Ok(in_chat.items().is_empty().then_some(())))
        .await?;

    ensure!(on_phone.item("active").await?.ticket == call.ticket);
    on_phone.command(json!({ "type": "end", "ticket": call.ticket })).await?;
    eventually("the waiting caller is answered", TIMEOUT, async || {
        let mut items = on_phone.items().into_iter();
        Ok(items.find(|it| it.state == "active" && it.from.as_deref() == Some(WAITING)))
    })
    .await?;
    all_hear(&phone, 1).await?;
    callers.agent.hang_up_all();
    check_records(&mesh, &new, &api).await
}

async fn start_release(options: &str) -> Result<(Mesh, Desk)> {
    let release = PathBuf::from(std::env::var("VOXMESH_PREVIOUS").context("use tests/run")?);
    let nodes = ["fra1", "iad1"];
    let mesh = start_mesh_with(&nodes, |plan| plan.bin_dir = release.clone()).await?.mesh;
    let mut desk =
        Desk::init_with(&mesh, "acme", &[mesh.site("fra1")?], mesh.apps(), options).await?;
    desk.edit("centre.toml", |text| text.replace("wrap_s = 60", "wrap_s = 0"))?;
    desk.edit("menu.toml", |text| {
        text.split("[steps").take(1).chain(["[steps.start]\nqueue = 'support'\n"]).collect()
    })?;
    desk.connect(&mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +656").await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    desk.serve().await?;
    Ok((mesh, desk))
}

/// Adds an available agent who takes only this medium.
async fn log_in(mesh: &Mesh, desk: &Desk, api: &Api, medium: &str) -> Result<Client> {
    let email = format!("{medium}@example.com");
    let user = json!({ "email": email, "name": "Agent", "rights": { "roles": ["agent"] } });
    let id = api.post("/v1/users", &user).await?;
    let mut capacity = json!({ "voice": 0, "chat": 0, "email": 0 });
    capacity[medium] = 1.into();
    let claims = json!({ "role": "agent", "phone": "+6565550000", "skills": { "lang.en": 1 }, "capacity": capacity });
    let token = Tenant::open("acme", desk.dir.join("signing.key"))?.token(&id, &claims)?;
    let agent = Client::log_in(mesh.apps(), token).await?;
    agent.set_status("available").await?;
    Ok(agent)
}

/// Repeats the message under one id until desk takes it, as the widget does.
async fn write(desk: &Desk, number: usize) -> Result<()> {
    let id = number.to_string();
    eventually("desk takes the message", TIMEOUT, async || {
        Ok(write_in_chat(desk, &json!({ "sub": "1" }), &id, &format!("Line {id}")).await.ok())
    })
    .await
}

/// Returns the number of the last line.
async fn keep_writing(desk: &Desk, is_upgraded: &AtomicBool) -> Result<usize> {
    let mut number = 0;
    while !is_upgraded.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        number += 1;
        write(desk, number).await?;
    }
    Ok(number)
}

fn check_chat(chat: &Value, last: usize) -> Result<()> {
    let messages = chat["messages"].as_array().into_iter().flatten();
    let texts = messages.filter_map(|it| it["text"].as_str());
    let texts = Vec::from_iter(texts.filter(|it| it.starts_with("Line") || *it == "Answer"));
    let expected = (0..=last).map(|number| format!("Line {number}")).chain(["Answer".into()]);
    ensure!(texts == Vec::from_iter(expected), "{texts:?}");
    Ok(())
}

async fn check_records(mesh: &Mesh, desk: &Desk, api: &Api) -> Result<()> {
    let files =
        mesh.sites().iter().map(|it| mesh.dir().join("data").join(&it.id).join("cdr.jsonl"));
    let mut last = String::new();
    let agreed = eventually("desk agrees with the CDRs", TIMEOUT, async || {
        let files = files.clone().filter(|it| it.exists()).map(|it| format!(" {}", it.display()));
        let line = format!("reconcile --dry-run{}", String::from_iter(files));
        let result = desk.run(&line).await.unwrap_or_else(|error| error.to_string());
        let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        let report = api.get(&format!("/v1/report?from={}&to={now}", now - 3_600_000)).await?;
        last = format!("{}; {} answered", result.trim(), report["total"]["answered"]);
        Ok((last == "2 calls, 0 differences; 2 answered").then_some(()))
    });
    agreed.await.context(last)
}
