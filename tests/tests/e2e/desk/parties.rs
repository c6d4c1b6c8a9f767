//! A call-back, a consultation, supervision, an outbound call and the end of access in desk's pages.

use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::endpoint::tones::{FRAME, TonePhone, has_tone};
use chaos::endpoint::{Agent, Side};
use chaos::lab::Mesh;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{go, has_loaded, shows};
use tests::desk::{Api, Callers, HOTLINE, TIMEOUT, init, start_small_mesh};

use super::callbacks::{ask_for_callback, connect_with_callbacks};
use super::page::{click, open, submit};
use super::supervision::{self, supervise};
use crate::console::pages::inspect;
use crate::demo::RECORD;
use crate::run;

const FIRST: &str = "+12025550147";
const SECOND: &str = "+12025550148";
const EXPERT: &str = "+12025550149";
pub(super) const CUSTOMER_HZ: u16 = 1_100;
const EXPERT_HZ: u16 = 1_700;

#[test]
fn a_callback_keeps_its_place_and_is_consulted_supervised_and_handed_over() {
    run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        connect_with_callbacks(mesh, &desk).await?;
        desk.edit("desk.toml", |it| {
            it.replace("[mesh]\n", "[mesh]\nrequire_node_signature = true\n")
        })?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let rights = json!({ "roles": ["agent"], "dial": ["+1202"], "skills": { "lang.en": 1 } });
        let user = json!({ "email": "day@example.com", "name": "Day shift", "rights": rights });
        api.post("/v1/users", &user).await?;
        supervision::add_team_lead(&api).await?;
        let callers = Callers::start(mesh, "iad1")?;
        callers.agent.add_tone(FIRST, TonePhone::new(CUSTOMER_HZ));
        callers.agent.add_tone(EXPERT, TonePhone::new(EXPERT_HZ));
        ask_for_callback(mesh, &callers.agent, FIRST)?;

        let start = async || BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await;
        let (first_browser, second_browser) = tokio::try_join!(start(), start())?;
        let link = desk.run("link day@example.com").await?;
        let agent = open(&first_browser, &format!("{}&no-password", link.trim())).await?;
        let supervisor = open(&second_browser, &desk.link().await?).await?;
        go(&supervisor, "/live").await?;
        await_calls(&callers.agent, &[]).await?;
        let second = callers.dial(SECOND, HOTLINE);
        has_loaded(&agent, "Waiting in your queues.*0147.*0148").await?;

        click(&agent, "Start taking calls").await?;
        shows(&agent, "Call-back to .*0147.*Asked for a call-back").await?;
        inspect(&agent, "desk-callback").await?;
        agent.click(".button.answer").await?;
        hear(&agent, "speaker", CUSTOMER_HZ).await?;
        callers.agent.hang_up(second);
        supervise(&supervisor, &agent).await?;
        consult_and_hand_over(&agent).await?;
        await_calls(&callers.agent, &[FIRST, EXPERT]).await?;
        callers.agent.hang_up_all();
        dial_out(&agent, &callers.agent).await?;

        go(&supervisor, "/privacy/audit").await?;
        has_loaded(&supervisor, "call.monitor_end.*call.barge.*call.whisper.*call.listen").await?;
        go(&supervisor, "/reports").await?;
        has_loaded(&supervisor, r"Outbound, answered\s+2\b.*Asked for a call-back\s+1").await?;
        inspect(&supervisor, "desk-reports-outbound").await?;

        desk.record(mesh, "acme", "eu").await?;
        let lead = supervision::log_in_team_lead(&desk, &second_browser).await?;
        callers.dial_with(FIRST, HOTLINE, Codec::Pcmu);
        supervision::take_over_twice(lead, &agent, &api).await?;

        callers.dial_with(FIRST, HOTLINE, Codec::Pcmu);
        agent.click(".button.answer").await?;
        go(&supervisor, "/live").await?;
        click(&supervisor, "Listen").await?;
        hear(&supervisor, "monitor", CUSTOMER_HZ).await?;
        let rights = json!({ "roles": ["administrator"] });
        let successor = json!({ "email": "it@example.com", "name": "IT", "rights": rights });
        api.post("/v1/users", &successor).await?;
        withdraw(mesh, &api, "you", json!({ "roles": ["privacy_officer"] })).await?;
        let has_ended = |log: &Value| {
            let newest = |action| log.to_string().find(action).unwrap_or(usize::MAX);
            newest("call.monitor_end") < newest("call.listen")
        };
        api.wait_until("/v1/audit", has_ended).await?;
        withdraw(mesh, &api, "Day shift", json!({ "roles": ["agent"], "is_disabled": true }))
            .await?;
        eventually("the customer waits for another agent", TIMEOUT, async || {
            let centre = mesh.meshctl_line("--output json centres show acme").await?;
            Ok(centre.contains(r#""state": "waiting""#).then_some(()))
        })
        .await
    });
}

