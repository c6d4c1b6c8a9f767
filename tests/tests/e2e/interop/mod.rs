//! What carriers and PBXs do every day, done by the real programs. Anna's phone is at fra1, the peer
//! under test at iad1, and calls are forwarded to Carl at fra1.

mod asterisk;
mod fax;
mod kamailio;
mod nat;
mod phones;
mod strict;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use chaos::lab::{Mesh, Topology, bin_dir};
use chaos::pki::Files;
use chaos::wait::eventually;
use tests::peers::baresip::{Baresip, Phone};
use tests::peers::tone;
use tests::scene::{FRA, SIN, Scene};

use crate::machine::TIMEOUT;

/// The tone of each party, in Hz.
const ANNA: u16 = 400;
const BERT: u16 = 550;
const CARL: u16 = 750;
const ANNOUNCEMENT: u16 = 1_000;
/// Asterisk and Kamailio forward this number to Carl.
const FORWARDED: &str = "+12025550102";

/// Two POPs that speak TLS, and Anna, who does not.
struct Stage {
    anna: Baresip,
    scene: Scene,
    /// Address and certificate of the peer under test.
    peer: IpAddr,
    certificate: Files,
    /// Where that peer reaches iad1 by TLS.
    pop: SocketAddr,
}

impl Stage {
    async fn start() -> Result<Self> {
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.control.truncate(1);
        plan.pops.truncate(2);
        plan.sip_tls = true;
        let scene = Scene { mesh: Mesh::start(&plan).await?, revision: 0 };
        let home = scene.carrier("fra1")?;
        let peer = scene.carrier("iad1")?;
        connect(&scene, "anna", FRA, &flags("fra1", home)).await?;
        let anna = Phone { number: FRA, tone: Some(ANNA), ..Phone::new("anna", home, 40_000) };
        Ok(Self {
            anna: anna.start(scene.mesh.dir()).await?,
            certificate: scene.mesh.carrier_certificate("peer", &[&peer.to_string()])?,
            pop: scene.mesh.site("iad1")?.sip_tls(),
            peer,
            scene,
        })
    }

    /// Gives the peer the numbers +1202…, on a trunk with TLS, SRTP and these flags.
    async fn connect_peer(&self, more: &str) -> Result<()> {
        let mut flags = flags("iad1", self.peer);
        flags.extend(words(&format!("--transport tls --srtp required {more} --set")));
        flags.push(format!("tls.roots={}", self.scene.mesh.sip_roots()?));
        connect(&self.scene, "peer", "+1202", &flags).await
    }

    /// Anna dials.
    async fn dial(&mut self, number: &str) -> Result<()> {
        self.anna.dial(&format!("sip:{number}@{}", self.scene.sip("fra1")?)).await
    }

    /// Anna and Bert call each other in turn; Bert dials `uri`.
    async fn call_both_ways(&mut self, bert: &mut Baresip, uri: &str) -> Result<()> {
        self.dial(tests::scene::IAD).await?;
        converse(&mut self.anna, ANNA, bert, BERT).await.context("Anna calls")?;
        bert.dial(uri).await?;
        converse(bert, BERT, &mut self.anna, ANNA).await.context("Bert calls")
    }

