//! Bert talks to an agent in Chromium through a carrier that follows no re-INVITE, and iad1 is killed.

use anyhow::{Result, ensure};
use chaos::endpoint::{Dial, Side};
use chaos::lab::Node;
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::console::shows;
use tests::desk::{HOTLINE, TIMEOUT, init};

use super::{Pops, Software, Stage, Transport};
use crate::desk::page::{click, open};
use crate::run;

const BERT: &str = "+12025550120";

#[test]
fn long_a_customer_of_asterisk_is_called_back() {
    run(reaches_the_same_agent(Software::Asterisk, Pops::Unmoved));
}

#[test]
fn long_a_customer_of_kamailio_is_called_back() {
    run(reaches_the_same_agent(Software::Kamailio, Pops::Unmoved));
}

#[test]
fn long_a_customer_of_asterisk_stays_at_the_address() {
    run(reaches_the_same_agent(Software::Asterisk, Pops::Pair));
}

#[test]
fn long_a_customer_of_kamailio_stays_at_the_address() {
    run(reaches_the_same_agent(Software::Kamailio, Pops::Pair));
}

async fn reaches_the_same_agent(software: Software, pops: Pops) -> Result<()> {
    let mut stage = Stage::start_with(software, Transport::Tls, pops, |plan| {
        plan.browsers = true;
        plan.apps.children = vec!["fra1".into(), "iad1".into()];
    })
    .await?;
    let mesh = &stage.scene.mesh;
    mesh.client().import("main", &[HOTLINE.into()]).await?;
    let mut desk = init(mesh).await?;
    desk.connect(mesh, HOTLINE).await?;
    mesh.meshctl_line("tenants set acme --destinations +1202").await?;
    desk.serve().await?;
    mesh.settled().await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
    let page = open(&browser, &desk.link().await?).await?;
    click(&page, "Start taking calls").await?;
    shows(&page, "Connected.*Waiting for a call").await?;
    stage.bert.dial(Dial::new(stage.carrier, BERT, HOTLINE, Codec::Pcmu));
    click(&page, "Answer").await?;
    shows(&page, "Call from .*0120.*On call").await?;
    await_audio(&stage, Side::Caller).await?;

    stage.scene.mesh.kill(&Node::pop("iad1"))?;
    let side = if pops == Pops::Pair {
        await_audio(&stage, Side::Caller).await?;
        shows(&page, "Call from .*0120.*On call").await?;
        Side::Caller
    } else {
        shows(&page, "Call-back to .*0120.*You have been talking").await?;
        await_audio(&stage, Side::Callee).await?;
        Side::Callee
    };
    let calls = stage.bert.live();
    ensure!(calls.iter().map(|call| call.side).eq([side]), "{calls:?}");
    stage.bert.hang_up_all();
    click(&page, "Done").await
}

/// Waits until Bert has received another 1.5 s of audio.
async fn await_audio(stage: &Stage, side: Side) -> Result<()> {
    let count = || stage.bert.live().iter().find(|it| it.side == side).map_or(0, |it| it.received);
    let before = count();
    eventually("Bert hears the agent", TIMEOUT, async || Ok((count() > before + 75).then_some(())))
        .await
}
