//! Failover with carriers' own software as the trunk. Anna is at fra1, and Bert is a subscriber of the carrier at
//! iad1. Each calls the other, iad1 is drained or killed, and Bert hangs up both calls.

mod centre;
mod pair;

use std::any::Any;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::tones::TonePhone;
use chaos::endpoint::{self, Agent, Bye, Config, Dial, End};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::Value;
use tests::peers::asterisk::Pbx;
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tests::peers::rtpengine;
use tests::scene::{SOON, Scene};

use crate::interop::beside;
use crate::moved::MOVED;
use crate::run;

#[test]
fn asterisk_follows_a_drain_and_a_failover_over_tls_with_srtp() {
    run(follows(Software::Asterisk, Transport::Tls));
}

#[test]
fn kamailio_and_rtpengine_follow_a_drain_and_a_failover_over_udp() {
    run(follows(Software::Kamailio, Transport::Udp));
}

#[test]
fn long_asterisk_follows_a_drain_and_a_failover_over_udp() {
    run(follows(Software::Asterisk, Transport::Udp));
}

#[test]
fn long_kamailio_and_rtpengine_follow_a_drain_and_a_failover_over_tls_with_srtp() {
    run(follows(Software::Kamailio, Transport::Tls));
}

async fn follows(software: Software, transport: Transport) -> Result<()> {
    let mut stage = Stage::start(software, transport, Pops::Single).await?;

    let calls = stage.call_both_ways(1).await?;
    stage.scene.mesh.meshctl_line("pops drain iad1 --wait-at-most 20s").await?;
    stage.talk_and_hang_up(&calls).await.context("after the drain")?;
    stage.scene.mesh.meshctl_line("pops uncordon iad1").await?;

    let calls = stage.call_both_ways(2).await?;
    stage.scene.mesh.kill(&Node::pop("iad1"))?;
    stage.talk_and_hang_up(&calls).await.context("after the kill")
}

#[derive(Clone, Copy)]
enum Software {
    Asterisk,
    Kamailio,
}

#[derive(Clone, Copy, PartialEq)]
enum Transport {
    Udp,
    /// With SRTP.
    Tls,
}

/// What the carrier is connected to.
#[derive(Clone, Copy, PartialEq)]
enum Pops {
    Single,
    /// A single POP whose calls the carrier does not follow, though fra1 may place new ones.
    Unmoved,
    Pair,
}

/// One end of a call.
struct Party {
    number: String,
    phone: TonePhone,
}

struct Call {
    anna: Party,
    bert: Party,
}

struct Stage {
    anna: Agent,
    bert: Agent,
    carrier: SocketAddr,
    pops: Pops,
    /// Of the carrier's SIP server.
    log: PathBuf,
    _processes: Box<dyn Any>,
    scene: Scene,
}

impl Stage {
    async fn start(software: Software, transport: Transport, pops: Pops) -> Result<Self> {
        Self::start_with(software, transport, pops, |_| {}).await
    }

    async fn start_with(
        software: Software,
        transport: Transport,
        pops: Pops,
        change: fn(&mut Topology),
    ) -> Result<Self> {
        let scene = start_mesh(transport, pops, change).await?;
        let mesh = &scene.mesh;
        let site = mesh.site("iad1")?;
        let subscriber = SocketAddr::new(beside(site.carrier), SIP_PORT);
        let (name, pop, encryption, profile) = match transport {
            Transport::Udp => ("udp", site.sip, "no", "RTP/AVP"),
            Transport::Tls => ("tls", site.sip_tls(), "sdes", "RTP/SAVP"),
        };
        let certificate = mesh.carrier_certificate("carrier", &[&site.carrier.to_string()])?;
        let values = Values::of_certificate(&certificate)
            .with("transport", name)
            .with("pop", pop)
            .with("pops", pop_addresses(mesh).join(","))
            .with("encryption", encryption)
            .with("profile", profile)
            .with("reinvites", if pops == Pops::Single { "relayed" } else { "refused" })
            .with("subscriber", subscriber);
        let dir = mesh.dir();
        let (log, processes): (_, Box<dyn Any>) = match software {
            Software::Asterisk => {
                let pbx = Pbx::start_as(dir, "carrier", site.carrier, values).await?;
                (pbx.log().to_owned(), Box::new(pbx))
            }
            Software::Kamailio => {
                let media = rtpengine::start(dir, site.carrier, 30_000..=30_999).await?;
                let proxy = Kamailio::start(dir, "media", site.carrier, values).await?;
                (proxy.log().to_owned(), Box::new((media, proxy)))
            }
        };
        provision(&scene, transport, pops).await?;
        let start = |config| Agent::start(Config { wraps_soon: pops == Pops::Pair, ..config });
        Ok(Self {
            anna: start(Config::beside(mesh.site("fra1")?, SIP_PORT))?,
            bert: start(Config::new(subscriber))?,
            carrier: SocketAddr::new(site.carrier, SIP_PORT),
            pops,
            log,
            _processes: processes,
            scene,
        })
    }

