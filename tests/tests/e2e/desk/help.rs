//! The help centre and ratings as a customer sees them, and the workspace from right to left.

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{self, go, shows};
use tests::desk::widget::{FRAME, type_into, widget_shows, write};
use tests::desk::{Api, init_alone};

use super::page::{click, fill};
use super::widget::inspect_frame;
use crate::console::pages::{inspect, load_axe};
use crate::run;

#[test]
fn a_visitor_finds_an_article_chats_and_rates_and_the_workspace_fits_a_phone_in_arabic() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        desk.put("channel web", "chat", "", |text| {
            let text = text.replace("#help_centre", "help_centre").replace("#survey", "survey");
            text.replace("Chat with us", "Example Tea")
        })
        .await?;
        desk.put("channel with-bot", "chat", "", |text| text.replace("bot = false", "bot = true"))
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
        let path = chat(&page, &api).await?;
        withdraw_a_reply(&page, &api, &path).await?;
        rate_in_the_widget(&page, &api, &path).await?;
        rate_on_the_page(&page, &api).await?;
        leave_the_bot(&page, &desk.url()).await?;
        chat_from_an_article(&page, &desk.url()).await?;
        read_without_scripts(&page, &desk.url()).await?;
        page.navigate(&desk.link().await?).await?;
        console::finish_login(&page).await?;
        preview_the_form(&page).await?;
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
    widget_shows(page, "How can we help?").await?;
    page.wait_for(&format!("{help}.querySelectorAll('.articles a').length === 2")).await?;
    page.run(&format!("[{help}.forms[0].q.value = 'parcel', {help}.forms[0].requestSubmit()]"))
        .await?;
    page.wait_for(&format!("{help}.querySelectorAll('.articles a').length === 1")).await?;
    page.run(&format!("{help}.querySelector('.articles a').click()")).await?;
    page.wait_for(&format!("{help}.querySelector('article strong').innerText === 'parcels'"))
        .await?;
    click_in_widget(page, "Chat with us").await
}

/// Returns the conversation's path.
async fn chat(page: &Page, api: &Api) -> Result<String> {
    write(page, "May I return a gift?", "We will be with you shortly").await?;
    let list = api.wait_for("/v1/conversations", "/items/0").await?;
    Ok(format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?))
}

async fn withdraw_a_reply(page: &Page, api: &Api, path: &str) -> Result<()> {
    let id = api.post(&format!("{path}/messages"), &json!({ "text": "Not for you" })).await?;
    widget_shows(page, "Not for you").await?;
    api.send(&format!("POST /v1/messages/{id}/withdrawal"), &json!({})).await?;
    let is_gone = format!("!{FRAME}.body.textContent.includes('Not for you')");
    page.wait_for(&is_gone).await?;
    page.reload().await?;
    widget_shows(page, "May I return a gift?").await?;
    ensure!(page.eval::<bool>(&is_gone).await?, "the history has the withdrawn reply");
    Ok(())
}

async fn resolve(page: &Page, api: &Api, path: &str) -> Result<()> {
    let reply = json!({ "text": "Yes, you may.", "change": { "status": "resolved" } });
    api.post(&format!("{path}/messages"), &reply).await?;
    widget_shows(page, "How satisfied").await
}

async fn check_rating(api: &Api, score: u8, comment: &str) -> Result<()> {
    let rating = api.get("/v1/ratings").await?["items"][0].take();
    ensure!(rating["score"] == score && rating["comment"] == comment, "{rating}");
    Ok(())
}

async fn rate_in_the_widget(page: &Page, api: &Api, path: &str) -> Result<()> {
    resolve(page, api, path).await?;
    widget_shows(page, "The chat has ended").await?;
    write(page, "Thanks!", "Thanks!").await?;
    page.wait_for(&format!("!{FRAME}.querySelector('.unsent')")).await?;
    page.run(&format!("{FRAME}.querySelector('[aria-label=Satisfied]').click()")).await?;
    type_into(page, "[name=comment]", "Quick and kind").await?;
    inspect_frame(page, "widget-rating").await?;
    click_in_widget(page, "Send").await?;
    widget_shows(page, "Thank you for your rating").await?;
    let unresolved = api.get("/v1/conversations").await?;
    ensure!(unresolved["items"] == json!([]), "{unresolved}");
    check_rating(api, 4, "Quick and kind").await
}

/// It is the page behind the link of an e-mail or a messenger.
async fn rate_on_the_page(page: &Page, api: &Api) -> Result<()> {
    resolve(page, api, &chat(page, api).await?).await?;
    page.navigate(&page.eval::<String>(&format!("{FRAME}.forms[0].action")).await?).await?;
    load_axe(page).await?;
    inspect(page, "rating").await?;
    page.click("[value='2']").await?;
    fill(page, "textarea", "Slow").await?;
    page.click("button").await?;
    page.wait_for("!document.forms[0] && document.title.startsWith('Thank you')").await?;
    check_rating(api, 2, "Slow").await
}

async fn leave_the_bot(page: &Page, url: &str) -> Result<()> {
    page.navigate(&format!("{url}/chat/with-bot/preview")).await?;
    page.click("#voxmesh-chat").await?;
    write(page, "Hello", "Automatic assistant").await?;
    click_in_widget(page, "Talk to a person").await?;
    widget_shows(page, "We will be with you shortly").await?;
    page.wait_for(&format!("!{FRAME}.querySelector('.person')")).await
}

async fn chat_from_an_article(page: &Page, url: &str) -> Result<()> {
    page.run("sessionStorage.clear()").await?;
    page.navigate(&format!("{url}/help/en/returns")).await?;
    shows(page, "Example Tea.*Send parcels back").await?;
    page.click("#voxmesh-chat").await?;
    widget_shows(page, "Chat with us").await
}

async fn preview_the_form(page: &Page) -> Result<()> {
    go(page, "/settings/channels?kind=channel&edit=web").await?;
    widget_shows(page, "How can we help?").await?;
    fill(page, "[name='title.en']", "Not saved").await?;
    fill(page, "[name=color]", "#777777").await?;
    widget_shows(page, "Not saved").await?;
    let header = format!("getComputedStyle({FRAME}.querySelector('header'))");
    page.wait_for(&format!(
        "{header}.backgroundColor === 'rgb(119, 119, 119)' && {header}.color === 'rgb(0, 0, 0)'"
    ))
    .await?;
    click(page, "While closed").await?;
    widget_shows(page, "We are closed now. Leave a message").await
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
