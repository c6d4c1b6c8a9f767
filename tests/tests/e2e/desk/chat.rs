//! The demo's chats, in Chromium and Firefox.

use anyhow::{Result, ensure};
use chaos::demo::Sandbox;
use chaos::lab::{Topology, bin_dir};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{go, has_loaded, shows};
use tests::desk::widget::{FRAME, open_widget, type_into, widget_shows, write};

use super::page::{click, fill, fill_toml, open, submit};
use crate::console::pages::{inspect, load_axe, visit};
use crate::run;

#[test]
fn a_message_in_the_demos_widget_reaches_the_workspace_and_the_bot_opens_a_case() {
    run(async {
        let sandbox = Sandbox::start(Topology::three_regions(&bin_dir()?)).await?;
        let url = sandbox.desk.url();
        let browser = BrowserOptions::new(Engine::Chromium).start(sandbox.mesh.dir()).await?;
        let agent = open(&browser, &sandbox.desk.link().await?).await?;
        let visitor = open_widget(&browser, &format!("{url}/chat/web/preview"), "ar").await?;
        talk_in_arabic(&agent, &visitor).await?;
        let visitor = open_widget(&browser, &format!("{url}/chat/assistant/preview"), "en").await?;
        track_an_order(&visitor).await?;
        repair(&agent, &visitor).await?;
        write_an_article(&agent).await?;
        change_the_settings(&agent).await
    });
}

async fn talk_in_arabic(agent: &Page, visitor: &Page) -> Result<()> {
    widget_shows(visitor, "لا يوجد أحد متاح الآن. اترك رسالة").await?;
    write(visitor, "مرحبًا، طلبي رقم EX-10482 لم يصل حتى الآن. أين هو؟", "EX-10482").await?;
    write(visitor, "<x-stranger>", "<x-stranger>").await?;
    click(agent, "Start taking calls").await?;
    shows(agent, "New conversation with Visitor").await?;
    click(agent, "Accept").await?;
    has_loaded(agent, "EX-10482.*<x-stranger>.*On the website.*/chat/web/preview").await?;
    agent.click("[aria-label='Saved replies and articles']").await?;
    click(agent, "Insert").await?;
    agent
        .wait_for("document.querySelector('.composer textarea').value.includes('مرحبًا، سأتحقق')")
        .await?;
    agent.run("document.querySelector('.composer textarea').focus()").await?;
    agent.command("Input.insertText", json!({ "text": " " })).await?;
    widget_shows(visitor, "جارٍ كتابة الرد").await?;
    let tones = format!("{FRAME}.defaultView.OscillatorNode.prototype");
    visitor.run(&format!("{tones}.stop = () => {{ globalThis.hasRung = true }}")).await?;
    click(agent, "Send").await?;
    widget_shows(visitor, "سأتحقق من الأمر").await?;
    visitor.wait_for("hasRung").await?;
    type_into(visitor, "textarea", "ش").await?;
    shows(agent, "is typing").await?;
    visitor.reload().await?;
    write(visitor, "شكرًا، أنا في الانتظار.", "سأتحقق من الأمر").await?;
    shows(agent, "Read.*شكرًا.*Needs a reply").await?;
    inspect(agent, "desk-arabic").await?;
    load_axe(visitor).await?;
    inspect(visitor, "widget-arabic").await?;
    ensure!(
        visitor
            .eval::<bool>(&format!("!{FRAME}.querySelector('x-stranger') && {FRAME}.dir === 'rtl'"))
            .await?
    );
    keep_unfinished_and_long_texts(agent, visitor).await?;
    write(visitor, "4556 7375", "4556 7375").await?;
    write(visitor, "8689 9855", "••••").await?;
    visitor.wait_for(&format!("!/4556|9855/.test({FRAME}.body.innerText)")).await?;
    shows(agent, "••••.*••••").await?;
    click(agent, "Resolve").await?;
    widget_shows(visitor, "انتهت المحادثة").await
}

