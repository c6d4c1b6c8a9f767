//! The page Live, and the reports of conversations.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::centre::Client;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, has_loaded, shows};
use tests::desk::mail::MailServer;
use tests::desk::{
    Api, CHAT_SECRET, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, serve_http, start_small_mesh,
    write_in_chat,
};

use super::page::{click, fill, open};
use crate::console::pages::inspect;
use crate::run;

const AGENT_PHONE: &str = "+12025550149";
const CHAT_MODEL: &str = "127.0.0.1:18641";

#[test]
fn three_chats_and_an_e_mail_are_no_call_and_no_work_in_other_queues() {
    run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.edit("centre.toml", |text| text + "[queues.sales]\n")?;
        desk.connect(mesh, HOTLINE).await?;
        mesh.meshctl_line("tenants set acme --destinations +1202").await?;
        let mail = add_channels(&mut desk).await?;
        add_chat_model(&desk).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let working = add_agent(&api, "01").await?;
        let absent = add_agent(&api, "02").await?;
        roster(&desk, &absent)?;
        let tenant = Tenant::open("acme", desk.dir.join("signing.key"))?;
        let nodes = [mesh.app("fra1--apps")?.clone()];
        let capacity = json!({ "voice": 1, "chat": 3, "email": 3 });
        let claims = json!({ "role": "agent", "capacity": capacity, "phone": AGENT_PHONE });
        let agent = Client::log_in(&nodes, tenant.token(&working, &claims)?).await?;
        agent.set_status("available").await?;
        mail.send("From: c@example.org\nSubject: Invoice\n\nWhere is it?").await?;
        await_active(&agent, 1).await?;
        for number in 1..=3 {
            write_as_customer(&desk, number).await?;
            let ticket = agent.item("offered").await?.ticket;
            agent.command(json!({ "type": "accept", "ticket": ticket })).await?;
            await_active(&agent, 1 + number).await?;
        }

        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        open_reports_without_calls(&page).await?;
        go(&page, "/live").await?;
        // Waiting, in progress and free agents.
        let mut expected = [
            "sales Calls 0 0 0",
            "support Calls 0 0 0",
            "support E-mail 0 1 1",
            "support Chat 0 3 0",
        ];
        await_queues(&page, &expected).await?;
        let agents =
            r"Agent 01\s+Writing.*Customer \d\s+· Upset.*1 more.*Agent 02\s+Late by 3\d min";
        shows(&page, agents).await?;
        set_rules(&page).await?;

        write_as_customer(&desk, 4).await?;
        let callers = Callers::start(mesh, "iad1")?;
        callers.dial(CUSTOMER, HOTLINE);
        expected[1] = "support Calls 1 0 0";
        expected[3] = "support Chat 1 3 0";
        await_queues(&page, &expected).await?;
        let waiting = r"Waiting customers.*\+49.*Called \+.*Customer 4\s+Upset\s+“<x-stranger>";
        shows(&page, waiting).await?;
        shows(&page, r"Alerts\s+1\s+Rules\s+A wait is too long.*Calls in support").await?;
        inspect(&page, "desk-live-text").await?;
        go(&page, "/reports").await?;
        page.wait_for("document.querySelector('.nav [href=\"/live\"] .count.new')").await?;

        let claims = json!({ "role": "service", "dial": ["+"] });
        let service = Client::connect(&nodes, tenant.token("callbacks", &claims)?);
        put_older_callbacks(&service).await?;
        go(&page, "/live?queue=support").await?;
        assign(&page, ".live-alerts li button", &working).await?;
        shows(&page, r"Agent 01\s+On call.*\+49\d+\s+· \d+:\d\d").await?;
        api.wait_until("/v1/audit", |log| log.to_string().contains("call.assign")).await?;
        assign(&page, "[aria-label='Assign Customer 4']", &working).await?;
        shows(&page, r"Nobody is waiting.*Agent 01.*4 more").await?;
        callers.agent.hang_up_all();
        use_suggested_phrase(&page).await?;
        check_reports(&page, &api).await?;
        leave_pending(&page, &api, &absent).await?;
        check_on_a_phone(&page).await
    });
}

