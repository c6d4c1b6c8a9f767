//! An operator looks into calls across two POPs: while they last, afterwards, and when one POP is lost.

use std::fs::{self, File};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use chaos::lab::web::WebServer;
use chaos::lab::{Node, SIP_PORT, admin};
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::peers::sipp::Sipp;
use tests::scene::{IAD, Scene, sum};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::machine::{TIMEOUT, logged, prepare, sh};
use crate::run;

async fn meshctl_json(scene: &Scene, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&scene.mesh.meshctl_line(&format!("{line} --output json")).await?)?)
}

async fn is_refused(scene: &Scene, line: &str, why: &str) -> Result<()> {
    let printed = format!("{:?}", scene.mesh.meshctl_line(line).await);
    ensure!(printed.starts_with("Err") && printed.contains(why), "{line}: {printed}");
    Ok(())
}

async fn start(homer: &UdpSocket, collector: &WebServer) -> Result<Scene> {
    let mut mesh = prepare(1, 2)?;
    let file = mesh.config(&Node::pop("fra1"));
    let admin = format!(
        "[admin]\nhep = \"{}\"\notlp = \"{}/v1/traces\"\n",
        homer.local_addr()?,
        collector.url
    );
    fs::write(&file, fs::read_to_string(&file)?.replace("[admin]\n", &admin))?;
    mesh.launch()?;
    mesh.ready(TIMEOUT).await?;
    mesh.linked(TIMEOUT).await?;
    let scene = Scene { mesh, revision: 0 };
    let pbx = scene.carrier("fra1")?;
    let carrier = scene.carrier("iad1")?;
    scene
        .mesh
        .meshctl_line(&format!("trunks put pbx --pop fra1 --source {pbx} --max-calls 7"))
        .await?;
    let put = format!("trunks put carrier-iad1 --pop iad1 --host {carrier} --set");
    let put: Vec<_> = put.split(' ').chain(["headers.rules=out set X-Account: hunter2"]).collect();
    scene.mesh.meshctl(&put).await?;
    scene.mesh.in_view(scene.route("1202", &["iad1"]).await?, TIMEOUT).await?;
    Ok(scene)
}

/// One call is answered and traced, and one has no route.
async fn place_calls(scene: &Scene) -> Result<()> {
    let dir = scene.mesh.dir();
    let notes = scene.mesh.dir().join("notes");
    let mut trace =
        scene.mesh.meshctl_command(&["trace", "--trunk=carrier-iad1", "--whole", "--count=3"]);
    let mut trace =
        trace.stdout(File::create(dir.join("trace"))?).stderr(File::create(&notes)?).spawn()?;
    logged(&notes, "tracing carrier-iad1 at iad1").await?;
    let _callee = Sipp::callee("uas", (scene.carrier("iad1")?, SIP_PORT).into(), 1).start(dir)?;
    for (number, successful) in [(IAD, 1), ("+33123456789", 0)] {
        let caller = Sipp::caller(
            "uac",
            (scene.carrier("fra1")?, 6060).into(),
            scene.sip("fra1")?,
            number,
            1,
        );
        assert_eq!(caller.start(dir)?.finish(TIMEOUT).await?.successful, successful);
    }
    ensure!(timeout(TIMEOUT, trace.wait()).await??.success());
    let traced = fs::read_to_string(dir.join("trace"))?;
    ensure!(traced.contains("iad1 -> udp:") && traced.contains("X-Account: xxxxxxx\n"), "{traced}");
    scene.wait_for_cdrs("fra1", 2).await.map(drop)
}

