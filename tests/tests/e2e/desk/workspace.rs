//! The workspace in Chromium.

use anyhow::{Context, Result, ensure};
use chaos::demo::Sandbox;
use chaos::lab::desk::Desk;
use chaos::lab::{Topology, bin_dir};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::peers::eventually;
use serde_json::{Value, json};
use tests::console::{self, go, has_loaded, shows};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_mesh, start_tryton};

use crate::console::pages::{inspect, load_axe, visit};
use crate::demo::hear_caller;
use crate::run;

/// It creates an element if it is ever parsed as HTML.
const NOTE: &str = "Wants a refund. <x-stranger>";

/// A page's name, its path, and what it shows after one call and before any.
const PAGES: [[&str; 4]; 11] = [
    ["live", "/live", r"support.*Agents.*you", "support"],
    ["contacts", "/contacts", "Erika Mustermann", "There are no contacts yet"],
    ["reports", "/reports", r"Offered\s+1\s+1 answered", "No ticket has ended"],
    ["erasures", "/privacy", "Nobody has been erased", "Nobody has been erased"],
    ["audit", "/privacy/audit", "note.create", "login.link"],
    ["users", "/settings", "you@example.com", "you@example.com"],
    ["integrations", "/settings/integrations", "No system is connected", "No system is connected"],
    ["settings", "/settings/workspace", "Outcomes, survey", "Outcomes, survey"],
    ["tokens", "/settings/tokens", "API tokens", "There are no tokens"],
    ["health", "/settings/health", "the last call began", "reported no call yet"],
    ["account", "/account", "Authenticator app", "Authenticator app"],
];

async fn open(browser: &Browser, link: &str) -> Result<Page> {
    let page = console::open(browser, link).await?;
    load_axe(&page).await?;
    Ok(page)
}

/// Clicks the last button or link whose text begins so.
async fn click(page: &Page, text: &str) -> Result<()> {
    let find = format!(
        "[...document.querySelectorAll('button, a')].findLast((it) => it.innerText.trim().startsWith({text:?}) && !it.disabled)"
    );
    page.wait_for(&find).await?;
    page.run(&format!("{find}.click()")).await
}

async fn fill(page: &Page, selector: &str, value: &str) -> Result<()> {
    let field = format!("document.querySelector({selector:?})");
    page.wait_for(&field).await?;
    let announce = format!("{field}.dispatchEvent(new Event(name, {{ bubbles: true }}))");
    page.run(&format!(
        "[{field}.value = {}, ['input', 'change'].map((name) => {announce})]",
        json!(value)
    ))
    .await
}

#[test]
fn the_demos_caller_is_answered_and_found_in_the_timeline_and_the_report() {
    run(async {
        let mut sandbox = Sandbox::start(Topology::three_regions(&bin_dir()?)).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(sandbox.mesh.dir()).await?;
        sandbox.add_caller();
        let page = open(&browser, &sandbox.desk.link().await?).await?;
        has_loaded(&page, "Waiting in your queues.*Erika Mustermann").await?;
        inspect(&page, "desk-waiting").await?;
        click(&page, "Start taking calls").await?;
        has_loaded(&page, "Call from Erika Mustermann.*Local time").await?;
        page.click(".button.answer").await?;
        hear_caller(&page).await?;
        fill(&page, ".composer textarea", NOTE).await?;
        fill(&page, ".composer select", "Follow-up").await?;
        click(&page, "Hold").await?;
        click(&page, "Resume").await?;
        shows(&page, "You have been talking").await?;
        inspect(&page, "desk-call").await?;
        click(&page, "End call").await?;
        shows(&page, "Wrap-up ends in").await?;
        inspect(&page, "desk-wrap-up").await?;
        click(&page, "Done").await?;

        page.click("a[href^='/contacts/']").await?;
        has_loaded(&page, "Timeline.*Wants a refund. <x-stranger>.*Call with you.*Follow-up")
            .await?;
        inspect(&page, "desk-contact").await?;
        let contact: String = page.eval("location.pathname").await?;
        click(&page, "Call with you").await?;
        has_loaded(&page, "Entered the queue support.*answered after.*Wants a refund").await?;
        inspect(&page, "desk-past-call").await?;
        for [name, path, pattern, _] in PAGES {
            visit(&page, &format!("desk-{name}"), path, pattern).await?;
        }
        manage_users(&page).await?;
        go(&page, &contact).await?;
        erase(&page).await?;
        speak_other_languages(&page).await
    });
}

async fn manage_users(page: &Page) -> Result<()> {
    go(page, "/settings").await?;
    click(page, "New user").await?;
    fill(page, "dialog [name=name]", "Night shift").await?;
    fill(page, "dialog [name=email]", "night@example.com").await?;
    fill(page, "dialog [list=skills]", "lang.es").await?;
    inspect(page, "desk-new-user").await?;
    page.run("document.querySelector('dialog form').requestSubmit()").await?;
    shows(page, "Night shift.*lang.es").await
}

async fn erase(page: &Page) -> Result<()> {
    click(page, "Erase").await?;
    shows(page, "cannot be undone").await?;
    click(page, "Erase").await?;
    has_loaded(page, r"Erasures.*\bComplete").await?;
    inspect(page, "desk-erased").await
}

async fn speak_other_languages(page: &Page) -> Result<()> {
    for (language, pattern) in [("zh", "服务水平"), ("es", "Nivel de servicio")] {
        go(page, "/reports").await?;
        page.run(&format!("localStorage.language = '{language}'")).await?;
        page.reload().await?;
        load_axe(page).await?;
        has_loaded(page, pattern).await?;
        inspect(page, &format!("desk-reports-{language}")).await?;
    }
    Ok(())
}

