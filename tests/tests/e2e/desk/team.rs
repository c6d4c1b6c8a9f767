//! Two agents who share an inbox, in Chromium.

use anyhow::{Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{check_on_phone, go, has_loaded, shows};
use tests::desk::{Api, CHAT_SECRET, HOTLINE, init, start_small_mesh, write_in_chat};
use tests::scene::Scene;

use super::page::{click, fill, open, open_row, press, submit};
use super::telephony::{give_certificate, grant_role};
use crate::console::pages::{inspect, load_axe};
use crate::run;

const EDITOR: &str = ".composer textarea";
const OUTCOME: &str = ".settings [aria-label=Outcome]";
const REPLY: &str = "We will send a new invoice.";
const ALERT_MS_MAX: u32 = 2_000;

/// Puts the page behind another window, and notes when each sign of a new message appears.
const WATCH_ALERTS: &str = "(() => {
  globalThis.alerts = {};
  const note = (name) => (alerts[name] ??= Date.now());
  document.hasFocus = () => false;
  globalThis.Notification = class {
    static permission = 'granted';
    constructor(title) { note(title); }
  };
  chime.onplaying = () => note('sound');
  new MutationObserver(() => {
    if (document.title.startsWith('(1) ')) note('title');
    if (document.querySelector('.nav .count.new')) note('navigation');
    if (document.querySelector('.item.unread .count.new')) note('row');
  }).observe(document, { subtree: true, childList: true, characterData: true });
})()";

/// Holds back what the page reads, as a slow link would, until it has sent something.
const DELAY_READING: &str = "((fetch) => {
  const { promise, resolve } = Promise.withResolvers();
  globalThis.fetch = (path, options) =>
    path.endsWith('/messages')
      ? fetch(path, options).finally(resolve)
      : promise.then(() => fetch(path, options));
})(fetch)";

async fn write(desk: &Desk, customer: &str, text: &str) -> Result<()> {
    let id = text.replace(|it: char| !it.is_ascii_alphanumeric(), "");
    write_in_chat(desk, &json!({ "sub": customer, "name": customer }), &id, text).await
}

async fn await_text(page: &Page, text: &str) -> Result<()> {
    page.wait_for(&format!("document.querySelector({EDITOR:?}).value === {text:?}")).await
}

async fn start_desk() -> Result<(Scene, Desk)> {
    let scene = start_small_mesh(2).await?;
    let mut desk = init(&scene.mesh).await?;
    desk.connect(&scene.mesh, HOTLINE).await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    give_certificate(&desk, &scene.mesh)?;
    grant_role(&scene.mesh).await?;
    desk.serve().await?;
    Ok((scene, desk))
}

#[test]
fn long_every_sign_of_a_new_message_appears_within_two_seconds() {
    run(async {
        let (scene, desk) = start_desk().await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let agent = open(&browser, &desk.link().await?).await?;
        accept_two_chats(&agent, &desk).await?;
        let (alerts, last) = notice_a_message(&agent, &desk).await?;
        ensure!(last <= ALERT_MS_MAX.into(), "{alerts} came up to {last} ms after the message");
        Ok(())
    });
}

#[test]
fn two_agents_are_alerted_mention_each_other_and_lose_no_text() {
    run(async {
        let (scene, desk) = start_desk().await?;
        let api = Api::new(&desk).await?;
        let outcomes = json!({ "text": "conversation_dispositions = ['Refunded']" });
        api.send("PUT /v1/documents/settings/workspace", &outcomes).await?;
        for [email, name, role] in [
            ["late@example.com", "Late shift", "agent"],
            ["night@example.com", "Night shift", "agent"],
            ["lead@example.com", "Team lead", "supervisor"],
            ["privacy@example.com", "Officer", "privacy_officer"],
        ] {
            let user = json!({ "email": email, "name": name, "rights": { "roles": [role] } });
            api.post("/v1/users", &user).await?;
        }
        let start = async || BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await;
        let (first_browser, second_browser) = tokio::try_join!(start(), start())?;
        let agent = open(&first_browser, &desk.link().await?).await?;
        let link = desk.run("link late@example.com").await?;
        let colleague = open(&second_browser, &format!("{}&no-password", link.trim())).await?;

        accept_two_chats(&agent, &desk).await?;
        notice_a_message(&agent, &desk).await?;
        label_and_filter(&agent).await?;
        stay_in_the_note(&agent).await?;
        withdraw_a_reply(&agent).await?;
        keep_drafts_apart(&agent).await?;
        mention(&agent, &colleague).await?;
        send_too_late(&agent, &desk).await?;
        snooze_and_hand_over(&agent, &colleague).await?;
        accept_during_a_transfer(&agent, &desk).await?;
        resolve_and_go_on(&agent).await?;
        resolve_on_a_phone(&colleague).await?;
        super::blending::pass_a_call_on(&scene.mesh, &api, &agent, &colleague).await
    });
}

