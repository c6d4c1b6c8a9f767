//! kill -9 of control nodes: calls go on, and what was acknowledged is never lost. Calls that cannot fail
//! over end cleanly.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::{self, Agent, Bye, Config, Dial, End};
use chaos::lab::{Node, SIP_PORT};
use chaos::wait::eventually;
use chaos::wan::Profile;
use pop_media::codec::Codec;
use proto::control::allocate_number_request::Which;
use proto::control::{NumberState, ReadConsistency, Transport, Trunk};
use tests::peers::baresip::Phone;
use tests::peers::sipp::{Outcome, Sipp};
use tests::scene::{FRA, IAD, SOON, Scene};

use crate::run;

async fn ten_calls(scene: &Scene) -> Result<Outcome> {
    let dir = tempfile::tempdir()?;
    let callee = Sipp::callee("uas", (scene.carrier("iad1")?, SIP_PORT).into(), 10);
    let callee = callee.start(dir.path())?;
    let caller = (scene.carrier("fra1")?, 6060).into();
    let caller = Sipp::caller("uac", caller, scene.sip("fra1")?, IAD, 10).start(dir.path())?;
    let caller = caller.finish(SOON).await?;
    ensure!(caller.failed == 0, "{} calls failed", caller.failed);
    callee.finish(SOON).await?;
    Ok(caller)
}

/// Any one of the three, one after the other, while calls are up.
#[test]
fn any_control_node_may_die_during_calls() {
    run(async {
        let mut scene = Scene::start().await?;
        let numbers: Vec<String> = (0..10).map(|n| format!("+4930555000{n}")).collect();
        scene.mesh.client().import("berlin", &numbers).await?;
        let dir = tempfile::tempdir()?;
        let callee = Sipp::callee("uas", (scene.carrier("iad1")?, SIP_PORT).into(), 50);
        let callee = callee.start(dir.path())?;
        let caller = (scene.carrier("fra1")?, 6060).into();
        let mut caller = Sipp::caller("uac", caller, scene.sip("fra1")?, IAD, 50);
        caller.hold = Duration::from_secs(15);
        let caller = caller.start(dir.path())?;
        for id in 1..=3 {
            scene.mesh.kill(&Node::Control(id))?;
            let before = std::time::Instant::now();
            let which = Which::AnyOfPool("berlin".into());
            scene.mesh.client().allocate("anna", which, Vec::new()).await?;
            println!("control-{id} killed: allocation works after {:?}", before.elapsed());
            ensure!(before.elapsed() <= Duration::from_secs(3), "no allocation for 3 s");
            scene.mesh.restart(&Node::Control(id))?;
            scene.mesh.ready(SOON).await?;
        }
        let caller = caller.finish(Duration::from_secs(40)).await?;
        let callee = callee.finish(SOON).await?;
        assert_eq!((caller.successful, caller.failed, caller.unexpected), (50, 0, 0), "caller");
        assert_eq!((callee.successful, callee.failed, callee.unexpected), (50, 0, 0), "callee");
        scene.idle(SOON).await
    });
}

#[test]
fn all_three_die_and_come_back_with_everything() {
    run(async {
        let mut scene = Scene::start().await?;
        let numbers: Vec<String> = (0..100).map(|n| format!("+49305550{n:03}")).collect();
        scene.mesh.client().import("berlin", &numbers).await?;
        // Writes are under way when they die: what was answered is remembered.
        let mut acknowledged = Vec::new();
        for _ in 0..20 {
            let which = Which::AnyOfPool("berlin".into());
            let (number, _) = scene.mesh.client().allocate("anna", which, Vec::new()).await?;
            acknowledged.push(number.e164);
        }
        for id in 1..=3 {
            scene.mesh.kill(&Node::Control(id))?;
        }
        let calls = ten_calls(&scene).await?;
        assert_eq!((calls.successful, calls.failed), (10, 0), "calls without a control plane");
        for id in 1..=3 {
            scene.mesh.restart(&Node::Control(id))?;
        }
        scene.mesh.ready(Duration::from_secs(20)).await?;
        for e164 in &acknowledged {
            let number = scene.mesh.client().number(e164, ReadConsistency::Linearizable).await?;
            assert_eq!(number.state(), NumberState::Active, "an acknowledged allocation is lost");
            assert_eq!(number.tenant, "anna");
        }
        // It works on: the next number is one nobody has.
        let which = Which::AnyOfPool("berlin".into());
        let (number, revision) = scene.mesh.client().allocate("bert", which, Vec::new()).await?;
        assert!(!acknowledged.contains(&number.e164), "given away twice");
        scene.mesh.in_view(revision, SOON).await
    });
}

/// A POP that is started while no control node answers serves calls from its copy on disk.
#[test]
fn a_pop_starts_without_the_control_plane() {
    run(async {
        let mut scene = Scene::start().await?;
        for pop in ["fra1", "iad1"] {
            scene.copy_on_disk(pop).await?;
        }
        for id in 1..=3 {
            scene.mesh.kill(&Node::Control(id))?;
        }
        for pop in ["fra1", "iad1"] {
            scene.mesh.kill(&Node::pop(pop))?;
            scene.mesh.restart(&Node::pop(pop))?;
        }
        scene.mesh.ready(SOON).await?;
        scene.mesh.linked(SOON).await?;
        let calls = ten_calls(&scene).await?;
        assert_eq!((calls.successful, calls.failed), (10, 0), "calls from the disk copy");
        Ok(())
    });
}

