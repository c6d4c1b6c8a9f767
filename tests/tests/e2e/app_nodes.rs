//! Nodes that run programs, as a child and on a host of their own, and their calls API over HTTPS.

use anyhow::{Context, Result, ensure};
use chaos::endpoint::prompts::{CODEC, Prompts};
use chaos::endpoint::{Agent, Config, Reply};
use chaos::lab::web::{Request, WebServer};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, admin, bin_dir};
use chaos::wait::eventually;
use tests::scene::{FRA, IAD, sum};
use tokio::process::Command;

use crate::machine::TIMEOUT;
use crate::run;

const CHILD: &str = "fra1--apps";
/// It sorts after the child, which therefore dials it with the certificate of its POP.
const HOST: &str = "host1";

#[test]
fn the_twilio_client_steers_a_call_from_any_node_and_a_child_follows_its_pop() {
    run(async {
        let mut topology = Topology::three_regions(&bin_dir()?);
        topology.control.truncate(1);
        topology.pops.truncate(1);
        topology.apps.children = vec!["fra1".into()];
        topology.apps.hosts = vec![(HOST.into(), "eu".into())];
        let mut mesh = Mesh::prepare(&topology)?;
        let prompts = Prompts::cut(8)?;
        let served = prompts.clone();
        let wait = b"<Response><Pause length='200'/></Response>";
        let pages = move |request: &Request| match request.path.as_str() {
            "/broken" => b"<Response><Unknown/></Response>".to_vec(),
            path => served.file(path).unwrap_or(wait.to_vec()),
        };
        let web = WebServer::start(mesh.site("fra1")?.carrier, Box::new(pages)).await?;
        let token = set_up(&mut mesh, &web).await?;
        let callee = start_callee(&mesh)?;
        place_call(&mesh, &web, &prompts, &token, &callee).await?;
        find_failed_call(&mesh, &web, &token).await?;
        lose_child_and_pop(&mut mesh).await
    });
}

