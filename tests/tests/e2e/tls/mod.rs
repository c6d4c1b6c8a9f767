//! SIP over TLS, with OpenSSL as the peer: several stories on one POP, under one call that must outlast them.

mod torture;

use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::endpoint::{Agent, Config, Dial, End};
use chaos::lab::{Mesh, Node, SIP_TLS_PORT, Topology, bin_dir};
use chaos::pki::{Authority, Files};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use proto::control::Trunk;
use tests::scene::{FRA, IAD, Scene};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use crate::run;

const TIMEOUT: Duration = Duration::from_secs(30);
/// What an INVITE gets that was admitted, since its number has no route.
const ADMITTED: &str = "SIP/2.0 404 Not Found";
const REFUSED: &str = "SIP/2.0 403 Forbidden";

struct Stage {
    scene: Scene,
    pop: SocketAddr,
    /// The address of OpenSSL, and its certificate for `peer.test`.
    peer: IpAddr,
    files: Files,
    agent: Agent,
}

#[test]
fn carriers_speak_tls() {
    run(async {
        let stage = Stage::start().await?;
        let call = stage.dial(FRA);
        stage
            .wait_for_metric("the call is up", "pop_srtp_opened_packets_total", |n| n > 0.0)
            .await?;
        stage.put("openssl", stage.peer, "").await?;
        rfc5246_a_caller_must_show_its_certificate_where_the_trunk_says_so(&stage).await?;
        rfc8446_a_trunk_may_insist_on_the_newer_version(&stage).await?;
        rfc6066_the_name_chooses_certificate_and_trunk(&stage).await?;
        certificates_change_under_calls(&stage).await?;
        a_callee_is_checked_and_its_connection_reused(&stage).await?;
        open_connections_follow_their_trunk(&stage).await?;
        rfc3581_check_compares_with_what_a_peer_sees(&stage).await?;
        torture::judge_answers(&stage).await?;
        assert_eq!(stage.agent.live().iter().filter(|live| live.to == FRA).count(), 2);
        stage.agent.hang_up(call);
        let mut ends = Vec::new();
        eventually("the call ends", TIMEOUT, async || {
            let reports = stage.agent.reports()?.into_iter();
            ends.extend(reports.filter(|report| report.to == FRA).map(|report| report.end));
            Ok((ends.len() == 2).then_some(()))
        })
        .await?;
        assert_eq!(ends, [End::Completed, End::Completed]);
        Ok(())
    });
}

async fn rfc5246_a_caller_must_show_its_certificate_where_the_trunk_says_so(
    stage: &Stage,
) -> Result<()> {
    assert_eq!(stage.invite("-tls1_2").await?, ADMITTED);
    stage.put("openssl", stage.peer, "tls.mutual=true tls.names=peer.test").await?;
    let mesh = &stage.scene.mesh;
    let misnamed = mesh.carrier_certificate("misnamed", &["other.test"])?;
    let foreign = Authority::new("SIP", &mesh.dir().join("foreign"))?
        .issue_for_hosts("peer", &["peer.test"])?;
    for version in ["-tls1_2", "-tls1_3"] {
        assert_eq!(stage.invite(version).await?, REFUSED);
        for (files, answer) in [(&stage.files, ADMITTED), (&misnamed, REFUSED), (&foreign, REFUSED)]
        {
            assert_eq!(stage.invite(&format!("{version} {}", show(files, ""))).await?, answer);
        }
    }
    stage.wait_for_log("it presented no certificate").await
}

async fn rfc8446_a_trunk_may_insist_on_the_newer_version(stage: &Stage) -> Result<()> {
    stage.put("openssl", stage.peer, "tls.only_tls13=true").await?;
    assert_eq!(stage.invite("-tls1_2").await?, REFUSED);
    assert_eq!(stage.invite("-tls1_3").await?, ADMITTED);
    Ok(())
}

async fn rfc6066_the_name_chooses_certificate_and_trunk(stage: &Stage) -> Result<()> {
    stage.put("openssl", stage.peer, "matching.tls_names=second.test").await?;
    assert_eq!(
        stage.invite("-servername second.test -verify_hostname second.test").await?,
        ADMITTED
    );
    assert_eq!(
        stage.invite("-servername other.test -verify_hostname fra1.sip.test").await?,
        REFUSED
    );
    Ok(())
}