    /// Anna calls the forwarded number. She is told so, and Carl learns who calls and who forwarded.
    async fn call_forwarded(&mut self) -> Result<()> {
        let address = beside(self.scene.carrier("fra1")?);
        let flags = [flags("fra1", address), words("--set identity.trust=out")].concat();
        connect(&self.scene, "carl", SIN, &flags).await?;
        let carl = Phone { number: SIN, tone: Some(CARL), ..Phone::new("carl", address, 40_400) };
        let mut carl = carl.start(self.scene.mesh.dir()).await?;
        self.dial(FORWARDED).await?;
        converse(&mut self.anna, ANNA, &mut carl, CARL).await?;
        self.anna.logs("SIP/2.0 181 ", 0).await?;
        let log = carl.log();
        for (header, number) in [("P-Asserted-Identity:", FRA), ("Diversion:", FORWARDED)] {
            let found = log.lines().any(|line| line.starts_with(header) && line.contains(number));
            ensure!(found, "no {header} {number} in:\n{log}");
        }
        Ok(())
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Of a plain trunk. On loopback, baresip's media and most connections come from 127.0.0.1.
fn flags(pop: &str, host: IpAddr) -> Vec<String> {
    words(&format!("--pop {pop} --host {host} --source {host},127.0.0.1"))
}

/// A free address next to a carrier's.
pub(crate) fn beside(carrier: IpAddr) -> IpAddr {
    let IpAddr::V4(carrier) = carrier else { unreachable!("the lab has IPv4 addresses") };
    Ipv4Addr::from_bits(carrier.to_bits() + 1).into()
}

/// Puts a trunk as an operator does, routes a prefix to it, and waits until the POPs know.
async fn connect(scene: &Scene, name: &str, prefix: &str, flags: &[String]) -> Result<()> {
    let trunk = format!("carrier-{name}");
    // The peer may be slow, or still starting.
    let mut put = vec!["trunks", "put", &trunk, "--set", "failover.first_response_ms=32000"];
    put.extend(flags.iter().map(String::as_str));
    scene.mesh.meshctl(&put).await?;
    let revision = scene.route(prefix.trim_start_matches('+'), &[name]).await?;
    scene.mesh.in_view(revision, TIMEOUT).await
}

async fn hear(phone: &Baresip, hz: u16) -> Result<()> {
    tone::hear(phone, hz, TIMEOUT).await.with_context(|| phone.log())
}

/// A dialled call is answered, each side holds and resumes it, and the callee hangs up.
async fn converse(
    caller: &mut Baresip,
    callers_tone: u16,
    callee: &mut Baresip,
    callees_tone: u16,
) -> Result<()> {
    caller.event("CALL_ESTABLISHED", TIMEOUT).await?;
    callee.event("CALL_ESTABLISHED", TIMEOUT).await?;
    tokio::try_join!(hear(caller, callees_tone), hear(callee, callers_tone))?;
    hold_and_resume(caller, callee).await.context("the caller holds")?;
    hold_and_resume(callee, caller).await.context("the callee holds")?;
    callee.hang_up().await?;
    caller.closed(TIMEOUT).await
}

async fn hold_and_resume(holder: &mut Baresip, held: &mut Baresip) -> Result<()> {
    for (command, direction) in [("hold", "a=sendonly"), ("resume", "a=sendrecv")] {
        let from = held.log().len();
        reinvite(holder, command).await?;
        wait_for_ack(held, from, direction).await?;
    }
    tokio::try_join!(receive_media(holder), receive_media(held)).map(drop)
}

/// Waits for half a second of packets: after a hold baresip records nothing that could be heard.
async fn receive_media(phone: &mut Baresip) -> Result<()> {
    let enough = phone.packets_received().await? + 25;
    let arrived = async || Ok((phone.packets_received().await? >= enough).then_some(()));
    let arrived = eventually("media flows again", TIMEOUT, arrived).await;
    arrived.with_context(|| phone.log())
}

/// Types `hold` or `resume`, and waits until that is settled.
async fn reinvite(phone: &mut Baresip, command: &str) -> Result<()> {
    let from = phone.log().len();
    phone.command(command, "").await?;
    wait_for_ack(phone, from, if command == "hold" { "a=recvonly" } else { "a=sendrecv" }).await
}

/// Waits until a phone's log, after `from` bytes, has this line of SDP and then an ACK.
async fn wait_for_ack(phone: &Baresip, from: usize, line: &str) -> Result<()> {
    let news = || phone.log().split_off(from);
    let settled = async || Ok(news().split_once(line).and_then(|(_, rest)| rest.find("ACK sip:")));
    eventually(line, TIMEOUT, settled).await.map(drop).with_context(news)
}
