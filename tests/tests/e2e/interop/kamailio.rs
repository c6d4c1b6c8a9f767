//! Kamailio as a carrier's proxy with mutual TLS, and Bert's phone with SRTP behind it.

use anyhow::Context;
use tests::peers::baresip::Phone;
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tests::scene::{FRA, IAD};

use super::{BERT, Stage, beside};
use crate::machine::{TIMEOUT, logged};
use crate::run;

#[test]
fn options_hold_and_forward_follow_its_route_over_tls_with_srtp() {
    run(async {
        let mut stage = Stage::start().await?;
        let dir = stage.scene.mesh.dir();
        let subscriber = beside(stage.peer);
        let values = Values::of_certificate(&stage.certificate);
        let values = values.with("pop", stage.pop).with("subscriber", subscriber);
        let proxy = Kamailio::start(dir, "carrier", stage.peer, values).await?;
        let bert =
            Phone { number: IAD, tone: Some(BERT), ..Phone::new("bert", subscriber, 40_200) };
        let mut bert = Phone { srtp: Some("srtp-mand"), ..bert }.start(dir).await?;
        let flags =
            "--set tls.mutual=true --set identity.trust=both --set health.interval_seconds=5";
        stage.connect_peer(flags).await?;

        let printed = || std::fs::read_to_string(proxy.log()).unwrap_or_default();
        let uri = format!("sip:{FRA}@{}", stage.peer);
        stage.call_both_ways(&mut bert, &uri).await.with_context(printed)?;
        let pop = stage.pop.ip();
        logged(proxy.log(), &format!("BYE by tls from {pop}")).await?;
        stage.call_forwarded().await.with_context(printed)?;
        logged(proxy.log(), &format!("OPTIONS by tls from {pop} for sip:{}", stage.peer)).await?;
        stage.scene.idle(TIMEOUT).await
    });
}
