//! Open pages, when the host of the first DNS record is lost while it is the active one.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{Browser, Engine, Page};
use serde_json::json;
use tests::console::{self, click};
use tests::desk::widget::{FRAME, type_into, widget_shows, write};

use super::failover::REJOIN_LIMIT;
use super::site::{Site, measured, within};
use super::writer::{find_conversations, find_messages};
use crate::desk::page::{fill, open_row};
use crate::up::hosts::NAME;
use crate::up::{log_in, set_password};

const LIMIT: Duration = Duration::from_mins(1);
const TIMEOUT: Duration = Duration::from_secs(150);
const THREAD: &str = "document.querySelector('.thread').innerText";
const COLLEAGUE: &str = "colleague@example.com";
const QUESTION: &str = "Parcel: where is it?";
const CUSTOMER_DRAFT: &str = "Parcel: it is urgent.";
const AGENT_DRAFT: &str = "Parcel: it leaves today.";

async fn await_true(page: &Page, expression: &str) -> Result<()> {
    within(TIMEOUT, async || {
        ensure!(page.eval::<bool>(&format!("Boolean({expression})")).await?, "not {expression}");
        Ok(())
    })
    .await
}

/// Returns the widget and the page of a colleague, each with a draft in the same chat.
async fn begin_chat(site: &mut Site, browser: &Browser) -> Result<[Page; 2]> {
    let user = json!({ "email": COLLEAGUE, "name": "Colleague", "rights": { "roles": ["agent"] } });
    let user = site.api.post("/v1/users", &user)?;
    let widget = console::open_private(browser).await?;
    widget.navigate(&format!("https://{NAME}/chat/web/preview")).await?;
    widget.click("#voxmesh-chat").await?;
    write(&widget, QUESTION, QUESTION).await?;
    let path = within(LIMIT, async || {
        find_conversations(&mut site.api, QUESTION)?.pop().context("no conversation")
    })
    .await?;
    site.api.send(&format!("PATCH {path}"), json!({ "agent": user }).to_string().as_bytes())?;
    type_into(&widget, "footer textarea", CUSTOMER_DRAFT).await?;

    let colleague = console::open_private(browser).await?;
    colleague.navigate(&site.link(COLLEAGUE)?).await?;
    console::finish_login(&colleague).await?;
    set_password(&colleague).await?;
    console::go(&colleague, "/").await?;
    open_row(&colleague, QUESTION).await?;
    fill(&colleague, ".composer textarea", AGENT_DRAFT).await?;
    Ok([widget, colleague])
}

/// Sends the draft again whenever it is back in its field.
async fn send_from_widget(widget: &Page) -> Result<()> {
    let field = format!("{FRAME}.querySelector('footer textarea')");
    ensure!(widget.eval::<String>(&format!("{field}.value")).await? == CUSTOMER_DRAFT);
    let enter = json!({ "type": "keyDown", "key": "Enter" });
    within(TIMEOUT, async || {
        widget.run(&format!("{field}.focus()")).await?;
        widget.command("Input.dispatchKeyEvent", enter.clone()).await?;
        let text: String = widget.eval(&format!("{FRAME}.body.innerText")).await?;
        ensure!(text.contains(AGENT_DRAFT), "the widget shows {text}");
        Ok(())
    })
    .await?;
    widget_shows(widget, CUSTOMER_DRAFT).await
}

async fn await_customer(page: &Page) -> Result<()> {
    await_true(page, &format!("{THREAD}.includes({CUSTOMER_DRAFT:?})")).await
}

async fn send_from_workspace(page: &Page) -> Result<()> {
    let draft = "document.querySelector('.composer textarea').value";
    await_customer(page).await?;
    ensure!(page.eval::<String>(draft).await? == AGENT_DRAFT, "the draft is lost");
    click(page, "Send").await?;
    await_true(page, &format!("!{draft} && {THREAD}.includes({AGENT_DRAFT:?})")).await
}

/// Reloads once, and waits until the new document has an element.
async fn reload(page: &Page, selector: &str) -> Result<()> {
    page.run("[globalThis.isOld = true, setTimeout(() => location.reload())]").await?;
    await_true(page, &format!("!globalThis.isOld && document.querySelector({selector:?})")).await
}

async fn reload_and_answer(site: &Site, agent: &Page) -> Result<()> {
    reload(agent, "nav").await?;
    site.dial(2)?;
    // An offer can end, and the status can change, between two steps.
    let answer = "[...document.querySelectorAll('button')]
        .find((it) => /^(Answer|Start taking calls)/.test(it.innerText.trim()))?.click()";
    await_true(agent, &format!("/On call/.test(document.body.innerText) || {answer}")).await
}

async fn time(since: Instant, step: impl Future<Output = Result<()>>) -> Result<Duration> {
    step.await.map(|()| since.elapsed())
}

pub(super) async fn pages_outlast_the_first_address(site: &mut Site) -> Result<()> {
    ensure!(site.status()?.server("active")? == 1);
    let chromium = site.cloud.remote_browser(Engine::Chromium).await?;
    let agent = log_in(&chromium, &site.link("you@example.com")?).await?;
    let [widget, colleague] = begin_chat(site, &chromium).await?;
    let firefox = site.cloud.remote_browser(Engine::Firefox).await?;
    let watcher = firefox.open(&(site.link(COLLEAGUE)? + "&no-password")).await?;
    console::finish_login(&watcher).await?;
    console::go(&watcher, "/").await?;
    open_row(&watcher, QUESTION).await?;

    let lost_at = Instant::now();
    site.cloud.power_off(1)?;
    let (in_widget, in_workspace, until_call, in_firefox) = tokio::join!(
        time(lost_at, send_from_widget(&widget)),
        time(lost_at, send_from_workspace(&colleague)),
        time(lost_at, reload_and_answer(site, &agent)),
        time(lost_at, await_customer(&watcher)),
    );
    println!("measured: Firefox shows the next message: {:.1?}", in_firefox?);
    [
        in_workspace.and_then(|time| measured("the open workspace sends its draft", time, LIMIT)),
        in_widget
            .and_then(|time| measured("the widget sends its draft and gets a reply", time, LIMIT)),
        until_call.and_then(|time| measured("a reloaded page takes a call", time, LIMIT)),
    ]
    .into_iter()
    .collect::<Result<()>>()?;
    let reloaded = time(Instant::now(), reload(&watcher, "nav")).await?;
    println!("measured: Firefox then reloads the workspace in {reloaded:.1?}");
    site.carrier().hang_up_all();
    let stored = find_messages(&mut site.api, "Parcel")?;
    ensure!(stored.len() == 3, "{stored:?}");
    drop((chromium, firefox));
    site.cloud.power_on(1)?;
    site.await_cluster(2 * REJOIN_LIMIT).await.map(drop)
}
