//! Kamailio at iad1 as a carrier that refuses foreign caller IDs, and certificates that are only for servers.
//! A customer calls at fra1, whose menu forwards the call through that carrier.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Apps, Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::pki::Authority;
use chaos::wait::eventually;
use pop_media::codec::Codec;
use tests::peers::config::Values;
use tests::peers::kamailio::Kamailio;
use tests::scene::{IAD, Scene};

use super::beside;
use crate::machine::{TIMEOUT, logged};
use crate::run;

const HOTLINE: &str = "+493023125000";
const CUSTOMER: &str = "+493012345678";

struct Stage {
    customer: Agent,
    callee: Agent,
    carrier: Kamailio,
    scene: Scene,
}

#[test]
fn a_call_is_forwarded_with_an_own_number_and_without_a_client_certificate() {
    run(async {
        let mut stage = Stage::start().await?;
        let log = stage.carrier.log().to_owned();
        let printed = || std::fs::read_to_string(&log).unwrap_or_default();
        stage.follow_advice_on_the_certificate().await.with_context(printed)?;
        stage.follow_advice_on_the_caller_id().await.with_context(printed)?;
        stage.forward_and_fail_over().await.with_context(printed)
    });
}

impl Stage {
    async fn start() -> Result<Self> {
        let mut plan = Topology::three_regions(&bin_dir()?);
        plan.control.truncate(1);
        plan.pops.truncate(2);
        plan.sip_tls = true;
        plan.apps = Apps { children: vec!["fra1".into()], ..Apps::default() };
        let mesh = Mesh::prepare(&plan)?;
        // Its files replace those of the lab's authority.
        let authority = Authority::new("public", &mesh.dir().join("sip-pki"))?;
        for site in mesh.sites() {
            authority.issue_for_servers(&site.id, &[&site.sip.ip().to_string()])?;
        }
        let scene = Scene { mesh: mesh.bring_up().await?, revision: 0 };
        let dir = scene.mesh.dir();
        let [inbound, host] = [scene.carrier("fra1")?, scene.carrier("iad1")?];
        let subscriber = SocketAddr::new(beside(host), SIP_PORT);
        let files = authority.issue_for_servers("carrier", &[&host.to_string()])?;
        let values = Values::of_certificate(&files).with("own", HOTLINE);
        let stage = Self {
            carrier: Kamailio::start(dir, "strict", host, values.with("subscriber", subscriber))
                .await?,
            customer: Agent::start(Config::beside(scene.mesh.site("fra1")?, SIP_PORT))?,
            callee: Agent::start(Config::new(subscriber))?,
            scene,
        };

        let menu = stage.scene.mesh.dir().join("menu.toml");
        std::fs::write(&menu, format!("languages = ['en']\nsteps.start.dial = ['{IAD}']"))?;
        stage.scene.mesh.client().import("de", &[HOTLINE.into()]).await?;
        stage
            .operate(&[
                "tenants put acme --destinations +1202",
                &format!("menus put line {} --tenant acme", menu.display()),
                &format!("numbers allocate {HOTLINE} --tenant acme --to app/line"),
                &format!("trunks put inbound --pop fra1 --source {inbound} --may-call own"),
                // It is a trunk of Twilio's as release 0.4.0 made it.
                &format!(
                    "trunks put strict --like twilio --set identity.own_caller_only= --pop iad1 \
                     --accepts * --host {host} --source {host},{} --may-call own --transport tls \
                     --set tls.roots=@{} --set failover.first_response_ms=32000",
                    subscriber.ip(),
                    files.ca.display()
                ),
                "routes put us --prefix 1202 --to strict",
            ])
            .await?;
        Ok(stage)
    }

    /// Runs commands, and waits until all nodes know what they changed.
    async fn operate(&self, lines: &[&str]) -> Result<()> {
        let mesh = &self.scene.mesh;
        for line in lines {
            mesh.meshctl_line(line).await?;
        }
        mesh.in_view(mesh.client().pops().await?.header.unwrap_or_default().revision, TIMEOUT).await
    }

    /// Returns what a command prints that must fail.
    async fn complaint_of(&self, line: &str) -> Result<String> {
        let words = Vec::from_iter(line.split(' '));
        let output = self.scene.mesh.meshctl_command(&words).output().await?;
        ensure!(!output.status.success(), "{line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn follow_advice_on_the_certificate(&self) -> Result<()> {
        let printed = self.complaint_of(&format!("trunks test strict --from {HOTLINE}")).await?;
        ensure!(printed.contains("not valid for client authentication"), "{printed}");
        ensure!(printed.contains("set tls.certificate=none"), "{printed}");
        ensure!(!printed.contains("whole chain"), "{printed}");
        self.operate(&["trunks set strict tls.certificate=none"]).await?;

        // The carrier is reached, and refuses the anonymous call.
        let printed = self.complaint_of("trunks test strict").await?;
        ensure!(printed.contains("403 Forbidden") && printed.contains("tls ok"), "{printed}");
        logged(self.carrier.log(), "OPTIONS by tls").await.map(drop)
    }

    fn call_hotline(&self) -> Result<u64> {
        Ok(self.customer.dial(Dial::new(self.scene.sip("fra1")?, CUSTOMER, HOTLINE, Codec::Pcmu)))
    }

    async fn follow_advice_on_the_caller_id(&self) -> Result<()> {
        self.call_hotline()?;
        self.call_hotline()?;
        let refused = async || {
            let records = self.scene.cdrs("iad1")?.into_iter();
            Ok((records.filter(|cdr| cdr["to"] == IAD && cdr["from"] == CUSTOMER).count() == 2)
                .then_some(()))
        };
        eventually("the carrier refuses both calls", TIMEOUT, refused).await?;
        self.customer.hang_up_all();
        let printed = self.complaint_of("doctor").await?;
        ensure!(printed.contains("trunks set strict identity.own_caller_only=true"), "{printed}");
        self.operate(&["trunks set strict --like twilio"]).await
    }

    async fn forward_and_fail_over(&mut self) -> Result<()> {
        self.call_hotline()?;
        let heard = async || Ok(self.callee.live().into_iter().find(|call| call.received > 50));
        let call = eventually("the callee hears the customer", TIMEOUT, heard).await?;
        ensure!((&*call.from, &*call.to) == (HOTLINE, IAD), "{call:?}");

        self.scene.mesh.kill(&Node::pop("iad1"))?;
        let standby = self.scene.sip("fra1")?.ip();
        logged(self.carrier.log(), &format!("ACK by tls from {standby}")).await?;
        self.callee.hang_up_all();
        let ended = async || {
            let mut records = self.scene.cdrs("fra1")?.into_iter();
            Ok(records.find(|cdr| cdr["to"] == IAD && cdr["cause"] == "callee_hung_up"))
        };
        let record = eventually("the carrier's BYE arrives", TIMEOUT, ended).await?;
        ensure!(record["from"] == CUSTOMER, "{record}");

        let register = "trunks set strict pops=fra1 outbound_auth=acme:secret register.on=true";
        self.scene.mesh.meshctl_line(register).await?;
        logged(self.carrier.log(), &format!("REGISTER by tls from {standby}")).await.map(drop)
    }
}