async fn add_channels(desk: &mut Desk) -> Result<MailServer> {
    let mail = MailServer::start(desk).await?;
    desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, "")).await?;
    desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
    Ok(mail)
}

/// It takes the customers of the chats for upset.
async fn add_chat_model(desk: &Desk) -> Result<()> {
    let engine = format!("[engines.chat]\nurl = 'http://{CHAT_MODEL}'\nmodel = 'any'\n");
    desk.edit("desk.toml", |text| text + &engine)?;
    let allow = |text: String| text.replace("sentiment = false", "sentiment = true");
    desk.put("settings workspace", "workspace", "", allow).await?;
    serve_http(CHAT_MODEL, |request| {
        let content = if request.contains("has not arrived") { "negative" } else { "neutral" };
        let answer = json!({ "choices": [{ "message": { "content": content } }] });
        Some(("application/json", answer.to_string()))
    })
    .await
}

async fn use_suggested_phrase(page: &Page) -> Result<()> {
    page.click(".live-agents .chip[href^='/conversations/']").await?;
    page.click(".modes [name=reply]").await?;
    shows(page, r"The customer seems upset.\s+“I am sorry.*Use this phrase").await?;
    inspect(page, "desk-upset").await?;
    click(page, "Use this phrase").await?;
    page.wait_for("document.querySelector('.composer textarea').value.startsWith('I am sorry')")
        .await
}

async fn add_agent(api: &Api, number: &str) -> Result<String> {
    let (email, name) = (format!("agent{number}@example.com"), format!("Agent {number}"));
    let user = json!({ "email": email, "name": name, "rights": { "roles": ["agent"] } });
    api.post("/v1/users", &user).await
}

/// The API plans only shifts that have not begun.
fn roster(desk: &Desk, agent: &str) -> Result<()> {
    let began = std::time::UNIX_EPOCH.elapsed()?.as_millis() - 30 * 60_000;
    let sql = format!(
        "INSERT INTO shift VALUES ('1', '', '', '{agent}', 'support', {began}, {began} + 7200000)"
    );
    let script = "import sqlite3, sys; sqlite3.connect(sys.argv[1], 60).executescript(sys.argv[2])";
    let mut python = Command::new("python3");
    python.args(["-c", script]).arg(desk.dir.join("desk.sqlite")).arg(sql);
    ensure!(python.status()?.success(), "the shift was not stored");
    Ok(())
}

async fn write_as_customer(desk: &Desk, number: usize) -> Result<()> {
    let customer = json!({ "sub": number.to_string(), "name": format!("Customer {number}") });
    write_in_chat(desk, &customer, "0", "<x-stranger> has not arrived").await
}

async fn await_active(agent: &Client, count: usize) -> Result<()> {
    eventually(&format!("the agent has {count} items"), TIMEOUT, async || {
        let active = agent.items().into_iter().filter(|item| item.state == "active");
        Ok((active.count() == count).then_some(()))
    })
    .await
}

async fn set_rules(page: &Page) -> Result<()> {
    click(page, "Rules").await?;
    fill(page, "[name=chat_percent]", "95").await?;
    fill(page, "[name=call_wait_s]", "1").await?;
    // On a slow machine, these would be further alerts.
    fill(page, "[name=overdue_minutes]", "0").await?;
    fill(page, "[name=waiting_customers]", "0").await?;
    inspect(page, "desk-live-rules").await?;
    click(page, "Save").await?;
    shows(page, "Saved").await?;
    go(page, "/live").await?;
    shows(page, r"Calls.*Target: 80% in 20 sec.*Web chat.*Target: 95% in 2 min").await
}