async fn certificates_change_under_calls(stage: &Stage) -> Result<()> {
    let renewed = "-servername second.test -verify_hostname renewed.test";
    assert!(stage.invite(renewed).await.is_err());
    std::fs::write(stage.files.key.with_file_name("second.key"), "half written")?;
    stage.wait_for_log("cannot reload the SIP certificates").await?;
    assert_eq!(
        stage.invite("-servername second.test -verify_hostname second.test").await?,
        ADMITTED
    );
    stage.scene.mesh.carrier_certificate("second", &["second.test", "renewed.test"])?;
    stage.wait_for_log("new SIP certificates are in use").await?;
    assert_eq!(stage.invite(renewed).await?, ADMITTED);
    stage
        .wait_for_metric("the end is told", "pop_sip_certificate_left_seconds", |left| left > 0.0)
        .await
}

/// The server takes one connection at a time, shows the right certificate only if it is asked for it, and
/// wants the POP's second one.
async fn a_callee_is_checked_and_its_connection_reused(stage: &Stage) -> Result<()> {
    let mesh = &stage.scene.mesh;
    let peer = stage.peer;
    let usual = show(&mesh.carrier_certificate("usual", &["other.test"])?, "");
    let named = format!("-servername peer.test {}", show(&stage.files, "2"));
    let wants = "-tls1_2 -Verify 1 -verify_hostname second.test";
    let mut server =
        stage.openssl(&format!("s_server -accept {peer}:5061 {usual} {named} {wants}"))?;
    read_lines(&mut server, "ACCEPT", 1).await?;
    for (settings, words) in [
        ("", "its certificate is for other.test"),
        ("tls.server_name=peer.test", "it refuses our certificate"),
        ("tls.only_tls13=true", "no TLS version or cipher in common"),
    ] {
        stage.put("openssl", peer, settings).await?;
        let printed = mesh.meshctl_command(&["trunks", "test", "carrier-openssl"]).output().await?;
        assert!(String::from_utf8_lossy(&printed.stdout).contains(words), "{printed:?}");
    }
    stage.scene.route("1202", &["openssl"]).await?;
    stage
        .put("openssl", peer, "tls.server_name=peer.test tls.certificate=second.test tls.sips=true")
        .await?;
    stage.dial(IAD);
    stage.dial(IAD);
    read_lines(&mut server, &format!("INVITE sips:{IAD}@"), 2).await.map(drop)
}

/// The agent has a connection in each direction, both made when its name was still the right one.
async fn open_connections_follow_their_trunk(stage: &Stage) -> Result<()> {
    let agent = stage.agent.address().ip();
    stage.put("agent", agent, "tls.mutual=true tls.server_name=moved.test").await?;
    let printed =
        stage.scene.mesh.meshctl_command(&["trunks", "test", "carrier-agent"]).output().await?;
    assert!(String::from_utf8_lossy(&printed.stdout).contains("not for moved.test"), "{printed:?}");
    stage.dial(FRA);
    eventually("the agent is refused", TIMEOUT, async || {
        Ok(stage
            .agent
            .reports()?
            .iter()
            .any(|report| report.end == End::Refused(403))
            .then_some(()))
    })
    .await?;
    stage.put("agent", agent, "tls.mutual=true").await
}

async fn rfc3581_check_compares_with_what_a_peer_sees(stage: &Stage) -> Result<()> {
    let mesh = &stage.scene.mesh;
    let peer = SocketAddr::new(stage.peer, 5070);
    let _server = Agent::start(Config::new(peer))?;
    let text = std::fs::read_to_string(mesh.config(&Node::pop("fra1")))?;
    let file = mesh.dir().join("checked.toml");
    for (advertise, words) in [
        ("", "as advertised to carriers"),
        ("advertise = '127.9.9.9'", "but [media] advertises 127.9.9.9"),
    ] {
        std::fs::write(&file, text.replace("[media]", &format!("[media]\n{advertise}")))?;
        let mut check = Command::new(mesh.bin_dir().join("pop-node"));
        let output = check
            .args(["check", "--peer", &peer.to_string(), "--config"])
            .arg(&file)
            .output()
            .await?;
        let printed = String::from_utf8(output.stderr)?;
        assert!(printed.contains(&format!("sees {}, {words}", stage.pop.ip())), "{printed}");
        assert_eq!(output.status.success(), advertise.is_empty(), "{printed}");
    }
    Ok(())
}

fn show(files: &Files, which: &str) -> String {
    format!("-cert{which} {} -key{which} {}", files.cert.display(), files.key.display())
}

/// Waits for so many lines with this beginning, and returns the last.
async fn read_lines(openssl: &mut Child, beginning: &str, mut count: usize) -> Result<String> {
    let mut lines = BufReader::new(openssl.stdout.as_mut().context("no output")?).lines();
    loop {
        let line = tokio::time::timeout(TIMEOUT, lines.next_line()).await.ok().transpose()?;
        let line = line.flatten().with_context(|| format!("OpenSSL did not get {beginning}"))?;
        count -= usize::from(line.starts_with(beginning));
        if count == 0 {
            return Ok(line);
        }
    }
}

