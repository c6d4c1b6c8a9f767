//! A visitor writes to a closed queue and leaves, in Chromium with Dovecot and Postfix.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console;
use tests::desk::mail::MailServer;
use tests::desk::widget::{FRAME, type_into, widget_shows, write};
use tests::desk::{Api, HOTLINE, init, serve_http, start_small_mesh};

use crate::console::pages::{inspect, load_axe};
use crate::run;

const BRAND: &str = "color = '#ffd400'\nside = 'left'\nlogo = 'http://127.0.0.2:8600/logo.svg'";
const LOGO: &str =
    "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 8 8'><path d='M4 2l2 4H2z'/></svg>";
const LAUNCHER: &str = "document.querySelector('#voxmesh-chat')";

#[test]
fn a_closed_widget_takes_an_address_and_the_answer_by_mail_stays_out_of_it() {
    run(async {
        let scene = start_small_mesh(1).await?;
        let mut desk = init(&scene.mesh).await?;
        open_only_in_three_days(&desk)?;
        desk.connect(&scene.mesh, HOTLINE).await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, ""))
            .await?;
        desk.put("channel web", "chat", "", |text| {
            format!("{BRAND}\nmail_channel = 'mail'\n{text}")
        })
        .await?;
        serve_http("127.0.0.2:8600", |_| Some(("image/svg+xml", LOGO.into()))).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = console::open_blank(&browser).await?;
        let website = format!("{}/chat/web/preview", desk.url());
        leave_an_address(&page, &website).await?;
        let chat = api.get("/v1/conversations").await?["items"][0]["id"].take();
        let path = format!("/v1/conversations/{}", chat.as_str().context("no chat")?);
        let visitor = api.wait_for(&format!("{path}/visitor"), "/page").await?;
        ensure!(visitor["page"] == website, "{visitor}");
        api.wait_for(&format!("{path}/visitor"), "/email").await?;
        reply_as_a_user(&page, &desk, &path).await?;

        // The command faketime would keep desk running after the test.
        let later = ["LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME=+3m"];
        desk.environment.extend(later.map(Into::into));
        desk.serve().await?;
        answer_by_mail(&mail).await?;
        let list = api.wait_for("/v1/conversations", "/items/1").await?;
        let mut items = list["items"].as_array().into_iter().flatten();
        let email = items.find(|it| it["medium"] == "email").context("no e-mail")?;
        let owner = api.get(&path).await?["conversation"]["agent"].take();
        ensure!(
            email["linked_id"] == chat && email["agent"] == owner && owner.is_string(),
            "{list}"
        );

        api.post(&format!("{path}/closure"), &json!({})).await?;
        come_back_on_a_phone(&page, &website).await?;
        api.wait_until(&path, |chat| chat.to_string().contains(r#""status":"read""#)).await?;

        desk.environment.pop();
        desk.environment.push("FAKETIME=+31d".into());
        desk.serve().await?;
        come_back_after_the_secret_has_expired(&page, &website).await
    });
}

async fn come_back_after_the_secret_has_expired(page: &Page, website: &str) -> Result<()> {
    let secret = "localStorage.getItem(`voxmesh-chat:${location.origin}/web`)";
    let expired: String = page.eval(secret).await?;
    page.navigate(website).await?;
    page.wait_for(LAUNCHER).await?;
    page.click("#voxmesh-chat").await?;
    page.wait_for(&format!("{secret} !== {expired:?}")).await?;
    widget_shows(page, "How can we help you").await?;
    let text: String = page.eval(&format!("{FRAME}.body.innerText")).await?;
    ensure!(!text.contains("it moves with you") && !text.contains("expired"), "{text}");
    Ok(())
}

fn open_only_in_three_days(desk: &Desk) -> Result<()> {
    let days = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 86_400;
    let mut weekdays = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"].into_iter().cycle();
    // 1970 began on a Thursday.
    let day = weekdays.nth(usize::try_from(days % 7)?).context("no day")?;
    desk.edit("centre.toml", |text| {
        format!("{text}calendar = 'rarely'\n[calendars.rarely]\ntime_zone = 'UTC'\nhours = '{day} 01:00-09:00'\n")
    })
}

