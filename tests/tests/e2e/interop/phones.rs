//! baresip with TLS and SRTP, and sipp as a gateway. Debian builds sipp without TLS.

use anyhow::{Context, Result, ensure};
use chaos::peers::tone;
use pop_media::codec::ulaw_encode;
use tests::peers::baresip::Phone;
use tests::peers::sipp::{Scenario, Sipp};
use tests::scene::{FRA, IAD, SIN};

use super::{ANNA, ANNOUNCEMENT, BERT, Stage, beside, connect, flags, hear, words};
use crate::machine::TIMEOUT;
use crate::run;

const ANNOUNCES: Scenario = Scenario::Text(include_str!("../../../scenarios/announces.xml"));
const FAX: Scenario = Scenario::Text(include_str!("../../../scenarios/fax.xml"));

#[test]
fn baresip_holds_over_tls_with_srtp_and_sipp_plays_early_media_and_asks_for_fax() {
    run(async {
        let mut stage = Stage::start().await?;
        stage.connect_peer("").await?;
        let bert =
            Phone { number: IAD, tone: Some(BERT), ..Phone::new("bert", stage.peer, 40_200) };
        let bert = Phone { tls: Some(&stage.certificate), srtp: Some("srtp-mand"), ..bert };
        let mut bert = bert.start(stage.scene.mesh.dir()).await?;
        let uri = format!("sip:{FRA}@{};transport=tls", stage.pop);
        stage.call_both_ways(&mut bert, &uri).await?;
        assert_eq!(bert.count("SIP/2.0/UDP") + bert.count("SIP/2.0/TCP"), 0, "{}", bert.log());

        connect(&stage.scene, "gateway", SIN, &flags("iad1", beside(stage.peer))).await?;
        let sound: Vec<u8> = tone(ANNOUNCEMENT, 8_000).into_iter().map(ulaw_encode).collect();
        std::fs::write(stage.scene.mesh.dir().join("announcement.ulaw"), sound)?;
        call_gateway(&mut stage, ANNOUNCES, ANNOUNCEMENT).await.context("early media")?;
        call_gateway(&mut stage, FAX, ANNA).await.context("fax")?;
        stage.scene.idle(TIMEOUT).await
    });
}

/// Anna calls sipp, and hangs up when she hears the tone.
async fn call_gateway(stage: &mut Stage, scenario: Scenario, hz: u16) -> Result<()> {
    let gateway = Sipp::callee("gateway", (beside(stage.peer), 5060).into(), 1);
    // An echo beside the announcement would be a second stream, and baresip would play neither.
    let more = words(if hz == ANNA { "-rtp_echo" } else { "" });
    let gateway = Sipp { scenario, more, ..gateway };
    let gateway = gateway.start(stage.scene.mesh.dir())?;
    stage.dial(SIN).await?;
    hear(&stage.anna, hz).await.with_context(|| gateway.words())?;
    stage.anna.hang_up().await?;
    ensure!(gateway.finish(TIMEOUT).await?.successful == 1, "{}", stage.anna.log());
    Ok(())
}
