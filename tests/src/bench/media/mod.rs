//! The media plane beside rtpengine: the same generator drives both in turns, each figure is the
//! median of three turns. Compare at equal call counts; µs per packet falls with load.

mod bare;
pub(in crate::bench) mod cpu;
mod figures;
mod generator;
mod memory;
mod most;
mod pop;
pub(in crate::bench) mod rtpengine;
mod veth;

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, bail};
use bare::{Forwarder, Kind};
pub(super) use bare::{NAME as BARE, run as bare};
use generator::{Report, Run, Sockets};
use pop::{Calls, RelayMode};
use rtpengine::Rtpengine;

use super::{Figure, Table, Target, percentile};

const WARM: Duration = Duration::from_secs(2);
const WINDOW: Duration = Duration::from_secs(6);
/// Turns of each measurement; with `--quick` only one.
const TURNS: usize = 3;

/// Where peers run. Not 127.0.0.1: the kernel finds that one faster than the addresses of a lab's
/// POPs.
const PEER: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);
/// Who speaks to them.
const PHONES: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 100);

/// Medians of one system's turns.
#[derive(Debug, Default)]
struct Turns {
    cpu_us: Vec<f64>,
    lost: Vec<f64>,
    p50: Vec<f64>,
    p99: Vec<f64>,
    p999: Vec<f64>,
    kib_per_call: Vec<f64>,
    /// Share of the busiest media thread in all packets.
    busiest: Vec<f64>,
    /// CPU of the busiest thread of all processes, for each packet.
    thread_us: Vec<f64>,
}

fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    percentile(&values, 0.5)
}

impl Turns {
    #[allow(clippy::cast_precision_loss, reason = "counts of calls")]
    fn push(&mut self, report: &Report, calls: usize, rss_before: f64) {
        self.cpu_us.push(report.cpu_us_per_packet());
        let threads = report.usage.iter().flat_map(|usage| usage.by_thread);
        let share = threads.clone().max().unwrap_or_default().div_duration_f64(threads.sum());
        self.thread_us.push(share * report.cpu_us_per_packet());
        self.lost.push(report.lost_percent());
        self.p50.push(percentile(&report.latency_us, 0.5));
        self.p99.push(percentile(&report.latency_us, 0.99));
        self.p999.push(percentile(&report.latency_us, 0.999));
        let rss: f64 = report.usage.iter().map(|usage| usage.rss_kib).sum();
        self.kib_per_call.push((rss - rss_before) / calls as f64);
    }
}

/// Runs the generator; again, at most twice, when the machine was too busy for it.
async fn drive(
    mut sockets: Sockets,
    targets: Vec<generator::Target>,
    pids: Vec<u32>,
) -> Result<(Report, Sockets)> {
    let core = Some(cpu::CORE_GENERATOR);
    let mut run = Run { warm: WARM, window: WINDOW, first: 0, pids, core };
    let mut left = 2;
    loop {
        let (report, back) = attempt(sockets, targets.clone(), run.clone()).await?;
        sockets = back;
        print_progress(&report, targets.len());
        match generator::judge(&report, targets.len()) {
            Ok(()) => return Ok((report, sockets)),
            Err(why) if left == 0 => return Err(why),
            Err(_) => left -= 1,
        }
        run.first += 1_000;
    }
}

/// The generator has a thread and a core of its own, beside the runtime.
async fn attempt(
    sockets: Sockets,
    targets: Vec<generator::Target>,
    run: Run,
) -> Result<(Report, Sockets)> {
    let thread = std::thread::spawn(move || {
        generator::run(&sockets, &targets, &run).map(|report| (report, sockets))
    });
    let joined = tokio::task::spawn_blocking(move || thread.join()).await?;
    joined.map_err(|_| anyhow::anyhow!("the generator's thread panicked"))?
}

#[allow(clippy::print_stderr, reason = "progress of a long measurement")]
fn print_progress(report: &Report, calls: usize) {
    let at = |share| percentile(&report.latency_us, share);
    eprintln!(
        "  {calls} calls: {:.2} µs a packet, lost {:.3} %, latency p50 {:.0} p99 {:.0} p99.9 {:.0} µs, \
         {} twice, generator late p99 {:.0} µs, {:.2} cores idle",
        report.cpu_us_per_packet(),
        report.lost_percent(),
        at(0.5),
        at(0.99),
        at(0.999),
        report.duplicates,
        percentile(&report.late_us, 0.99),
        report.idle_cores,
    );
}

async fn rtpengine_turn(calls: usize, srtp: bool, turns: &mut Turns) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut engine = Rtpengine::start(dir.path()).await?;
    let sockets = Sockets::bind(PHONES.into(), PHONES.into())?;
    let before = cpu::of(engine.pid())?.rss_kib;
    let targets = (0..calls).map(|n| engine.call(&sockets, n, srtp)).collect::<Result<Vec<_>>>()?;
    let (report, _) = drive(sockets, targets, vec![engine.pid()]).await?;
    turns.push(&report, calls, before);
    Ok(())
}

