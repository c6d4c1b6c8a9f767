//! `meshctl trunks test` with sipp as the carrier: one that echoes, is silent, refuses, is not there.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use chaos::endpoint::{Agent, Config};
use chaos::lab::{Mesh, Node, Topology, bin_dir};
use chaos::wait::eventually;
use serde_json::Value;
use tests::peers::sipp::{Running, Scenario, Sipp};
use tests::scene::{FRA, SOON, Scene};

use crate::run;

const CHALLENGE: Scenario = Scenario::Text(include_str!("../../scenarios/challenge.xml"));
const BUSY: Scenario = Scenario::Text(include_str!("../../scenarios/busy.xml"));

/// One control node and one POP, without trunks or routes.
async fn scene() -> Result<Scene> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(1);
    plan.sip_tls = true;
    let mesh = Mesh::start(&plan).await?;
    // A POP may have a view before it has registered and sent a heartbeat.
    mesh.in_view(1, 6 * SOON).await?;
    Ok(Scene { mesh, revision: 0 })
}

/// A carrier that listens at this port.
async fn carrier(scene: &Scene, port: u16, scenario: Scenario, echoes: bool) -> Result<Running> {
    let local = SocketAddr::new(scene.carrier("fra1")?, port);
    let mut more = vec!["-mp".into(), (port + 2_000).to_string()];
    more.extend(echoes.then(|| "-rtp_echo".to_owned()));
    let sipp = Sipp { scenario, more, ..Sipp::callee("carrier", local, 1) };
    let sipp = sipp.start(&scene.mesh.dir().join(format!("carrier-{port}")))?;
    let bound = format!(":{port:04X} ");
    eventually("sipp listens", SOON, async || {
        Ok(std::fs::read_to_string("/proc/net/udp")?.contains(&bound).then_some(()))
    })
    .await?;
    Ok(sipp)
}

/// Puts a trunk to that port and tests it at once: the exit code, and what was printed.
async fn test(scene: &Scene, port: u16, put: &str, test: &str) -> Result<(Option<i32>, String)> {
    let host = scene.carrier("fra1")?;
    let put = format!("trunks put t{port} --pop fra1 --host {host} --port {port} {put}");
    scene.mesh.meshctl_line(&put).await?;
    let test = format!("trunks test t{port} {test}");
    let test: Vec<&str> = test.split_whitespace().collect();
    let output = scene.mesh.meshctl_command(&test).output().await?;
    let printed = String::from_utf8(output.stdout)?;
    println!("{}{printed}", String::from_utf8_lossy(&output.stderr));
    Ok((output.status.code(), printed))
}

#[test]
fn a_trunk_that_echoes_works_and_leaves_a_record() {
    run(async {
        let scene = scene().await?;
        let sipp = carrier(&scene, 5100, CHALLENGE, true).await?;
        let flags = format!("--to {FRA} --from +493023125000 --output json");
        let (code, printed) = test(&scene, 5100, "--outbound-auth anna:secret", &flags).await?;
        let report: Value = serde_json::from_str(&printed)?;
        assert_eq!((code, report["verdict"].as_str()), (Some(0), Some("works")));
        assert!(report["audio"]["echo_ms"].is_u64());
        assert_eq!(report["audio"]["level_dbov"], -18.0);
        assert_eq!(sipp.finish(SOON).await?.successful, 1, "the carrier saw a whole call");
        let records = scene.wait_for_cdrs("fra1", 1).await?;
        assert_eq!((records.len(), &records[0]["call_id"]), (1, &report["call_id"]));
        let fields = ["role", "peer", "from", "to"].map(|field| records[0][field].as_str());
        assert_eq!(fields, [Some("egress"), None, Some("+493023125000"), Some(FRA)]);
        scene.idle(SOON).await
    });
}