/// Through a node in another region, a fencing decision would take one more trip.
#[test]
fn each_pop_watches_the_control_node_of_its_region() {
    run(async {
        let link = Profile::delayed(Duration::from_millis(50));
        let scene = Scene::with(|plan| *plan = plan.clone().with_wan(link), |_| {}).await?;
        eventually("each control node has one watcher", SOON, async || {
            for id in 1..=3 {
                if scene.metric(&Node::Control(id), "control_watchers").await? != 1.0 {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
        .await
    });
}

fn start_agent(scene: &Scene, pop: &str) -> Result<Agent> {
    Agent::start(Config::new((scene.carrier(pop)?, SIP_PORT).into()))
}

/// First the outbound POP is killed, and then the inbound POP while the call rings through a third.
#[test]
fn a_ringing_phone_gets_no_second_call_and_its_caller_a_503_when_their_pops_die() {
    run(async {
        let two_pops = |trunk: &mut Trunk| {
            if trunk.trunk_id == "carrier-iad1" {
                trunk.pop_ids.push("sin1".into());
            }
        };
        let mut scene = Scene::with(|_| {}, two_pops).await?;
        let dir = tempfile::tempdir()?;
        let phone = Phone::new("bert", scene.carrier("iad1")?, 47_300);
        let mut bert = Phone { number: IAD, answers: false, ..phone }.start(dir.path()).await?;
        let caller = start_agent(&scene, "fra1")?;
        caller.dial(Dial::new(scene.sip("fra1")?, FRA, IAD, Codec::Pcmu));
        bert.event("CALL_INCOMING", SOON).await?;
        let rings = async || Ok(caller.live().iter().any(|call| call.has_rung).then_some(()));
        eventually("the caller hears it ring", SOON, rings).await?;

        scene.mesh.kill(&Node::pop("iad1"))?;
        // This skips other events, so the second call has to come after the end of the first.
        bert.closed(SOON).await?;
        bert.event("CALL_INCOMING", SOON).await?;

        let killed = endpoint::now();
        scene.mesh.kill(&Node::pop("fra1"))?;
        let report = eventually("a final response", SOON, async || Ok(caller.reports()?.pop()));
        let report = report.await?;
        assert_eq!(report.end, End::Refused(503));
        assert!(
            report.ended - killed < Duration::from_millis(2_500),
            "{:?}",
            report.ended - killed
        );
        bert.closed(SOON).await
    });
}

#[test]
fn both_phones_of_a_ringing_call_within_one_pop_are_told_when_it_dies() {
    for tcp in [false, true] {
        run(async {
            let at_fra1 = |trunk: &mut Trunk| {
                trunk.pop_ids = vec!["fra1".into()];
                trunk.set_transport(if tcp { Transport::Tcp } else { Transport::Udp });
            };
            let mut scene = Scene::with(|_| {}, at_fra1).await?;
            let dir = tempfile::tempdir()?;
            // Its connections come from this address, so that is where a new one goes (RFC 3261 §18.2.2).
            let anna = Phone::new("anna", [127, 0, 0, 1].into(), 47_400);
            let mut anna = Phone { number: FRA, tcp, ..anna }.start(dir.path()).await?;
            let bert = Phone::new("bert", scene.carrier("iad1")?, 47_500);
            let bert = Phone { number: IAD, answers: false, tcp, ..bert };
            let mut bert = bert.start(dir.path()).await?;
            anna.dial(&format!("sip:{IAD}@{}", scene.sip("fra1")?)).await?;
            anna.event("CALL_RINGING", SOON).await?;
            // Standbys learn of a call after 200 ms.
            tokio::time::sleep(Duration::from_secs(1)).await;

            let killed = std::time::Instant::now();
            scene.mesh.kill(&Node::pop("fra1"))?;
            anna.closed(SOON).await?;
            bert.closed(SOON).await?;
            let took = killed.elapsed();
            println!("measured: both phones are told after {took:?}, with TCP: {tcp}");
            assert!(took < Duration::from_millis(2_500), "{took:?}");
            anna.logs("SIP/2.0 503", 0).await?;
            bert.logs("CANCEL sip:", 0).await
        });
    }
}

#[test]
fn both_parties_hear_a_tone_and_get_bye_in_a_partition() {
    run(async {
        let link = Profile::delayed(Duration::from_millis(5));
        let scene = Scene::with(|topology| topology.wan = Some(link), |_| {}).await?;
        let agents = [start_agent(&scene, "fra1")?, start_agent(&scene, "iad1")?];
        agents[0].dial(Dial::new(scene.sip("fra1")?, FRA, IAD, Codec::Pcmu));
        let received = |agent: &Agent| agent.live().iter().map(|call| call.received).sum::<u64>();
        let talk = async || Ok(agents.iter().all(|agent| received(agent) > 25).then_some(()));
        eventually("both hear each other", SOON, talk).await?;

        let wan = scene.mesh.wan().context("no WAN")?;
        ["iad1", "sin1"].iter().for_each(|pop| wan.set_both("fra1", pop, Profile::cut()));
        let cut = endpoint::now();
        for agent in &agents {
            let limit = Duration::from_secs(20);
            let report = eventually("the call ends", limit, async || Ok(agent.reports()?.pop()));
            let report = report.await?;
            assert!(matches!(report.bye, Some(Bye::Received(_))), "{:?}", report.bye);
            assert!((14..16).contains(&(report.ended - cut).as_secs()), "{:?}", report.ended - cut);
            // Only the tone can have ended the gap.
            let gap = report.heard.longest_gap;
            assert!((2..4).contains(&gap.as_secs()), "{gap:?}");
        }
        Ok(())
    });
}
