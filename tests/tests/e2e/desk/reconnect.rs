//! A host is lost with its POP and its application node, and the carrier does not follow the calls.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Dial, Reinvite, Reply};
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, Node};
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::{Api, HOTLINE, TIMEOUT, init, start_mesh};

use super::page::{click, fill, open};
use crate::console::pages::inspect;
use crate::run;

const CUSTOMER: &str = "+12025550147";
const NOTE: &str = "Wants the blue one";
const TALKING: usize = 20;
const WAITING: usize = 3;
const RING_WITHIN: Duration = Duration::from_secs(10);

/// Customers call at iad1, whose carrier also takes calls from fra1.
async fn start(nodes: &[&str]) -> Result<(Mesh, Desk, Agent)> {
    let mesh = start_mesh(nodes).await?.mesh;
    let mut desk = init(&mesh).await?;
    desk.edit("menu.toml", |text| text.replace("{position}", "one"))?;
    desk.connect(&mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +1202,+656").await?;
    mesh.meshctl_line("trunks set carrier-iad1 pops+=fra1").await?;
    desk.serve().await?;
    let config = Config::new((mesh.site("iad1")?.carrier, 5_060).into());
    let carrier = Agent::start(Config { reinvite: Reinvite::Refuse(403), ..config })?;
    mesh.settled().await?;
    Ok((mesh, desk, carrier))
}

fn call_in(mesh: &Mesh, carrier: &Agent, from: &str) -> Result<u64> {
    Ok(carrier.dial(Dial::new(mesh.site("iad1")?.sip, from, HOTLINE, Codec::Pcmu)))
}

/// Returns the customers who are being called.
fn called(carrier: &Agent) -> Vec<String> {
    let calls = carrier.live().into_iter().filter(|call| call.from == HOTLINE);
    calls.map(|call| call.to).collect()
}

#[test]
fn a_dropped_customer_reaches_the_same_agent_whose_note_is_still_open() {
    run(async {
        let (mut mesh, desk, carrier) = start(&["fra1", "iad1"]).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        shows(&page, "Connected.*Waiting for a call").await?;
        call_in(&mesh, &carrier, CUSTOMER)?;
        click(&page, "Answer").await?;
        shows(&page, "Call from .*0147.*On call").await?;
        fill(&page, ".composer textarea", NOTE).await?;

        mesh.kill(&Node::pop("iad1"))?;
        shows(&page, "Call dropped. Calling back….*Cancel").await?;
        inspect(&page, "desk-reconnect-dropped").await?;
        shows(&page, "Call-back to .*0147.*You have been talking").await?;
        assert_eq!(called(&carrier), [CUSTOMER]);
        let note: String = page.eval("document.querySelector('.composer textarea').value").await?;
        assert_eq!(note, NOTE);
        click(&page, "Save note").await?;
        page.wait_for(&format!("document.querySelector('.log').innerText.includes({NOTE:?})"))
            .await?;
        inspect(&page, "desk-reconnect-talking").await?;

        carrier.hang_up_all();
        shows(&page, "Continues a dropped call.*Dropped by a failure").await?;
        inspect(&page, "desk-reconnect-timeline").await?;
        click(&page, "Done").await?;
        go(&page, "/reports").await?;
        shows(&page, r"Incoming calls\s+1\s+1 answered.*Reconnected: 1").await?;
        inspect(&page, "desk-reconnect-report").await
    });
}

fn customer(number: usize) -> String {
    format!("+1202555{:04}", 100 + number)
}

async fn log_in(mesh: &Mesh, desk: &Desk, number: usize) -> Result<Client> {
    let tenant = Tenant::open("acme", desk.dir.join("signing.key"))?;
    let claims = json!({ "role": "agent", "phone": format!("+656555{number:04}"), "skills": { "lang.en": 1 } });
    let mut nodes = mesh.apps().to_vec();
    nodes.rotate_left(number % 3);
    let page = Client::log_in(&nodes, tenant.token(&format!("agent{number}"), &claims)?).await?;
    page.set_status("available").await.map(|()| page)
}

/// Returns the customer of each agent, once all talk.
async fn await_talks(pages: &[Client], is_reconnected: bool) -> Result<Vec<Value>> {
    eventually("all agents talk", TIMEOUT, async || {
        let talk = |page: &Client| {
            let item = page.items().into_iter().find(|item| item.state == "active")?;
            let (ticket, dial) = match is_reconnected {
                true => (item.data["reconnects"].clone(), Some("active")),
                false => (item.ticket.into(), None),
            };
            (item.dial.as_deref() == dial).then_some(ticket)
        };
        Ok(pages.iter().map(talk).collect())
    })
    .await
}

async fn lose_a_region(setting: &str) -> Result<()> {
    let (mut mesh, desk, carrier) = start(&["fra1", "iad1", "sin1"]).await?;
    mesh.meshctl_line(&format!("trunks set carrier-iad1 {setting}")).await?;
    mesh.settled().await?;
    let default_reply =
        Reply::Answer { ring: Duration::from_millis(100), codecs: vec![Codec::Pcmu] };
    let config = Config::new((mesh.site("sin1")?.carrier, 5_060).into());
    let _phones = Agent::start(Config { default_reply, ..config })?;
    let mut pages = Vec::new();
    for number in 0..TALKING {
        pages.push(log_in(&mesh, &desk, number).await?);
        call_in(&mesh, &carrier, &customer(number))?;
    }
    let tickets = await_talks(&pages, false).await?;
    // The last of these hangs up.
    let mut last = 0;
    for count in 1..=WAITING + 1 {
        last = call_in(&mesh, &carrier, &customer(TALKING + count))?;
        eventually("the customer waits", TIMEOUT, async || {
            let listed = mesh.meshctl_line("tickets list --output json").await?;
            Ok((serde_json::from_str::<Vec<Value>>(&listed)?.len() >= count).then_some(()))
        })
        .await?;
    }
    carrier.hang_up(last);
    tokio::time::sleep(Duration::from_secs(1)).await;

    mesh.kill(&Node::pop("iad1"))?;
    let fault = Instant::now();
    eventually("all who talked are called", TIMEOUT, async || {
        Ok((called(&carrier).len() >= TALKING).then_some(()))
    })
    .await?;
    let took = fault.elapsed();
    println!("{setting}: {TALKING} customers were called after {took:.1?}");
    assert!(took < RING_WITHIN);
    assert_eq!(await_talks(&pages, true).await?, tickets);

    for count in 1..=WAITING {
        pages.push(log_in(&mesh, &desk, TALKING + count).await?);
        let calls = eventually("the next who waited is called", TIMEOUT, async || {
            Ok(Some(called(&carrier)).filter(|calls| calls.len() == TALKING + count))
        })
        .await?;
        assert!(calls.contains(&customer(TALKING + count)), "{count} has lost the place");
    }
    await_talks(&pages, true).await?;
    carrier.hang_up_all();
    let api = Api::new(&desk).await?;
    let now_ms = jiff::Timestamp::now().as_millisecond();
    let report = format!("/v1/report?from={}&to={now_ms}", now_ms - 3_600_000);
    api.wait_until(&report, |it| it["total"]["reconnected"] == TALKING + WAITING).await?;
    let mut calls = BTreeMap::<String, usize>::new();
    for report in carrier.reports()?.into_iter().filter(|report| report.from == HOTLINE) {
        *calls.entry(report.to).or_default() += 1;
    }
    assert_eq!(Vec::from_iter(calls.into_values()), [1; TALKING + WAITING]);
    Ok(())
}

#[test]
fn long_twenty_customers_are_called_within_ten_seconds_if_the_carrier_refuses() {
    run(lose_a_region("failover.reinvite=true"));
}

#[test]
fn long_twenty_customers_are_called_within_ten_seconds_if_the_carrier_is_not_asked() {
    run(lose_a_region("failover.reinvite=false"));
}
