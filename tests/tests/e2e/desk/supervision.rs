//! The steps of a supervisor in the test of `parties`: the monitoring bar, and two ways to get the caller.

use anyhow::{Context as _, Result};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{Browser, Page};
use serde_json::{Value, json};
use tests::console::{check_on_phone, finish_login, go, has_loaded, open_private, shows};
use tests::desk::Api;

use super::page::{await_status, choose_in_user_menu, click, enter_number};
use super::parties::{CUSTOMER_HZ, hear};
use crate::console::pages::{inspect, load_axe};

const BAR: &str = "document.querySelector('.softphone')";
/// On a phone, the agent's bar leaves out a good connection.
const BAR_PARTS: &str = ".softphone :is(button, time, .notice), .monitoring .connection";
const SUBMIT: &str = "dialog [type=submit]";

async fn bar_shows(page: &Page, pattern: &str) -> Result<()> {
    page.wait_for(&format!("new RegExp({}, 's').test({BAR}?.innerText)", json!(pattern))).await
}

async fn inspect_bar(page: &Page, name: &str) -> Result<()> {
    inspect(page, name).await?;
    check_on_phone(page, name, BAR_PARTS).await
}

async fn listen(supervisor: &Page) -> Result<()> {
    go(supervisor, "/live").await?;
    click(supervisor, "Listen").await?;
    bar_shows(supervisor, "Day shift.*Nobody hears you").await
}

/// The supervisor is also an agent, and the call is not recorded.
pub(super) async fn supervise(supervisor: &Page, agent: &Page) -> Result<()> {
    go(supervisor, "/account").await?;
    has_loaded(supervisor, "Authenticator app").await?;
    choose_in_user_menu(supervisor, "Available").await?;
    await_status(supervisor, "Available").await?;
    listen(supervisor).await?;
    await_status(supervisor, "Monitoring").await?;
    supervisor.click(".softphone .party a").await?;
    has_loaded(supervisor, "Call with .*0147").await?;
    hear(supervisor, "monitor", CUSTOMER_HZ).await?;

    go(agent, "/knowledge").await?;
    let bar: String = agent.eval(&format!("{BAR}.innerText")).await?;
    assert!(!bar.contains("Pause") && !bar.contains("you"), "{bar}");
    click(supervisor, "Whisper").await?;
    bar_shows(supervisor, "Only Day shift hears you").await?;
    bar_shows(agent, "you is whispering. The caller does not hear it").await?;
    inspect_bar(agent, "desk-whisper").await?;
    click(supervisor, "Barge").await?;
    bar_shows(supervisor, "The caller hears you").await?;
    bar_shows(agent, "you has joined the call").await?;
    shows(supervisor, "you whispered to the agent.*you joined the call").await?;
    inspect_bar(supervisor, "desk-barge").await?;
    click(supervisor, "Mute").await?;
    bar_shows(supervisor, "Unmute.*You are muted").await?;

    click(supervisor, "Stop monitoring").await?;
    agent.wait_for(&format!("!{BAR}.innerText.includes('has joined')")).await?;
    await_status(supervisor, "Available").await?;
    dial_while_listening(supervisor).await?;
    choose_in_user_menu(supervisor, "Offline").await?;
    go(agent, "/").await
}

/// The supervisor's own call, which the mesh refuses, ends the monitoring.
async fn dial_while_listening(supervisor: &Page) -> Result<()> {
    listen(supervisor).await?;
    await_status(supervisor, "Monitoring").await?;
    click(supervisor, "Call a number").await?;
    enter_number(supervisor, "999999").await?;
    supervisor.wait_for(&format!("!{BAR}")).await?;
    await_status(supervisor, "Available").await
}

/// Adds a supervisor who is no agent.
pub(super) async fn add_team_lead(api: &Api) -> Result<()> {
    let rights = json!({ "roles": ["supervisor"] });
    let user = json!({ "email": "lead@example.com", "name": "Team lead", "rights": rights });
    api.post("/v1/users", &user).await.map(drop)
}

