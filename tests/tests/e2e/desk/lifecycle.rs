//! Owners and capacity at a real router, and beside an instance of the last release.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Reply};
use chaos::lab::bin_dir;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::peers::postgres::Postgres;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::desk::mail::MailServer;
use tests::desk::{
    Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_mesh, write_in_chat,
};

use crate::run;

const MAILS: usize = 10;
const OWNED: usize = 50;

async fn list(api: &Api, state: &str, medium: &str) -> Result<Vec<String>> {
    let mut ids = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = api.get(&format!("/v1/conversations?state={state}{cursor}")).await?;
        let items =
            page["items"].as_array().into_iter().flatten().filter(|it| it["medium"] == medium);
        ids.extend(items.filter_map(|it| it["id"].as_str().map(str::to_owned)));
        let Some(next) = page["next"].as_str() else { return Ok(ids) };
        cursor = format!("&cursor={next}");
    }
}

async fn wait_for_count(api: &Api, state: &str, medium: &str, count: usize) -> Result<Vec<String>> {
    eventually(&format!("{count} of {medium} are {state}"), TIMEOUT, async || {
        Ok(Some(list(api, state, medium).await?).filter(|ids| ids.len() == count))
    })
    .await
}

async fn change(api: &Api, id: &str, change: Value) -> Result<()> {
    api.send(&format!("PATCH /v1/conversations/{id}"), &change).await.map(drop)
}

async fn status(api: &Api, id: &str) -> Result<Value> {
    Ok(api.get(&format!("/v1/conversations/{id}")).await?["conversation"]["status"].take())
}

async fn give_all_mail(api: &Api, agent: &str) -> Result<()> {
    let mut ids = wait_for_count(api, "waiting", "email", MAILS - 4).await?;
    let contact =
        api.post("/v1/contacts", &json!({ "profile": { "emails": ["c@example.org"] } })).await?;
    for _ in MAILS..OWNED {
        let begun = json!({ "contact_id": contact, "channel": "mail", "subject": "Offer" });
        ids.push(api.post("/v1/conversations", &begun).await?);
    }
    for id in ids {
        change(api, &id, json!({ "agent": agent })).await?;
    }
    Ok(())
}

async fn accept_three_chats(desk: &Desk, api: &Api, page: &Client) -> Result<()> {
    for number in 0..3 {
        write_in_chat(desk, &json!({ "sub": number.to_string() }), "0", "Hello").await?;
    }
    for count in 1..=3 {
        let offer = page.item("offered").await?;
        page.command(json!({ "type": "accept", "ticket": offer.ticket })).await?;
        wait_for_count(api, "active", "chat", count).await?;
    }
    for state in page.states().iter() {
        let offers = state.items.iter().filter(|item| item.state == "offered");
        ensure!(offers.clone().count() <= 1, "{state:?}");
        ensure!(
            offers.clone().all(|it| (it.data["is_silent"] == true) == (it.data["kind"] == "email")),
            "{state:?}"
        );
    }
    Ok(())
}

#[test]
fn mail_comes_silently_chats_ring_in_turn_and_calls_still_arrive() {
    run(async {
        let mesh = start_mesh(&["fra1"]).await?.mesh;
        let mut desk = init(&mesh).await?;
        desk.edit("centre.toml", |text| text.replace("wrap_s = 60", "wrap_s = 0"))?;
        desk.edit("menu.toml", |text| {
            text.split("[steps").take(1).chain(["[steps.start]\nqueue = 'support'\n"]).collect()
        })?;
        desk.connect(&mesh, HOTLINE).await?;
        mesh.meshctl_line("tenants set acme --destinations +656").await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, ""))
            .await?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let user = json!({ "email": "agent@example.com", "name": "Agent", "rights": { "roles": ["agent"] } });
        let id = api.post("/v1/users", &user).await?;
        for number in 0..MAILS {
            mail.send(&format!("From: c{number}@example.org\nSubject: Order\n\nWhere is it?"))
                .await?;
        }
        wait_for_count(&api, "waiting", "email", MAILS).await?;

        let capacity = json!({ "voice": 1, "chat": 3, "email": 3 });
        let claims = json!({ "role": "agent", "phone": "+6565550000", "skills": { "lang.en": 1 }, "capacity": capacity });
        let token = Tenant::open("acme", desk.dir.join("signing.key"))?.token(&id, &claims)?;
        let page = Client::log_in(mesh.apps(), token).await?;
        page.set_status("available").await?;
        let owned = wait_for_count(&api, "active", "email", 3).await?;
        change(&api, &owned[0], json!({ "status": "pending" })).await?;
        wait_for_count(&api, "active", "email", 4).await?;

        give_all_mail(&api, &id).await?;
        let unix_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() * 1_000;
        change(&api, &owned[1], json!({ "status": "snoozed", "snoozed_until": unix_ms + 6_000 }))
            .await?;
        let due = Instant::now() + Duration::from_secs(6);
        desk.serve().await?;
        let due = due.max(Instant::now());
        eventually("the snooze ends", TIMEOUT, async || {
            Ok((status(&api, &owned[1]).await? == "open").then_some(()))
        })
        .await?;
        ensure!(due.elapsed() < Duration::from_secs(5), "it ended {:?} late", due.elapsed());

        let default_reply = Reply::Answer { ring: Duration::ZERO, codecs: vec![Codec::Pcma] };
        let _phone = Agent::start(Config {
            default_reply,
            ..Config::new((mesh.site("sin1")?.carrier, 5_060).into())
        })?;
        let callers = Callers::start(&mesh, "fra1")?;
        callers.dial(CUSTOMER, HOTLINE);
        let call = eventually("the agent has the call", TIMEOUT, async || {
            Ok(page.items().into_iter().find(|item| item.from.is_some() && item.state == "active"))
        })
        .await?;

        page.command(json!({ "type": "end", "ticket": call.ticket })).await?;
        accept_three_chats(&desk, &api, &page).await?;
        drop(page);
        wait_for_count(&api, "waiting", "chat", 3).await?;
        ensure!(list(&api, "active", "email").await?.len() == OWNED);
        ensure!(status(&api, &owned[0]).await? == "pending");
        Ok(())
    });
}