/// Changes a user's rights, and waits until the mesh has no phone of theirs.
async fn withdraw(mesh: &Mesh, api: &Api, name: &str, rights: Value) -> Result<()> {
    let users = api.get("/v1/users").await?;
    let mut users = users["items"].as_array().into_iter().flatten();
    let user = users.find(|user| user["name"] == name).context("no such user")?;
    let id = user["id"].as_str().context("no id")?;
    assert!(mesh.meshctl_line("phones list").await?.contains(id));
    let changed = json!({ "email": user["email"], "name": name, "rights": rights });
    api.send(&format!("PUT /v1/users/{id}"), &changed).await?;
    eventually(&format!("{name} has left the mesh"), Duration::from_secs(10), async || {
        let phones = mesh.meshctl_line("phones list").await?;
        Ok((!phones.contains(id)).then_some(()))
    })
    .await
}

/// Waits until the phones have been called at just these numbers.
async fn await_calls(phones: &Agent, numbers: &[&str]) -> Result<()> {
    eventually(&format!("the calls are those of {numbers:?}"), TIMEOUT, async || {
        let called = phones.live().into_iter().filter(|call| call.side == Side::Callee);
        let called = Vec::from_iter(called.map(|call| call.to));
        Ok((phones.open() == 0 && called == numbers).then_some(()))
    })
    .await
}

/// `element` is the id of the page's audio element.
pub(super) async fn hear(page: &Page, element: &str, hz: u16) -> Result<()> {
    let record = RECORD.replace("speaker", element).replace("144000", "48000");
    eventually(&format!("the page plays {hz} Hz"), TIMEOUT, async || {
        let sound: Vec<i16> = page.eval(&record).await.unwrap_or_default();
        let frames = sound.chunks_exact(FRAME).filter(|it| has_tone(it.iter().copied(), hz));
        Ok((frames.count() >= 25).then_some(()))
    })
    .await
}

async fn consult_and_hand_over(agent: &Page) -> Result<()> {
    click(agent, "Consult").await?;
    submit(agent, "consult", &[("number", EXPERT)]).await?;
    hear(agent, "speaker", EXPERT_HZ).await?;
    inspect(agent, "desk-consulting").await?;
    click(agent, "All three").await?;
    hear(agent, "speaker", CUSTOMER_HZ).await?;
    click(agent, "Complete transfer").await?;
    click(agent, "Done").await
}

async fn dial_out(agent: &Page, phones: &Agent) -> Result<()> {
    await_calls(phones, &[]).await?;
    agent.click("[aria-label='Call a number']").await?;
    submit(agent, "dial", &[("number", FIRST)]).await?;
    hear(agent, "speaker", CUSTOMER_HZ).await?;
    assert_eq!(phones.live()[0].from, HOTLINE);
    shows(agent, "Call to .*0147").await?;
    inspect(agent, "desk-outbound").await?;
    click(agent, "End call").await?;
    click(agent, "Done").await
}