async fn leave_an_address(page: &Page, website: &str) -> Result<()> {
    page.command("Emulation.setTimezoneOverride", json!({ "timezoneId": "Asia/Tokyo" })).await?;
    page.navigate(website).await?;
    page.wait_for(&format!(
        "{LAUNCHER}.style.background === 'rgb(255, 212, 0)' && {LAUNCHER}.style.left"
    ))
    .await?;
    page.click("#voxmesh-chat").await?;
    widget_shows(page, "We are closed now. Tell us where to write").await?;
    page.wait_for(&format!(
        "/Back \\w+day at 10:00/.test({FRAME}.querySelector('header').innerText)"
    ))
    .await?;
    page.wait_for(&format!("{FRAME}.querySelector('header img').naturalWidth")).await?;
    inspect_frame(page, "widget-closed").await?;
    type_into(page, "[autocomplete=name]", "Typed Name").await?;
    type_into(page, "[type=email]", "visitor@example.org").await?;
    page.run(&format!("{FRAME}.querySelector('form button').click()")).await?;
    widget_shows(page, "Leave a message").await?;
    write(page, "Can I move my plan to a new flat?", "We will reply when we are back").await?;
    widget_shows(page, "we will reply to visitor@example.org").await
}

/// The visitor leaves, and the tab serves the agent.
async fn reply_as_a_user(page: &Page, desk: &Desk, path: &str) -> Result<()> {
    page.navigate(&format!("{}/healthz", desk.url())).await?;
    let link = desk.link().await?;
    let secret = link.split(['=', '&']).nth(1).context("no secret")?;
    let messages = format!("{path}/messages");
    for (path, body) in [
        ("/auth/link", json!({ "secret": secret })),
        (
            &messages,
            json!({ "text": "Yes, it moves with you.", "change": { "status": "pending" } }),
        ),
        (&messages, json!({ "text": "An internal note", "is_note": true })),
    ] {
        let headers = json!({ "content-type": "application/json" });
        let options = json!({ "method": "POST", "headers": headers, "body": body.to_string() });
        let status: u16 = page.eval(&format!("(await fetch({path:?}, {options})).status")).await?;
        ensure!(status < 300, "{path}: {status}");
    }
    Ok(())
}

async fn answer_by_mail(mail: &MailServer) -> Result<()> {
    let reply = mail.wait_for("Yes, it moves with you.").await?;
    let is_private = ["flat", "Typed", "internal"].iter().any(|word| reply.contains(word));
    ensure!(reply.contains("To: visitor@example.org") && !is_private, "{reply}");
    let id = reply.lines().find_map(|line| line.strip_prefix("Message-ID: ")).context("no id")?;
    mail.send(&format!(
        "From: visitor@example.org\nSubject: Re: Our reply\nIn-Reply-To: {id}\nReferences: {id}\n\nMy private answer"
    ))
    .await
}

async fn come_back_on_a_phone(page: &Page, website: &str) -> Result<()> {
    let phone = json!({ "width": 360, "height": 720, "deviceScaleFactor": 1, "mobile": true });
    page.command("Emulation.setDeviceMetricsOverride", phone).await?;
    page.navigate(website).await?;
    page.wait_for(&format!("{LAUNCHER}.innerText === '1'")).await?;
    page.click("#voxmesh-chat").await?;
    widget_shows(page, "The chat has ended").await?;
    let text: String = page.eval(&format!("{FRAME}.body.innerText")).await?;
    let is_private = text.contains("private") || text.contains("internal");
    ensure!(text.contains("it moves with you") && !is_private, "{text}");
    let is_full = "document.querySelector('iframe').offsetWidth === 360";
    page.wait_for(&format!("{is_full} && !{LAUNCHER}.checkVisibility()")).await?;
    inspect_frame(page, "widget-ended").await
}

/// axe checks a frame only if it runs there too.
pub(super) async fn inspect_frame(page: &Page, name: &str) -> Result<()> {
    load_axe(page).await?;
    let source = std::fs::read_to_string(tests::root().join("node_modules/axe-core/axe.min.js"))?;
    let tree = page.command("Page.getFrameTree", json!({})).await?;
    let frame = json!({ "frameId": tree["frameTree"]["childFrames"][0]["frame"]["id"] });
    let world = page.command("Page.createIsolatedWorld", frame).await?;
    let script = json!({ "expression": source, "contextId": world["executionContextId"] });
    page.command("Runtime.evaluate", script).await?;
    page.wait_for("(await axe.run({ runOnly: ['label'] })).passes[0].nodes[0].target.length > 1")
        .await?;
    inspect(page, name).await
}