async fn output(command: &mut Command) -> Result<String> {
    let output = command.kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Gives the token.
async fn set_up(mesh: &mut Mesh, web: &WebServer) -> Result<String> {
    let dir = mesh.dir().display().to_string();
    let carrier = mesh.site("fra1")?.carrier;
    let url = &web.url;
    mesh.meshctl_line(&format!("recording keygen {dir}/key")).await?;
    std::fs::create_dir(mesh.dir().join("place"))?;
    std::fs::write(mesh.dir().join("secret"), format!("whsec_{}", "abcd".repeat(11)))?;
    for node in mesh.apps() {
        let tls = mesh.carrier_certificate(&node.id, &[&node.api.ip().to_string()])?;
        let more = format!(
            "recording_keys = ['{dir}/key']\n[[apps.certificate]]\ncert = {:?}\nkey = {:?}\n\
             [[outbox]]\nname = 'all'\nurl = '{url}/events'\nsecret_file = '{dir}/secret'\n\
             events = ['call.ended', 'program.ended', 'recording.stored']\n",
            tls.cert, tls.key
        );
        let file = mesh.config(&node.host());
        std::fs::write(&file, std::fs::read_to_string(&file)? + &more)?;
    }
    mesh.launch()?;
    mesh.ready(TIMEOUT).await?;
    mesh.client().import("de", &[FRA.into()]).await?;
    let lines = format!(
        "trunks put telco --pop fra1 --host {carrier} --source {carrier}
         routes put us --prefix 1202 --to telco
         tenants put acme --destinations +1
         domains put eu --place {dir}/place --public-key {dir}/key.pub
         apps put desk --tenant acme --url {url}/ --domain eu
         numbers allocate {FRA} --tenant acme --to app/desk"
    );
    for line in lines.lines() {
        mesh.meshctl_line(line.trim()).await?;
    }
    let token = mesh.meshctl_line("apps token create desk --role tenant-service").await?;
    mesh.in_view(mesh.client().pops().await?.header.unwrap_or_default().revision, TIMEOUT).await?;
    Ok(token.trim().to_owned())
}

fn start_callee(mesh: &Mesh) -> Result<Agent> {
    let default_reply = Reply::Answer { ring: Default::default(), codecs: vec![CODEC] };
    let config = Config::new((mesh.site("fra1")?.carrier, SIP_PORT).into());
    // A callee expects the voice that it would call with, and the prompts are cut from this one.
    let voice = chaos::speech::Voice::Spanish;
    Agent::start(Config { packet_log: true, default_reply, voice, ..config })
}

/// Runs a script that places a call with the twilio client. Gives the call's sid.
async fn run_client(script: &str, mesh: &Mesh, web: &WebServer, token: &str) -> Result<String> {
    let roots = mesh.dir().join("roots.pem");
    std::fs::write(&roots, mesh.sip_roots()?)?;
    let mut python = Command::new(bin_dir()?.with_file_name("tools").join("twilio/bin/python"));
    python.env_clear().env("REQUESTS_CA_BUNDLE", roots);
    python.arg(tests::root().join("tests/peers/programs").join(script)).arg(token);
    python.args(mesh.apps().iter().map(|node| format!("https://{}", node.api)));
    let log = || mesh.process(&Node::pop("fra1")).map(|pop| pop.log_tail(20)).unwrap_or_default();
    output(python.args([web.url.as_str(), FRA, IAD])).await.with_context(log)
}

async fn place_call(
    mesh: &Mesh,
    web: &WebServer,
    prompts: &Prompts,
    token: &str,
    callee: &Agent,
) -> Result<()> {
    let sid = run_client("calls_api.py", mesh, web, token).await?;
    let report =
        eventually("the callee's report", TIMEOUT, async || Ok(callee.reports()?.pop())).await?;
    assert_eq!([report.from, report.heard.digits], [FRA, "7"]);
    assert_eq!(prompts.heard(&report.packet_log.context("no diary")?), [1]);
    for word in [
        "CallStatus=completed",
        "SequenceNumber=0",
        "call.ended",
        "program.ended",
        "recording.stored",
    ] {
        let has_it = |post: &Request| {
            let body = String::from_utf8_lossy(&post.body);
            body.contains(word) && body.contains(&sid[2..])
        };
        eventually(word, TIMEOUT, async || Ok(web.posts().into_iter().find(has_it))).await?;
    }
    let metrics = admin::get(mesh.app(CHILD)?.admin, "/metrics").await?;
    assert_eq!(sum(&metrics, "pop_app_started_total"), 1.0);
    assert!(sum(&metrics, "pop_app_webhook_seconds_bucket") > 0.0, "{metrics}");
    Ok(())
}

async fn find_failed_call(mesh: &Mesh, web: &WebServer, token: &str) -> Result<()> {
    let sid = run_client("calls_list.py", mesh, web, token).await?;
    let id = &sid[2..];
    let find = async || Ok(mesh.meshctl_line("calls find --failed").await.ok());
    let table = eventually("a failed call", TIMEOUT, find).await?;
    for word in [id, "app/desk", "app_failed"] {
        ensure!(table.contains(word), "no {word} in {table}");
    }
    let doctor = mesh.meshctl_command(&["doctor", id]).output().await?;
    let report = String::from_utf8(doctor.stdout)?;
    ensure!(report.contains("app_failed: ") && report.contains("app: desk"), "{report}");
    Ok(())
}

async fn lose_child_and_pop(mesh: &mut Mesh) -> Result<()> {
    let child = mesh.app(CHILD)?.clone();
    for node in mesh.apps() {
        let mut check = Command::new(mesh.bin_dir().join("pop-node"));
        output(check.args(["check", "--config"]).arg(mesh.config(&node.host()))).await?;
    }
    let first = child.status().await?["pid"].take();
    mesh.kill_app(CHILD).await?;
    let is_new = |status: &serde_json::Value| status["pid"] != first;
    eventually("another child", TIMEOUT, async || Ok(child.status().await.ok().filter(is_new)))
        .await?;
    mesh.apps_ready(0, TIMEOUT).await?;
    mesh.kill(&child.host())?;
    eventually("the child has ended", TIMEOUT, async || {
        Ok(std::net::TcpListener::bind(child.api).ok())
    })
    .await?;
    let stopped = mesh.stop(&Node::pop(HOST), TIMEOUT)?;
    assert!(stopped.is_some_and(|status| status.success()), "{stopped:?}");
    Ok(())
}
