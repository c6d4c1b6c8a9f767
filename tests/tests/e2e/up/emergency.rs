//! Emergency calls on a new host, with Asterisk as the carrier.

use std::path::Path;

use anyhow::{Result, ensure};
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::pki::Authority;
use chaos::process::Process;
use serde_json::{Value, json};
use tests::console::{self, go, shows};
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;

use super::directory::{AS_USER, CARRIER, DIR, Laptop, MESHCTL};
use super::{NUMBER, expect, link_in, set_password};
use crate::console::pages::{self, load_axe};
use crate::desk::page::{click, enter_number};
use crate::desk::test_call::{await_sound, await_state};
use crate::machine::{TIMEOUT, logged, run_apart, sh};

const US_NUMBER: &str = "+12025550123";

#[test]
fn a_new_agent_reaches_112_110_and_911_without_permission_or_minutes() {
    run_apart(
        "up::emergency::a_new_agent_reaches_112_110_and_911_without_permission_or_minutes",
        async {
            let laptop = Laptop::new()?;
            let dir = tempfile::tempdir()?;
            let mut carrier = start_asterisk(dir.path()).await?;
            let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;

            let (mut up, admin) = start_host(&laptop, &browser, "DE").await?;
            go(&admin, "/start").await?;
            shows(&admin, "meshctl connect --host CARRIER-HOST").await?;
            let printed = connect(&laptop, &format!("--host {CARRIER} --number {NUMBER}"))?;
            expect(&printed, &["Every agent can call 110, 112", "agents' address"])?;
            expect(&laptop.meshctl("caps list")?, &["of 3000 + 3000 grace"])?;
            let agent = add_agent(&laptop, &browser, &admin, json!({ "roles": ["agent"] })).await?;
            call(&agent, &mut carrier, "112", NUMBER).await?;
            click(&agent, "Start taking calls").await?;
            call_during_another_call(&agent, &admin, &mut carrier).await?;
            use_up_minutes(&laptop, "+4989123456").await?;
            for number in ["110", "112"] {
                call(&agent, &mut carrier, number, NUMBER).await?;
            }
            open_dialog(&agent, "only emergency numbers.*call 110 / 112.*Germany").await?;
            inspect(&agent, "desk-emergency").await?;
            enter_number(&agent, "115").await?;
            shows(&agent, "You may not call 115").await?;
            decline(&laptop, &agent, &admin).await?;
            repeat_and_add_carriers(&laptop, &admin).await?;
            check_users_fit(&admin).await?;
            admin.close().await?;
            agent.reload().await?;
            shows(&agent, "Connected").await?;
            up.stop(TIMEOUT);
            open_dialog(&agent, "cannot call now. In an emergency, use another phone").await?;
            enter_number(&agent, "112").await?;
            shows(&agent, "call to 112 failed. Use another phone now.*did not connect").await?;
            agent.close().await?;
            laptop.0.run(&format!("rm -r {DIR}"))?;

            let (_up, admin) = start_host(&laptop, &browser, "US").await?;
            connect(&laptop, &format!("--host {CARRIER} --number {US_NUMBER} --like twilio"))?;
            use_up_minutes(&laptop, "+12125550100").await?;
            let only_writes =
                json!({ "roles": ["agent"], "capacity": { "voice": 0, "chat": 1, "email": 1 } });
            let agent = add_agent(&laptop, &browser, &admin, only_writes).await?;
            call(&agent, &mut carrier, "911", US_NUMBER).await
        },
    );
}

async fn start_asterisk(dir: &Path) -> Result<Pbx> {
    sh(&format!("ip address add {CARRIER}/32 dev lo"))?;
    // Its TLS transport is unused, but needs a certificate.
    let files =
        Authority::new("carrier", &dir.join("tls"))?.issue_for_hosts("carrier", &[CARRIER])?;
    let values = Values::of_certificate(&files)
        .with("transport", "udp")
        .with("encryption", "no")
        .with("pop", "192.168.1.5:5060")
        .with("pops", "192.168.1.5")
        .with("subscriber", "127.0.0.21:5060");
    Pbx::start_as(dir, "carrier", CARRIER.parse()?, values).await
}

