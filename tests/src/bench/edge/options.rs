//! What it costs to watch trunks with OPTIONS, beside Kamailio's dispatcher. Both ask the same
//! gateways at the same time.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::Result;
use chaos::lab::SIP_PORT;
use proto::control::{HealthOptions, Transport, Trunk, TrunkProfile};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{PEER, POP, TIMEOUT, cpu_time, figure, isolate, pop, start_mesh};
use crate::bench::Table;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::sip::answer_ping;
use crate::peers::config::Values;
use crate::peers::kamailio::Kamailio;

const FIRST_GATEWAY: Ipv4Addr = Ipv4Addr::new(127, 2, 0, 1);

/// One OPTIONS that was answered.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AnsweredPing {
    by: IpAddr,
    gateway: SocketAddr,
}

pub(super) async fn watch_trunks(table: &mut Table, quick: bool) -> Result<()> {
    // Both make 33 OPTIONS a second.
    let (trunks, seconds): (u32, u32) = if quick { (200, 6) } else { (1_000, 30) };
    let scene = start_mesh(&chaos::lab::bin_dir()?, 1).await?;
    let ours = [pop(&scene)?.pid()];
    let idle = measure_share(&ours, Duration::from_secs(5)).await?;

    let (sender, mut receiver) = mpsc::channel(100_000);
    let mut gateways = JoinSet::new();
    let mut list = String::new();
    let mut revision = 0;
    for number in 0..trunks {
        let address = Ipv4Addr::from_bits(FIRST_GATEWAY.to_bits() + number);
        gateways.spawn(answer(UdpSocket::bind((address, SIP_PORT)).await?, sender.clone()));
        list += &format!("1 sip:{address}\n");
        let health = HealthOptions { interval_seconds: seconds, ..HealthOptions::default() };
        let trunk = Trunk {
            trunk_id: format!("gateway-{number}"),
            pop_ids: vec![POP.into()],
            host: address.to_string(),
            transport: Transport::Udp.into(),
            profile: Some(TrunkProfile { health: Some(health), ..TrunkProfile::default() }),
            ..Trunk::default()
        };
        revision = scene.mesh.client().put_trunk(trunk).await?;
    }
    scene.mesh.in_view(revision, TIMEOUT).await?;
    let file = scene.mesh.dir().join("gateways");
    std::fs::write(&file, list)?;
    let values = Values::default().with("list", file.display()).with("seconds", seconds);
    let proxy = Kamailio::start(scene.mesh.dir(), "watcher", PEER, values).await?;
    let theirs = proxy.pids()?;
    isolate(&theirs)?;

    // Kamailio asks all at once, one interval after its start: that must fall inside the window.
    let interval = Duration::from_secs(seconds.into());
    tokio::time::sleep(interval / 3).await;
    while receiver.try_recv().is_ok() {}
    let (ours, theirs) =
        tokio::try_join!(measure_share(&ours, interval), measure_share(&theirs, interval))?;
    let pinged: BTreeSet<AnsweredPing> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
    let count = |by| pinged.iter().filter(|pinged| pinged.by == by).count() as f64;

    let name = format!("OPTIONS to {trunks} trunks every {seconds} s: CPU of the whole POP");
    table.add(figure(&name, Some(theirs), ours, AtMost(1.0), "%"));
    table.add(figure("… of the POP without trunks", None, idle, Informational, "%"));
    let by_us = count(scene.sip(POP)?.ip());
    let nearly_all = AtLeast(0.9 * f64::from(trunks));
    table.add(figure("… trunks asked in that time", Some(count(PEER)), by_us, nearly_all, ""));
    table.note("The peer is Kamailio's dispatcher.");
    Ok(())
}

/// The share of a core that processes take for a while, in %.
async fn measure_share(pids: &[u32], window: Duration) -> Result<f64> {
    let began = Instant::now();
    let before = cpu_time(pids)?;
    tokio::time::sleep(window).await;
    Ok(100.0 * (cpu_time(pids)? - before).div_duration_f64(began.elapsed()))
}

async fn answer(socket: UdpSocket, sender: mpsc::Sender<AnsweredPing>) -> Result<()> {
    loop {
        let by = answer_ping(&socket).await?.ip();
        sender.send(AnsweredPing { by, gateway: socket.local_addr()? }).await?;
    }
}
