//! Saved views, bulk actions, macros, forwarding, cases and shortcuts in Chromium.

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::{Api, CHAT_SECRET, HOTLINE, init, start_small_mesh, write_in_chat};
use tokio::net::TcpListener;

use super::page::{click, fill, open, open_row};
use crate::console::pages::inspect;
use crate::run;

const EDITOR: &str = "#composer-text";
/// More than a page of the list.
const CHATS: usize = 54;

/// Loses the answer to the next message that is sent.
const LOSE_ANSWER: &str = "((fetch) => {
  globalThis.fetch = async (path, options) => {
    const response = await fetch(path, options);
    if (!path.endsWith('/messages')) return response;
    globalThis.fetch = fetch;
    throw new TypeError('lost');
  };
})(fetch)";

const STOP_POLLS: &str = "[globalThis.startTimer = setTimeout.bind(globalThis),
  globalThis.setTimeout = (action, ms) => (ms > 12_000 ? 0 : startTimer(action, ms))]";

#[test]
fn an_agent_uses_views_bulk_actions_macros_cases_and_keys() {
    run(async {
        let scene = start_small_mesh(1).await?;
        let mut desk = init(&scene.mesh).await?;
        desk.connect(&scene.mesh, HOTLINE).await?;
        let manual = |text| format!("assignment = 'manual'\nkeep_owner = true\n{text}");
        desk.put("channel web", "chat", CHAT_SECRET, manual).await?;
        // A mail server that never answers is enough to queue a message.
        let silent = TcpListener::bind("127.0.0.1:0").await?;
        let host = silent.local_addr()?.to_string();
        let mailbox = |text: String| text.replace(":587", "").replace("mail.example.com", &host);
        desk.put("channel mail", "email", "secret", mailbox).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let browser = async { BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await };
        let (browser, ()) = tokio::try_join!(browser, prepare(&desk, &api))?;
        let link = desk.run("link anna@example.com").await?;
        let page = open(&browser, &format!("{}&no-password", link.trim())).await?;

        change_a_view_at_once(&page, &api).await?;
        undo_and_follow_a_colleague(&page, &api, &desk).await?;
        recognize_a_nameless_visitor(&page, &desk).await?;
        send_a_macro_twice(&page, &api).await?;
        wait_for_a_case(&page, &api).await?;
        forward(&page).await?;
        work_by_keys_on_a_phone(&page).await
    });
}

async fn prepare(desk: &Desk, api: &Api) -> Result<()> {
    let agent = |email| json!({ "email": email, "name": email, "rights": { "roles": ["agent"] } });
    api.post("/v1/users", &agent("anna@example.com")).await?;
    let ben = api.post("/v1/users", &agent("ben@example.com")).await?;
    let label = api.post("/v1/labels", &json!({ "name": "Refund" })).await?;
    let actions = json!({ "status": "resolved", "add_labels": [label] });
    let reply = json!({ "title": "Refunded", "text": "It is refunded.", "purpose": "reply", "actions": actions });
    api.send("PUT /v1/articles/refunded/en", &reply).await?;
    // They fill the first page, so the macro is on the second.
    for number in 0..50 {
        let reply = json!({ "title": "Other", "text": "Other", "purpose": "reply" });
        api.send(&format!("PUT /v1/articles/other-{number}/en"), &reply).await?;
    }
    let view = json!({ "name": "Team", "query": "view=all&channel=web", "is_shared": true });
    api.post("/v1/views", &view).await?;
    for number in 0..CHATS {
        let customer =
            json!({ "sub": number.to_string(), "name": format!("Customer {number:02}") });
        write_in_chat(desk, &customer, "1", "Hello <x-stranger>").await?;
    }
    let taken = find(api, "Customer 07").await?;
    api.send(&format!("PATCH {}", path_of(&taken)?), &json!({ "agent": ben })).await.map(drop)
}

async fn find(api: &Api, name: &str) -> Result<Value> {
    let rows = api.get("/v1/inbox?order=waiting").await?;
    let mut all = rows["items"].as_array().into_iter().flatten().map(|row| &row["conversation"]);
    all.find(|it| it["name"] == name).cloned().context("no such conversation")
}

