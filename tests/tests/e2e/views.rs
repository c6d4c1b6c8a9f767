//! The views of the HTTP API, through `meshctl console`, while a call outlives its region.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Mesh, Node, SIP_PORT};
use chaos::process::Signal;
use chaos::wait::eventually;
use futures_util::future::try_join_all;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::scene::{FRA, IAD, Scene};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::moved::MOVED;
use crate::run;

const INVENTORY: [&str; 12] = [
    "overview",
    "control-plane",
    "findings",
    "centre-stats",
    "hosts",
    "paths",
    "paths/iad1/sin1",
    "trunk-stats",
    "trunks/carrier-iad1/stats",
    "unknown-sources",
    "drills/preview?pop=iad1",
    "drills/trunks",
];
const CALLS: [&str; 4] = ["calls", "calls?pop=fra1", "calls/a84b4c76", "trunks/carrier-iad1/trace"];
const QUESTIONS: &str = r#"control_pop_questions_total{result="asked"}"#;

struct Console {
    url: String,
    authorization: String,
    _process: Child,
}

async fn curl(args: &[&str]) -> Result<(u16, Value)> {
    let mut curl = Command::new("curl");
    let output = curl.args(["-sS", "--noproxy", "*", "-w", "\n%{http_code}"]).args(args).output();
    let output = String::from_utf8(output.await?.stdout)?;
    let (body, status) = output.rsplit_once('\n').context("no status")?;
    Ok((status.parse()?, serde_json::from_str(body).with_context(|| output.clone())?))
}

impl Console {
    async fn open(mesh: &Mesh) -> Result<Self> {
        let mut command = mesh.meshctl_command(&["console", "--listen", "127.0.0.1:0"]);
        let mut process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let mut link = String::new();
        BufReader::new(process.stdout.as_mut().context("no output")?).read_line(&mut link).await?;
        let (url, secret) = link.trim().split_once("/#login=").context("no link")?;
        let login = json!({ "secret": secret }).to_string();
        let (_, session) = curl(&[&format!("{url}/auth/session"), "--json", &login]).await?;
        let token = session["token"].as_str().context("no session")?;
        let authorization = format!("Authorization: Bearer {token}");
        Ok(Self { url: url.to_owned(), authorization, _process: process })
    }

    async fn get(&self, path: &str) -> Result<(u16, Value)> {
        curl(&[&format!("{}/v1/{path}", self.url), "-H", &self.authorization]).await
    }

