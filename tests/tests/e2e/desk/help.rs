//! The help centre and ratings as a customer sees them, and the workspace from right to left.

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{self, go, shows};
use tests::desk::widget::{FRAME, widget_shows, write};
use tests::desk::{Api, init_alone};

use super::page::{click, fill};
use crate::console::pages::{inspect, load_axe};
use crate::run;

#[test]
fn a_visitor_finds_an_article_chats_and_rates_and_the_workspace_fits_a_phone_in_arabic() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        desk.put("channel web", "chat", "", |text| {
            text.replace("#help_centre", "help_centre").replace("#survey", "survey")
        })
        .await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        for (name, title, text) in
            [("returns", "Returns", "Send **parcels** back."), ("bills", "Bills", "Pay monthly.")]
        {
            let article =
                json!({ "title": title, "text": text, "purpose": "public", "is_published": true });
            api.send(&format!("PUT /v1/articles/{name}/en"), &article).await?;
        }
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = console::open_blank(&browser).await?;
        page.navigate(&format!("{}/chat/web/preview", desk.url())).await?;
        page.click("#voxmesh-chat").await?;
        find_an_article(&page).await?;
        let link = chat_and_rate(&page, &api).await?;
        comment(&page, &api, &link).await?;
        read_without_scripts(&page, &desk.url()).await?;
        page.navigate(&desk.link().await?).await?;
        console::finish_login(&page).await?;
        use_a_phone_in_arabic(&page).await
    });
}

async fn click_in_widget(page: &Page, text: &str) -> Result<()> {
    let button =
        format!("[...{FRAME}.querySelectorAll('button')].find((it) => it.innerText === {text:?})");
    page.wait_for(&format!("{button}.checkVisibility()")).await?;
    page.run(&format!("{button}.click()")).await
}

async fn find_an_article(page: &Page) -> Result<()> {
    let help = format!("{FRAME}.querySelector('iframe').contentDocument");
    click_in_widget(page, "Help centre").await?;
    page.wait_for(&format!("{help}.querySelectorAll('.articles a').length === 2")).await?;
    page.run(&format!("[{help}.forms[0].q.value = 'parcel', {help}.forms[0].requestSubmit()]"))
        .await?;
    page.wait_for(&format!("{help}.querySelectorAll('.articles a').length === 1")).await?;
    page.run(&format!("{help}.querySelector('.articles a').click()")).await?;
    page.wait_for(&format!("{help}.querySelector('article strong').innerText === 'parcels'"))
        .await?;
    click_in_widget(page, "Chat").await
}

/// Returns the link for a comment.
async fn chat_and_rate(page: &Page, api: &Api) -> Result<String> {
    write(page, "May I return a gift?", "We will be with you shortly").await?;
    let list = api.wait_for("/v1/conversations", "/items/0").await?;
    let path = format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?);
    let reply = json!({ "text": "Yes, you may.", "change": { "status": "resolved" } });
    api.post(&format!("{path}/messages"), &reply).await?;
    widget_shows(page, "How satisfied").await?;
    widget_shows(page, "The chat has ended").await?;
    write(page, "Thanks!", "Thanks!").await?;
    page.wait_for(&format!("!{FRAME}.querySelector('.unsent')")).await?;
    click_in_widget(page, "4").await?;
    widget_shows(page, "Thank you for your rating").await?;
    let unresolved = api.get("/v1/conversations").await?;
    ensure!(unresolved["items"] == json!([]), "{unresolved}");
    page.wait_for(&format!("!{FRAME}.querySelector('.choices')")).await?;
    page.eval(&format!("{FRAME}.querySelector('.bubble a').href")).await
}

async fn comment(page: &Page, api: &Api, link: &str) -> Result<()> {
    page.navigate(link).await?;
    load_axe(page).await?;
    inspect(page, "rating").await?;
    fill(page, "textarea", "Quick and kind").await?;
    page.click("button").await?;
    page.wait_for("!document.forms[0] && document.title.startsWith('Thank you')").await?;
    let rating = api.get("/v1/ratings").await?["items"][0].take();
    ensure!(rating["score"] == 4 && rating["comment"] == "Quick and kind", "{rating}");
    Ok(())
}

async fn read_without_scripts(page: &Page, url: &str) -> Result<()> {
    page.command("Emulation.setScriptExecutionDisabled", json!({ "value": true })).await?;
    page.navigate(&format!("{url}/help")).await?;
    click(page, "Returns").await?;
    shows(page, "Send parcels back").await?;
    page.command("Emulation.setScriptExecutionDisabled", json!({ "value": false })).await.map(drop)
}

async fn use_a_phone_in_arabic(page: &Page) -> Result<()> {
    let phone = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    page.command("Emulation.setDeviceMetricsOverride", phone).await?;
    go(page, "/account").await?;
    fill(page, "select[aria-label=Language]", "ar").await?;
    page.wait_for("document.dir === 'rtl' && document.querySelector('.account')").await?;
    let boxes = "[document.documentElement, ...document.querySelectorAll('.panes, .page')]";
    for (path, content) in
        [("/conversations", ".inbox"), ("/settings", "table"), ("/account", ".account")]
    {
        go(page, path).await?;
        page.wait_for(&format!("document.querySelector({content:?})")).await?;
        page.wait_for(&format!("{boxes}.every((it) => it.scrollWidth <= it.clientWidth)"))
            .await
            .context(path)?;
    }
    Ok(())
}