async fn accept_two_chats(agent: &Page, desk: &Desk) -> Result<()> {
    click(agent, "Start taking calls").await?;
    go(agent, "/contacts").await?;
    for (customer, text) in [("Erika", "The invoice is wrong"), ("Max", "Where is my parcel?")] {
        let before: String = agent.eval("location.pathname").await?;
        write(desk, customer, text).await?;
        shows(agent, &format!("New conversation with {customer}")).await?;
        assert_eq!(agent.eval::<String>("location.pathname").await?, before);
        click(agent, "Accept").await?;
        agent
            .wait_for(&format!("document.querySelector('.thread').innerText.includes({text:?})"))
            .await?;
        agent.wait_for("document.querySelector('.item[aria-current]')").await?;
    }
    agent.wait_for("!document.querySelector('.count.new') && document.title[0] !== '('").await
}

/// Returns when each sign appeared, and the milliseconds from the message to the last one.
async fn notice_a_message(agent: &Page, desk: &Desk) -> Result<(String, i64)> {
    // An offer may just have made the sound, which is not repeated at once.
    agent.wait_for("chime.paused && !(await navigator.locks.query()).held.some((it) => it.name === 'chime')").await?;
    agent.run(WATCH_ALERTS).await?;
    write(desk, "Erika", "It has the old address <x-stranger>").await?;
    let sent_at = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let signs = "['sound', 'New message', 'title', 'navigation', 'row']";
    let waited = agent.wait_for(&format!("{signs}.every((it) => alerts[it])")).await;
    let alerts: String = agent.eval("JSON.stringify(alerts)").await?;
    ensure!(waited.is_ok(), "of {signs} there are only {alerts}");
    let last: i64 = agent.eval(&format!("Math.max(...Object.values(alerts)) - {sent_at}")).await?;
    agent.run("delete document.hasFocus").await?;
    open_row(agent, "Erika").await?;
    agent.wait_for("!document.querySelector('.count.new') && document.title[0] !== '('").await?;
    Ok((alerts, last))
}

async fn label_and_filter(agent: &Page) -> Result<()> {
    agent.click("[aria-label='Edit the labels']").await?;
    submit(agent, "labels", &[("name", "Invoice")]).await?;
    agent.click("[aria-label='Rename Invoice']").await?;
    agent.click("dialog header button").await?;
    agent.click("[aria-label='Add or remove labels']").await?;
    agent.click(".labels .menu .check input").await?;
    agent.wait_for("document.querySelector('.item .tag')").await?;
    fill(agent, OUTCOME, "Refunded").await?;
    open_row(agent, "Max").await?;
    fill(agent, ".settings [aria-label=Priority]", "urgent").await?;
    let await_rows = async |names: &str| {
        let shown = "[...document.querySelectorAll('.item .who')].map((it) => it.innerText).join()";
        agent.wait_for(&format!("{shown} === {names:?}")).await
    };
    await_rows("Max,Erika").await?;
    agent.click("[aria-label=Filters]").await?;
    fill(agent, ".filters [aria-label=Priority]", "urgent").await?;
    await_rows("Max").await?;
    agent.click(".nav a[href*='label=']").await?;
    await_rows("Erika").await?;
    open_row(agent, "Erika").await?;
    let outcome = format!("document.querySelector({OUTCOME:?}).value === 'Refunded'");
    agent.wait_for(&format!("{outcome} && document.activeElement.matches({EDITOR:?})")).await
}

/// Sends it to whatever has the focus.
async fn type_line(page: &Page, text: &str) -> Result<()> {
    page.command("Input.insertText", json!({ "text": text })).await?;
    press(page, "Enter", 0).await
}

