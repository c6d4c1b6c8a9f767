//! An operator proves the failover of two carriers with Kamailio, by running the commands that `meshctl` names.

use std::net::IpAddr;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Node, SIP_PORT};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::Value;
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tests::scene::{FRA, IAD, SOON, Scene};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::interop::beside;
use crate::moved::MOVED;
use crate::run;
use crate::unmoved::{hang_up_after_move, json};

const OPERATOR: &str = FRA;
const CUSTOMER: &str = "+493023125001";
/// It is routed to the carrier beside iad1.
const HOTLINE: &str = IAD;

/// A carrier that sends its calls to fra1.
struct Carrier<'a> {
    scene: &'a Scene,
    address: IpAddr,
    /// The operator's phone, which echoes.
    phone: Agent,
    proxy: Kamailio,
}

impl<'a> Carrier<'a> {
    /// Starts it near a POP. Its proxy notes the calling POP in a Record-Route parameter that is named like the trunk.
    async fn start(scene: &'a Scene, trunk: &str, near: &str) -> Result<Self> {
        let address = beside(scene.carrier(near)?);
        let subscriber = beside(address);
        let values = Values::default()
            .with("pop", scene.sip("fra1")?)
            .with("subscriber", subscriber)
            .with("parameter", trunk);
        let proxy = Kamailio::start(&scene.mesh.dir().join(trunk), "edge", address, values).await?;
        let phone =
            Agent::start(Config { echoes: true, ..Config::new((subscriber, SIP_PORT).into()) })?;
        let flags = format!(
            "--pop fra1,iad1 --host {address} --source {address},{subscriber} --codec PCMU"
        );
        scene.mesh.meshctl_line(&format!("trunks put {trunk} {flags}")).await?;
        Ok(Self { scene, address, phone, proxy })
    }

    fn dial(&self, from: &str) -> u64 {
        self.phone.dial(Dial::new((self.address, SIP_PORT).into(), from, HOTLINE, Codec::Pcmu))
    }

    /// Runs a command as `meshctl` prints it, and does what it asks. Returns whether it passed, and its output.
    async fn test(&self, command: &str) -> Result<(bool, String)> {
        let command = command.replace("YOUR_PHONE", OPERATOR).replace("YOUR_NUMBER", HOTLINE);
        let words: Vec<&str> = command.split_whitespace().skip(1).collect();
        let standby =
            words.iter().skip_while(|word| **word != "--standby").nth(1).context("no standby")?;
        let mut meshctl = self.scene.mesh.meshctl_command(&words);
        let mut meshctl = meshctl.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut hints = BufReader::new(meshctl.stderr.take().context("no stderr")?).lines();
        let hint = hints.next_line().await?.unwrap_or_default();
        if words.contains(&"--inbound") {
            ensure!(hint.contains(&format!("Call {HOTLINE} from {OPERATOR} now")), "{hint}");
            self.serve_a_customer().await?;
            self.dial(OPERATOR);
        }
        let hang_up = hang_up_after_move(&self.phone, self.scene.sip(standby)?);
        let output = tokio::select! { output = meshctl.wait_with_output() => output?, never = hang_up => never };
        self.await_no_calls().await?;
        Ok((output.status.success(), hint + "\n" + &String::from_utf8(output.stdout)?))
    }

    /// Another caller dials the same number, and is routed.
    async fn serve_a_customer(&self) -> Result<()> {
        let call = self.dial(CUSTOMER);
        let is_answered = async || Ok(self.phone.live().pop().and_then(|call| call.codec));
        eventually("the customer is answered", SOON, is_answered).await?;
        self.phone.hang_up(call);
        self.await_no_calls().await
    }

    async fn await_no_calls(&self) -> Result<()> {
        eventually("the call is over", SOON, async || {
            Ok(self.phone.live().is_empty().then_some(()))
        })
        .await
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.proxy.log()).unwrap_or_default()
    }
}

fn next_command(printed: &str) -> Option<&str> {
    printed.split_once("Next: ")?.1.lines().next()
}

