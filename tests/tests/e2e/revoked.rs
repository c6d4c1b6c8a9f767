//! A POP is revoked while it carries a call.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::Result;
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Node, SIP_PORT};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::scene::{FRA, IAD, Scene};

use crate::moved::MOVED;
use crate::run;

async fn logged(scene: &Scene, pop: &str, words: &str) -> Result<()> {
    eventually(&format!("{pop} says: {words}"), MOVED, async || {
        let log = scene.mesh.process(&Node::pop(pop)).map(|process| process.log_tail(1_000));
        Ok(log.filter(|log| log.contains(words)).map(drop))
    })
    .await
}

#[test]
fn a_revoked_pop_loses_its_links_and_its_call_goes_on() {
    run(async {
        let scene = Scene::start().await?;
        let agent = |pop| {
            let address = SocketAddr::new(scene.carrier(pop)?, SIP_PORT);
            Agent::start(Config { packet_log: true, ..Config::new(address) })
        };
        let caller = agent("fra1")?;
        let callee = agent("iad1")?;
        let talk = async || {
            let since = Some(chaos::endpoint::now());
            eventually("the call is heard both ways", MOVED, async || {
                let sides = [caller.live(), callee.live()].concat();
                Ok((sides.iter().filter(|side| side.last_voice > since).count() == 2).then_some(()))
            })
            .await
        };
        caller.dial(Dial::new(scene.sip("fra1")?, FRA, IAD, Codec::Pcmu));
        talk().await?;
        eventually("its half is guarded", MOVED, async || {
            let unguarded = scene.metric(&Node::pop("iad1"), "pop_unguarded_halves").await?;
            Ok((unguarded == 0.0).then_some(()))
        })
        .await?;

        let began = Instant::now();
        scene.mesh.meshctl(&["pki", "revoke", "pop/iad1"]).await?;
        // The one dials it, and the other is dialed by it.
        for pop in ["fra1", "sin1"] {
            logged(&scene, pop, "revoked: the link is closed").await?;
            logged(&scene, pop, "a revoked certificate of pop/iad1").await?;
        }
        println!("shut out after {:?}", began.elapsed());
        eventually("it is given up", MOVED, async || {
            Ok(scene.mesh.meshctl(&["pops"]).await?.contains("fenced").then_some(()))
        })
        .await?;
        talk().await?;
        println!("heard again after {:?}", began.elapsed());

        scene.mesh.meshctl(&["trunks", "set", "carrier-iad1", "pops=fra1"]).await?;
        scene.mesh.meshctl(&["pop", "remove", "iad1"]).await?;
        assert!(!scene.mesh.meshctl(&["pops"]).await?.contains("iad1"));
        talk().await
    });
}
