//! A host is lost with its POP and its application node, and the carrier does not follow the calls.

use std::time::Duration;

use anyhow::Result;
use chaos::endpoint::{Agent, Config, Dial, Reinvite};
use chaos::lab::desk::Desk;
use chaos::lab::{Mesh, Node};
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::console::{go, shows};
use tests::desk::{HOTLINE, init, start_mesh};

use super::page::{click, fill, open};
use crate::console::pages::inspect;
use crate::run;

const CUSTOMER: &str = "+12025550147";
const NOTE: &str = "Wants the blue one";

/// Customers call at iad1, whose carrier also takes calls from fra1.
async fn start() -> Result<(Mesh, Desk, Agent)> {
    let mesh = start_mesh(&["fra1", "iad1"]).await?.mesh;
    let mut desk = init(&mesh).await?;
    desk.edit("menu.toml", |text| text.replace("{position}", "one"))?;
    desk.connect(&mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +1202").await?;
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

/// Returns the customers who are being called. The carrier refreshes its list only periodically.
async fn await_called(carrier: &Agent) -> Result<Vec<String>> {
    eventually("the carrier lists a call-back", Duration::from_secs(30), async || {
        let calls = carrier.live().into_iter().filter(|call| call.from == HOTLINE);
        Ok(Some(Vec::from_iter(calls.map(|call| call.to))).filter(|all| !all.is_empty()))
    })
    .await
}

#[test]
fn a_dropped_customer_reaches_the_same_agent_whose_note_is_still_open() {
    run(async {
        let (mut mesh, desk, carrier) = start().await?;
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
        assert_eq!(await_called(&carrier).await?, [CUSTOMER]);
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