async fn doctor(scene: &Scene, subject: &str) -> Result<String> {
    Ok(String::from_utf8(scene.mesh.meshctl_command(&["doctor", subject]).output().await?.stdout)?)
}

async fn prove_a_carrier_that_follows(scene: &Scene) -> Result<()> {
    let carrier = Carrier::start(scene, "follows", "fra1").await?;
    let mut printed = doctor(scene, "follows").await?;
    for (direction, from, to) in [
        ("outbound", "iad1", "fra1"),
        ("outbound", "fra1", "iad1"),
        ("outbound", "fra1", "sin1"),
        ("inbound", "fra1", "iad1"),
        ("inbound", "fra1", "sin1"),
    ] {
        ensure!(printed.contains("unproved"), "{printed}");
        let passed;
        (passed, printed) = carrier.test(next_command(&printed).context(printed.clone())?).await?;
        let expected = format!("{direction} failover from {from} to {to} proved");
        ensure!(passed && printed.contains(&expected), "{printed}\n{}", carrier.log());
    }
    ensure!(printed.ends_with("Failover of trunk follows: proved.\n"), "{printed}");
    Ok(())
}

async fn fail_a_carrier_that_keeps_the_first_pop(scene: &Scene) -> Result<()> {
    let carrier = Carrier::start(scene, "twnat", "sin1").await?;
    let test = "meshctl trunks test twnat --failover --standby sin1";
    let (passed, printed) =
        carrier.test(&format!("{test} --inbound --from YOUR_PHONE --to YOUR_NUMBER")).await?;
    ensure!(
        passed && printed.contains("waits 120 s at fra1 or iad1"),
        "{printed}\n{}",
        carrier.log()
    );
    ensure!(printed.contains("Failover of trunk twnat: unproved."), "{printed}");
    let (passed, printed) = carrier.test(&format!("{test} --to YOUR_PHONE")).await?;
    for said in ["sent its BYE to fra1, not sin1", "15 s late", "Failover of trunk twnat: failed."]
    {
        ensure!(!passed && printed.contains(said), "{printed}\n{}", carrier.log());
    }
    Ok(())
}

#[test]
fn kamailio_is_proved_until_the_hosts_change_unless_its_route_keeps_the_first_pop() {
    run(async {
        let mut scene = Scene::with(|plan| plan.control.truncate(1), |_| {}).await?;
        let _hotline = Agent::start(Config::new((scene.carrier("iad1")?, SIP_PORT).into()))?;
        tokio::try_join!(
            prove_a_carrier_that_follows(&scene),
            fail_a_carrier_that_keeps_the_first_pop(&scene)
        )?;
        let is_routed = |cdr: &&Value| cdr["trunk_out"] == "carrier-iad1";
        let callers: Vec<_> =
            scene.cdrs("fra1")?.iter().filter(is_routed).map(|cdr| cdr["from"].clone()).collect();
        assert_eq!(callers, [CUSTOMER; 3]);

        let (_, report) = json(&scene, "doctor").await?;
        for said in ["failover_test_failed", "follows at iad1, twnat at iad1"] {
            assert!(report.to_string().contains(said), "{report}");
        }
        let printed = doctor(&scene, "follows").await?;
        assert!(printed.contains("Failover proved: follows ("), "{printed}");

        scene.mesh.meshctl_line("routes delete to-656").await?;
        scene.mesh.meshctl_line("trunks delete carrier-sin1").await?;
        scene.mesh.kill(&Node::pop("sin1"))?;
        let is_gone = async || Ok(scene.mesh.meshctl_line("pops remove sin1 --dry-run").await.ok());
        eventually("sin1 is gone", MOVED, is_gone).await?;
        scene.mesh.meshctl_line("pops remove sin1").await?;
        let printed = doctor(&scene, "follows").await?;
        for said in
            ["Failover unproved: follows.", "expired", "outbound to fra1, iad1; inbound to iad1."]
        {
            assert!(printed.contains(said), "{printed}");
        }
        Ok(())
    });
}
