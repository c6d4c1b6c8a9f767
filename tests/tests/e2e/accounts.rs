//! What an operator is told of calls: records, log lines, lists, previews, and drains that stall.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use chaos::endpoint::{Agent, Config, Dial, End, Reinvite, Reply};
use chaos::lab::{Mesh, Node, SIP_PORT, Topology, bin_dir};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{AskPopRequest, CallsQuestion, PopQuestion};
use serde_json::Value;
use tests::peers::sipp::{Scenario, Sipp};
use tests::scene::{FRA, IAD, SIN, Scene};

use crate::moved::Caller;
use crate::run;

const TIMEOUT: Duration = Duration::from_secs(60);

/// One control node and fra1, without trunks.
async fn one_pop(shared_media: bool) -> Result<Scene> {
    let max_calls = if shared_media { 5_000 } else { 100 };
    let mut plan = Topology { shared_media, max_calls, ..Topology::three_regions(&bin_dir()?) };
    plan.control.truncate(1);
    plan.pops.truncate(1);
    Ok(Scene { mesh: Mesh::start(&plan).await?, revision: 0 })
}

async fn json(scene: &Scene, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&scene.mesh.meshctl_line(&format!("--output json {line}")).await?)?)
}

/// Changes something, and waits until the POPs know.
async fn put(scene: &Scene, line: &str) -> Result<()> {
    let revision = json(scene, line).await?["revision"].as_u64().context("no revision")?;
    scene.mesh.in_view(revision, TIMEOUT).await
}

/// Waits until a command says this, whether it succeeds or not.
async fn expect_output(scene: &Scene, line: &str, wanted: &str) -> Result<()> {
    let mut printed = String::new();
    let found = eventually(wanted, TIMEOUT, async || {
        printed = scene.mesh.meshctl_line(line).await.unwrap_or_else(|error| error.to_string());
        Ok(printed.contains(wanted).then_some(()))
    })
    .await;
    println!("{printed}");
    found
}

/// A short call at fra1: how it ended for the caller, and its record.
async fn dial(scene: &Scene, caller: &Agent, from: &str, to: &str) -> Result<(End, Value)> {
    let before = scene.cdrs("fra1")?.len();
    let number = caller.dial(Dial {
        talk: Some(Duration::from_millis(500)),
        ..Dial::new(scene.sip("fra1")?, from, to, Codec::Pcmu)
    });
    let over = async || Ok(caller.reports()?.into_iter().find(|report| report.number == number));
    let report = eventually("the call is over", TIMEOUT, over).await?;
    Ok((report.end, scene.wait_for_cdrs("fra1", before + 1).await?.remove(before)))
}

/// The lines of fra1's log, once one of them has this word.
async fn log_with(scene: &Scene, word: &str) -> Result<String> {
    let path = scene.mesh.process(&Node::pop("fra1")).context("no fra1")?.log();
    let read = async || Ok(Some(std::fs::read_to_string(path)?).filter(|log| log.contains(word)));
    eventually(&format!("{word} is in the log"), TIMEOUT, read).await
}

#[test]
fn an_emergency_call_needs_no_default_region_and_refusals_leave_traces() {
    run(async {
        let scene = one_pop(false).await?;
        let ip = scene.carrier("fra1")?;
        put(&scene, &format!("trunks put carrier-de --pop fra1 --host {ip} --source {ip}")).await?;
        put(&scene, "routes put germany --prefix 49 --to carrier-de").await?;
        put(&scene, "routes put emergency-de --prefix 49112 --to carrier-de").await?;
        let replies = [("112".to_owned(), Reply::default())].into();
        let callee = Config::new((ip, SIP_PORT).into());
        let _callee =
            Agent::start(Config { replies, default_reply: Reply::Refuse(410), ..callee })?;
        let caller = Agent::start(Config::new((ip, 6060).into()))?;
        for from in [FRA, "anonymous"] {
            let (end, record) = dial(&scene, &caller, from, "112").await?;
            assert_eq!((end, record["to"].as_str()), (End::Completed, Some("+49112")));
        }
        for (from, to, cause) in
            [(IAD, "112", "no_region"), (SIN, "112", "no_region"), (FRA, IAD, "no_route")]
        {
            let (end, record) = dial(&scene, &caller, from, to).await?;
            assert_eq!(end, End::Refused(404));
            assert_eq!([&record["from"], &record["to"], &record["cause"]], [from, to, cause]);
        }
        let log = log_with(&scene, "no_route").await?;
        assert_eq!(log.matches("--default-region").count(), 1, "{log}");
        assert!(!log.contains(IAD), "a whole number is in the log: {log}");
        Ok(())
    });
}

