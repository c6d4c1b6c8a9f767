//! Local calls without RTP at a POP with one standby: held, taken over and drained.
//!
//! Both sizes are measured for the same time, because a call costs CPU for as long as it lasts.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chaos::lab::Node;

use super::meter::{self, Meter};
use super::{POP, TIMEOUT, compare, pid, start};
use crate::bench::Table;
use crate::bench::Target::AtMost;
use crate::bench::traffic::Traffic;
use crate::scene::Scene;

const STANDBY: &str = "iad1";
const CALL_GAP: Duration = Duration::from_micros(2_500);
/// A POP refuses the calls of a trunk that owes it 32 ACKs.
const PENDING_MAX: usize = 16;
/// The measurement outlasts the last call's set-up by this time.
const HELD: Duration = Duration::from_secs(5);
/// Longer than any measurement.
const CALL_LENGTH: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy)]
pub(super) enum Event {
    Kill,
    Drain,
}

pub(super) async fn hold(table: &mut Table, n: u32) -> Result<()> {
    compare(table, "calls set up and held", n, async |count| {
        let scene = start(1, 2).await?;
        let node = Node::pop(POP);
        let pop = [pid(&scene, &node)?];
        let meter = Meter::start(&pop, meter::idle_share(&pop).await?)?;
        let end = Instant::now() + window(n);
        let mut traffic = place(&scene, count).await?;
        serve_until(&mut traffic, end).await?;
        let cost = meter.read()?;
        let held = scene.metric(&node, "pop_calls_active").await?;
        ensure!(held == f64::from(count), "the POP holds {held} of {count} calls");
        Ok(cost)
    })
    .await
}

/// Moves all calls to the standby. A takeover costs only the standby, and a drain both POPs.
pub(super) async fn evacuate(table: &mut Table, n: u32, event: Event) -> Result<()> {
    let node = Node::pop(POP);
    let standby = Node::pop(STANDBY);
    let (what, measured) = match event {
        Event::Kill => ("calls taken over after kill -9", vec![&standby]),
        Event::Drain => ("calls drained", vec![&node, &standby]),
    };
    let mut missing = 0.0;
    compare(table, what, n, async |count| {
        let mut scene = start(1, 2).await?;
        let pids = measured.iter().map(|node| pid(&scene, node)).collect::<Result<Vec<_>>>()?;
        let idle_share = meter::idle_share(&pids).await?;
        let mut traffic = place(&scene, count).await?;
        let legs = f64::from(2 * count);
        serve_until(&mut traffic, Instant::now() + HELD).await?;
        let guarded = scene.metric(&standby, "pop_guarded_halves").await?;
        ensure!(guarded == legs, "the standby guards {guarded} of {legs} legs");

        let meter = Meter::start(&pids, idle_share)?;
        let began = Instant::now();
        match event {
            Event::Kill => scene.mesh.kill(&node)?,
            Event::Drain => drop(scene.mesh.meshctl(&["pops", "drain", POP, "--no-wait"]).await?),
        }
        while (traffic.outcome.moved.len() as f64) < legs && began.elapsed() < TIMEOUT {
            poll(&mut traffic).await?;
        }
        serve_until(&mut traffic, began + window(n)).await?;
        let cost = meter.read()?;
        let held = 2.0 * scene.metric(&standby, "pop_calls_active").await?;
        missing += (legs - traffic.outcome.moved.len() as f64).max((legs - held).abs());
        Ok(cost)
    })
    .await?;
    table.record("… legs that the standby does not carry", missing, AtMost(0.0), "legs");
    Ok(())
}

/// The time that the larger size needs.
fn window(n: u32) -> Duration {
    CALL_GAP * 10 * n + HELD
}

/// Returns once so many calls are answered.
async fn place(scene: &Scene, count: u32) -> Result<Traffic> {
    let mut traffic = Traffic::new("held", scene.carrier(POP)?, scene.sip(POP)?, CALL_LENGTH)?;
    let began = Instant::now();
    while (traffic.outcome.calls.attempted < count || traffic.pending > 0)
        && began.elapsed() < TIMEOUT
    {
        let placed = traffic.outcome.calls.attempted;
        if placed < count && traffic.pending < PENDING_MAX && began.elapsed() >= CALL_GAP * placed {
            traffic.call()?;
        }
        poll(&mut traffic).await?;
    }
    let answered = traffic.outcome.setups_ms.len();
    ensure!(answered == count as usize, "{answered} of {count} calls were answered");
    Ok(traffic)
}

async fn serve_until(traffic: &mut Traffic, end: Instant) -> Result<()> {
    while Instant::now() < end {
        poll(traffic).await?;
    }
    Ok(())
}

/// Yields, so that Ctrl-C and the group's timeout are noticed.
async fn poll(traffic: &mut Traffic) -> Result<()> {
    tokio::task::yield_now().await;
    traffic.poll(true)
}
