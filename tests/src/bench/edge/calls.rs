//! Whole calls from sipp to sipp: INVITE, 180, 200, ACK, and BYE half a second later. No RTP is sent.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chaos::lab::{Node, SIP_PORT, bin_dir};
use chaos::wait::eventually;
use proto::control::{Transport, Trunk};

use super::{PEER, POP, TIMEOUT, cpu_time, figure, isolate, pop, start_mesh};
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::bench::earlier::{RATIO_MAX, Turns};
use crate::bench::{Table, percentile};
use crate::peers::asterisk;
use crate::peers::config::Values;
use crate::peers::kamailio::Kamailio;
use crate::peers::sipp::Sipp;
use crate::scene::{FRA, Scene};

const CARRIER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 1, 0, 100));
const CALLEE: SocketAddr = SocketAddr::new(CARRIER, 5070);
const HOLD: Duration = Duration::from_millis(500);
/// Transactions outlive their call by 32 s (RFC 3261 §17).
const LINGER: Duration = Duration::from_secs(33);
/// sipp measures in whole milliseconds.
const ANSWER_NOISE_US: f64 = 500.0;

/// What sipp offers. It slows down when calls lag by 0.3 s, so that the rate of a slower system shows.
#[derive(Clone, Copy)]
struct Load {
    calls: u32,
    rate: u32,
}

/// What came of it.
struct LoadResult {
    rate: f64,
    failed: f64,
    cpu_us_per_call: f64,
    mean_ms: f64,
    p99_ms: f64,
}

/// CPU time for a call, at a rate that Asterisk carries on one core.
pub(super) async fn compare_cost(table: &mut Table, quick: bool) -> Result<()> {
    let load = Load { calls: if quick { 100 } else { 600 }, rate: 50 };
    let ours = through_pop(&start_pop(&bin_dir()?).await?, load).await?;
    let peers = [
        // Guard: 0.55× (3.2 and 5.8 ms).
        ("Asterisk", through_asterisk(load).await?, Some(0.7)),
        ("Kamailio, no media", through_kamailio(load).await?, None),
    ];
    ensure!(ours.failed == 0.0, "{} calls failed", ours.failed);
    for (name, peer, share) in peers {
        ensure!(peer.failed == 0.0, "{name}: {} calls failed", peer.failed);
        let target = share.map_or(Informational, |share| AtMost(share * peer.cpu_us_per_call));
        let name = format!("CPU for a call at {} a second (peer: {name})", load.rate);
        table.add(figure(&name, Some(peer.cpu_us_per_call), ours.cpu_us_per_call, target, "µs"));
    }
    Ok(())
}

pub(super) async fn compare_with_earlier(table: &mut Table) -> Result<()> {
    let weigh = async |programs: &Path| {
        let carried =
            through_pop(&start_pop(programs).await?, Load { calls: 900, rate: 300 }).await?;
        ensure!(carried.failed == 0.0, "{} calls failed", carried.failed);
        Ok(carried)
    };
    let turns = Turns::take(weigh).await?;
    let name = "CPU for a call at 300 a second";
    turns.report(table, name, |it| it.cpu_us_per_call, |before| before * RATIO_MAX);
    let name = "… INVITE to 200, mean";
    turns.report(table, name, |it| it.mean_ms * 1e3, |before| before + ANSWER_NOISE_US);
    Ok(())
}

