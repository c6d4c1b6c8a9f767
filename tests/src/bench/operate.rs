//! What it costs that an operator can look: CPU for history, traces and scrapes, and the time of a large scrape.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, admin, bin_dir};
use chaos::wait::eventually;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nix::time::ClockId;
use pop_core::history::{Direction, End, History, LegHistory, TraceOrder};
use pop_core::view::View;
use pop_sip::sip::Flow;
use proto::control::{HealthOptions, Transport, Trunk, TrunkProfile};
use proto::id::{CallId, TrunkId};

use super::Target::{AtLeast, AtMost, Informational};
use super::{Table, percentile};
use crate::peers::sipp::Sipp;
use crate::scene::{FRA, Scene};

const POP: &str = "fra1";
const TIMEOUT: Duration = Duration::from_secs(120);
/// Short calls cost most: each is taken to last so many seconds.
const CALL_SECONDS: f64 = 20.0;
const SCRAPE_SECONDS: f64 = 5.0;
const SCRAPES: u32 = 21;

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    ensure!(arguments.iter().all(|argument| argument == "--quick"), "there is only --quick");
    let part = if arguments.is_empty() { 1 } else { 10 };
    let mut table = Table::new("operate");
    let measured = weigh_telemetry(&mut table, 1_000 / part).await;
    table.end_group("telemetry", measured)?;
    let measured = time_scrape(&mut table, 50_000 / part).await;
    table.end_group("scrape", measured)?;
    Ok(table)
}

async fn start() -> Result<Scene> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(1);
    plan.max_calls = 2_000;
    Ok(Scene { mesh: Mesh::start(&plan).await?, revision: 0 })
}

fn make_trunk(trunk_id: String, host: String) -> Trunk {
    Trunk {
        trunk_id,
        pop_ids: vec![POP.into()],
        host,
        transport: Transport::Udp.into(),
        ..Trunk::default()
    }
}

async fn scrape(scene: &Scene) -> Result<String> {
    admin::get(scene.mesh.admin(&Node::pop(POP))?, "/metrics").await
}

async fn weigh_telemetry(table: &mut Table, calls: u32) -> Result<()> {
    let plain = weigh_history(calls * 100, false)?;
    let traced = weigh_history(calls * 100, true)?;
    let scene = start().await?;
    let node = Node::pop(POP);
    let carrier = scene.carrier(POP)?;
    let dir = scene.mesh.dir();
    let trunk = make_trunk(format!("carrier-{POP}"), carrier.to_string());
    scene.mesh.client().put_trunk(Trunk { sources: vec![carrier.to_string()], ..trunk }).await?;
    scene.mesh.in_view(scene.route("49", &[POP]).await?, TIMEOUT).await?;
    let _callee = Sipp::callee("uas", (carrier, SIP_PORT).into(), calls).start(dir)?;
    let caller = Sipp::caller("uac", (carrier, 6060).into(), scene.sip(POP)?, FRA, calls);
    let _caller = Sipp { rate: calls / 5, hold: TIMEOUT, ..caller }.start(dir)?;
    let are_up =
        async || anyhow::Ok(scene.metric(&node, "pop_calls_active").await? >= f64::from(calls));
    eventually("all calls are up", TIMEOUT, async || are_up().await.map(|up| up.then_some(())))
        .await?;
    let process = scene.mesh.process(&node).context("the POP does not run")?;
    let before = process.cpu_time()?;
    for _ in 0..SCRAPES {
        scrape(&scene).await?;
    }
    let each = ((process.cpu_time()? - before) / SCRAPES).as_secs_f64();
    ensure!(are_up().await?, "calls ended while the POP was scraped");
    let share = 100.0 * (traced * f64::from(calls) / CALL_SECONDS + each / SCRAPE_SECONDS);
    let name = format!(
        "CPU at {calls} calls of {CALL_SECONDS} s, traced, a scrape each {SCRAPE_SECONDS} s"
    );
    table.record(&name, share, AtMost(3.0), "%");
    table.record("… history of a call (generated steps)", plain * 1e6, Informational, "µs");
    table.record("… the same with whole messages traced", traced * 1e6, Informational, "µs");
    table.record("… one scrape of the POP with those calls", each * 1e3, Informational, "ms");
    Ok(())
}