async fn find_and_draw(scene: &Scene, record: &Value) -> Result<()> {
    let far_id = record["sip_out"]["call_id"].as_str().context("no Call-ID")?;
    let by_time =
        format!("{} --trunk carrier-iad1", record["started"].as_str().context("no start")?);
    for what in [IAD, "555-0123", far_id, &by_time] {
        let calls = &meshctl_json(scene, &format!("call find {what}")).await?["calls"];
        ensure!(calls[0]["call_id"] == record["call_id"] && calls[1].is_null(), "{what}: {calls}");
    }
    let failed = scene.mesh.meshctl_line("call find --failed").await?;
    ensure!(failed.contains("404 no_route") && !failed.contains(IAD), "{failed}");
    is_refused(scene, "call find 2020-01-01T10:00", "no such call").await?;
    let ladder = scene.mesh.meshctl_line(&format!("call ladder {far_id}")).await?;
    let bare = ladder.replace(['-', ' '], "");
    let rungs =
        ["INVITESDP>fra1", "iad1INVITESDP>", "iad1<200INVITESDP", "<200INVITESDPfra1", "iad1BYE>"];
    let places = rungs.map(|rung| bare.find(rung));
    ensure!(places[0].is_some() && places.is_sorted(), "{ladder}");
    Ok(())
}

async fn check_figures(scene: &Scene) -> Result<()> {
    let shown = scene.mesh.meshctl_line("trunks show pbx").await?;
    ensure!(["limit 7", "50 %", "200:1 404:1"].iter().all(|part| shown.contains(part)), "{shown}");
    let text = admin::get(scene.mesh.admin(&Node::pop("fra1"))?, "/metrics").await?;
    for line in [
        r#"pop_trunk_calls_limit{trunk="pbx"} 7"#,
        r#"pop_trunk_attempts_total{trunk="pbx",direction="in",outcome="refused"} 1"#,
        r#"pop_trunk_responses_total{trunk="pbx",direction="in",status="200"} 1"#,
        r#"pop_trunk_post_dial_delay_seconds_count{trunk="pbx",direction="in"} 1"#,
        r#"pop_media_busy_seconds_total{thread="0"}"#,
        "pop_region_r_factor{peer_region=",
    ] {
        ensure!(text.contains(line), "no {line} in {text}");
    }
    let text = text + &admin::get(scene.mesh.admin(&Node::Control(1))?, "/metrics").await?;
    for name in ["pop_open_fds", "control_cpu_seconds_total", "control_api_request_seconds_count"] {
        ensure!(sum(&text, name) > 0.0, "no {name} in {text}");
    }
    let file = scene.mesh.dir().join("metrics");
    fs::write(&file, text)?;
    sh(&format!("promtool check metrics <{file:?}")).map(drop)
}

async fn knock_from_next_door(scene: &Scene) -> Result<()> {
    let IpAddr::V4(pbx) = scene.carrier("fra1")? else { anyhow::bail!("the lab is IPv4") };
    let next_door = std::net::Ipv4Addr::from_bits(pbx.to_bits() ^ 1);
    let socket = UdpSocket::bind((next_door, 0)).await?;
    socket.send_to(b"INVITE sip:1@a SIP/2.0\r\n\r\n", scene.sip("fra1")?).await?;
    logged(
        scene.mesh.process(&Node::pop("fra1")).context("fra1 does not run")?.log(),
        "nearest_trunk=pbx",
    )
    .await?;
    socket.send_to(b"INVITE sip:2@a SIP/2.0\r\n\r\n", scene.sip("fra1")?).await?;
    eventually("both are counted", TIMEOUT, async || {
        let source = &meshctl_json(scene, "trunks unknown").await?["sources"][0];
        ensure!(source["address"] == next_door.to_string() && source["nearest_trunk"] == "pbx");
        Ok((source["invites"] == 2).then_some(()))
    })
    .await
}