#[test]
fn long_the_last_release_keeps_serving_while_this_one_upgrades_its_database() {
    run(async {
        let dir = tempfile::tempdir()?;
        let server = Postgres::start().await?;
        let release = PathBuf::from(std::env::var("VOXMESH_PREVIOUS").context("use tests/run")?);
        let mut old = Desk::new(&release, dir.path().join("old"), "127.0.0.1:8445".parse()?)?;
        let mesh = "--tenant acme --pop ws://127.0.0.1:1 --centre ws://127.0.0.1:1";
        old.run(&format!(
            "init --admin you@example.com --url {} {mesh} --database {}",
            old.url(),
            server.url
        ))
        .await?;
        old.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        old.serve().await?;
        let old_api = Api::new(&old).await?;
        let member = |number: u32| json!({ "sub": number.to_string() });
        for number in 0..3 {
            write_in_chat(&old, &member(number), "0", &format!("Question {number}")).await?;
        }
        let ids = wait_for_count(&old_api, "waiting", "chat", 3).await?;
        let path = |index: usize, rest: &str| format!("/v1/conversations/{}{rest}", ids[index]);
        old_api.post(&path(0, "/messages"), &json!({ "text": "Answer" })).await?;
        old_api.post(&path(0, "/closure"), &json!({})).await?;
        // Each of its connections then has prepared the statements of a conversation.
        let first = path(0, "");
        let read_often =
            async || futures_util::future::try_join_all((0..20).map(|_| old_api.get(&first))).await;
        let before = read_often().await?.remove(0);

        let copy = old.add_instance(dir.path().join("new"), "127.0.0.1:8446".parse()?)?;
        let mut new = Desk::new(&bin_dir()?, copy.dir, copy.address)?;
        new.serve().await?;
        let new_api = Api { address: new.address, ..old_api.clone() };
        // A request that is under way during a migration may fail, as in a failover of the database.
        let after =
            eventually("the release answers", TIMEOUT, async || Ok(read_often().await.ok()));
        ensure!(after.await?.iter().all(|after| *after == before));
        let upgraded = new_api.get(&first).await?;
        ensure!(upgraded["conversation"]["number"] == 100_003, "{upgraded}");
        let texts = |file: &Value| {
            Vec::from_iter(
                file["messages"].as_array().into_iter().flatten().map(|it| it["text"].clone()),
            )
        };
        ensure!(texts(&upgraded) == texts(&before), "{upgraded}");

        let user = json!({ "email": "agent@example.com", "name": "Agent", "rights": { "roles": ["agent"] } });
        let agent = new_api.post("/v1/users", &user).await?;
        let label = new_api.post("/v1/labels", &json!({ "name": "Invoice" })).await?;
        let pending = json!({ "agent": agent, "status": "pending", "add_labels": [label] });
        new_api
            .post(&path(1, "/messages"), &json!({ "text": "Answer", "change": pending }))
            .await?;
        let shown = old_api.get(&path(1, "")).await?;
        ensure!(shown["conversation"]["agent"] == agent.as_str(), "{shown}");
        write_in_chat(&old, &member(1), "1", "One more").await?;
        write_in_chat(&old, &member(3), "0", "Question 3").await?;
        new_api.wait_until(&path(1, ""), |it| it["conversation"]["status"] == "open").await?;
        new_api.wait_until("/v1/conversations", |it| it["items"][0]["number"] == 100_004).await?;

        let contact = shown["conversation"]["contact_id"].as_str().context("no contact")?;
        old_api.post(&format!("/v1/contacts/{contact}/erasure"), &json!({})).await?;
        ensure!(new_api.exchange(&format!("GET {}", path(1, "")), &Value::Null).await?.0 == 404);
        Ok(())
    });
}