/// They fill the router's list of the waiting calls of all queues.
async fn put_older_callbacks(service: &Client) -> Result<()> {
    for number in 0..20 {
        let put = json!({
            "type": "put", "ticket": format!("b{number}"), "queue": "sales", "channel": "voice",
            "dial": { "to": CUSTOMER }, "priority_s": 3_600,
        });
        service.command(put).await?;
    }
    Ok(())
}

async fn assign(page: &Page, button: &str, agent: &str) -> Result<()> {
    page.click(button).await?;
    page.click(&format!("dialog [value*='{agent}']")).await?;
    page.click("dialog [type=submit]").await?;
    page.wait_for("!document.querySelector('dialog')").await
}

async fn leave_pending(page: &Page, api: &Api, agent: &str) -> Result<()> {
    let live = api.get("/v1/live").await?;
    let id = live["conversations"][0]["id"].as_str().context("no conversation")?;
    let change = json!({ "agent": agent, "status": "pending" });
    api.send(&format!("PATCH /v1/conversations/{id}"), &change).await?;
    go(page, "/live").await?;
    shows(page, r"Agent 02\s+Offline\s+Pending or snoozed: 1").await
}

async fn await_queues(page: &Page, expected: &[&str]) -> Result<()> {
    let rows = "[...document.querySelectorAll('table[aria-label=Queues] tbody tr')]
        .map((row) => [0, 1, 3, 6, 7].map((index) => row.cells[index].innerText.trim()).join(' '))";
    if page.wait_for(&format!("{rows}.join() === {}", json!(expected.join(",")))).await.is_err() {
        let shown: Vec<String> = page.eval(rows).await?;
        ensure!(shown == expected, "the queues are {shown:?}");
    }
    Ok(())
}

async fn open_reports_without_calls(page: &Page) -> Result<()> {
    go(page, "/reports").await?;
    // The test may run at midnight.
    click(page, "7 days").await?;
    let heading = "document.querySelector('.report-heading h2').innerText";
    page.wait_for(&format!("{heading} === 'All conversations'")).await?;
    fill(page, ".report-heading select", "voice").await?;
    page.wait_for(&format!("{heading} === 'Calls'")).await
}

async fn check_reports(page: &Page, api: &Api) -> Result<()> {
    let live = api.get("/v1/live").await?;
    let mut conversations = live["conversations"].as_array().into_iter().flatten();
    let chat = conversations.find(|it| it["medium"] == "chat").and_then(|it| it["id"].as_str());
    let reply = json!({ "text": "It comes today", "change": { "status": "resolved" } });
    api.post(&format!("/v1/conversations/{}/messages", chat.context("no chat")?), &reply).await?;
    let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
    let report = format!("/v1/report?from={}&to={now}&channel=chat", now - 3_600_000);
    api.wait_until(&report, |it| it["total"]["handle_time_s"].as_f64() > Some(0.0)).await?;
    go(page, "/reports?channel=text&by=channel").await?;
    // The test may run at midnight.
    click(page, "7 days").await?;
    let figures = r"Offered\s+5\s+1 got a reply.*Details.*E-mail\s+1\s+0.*Chat\s+4\s+1\s+0\s+1\b";
    has_loaded(page, figures).await?;
    inspect(page, "desk-reports-text").await?;
    click(page, "Yesterday").await?;
    let yesterday = "new Date(new Date().setHours(-12)).toLocaleDateString('sv')";
    let dates = "[...document.querySelectorAll('[type=date]')]";
    page.wait_for(&format!("{dates}.every((it) => it.value === {yesterday})")).await
}

async fn check_on_a_phone(page: &Page) -> Result<()> {
    let size = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    page.command("Emulation.setDeviceMetricsOverride", size).await?;
    let parts = "[...document.querySelectorAll('main :is(.card, .segmented, .topbar .input)')]";
    for (path, text) in [("/reports?channel=text", "Details"), ("/live", "Agent 01")] {
        go(page, path).await?;
        has_loaded(page, text).await?;
        page.wait_for(&format!("{parts}.every((it) => it.getBoundingClientRect().right <= 390)"))
            .await?;
    }
    Ok(())
}