impl Stage {
    /// The POP has a second certificate, and the lab's authority is the one that its system trusts.
    async fn start() -> Result<Self> {
        let mut plan = Topology { sip_tls: true, ..Topology::three_regions(&bin_dir()?) };
        plan.control.truncate(1);
        plan.pops.truncate(1);
        let mut mesh = Mesh::prepare(&plan)?;
        let node = Node::pop("fra1");
        let Files { ca, cert, key } = mesh.carrier_certificate("second", &["second.test"])?;
        let text = std::fs::read_to_string(mesh.config(&node))?;
        let text = format!("{text}\n[[sip.certificate]]\ncert = {cert:?}\nkey = {key:?}\n");
        std::fs::write(mesh.config(&node), text)?;
        mesh.recipe_mut(&node)?.env.push(("SSL_CERT_FILE".into(), ca.display().to_string()));
        mesh.launch()?;
        mesh.ready(TIMEOUT).await?;
        let site = mesh.site("fra1")?.clone();
        let tls = Some(mesh.carrier_certificate("agent", &[&site.carrier.to_string()])?);
        let stage = Self {
            agent: Agent::start(Config {
                tls,
                ..Config::new((site.carrier, SIP_TLS_PORT).into())
            })?,
            files: mesh.carrier_certificate("peer", &["peer.test"])?,
            peer: format!("{}0", site.carrier).parse()?,
            pop: site.sip_tls(),
            scene: Scene { mesh, revision: 0 },
        };
        stage.put("agent", site.carrier, "tls.mutual=true").await?;
        stage.scene.mesh.in_view(stage.scene.route("4930", &["agent"]).await?, TIMEOUT).await?;
        Ok(stage)
    }

    async fn put(&self, name: &str, host: IpAddr, settings: &str) -> Result<()> {
        let mut trunk = Trunk { trunk_id: format!("carrier-{name}"), ..Trunk::default() };
        for setting in format!("pops=fra1 host={host} sources={host} transport=tls {settings}")
            .split_whitespace()
        {
            proto::profile::set(&mut trunk, setting)?;
        }
        // A trunk without a profile would keep the stored one.
        trunk.profile.get_or_insert_default();
        let mesh = &self.scene.mesh;
        mesh.in_view(mesh.client().put_trunk(trunk).await?, TIMEOUT).await
    }

    fn dial(&self, to: &str) -> u64 {
        let from = "+493023125000".into();
        let to = to.into();
        let codecs = vec![Codec::Pcmu];
        self.agent.dial(Dial {
            proxy: self.pop,
            from,
            to,
            codecs,
            talk: None,
            digits: String::new(),
            srtp: true,
        })
    }

    fn openssl(&self, line: &str) -> Result<Child> {
        let mut command = Command::new("openssl");
        command
            .args(line.split_whitespace())
            .args(["-verify_return_error", "-CAfile"])
            .arg(&self.files.ca);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        command.kill_on_drop(true).spawn().context("openssl cannot be started")
    }

    /// The final response to an INVITE on a connection of its own.
    async fn invite(&self, flags: &str) -> Result<String> {
        let Self { pop, peer, .. } = self;
        let mut client =
            self.openssl(&format!("s_client -quiet -bind {peer}:0 -connect {pop} {flags}"))?;
        let id = client.id().context("OpenSSL has ended")?;
        let invite = format!(
            "INVITE sip:+6561234567@{pop} SIP/2.0\r\nVia: SIP/2.0/TLS {peer}:9;branch=z9hG4bK{id}\r\n\
             From: <sip:a@{peer}>;tag=1\r\nTo: <sip:b@{pop}>\r\nCall-ID: {id}\r\nCSeq: 1 INVITE\r\n\
             Contact: <sips:{peer}>\r\nMax-Forwards: 70\r\nContent-Length: 0\r\n\r\n"
        );
        client.stdin.as_mut().context("no input")?.write_all(invite.as_bytes()).await?;
        read_lines(&mut client, "SIP/2.0 4", 1).await
    }

    async fn wait_for_metric(
        &self,
        what: &str,
        metric: &str,
        holds: fn(f64) -> bool,
    ) -> Result<()> {
        let node = Node::pop("fra1");
        eventually(what, TIMEOUT, async || {
            Ok(holds(self.scene.metric(&node, metric).await?).then_some(()))
        })
        .await
    }

    async fn wait_for_log(&self, words: &str) -> Result<()> {
        let log = self.scene.mesh.dir().join("log/fra1.log");
        eventually(words, TIMEOUT, async || {
            Ok(std::fs::read_to_string(&log)?.contains(words).then_some(()))
        })
        .await
    }
}
