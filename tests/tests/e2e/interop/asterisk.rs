//! Asterisk as a PBX on a trunk with mutual TLS and SRTP; it has no other transport.

use anyhow::{Context, Error, Result, ensure};
use tests::peers::asterisk::Pbx;

use super::{ANNA, ANNOUNCEMENT, Stage, hear, receive_media, reinvite};
use crate::machine::{TIMEOUT, logged};
use crate::run;

/// How a fax machine answers (CED, ITU-T T.30).
const FAX_TONE: u16 = 2_100;

#[test]
fn early_media_keys_hold_fax_and_forward_over_tls_with_srtp() {
    run(async {
        let mut stage = Stage::start().await?;
        let dir = stage.scene.mesh.dir();
        let mut pbx = Pbx::start(dir, stage.peer, stage.pop, &stage.certificate).await?;
        stage
            .connect_peer("--like asterisk --set tls.mutual=true --set identity.trust=both")
            .await?;
        let log = pbx.log().to_owned();
        let with_log = |error: Error| {
            let printed = std::fs::read_to_string(&log).unwrap_or_default();
            // Reports are cut, so the step and its cause come before the logs.
            let summary = format!("{error}: {}", error.root_cause());
            error.context(printed).context(summary)
        };
        call_pbx(&mut stage, &mut pbx).await.map_err(with_log)?;
        stage.call_forwarded().await.context("the forwarded call").map_err(with_log)?;
        stage.scene.idle(TIMEOUT).await
    });
}

async fn call_pbx(stage: &mut Stage, pbx: &mut Pbx) -> Result<()> {
    stage.dial("+12025550101").await?;
    let anna = &mut stage.anna;
    anna.event("CALL_PROGRESS", TIMEOUT).await?;
    hear(anna, ANNOUNCEMENT).await.context("early media")?;
    ensure!(anna.count("SIP/2.0 200 ") == 0, "answered too soon");

    let channel = &pbx.event("Newchannel").await?["Channel"];
    pbx.redirect(channel, "echo").await?;
    anna.event("CALL_ESTABLISHED", TIMEOUT).await?;
    hear(anna, ANNA).await.context("the echo")?;
    let fields = [("Channel", channel.as_str()), ("Variable", "CHANNEL(rtp,secure)")];
    assert_eq!(pbx.act("Getvar", &fields).await?["Value"], "1");

    anna.command("sndcode", "5").await?;
    assert_eq!(pbx.event("DTMFEnd").await?["Digit"], "5");
    // A redirect before Asterisk has echoed the digit's end makes it send that digit for ever.
    anna.logs("received event: '5' (end=1)", 0).await?;

    pbx.redirect(channel, "fax").await?;
    let log = logged(pbx.log(), "SIP/2.0 488 ").await?;
    ensure!(log.contains("udptl t38"), "something else than T.38 was refused");
    hear(anna, FAX_TONE).await.context("the fax goes on in G.711")?;

    pbx.redirect(channel, "echo").await?;
    if let Err(error) = hear(anna, ANNA).await {
        let fields = [("Channel", channel.as_str()), ("Variable", "CHANNEL(appname)")];
        let application = &pbx.act("Getvar", &fields).await?["Value"];
        return Err(error.context(format!("the echo after the fax, in {application}()")));
    }
    reinvite(anna, "hold").await?;
    pbx.event("Hold").await?;
    reinvite(anna, "resume").await?;
    pbx.event("Unhold").await?;
    receive_media(anna).await.context("the echo after hold")?;

    pbx.act("Hangup", &[("Channel", channel)]).await?;
    anna.closed(TIMEOUT).await
}