async fn keep_unfinished_and_long_texts(agent: &Page, visitor: &Page) -> Result<()> {
    let widget = format!("{FRAME}.querySelector('textarea')");
    let composer = "document.querySelector('.composer textarea')";
    for (page, field, length, notice, name) in [
        (visitor, widget.as_str(), 4_507, "عدد أحرف النص", "widget-too-long"),
        (agent, composer, 10_507, "has 10,507 characters. Shorten it to 10,000", "desk-too-long"),
    ] {
        let replace = async |text: &str| {
            page.run(&format!("[{field}.focus(), {field}.select()]")).await?;
            page.command("Input.insertText", json!({ "text": text })).await
        };
        // Returns whether the page has taken the key.
        let enter = async |code: u8| {
            let key =
                json!({ "key": "Enter", "keyCode": code, "bubbles": true, "cancelable": true });
            page.eval::<bool>(&format!(
                "!{field}.dispatchEvent(new KeyboardEvent('keydown', {key}))"
            ))
            .await
        };
        let has_notice =
            format!("{field}.ownerDocument.body.innerText.includes({})", json!(notice));
        replace("にほん").await?;
        ensure!(!enter(229).await?, "{name}: the Enter of Safari's input method has sent the text");
        replace(&"A long text. ".repeat(1_000)[..length]).await?;
        page.wait_for(&has_notice).await?;
        ensure!(enter(13).await?);
        inspect(page, name).await?;
        let kept: usize = page.eval(&format!("{field}.value.length")).await?;
        ensure!(kept == length, "{name}: {kept} characters are left");
        replace(" ").await?;
        page.wait_for(&format!("!{has_notice}")).await?;
    }
    Ok(())
}

async fn track_an_order(visitor: &Page) -> Result<()> {
    widget_shows(visitor, "“Where is my order EX-10482?”. Its postcode is 10115.").await?;
    write(visitor, "How much is shipping?", "Source: Shipping costs").await?;
    widget_shows(visitor, "Did this help?").await?;
    write(visitor, "Where is my order EX-10482?", "And the postcode").await?;
    write(visitor, "10115", "Order EX-10482: shipped. https://").await?;
    visitor.wait_for(&format!("{FRAME}.querySelector('.past li')?.innerText === 'Yes'")).await?;
    load_axe(visitor).await?;
    inspect(visitor, "widget-order").await
}

async fn repair(agent: &Page, visitor: &Page) -> Result<()> {
    for [text, expected] in [
        ["How can I return an item?", "within 30 days"],
        ["I need a repair", "Which product"],
        ["Espresso machine", "What is wrong"],
        ["It leaks at the bottom", "which address"],
        ["Example Street 1, Berlin", "Your case is 1001"],
    ] {
        write(visitor, text, expected).await?;
    }
    visit(agent, "desk-cases", "/cases", "#1001 Repair of Espresso machine.*Respond in 8 hours")
        .await?;
    click(agent, "#1001").await?;
    fill(agent, "select[aria-label=Status]", "repaired").await?;
    has_loaded(agent, "It leaks at the bottom.*set the status to Repaired").await?;
    inspect(agent, "desk-case").await?;
    widget_shows(visitor, "Does it work again?").await?;
    inspect(visitor, "widget-bot").await?;
    visitor.run(&format!("{FRAME}.querySelector('.choices button + button').click()")).await?;
    click(agent, "Accept").await?;
    shows(agent, "within 30 days.*The flow repair asked for a person.*fault: It leaks.*#1001")
        .await?;
    inspect(agent, "desk-handover").await?;
    visit(agent, "desk-conversations", "/conversations", "Needs a reply.*Visitor").await
}