#[test]
fn a_trunk_that_fails_is_told_why_and_what_to_do() {
    run(async {
        let scene = scene().await?;
        for (port, scenario, put, finding, fix) in [
            (5110, Some(Scenario::Uas), "", "no audio arrived", "[media] ports"),
            (5120, Some(Scenario::Uas), "--codec G722", "no codec in common", "--codec"),
            (5130, Some(Scenario::Uas), "--srtp required", "requires SRTP", "--srtp"),
            (5140, Some(BUSY), "", "responded 486 Busy Here", "--to"),
            (5150, Some(CHALLENGE), "", "has no credentials", "--outbound-auth"),
            (5160, Some(CHALLENGE), "--outbound-auth anna:guess", "403", "--outbound-auth"),
            (5170, None, "", "does not respond to INVITEs over udp", "--port"),
            (5180, None, "--transport tcp", "cannot be reached over tcp", "--transport"),
        ] {
            let _sipp = match scenario {
                Some(scenario) => Some(carrier(&scene, port, scenario, false).await?),
                None => None,
            };
            let (code, printed) = test(&scene, port, put, "").await?;
            let (found, advice) = printed.split_once("fix: ").unwrap_or_default();
            assert!(
                code == Some(1) && found.contains(finding) && advice.contains(fix),
                "{printed}"
            );
        }
        scene.wait_for_cdrs("fra1", 8).await?;
        scene.idle(SOON).await
    });
}

#[test]
fn the_operator_sees_health_and_certificates() {
    run(async {
        let scene = scene().await?;
        a_watched_trunk_goes_down_and_up(&scene).await?;
        scene.mesh.meshctl_line("trunks put dot --pop fra1 --host carrier.invalid.").await?;
        assert_eq!(check(&scene, "dot", "dns").await?, ["unresolved", "failed"]);
        // The POP's own listener is a peer with a certificate of a private authority.
        let ip = scene.sip("fra1")?.ip();
        scene
            .mesh
            .meshctl_line(&format!("trunks put own --pop fra1 --host {ip} --transport tls"))
            .await?;
        assert_eq!(check(&scene, "own", "tls").await?, ["tls", "failed"]);
        let roots = format!("tls.roots={}", scene.mesh.sip_roots()?);
        scene.mesh.meshctl(&["trunks", "set", "own", &roots]).await?;
        assert_eq!(check(&scene, "own", "tls").await?, ["refused", "ok"]);
        a_trunk_known_by_its_address_is_told_so(&scene).await
    });
}

async fn a_trunk_known_by_its_address_is_told_so(scene: &Scene) -> Result<()> {
    let put = "trunks put --pop fra1 --host carrier.invalid. --source";
    scene.mesh.meshctl_line(&format!("{put} 127.9.9.1 closed --inbound-auth anna:secret")).await?;
    scene.mesh.meshctl_line(&format!("{put} 127.9.9.2 open")).await?;
    assert_eq!(check(scene, "open", "auth").await?[1], "warning");
    assert_eq!(check(scene, "closed", "auth").await?[1], Value::Null);
    let config = scene.mesh.config(&Node::pop("fra1"));
    eventually("check names the open trunk", SOON, async || {
        let (_, printed) = crate::check::check("pop-node", &config)?;
        Ok(printed.contains("trunk open are known by the source address alone").then_some(()))
    })
    .await
}

/// Tests a trunk: the verdict, and the grade of one check.
async fn check(scene: &Scene, trunk: &str, topic: &str) -> Result<[Value; 2]> {
    let mut test = scene.mesh.meshctl_command(&["trunks", "test", trunk, "--output", "json"]);
    let report: Value = serde_json::from_slice(&test.output().await?.stdout)?;
    println!("{report}");
    let found = report["checks"].as_array().into_iter().flatten().find(|c| c["topic"] == topic);
    Ok([report["verdict"].clone(), found.map_or(Value::Null, |check| check["grade"].clone())])
}

async fn a_watched_trunk_goes_down_and_up(scene: &Scene) -> Result<()> {
    let ip = scene.carrier("fra1")?;
    let pop = Node::pop("fra1");
    let options = "--set health.interval_seconds=1 --set health.down_after=1";
    scene
        .mesh
        .meshctl_line(&format!("trunks put watched --pop fra1 --host {ip} {options}"))
        .await?;
    let becomes = async |state: &str, up: f64| {
        eventually(state, 6 * SOON, async || {
            let process = scene.mesh.process(&pop).context("no POP")?;
            let log = std::fs::read_to_string(process.log())?;
            let is = log.contains(&format!("an address of a trunk is {state}"))
                && scene.status("fra1").await?["trunks"][0]["state"] == state
                && scene.metric(&pop, "pop_trunk_up").await? == up
                && scene.metric(&pop, "pop_trunk_addresses_down").await? == 1.0 - up;
            Ok(is.then_some(()))
        })
        .await
    };
    becomes("down", 0.0).await?;
    let _carrier = Agent::start(Config::new((ip, 5060).into()))?;
    becomes("up", 1.0).await
}
