//! Search in the workspace.

use std::time::Duration;

use anyhow::{Context as _, Result};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, has_loaded, shows};
use tests::desk::{Api, CHAT_SECRET, CUSTOMER, init_alone, write_in_chat};

use super::page::{click, fill, open, press, submit};
use crate::console::pages::inspect;
use crate::run;

const ARRIVAL_TO_RESULT: Duration = Duration::from_secs(5);
const CONTROL: u8 = 2;

async fn search(page: &Page, text: &str) -> Result<()> {
    press(page, "k", CONTROL).await?;
    page.wait_for("document.activeElement.type === 'search'").await?;
    page.command("Input.insertText", json!({ "text": text })).await.map(drop)
}

async fn edit_and_filter_contacts(page: &Page, api: &Api, contact: &str) -> Result<()> {
    api.post("/v1/contacts", &json!({ "profile": { "name": "Gold Example" } })).await?;
    go(page, &format!("/contacts/{contact}")).await?;
    click(page, "Edit").await?;
    for (row, name, value) in [(1, "Plan: home", "Fibre 500"), (2, "Plan: home", "Monthly")] {
        click(page, "Add a field").await?;
        let row = format!("dialog .repeated:nth-of-type({row})");
        fill(page, &format!("{row} [name=field]"), name).await?;
        fill(page, &format!("{row} [name=value]"), value).await?;
    }
    submit(page, "contact-fields", &[("company", "Example Ltd"), ("tags", "gold, b2b")]).await?;
    shows(page, "Two fields are named Plan: home").await?;
    fill(page, "dialog .repeated:nth-of-type(2) [name=field]", "Billing").await?;
    click(page, "Save").await?;
    shows(page, r"Billing\s+Monthly.*Plan: home\s+Fibre 500").await?;

    go(page, "/contacts").await?;
    shows(page, r"Gold Example").await?;
    click(page, "gold").await?;
    fill(page, "input[aria-label=Company]", "example").await?;
    has_loaded(page, r"Search results(?!.*Gold Example).*Anna Becker\s+\+\d+ \d").await?;
    inspect(page, "desk-contacts-filtered").await?;
    click(page, "Remove the filters").await?;
    fill(page, "main .tools input", "Anna Bec").await?;
    has_loaded(page, "Search results.*Anna Becker").await
}

#[test]
fn a_new_message_is_found_within_five_seconds_and_opened_by_keyboard() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let profile = json!({ "name": "Anna Becker", "phones": [CUSTOMER] });
        let contact = api.post("/v1/contacts", &json!({ "profile": profile })).await?;
        let note = json!({ "text": "Order EX-10400 goes to the new office" });
        api.post(&format!("/v1/contacts/{contact}/notes"), &note).await?;
        let case =
            json!({ "contact_id": contact, "type": "question", "subject": "Refund of ex10400" });
        let case = api.post("/v1/cases", &case).await?;
        let text = "<x-stranger>Hello</x-stranger>, where is my order EX-10400?";
        write_in_chat(&desk, &json!({ "sub": "7", "phone": CUSTOMER }), "1", text).await?;
        let found = eventually("the message is found", ARRIVAL_TO_RESULT, async || {
            let found = api.get("/v1/search?query=EX-10400").await?;
            Ok(found.pointer("/items/2").is_some().then_some(found))
        });
        let found = found.await?;
        let conversation = found["items"][0]["conversation"]["id"].as_str().context("no id")?;

        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        edit_and_filter_contacts(&page, &api, &contact).await?;
        search(&page, "EX-10400").await?;
        has_loaded(&page, "<x-stranger>Hello.*Refund of.*new office").await?;
        let marks = "[...document.querySelectorAll('.hit mark')].map((it) => it.innerText)";
        assert_eq!(page.eval::<Vec<String>>(marks).await?, ["EX-10400", "ex10400", "EX-10400"]);
        inspect(&page, "desk-search").await?;
        fill(&page, "select[aria-label=Channel]", "web").await?;
        page.wait_for("document.querySelectorAll('.hit').length === 1").await?;
        assert_eq!(page.eval::<String>("location.search").await?, "?channel=web");
        press(&page, "ArrowDown", 0).await?;
        press(&page, "Enter", 0).await?;
        page.wait_for(&format!("location.pathname === '/conversations/{conversation}'")).await?;

        search(&page, "#1001").await?;
        press(&page, "Enter", 0).await?;
        page.wait_for(&format!("location.pathname === '/cases/{case}'")).await?;

        let lag = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(\
            \"CREATE TRIGGER stall BEFORE DELETE ON search_queue BEGIN SELECT RAISE(IGNORE); END; \
            INSERT INTO search_queue VALUES ('1', 'case', 'none', NULL, 0)\")";
        let mut python = tokio::process::Command::new("python3");
        assert!(
            python.args(["-c", lag]).arg(dir.path().join("desk.sqlite")).status().await?.success()
        );
        search(&page, "violin").await?;
        shows(&page, "index is not complete yet.*Nothing was found").await?;
        inspect(&page, "desk-search-incomplete").await?;

        search(&page, "EX-10400").await?;
        let size = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        page.command("Emulation.setDeviceMetricsOverride", size).await?;
        has_loaded(&page, "new office").await?;
        let parts = "[...document.querySelectorAll('.search-page :is(input, select, .hit time)')]";
        page.wait_for(&format!("{parts}.every((it) => it.getBoundingClientRect().right <= 390)"))
            .await
    });
}