/// The rate that lasts, and what its calls leave behind.
pub(super) async fn sustain_load(table: &mut Table, quick: bool) -> Result<()> {
    let load = Load { calls: if quick { 5_000 } else { 100_000 }, rate: 1_100 };
    let peer = through_kamailio(Load { calls: load.calls.min(15_000), ..load }).await?;
    let scene = start_pop(&bin_dir()?).await?;
    let memory = || anyhow::Ok(pop(&scene)?.rss_bytes()? as f64 / f64::from(1 << 20));
    let idle = memory()?;
    let halfway = async {
        tokio::time::sleep(Duration::from_secs((load.calls / load.rate / 2).into())).await;
        memory()
    };
    let (ours, plateau) = tokio::try_join!(through_pop(&scene, load), halfway)?;
    let at_end = memory()?;
    let name = format!("{} calls, {} a second offered: carried", load.calls, load.rate);
    table.add(figure(&name, Some(peer.rate), ours.rate, AtLeast(1_000.0), "/s"));
    table.add(figure("… failed", Some(peer.failed), ours.failed, AtMost(0.0), "calls"));
    table.add(figure("… INVITE to 200, p99", Some(peer.p99_ms), ours.p99_ms, Informational, "ms"));
    let cpu = Some(peer.cpu_us_per_call);
    table.add(figure("… CPU for a call", cpu, ours.cpu_us_per_call, Informational, "µs"));
    let [peers, own] = [&peer, &ours].map(|it| 1e6 / it.cpu_us_per_call);
    // Guard: 0.49× (0.81 and 0.40 ms per call).
    let least = AtLeast(0.39 * peers);
    table.add(figure("… set-ups a second of a full core", Some(peers), own, least, "/s"));
    let sent = "pop_call_events_total{event=\"capsule_sent\"}";
    let checkpoints = scene.metric(&Node::pop(POP), sent).await? / f64::from(load.calls);
    let name = "… checkpoints sent for a call (two halves, two standbys)";
    table.add(figure(name, None, checkpoints, AtLeast(3.9), ""));
    table
        .note("The peer is Kamailio as a stateful proxy, without media, for 15,000 calls at most.");
    if quick {
        table.note("Memory is not judged: it takes 32 s to reach its plateau.");
        return Ok(());
    }
    tokio::time::sleep(LINGER).await;
    let flat = AtMost(1.05 * plateau);
    table.add(figure("memory before the first call", None, idle, Informational, "MiB"));
    table.add(figure("… halfway: the plateau", None, plateau, Informational, "MiB"));
    table.add(figure("… after the last call", None, at_end, flat, "MiB"));
    table.add(figure("… when all transactions have ended", None, memory()?, flat, "MiB"));
    let mut left = 0.0;
    for site in scene.mesh.sites() {
        for gauge in ["pop_calls_active", "pop_media_legs", "pop_guarded_halves"] {
            left += scene.metric(&Node::pop(&site.id), gauge).await?;
        }
    }
    table.add(figure("calls, legs and checkpoints left over", None, left, AtMost(0.0), ""));
    Ok(())
}

async fn start_pop(programs: &Path) -> Result<Scene> {
    let scene = start_mesh(programs, 3).await?;
    let trunk = Trunk {
        trunk_id: format!("carrier-{POP}"),
        pop_ids: vec![POP.into()],
        host: CARRIER.to_string(),
        port: CALLEE.port().into(),
        transport: Transport::Udp.into(),
        sources: vec![CARRIER.to_string()],
        ..Trunk::default()
    };
    scene.mesh.client().put_trunk(trunk).await?;
    scene.mesh.in_view(scene.route("49", &[POP]).await?, TIMEOUT).await?;
    Ok(scene)
}

async fn through_pop(scene: &Scene, load: Load) -> Result<LoadResult> {
    place_calls(scene.sip(POP)?.ip(), &[pop(scene)?.pid()], load).await
}

async fn through_asterisk(load: Load) -> Result<LoadResult> {
    let dir = tempfile::tempdir()?;
    let relay = asterisk::start_relay(dir.path(), PEER, CALLEE).await?;
    place_calls(PEER, &[relay.pid()], load).await
}

async fn through_kamailio(load: Load) -> Result<LoadResult> {
    let dir = tempfile::tempdir()?;
    let values = Values::default().with("next", CALLEE);
    let proxy = Kamailio::start(dir.path(), "relay", PEER, values).await?;
    place_calls(PEER, &proxy.pids()?, load).await
}

async fn place_calls(through: IpAddr, pids: &[u32], load: Load) -> Result<LoadResult> {
    isolate(pids)?;
    let dir = tempfile::tempdir()?;
    let more = format!("-buff_size 4194304 -recv_timeout 10000 -l {}", load.rate * 8 / 10);
    let more: Vec<String> = more.split(' ').map(str::to_owned).collect();
    let callee = Sipp { more: more.clone(), ..Sipp::callee("uas", CALLEE, load.calls) };
    let _callee = callee.start(dir.path())?;
    let bound = format!(":{:04X} ", CALLEE.port());
    let listens = async || Ok(std::fs::read_to_string("/proc/net/udp")?.find(&bound));
    eventually("sipp listens", TIMEOUT, listens).await?;

    let local = (CARRIER, 5080).into();
    let remote = (through, SIP_PORT).into();
    let caller = Sipp::caller("uac", local, remote, FRA, load.calls);
    let caller = Sipp { rate: load.rate, hold: HOLD, more, ..caller };
    let timeout = Duration::from_secs((load.calls / load.rate).into()) * 2 + TIMEOUT;
    let began = Instant::now();
    let before = cpu_time(pids)?;
    let outcome = caller.start(dir.path())?.finish(timeout).await?;
    let successful = outcome.successful as f64;
    Ok(LoadResult {
        rate: successful / began.elapsed().saturating_sub(HOLD).as_secs_f64(),
        failed: f64::from(load.calls) - successful,
        cpu_us_per_call: (cpu_time(pids)? - before).as_secs_f64() * 1e6 / successful,
        mean_ms: outcome.response_ms.iter().sum::<f64>() / outcome.response_ms.len() as f64,
        p99_ms: percentile(&outcome.response_ms, 0.99),
    })
}
