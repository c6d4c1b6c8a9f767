//! The product at work, end to end, in the short run. These tests need no root, and judge no times.

use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::drill::file::Limits;
use chaos::drill::{self, Settings};
use chaos::lab::SIP_PORT;
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::screen::Screen;
use serde_json::json;
use tests::console::{self, click, shows};
use tests::desk::widget::{open_widget, widget_shows, write};
use tests::desk::{HOTLINE, TIMEOUT, init, start_small_mesh};
use tests::peers::sipp::Sipp;
use tests::scene::{IAD, Scene};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_survive_the_loss_of_a_region() -> Result<()> {
    let mut drill = drill::find("region-loss")?;
    drill.load.calls = drill.load.flows.len().try_into()?;
    drill.load.baresip = 0;
    drill.load.new = None;
    drill.verdict.new_calls = None;
    drill.verdict.two_way = Duration::from_secs(2);
    // A busy machine is slow, and its POPs would take each other for unhealthy or overloaded.
    drill.verdict.audio_back = Limits::default();
    drill.sickness = false;
    drill.shedding = false;

    let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;

    let missed: Vec<_> = outcome.rows.iter().filter(|row| !row.holds()).collect();
    let calls: Vec<_> = outcome.runs.iter().flat_map(|run| &run.calls).collect();
    ensure!(missed.is_empty(), "{missed:?}\n{calls:#?}");
    let has_moved = calls.iter().any(|call| call.flow == "fra1 > fra1" && call.moves > 0);
    ensure!(has_moved, "the call within the lost region has not moved: {calls:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sipp_calls_another_region_and_both_pops_write_a_cdr() -> Result<()> {
    let scene = Scene::start().await?;
    let dir = tempfile::tempdir()?;
    let callee = Sipp::callee("callee", (scene.carrier("iad1")?, SIP_PORT).into(), 1);
    let callee = callee.start(dir.path())?;
    let address = (scene.carrier("fra1")?, 6_060).into();
    let caller = Sipp::caller("caller", address, scene.sip("fra1")?, IAD, 1).start(dir.path())?;

    for side in [caller, callee] {
        let outcome = side.finish(TIMEOUT).await?;
        assert_eq!((outcome.successful, outcome.failed), (1, 0), "{outcome:?}");
    }
    for pop in ["fra1", "iad1"] {
        let cdrs = scene.wait_for_cdrs(pop, 1).await?;
        assert_eq!(Vec::from_iter(cdrs.iter().map(|cdr| &cdr["to"])), [IAD], "{pop}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_answers_a_chat_in_chromium() -> Result<()> {
    let scene = start_small_mesh(1).await?;
    let mut desk = init(&scene.mesh).await?;
    // An offer must not expire while a slow browser shows it.
    desk.edit("centre.toml", |text| text + "ring_s = 600\n")?;
    desk.connect(&scene.mesh, HOTLINE).await?;
    desk.put("channel web", "chat", "", |text| text).await?;
    desk.serve().await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
    let agent = console::open(&browser, &desk.link().await?).await?;
    let visitor = open_widget(&browser, &format!("{}/chat/web/preview", desk.url()), "en").await?;

    write(&visitor, "Do you ship to Lisbon?", "Do you ship to Lisbon?").await?;
    click(&agent, "Start taking calls").await?;
    click(&agent, "Accept").await?;
    let composer = "document.querySelector('.composer textarea')";
    shows(&agent, "Do you ship to Lisbon").await?;
    agent.wait_for(&format!("({composer}.focus(), document.activeElement === {composer})")).await?;
    agent.command("Input.insertText", json!({ "text": "Yes, in three days." })).await?;
    click(&agent, "Send").await?;

    widget_shows(&visitor, "Yes, in three days.").await?;
    console::check_no_errors(&agent).await
}