fn path_of(conversation: &Value) -> Result<String> {
    Ok(format!("/v1/conversations/{}", conversation["id"].as_str().context("no id")?))
}

async fn submit(page: &Page, fields: &[(&str, &str)]) -> Result<()> {
    for (name, value) in fields {
        fill(page, &format!("dialog [name={name}]"), value).await?;
    }
    page.click("dialog [type=submit]").await?;
    page.wait_for("!document.querySelector('dialog')").await
}

/// Presses the key with this code, which gives `key` on the user's layout.
async fn press(page: &Page, code: &str, key: &str) -> Result<()> {
    let text = match key {
        "Enter" => "\r",
        "Escape" => "",
        character => character,
    };
    let event = json!({ "type": "keyDown", "code": code, "key": key, "text": text });
    page.command("Input.dispatchKeyEvent", event).await.map(drop)
}

async fn change_a_view_at_once(page: &Page, api: &Api) -> Result<()> {
    shows(page, &format!(r"Saved views\s+Team\s+{CHATS}\b")).await?;
    click(page, "Team").await?;
    click(page, "Show more").await?;
    page.wait_for(&format!("document.querySelectorAll('.inbox .item').length === {CHATS}")).await?;
    press(page, "KeyX", "x").await?;
    click(page, "Select all").await?;
    shows(page, &format!("Selected: {CHATS}")).await?;
    // The first three stay for the other steps.
    page.run(
        "[...document.querySelectorAll('.inbox li input')].slice(0, 3).map((it) => it.click())",
    )
    .await?;
    page.click(".bulk .resolve").await?;
    shows(
        page,
        r"Changed: 50 of 51\s+Undo\s+Another agent has this conversation.\s+#\d+ Customer 07\s",
    )
    .await?;
    shows(page, r"Saved views\s+Team\s+4\b").await?;

    page.click("[aria-label=Filters]").await?;
    fill(page, ".filters [aria-label=Priority]", "normal").await?;
    click(page, "Save as a view").await?;
    submit(page, &[("name", "Usual")]).await?;
    shows(page, r"Team\s+4\s+Usual\s+4\b").await?;
    let views = api.get("/v1/views").await?;
    ensure!(views["items"][1].is_null(), "a personal view is shared: {views}");
    Ok(())
}

async fn undo_and_follow_a_colleague(page: &Page, api: &Api, desk: &Desk) -> Result<()> {
    page.run(
        "[...document.querySelectorAll('.inbox li input')].slice(1, 3).map((it) => it.click())",
    )
    .await?;
    page.click(".bulk .resolve").await?;
    shows(page, "Changed: 2 of 2").await?;
    write_in_chat(desk, &json!({ "sub": "1", "name": "Customer 01" }), "2", "Hello again").await?;
    click(page, "Undo").await?;
    shows(page, r"Undone: 1 of 2\s+The customer has a newer conversation.*#\d+ Customer 01")
        .await?;
    inspect(page, "desk-bulk-undone").await?;
    ensure!(find(api, "Customer 02").await?["state"] == "waiting");
    page.click(".bulk [aria-label=Close]").await?;

    // Only a change, and no poll, can now bring the message in the colleague's conversation.
    page.run(STOP_POLLS).await?;
    go(page, "/inbox/all").await?;
    shows(page, "All open.*Customer 07").await?;
    for (id, text) in [("2", "Are you there?"), ("3", "Anybody?")] {
        write_in_chat(desk, &json!({ "sub": "7", "name": "Customer 07" }), id, text).await?;
        shows(page, text.trim_end_matches('?')).await?;
    }
    page.run("globalThis.setTimeout = globalThis.startTimer").await
}