async fn await_messages(page: &Page, kind: &str, texts: &str) -> Result<()> {
    let all = format!("[...document.querySelectorAll('.message.{kind} .text')]");
    page.wait_for(&format!("{all}.map((it) => it.innerText).join() === {texts:?}")).await
}

async fn stay_in_the_note(agent: &Page) -> Result<()> {
    let is_ready = "document.activeElement.matches('.composer.note textarea:placeholder-shown')";
    click(agent, "Internal note").await?;
    for line in ["One", "Two"] {
        agent.wait_for(is_ready).await?;
        type_line(agent, line).await?;
    }
    await_messages(agent, "note", "One,Two").await?;
    go(agent, "/inbox/mine").await?;
    open_row(agent, "Max").await?;
    shows(agent, "To Max").await?;
    open_row(agent, "Erika").await?;
    agent.wait_for(is_ready).await?;
    agent.reload().await?;
    load_axe(agent).await?;
    agent.wait_for(is_ready).await?;

    // A word that is typed outside the field begins with the key for Reply.
    let word = "[...'refund'].map((key) => document.body.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true })))";
    agent.run(&format!("[document.activeElement.blur(), {word}]")).await?;
    agent.run("new Promise((done) => setTimeout(done, 500))").await?;
    agent.wait_for("document.querySelector('.composer.note')").await?;

    click(agent, "Reply").await?;
    agent.wait_for("document.activeElement.matches('.composer.reply textarea')").await?;
    type_line(agent, "Three, @Team lead").await?;
    shows(agent, "This mentions Team lead, but would go to the customer").await?;
    inspect(agent, "desk-mention-in-reply").await?;
    click(agent, "Make it a note").await?;
    click(agent, "Save note").await?;
    await_messages(agent, "note", "One,Two,Three, @Team lead").await?;
    await_messages(agent, "outbound", "").await
}

async fn withdraw_a_reply(agent: &Page) -> Result<()> {
    let await_excerpts = async |text: &str| {
        let row = "document.querySelector('.item[aria-current] p').innerText";
        agent.wait_for(&format!("{row} === {text:?}")).await
    };
    click(agent, "Reply").await?;
    agent.wait_for("document.activeElement.matches('.composer.reply textarea')").await?;
    type_line(agent, "Wrong window").await?;
    await_excerpts("Wrong window").await?;
    // The open conversation's timeline follows its messages only slowly.
    open_row(agent, "Max").await?;
    open_row(agent, "Erika").await?;
    shows(agent, r"Timeline.*Wrong window").await?;
    agent.click(".outbound .withdraw").await?;
    submit(agent, "withdraw", &[]).await?;
    shows(agent, r"Withdrawn reply.*Wrong window\s+you withdrew this reply").await?;
    await_excerpts("It has the old address <x-stranger>").await
}

async fn keep_drafts_apart(agent: &Page) -> Result<()> {
    click(agent, "Internal note").await?;
    fill(agent, EDITOR, "Is it paid?").await?;
    click(agent, "Reply").await?;
    await_text(agent, "").await?;
    fill(agent, EDITOR, REPLY).await?;
    shows(agent, "Draft saved").await?;
    // Only desk can have the drafts now.
    agent.run("sessionStorage.removeItem('conversation-drafts')").await?;
    agent.reload().await?;
    load_axe(agent).await?;
    await_text(agent, REPLY).await?;
    click(agent, "Internal note").await?;
    await_text(agent, "Is it paid?").await
}

async fn mention(agent: &Page, colleague: &Page) -> Result<()> {
    fill(agent, EDITOR, "Is it paid? @la").await?;
    agent.wait_for("document.querySelector('[role=option]')").await?;
    inspect(agent, "desk-mention").await?;
    agent.click("[role=option]").await?;
    await_text(agent, "Is it paid? @Late shift ").await?;
    click(agent, "Save note").await?;
    await_text(agent, "").await?;
    click(agent, "Reply").await?;
    await_text(agent, REPLY).await?;
    colleague.click(".bell .count.new").await?;
    click(colleague, "you mentioned you in #").await?;
    has_loaded(colleague, "old address.*Is it paid. @Late shift").await?;
    shows(agent, "Late shift is viewing this").await?;
    fill(agent, EDITOR, REPLY).await?;
    shows(colleague, "you is typing a reply").await?;
    colleague.wait_for("!document.querySelector('.count.new')").await
}