async fn log_in(browser: &Browser, printed: &str) -> Result<Page> {
    let page = console::open_private(browser).await?;
    page.navigate(link_in(printed)?).await?;
    console::finish_login(&page).await?;
    set_password(&page).await.map(|()| page)
}

/// Returns the administrator's page too.
async fn start_host(laptop: &Laptop, browser: &Browser, country: &str) -> Result<(Process, Page)> {
    let (up, _) = laptop.up(&format!("--admin you@example.com --country {country}")).await?;
    let admin = log_in(browser, &logged(up.log(), "#login=").await?).await?;
    Ok((up, admin))
}

fn connect(laptop: &Laptop, flags: &str) -> Result<String> {
    laptop.meshctl(&format!("connect --no-test {flags}"))
}

async fn add_agent(
    laptop: &Laptop,
    browser: &Browser,
    admin: &Page,
    rights: Value,
) -> Result<Page> {
    let user = json!({ "email": "agent@example.com", "name": "Agent", "rights": rights });
    let headers = json!({ "content-type": "application/json" });
    let request = json!({ "method": "POST", "headers": headers, "body": user.to_string() });
    let reply: Value =
        admin.eval(&format!("await (await fetch('/v1/users', {request})).json()")).await?;
    ensure!(reply["id"].is_string(), "{reply}");
    let link =
        format!("{AS_USER} /run/built/desk --config {DIR}/desk/desk.toml link agent@example.com");
    let agent = log_in(browser, &laptop.0.run(&link)?).await?;
    shows(&agent, "Connected").await.map(|()| agent)
}

async fn await_meshctl(laptop: &Laptop, line: &str, part: &str) -> Result<()> {
    let meshctl = format!("{AS_USER} VOXMESH_CONFIG={DIR}/meshctl.toml {MESHCTL}");
    laptop.until(&format!("({meshctl} {line} || :) | grep -F '{part}'")).await
}

async fn use_up_minutes(laptop: &Laptop, ordinary: &str) -> Result<()> {
    connect(laptop, "--id carrier --minutes-per-day 0")?;
    await_meshctl(
        laptop,
        &format!("routes explain {ordinary} --from main-web -o json"),
        "cap_reached",
    )
    .await
}

async fn inspect(page: &Page, name: &str) -> Result<()> {
    load_axe(page).await?;
    pages::inspect(page, name).await
}

async fn open_dialog(agent: &Page, text: &str) -> Result<()> {
    agent.click("[aria-label='Call a number']").await?;
    shows(agent, text).await
}

async fn call(agent: &Page, carrier: &mut Pbx, number: &str, caller_id: &str) -> Result<()> {
    open_dialog(agent, "only emergency numbers").await?;
    enter_number(agent, number).await?;
    let channel = carrier.event("Newchannel").await?;
    assert_eq!([&channel["Exten"], &channel["CallerIDNum"]], [number, caller_id]);
    assert_eq!(channel["CallerIDName"], "<unknown>");
    shows(agent, &format!("Call with {number}")).await?;
    listen_and_hang_up(agent, carrier).await
}

/// The administrator's test call stands for a customer.
async fn call_during_another_call(agent: &Page, admin: &Page, carrier: &mut Pbx) -> Result<()> {
    let origin: String = admin.eval("location.origin").await?;
    admin.navigate(&format!("{origin}/test-call")).await?;
    shows(agent, "Test call.*Ringing").await?;
    click(agent, "Answer").await?;
    shows(agent, "On call").await?;
    open_dialog(agent, "only emergency numbers").await?;
    enter_number(agent, "112").await?;
    shows(agent, "This ends your current call").await?;
    inspect(agent, "desk-emergency-in-call").await?;
    click(agent, "End call and dial 112").await?;
    assert_eq!(carrier.event("Newchannel").await?["Exten"], "112");
    await_state(admin, "ended").await?;
    click(agent, "Done").await?;
    shows(agent, "Call with 112").await?;
    listen_and_hang_up(agent, carrier).await?;
    admin.navigate(&format!("{origin}/start")).await
}