async fn check_exports(homer: &UdpSocket, collector: &WebServer, records: &[Value]) -> Result<()> {
    let mut packet = Vec::with_capacity(4_096);
    timeout(TIMEOUT, homer.recv_buf(&mut packet)).await??;
    assert_eq!(
        packet[..6],
        [b"HEP3".as_slice(), &u16::try_from(packet.len())?.to_be_bytes()].concat()
    );
    let text = String::from_utf8_lossy(&packet);
    let call = records[0]["call_id"].as_str().context("no id")?;
    ensure!(
        text.contains(&format!("\0\0\0\x11\0\x26{call}\0\0\0\x0f")) && text.contains("INVITE sip:")
    );
    let outgoing = records[0]["sip_out"]["call_id"].as_str().context("no Call-ID")?;
    while !String::from_utf8_lossy(&packet).contains(&format!("{outgoing}\0\0\0\x0f")) {
        packet.clear();
        timeout(TIMEOUT, homer.recv_buf(&mut packet)).await.context("no leg names the other")??;
    }
    let span = eventually("the failed call is a span", TIMEOUT, async || {
        let posts = collector.posts();
        let posts = posts.iter().map(|post| serde_json::from_slice::<Value>(&post.body));
        let spans = posts.collect::<Result<Vec<_>, _>>()?.into_iter().filter_map(|post| {
            post["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().cloned()
        });
        Ok(spans.flatten().find(|span| span["traceId"] == records[1]["call_id"]))
    });
    let span = span.await?;
    assert_eq!(span["status"], json!({ "code": 2 }));
    ensure!(span["events"].to_string().contains("sent 404 INVITE"), "{span}");
    Ok(())
}

async fn lose_rights(scene: &Scene) -> Result<()> {
    scene.mesh.meshctl_line("roles put desk --grant read:pops/*,trunks/* --grant grant:*").await?;
    scene.mesh.meshctl_line("roles put calls --grant read:calls/*").await?;
    for binding in ["other admin", "lab desk", "lab calls", "lab tenant-service --tenant acme"] {
        scene.mesh.meshctl_line(&format!("roles bind operator/{binding}")).await?;
    }
    scene.mesh.meshctl_line("roles unbind operator/* admin").await?;
    scene.mesh.meshctl_line("call find").await?;
    is_refused(scene, "trace --trunk pbx --whole --for 60s", "may not reveal calls/*").await?;
    scene.mesh.meshctl_line("roles unbind operator/lab calls").await?;
    is_refused(scene, "call find", "may not read calls/*").await?;
    is_refused(scene, "trace --trunk pbx --for 60s", "may not read calls/*").await?;
    scene.mesh.meshctl_line("trunks show pbx").await?;
    scene.mesh.meshctl_line("roles bind operator/lab admin").await.map(drop)
}

#[test]
fn a_call_is_traced_found_drawn_counted_and_erased() {
    run(async {
        let homer = UdpSocket::bind("127.0.0.1:0").await?;
        let collector =
            WebServer::start(homer.local_addr()?.ip(), Box::new(|_| Vec::new())).await?;
        let mut scene = start(&homer, &collector).await?;
        place_calls(&scene).await?;
        let mut records = scene.cdrs("fra1")?;
        records.sort_by_key(|record| record["status"].as_u64());
        scene.wait_for_cdrs("iad1", 1).await?;
        find_and_draw(&scene, &records[0]).await?;
        check_figures(&scene).await?;
        knock_from_next_door(&scene).await?;
        check_exports(&homer, &collector, &records).await?;
        lose_rights(&scene).await?;

        let copies = format!("cat {:?}/data/iad1/copies/fra1/*", scene.mesh.dir());
        let are_copied = async || Ok(sh(&copies).ok().filter(|text| text.lines().count() == 2));
        eventually("both records are copied", TIMEOUT, are_copied).await?;
        scene.mesh.meshctl_line(&format!("erase {IAD}")).await?;
        let all = meshctl_json(&scene, "call find").await?.to_string();
        ensure!(all.contains("erased") && !all.contains("5550123"), "{all}");

        scene.mesh.kill(&Node::pop("fra1"))?;
        let find =
            async || Ok(scene.mesh.meshctl_line("call find +33123456789 --timeout 2").await.ok());
        let found = eventually("the call of the lost POP is found", TIMEOUT, find).await?;
        ensure!(found.contains("pbx@fra1"), "{found}");
        Ok(())
    });
}
