//! A deployment from `desk init` to an erasure, in Chromium and with Tryton.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_small_mesh, start_tryton};

use super::page::{PAGES, click, fill, open, submit};
use crate::console::pages::{inspect, visit};
use crate::demo::hear_caller;
use crate::run;

#[test]
fn a_new_deployment_shows_the_erp_records_asks_the_survey_and_erases() {
    run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.connect(mesh, HOTLINE).await?;
        desk.record(mesh, "acme", "eu").await?;
        desk.serve().await?;
        let check = desk.run("check").await?;
        ensure!(check.matches("\nwarning ").count() == 4, "{check}");
        ensure!(
            check.contains("warning  lax setting") && check.contains("audit log: all"),
            "{check}"
        );
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let link = desk.instructions.split_whitespace().last().context("no link")?;
        let page = open(&browser, link).await?;
        set_password_and_log_in(&page).await?;
        for [name, path, _, pattern] in PAGES {
            visit(&page, &format!("desk-{name}-empty"), path, pattern).await?;
        }

        let api = Api::new(&desk).await?;
        drop(start_tryton(mesh.dir(), &api).await?);
        let callers = Callers::start(mesh, "iad1")?;
        take_call_without_the_erp_and_desk(&page, &api, &callers, &mut desk).await?;
        let contact = name_the_caller(&page).await?;
        let _tryton = start_tryton(mesh.dir(), &api).await?;
        take_call_with_the_erp(&page, &callers).await?;
        check_recording(&page, &api, &contact).await?;

        let reconcile = format!("reconcile --dry-run {}/data/iad1/cdr.jsonl", mesh.dir().display());
        let agrees = async || {
            Ok(desk.run(&reconcile).await.ok().filter(|it| it == "4 calls, 0 differences\n"))
        };
        eventually("desk agrees with the CDRs", TIMEOUT, agrees).await?;

        let receipt = api.post(&format!("/v1/contacts/{contact}/erasure"), &Value::Null).await?;
        let receipt = api.wait_for(&format!("/v1/erasures/{receipt}"), "/finished_at").await?;
        ensure!(
            receipt["erased"]["recordings"] == 2 && receipt["erased"]["problem"].is_null(),
            "{receipt}"
        );
        let listed = mesh.meshctl_line("recording list --output json").await?;
        ensure!(
            serde_json::from_str::<Vec<Value>>(&listed)?.len() == 2,
            "only the others' stay: {listed}"
        );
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
    visit(page, "desk-empty", "/", "Connected.*You are not taking calls").await
}

async fn take_call_without_the_erp_and_desk(
    page: &Page,
    api: &Api,
    callers: &Callers,
    desk: &mut Desk,
) -> Result<()> {
    go(page, "/").await?;
    click(page, "Start taking calls").await?;
    callers.dial(CUSTOMER, HOTLINE);
    shows(page, "Ringing.*Not available").await?;
    inspect(page, "desk-erp-down").await?;
    desk.process = None;
    page.click(".button.answer").await?;
    hear_caller(page).await?;
    fill(page, ".composer textarea", "Ordered two headsets, to be shipped on Monday.").await?;
    click(page, "Save note").await?;
    shows(page, "Not saved yet, because desk does not respond").await?;
    visit(page, "desk-down", "/reports", "Desk does not respond").await?;
    click(page, "End call").await?;
    // The survey fails, and the menu ends the call.
    eventually("the call ends", TIMEOUT, async || Ok((callers.agent.open() == 0).then_some(())))
        .await?;
    desk.serve().await?;
    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let report = format!("/v1/report?from={}&to={now}", now - 3_600_000);
    eventually("the mesh repeats its events", Duration::from_secs(30), async || {
        Ok((api.get(&report).await?["total"]["answered"] == 1).then_some(()))
    })
    .await?;
    // The page polls every 30 s, and its first answer may be older than those events.
    shows(page, "Incoming calls").await?;
    go(page, "/account").await?;
    shows(page, "Log out").await?;
    go(page, "/reports").await?;
    shows(page, r"Incoming calls\s+1\s+1 answered").await?;
    go(page, "/").await?;
    shows(page, "Ordered two headsets").await?;
    fill(page, ".composer select", "Sale").await?;
    click(page, "Done").await
}

/// Returns the contact's id.
async fn name_the_caller(page: &Page) -> Result<String> {
    page.click("a[href^='/contacts/']").await?;
    click(page, "Edit").await?;
    click(page, "Add a field").await?;
    let fields = [
        ("name", "Erika Mustermann"),
        ("emails", "erika@example.com"),
        ("field", "Plan"),
        ("value", "Business"),
    ];
    submit(page, "edit-contact", &fields).await?;
    shows(page, r"Erika Mustermann.*Plan\s+Business").await?;
    page.eval("location.pathname.split('/').pop()").await
}

async fn take_call_with_the_erp(page: &Page, callers: &Callers) -> Result<()> {
    let call = callers.dial(CUSTOMER, HOTLINE);
    shows(page, "Merge.*Incoming call from Erika Mustermann").await?;
    go(page, "/").await?;
    shows(page, r"Ringing.*Example Trading GmbH.*Two headsets \(draft\)").await?;
    page.click(".button.answer").await?;
    // The card did not have to wait for a second offer.
    shows(page, r"Waited\s+0:[01]\d").await?;
    let others = ["+12025550147", "+12025550148"].map(|from| callers.dial(from, HOTLINE));
    hear_caller(page).await?;
    fill(page, ".composer textarea", "Asks whether a third headset can go into the same parcel.")
        .await?;
    click(page, "Save note").await?;
    shows(page, "Waiting in your queues.*0148.*same parcel").await?;
    inspect(page, "desk-workspace").await?;
    ensure!(page.eval::<bool>("document.body.scrollWidth <= innerWidth").await?, "it is too wide");
    others.into_iter().for_each(|other| callers.agent.hang_up(other));
    click(page, "Check stock").await?;
    fill(page, "dialog input", "head").await?;
    submit(page, "action", &[]).await?;
    shows(page, r"Headset\s+42").await?;
    page.run("document.querySelector('dialog').close()").await?;
    click(page, "End call").await?;
    click(page, "Done").await?;
    eventually("the survey ends the call", TIMEOUT, async || {
        callers.agent.press(call, "5");
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok((callers.agent.open() == 0).then_some(()))
    })
    .await?;
    shows(page, "The caller rated it 5 of 5").await
}

async fn check_recording(page: &Page, api: &Api, contact: &str) -> Result<()> {
    // The newest entry is the note.
    let timeline =
        api.wait_for(&format!("/v1/contacts/{contact}/timeline"), "/items/1/recordings/0").await?;
    let id = timeline["items"][1]["recordings"][0]["id"].as_str().unwrap_or_default();
    let bytes = format!("await (await fetch('/v1/recordings/{id}')).arrayBuffer()");
    let decoded = format!("await new OfflineAudioContext(2, 1, 8000).decodeAudioData({bytes})");
    let seconds: f64 = page.eval(&format!("({decoded}).duration")).await?;
    ensure!(seconds > 3.0, "the recording has {seconds} s");
    Ok(())
}