pub(super) async fn log_in_team_lead(desk: &Desk, browser: &Browser) -> Result<Page> {
    let link = desk.run("link lead@example.com").await?;
    let page = open_private(browser).await?;
    page.navigate(&format!("{}&no-password", link.trim())).await?;
    finish_login(&page).await?;
    load_axe(&page).await.map(|()| page)
}

pub(super) async fn take_over_twice(lead: Page, agent: &Page, api: &Api) -> Result<()> {
    take_over(&lead, agent).await?;
    barge_and_stay(&lead, agent).await?;
    check_record(&lead, api).await?;
    lead.close().await
}

/// Takes a recorded call over, keeps it through a reload, and transfers it back.
async fn take_over(lead: &Page, agent: &Page) -> Result<()> {
    agent.click(".button.answer").await?;
    listen(lead).await?;
    let row = "[...document.querySelectorAll('tr')].find((it) => /Day shift/.test(it.innerText))";
    let has_lasted = format!(r"/\b(0:0[4-9]|0:[1-5]\d|[1-9]:\d\d)\b/.test({row}.innerText)");
    lead.wait_for(&has_lasted).await?;
    click(agent, "Hold").await?;
    lead.wait_for(&format!("{row}.innerText.includes('On hold')")).await?;
    assert!(lead.eval::<bool>(&has_lasted).await?, "the hold has restarted the duration");

    click(agent, "Pause recording").await?;
    shows(lead, "Recording paused.*You hear nothing while the recording is paused").await?;
    inspect_bar(lead, "desk-monitor").await?;
    click(lead, "Take over").await?;
    lead.click(SUBMIT).await?;
    agent
        .wait_for("document.querySelector('.banners').innerText.includes('Team lead took over')")
        .await?;
    inspect(agent, "desk-taken-over").await?;
    click(agent, "Done").await?;
    shows(lead, "Call from").await?;
    bar_shows(lead, "Hold.*Consult.*Transfer.*End call.*Resume recording").await?;
    hear(lead, "monitor", CUSTOMER_HZ).await?;

    lead.reload().await?;
    hear(lead, "monitor", CUSTOMER_HZ).await?;
    shows(lead, "Call from").await?;
    click(lead, "Transfer").await?;
    lead.click("dialog [name=target]").await?;
    lead.click(SUBMIT).await?;
    click(lead, "Done").await
}

async fn barge_and_stay(lead: &Page, agent: &Page) -> Result<()> {
    agent.click(".button.answer").await?;
    listen(lead).await?;
    lead.reload().await?;
    listen(lead).await?;
    click(lead, "Barge").await?;
    hear(agent, "speaker", CUSTOMER_HZ).await?;
    click(agent, "Leave call").await?;
    shows(agent, "Wrap-up ends in").await?;
    click(agent, "Done").await?;
    shows(lead, "Call from").await?;
    hear(lead, "monitor", CUSTOMER_HZ).await?;
    click(lead, "End call").await?;
    shows(lead, "Wrap-up ends in").await?;
    click(lead, "Done").await
}

/// One call has a ticket for each of the four parts, and a recording.
async fn check_record(lead: &Page, api: &Api) -> Result<()> {
    let audit =
        api.wait_until("/v1/audit", |log| log.to_string().contains("call.take_over")).await?;
    let mut rows = audit["items"].as_array().into_iter().flatten();
    let row = rows.find(|row| row["action"] == "call.take_over").context("no take-over")?;
    let path = format!("/calls/{}", row["subject"].as_str().context("no call")?);
    let is_complete = |read: &Value| {
        let tickets = read["call"]["tickets"].as_array().into_iter().flatten();
        tickets.filter(|ticket| ticket["result"] == "answered").count() == 4
            && read["call"]["recordings"][0].is_object()
    };
    let call = api.wait_until(&format!("/v1{path}"), is_complete).await?["call"].take();
    let agents = [0, 1, 2, 3].map(|index| &call["tickets"][index]["agent"]);
    assert_eq!(agents, [agents[0], &row["actor"], agents[0], &row["actor"]]);
    assert!(call["recordings"][1].is_null(), "{call}");
    go(lead, &path).await?;
    shows(lead, "lead took the call over.*lead joined the call.*lead took the call over").await?;
    load_axe(lead).await?;
    inspect(lead, "desk-call-taken-over").await
}