#[test]
fn a_new_deployment_shows_the_erp_records_asks_the_survey_and_erases() {
    run(async {
        let scene = start_mesh(&["fra1"]).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.connect(mesh, HOTLINE).await?;
        super::record(mesh, &desk, "acme", "eu").await?;
        desk.serve().await?;
        let check = desk.run("check").await?;
        ensure!(check.matches("warning").count() == 1, "{check}");
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let link = desk.instructions.split_whitespace().last().context("no link")?;
        let page = open(&browser, link).await?;
        set_password_and_log_in(&page).await?;
        for [name, path, _, pattern] in PAGES {
            visit(&page, &format!("desk-{name}-empty"), path, pattern).await?;
        }

        let api = Api::new(&desk).await?;
        let tryton = start_tryton(mesh.dir(), &api).await?;
        let callers = Callers::start(mesh, "iad1")?;
        let contact = take_first_call(&page, &callers, &api).await?;
        drop(tryton);
        take_call_without_the_erp_and_desk(&page, &callers, &mut desk).await?;
        api.wait_for(&format!("/v1/contacts/{contact}/timeline"), "/items/0/recordings/0").await?;

        let receipt = api.post(&format!("/v1/contacts/{contact}/erasure"), &Value::Null).await?;
        let receipt = api.wait_for(&format!("/v1/erasures/{receipt}"), "/finished_at").await?;
        ensure!(
            receipt["erased"]["recordings"] == 2 && receipt["erased"]["problem"].is_null(),
            "{receipt}"
        );
        let listed = super::meshctl(mesh, "recording list --output json").await?;
        ensure!(listed.trim() == "[]", "{listed}");
        let cdrs = json!([scene.cdrs("fra1")?, scene.cdrs("iad1")?]).to_string();
        ensure!(cdrs.contains(HOTLINE) && !cdrs.contains(CUSTOMER), "{cdrs}");
        let log = std::fs::read_to_string(desk.dir.join("desk.log"))?;
        ensure!(!log.contains(&CUSTOMER[1..]) && !log.contains("Example Trading"), "{log}");
        Ok(())
    });
}

async fn set_password_and_log_in(page: &Page) -> Result<()> {
    const PASSWORD: &str = "correct horse battery";
    fill(page, "dialog [name=password]", PASSWORD).await?;
    click(page, "Save").await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    go(page, "/account").await?;
    click(page, "Log out").await?;
    fill(page, ".login [name=email]", "you@example.com").await?;
    fill(page, ".login [name=password]", "a wrong password").await?;
    click(page, "Log in").await?;
    shows(page, "the password is wrong").await?;
    inspect(page, "desk-login").await?;
    fill(page, ".login [name=password]", PASSWORD).await?;
    click(page, "Log in").await?;
    visit(page, "desk-empty", "/", "You are not taking calls.*Connected").await
}

/// Returns the caller's contact.
async fn take_first_call(page: &Page, callers: &Callers, api: &Api) -> Result<String> {
    go(page, "/").await?;
    click(page, "Start taking calls").await?;
    let call = callers.dial(CUSTOMER, HOTLINE);
    shows(page, r"Example Trading GmbH.*Two headsets \(draft\)").await?;
    page.click(".button.answer").await?;
    hear_caller(page).await?;
    click(page, "Check stock").await?;
    fill(page, "dialog input", "head").await?;
    page.run("document.querySelector('dialog form').requestSubmit()").await?;
    shows(page, r"Headset\s+42").await?;
    inspect(page, "desk-erp").await?;
    page.run("document.querySelector('dialog')?.close()").await?;
    click(page, "End call").await?;
    click(page, "Done").await?;
    eventually("the survey ends the call", TIMEOUT, async || {
        callers.agent.press(call, "5");
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        Ok((callers.agent.open() == 0).then_some(()))
    })
    .await?;
    shows(page, "The caller rated it 5 of 5").await?;

    let contact =
        api.get("/v1/contacts").await?["items"][0]["id"].as_str().context("no contact")?.to_owned();
    let timeline =
        api.wait_for(&format!("/v1/contacts/{contact}/timeline"), "/items/0/recordings/0").await?;
    let url = format!(
        "/v1/recordings/{}",
        timeline["items"][0]["recordings"][0]["id"].as_str().unwrap_or_default()
    );
    let decode = format!(
        "new OfflineAudioContext(2, 1, 8000).decodeAudioData(await (await fetch('{url}')).arrayBuffer())"
    );
    let seconds: f64 = page.eval(&format!("(await {decode}).duration")).await?;
    ensure!(seconds > 3.0, "the recording has {seconds} s");
    Ok(contact)
}

async fn take_call_without_the_erp_and_desk(
    page: &Page,
    callers: &Callers,
    desk: &mut Desk,
) -> Result<()> {
    callers.dial(CUSTOMER, HOTLINE);
    page.wait_for("document.querySelector('.case[data-answer=notice]')").await?;
    inspect(page, "desk-erp-down").await?;
    desk.process = None;
    page.click(".button.answer").await?;
    hear_caller(page).await?;
    visit(page, "desk-down", "/reports", "Desk does not respond").await?;
    click(page, "End call").await?;
    // The survey fails, and the menu ends the call.
    eventually("the call ends", TIMEOUT, async || Ok((callers.agent.open() == 0).then_some(())))
        .await?;
    desk.serve().await?;
    shows(page, r"Offered\s+2\s+2 answered").await
}