    async fn call_both_ways(&self, round: u16) -> Result<[Call; 2]> {
        eventually("iad1 takes calls", SOON, async || {
            Ok(chaos::lab::admin::get(self.scene.mesh.site("iad1")?.admin, "/standing").await.ok())
        })
        .await?;
        let calls = [2 * round, 2 * round + 1].map(|n| {
            let party = |agent: &Agent, prefix, hz| {
                let party = Party { number: format!("{prefix}{n}"), phone: TonePhone::new(hz) };
                agent.add_tone(&party.number, party.phone.clone());
                party
            };
            let anna = party(&self.anna, "+49301234567", 300 + 100 * n);
            Call { anna, bert: party(&self.bert, "+1202555012", 1_300 + 100 * n) }
        });
        let [outbound, inbound] = &calls;
        let fra1 = self.scene.sip("fra1")?;
        self.anna.dial(Dial::new(fra1, &outbound.anna.number, &outbound.bert.number, Codec::Pcmu));
        let dial = Dial::new(self.carrier, &inbound.bert.number, &inbound.anna.number, Codec::Pcmu);
        self.bert.dial(dial);
        hear_each_other(&calls).await.context("before the fault")?;
        Ok(calls)
    }

    async fn talk_and_hang_up(&self, calls: &[Call; 2]) -> Result<()> {
        hear_each_other(calls).await?;
        self.bert.hang_up_all();
        wait_for_byes(&self.anna, calls.len()).await?;

        let [outbound, inbound] = calls;
        self.check_cdr(&outbound.bert.number, "fra1", "callee_hung_up").await?;
        let pop = if self.pops == Pops::Pair { "iad1" } else { "fra1" };
        self.check_cdr(&inbound.anna.number, pop, "caller_hung_up").await
    }

    /// The call has one billable CDR, which the POP wrote that has the caller's leg now.
    async fn check_cdr(&self, to: &str, pop: &str, cause: &str) -> Result<()> {
        let records = eventually("the CDR is written", SOON, async || {
            let records = self.scene.mesh.sites().iter().map(|site| self.scene.cdrs(&site.id));
            let records = records.collect::<Result<Vec<_>>>()?.concat();
            let is_billable = |record: &Value| record["to"] == to && record["role"] != "egress";
            Ok(Some(Vec::from_iter(records.into_iter().filter(is_billable)))
                .filter(|r| !r.is_empty()))
        })
        .await?;
        let found = Vec::from_iter(records.iter().map(|r| [&r["pop"], &r["role"], &r["cause"]]));
        let role = if self.pops == Pops::Pair { "ingress" } else { "local" };
        ensure!(found == [[pop, role, cause]], "{records:?}");
        Ok(())
    }
}

async fn wait_for_byes(phone: &Agent, calls: usize) -> Result<()> {
    let mut reports = Vec::new();
    eventually("the BYEs arrive", SOON, async || {
        reports.extend(phone.reports()?);
        Ok((reports.len() == calls).then_some(()))
    })
    .await?;
    for report in reports {
        let is_hung_up = matches!(report.bye, Some(Bye::Received(_)));
        ensure!(is_hung_up && report.end == End::Completed, "{:?}", report.end);
    }
    Ok(())
}

fn pop_addresses(mesh: &Mesh) -> Vec<String> {
    mesh.sites().iter().map(|site| site.sip.ip().to_string()).collect()
}

/// As the carriers' guide asks, each certificate has every name that the carrier dials.
async fn start_mesh(transport: Transport, pops: Pops, change: fn(&mut Topology)) -> Result<Scene> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(2);
    if pops == Pops::Pair {
        plan.pops.push(("iad2".into(), "us".into()));
        plan.pairs.push(["iad1".into(), "iad2".into()]);
    }
    plan.sip_tls = transport == Transport::Tls;
    change(&mut plan);
    let mesh = Mesh::prepare(&plan)?;
    let addresses = pop_addresses(&mesh);
    for site in mesh.sites() {
        mesh.carrier_certificate(&site.id, &Vec::from_iter(addresses.iter().map(String::as_str)))?;
    }
    Ok(Scene { mesh: mesh.bring_up().await?, revision: 0 })
}

async fn provision(scene: &Scene, transport: Transport, pops: Pops) -> Result<()> {
    let mut revision = 0;
    for (pop, prefix) in [("fra1", "4930"), ("iad1", "1202")] {
        let host = scene.carrier(pop)?;
        let names = match (pop, pops) {
            ("iad1", Pops::Pair) => "iad1,iad2",
            ("iad1", Pops::Unmoved) => "iad1,fra1",
            _ => pop,
        };
        // On loopback, the carrier's connections come from 127.0.0.1.
        let mut put = format!(
            "trunks put carrier-{pop} --pop {names} --accepts * --host {host} \
             --set failover.first_response_ms=32000 --source {host}"
        );
        if pop == "iad1" && transport == Transport::Tls {
            let roots = scene.mesh.dir().join("sip-pki/ca.pem");
            put += ",127.0.0.1 --transport tls --srtp required";
            put += &format!(" --set tls.roots=@{}", roots.display());
        }
        if pop == "iad1" && pops != Pops::Single {
            put += " --set failover.reinvite=false";
        }
        scene.mesh.meshctl_line(&put).await?;
        revision = scene.route(prefix, &[pop]).await?;
    }
    scene.mesh.in_view(revision, SOON).await
}

/// Waits until everybody has heard a second of the other's tone, from now on.
async fn hear_each_other(calls: &[Call]) -> Result<()> {
    let since = endpoint::now();
    let directions =
        calls.iter().flat_map(|call| [(&call.anna, &call.bert), (&call.bert, &call.anna)]);
    for (listener, speaker) in directions {
        eventually(&format!("{} hears {}", listener.number, speaker.number), MOVED, async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let frames =
                listener.phone.hearing().times(speaker.phone.hz, &(since..endpoint::now()));
            Ok((frames.len() >= 50).then_some(()))
        })
        .await?;
    }
    Ok(())
}