#[test]
fn a_carrier_reaches_only_active_numbers_and_nothing_goes_back_to_it() {
    run(async {
        let scene = one_pop(false).await?;
        let ip = scene.carrier("fra1")?;
        let carrier = format!("trunks put carrier --pop fra1 --host {ip} --source {ip}");
        put(&scene, &format!("{carrier} --may-call own")).await?;
        put(&scene, "routes put germany --prefix 49 --to carrier").await?;
        let _callee = Agent::start(Config::new((ip, SIP_PORT).into()))?;
        let caller = Agent::start(Config::new((ip, 6060).into()))?;
        let (end, record) = dial(&scene, &caller, IAD, FRA).await?;
        assert_eq!((end, record["cause"].as_str()), (End::Refused(403), Some("no_transit")));
        let refused = End::Refused(404);
        for (change, expected) in [
            (format!("numbers import {FRA} --pool de"), &refused),
            (format!("numbers allocate {FRA} --tenant acme --to carrier"), &End::Completed),
            (format!("numbers suspend {FRA} --reason unpaid"), &refused),
            ("trunks set carrier may-call=any".to_owned(), &refused),
            (format!("numbers release {FRA} --tenant acme"), &refused),
            (format!("numbers decommission {FRA}"), &End::Completed),
        ] {
            scene.mesh.meshctl(&Vec::from_iter(change.split(' '))).await?;
            // This waits until the POP has the change.
            let explained =
                scene.mesh.meshctl(&["routes", "explain", FRA, "--from", "carrier"]).await;
            assert_eq!(explained.is_err(), *expected == refused, "{change}: {explained:?}");
            assert_eq!(&dial(&scene, &caller, IAD, FRA).await?.0, expected, "{change}");
        }
        Ok(())
    });
}

#[test]
fn records_tell_why_a_call_failed_and_rate_nothing_unheard() {
    run(async {
        let scene = one_pop(false).await?;
        let ip = scene.carrier("fra1")?;
        let callee = Config::new((ip, SIP_PORT).into());
        let _callee = Agent::start(Config { default_reply: Reply::Refuse(503), ..callee })?;
        let caller = Agent::start(Config::new((ip, 6060).into()))?;
        for (host, cause) in [
            (ip.to_string(), "rejected"),
            // Resolvers answer for this domain themselves (RFC 6761 §6.4).
            ("carrier.invalid".to_owned(), "unresolved"),
            (format!("{ip} --port 5999 --transport tcp"), "unreachable"),
        ] {
            put(&scene, &format!("trunks put carrier --pop fra1 --source {ip} --host {host}"))
                .await?;
            put(&scene, "routes put germany --prefix 49 --to carrier").await?;
            let (_, record) = dial(&scene, &caller, IAD, FRA).await?;
            assert_eq!(record["cause"], cause);
            for rating in ["mos", "mos_min", "r_factor"] {
                assert!(record["quality_in"][rating].is_null(), "{record}");
            }
            log_with(&scene, &format!("cause=\"{cause}\"")).await?;
        }
        Ok(())
    });
}

#[test]
fn preview_show_and_drain_say_what_depends_on_the_carrier() {
    run(async {
        let scene = Scene::start().await?;
        let ip = scene.carrier("iad1")?;
        let callee = Config::new((ip, SIP_PORT).into());
        let _callee = Agent::start(Config { reinvite: Reinvite::Refuse(403), ..callee })?;
        let caller = Caller::call(&scene, false).await?;
        let preview = "drill preview pop-loss iad1";
        expect_output(
            &scene,
            preview,
            "0 would go on elsewhere, 1 only if the carrier accepts fra1",
        )
        .await?;
        let calls = json(&scene, "call list").await?;
        let call = calls[0]["call_id"].as_str().context("no call")?;
        let show = format!("call show {call}");
        expect_output(&scene, &show, "loss of POP iad1 only if the carrier accepts fra1").await?;

        let drain = "pop drain iad1 --wait-at-most 1s";
        let stays = format!("1 of carrier-iad1 cannot move (for instance {call})");
        expect_output(&scene, drain, &format!("{stays}: the move to fra1 failed with 403")).await?;
        let trunk = format!("trunks put carrier-iad1 --pop iad1 --host {ip} --source {ip}");
        put(&scene, &format!("{trunk} --accepts iad1")).await?;
        let waiting =
            format!("until they move or end:\n  {stays}: the carrier does not accept fra1");
        expect_output(&scene, "pop drain iad1 --wait-at-most 4s", &waiting).await?;
        expect_output(&scene, preview, "1 would be lost").await?;
        put(&scene, &format!("{trunk} --accepts sin1")).await?;
        expect_output(&scene, preview, "1 would go on elsewhere, 0 would be lost").await?;
        caller.hears(10, TIMEOUT).await
    });
}

