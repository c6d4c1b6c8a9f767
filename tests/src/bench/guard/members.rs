//! A site of four members beside one of a single member, each limited to a fifth of a core.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use tokio::task::spawn_blocking;

use super::quota::Quota;
use crate::bench::Target::{AtLeast, AtMost};
use crate::bench::traffic::{HOLD, Load, Outcome, Traffic, offer_by};
use crate::bench::{Figure, Table};
use crate::scene::{SOON, Scene};

const MEMBERS: [&str; 4] = ["fra1", "fra2", "fra3", "fra4"];
const SHARE: f64 = 0.2;
const TRUNK_LIMIT: u32 = 100;

/// The site, two POPs abroad as standbys, and a carrier with one trunk for each direction.
async fn start(members: &[&str]) -> Result<Scene> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.splice(..1, members.iter().map(|id| ((*id).to_owned(), "eu".to_owned())));
    plan.members.extend(members.iter().map(|id| ((*id).to_owned(), "fra".to_owned())));
    plan.max_calls = 2_000;
    let scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
    let carrier = scene.carrier("fra1")?;
    for trunk in [
        format!("in --source {carrier}"),
        format!("carrier-fra1 --host {carrier} --port {SIP_PORT}"),
    ] {
        scene
            .mesh
            .meshctl_line(&format!("trunks put {trunk} --pop site:fra --may-call any"))
            .await?;
    }
    scene.route("49112", &["fra1"]).await?;
    scene.mesh.in_view(scene.route("4930", &["fra1"]).await?, SOON).await?;
    Ok(scene)
}

fn traffic(scene: &Scene, name: &'static str, pops: &[&str], hold: Duration) -> Result<Traffic> {
    let pops: Vec<SocketAddr> = pops.iter().map(|id| scene.sip(id)).collect::<Result<_>>()?;
    let first = *pops.first().context("no POP")?;
    Ok(Traffic::new(name, scene.carrier("fra1")?, first, hold)?.spread_over(pops))
}

async fn offer(traffic: Traffic, load: Load, length: Duration) -> Result<Outcome> {
    spawn_blocking(move || offer_by(traffic, load, length)).await?
}

/// Returns the calls that the members answer in a second.
async fn saturate(scene: &Scene, members: &[&str], length: Duration) -> Result<f64> {
    let pid =
        |id: &&str| anyhow::Ok(scene.mesh.process(&Node::pop(id)).context("no such POP")?.pid());
    let limit = |id| Quota::hold(pid(id)?, SHARE);
    let _quotas = members.iter().map(limit).collect::<Result<Vec<_>>>()?;
    let outcome =
        offer(traffic(scene, "most", members, HOLD)?, Load::AtOnce(8 * members.len()), length)
            .await?;
    Ok(f64::from(outcome.calls.served) / length.as_secs_f64())
}

pub(super) async fn run(table: &mut Table, quick: bool) -> Result<()> {
    let length = Duration::from_secs(if quick { 6 } else { 30 });
    let one = saturate(&start(&["fra1"]).await?, &["fra1"], length).await?;
    let ours = saturate(&start(&MEMBERS).await?, &MEMBERS, length).await?;
    let name = format!("calls that four members answer, at {SHARE} of a core each (peer: one)");
    table.add(Figure { name, peer: Some(one), ours, target: AtLeast(3.2 * one), unit: "/s" });

    // Saturation leaves calls behind that nobody hangs up, and they would count against the limit.
    let scene = start(&MEMBERS).await?;
    let far = traffic(&scene, "far", &["iad1"], HOLD)?;
    // Two cores carry this rate through all POPs, so that none is shed and each call ends.
    let shares = offer(far, Load::PerSecond(150.0), Duration::from_secs(40)).await?.invites;
    scene.idle(SOON).await?;
    let share = |id| anyhow::Ok(shares.get(&scene.sip(id)?.ip()).copied().unwrap_or(0));
    let shares = MEMBERS.into_iter().map(share).collect::<Result<Vec<u32>>>()?;
    let [least, most] =
        [shares.iter().min(), shares.iter().max()].map(|it| it.copied().unwrap_or(0));
    let difference = 100.0 * f64::from(most - least) / f64::from(most);
    table.record(&format!("outbound shares {shares:?} differ by"), difference, AtMost(10.0), "%");

    scene.mesh.meshctl_line(&format!("trunks set carrier-fra1 max_calls={TRUNK_LIMIT}")).await?;
    scene.mesh.in_view(scene.route("4930", &["fra1"]).await?, SOON).await?;
    let full = traffic(&scene, "full", &["iad1"], SOON)?;
    let Outcome { calls, emergencies, .. } =
        offer(full, Load::PerSecond(100.0), Duration::from_secs(3)).await?;
    let held = f64::from(calls.served + emergencies.served);
    table.record(
        "calls on a trunk with a limit of 100, of 300 offered",
        held,
        AtMost(TRUNK_LIMIT.into()),
        "",
    );
    table.record("… and at least", held, AtLeast(0.9 * f64::from(TRUNK_LIMIT)), "");
    Ok(())
}
