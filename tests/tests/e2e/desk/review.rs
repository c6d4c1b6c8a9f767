//! Rules, macros, the help centre's articles and reports by label. `speech.rs` reviews a call.

use anyhow::{Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tests::console::{go, has_loaded, shows};
use tests::desk::{Api, CHAT_SECRET, init_alone, write_in_chat};

use super::page::{click, fill, open, submit};
use crate::console::pages::inspect;

/// The queue of the starter is `support`.
async fn make_a_rule(page: &Page) -> Result<()> {
    go(page, "/settings").await?;
    // On a phone, this list replaces the links.
    fill(page, ".settings-nav select", "rules").await?;
    click(page, "Route by subject").await?;
    fill(page, "[name=name]", "invoices").await?;
    // A chat has no subject.
    click(page, "invoice").await?;
    fill(page, "[name=words]", "invoice").await?;
    let label = "document.querySelector('[name=\"steps.start.change\"] [type=checkbox]')";
    page.wait_for(label).await?;
    page.run(&format!("{label}.click()")).await?;
    fill(page, "[name=sender]", "nobody").await?;
    click(page, "Save").await?;
    page.wait_for("document.querySelector('[name=sender][aria-invalid]')").await?;
    inspect(page, "desk-rule").await?;
    click(page, "nobody").await?;
    click(page, "Save").await?;
    shows(page, "Versions").await?;
    click(page, "Add more steps").await?;
    shows(page, "Change the conversation.*Queue: support").await?;
    click(page, "Rules").await?;
    shows(page, "invoices.*Active.*A conversation begins.*invoice.*Queue: support.*Billing").await
}

async fn write_a_macro_and_an_article(page: &Page, api: &Api) -> Result<()> {
    go(page, "/knowledge?tab=replies").await?;
    click(page, "New saved reply").await?;
    fill(page, "dialog [aria-label=Status]", "resolved").await?;
    submit(page, "macro", &[("name", "bye"), ("title", "Bye"), ("text", "Goodbye")]).await?;
    shows(page, r"When it is sent\s+Resolve").await?;

    go(page, "/knowledge").await?;
    click(page, "New article").await?;
    page.wait_for("document.querySelector('dialog [name=purpose]:invalid')").await?;
    page.click("dialog [name=purpose][value=public]").await?;
    fill(page, "dialog [name=text]", "Pay **monthly**. <x-stranger>").await?;
    click(page, "Preview").await?;
    page.wait_for("document.querySelector('dialog .rendered strong')").await?;
    page.run("document.querySelector('dialog [name=is_published]').click()").await?;
    submit(page, "help-article", &[("title", "Pay"), ("category", "Bills")]).await?;
    page.wait_for("document.querySelector('a[href=\"/help/en/pay\"]')").await?;
    let article = &api.get("/v1/articles/pay").await?["items"][0];
    ensure!(article["category"] == "Bills" && article["is_published"] == true, "{article}");

    // A title that another article has must not become that one's translation.
    for (title, name) in [("Pay", "pay-2"), ("如何退货", "article-[0-9a-f]{8}")] {
        go(page, "/knowledge").await?;
        click(page, "New article").await?;
        page.click("dialog [name=purpose][value=internal]").await?;
        for (field, value) in [("language", "zh"), ("title", title), ("text", "退货")] {
            fill(page, &format!("dialog [name={field}]"), value).await?;
        }
        page.click("dialog [type=submit]").await?;
        page.wait_for(&format!("/knowledge.{name}.language=zh$/.test(location.href)")).await?;
    }
    Ok(())
}

async fn save_is_in_view_in_long_dialogs(page: &Page) -> Result<()> {
    let box_of_save = "document.querySelector('dialog [type=submit]').getBoundingClientRect()";
    let on_top = format!("document.elementFromPoint({box_of_save}.x + 9, {box_of_save}.y + 9)");
    for (path, button) in [("/settings", "New user"), ("/knowledge", "New article")] {
        go(page, path).await?;
        click(page, button).await?;
        for (width, height) in [(1_366, 800), (390, 780)] {
            resize(page, width, height).await?;
            page.wait_for(&format!("{on_top}?.type === 'submit'")).await?;
        }
    }
    Ok(())
}

async fn resize(page: &Page, width: u32, height: u32) -> Result<()> {
    let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
    page.command("Emulation.setDeviceMetricsOverride", size).await?;
    page.wait_for(&format!("innerWidth === {width}")).await
}

async fn the_timeline_is_in_view_below_assist(page: &Page, conversation: &str) -> Result<()> {
    // An offer, the phone's bar and a few articles take the rest of 800 px.
    resize(page, 1_366, 600).await?;
    go(page, &format!("/conversations/{conversation}")).await?;
    let entry = "document.querySelector('.timeline li')?.getBoundingClientRect()";
    page.wait_for(&format!("document.querySelector('.assist') && {entry}?.bottom < innerHeight"))
        .await
}

async fn a_deleted_rule_is_restored_as_a_rule(page: &Page, api: &Api) -> Result<()> {
    api.send("DELETE /v1/documents/flow/invoices", &Value::Null).await?;
    go(page, "/settings/history").await?;
    shows(page, r"Rule\s+invoices\s+Deleted").await?;
    click(page, "invoices").await?;
    shows(page, "Add more steps.*This was deleted").await?;
    click(page, "Save").await?;
    shows(page, r"Saved\.").await
}

#[test]
fn a_rule_from_the_form_routes_and_labels_a_message_which_a_report_counts_by_label() {
    crate::run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let to_sales = |text: String| text.replace("\"support\"", "\"sales\"");
        desk.put("channel web", "chat", CHAT_SECRET, to_sales).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let label = api.post("/v1/labels", &json!({ "name": "Billing" })).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        make_a_rule(&page).await?;
        for (member, text) in [("A", "Where is my invoice?"), ("B", "Hello")] {
            write_in_chat(&desk, &json!({ "sub": member }), member, text).await?;
        }
        let list = api.get("/v1/conversations").await?;
        let queues = [0, 1].map(|index| list["items"][index]["queue"].as_str());
        ensure!(queues.contains(&Some("sales")) && queues.contains(&Some("support")), "{list}");

        go(&page, "/reports?channel=text&by=label&queue=support").await?;
        // The test may run at midnight.
        click(&page, "7 days").await?;
        has_loaded(&page, r"Offered\s+1\s.*Previous period: 0.*Details.*Billing\s+1\s").await?;
        fill(&page, ".report-filters [aria-label=Queue]", "").await?;
        has_loaded(&page, r"Offered\s+2\s+0 got").await?;
        fill(&page, ".report-heading [aria-label=Label]", &label).await?;
        has_loaded(&page, r"Offered\s+1\s+0 got").await?;
        write_a_macro_and_an_article(&page, &api).await?;
        a_deleted_rule_is_restored_as_a_rule(&page, &api).await?;
        let conversation = list["items"][0]["id"].as_str().unwrap_or_default();
        the_timeline_is_in_view_below_assist(&page, conversation).await?;
        save_is_in_view_in_long_dialogs(&page).await
    });
}