async fn write_an_article(agent: &Page) -> Result<()> {
    go(agent, "/knowledge/returns").await?;
    click(agent, "Edit").await?;
    submit(agent, "article", &[("text", "Send it back within 14 days.")]).await?;
    shows(agent, "within 14 days").await?;
    visit(agent, "desk-knowledge", "/knowledge", "Returning an item.*Out of date: ar, es").await?;
    visit(agent, "desk-article-arabic", "/knowledge/returns?language=ar", "The source has changed")
        .await
}

async fn change_the_settings(agent: &Page) -> Result<()> {
    go(agent, "/reports").await?;
    shows(agent, "Only the bot.*assistant.*Chat.*Repair").await?;
    visit(agent, "desk-flows", "/settings/flows", "repair.*Empty flow").await?;
    visit(agent, "desk-bot", "/settings/bot", "Words that ask for a person.*Save").await?;
    go(agent, "/settings/cases").await?;
    fill_toml(agent, "[types.repair]\ntitel = 'Repair'").await?;
    click(agent, "Save").await?;
    shows(agent, "unknown field `titel`").await?;
    inspect(agent, "desk-case-types").await?;
    go(agent, "/settings/channels").await?;
    agent.wait_for("document.querySelector('tbody a')").await?;
    agent.click("tbody a").await?;
    shows(agent, r"support exists.*Websites\s+Warning\s+no website.*widget.js").await?;
    inspect(agent, "desk-channels").await
}

#[test]
fn firefox_shows_the_widget_only_on_a_listed_website() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = tests::desk::init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let keys = "['http://127.0.0.2:8600']\ncolor = '#00f'";
        desk.put("channel web", "chat", "", |text| text.replace("[]", keys)).await?;
        desk.serve().await?;
        // The tag and the policy that 0.3.0 has asked for.
        let url = desk.url();
        let script = format!(
            "<meta http-equiv=content-security-policy content=\"default-src 'none'; script-src {url}; frame-src {url}\">\
             <script src='{url}/widget.js' data-channel='web'></script>"
        );
        let browser = BrowserOptions::new(Engine::Firefox).start(dir.path()).await?;
        let api = tests::desk::Api::new(&desk).await?;
        for site in ["127.0.0.3:8600", "127.0.0.2:8600"] {
            let script = script.clone();
            tests::desk::serve_http(site, move |_| Some(("text/html", script.clone()))).await?;
            let page = browser.open(&format!("http://{site}/")).await?;
            page.wait_for(
                "document.querySelector('#voxmesh-chat').style.background === 'rgb(0, 0, 255)'",
            )
            .await?;
            let load = "new Promise((done) => document.querySelector('iframe').onload = done)";
            page.run(&format!("(document.querySelector('#voxmesh-chat').click(), Promise.race([{load}, new Promise((done) => setTimeout(done, 5000))]))")).await?;
            // A click on the text field, in the frame's lower left, and the keys of the text and Enter.
            let corner = "(({ left, bottom }) => [left + 120, bottom - 30].map(Math.round))";
            let [x, y]: [u32; 2] = page
                .eval(&format!(
                    "{corner}(document.querySelector('iframe').getBoundingClientRect())"
                ))
                .await?;
            let click = json!([{ "type": "pointerMove", "x": x, "y": y }, { "type": "pointerDown", "button": 0 }, { "type": "pointerUp", "button": 0 }]);
            let keys = format!("{site}\u{e007}");
            let keys = Vec::from_iter(keys.chars().flat_map(|key| {
                ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key }))
            }));
            for (kind, actions) in [("pointer", click), ("key", keys.into())] {
                page.command(
                    "input.performActions",
                    json!({ "actions": [{ "type": kind, "id": kind, "actions": actions }] }),
                )
                .await?;
            }
        }
        let list = api.wait_for("/v1/conversations", "/items/0").await?;
        ensure!(
            list["items"][0]["preview"] == "127.0.0.2:8600" && list["items"][1].is_null(),
            "{list}"
        );
        Ok(())
    });
}
