//! Trunks and phone accounts that are added to a running POP.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::Result;
use chaos::lab::{Node, SIP_PORT};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::control::{HealthOptions, PhoneKind, Transport, Trunk, TrunkProfile};
use proto::profile::phone::account;
use tokio::net::UdpSocket;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::{JoinSet, spawn_blocking};

use super::meter::{self, Cost, Meter};
use super::{POP, TIMEOUT, compare, pid, start};
use crate::bench::Target::{AtMost, Informational};
use crate::bench::sip::answer_ping;
use crate::bench::traffic::{HOLD, IN_TIME, Outcome, Traffic};
use crate::bench::{Table, percentile};

const FIRST_GATEWAY: Ipv4Addr = Ipv4Addr::new(127, 2, 0, 1);
const FIRST_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 3, 0, 1);
/// Each gateway takes a socket, so further trunks share them.
const GATEWAYS_MAX: u32 = 3_000;
const PING_SECONDS: u32 = 60;
const WRITERS: usize = 64;
const CALL_GAP: Duration = Duration::from_millis(10);

pub(super) async fn add_trunks(table: &mut Table, n: u32) -> Result<()> {
    let _gateways = start_gateways(10 * n).await?;
    compare(table, "trunks added", n, async |count| add_each(count, trunk).await).await
}

pub(super) async fn add_accounts(table: &mut Table, n: u32) -> Result<()> {
    let phone = |number| {
        account(
            &format!("phone-{number}"),
            PhoneKind::Desk,
            "a-long-enough-password",
            vec![POP.into()],
        )
    };
    compare(table, "accounts added", n, async |count| add_each(count, phone).await).await
}

async fn add_each(count: u32, make: impl Fn(u32) -> Trunk) -> Result<Cost> {
    let scene = start(1, 1).await?;
    let pop = [pid(&scene, &Node::pop(POP))?];
    let meter = Meter::start(&pop, meter::idle_share(&pop).await?)?;
    let mut revision = 0;
    for number in 0..count {
        revision = scene.mesh.client().put_trunk(make(number)).await?;
    }
    scene.mesh.in_view(revision, TIMEOUT).await?;
    meter::settle(&pop).await?;
    meter.read()
}

/// Times calls while trunks are added as fast as the control plane takes them.
pub(super) async fn call_during_changes(table: &mut Table, changes: u32) -> Result<()> {
    eprintln!("growth: calls during {changes} trunk changes");
    let _gateways = start_gateways(changes).await?;
    let scene = start(1, 1).await?;
    let traffic = Traffic::new("changes", scene.carrier(POP)?, scene.sip(POP)?, HOLD)?;
    let (running, stopped) = oneshot::channel();
    let calling = spawn_blocking(move || call_until(traffic, stopped));
    let began = Instant::now();
    let puts = stream::iter(0..changes).map(|number| scene.mesh.client().put_trunk(trunk(number)));
    let revisions: Vec<u64> = puts.buffer_unordered(WRITERS).try_collect().await?;
    scene.mesh.in_view(revisions.into_iter().max().unwrap_or(0), TIMEOUT).await?;
    let took = began.elapsed();
    drop(running);

    let Outcome { calls, mut setups_ms, .. } = calling.await??;
    let failed = calls.attempted as usize - setups_ms.len();
    setups_ms.resize(calls.attempted as usize, f64::INFINITY);
    setups_ms.sort_by(f64::total_cmp);
    let name = format!("call set-up during {changes} trunk changes, p99");
    table.record(&name, percentile(&setups_ms, 0.99), AtMost(100.0), "ms");
    table.record("… p50", percentile(&setups_ms, 0.5), Informational, "ms");
    let name = format!("… failed, of {}", calls.attempted);
    table.record(&name, failed as f64, AtMost(0.0), "calls");
    table.record("… until the POP had all changes", took.as_secs_f64(), Informational, "s");
    Ok(())
}

/// Calls at a fixed rate until the sender is dropped, and waits for the last responses.
fn call_until(mut traffic: Traffic, mut stopped: oneshot::Receiver<()>) -> Result<Outcome> {
    let began = Instant::now();
    while stopped.try_recv() == Err(TryRecvError::Empty) {
        if began.elapsed() >= CALL_GAP * traffic.outcome.calls.attempted {
            traffic.call()?;
        }
        traffic.poll(true)?;
    }
    let deadline = Instant::now() + IN_TIME;
    while traffic.pending > 0 && Instant::now() < deadline {
        traffic.poll(true)?;
    }
    Ok(traffic.outcome)
}

fn trunk(number: u32) -> Trunk {
    let health = HealthOptions { interval_seconds: PING_SECONDS, ..HealthOptions::default() };
    Trunk {
        trunk_id: format!("gateway-{number}"),
        pop_ids: vec![POP.into()],
        host: gateway(number).to_string(),
        sources: vec![Ipv4Addr::from_bits(FIRST_SOURCE.to_bits() + number).to_string()],
        transport: Transport::Udp.into(),
        profile: Some(TrunkProfile { health: Some(health), ..TrunkProfile::default() }),
        ..Trunk::default()
    }
}

fn gateway(trunk: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(FIRST_GATEWAY.to_bits() + trunk % GATEWAYS_MAX)
}

/// The gateways of so many trunks answer pings until the set is dropped.
async fn start_gateways(trunks: u32) -> Result<JoinSet<()>> {
    let mut gateways = JoinSet::new();
    for number in 0..trunks.min(GATEWAYS_MAX) {
        let socket = UdpSocket::bind((gateway(number), SIP_PORT)).await?;
        gateways.spawn(async move { while answer_ping(&socket).await.is_ok() {} });
    }
    Ok(gateways)
}