async fn check_users_fit(admin: &Page) -> Result<()> {
    go(admin, "/settings").await?;
    shows(admin, "agent@example.com").await?;
    inspect(admin, "desk-emergency-users").await?;
    let size = json!({ "width": 1_280, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    admin.command("Emulation.setDeviceMetricsOverride", size).await?;
    let fits = "((it) => it.scrollWidth <= it.clientWidth)";
    admin.wait_for(&format!("{fits}(document.querySelector('table').parentElement)")).await
}

async fn listen_and_hang_up(agent: &Page, carrier: &mut Pbx) -> Result<()> {
    await_sound(agent, true, "the agent hears the carrier's echo").await?;
    click(agent, "End call").await?;
    carrier.event("Hangup").await?;
    agent.wait_for("!document.body.innerText.includes('End call')").await
}

async fn await_status(page: &Page, status: &str) -> Result<()> {
    let read = "(await (await fetch('/v1/emergency-numbers')).json()).status";
    page.wait_for(&format!("{read} === '{status}'")).await?;
    page.reload().await
}

async fn decline(laptop: &Laptop, agent: &Page, admin: &Page) -> Result<()> {
    expect(&connect(laptop, "--no-emergency")?, &["cannot call 110, 112, as you chose"])?;
    connect(laptop, "--id carrier")?;
    ensure!(!laptop.meshctl("routes list")?.contains("emergency"));
    ensure!(!laptop.meshctl("health || :")?.contains("emergency"));
    await_status(agent, "declined").await?;
    shows(agent, "Connected.*No emergency calls").await?;
    open_dialog(agent, "has chosen not to offer emergency calls").await?;
    inspect(agent, "desk-emergency-declined").await?;
    enter_number(agent, "112").await?;
    shows(agent, r"The emergency call to 112 failed. Use another phone now. \(SIP 404").await?;
    inspect(agent, "desk-emergency-failed").await?;
    await_status(admin, "declined").await?;
    shows(admin, r"has declined emergency calls. Agents must use another phone.\s+Declined")
        .await?;
    inspect(admin, "desk-emergency-checklist-declined").await?;
    await_meshctl(laptop, "health", "An emergency call to 112 failed (no_route)").await?;
    let metric = r#"pop_recent_failures{activity="emergency_call",subject="112""#;
    laptop.0.run(&format!("curl -fs 127.0.0.1:9091/metrics | grep -F '{metric}'"))?;

    // This is what 0.4.0 has stored.
    for trunk in ["carrier", "main-web"] {
        laptop.meshctl(&format!("trunks set {trunk} routing.no_emergency=false"))?;
    }
    laptop.meshctl("caps put main-minutes --tenant main --minutes-per-day 3000")?;
    expect(&laptop.refused("health")?, &["emergency_no_route", "cannot call 110, 112"])?;
    await_status(admin, "missing").await?;
    go(admin, "/start").await?;
    admin.wait_for("document.querySelector('[data-item=emergency][data-done=false]')").await?;
    inspect(admin, "desk-emergency-checklist").await
}

async fn repeat_and_add_carriers(laptop: &Laptop, admin: &Page) -> Result<()> {
    connect(laptop, &format!("--number {NUMBER} --minutes-per-day 100"))?;
    ensure!(!laptop.meshctl("caps list")?.contains("grace"), "an older cap stays as it is");
    connect(laptop, &format!("--host 127.0.0.22 --number {US_NUMBER}"))?;
    connect(laptop, "--host 127.0.0.23")?;
    connect(laptop, "--host 127.0.0.24 --no-emergency")?;
    let route: Value =
        serde_json::from_str(&laptop.meshctl("routes get emergency-49112 -o json")?)?;
    let trunks = route["candidates"].as_array().into_iter().flatten().map(|it| &it["trunk"]);
    assert_eq!(Vec::from_iter(trunks), ["carrier", "carrier-3"], "only German carriers");
    ensure!(!laptop.meshctl("health || :")?.contains("emergency_no_"));
    admin.wait_for("document.querySelector('[data-item=emergency][data-done=true]')").await
}
