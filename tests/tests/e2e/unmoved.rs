//! Carriers that accept a move and do not follow it, or follow only in part.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::endpoint::{Agent, Bye, Config, Reinvite};
use chaos::lab::{Node, SIP_PORT};
use chaos::wait::eventually;
use futures_util::future::try_join_all;
use serde_json::Value;
use tests::scene::{FRA, SOON, Scene};

use crate::moved::{Caller, MOVED};
use crate::run;

/// Runs a command whatever its exit code, and returns that with its JSON.
pub(crate) async fn json(scene: &Scene, line: &str) -> Result<(Option<i32>, Value)> {
    let words: Vec<&str> = line.split_whitespace().chain(["--output", "json"]).collect();
    let output = scene.mesh.meshctl_command(&words).output().await?;
    ensure!(!output.stdout.is_empty(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok((output.status.code(), serde_json::from_slice(&output.stdout)?))
}

/// Returns the doctor's findings as "CODE TRUNK".
async fn findings(scene: &Scene) -> Result<Vec<String>> {
    let (_, report) = json(scene, "doctor").await?;
    let name = |one: &Value| format!("{} {}", one["code"], one["trunk"]).replace('"', "");
    Ok(report["findings"].as_array().into_iter().flatten().map(name).collect())
}

/// Starts a call to a carrier at iad1 that keeps its media target.
async fn call(scene: &Scene) -> Result<(Caller, Agent)> {
    let config = Config::new((scene.carrier("iad1")?, SIP_PORT).into());
    let callee = Agent::start(Config { reinvite: Reinvite::KeepMediaTarget, ..config })?;
    Ok((Caller::call(scene, false).await?, callee))
}

/// Drains iad1 until the drain says this of a call.
async fn drain_until(scene: &Scene, reason: &str) -> Result<()> {
    scene.mesh.meshctl_command(&["pops", "drain", "iad1", "--wait-at-most", "1s"]).output().await?;
    eventually(reason, SOON, async || {
        let (_, calls) = json(scene, "calls list iad1").await?;
        Ok(calls[0]["obstacle"].as_str().is_some_and(|why| why.contains(reason)).then_some(()))
    })
    .await
}

#[test]
fn a_trunk_without_reinvites_keeps_its_audio_in_a_drain_and_gets_a_bye_after_a_kill() {
    run(async {
        let mut scene = Scene::start().await?;
        scene.mesh.meshctl_line("trunks set carrier-iad1 failover.reinvite=false").await?;
        let (caller, callee) = call(&scene).await?;
        let (_, preview) = json(&scene, "drills preview pop-loss iad1").await?;
        assert_eq!([&preview["lost"], &preview["survive"]], [1, 0], "{preview}");
        drain_until(&scene, "carrier-iad1 does not follow a re-INVITE").await?;
        caller.hears(50, SOON).await?;
        assert_eq!(caller.agent.live()[0].lost, 0);
        scene.mesh.kill(&Node::pop("iad1"))?;
        let report = eventually("the BYE", MOVED, async || Ok(callee.reports()?.pop())).await?;
        assert!(
            report.moves.is_empty() && matches!(report.bye, Some(Bye::Received(_))),
            "{:?}",
            report.bye
        );
        assert_eq!(scene.wait_for_cdrs("fra1", 1).await?[0]["cause"], "not_moved");

        let put = "trunks put old --pop fra1 --host sip.pstnhub.microsoft.com";
        scene.mesh.meshctl_line(put).await?;
        assert!(findings(&scene).await?.contains(&"teams_reinvite old".to_owned()));
        Ok(())
    });
}

#[test]
fn a_move_without_media_is_undone_in_a_drain_and_recorded_after_a_kill() {
    run(async {
        let mut scene = Scene::start().await?;
        let (caller, callee) = call(&scene).await?;
        drain_until(&scene, "carrier-iad1 accepted the move to fra1 but sent no media").await?;
        caller.hears(50, SOON).await?;
        scene.mesh.kill(&Node::pop("iad1"))?;
        let fra1 = Node::pop("fra1");
        let counted = async |result: &str| {
            scene.metric(&fra1, &format!("pop_takeovers_total{{result=\"{result}\"}}")).await
        };
        eventually("the leg is counted", MOVED, async || {
            Ok((counted("without_media").await? == 1.0).then_some(()))
        })
        .await?;
        assert_eq!(counted("arrived").await?, 0.0);
        assert!(findings(&scene).await?.contains(&"moved_without_media carrier-iad1".to_owned()));
        caller.agent.hang_up(caller.number);
        assert_eq!(scene.wait_for_cdrs("fra1", 1).await?[0]["moved_without_media"], true);
        let report = eventually("the BYE", SOON, async || Ok(callee.reports()?.pop())).await?;
        let [there, back, _] = report.moves.as_slice() else { panic!("{:?}", report.moves) };
        assert_eq!(back.from, scene.sip("iad1")?);
        assert!(back.at - there.at < Duration::from_secs(4), "{:?}", report.moves);
        Ok(())
    });
}

/// Hangs up 3 s after the carrier's media has moved to this POP, and never returns.
pub(crate) async fn hang_up_after_move<T>(carrier: &Agent, standby: SocketAddr) -> T {
    while !carrier.live().iter().any(|call| call.media_peer == Some(standby.ip())) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    carrier.hang_up_all();
    std::future::pending().await
}

/// Tests a new trunk to a carrier that echoes and hangs up.
async fn test_failover(
    scene: &Scene,
    port: u16,
    reinvite: Reinvite,
) -> Result<(Option<i32>, Value)> {
    let host = scene.carrier("fra1")?;
    let config = Config::new(SocketAddr::new(host, port));
    let carrier = Agent::start(Config { reinvite, echoes: true, ..config })?;
    let put = format!(
        "trunks put t{port} --pop fra1 --host {host} --port {port} --codec PCMU --srtp required"
    );
    scene.mesh.meshctl_line(&put).await?;
    let hang_up = hang_up_after_move(&carrier, scene.sip("sin1")?);
    let test = format!("trunks test t{port} --to {FRA} --failover --standby sin1");
    tokio::select! { report = json(scene, &test) => report, never = hang_up => never }
}

#[test]
fn a_failover_test_tells_carriers_apart_and_moves_no_other_call() {
    run(async {
        let scene = Scene::start().await?;
        let (caller, callee) = call(&scene).await?;
        let carriers = [
            (5200, Reinvite::Follow, "follows"),
            (5201, Reinvite::Refuse(403), "rejected"),
            (5202, Reinvite::KeepMediaTarget, "old_media_target"),
            (5203, Reinvite::KeepSrtpKey, "old_srtp_key"),
            (5204, Reinvite::KeepContact, "bye_to_old_address"),
        ];
        let tests = carriers.map(|(port, reinvite, _)| test_failover(&scene, port, reinvite));
        let reports = try_join_all(tests).await?;
        let (_, doctor) = json(&scene, "doctor").await?;
        let findings = findings(&scene).await?;
        for ((port, _, verdict), (code, report)) in carriers.into_iter().zip(reports) {
            let is_good = verdict == "follows";
            assert_eq!(
                (code, &report["failover"]["verdict"]),
                (Some(i32::from(!is_good)), &verdict.into()),
                "{report}"
            );
            let mut stored = doctor["failover"].as_array().into_iter().flatten();
            let stored =
                stored.find(|one| one["trunk"] == format!("t{port}")).unwrap_or(&Value::Null);
            assert_eq!(stored["result"], if is_good { "unproved" } else { "failed" }, "{doctor}");
            assert_eq!(findings.contains(&format!("failover_test_failed t{port}")), !is_good);
        }
        let preview = scene.mesh.meshctl_line("drills preview pop-loss fra1").await?;
        for line in [
            "Failover unproved: carrier-fra1, t5200.",
            "t5200: Still to pass: outbound to iad1. Next: ",
        ] {
            assert!(preview.contains(line), "{preview}");
        }
        caller.agent.hang_up(caller.number);
        let report = eventually("the BYE", SOON, async || Ok(callee.reports()?.pop())).await?;
        assert!(report.moves.is_empty() && caller.report().await?.moves.is_empty());
        scene.idle(SOON).await
    });
}
