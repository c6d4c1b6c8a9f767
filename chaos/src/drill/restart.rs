//! Restarts and upgrades: one node after the other, as an operator would.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::timeline::Timeline;
use crate::lab::{Mesh, Node};
use crate::process::Signal;
use crate::screen::Screen;
use crate::wait::eventually;

/// How long a restart waits for another POP to keep up.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(120);
const BACK_TIMEOUT: Duration = Duration::from_secs(30);
/// `TimeoutStopSec` of the POP's unit.
const GRACE: Duration = Duration::from_secs(20);

/// Restarts these nodes.
pub(super) async fn all(
    mesh: &mut Mesh,
    nodes: &[Node],
    notes: &Timeline,
    screen: &mut Screen,
) -> Result<()> {
    for node in nodes {
        screen.line(&format!("  restart {node}"));
        again(mesh, node, notes).await?;
    }
    Ok(())
}

/// Restarts these nodes with the programs in `bin_dir`; each must then report a different version.
pub(super) async fn upgrade(
    mesh: &mut Mesh,
    nodes: &[Node],
    bin_dir: &Path,
    notes: &Timeline,
    screen: &mut Screen,
) -> Result<()> {
    for node in nodes {
        let before = version(mesh, node).await?;
        let recipe = mesh.recipe_mut(node)?;
        recipe.program = bin_dir.join(recipe.program.file_name().unwrap_or_default());
        again(mesh, node, notes).await?;
        let after = version(mesh, node).await?;
        ensure!(after != before, "{node} runs {after} as before: give --from another release");
        let words = format!("{node} went from {before} to {after}");
        screen.line(&format!("  {words}"));
        notes.add("drill", words);
    }
    Ok(())
}

/// Upgrades one node outside a drill.
pub async fn upgrade_node(mesh: &mut Mesh, node: Node, bin_dir: &Path) -> Result<()> {
    upgrade(mesh, &[node], bin_dir, &Timeline::default(), &mut Screen::stdout()).await
}

/// As `systemctl restart` does it; returns when the node is back in the mesh.
async fn again(mesh: &mut Mesh, node: &Node, notes: &Timeline) -> Result<()> {
    wait_for_capacity(mesh, node, notes).await?;
    notes.add("drill", format!("{node} is stopped and started again"));
    if mesh.is_running(node) {
        mesh.signal(node, Signal::TERM)?;
        // A paused process would not act on it.
        mesh.signal(node, Signal::CONT)?;
        let status = mesh.ended(node, GRACE).await?;
        ensure!(status.success(), "{node} ended with {status} on SIGTERM");
    }
    let Node::Pop(pop) = node else {
        mesh.restart(node)?;
        return mesh.ready(BACK_TIMEOUT).await;
    };
    let before = registration(mesh, pop).await?.epoch;
    mesh.restart(node)?;
    mesh.ready(BACK_TIMEOUT).await?;
    // It is healthy with the copy of its view, but guards no call before it has registered.
    eventually(&format!("{pop} registers again"), BACK_TIMEOUT, async || {
        Ok((registration(mesh, pop).await?.epoch > before).then_some(()))
    })
    .await?;
    mesh.linked(BACK_TIMEOUT).await
}

/// Waits while another POP cannot keep up: it would get more calls, and might be taken for lost.
async fn wait_for_capacity(mesh: &Mesh, node: &Node, notes: &Timeline) -> Result<()> {
    let deadline = Instant::now() + CAPACITY_TIMEOUT;
    let mut is_reported = false;
    loop {
        // Without a quorum this is unknown, and this restart may be what brings it back.
        let pops = mesh.client().pops().await.unwrap_or_default().pops;
        let mut pops = pops.into_iter().filter_map(|entry| entry.pop);
        let Some(pop) = pops.find(|pop| pop.lags() && Node::pop(&pop.pop_id) != *node) else {
            return Ok(());
        };
        let words = format!("{node} waits: {} cannot keep up", pop.pop_id);
        ensure!(Instant::now() < deadline, "{words}, for {CAPACITY_TIMEOUT:?} now");
        if !std::mem::replace(&mut is_reported, true) {
            notes.add("drill", words);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

/// What the running process says it is.
async fn version(mesh: &Mesh, node: &Node) -> Result<String> {
    Ok(match node {
        Node::Control(id) => mesh.client().status(usize::try_from(id - 1)?).await?.version,
        Node::Pop(pop) => registration(mesh, pop).await?.version,
    })
}

async fn registration(mesh: &Mesh, id: &str) -> Result<proto::control::Pop> {
    let mut pops = mesh.client().pops().await?.pops.into_iter().filter_map(|entry| entry.pop);
    pops.find(|pop| pop.pop_id == id).with_context(|| format!("{id} is not registered"))
}
