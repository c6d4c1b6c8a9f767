//! Faults of apps, recordings, events and phones, and a crash.

use std::fs;
use std::net::{SocketAddr, UdpSocket};

use anyhow::{Context, Result};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::web::WebServer;
use chaos::lab::{Apps, Mesh, Node, SIP_PORT, Topology, admin, bin_dir};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use pop_sip::sip::digest::{Credentials, authorize};
use pop_sip::sip::{HeaderName, Message, Transport, parse};
use tests::scene::{Scene, sum};

use super::{TIMEOUT, expect_output, finds, meshctl};
use crate::moved::{Caller, MOVED, TAIL_PACKETS};
use crate::run;

/// Runs a command, and waits until all nodes know what it changed.
async fn operate(mesh: &Mesh, line: &str) -> Result<()> {
    mesh.meshctl_line(line).await?;
    mesh.in_view(mesh.client().pops().await?.header.unwrap_or_default().revision, TIMEOUT).await
}

fn one_pop() -> Result<Topology> {
    let mut plan = Topology::three_regions(&bin_dir()?);
    plan.control.truncate(1);
    plan.pops.truncate(1);
    Ok(plan)
}

/// Calls a number, and waits until the app has hung up.
async fn call(mesh: &Mesh, agent: &Agent, to: &str) -> Result<()> {
    let number = agent.dial(Dial::new(mesh.site("fra1")?.sip, "+493023125911", to, Codec::Pcmu));
    let ended = async || Ok(agent.reports()?.iter().position(|report| report.number == number));
    eventually("the end of the call", TIMEOUT, ended).await.map(drop)
}

