//! Lost hosts and a failing network, while customers write and call.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::site::{Site, id_of, measured};
use super::writer::{MESSAGES, Writer, customer, message};
use crate::up::hosts::until;
use crate::up::upgrades::all_hear;

const PAUSE_LIMIT: Duration = Duration::from_secs(45);
pub(super) const REJOIN_LIMIT: Duration = Duration::from_secs(90);
const ISOLATION: Duration = Duration::from_mins(2);
const OUTAGE: Duration = Duration::from_secs(3);
const OUTAGE_INTERVAL: Duration = Duration::from_secs(30);
const OUTAGES: u32 = 20;

/// Powers a server off, and checks that messages, logins and the calls on the other servers outlast it.
pub(super) async fn lose(site: &mut Site, server: u8) -> Result<()> {
    let status = site.status()?;
    let mut what = id_of(server).to_owned();
    for role in ["active", "synchronous", "standby"] {
        if status.server(role)? == server {
            what += &format!(", {role}");
        }
    }
    if status.etcd_leader()? == server {
        what += ", etcd's leader";
    }
    let mut session = site.log_in()?;
    for other in site.cloud.servers().filter(|other| *other != server) {
        site.dial(other)?;
    }
    all_hear(site.carrier(), 2).await?;
    let writer = Writer::start(&site.api, &format!("without-{}", id_of(server))).await?;

    let lost_at = Instant::now();
    site.cloud.power_off(server)?;
    let off_at = Instant::now();
    all_hear(site.carrier(), 2).await?;
    let resumed = off_at - lost_at + writer.await_write(off_at).await?;
    writer.await_write(Instant::now() + Duration::from_secs(5)).await?;
    let pause = writer.finish(&mut site.api)?.max(resumed);
    measured(&format!("messages are taken again without {what}"), pause, PAUSE_LIMIT)?;
    session.get("/v1/me")?;
    // The name still has the lost host's address.
    until(|| site.on_any("! meshctl doctor | grep desk_unreachable")).await?;
    all_hear(site.carrier(), 2).await?;
    site.carrier().hang_up_all();
    Ok(())
}

/// Begins with etcd's leader, and then prefers the active host and the synchronous standby.
pub(super) async fn lose_each_host(site: &mut Site) -> Result<()> {
    let mut left = vec![1, 2, 3];
    let mut next = Some(site.status()?.etcd_leader()?);
    while let Some(server) = next {
        left.retain(|other| *other != server);
        lose(site, server).await?;
        let began = Instant::now();
        site.cloud.power_on(server)?;
        let status = site.await_cluster(2 * REJOIN_LIMIT).await?;
        println!("measured: {} has rejoined after {:.1?}", id_of(server), began.elapsed());
        site.await_voters().await?;
        let order =
            [status.server("active")?, status.server("synchronous")?, status.server("standby")?];
        next = order.into_iter().find(|server| left.contains(server));
    }
    Ok(())
}

pub(super) async fn an_isolated_primary_acknowledges_nothing(site: &mut Site) -> Result<()> {
    let primary = site.status()?.server("active")?;
    let mut chat = customer(&site.api, "isolated").at(&[primary]);
    chat.post(MESSAGES, &message("isolated"))?;
    let writer = Writer::start(&site.api, "isolation").await?;
    site.cloud.isolate(primary)?;
    let began = Instant::now();
    while began.elapsed() < ISOLATION {
        let body = message(&format!("isolated-{}", began.elapsed().as_millis())).to_string();
        let outcome = chat.send(&format!("POST {MESSAGES}"), body.as_bytes());
        ensure!(outcome.is_err(), "the isolated primary has acknowledged {body}");
        sleep(Duration::from_millis(500)).await;
    }
    let stale = site.api.at(&[primary]).send("GET /v1/conversations", b"");
    ensure!(stale.is_err(), "the isolated host still serves its outdated copy");
    let pause = writer.await_write(began).await?;
    measured("messages are taken again without the isolated primary", pause, PAUSE_LIMIT)?;

    site.cloud.heal()?;
    let healed_at = Instant::now();
    let status = site.await_cluster(2 * REJOIN_LIMIT).await?;
    measured("the isolated primary rejoins", healed_at.elapsed(), REJOIN_LIMIT)?;
    ensure!(status.server("active")? != primary, "{status:?}");
    writer.finish(&mut site.api).map(drop)
}

/// The outages hit each host in turn, and then all at once.
pub(super) async fn a_poor_network_causes_no_promotion(site: &mut Site) -> Result<()> {
    let before = site.status()?;
    let writer = Writer::start(&site.api, "poor-network").await?;
    let began = tokio::time::Instant::now();
    for (count, servers) in (1..=OUTAGES).zip([&[1][..], &[2], &[3], &[1, 2]].into_iter().cycle()) {
        servers.iter().try_for_each(|server| site.cloud.isolate(*server))?;
        sleep(OUTAGE).await;
        site.cloud.heal()?;
        site.cloud.lose_packets(1)?;
        tokio::time::sleep_until(began + OUTAGE_INTERVAL * count).await;
    }
    site.cloud.heal()?;
    site.check_no_promotion(&before).await?;
    let pause = writer.finish(&mut site.api)?;
    println!("measured: the longest pause on a poor network: {pause:.1?}");
    Ok(())
}