    /// Polls until the response has these values at these JSON pointers.
    async fn shows(&self, path: &str, expected: Value) -> Result<Value> {
        let began = Instant::now();
        loop {
            let (_, body) = self.get(path).await?;
            let mut fields = expected.as_object().into_iter().flatten();
            let Some(wrong) = fields.find(|(at, value)| body.pointer(at) != Some(value)) else {
                return Ok(body);
            };
            ensure!(began.elapsed() < MOVED, "{path} lacks {wrong:?}: {body}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    async fn all_answer(&self, paths: &[&str], status: u16) -> Result<()> {
        let answers = async |path: &&str| {
            let has_status = async || Ok((self.get(path).await?.0 == status).then_some(()));
            eventually(&format!("{path} answers {status}"), MOVED, has_status).await
        };
        try_join_all(paths.iter().map(answers)).await.map(drop)
    }
}

/// Returns the id of the call.
async fn a_call_is_on_every_page(console: &Console, trace: &Value) -> Result<String> {
    let cursor = trace["cursor"].as_str().context("no cursor")?;
    let expected = json!({ "/messages/0/pop": "fra1" });
    console.shows(&format!("trunks/carrier-fra1/trace?cursor={cursor}"), expected).await?;
    let expected = json!({
        "/totals/calls": 1, "/pops/0/calls": 1, "/pops/1/calls": 1, "/pops/2/state": "serving",
        "/links_total": 1, "/links/0/calls": 1, "/control/can_lose": 1, "/missing": [],
    });
    console.shows("overview", expected).await?;
    let expected = json!({
        "/calls/0/state": "talking", "/calls/0/from": FRA, "/calls/0/trunk_out": "carrier-iad1",
    });
    let list = console.shows("calls?live=true", expected).await?;
    console.shows("calls?moved=true", json!({ "/calls": [], "/missing": [] })).await?;
    console.shows("calls?trunk=carrier-iad1", json!({ "/calls/0/state": "talking" })).await?;
    console.shows("calls?pop=sin1", json!({ "/calls": [], "/missing": [] })).await?;
    console.shows("paths?from=fra1", json!({ "/total": 2, "/links/0/to": "iad1" })).await?;
    console.shows("paths/fra1/iad1", json!({ "/primary": "0-0" })).await?;
    console.shows("paths/fra1/iad1?ago=1s", json!({ "/primary": "0-0" })).await?;
    console.shows("trunk-stats", json!({ "/trunks/0/calls": 1 })).await?;
    console.shows("trunks/carrier-fra1/stats", json!({ "/pops/0/directions/0/calls": 1 })).await?;
    let expected = json!({ "/affected": 1, "/lost": 0, "/majority_left": true, "/obstacles": [] });
    console.shows("drills/preview?region=eu", expected.clone()).await?;
    console.shows("drills/preview?pop=fra1", expected).await?;
    Ok(list["calls"][0]["call_id"].as_str().context("no id")?.to_owned())
}

async fn mistakes_are_refused(console: &Console) -> Result<()> {
    let invalid = [
        "calls?limit=0",
        "calls?trunk=No_Trunk!",
        "findings?since=2h",
        "drills/preview",
        "paths/fra1/iad1?ago=x",
        "trunks/carrier-fra1/trace?cursor=a,b",
    ];
    console.all_answer(&invalid, 400).await?;
    let unknown = [
        "calls/a84b4c76",
        "calls?pop=ams1",
        "findings?subject=ams1",
        "centre-stats?tenant=acme",
        "drills/preview?region=mars",
        "paths/fra1/ams1",
        "trunks/telco/stats",
    ];
    console.all_answer(&unknown, 404).await
}

async fn tabs_share_answers(console: &Console, scene: &Scene) -> Result<()> {
    let asked = async || {
        let nodes = [1, 2, 3].map(Node::Control);
        let counts = try_join_all(nodes.iter().map(|node| scene.metric(node, QUESTIONS))).await?;
        anyhow::Ok(counts.iter().sum::<f64>())
    };
    eventually("ten tabs cost each of three POPs one question", MOVED, async || {
        let before = asked().await?;
        try_join_all((0..10).map(|_| console.get("overview"))).await?;
        Ok((asked().await? - before == 3.0).then_some(()))
    })
    .await
}

/// The frozen control node is the first endpoint, and keeps its connections open.
async fn the_region_is_lost(console: &Console, mesh: &mut Mesh, call: &str) -> Result<()> {
    mesh.signal(&Node::Control(1), Signal::STOP)?;
    mesh.kill(&Node::pop("fra1"))?;
    let expected = json!({
        "/pops/0/state": "lost", "/totals/calls": 1, "/takeovers/0/from": "fra1", "/waiting": [],
        "/findings/0/code": "pop_lost", "/missing/0/node": "control-1", "/missing/1/node": "fra1",
        "/control/has_quorum": true, "/control/critical_regions": ["ap", "us"],
    });
    console.shows("overview", expected).await?;
    for path in ["overview", "calls"] {
        eventually("a poll does not wait for the frozen node", MOVED, async || {
            let began = Instant::now();
            let (status, _) = console.get(path).await?;
            Ok((status == 200 && began.elapsed() < Duration::from_secs(3)).then_some(()))
        })
        .await?;
    }
    let mut reports = vec![console.get("overview").await?.1, console.get("findings").await?.1];
    for command in ["doctor", "health"] {
        let output = mesh.meshctl_command(&[command, "--output", "json"]).output().await?;
        reports.push(serde_json::from_slice(&output.stdout)?);
    }
    for report in reports {
        let mut findings = report["findings"].as_array().into_iter().flatten();
        let cause =
            findings.find(|one| one["code"] == "calls_to_closed_pop").map(|one| &one["cause"]);
        assert_eq!(cause, Some(&json!({ "code": "pop_lost", "node": "fra1" })), "{report}");
    }
    let expected = json!({ "/findings/0/code": "pop_lost", "/findings/0/calls_hurt": 1 });
    let findings = console.shows("findings?subject=fra1&since=5m", expected).await?;
    assert!(findings["runbooks"]["pop_lost"].as_str().is_some_and(|text| text.contains("POP")));
    console.shows("calls?moved=true&live=true", json!({ "/calls/0/call_id": call })).await?;
    let expected = json!({
        "/call/state": "talking", "/failovers/0/side": "caller", "/failovers/0/reason": "pop_lost",
        "/gaps/0/pop": "fra1", "/legs/0/moved_from": "fra1", "/legs/0/messages/0/method": "INVITE",
        "/legs/1/side": "callee", "/legs/1/codec": "PCMU", "/missing/0/node": "fra1",
    });
    console.shows(&format!("calls/{call}"), expected).await?;
    eventually("the audio is rated", MOVED, async || {
        let (_, detail) = console.get(&format!("calls/{call}")).await?;
        Ok((detail["mos"].is_f64() && detail["post_dial_delay_ms"].is_f64()).then_some(()))
    })
    .await
}

async fn a_refusal_is_not_missing_data(console: &Console, mesh: &Mesh) -> Result<()> {
    let roles = async |line: &str| {
        let args: Vec<_> = ["roles"].into_iter().chain(line.split(' ')).collect();
        mesh.meshctl(&args).await
    };
    roles("put keeper --grant grant:*").await?;
    roles("bind operator/lab keeper").await?;
    roles("bind operator/lab viewer").await?;
    roles("bind service/root admin").await?;
    roles("unbind operator/* admin").await?;
    console.all_answer(&CALLS, 403).await?;
    console.all_answer(&INVENTORY, 200).await?;
    roles("unbind operator/lab viewer").await?;
    console.all_answer(&INVENTORY, 403).await
}

#[test]
fn a_call_outlives_its_region_and_every_view_shows_it() {
    run(async {
        let mut scene = Scene::start().await?;
        let console = Console::open(&scene.mesh).await?;
        let agent = |pop| Agent::start(Config::new(SocketAddr::new(scene.carrier(pop)?, SIP_PORT)));
        let caller = agent("fra1")?;
        let _callee = agent("iad1")?;
        let trace = console.shows("trunks/carrier-fra1/trace", json!({ "/missing": [] })).await?;
        caller.dial(Dial::new(scene.sip("fra1")?, FRA, IAD, Codec::Pcmu));
        let call = a_call_is_on_every_page(&console, &trace).await?;
        mistakes_are_refused(&console).await?;
        tabs_share_answers(&console, &scene).await?;
        the_region_is_lost(&console, &mut scene.mesh, &call).await?;
        caller.hang_up_all();
        console.shows("calls?live=true", json!({ "/calls": [] })).await?;
        console.shows("calls?q=5550123", json!({ "/calls/0/state": "completed" })).await?;
        console.shows(&format!("calls/{call}"), json!({ "/call/state": "completed" })).await?;
        scene.mesh.signal(&Node::Control(1), Signal::CONT)?;
        a_refusal_is_not_missing_data(&console, &scene.mesh).await
    });
}
