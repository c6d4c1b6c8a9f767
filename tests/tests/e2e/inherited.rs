//! kill -9 of a POP that has an heir: that one has its addresses, and whoever talked to them hears on
//! without a re-INVITE. On one machine any process may take the address of a dead one: the network's part.

use std::time::Duration;

use anyhow::{Context, Result};
use chaos::endpoint::{Bye, End};
use chaos::lab::{Node, SIP_PORT, Topology};
use chaos::speech::Voice;
use chaos::wait::eventually;
use tests::peers::baresip::Phone;
use tests::peers::sipp::Sipp;
use tests::scene::{IAD, SOON, Scene};

use crate::moved::{Caller, MOVED, TAIL_PACKETS, record};
use crate::run;

async fn scene(heir: &str) -> Result<Scene> {
    let heirs = vec![("iad1".to_owned(), heir.to_owned())];
    Scene::with(|topology: &mut Topology| topology.heirs = heirs, |_| {}).await
}

/// The heir is a third POP; the caller's stays where it is. sipp would call a re-INVITE unexpected.
#[test]
fn sipp_hears_nothing_of_the_move() {
    run(async {
        let mut scene = scene("sin1").await?;
        let dir = tempfile::tempdir()?;
        let callee = Sipp::callee("stays", (scene.carrier("iad1")?, SIP_PORT).into(), 1);
        let callee = Sipp { more: vec!["-rtp_echo".to_owned()], ..callee }.start(dir.path())?;
        let caller = Caller::call(&scene, true).await?;
        scene.mesh.kill(&Node::pop("iad1"))?;
        caller.hears(TAIL_PACKETS, MOVED).await.with_context(|| callee.words())?;
        caller.agent.hang_up(caller.number);
        let callee = callee.finish(Duration::from_secs(20)).await?;
        assert_eq!((callee.successful, callee.failed, callee.unexpected), (1, 0, 0), "sipp");
        let report = caller.report().await?;
        assert_eq!((&report.end, report.bye), (&End::Completed, Some(Bye::Sent(Some(200)))));
        println!("the caller heard nothing for {:?}", report.heard.longest_gap);
        record(&scene, "ingress").await?;
        wait_for_copy(&scene).await
    });
}

/// The billed record of fra1 reaches the disk of the only other POP that lives.
async fn wait_for_copy(scene: &Scene) -> Result<()> {
    let copies = scene.mesh.dir().join("data/sin1/copies/fra1");
    let records = scene.cdrs("fra1")?;
    let has_it = |file: std::fs::DirEntry| {
        let text = std::fs::read_to_string(file.path()).unwrap_or_default();
        text.lines()
            .flat_map(serde_json::from_str::<serde_json::Value>)
            .any(|copy| records.contains(&copy))
    };
    eventually("sin1 has a copy of the record", Duration::from_secs(30), async || {
        Ok(std::fs::read_dir(&copies).into_iter().flatten().flatten().any(has_it).then_some(()))
    })
    .await
}

/// The heir has the caller's half already. baresip's BYE goes to the address of the dead POP.
#[test]
fn baresip_hangs_up_where_the_lost_pop_was() {
    run(async {
        let mut scene = scene("fra1").await?;
        let dir = tempfile::tempdir()?;
        let phone = Phone::new("bert", scene.carrier("iad1")?, 40_300);
        let phone = Phone { number: IAD, voice: Voice::Spanish, times: 10, ..phone };
        let mut bert = phone.start(dir.path()).await?;
        let caller = Caller::call(&scene, false).await?;
        bert.event("CALL_ESTABLISHED", SOON).await?;
        scene.mesh.kill(&Node::pop("iad1"))?;
        caller.hears(TAIL_PACKETS, MOVED).await?;
        bert.hang_up().await?;
        let report = caller.report().await?;
        let from = scene.sip("fra1")?;
        assert_eq!((&report.end, report.bye), (&End::Completed, Some(Bye::Received(from))));
        println!("the caller heard nothing for {:?}", report.heard.longest_gap);
        record(&scene, "local").await
    });
}