async fn send_too_late(agent: &Page, desk: &Desk) -> Result<()> {
    agent.run(DELAY_READING).await?;
    write(desk, "Erika", "Never mind the address").await?;
    click(agent, "Send").await?;
    shows(agent, "Never mind the address.*Not sent, because a new message").await?;
    await_text(agent, REPLY).await?;
    inspect(agent, "desk-collision").await?;
    click(agent, "Send").await?;
    await_text(agent, "").await?;
    let sent = "[...document.querySelectorAll('.outbound .text')].map((it) => it.innerText).join()";
    agent.wait_for(&format!("{sent} === {REPLY:?}")).await
}

async fn snooze_and_hand_over(agent: &Page, colleague: &Page) -> Result<()> {
    agent.click("[aria-label=Snooze]").await?;
    click(agent, "Tomorrow").await?;
    shows(agent, r"Snoozed\s+1\b.*Snoozed until").await?;
    click(colleague, "Take over").await?;
    shows(agent, r"Owner\s+Late shift").await?;
    colleague.click("[aria-label=Transfer]").await?;
    fill(colleague, "dialog input", "you").await?;
    shows(colleague, r"you\s+1 conversation\s+Available").await?;
    fill(colleague, "dialog [name=note]", "It is paid.").await?;
    colleague.click("dialog header button").await?;
    click(colleague, "Keep editing").await?;
    submit(colleague, "transfer", &[]).await?;
    shows(agent, r"It is paid\..*Owner\s+You").await?;
    shows(agent, "Late shift transferred Erika to you").await?;
    // Max is urgent, and waits for a reply.
    shows(agent, r"Needs your reply\s+Wait\s+Erika.*Transferred by Late shift.*Max").await?;
    click(agent, "Internal note").await?;
    inspect(agent, "desk-transferred").await?;
    check_on_phone(agent, "desk-transferred", ".banner .button, .modes button, .audience").await?;
    click(agent, "Open the conversation").await?;
    agent.wait_for("!document.querySelector('.banner')").await?;
    click(colleague, "Take over").await?;
    shows(colleague, r"Owner\s+You").await
}

async fn accept_during_a_transfer(agent: &Page, desk: &Desk) -> Result<()> {
    go(agent, "/inbox/mine").await?;
    open_row(agent, "Max").await?;
    agent.click("[aria-label=Transfer]").await?;
    shows(agent, r"Agents\s+Late shift.*Supervisors\s+Team lead\s+Note for").await?;
    fill(agent, "dialog input", "night").await?;
    shows(agent, "Night shift is not connected as an agent").await?;
    write(desk, "Nora", "Do you ship to Norway?").await?;
    // A script could also click a button that the dialog has made inert.
    let accept = "[...document.querySelectorAll('.banner .answer')].find((it) => {
      const { x, y, width, height } = it.getBoundingClientRect();
      return it.contains(document.elementFromPoint(x + width / 2, y + height / 2));
    })";
    agent.wait_for(accept).await?;
    agent.run(&format!("{accept}.click()")).await?;
    agent.wait_for("!document.querySelector('.banner')").await?;
    agent.wait_for("document.querySelector('dialog input').value === 'night'").await?;
    agent.click("dialog header button").await
}

async fn resolve_and_go_on(agent: &Page) -> Result<()> {
    shows(agent, "Needs your reply.*Nora").await?;
    click(agent, "Resolve").await?;
    shows(agent, "Resolved: Max").await?;
    agent.wait_for("document.querySelector('.thread').innerText.includes('Norway')").await
}

async fn resolve_on_a_phone(agent: &Page) -> Result<()> {
    let size = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    agent.command("Emulation.setDeviceMetricsOverride", size).await?;
    click(agent, "Reply").await?;
    fill(agent, EDITOR, "Goodbye").await?;
    let buttons =
        "[...document.querySelectorAll('main .button')].map((it) => it.getBoundingClientRect())";
    agent
        .wait_for(&format!("innerWidth === 390 && {buttons}.every((it) => it.right <= 390)"))
        .await?;
    click(agent, "Send and resolve").await?;
    shows(agent, "You have no conversations.*Resolved: Erika").await?;
    click(agent, "Go back").await?;
    click(agent, "Reopen").await?;
    click(agent, "Show 2 earlier changes").await?;
    shows(agent, "Goodbye.*Resolved by Late shift.*Opened by Late shift").await
}
