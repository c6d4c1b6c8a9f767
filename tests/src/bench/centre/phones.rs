//! The time from a free agent to two-way audio, with baresip at both ends and a caller who waits.

use std::time::{Duration, Instant};

use anyhow::Result;
use chaos::endpoint::centre::Client;
use chaos::lab::Topology;
use chaos::lab::browsers::Tenant;
use chaos::wan::Profile;
use serde_json::json;

use crate::bench::Target::{AtMost, Informational};
use crate::bench::{Table, percentile};
use crate::peers::baresip::Phone;
use crate::peers::tone::hear_onset;
use crate::scene::{FRA, IAD, SOON, Scene};

const NUMBER: &str = "+498000000001";
const CALLER_HZ: u16 = 300;
const AGENT_HZ: u16 = 900;
/// A note of the built-in music.
const MUSIC_HZ: u16 = 392;

pub(super) async fn measure(table: &mut Table, is_quick: bool) -> Result<()> {
    let plan = |plan: &mut Topology| {
        plan.browsers = true;
        plan.wan = Some(Profile::delayed(Duration::from_millis(50)));
        plan.apps.children = vec!["fra1".into(), "iad1".into()];
    };
    let scene = Scene::with(plan, |_| {}).await?;
    let mesh = &scene.mesh;
    let acme = Tenant::create(mesh, "acme", &[]).await?;
    mesh.meshctl(&["tenants", "set", "acme", "--destinations", IAD]).await?;
    acme.put_centre(mesh, "regions = ['us']\nqueues.support.wrap_s = 0").await?;
    acme.put_menu(mesh, "hotline", "languages = ['en']\nsteps.start.queue = 'support'").await?;
    mesh.meshctl(&["routes", "put", "hotline", "--prefix", "49800", "--to", "app/hotline"]).await?;
    mesh.settled().await?;
    let claims = json!({ "role": "agent", "phone": IAD, "skills": { "lang.en": 1 } });
    let page =
        Client::log_in(&[mesh.app("iad1--apps")?.clone()], acme.token("bert", &claims)?).await?;
    let caller = Phone::new("caller", scene.carrier("fra1")?, 40_000);
    let mut caller =
        Phone { number: FRA, tone: Some(CALLER_HZ), ..caller }.start(mesh.dir()).await?;
    let agent = Phone::new("agent", scene.carrier("iad1")?, 40_200);
    let mut agent = Phone { number: IAD, tone: Some(AGENT_HZ), ..agent }.start(mesh.dir()).await?;
    let mut ms = Vec::new();
    for _ in 0..if is_quick { 10 } else { 40 } {
        caller.dial(&format!("sip:{NUMBER}@{}", scene.sip("fra1")?)).await?;
        hear_onset(&caller, MUSIC_HZ, SOON).await?;
        let start = Instant::now();
        tokio::try_join!(
            hear_onset(&caller, AGENT_HZ, SOON),
            hear_onset(&agent, CALLER_HZ, SOON),
            page.set_status("available"),
        )?;
        ms.push(start.elapsed().as_secs_f64() * 1e3);
        page.set_status("away").await?;
        caller.hang_up().await?;
        agent.closed(SOON).await?;
    }
    ms.sort_by(f64::total_cmp);
    table.record(
        "a free agent to two-way audio in baresip, p95",
        percentile(&ms, 0.95),
        AtMost(1_500.0),
        "ms",
    );
    table.record("… p50", percentile(&ms, 0.5), Informational, "ms");
    table.note(
        "The caller and the agent are in two regions, with 100 ms of round trip between all nodes.",
    );
    Ok(())
}
