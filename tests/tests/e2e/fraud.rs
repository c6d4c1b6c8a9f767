//! A night of fraud with real processes: a stolen trunk meets closed destinations, a hold and a cap.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use chaos::lab::web::WebServer;
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::peers::sipp::{Running, Sipp};
use tests::scene::{FRA, IAD, Scene};

use crate::run;

const TIMEOUT: Duration = Duration::from_secs(40);
const SATELLITE: &str = "+881612345678";

/// Runs a command, and waits until the POPs know of it.
async fn meshctl(scene: &Scene, line: &str) -> Result<Value> {
    let words: Vec<_> = line.split(' ').chain(["--output", "json"]).collect();
    let printed: Value = serde_json::from_str(&scene.mesh.meshctl(&words).await?)?;
    if let Some(revision) = printed["revision"].as_u64() {
        scene.mesh.in_view(revision, TIMEOUT).await?;
    }
    Ok(printed)
}

async fn wait_for_field(scene: &Scene, line: &str, field: &str, expected: Value) -> Result<()> {
    eventually(&format!("{field} of `{line}` is {expected}"), TIMEOUT, async || {
        Ok((meshctl(scene, line).await?.pointer(field) == Some(&expected)).then_some(()))
    })
    .await
}

/// The trunk `pbx` of a new tenant calls at fra1. America is reached at iad1, and all else at fra1.
async fn start() -> Result<(Scene, WebServer)> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(2);
    let mesh = Mesh::prepare(&plan)?;
    let pbx = mesh.site("fra1")?.carrier;
    let web = WebServer::start(pbx, Box::new(|_| Vec::new())).await?;
    let config = mesh.config(&Node::pop("fra1"));
    let secret = mesh.dir().join("secret");
    fs::write(&secret, format!("whsec_{}", "abcd".repeat(11)))?;
    let outbox = format!(
        "\n[[outbox]]\nname = 'a'\nurl = '{}'\nsecret_file = {secret:?}\nevents = ['fraud.alarm']\n",
        web.url
    );
    fs::write(&config, fs::read_to_string(&config)? + &outbox)?;
    let scene = Scene { mesh: mesh.bring_up().await?, revision: 0 };
    meshctl(&scene, &format!("trunks put pbx --pop fra1 --source {pbx}")).await?;
    meshctl(&scene, "tenants put acme --trunks pbx").await?;
    for pop in ["fra1", "iad1"] {
        let host = scene.carrier(pop)?;
        meshctl(&scene, &format!("trunks put carrier-{pop} --pop {pop} --host {host}")).await?;
    }
    for (prefix, pop) in [("1", "iad1"), ("4", "fra1"), ("8", "fra1")] {
        scene.route(prefix, &[pop]).await?;
    }
    meshctl(&scene, "destinations set --tenant acme --on-change hold --learn-days 0").await?;
    Ok((scene, web))
}

/// Begins calls that last until the mesh ends them.
fn call(scene: &Scene, port: u16, to: &str, calls: u32) -> Result<Running> {
    let local = (scene.carrier("fra1")?, port).into();
    let caller = Sipp::caller("uac", local, scene.sip("fra1")?, to, calls);
    let dir = scene.mesh.dir().join(format!("caller-{port}"));
    fs::create_dir(&dir)?;
    Sipp { hold: Duration::from_secs(600), rate: 5, ..caller }.start(&dir)
}

async fn wait_for_record(scene: &Scene, to: &str, cause: &str, status: u16) -> Result<()> {
    let is_it = |record: &Value| {
        record["to"] == to && record["cause"] == cause && record["status"] == status
    };
    eventually(&format!("a record of {cause} {status}"), TIMEOUT, async || {
        Ok(scene.cdrs("fra1").unwrap_or_default().iter().any(is_it).then_some(()))
    })
    .await
}

#[test]
fn a_stolen_trunk_is_held_capped_and_cut_off_and_the_operator_hears_of_it() {
    run(async {
        let (scene, web) = start().await?;
        let carrier = (scene.carrier("iad1")?, SIP_PORT).into();
        let _callee = Sipp::callee("uas", carrier, 1_000).start(scene.mesh.dir())?;
        let _refused = [call(&scene, 6060, SATELLITE, 1)?, call(&scene, 6070, IAD, 1)?];
        wait_for_record(&scene, SATELLITE, "destination_closed", 403).await?;
        wait_for_record(&scene, IAD, "destination_held", 403).await?;
        wait_for_field(&scene, "destinations list", "/0/waiting/0/to", json!("US")).await?;
        println!("{}", scene.mesh.meshctl(&["destinations", "list"]).await?);

        let misspelt = meshctl(&scene, "caps put acme --tenant acne --calls 4").await;
        assert!(format!("{misspelt:?}").contains("there is no tenant acne"), "{misspelt:?}");
        meshctl(&scene, "caps put acme --tenant acme --calls 4").await?;
        meshctl(&scene, "destinations open --tenant acme us DE").await?;
        let _thief = call(&scene, 6080, IAD, 1_000)?;
        wait_for_field(&scene, "caps list", "/0/calls_now", json!(4)).await?;
        println!("{}", scene.mesh.meshctl(&["caps", "list"]).await?);
        let _elsewhere = call(&scene, 6090, FRA, 1)?;
        wait_for_record(&scene, FRA, "cap_reached", 503).await?;

        meshctl(&scene, "destinations close --tenant acme US").await?;
        wait_for_field(&scene, "caps list", "/0/calls_now", json!(0)).await?;
        wait_for_record(&scene, IAD, "destination_closed", 200).await?;
        let fra1 = Node::pop("fra1");
        assert!(scene.metric(&fra1, "pop_fraud_alarms_total").await? >= 2.0);
        eventually("the alarm is in the log and at the webhook", TIMEOUT, async || {
            let log = scene.mesh.process(&fra1).map(|process| process.log_tail(10_000));
            let events: Vec<u8> = web.posts().into_iter().flat_map(|post| post.body).collect();
            let is_logged = log.unwrap_or_default().contains("fraud alarm")
                && String::from_utf8_lossy(&events).contains(r#""about":"satellite""#);
            Ok(is_logged.then_some(()))
        })
        .await
    });
}