async fn bare_turn(kind: Kind, calls: usize, turns: &mut Turns) -> Result<()> {
    let sockets = Sockets::bind(PHONES.into(), PHONES.into())?;
    let (forwarder, targets) = Forwarder::start(kind, &sockets, calls)?;
    let before = cpu::of(forwarder.pid())?.rss_kib;
    let (report, _) = drive(sockets, targets, vec![forwarder.pid()]).await?;
    turns.push(&report, calls, before);
    Ok(())
}

async fn pop_turn(calls: usize, way: RelayMode, turns: &mut Turns) -> Result<()> {
    let mut up = Calls::start(calls, way).await?;
    let spare = Sockets::bind(PHONES.into(), PHONES.into())?;
    let sockets = std::mem::replace(&mut up.sockets, spare);
    let targets = up.targets.clone();
    let (report, sockets) = drive(sockets, targets, up.pids.clone()).await?;
    up.sockets = sockets;
    turns.busiest.push(up.busiest_thread().await?);
    turns.push(&report, calls, up.rss_before);
    up.end().await
}

fn add(
    table: &mut Table,
    name: String,
    peer: Option<f64>,
    ours: f64,
    target: impl Into<Target>,
    unit: &'static str,
) {
    table.add(Figure { name, peer, ours, target: target.into(), unit });
}

/// Groups of figures, in the order they run.
const GROUPS: [&str; 18] = [
    "veth-relay-500",
    "veth-two-pops-300",
    "veth-six-peers-300",
    "relay-500",
    "relay-900",
    "shared-500",
    "shared-900",
    "srtp-800",
    "threads",
    "threads-across",
    "memory",
    "memory-across",
    "most",
    "two-pops-100",
    "two-pops-300",
    "two-pops-1000",
    "six-peers-300",
    "churn",
];

/// Groups that take any number of calls: a slow machine relays fewer than are asked for here.
const COUNTED: [&str; 8] = [
    "relay",
    "shared",
    "srtp",
    "two-pops",
    "six-peers",
    "veth-relay",
    "veth-two-pops",
    "veth-six-peers",
];

/// The kind of a group and its calls, where it has a number of them.
fn parts(group: &str) -> (&str, usize) {
    let counted = group.rsplit_once('-').filter(|(kind, _)| COUNTED.contains(kind));
    let counted = counted.and_then(|(kind, calls)| Some((kind, calls.parse().ok()?)));
    counted.filter(|(_, calls)| (1..=2_000).contains(calls)).unwrap_or((group, 0))
}

async fn measure(group: &str, table: &mut Table, turns: usize) -> Result<()> {
    match parts(group) {
        ("veth-relay", calls) => veth::compare(table, turns, calls, 0).await,
        ("veth-two-pops", calls) => veth::compare(table, turns, calls, 1).await,
        ("veth-six-peers", calls) => veth::compare(table, turns, calls, 6).await,
        ("relay", calls) => figures::relay(table, turns, calls, RelayMode::OnePop).await,
        ("shared", calls) => figures::relay(table, turns, calls, RelayMode::SharedPort).await,
        ("srtp", calls) => figures::srtp(table, turns, calls).await,
        ("threads", _) => figures::threads(table, turns, 800).await,
        ("threads-across", _) => figures::threads_across(table, turns, 600).await,
        ("memory", _) => memory::memory(table, RelayMode::OnePop).await,
        ("memory-across", _) => memory::memory(table, RelayMode::Peers(1)).await,
        ("most", _) => most::most(table).await,
        ("two-pops", calls) => figures::overlay(table, turns, calls, 1).await,
        ("six-peers", calls) => figures::overlay(table, turns, calls, 6).await,
        _ => memory::churn(table).await,
    }
}

/// All groups, or those named.
pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    let (quick, groups): (Vec<&String>, Vec<_>) =
        arguments.iter().partition(|argument| *argument == "--quick");
    let turns = if quick.is_empty() { TURNS } else { 1 };
    let is_known = |group: &str| GROUPS.contains(&group) || parts(group).1 > 0;
    if let Some(unknown) = groups.iter().find(|group| !is_known(group)) {
        let counted = COUNTED.map(|kind| format!("{kind}-N")).join(", ");
        bail!("no figures '{unknown}'; there are: {}, and {counted}", GROUPS.join(", "));
    }
    let named: Vec<&str> = groups.iter().map(|group| group.as_str()).collect();
    let mut table = Table::new("media");
    for group in if named.is_empty() { GROUPS.to_vec() } else { named } {
        let measured = measure(group, &mut table, turns).await;
        table.end_group(group, measured)?;
    }
    Ok(table)
}