async fn recognize_a_nameless_visitor(page: &Page, desk: &Desk) -> Result<()> {
    let mut names = Vec::<String>::new();
    for text in ["First", "Second"] {
        write_in_chat(desk, &json!({ "sub": "nameless" }), text, text).await?;
        open_row(page, text).await?;
        names.push(page.eval("document.querySelector('main h1').innerText").await?);
        page.click("main .resolve").await?;
        page.wait_for("!document.querySelector('.inbox').innerText.includes('Visitor')").await?;
    }
    ensure!(names[0].starts_with("Visitor ") && names[0] == names[1], "{names:?}");
    Ok(())
}

async fn send_a_macro_twice(page: &Page, api: &Api) -> Result<()> {
    let path = path_of(&find(api, "Customer 00").await?)?;
    open_row(page, "Customer 00").await?;
    fill(page, EDITOR, "/refu").await?;
    page.click("[role=option]").await?;
    shows(page, "When you send: Add labels: Refund · Resolve").await?;
    page.run(LOSE_ANSWER).await?;
    page.click(".button-group > .primary").await?;
    shows(page, "Desk does not respond").await?;
    page.click(".button-group > .primary").await?;
    shows(page, "Resolved: Customer 00").await?;
    let stored = api.get(&path).await?;
    let messages = stored["messages"].as_array().context("no messages")?;
    let count = |key: &str, value: &str| messages.iter().filter(|it| it[key] == value).count();
    ensure!([count("kind", "outbound"), count("event", "closed")] == [1, 1], "{stored}");
    ensure!(stored["conversation"]["labels"][0].is_string(), "{stored}");
    Ok(())
}

async fn wait_for_a_case(page: &Page, api: &Api) -> Result<()> {
    let path = path_of(&find(api, "Customer 01").await?)?;
    open_row(page, "Customer 01").await?;
    page.click("main .take").await?;
    click(page, "Add to a case").await?;
    submit(page, &[("subject", "Repair")]).await?;
    page.click("main .snooze > button").await?;
    click(page, "Until case #").await?;
    shows(page, r"snoozed it until case #\d+ is resolved").await?;
    go(page, "/inbox/mine").await?;
    shows(page, r"Your cases\s+Customer 01").await?;
    page.click(".inbox a[href^='/cases/']").await?;
    fill(page, "select[aria-label=Status]", "resolved").await?;
    api.wait_until(&path, |it| it["conversation"]["status"] == "open").await?;
    fill(page, EDITOR, "It is repaired.").await?;
    page.click(".button-group > .primary").await?;
    page.wait_for("document.querySelector('.linked .outbound')?.innerText.includes('repaired')")
        .await
}

async fn forward(page: &Page) -> Result<()> {
    page.click(".inbound .forward").await?;
    submit(page, &[("to", "factory@example.org"), ("text", "Can you replace it?")]).await?;
    click(page, "anna@example.com forwarded it as #").await?;
    shows(page, "Replies go to factory@example.org, not to the customer.*replace it.*Hello").await
}

/// The layout is Russian.
async fn work_by_keys_on_a_phone(page: &Page) -> Result<()> {
    let size = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    page.command("Emulation.setDeviceMetricsOverride", size).await?;
    go(page, "/inbox/unassigned").await?;
    shows(page, r"Needs a reply\s+Wait\s+Customer 02").await?;
    press(page, "KeyJ", "о").await?;
    page.wait_for("document.querySelector('main .take')").await?;
    press(page, "KeyA", "ф").await?;
    page.wait_for("document.querySelector('main .snooze')").await?;
    press(page, "KeyR", "к").await?;
    for (code, key) in [("KeyE", "у"), ("KeyK", "л")] {
        press(page, code, key).await?;
    }
    page.wait_for(&format!("document.querySelector({EDITOR:?}).value === 'ул'")).await?;
    press(page, "Enter", "Enter").await?;
    let is_sent =
        format!("document.querySelector('.outbound') && !document.querySelector({EDITOR:?}).value");
    page.wait_for(&is_sent).await?;
    page.wait_for("document.documentElement.scrollWidth === 390").await?;
    inspect(page, "desk-keys-phone").await?;
    press(page, "Escape", "Escape").await?;
    press(page, "KeyE", "у").await?;
    shows(page, "Nobody is waiting.*Resolved: Customer 02").await
}
