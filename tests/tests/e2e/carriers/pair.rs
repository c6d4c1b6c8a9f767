//! The same carriers at iad1 and iad2, which are a pair. They get no re-INVITE, and Kamailio would refuse one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::lab::Node;

use super::{Pops, Software, Stage, Transport, hear_each_other, wait_for_byes};
use crate::machine::TIMEOUT;
use crate::run;

#[test]
fn long_asterisk_stays_at_the_address_over_tls_with_srtp() {
    run(stays(Software::Asterisk, Transport::Tls));
}

#[test]
fn long_kamailio_and_rtpengine_stay_at_the_address_over_tls_with_srtp() {
    run(stays(Software::Kamailio, Transport::Tls));
}

#[test]
fn long_kamailio_and_rtpengine_stay_at_the_address_over_udp() {
    run(stays(Software::Kamailio, Transport::Udp));
}

async fn stays(software: Software, transport: Transport) -> Result<()> {
    let mut stage = Stage::start(software, transport, Pops::Pair).await?;

    let calls = stage.call_both_ways(1).await?;
    // The phones' sequence numbers wrap meanwhile, and rtpengine passes them on.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let invites = stage.count_invites()?;
    stage.scene.mesh.kill(&Node::pop("iad1"))?;
    hear_each_other(&calls).await.context("after the kill")?;

    stage.scene.mesh.restart(&Node::pop("iad1"))?;
    stage.scene.mesh.ready(TIMEOUT).await?;
    stage.scene.mesh.linked(TIMEOUT).await?;
    hear_each_other(&calls).await.context("after the return")?;
    stage.scene.mesh.site("iad1")?.wait_for_standing("standby", TIMEOUT).await?;

    stage.scene.mesh.meshctl_line("pops drain iad2 --wait-at-most 20s").await?;
    stage.talk_and_hang_up(&calls).await.context("after the drain")?;
    ensure!(stage.count_invites()? == invites, "the carrier got a re-INVITE");
    stage.scene.mesh.meshctl_line("pops uncordon iad2").await?;

    // This time the BYEs go to the carrier, from a POP that never had a connection for these calls.
    let calls = stage.call_both_ways(2).await?;
    let invites = stage.count_invites()?;
    stage.scene.mesh.kill(&Node::pop("iad1"))?;
    hear_each_other(&calls).await.context("after the second kill")?;
    stage.bert.forget_reports();
    stage.anna.hang_up_all();
    wait_for_byes(&stage.bert, calls.len()).await?;
    ensure!(stage.count_invites()? == invites, "the carrier got a re-INVITE");
    let [outbound, inbound] = &calls;
    stage.check_cdr(&outbound.bert.number, "fra1", "caller_hung_up").await?;
    stage.check_cdr(&inbound.anna.number, "iad2", "callee_hung_up").await
}

impl Stage {
    /// Counts the INVITEs in the log of Asterisk or Kamailio.
    fn count_invites(&self) -> Result<usize> {
        let log = std::fs::read_to_string(&self.log)?;
        let count = log.matches("INVITE sip:").count() + log.matches("INVITE by ").count();
        ensure!(count > 0, "the carrier logs no INVITE");
        Ok(count)
    }
}