/// At least so many calls ring at one POP, and each is listed once.
async fn are_listed(calls: u32) -> Result<()> {
    let scene = one_pop(true).await?;
    // With so long a name 3,000 calls come to more than 1 MiB.
    let ip = scene.carrier("fra1")?;
    let trunk = "c".repeat(60);
    put(&scene, &format!("trunks put {trunk} --pop fra1 --host {ip} --source {ip}")).await?;
    put(&scene, &format!("routes put germany --prefix 49 --to {trunk}")).await?;
    let dir = tempfile::tempdir()?;
    // A busy machine loses some calls, so sipp goes on calling until there are enough.
    let callee = Sipp::callee("rings", (ip, SIP_PORT).into(), 10 * calls);
    let scenario = Scenario::Text(include_str!("../../scenarios/rings.xml"));
    let callee = Sipp { scenario, ..callee }.start(dir.path())?;
    let caller = Sipp::caller("caller", (ip, 6060).into(), scene.sip("fra1")?, FRA, 10 * calls);
    // Two that start together at one address must not reach for the same media port.
    let more = ["-mp", "7000", "-l", &(calls + 500).to_string()].map(str::to_owned).into();
    let _caller = Sipp { rate: 150, more, ..caller }.start(dir.path())?;
    let (mut carried, mut found) = (0, 0);
    eventually("all calls are listed", TIMEOUT, async || {
        carried = scene.mesh.client().pops().await?.pops[0].calls;
        if carried < calls {
            return Ok(None);
        }
        let listed = json(&scene, "call list fra1").await?;
        let listed = listed.as_array().context("no list")?;
        let ids: BTreeSet<_> = listed.iter().map(|call| call["call_id"].as_str()).collect();
        found = ids.len();
        assert_eq!(found, listed.len(), "calls are listed twice");
        Ok((found >= carried as usize).then_some(()))
    })
    .await
    .with_context(|| format!("{found} of {carried} calls; the callee says: {}", callee.words()))?;

    let about = Some(About::Calls(CallsQuestion { page_size: u32::MAX, ..<_>::default() }));
    let question = Some(PopQuestion { number: 0, about });
    let request = AskPopRequest { pop_id: "fra1".to_owned(), question, max_age_ms: 0 };
    let mut pops = PopsClient::new(scene.mesh.client().channel(0).context("no control node")?);
    let page = eventually("a page", TIMEOUT, async || Ok(pops.ask(request.clone()).await.ok()));
    let page = page.await?.into_inner().answer.unwrap_or_default().document;
    assert_eq!(serde_json::from_str::<Value>(&page)?["calls"].as_array().map(Vec::len), Some(500));
    Ok(())
}

#[test]
fn calls_are_listed_page_after_page() {
    run(are_listed(550));
}

#[test]
fn more_calls_than_one_answer_holds_are_listed() {
    run(are_listed(3_200));
}

#[test]
fn an_export_says_when_it_has_only_the_copies_of_a_lost_pop() {
    run(async {
        let mut scene = Scene::start().await?;
        let caller = Agent::start(Config::new((scene.carrier("fra1")?, SIP_PORT).into()))?;
        let (_, record) = dial(&scene, &caller, FRA, "+33123456789").await?;
        let call = record["call_id"].as_str().context("no call_id")?;
        let data = scene.mesh.dir().join("data");
        let is_copied =
            async || Ok(["iad1", "sin1"].into_iter().find(|pop| has_copies(&data.join(pop))));
        eventually("the record is copied", TIMEOUT, is_copied).await?;
        put(&scene, "trunks set carrier-fra1 pops+=iad1").await?;

        scene.mesh.kill(&Node::pop("fra1"))?;
        expect_output(&scene, "calls export", "the CDRs of fra1 are missing").await?;
        let remove = async || Ok(scene.mesh.meshctl_line("hosts remove fra1").await.ok());
        eventually("fra1 is removed", TIMEOUT, remove).await?;
        let disk = data.join("fra1").display().to_string();
        for (options, note, is_warned) in [
            (["--until", "2999-01-01"], "the period is not over", true),
            (["--with", disk.as_str()], "exported 1 call", false),
        ] {
            let export = async || {
                let words = [["calls", "export"], options].concat();
                let output = scene.mesh.meshctl_command(&words).output().await?;
                Ok(output.status.success().then_some(output))
            };
            let output = eventually("the other POPs answer", TIMEOUT, export).await?;
            let notes = String::from_utf8(output.stderr)?;
            assert!(String::from_utf8(output.stdout)?.contains(call), "{notes}");
            assert!(notes.contains(note), "{notes}");
            assert_eq!(notes.contains("fra1 has left the mesh"), is_warned, "{notes}");
        }

        scene.mesh.kill(&Node::pop("iad1"))?;
        scene.mesh.kill(&Node::pop("sin1"))?;
        expect_output(&scene, "calls export --allow-incomplete", "no POP answers").await
    });
}

fn has_copies(data_dir: &Path) -> bool {
    let files = std::fs::read_dir(data_dir.join("copies/fra1")).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).any(|file| file.len() > 0)
}