fn names(findings: &[&str]) -> Vec<String> {
    findings.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn a_failing_webhook_speech_and_upload_are_named_until_they_work() {
    run(async {
        let settings = "speech.say.command = ['no-such-engine']\n".into();
        let apps = Apps { children: vec!["fra1".into()], settings, ..Apps::default() };
        let mesh = Mesh::start(&Topology { apps, ..one_pop()? }).await?;
        let ip = mesh.site("fra1")?.carrier;
        let dir = mesh.dir().display().to_string();
        fs::write(format!("{dir}/store"), "a file in place of the directory")?;
        for line in [
            format!("trunks put telco --pop fra1 --source {ip} --may-call own"),
            format!("recording keygen {dir}/eu.key"),
            format!("domains put eu --place {dir}/store --public-key {dir}/eu.key.pub"),
            format!("apps put desk --url http://{ip}:9/secret-path --domain eu"),
            "routes put desk --prefix 4930 --to app/desk".into(),
        ] {
            operate(&mesh, &line).await?;
        }
        finds(&mesh, "health", &[]).await?;

        // The spoken apology fails, too.
        let agent = Agent::start(Config::new((ip, SIP_PORT).into()))?;
        call(&mesh, &agent, "+493023125099").await?;
        let planted = names(&["app_failing fra1--apps", "speech_failing fra1--apps"]);
        let found = finds(&mesh, "health", &planted).await?;
        let id = found[&planted[0]]["calls"][0].as_str().context("no call")?;
        expect_output(&mesh, &format!("doctor {id}"), 1, &["app_failing"]).await?;
        let parts = ["app desk at fra1--apps", "(unreachable)", ":9: ", "no-such-engine"];
        expect_output(&mesh, "doctor app/desk", 1, &parts).await?;
        let metrics = admin::get(mesh.app("fra1--apps")?.admin, "/metrics").await?;
        assert!(metrics.contains(r#"{activity="app",subject="desk",cause="unreachable"} 1"#));

        let page = "<Response><Play digits='1'/><Start><Recording/></Start><Pause/></Response>";
        let web = WebServer::start(ip, Box::new(move |_| page.into())).await?;
        operate(&mesh, &format!("apps set desk --url {}/", web.url)).await?;
        call(&mesh, &agent, "+493023125099").await?;
        finds(&mesh, "doctor", &names(&["uploads_failing fra1--apps"])).await?;
        expect_output(&mesh, "doctor", 1, &[&format!("Check that {dir}/store is")]).await?;
        fs::remove_file(format!("{dir}/store"))?;
        finds(&mesh, "health", &[]).await.map(drop)
    });
}

/// Sends a REGISTER for `desk`, and answers its challenge.
fn register(phone: &UdpSocket, pop: SocketAddr, password: &str, cseq: u32) -> Result<()> {
    let from = phone.local_addr()?;
    let text = format!(
        "REGISTER sip:mesh SIP/2.0\r\nVia: SIP/2.0/UDP {from};branch=z9hG4bK{cseq}\r\n\
         From: <sip:desk@mesh>;tag=1\r\nTo: <sip:desk@mesh>\r\nCall-ID: desk\r\n\
         CSeq: {cseq}0 REGISTER\r\nContact: <sip:desk@{from}>\r\nContent-Length: 0\r\n\r\n"
    );
    let exchange = |bytes: &[u8]| {
        let mut buffer = vec![0; 4_096];
        phone.send_to(bytes, pop)?;
        let (length, _) = chaos::udp::receive(phone, &mut buffer)?;
        buffer.truncate(length);
        anyhow::Ok(parse(&buffer.into(), Transport::Udp).ok())
    };
    let challenge = exchange(text.as_bytes())?;
    let second = parse(&text.replace("z9hG4bK", "z9hG4bKb").into(), Transport::Udp);
    let (Ok(Message::Request(request)), Some(Message::Response(challenge))) = (second, challenge)
    else {
        anyhow::bail!("no challenge");
    };
    let credentials = Credentials { username: "desk".into(), password: password.into() };
    let mut signed = authorize(&request, &challenge, &credentials, "c").context("no digest")?;
    signed.headers.remove(&HeaderName::Via);
    signed.headers.copy(&HeaderName::Via, &request.headers);
    exchange(&signed.serialize()).map(drop)
}

#[test]
fn failed_logins_a_dead_outbox_and_an_app_without_a_node_are_named() {
    run(async {
        let mut mesh = Mesh::prepare(&Topology { phones: true, ..one_pop()? })?;
        let site = mesh.site("fra1")?.clone();
        let secret = mesh.dir().join("secret");
        fs::write(&secret, format!("whsec_{}", "A".repeat(44)))?;
        let file = mesh.config(&Node::pop("fra1"));
        let outbox = format!(
            "\n[[outbox]]\nname = 'billing'\nurl = 'http://{}:9/'\nsecret_file = {secret:?}\n",
            site.carrier
        );
        fs::write(&file, fs::read_to_string(&file)? + &outbox)?;
        mesh = mesh.bring_up().await?;
        operate(&mesh, "phones create desk --pop fra1 --password right").await?;
        let phone = UdpSocket::bind("127.9.0.1:0")?;
        phone.set_read_timeout(Some(TIMEOUT))?;
        let source = format!("wrong_password from {}", phone.local_addr()?);

        register(&phone, site.phones(), "wrong", 1)?;
        expect_output(&mesh, "phones list", 0, &["not registered", &source]).await?;
        expect_output(&mesh, "phones list --output json", 0, &["[]"]).await?;
        finds(&mesh, "doctor desk", &names(&["login_failing desk"])).await?;
        finds(&mesh, "health", &[]).await?;
        (2..4).try_for_each(|cseq| register(&phone, site.phones(), "wrong", cseq))?;
        finds(&mesh, "health", &names(&["login_failing desk"])).await?;
        assert_eq!(sum(&admin::get(site.admin, "/metrics").await?, "pop_phones_locked_out"), 1.0);
        register(&phone, site.phones(), "right", 4)?;
        finds(&mesh, "doctor desk", &[]).await?;
        let parts = ["\"account\": \"desk\"", "\"pop\": \"fra1\"", "wrong_password"];
        expect_output(&mesh, "phones list --output json", 0, &parts).await?;

        let (_, printed) = meshctl(&mesh, "apps put menu --url http://app.test/").await?;
        assert!(printed.contains("warning: No application node"), "{printed}");
        operate(&mesh, &format!("trunks put telco --pop fra1 --source {}", site.carrier)).await?;
        let agent = Agent::start(Config::new((site.carrier, SIP_PORT).into()))?;
        call(&mesh, &agent, "+493023125099").await?;
        finds(&mesh, "health", &names(&["no_app_node ", "outbox_failing fra1"])).await?;
        assert_eq!(sum(&admin::get(site.admin, "/metrics").await?, "pop_apps_without_node"), 1.0);
        Ok(())
    });
}

#[test]
fn a_pop_that_was_killed_is_named_with_its_calls_and_one_that_was_stopped_is_not() {
    run(async {
        let mut scene = Scene::start().await?;
        for pop in ["fra1", "iad1", "sin1"] {
            operate(&scene.mesh, &format!("trunks set carrier-{pop} may-call=any")).await?;
        }
        let _callee = Agent::start(Config::new((scene.carrier("iad1")?, SIP_PORT).into()))?;
        scene.mesh.stop(&Node::pop("sin1"), TIMEOUT)?;
        scene.mesh.restart(&Node::pop("sin1"))?;
        scene.mesh.ready(TIMEOUT).await?;
        scene.mesh.linked(TIMEOUT).await?;
        let caller = Caller::call(&scene, false).await?;
        scene.mesh.restart(&Node::pop("iad1"))?;
        caller.hears(TAIL_PACKETS, MOVED).await?;
        let parts = ["node_crashed: iad1, calls affected: 1", "calls taken over by"];
        expect_output(&scene.mesh, "doctor iad1", 1, &parts).await?;
        finds(&scene.mesh, "health", &names(&["node_crashed iad1"])).await?;
        let crashed = scene.metric(&Node::pop("iad1"), "pop_crash_timestamp_seconds").await?;
        assert!(crashed > 0.0);
        finds(&scene.mesh, "doctor --since 1s", &[]).await.map(drop)
    });
}