/// The seven messages of a leg.
fn generate_messages(sip_call_id: &str) -> [String; 7] {
    let sdp = "Content-Type: application/sdp\r\n\r\nv=0\r\no=- 1 1 IN IP4 192.0.2.1\r\ns=-\r\n\
               c=IN IP4 192.0.2.1\r\nt=0 0\r\nm=audio 20000 RTP/AVP 0 8 101\r\n\
               a=rtpmap:101 telephone-event/8000\r\na=ptime:20\r\na=sendrecv";
    let message = |status: u16, method: &str, body: &str| {
        let first = match status {
            0 => format!("{method} sip:{FRA}@192.0.2.2 SIP/2.0"),
            _ => format!("SIP/2.0 {status} Fine"),
        };
        format!(
            "{first}\r\nVia: SIP/2.0/UDP 192.0.2.1:5060;rport;branch=z9hG4bK{sip_call_id}\r\n\
             Max-Forwards: 70\r\nFrom: <sip:{FRA}@192.0.2.1>;tag=0123456789abcdef\r\n\
             To: <sip:{FRA}@192.0.2.2>;tag=fedcba9876543210\r\nCall-ID: {sip_call_id}\r\n\
             CSeq: 1 {method}\r\nContact: <sip:192.0.2.1:5060>\r\nSupported: timer\r\n{body}\r\n"
        )
    };
    [
        message(0, "INVITE", sdp),
        message(100, "INVITE", ""),
        message(180, "INVITE", ""),
        message(200, "INVITE", sdp),
        message(0, "ACK", ""),
        message(0, "BYE", ""),
        message(200, "BYE", ""),
    ]
}

/// CPU seconds for the history of a call with both legs at one POP.
fn weigh_history(legs: u32, is_traced: bool) -> Result<f64> {
    let mut history = History::default();
    let view = View::default();
    let at = proto::time::Instant::ZERO;
    let flow = Flow::udp("192.0.2.2:5060".parse()?, "192.0.2.1:5060".parse()?);
    let trunk = TrunkId::new("t")?;
    let order = TraceOrder { id: String::new(), trunk: None, is_whole: true };
    let cpu = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from);
    let mut spent = Duration::ZERO;
    let mut cursor = 0;
    for key in 0..u64::from(legs) {
        let sip_call_id = format!("{key:032}");
        let messages = generate_messages(&sip_call_id);
        let before = cpu()?;
        if is_traced {
            cursor = history.read_trace(&order, cursor, at).context("no trace")?.cursor;
        }
        let mut leg = LegHistory::new(Direction::In, &sip_call_id, at);
        leg.call_id = Some(CallId([0; 16]));
        leg.trunk = Some(trunk.clone());
        leg.from = FRA.into();
        leg.to = FRA.into();
        history.begin(key, leg);
        for message in &messages {
            history.note(&flow, message.as_bytes(), message.starts_with("SIP"), &view);
        }
        history.end(key, End { at, cause: "caller_hung_up", status: 200 });
        spent += cpu()? - before;
    }
    ensure!(history.legs().all(|leg| leg.steps.len() == 7 && leg.answered.is_some()));
    Ok(2.0 * spent.as_secs_f64() / f64::from(legs))
}

/// A trunk that is watched has two series. The POP learns them all at its start.
async fn time_scrape(table: &mut Table, series: u32) -> Result<()> {
    let mut scene = start().await?;
    let node = Node::pop(POP);
    scene.mesh.kill(&node)?;
    let host = scene.carrier(POP)?.to_string();
    let puts = stream::iter(0..series / 2).map(|number| {
        let health = Some(HealthOptions { interval_seconds: 3_600, ..HealthOptions::default() });
        let profile = Some(TrunkProfile { health, ..TrunkProfile::default() });
        scene
            .mesh
            .client()
            .put_trunk(Trunk { profile, ..make_trunk(format!("t{number}"), host.clone()) })
    });
    let revisions: Vec<u64> = puts.buffer_unordered(64).try_collect().await?;
    let _ = std::fs::remove_file(scene.mesh.dir().join("data").join(POP).join("view"));
    scene.mesh.restart(&node)?;
    scene.mesh.in_view(revisions.into_iter().max().unwrap_or(0), TIMEOUT).await?;
    let mut times = Vec::new();
    let mut text = String::new();
    for _ in 0..SCRAPES {
        let began = Instant::now();
        text = scrape(&scene).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    let served = text.lines().filter(|line| line.starts_with("pop_")).count();
    table.record("series of a POP with many trunks", served as f64, AtLeast(series.into()), "");
    table.record("… time of a scrape, p90", percentile(&times, 0.9), AtMost(200.0), "ms");
    Ok(())
}
