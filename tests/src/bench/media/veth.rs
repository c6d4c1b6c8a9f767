//! All CPU time for each packet, with the generator behind a veth pair.
//!
//! The kernel relay runs in soft interrupts, which the POP is not charged. So this adds their time and the
//! generator's to that of the relay, and subtracts what the generator needs to send the same packets to itself.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::Result;

use super::generator::{Report, Sockets, Target as Addresses};
use super::pop::{Calls, RelayMode};
use super::rtpengine::Rtpengine;
use super::{Table, Target, add, drive, median, percentile};
use crate::bench::rotate;
use crate::host::{Host, shell};

const DEVICE: &str = "generator";
const GENERATOR: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 18, 0, 2));
/// The POPs of the lab's three regions, and five more peers.
const ADDRESSES: u8 = 8;

#[derive(Clone, Copy, PartialEq)]
enum System {
    GeneratorAlone,
    Rtpengine,
    Pops,
    TwoRtpengines,
}

fn address(number: u8) -> IpAddr {
    Ipv4Addr::new(198, 18, 0, 10 + number).into()
}

async fn run_once(system: System, host: &Host, calls: usize, peers: usize) -> Result<Report> {
    let sockets = host.in_network(|| Sockets::bind(GENERATOR, GENERATOR))?;
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let start = async |number: u8, dir: &tempfile::TempDir| {
        Rtpengine::start_at(dir.path(), address(number)).await
    };
    let (report, _) = match system {
        System::GeneratorAlone => {
            let sockets = sockets.with_callees_of(Sockets::bind(address(0), address(0))?);
            let direct = |call| {
                sockets.addresses(call).map(|(callee, caller)| Addresses {
                    caller,
                    callee,
                    srtp: None,
                })
            };
            let targets = (0..calls).map(direct).collect::<Result<_>>()?;
            drive(sockets, targets, Vec::new()).await?
        }
        System::Rtpengine => {
            let mut engine = start(0, &dirs[0]).await?;
            let targets =
                (0..calls).map(|call| engine.call(&sockets, call, false)).collect::<Result<_>>()?;
            drive(sockets, targets, vec![engine.pid()]).await?
        }
        System::TwoRtpengines => {
            let (mut near, mut far) = (start(0, &dirs[0]).await?, start(1, &dirs[1]).await?);
            let targets = (0..calls).map(|call| near.call_through(&mut far, &sockets, call));
            let targets = targets.collect::<Result<_>>()?;
            drive(sockets, targets, vec![near.pid(), far.pid()]).await?
        }
        System::Pops => {
            let way = if peers == 0 { RelayMode::OnePop } else { RelayMode::Peers(peers) };
            let mut up = Calls::ready_at(calls, way, (0..ADDRESSES).map(address).collect()).await?;
            let spare = std::mem::replace(&mut up.sockets, sockets);
            up.grow(calls).await?;
            let sockets = std::mem::replace(&mut up.sockets, spare);
            drive(sockets, up.targets.clone(), up.pids.clone()).await?
        }
    };
    Ok(report)
}

/// Calls from one POP to `peers` others, or within it, beside one unencrypted hop through rtpengine.
pub(super) async fn compare(
    table: &mut Table,
    turns: usize,
    calls: usize,
    peers: usize,
) -> Result<()> {
    let host = Host::linked(DEVICE, 0)?;
    for number in 0..ADDRESSES {
        shell(&format!("ip address add {}/24 dev {DEVICE}", address(number)))?;
    }
    let systems = [System::GeneratorAlone, System::Rtpengine, System::Pops, System::TwoRtpengines];
    let systems = Vec::from_iter(systems.into_iter().take(if peers == 1 { 4 } else { 3 }));
    let mut reports = Vec::new();
    for system in rotate(turns, systems.len()).filter_map(|index| systems.get(index).copied()) {
        reports.push((system, run_once(system, &host, calls, peers).await?));
    }
    shell(&format!("ip link delete {DEVICE}"))?;

    let of = |system: System, figure: &dyn Fn(&Report) -> f64| {
        let reports = reports.iter().filter(|(of, _)| *of == system);
        median(&Vec::from_iter(reports.map(|(_, report)| figure(report))))
    };
    let other_us = |report: &Report| report.other_cpu.as_secs_f64() * 1e6 / report.received as f64;
    let alone = of(System::GeneratorAlone, &other_us);
    let cpu = |report: &Report| report.cpu_us_per_packet() + other_us(report) - alone;
    let (what, share) = match peers {
        0 => ("one POP", 0.25),
        1 => ("two POPs", 0.75),
        _ => ("six peer POPs", 1.1),
    };
    let what = format!("veth, {what}, {calls} calls");
    let (theirs, ours) = (of(System::Rtpengine, &cpu), of(System::Pops, &cpu));
    add(
        table,
        format!("{what}: all CPU a packet (peer: rtpengine)"),
        Some(theirs),
        ours,
        share * theirs,
        "µs",
    );
    if peers == 1 {
        let name = format!("{what}: the same (peer: two rtpengines with SRTP between them)");
        add(table, name, Some(of(System::TwoRtpengines, &cpu)), ours, Target::Informational, "µs");
    }
    add(table, format!("{what}: lost"), None, of(System::Pops, &Report::lost_percent), 0.1, "%");
    for (name, share) in [("p50", 0.5), ("p99", 0.99)] {
        let [theirs, ours] = [System::Rtpengine, System::Pops]
            .map(|it| of(it, &|report| percentile(&report.latency_us, share)));
        let target = if peers == 0 { Target::AtMost(theirs) } else { Target::Informational };
        add(table, format!("{what}: latency {name}"), Some(theirs), ours, target, "µs");
    }
    table.note("rtpengine runs in user space. Its kernel module is not measured.");
    Ok(())
}
