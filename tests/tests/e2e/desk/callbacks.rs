//! Callers ask for a call-back, and agents on phones work through them while nodes are killed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::endpoint::centre::Client;
use chaos::endpoint::{Agent, Config, Dial, Reply, Report, now};
use chaos::lab::Mesh;
use chaos::lab::browsers::Tenant;
use chaos::lab::desk::Desk;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use proto::time::Instant;
use serde_json::{Value, json};
use tests::desk::{HOTLINE, TIMEOUT, init, start_mesh};

use crate::run;

const CALLERS: usize = 1_000;
const AGENTS: usize = 10;
const RING: Duration = Duration::from_millis(300);
const MARGIN: Duration = Duration::from_millis(100);
/// An attempt that began so long before a kill was still under way.
const ATTEMPT: Duration = Duration::from_secs(3);

/// Offers the call-back that `desk init` has left as a comment, and lets the tenant call out.
pub(super) async fn connect_with_callbacks(mesh: &Mesh, desk: &Desk) -> Result<()> {
    let uncomment = |line: &str| {
        let code = line.strip_prefix('#').filter(|rest| !rest.starts_with(' '));
        format!("{}\n", code.unwrap_or(line))
    };
    desk.edit("menu.toml", |text| text.lines().map(uncomment).collect())?;
    desk.connect(mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +1202,+656").await?;
    mesh.settled().await
}

/// Presses 1 until the menu takes it.
pub(super) fn ask_for_callback(mesh: &Mesh, phones: &Agent, from: &str) -> Result<()> {
    phones.dial(Dial {
        digits: "1".repeat(30),
        ..Dial::new(mesh.site("iad1")?.sip, from, HOTLINE, Codec::Pcmu)
    });
    Ok(())
}

async fn list_customers(mesh: &Mesh) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&mesh.meshctl_line("tickets list --output json").await?)?)
}

#[test]
fn long_a_thousand_callbacks_are_reached_in_order_while_three_nodes_are_killed() {
    run(async {
        let mut mesh = start_mesh(&["fra1", "iad1", "sin1"]).await?.mesh;
        let mut desk = init(&mesh).await?;
        desk.edit("centre.toml", |text| text.replace("wrap_s = 60", "wrap_s = 0"))?;
        desk.edit("menu.toml", |text| text.replace("{position}", "one"))?;
        connect_with_callbacks(&mesh, &desk).await?;
        desk.serve().await?;
        let start = |pop| -> Result<Agent> {
            let config = Config::new((mesh.site(pop)?.carrier, 5_060).into());
            let default_reply = Reply::Answer { ring: RING, codecs: vec![Codec::Pcmu] };
            Agent::start(Config { default_reply, packet_log: true, ..config })
        };
        let (customers, _phones) = (start("iad1")?, start("sin1")?);
        for caller in 0..CALLERS {
            ask_for_callback(&mesh, &customers, &format!("+12025{:06}", 550_000 + caller))?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        eventually("all call-backs are in the queue", TIMEOUT, async || {
            let is_done = customers.open() == 0 && list_customers(&mesh).await?.len() == CALLERS;
            Ok(is_done.then_some(()))
        })
        .await?;
        customers.forget_reports();

        let kills = work(&mut mesh, &desk, &customers).await?;
        check_order(&customers.reports()?, &kills);
        eventually("desk has no call-back left", TIMEOUT, async || {
            Ok(desk.run("check").await.ok().filter(|text| text.contains("0 waiting")))
        })
        .await
        .map(drop)
    });
}

/// Ends each call as soon as its customer has answered. Returns when the nodes were killed.
async fn work(mesh: &mut Mesh, desk: &Desk, customers: &Agent) -> Result<Vec<Instant>> {
    let tenant = Tenant::open("acme", desk.dir.join("signing.key"))?;
    let mut pages = Vec::new();
    for number in 0..AGENTS {
        let claims = json!({ "role": "agent", "phone": format!("+656555{number:04}"), "skills": { "lang.en": 1 } });
        let mut nodes = mesh.apps().to_vec();
        nodes.rotate_left(number % 3);
        let page =
            Client::log_in(&nodes, tenant.token(&format!("agent{number}"), &claims)?).await?;
        page.set_status("available").await?;
        pages.push(page);
    }
    let (start, mut kills) = (now(), Vec::new());
    let mut ended = BTreeMap::new();
    while !list_is_empty(mesh, &ended).await? {
        anyhow::ensure!(now() - start < 10 * TIMEOUT, "{} call-backs have ended", ended.len());
        for page in &pages {
            for item in page.items().into_iter().filter(|it| it.dial.as_deref() == Some("active")) {
                let sent = ended.entry(item.ticket.clone()).or_insert(Instant::ZERO);
                if item.state != "wrap_up" && *sent + RING < now() {
                    *sent = now();
                    page.send(json!({ "type": "end", "ticket": item.ticket }).to_string());
                }
            }
        }
        if kills.len() < 3 && ended.len() >= (kills.len() + 1) * CALLERS / 4 {
            let node = mesh.apps()[kills.len()].id.clone();
            mesh.kill_app(&node).await?;
            kills.push(now());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    customers.give_up();
    tokio::time::sleep(RING).await;
    Ok(kills)
}

async fn list_is_empty(mesh: &Mesh, ended: &BTreeMap<String, Instant>) -> Result<bool> {
    let is_quiet = ended.values().all(|at| *at + ATTEMPT < now());
    Ok(ended.len() > CALLERS * 9 / 10
        && is_quiet
        && list_customers(mesh).await.context("tickets")?.is_empty())
}

fn check_order(reports: &[Report], kills: &[Instant]) {
    let mut calls: BTreeMap<&str, Vec<&Report>> = BTreeMap::new();
    reports.iter().for_each(|call| calls.entry(&call.to).or_default().push(call));
    let was_hit = |at: Instant| kills.iter().any(|kill| (at - *kill).max(*kill - at) < ATTEMPT);
    // An answer takes a moment to reach the node, and an INVITE to leave the POP.
    let rang_at_kill = |call: &Report| {
        let until = call.answered.unwrap_or(call.ended);
        kills.iter().any(|kill| (until.before(RING + MARGIN)..until + MARGIN).contains(kill))
    };
    let first_rings =
        Vec::from_iter(calls.values().map(|calls| calls[0].answered.unwrap_or(calls[0].ended)));
    let (mut twice, mut late) = (0, 0);
    assert_eq!(calls.len(), CALLERS);
    for (place, (number, calls)) in calls.iter().enumerate() {
        assert!(calls.iter().any(|call| call.answered.is_some()), "{number} was not reached");
        assert!(calls.len() == 1 || rang_at_kill(calls[0]), "{number} rang twice");
        twice += calls.len() - 1;
        // Calls that begin together are answered in any order.
        if first_rings.iter().skip(place + 2 * AGENTS).any(|at| *at < first_rings[place]) {
            let neighbours = &first_rings[place.saturating_sub(AGENTS)..place];
            assert!(neighbours.iter().any(|at| was_hit(*at)), "{number} lost its place");
            late += 1;
        }
    }
    println!("{twice} rang twice, and {late} whose attempt a kill had interrupted came late");
}
