//! The test call, and what the agent sees when calls cannot arrive.

use anyhow::{Result, ensure};
use chaos::lab::Node;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use tests::console::{self, go, shows};
use tests::desk::{Api, HOTLINE, TIMEOUT, init, start_small_mesh};

use super::diagnosis::await_doctor;
use super::page::{await_status, click, open};
use crate::console::pages::{inspect, load_axe};
use crate::demo::RECORD;
use crate::run;

/// Chromium's microphone beeps far above this.
const SILENCE_MAX: u16 = 200;
/// Makes the page refuse the next INVITE, as one does that has no microphone.
const REFUSE_ONCE: &str = "((send) => (WebSocket.prototype.send = function (text) {
    if (!String(text).startsWith('SIP/2.0 180')) return send.call(this, text);
    WebSocket.prototype.send = send;
    send.call(this, text.replace('180', '480'));
}))(WebSocket.prototype.send)";

pub(crate) async fn await_sound(page: &Page, is_wanted: bool, what: &str) -> Result<()> {
    eventually(what, TIMEOUT, async || {
        let sound: Vec<i16> = page.eval(RECORD).await?;
        let is_heard = sound.iter().any(|sample| sample.unsigned_abs() > SILENCE_MAX);
        Ok((!sound.is_empty() && is_heard == is_wanted).then_some(()))
    })
    .await
}

pub(crate) async fn await_state(caller: &Page, state: &str) -> Result<()> {
    let Err(error) = caller
        .wait_for(&format!("document.querySelector('.test-caller[data-state={state}]')"))
        .await
    else {
        return Ok(());
    };
    Err(error.context(caller.eval::<String>("document.body.innerText").await?))
}

/// Answers the test page's call, checks the audio in both directions, and hangs up. The agent must be available.
pub(crate) async fn take_test_call(agent: &Page, caller: &Page) -> Result<()> {
    await_state(caller, "active").await?;
    shows(agent, "Test call.*Ringing").await?;
    click(agent, "Answer").await?;
    shows(agent, "On call").await?;
    // The caller's silence shows that what follows is the agent, and not the queue's music.
    click(agent, "Mute").await?;
    tokio::try_join!(
        await_sound(agent, true, "the agent hears the caller"),
        await_sound(caller, false, "the caller hears no muted agent"),
    )?;
    click(caller, "Mute").await?;
    click(agent, "Unmute").await?;
    await_sound(caller, true, "the caller hears the agent").await?;
    click(caller, "End call").await?;
    await_state(caller, "ended").await?;
    click(agent, "Done").await?;
    shows(agent, "Waiting for a call").await
}

#[test]
fn a_new_administrator_answers_a_test_call_without_a_number_and_is_told_of_outages() {
    run(async {
        let mut scene = start_small_mesh(1).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        let lines = desk.instructions.lines().filter(|line| !line.contains("numbers allocate"));
        desk.instructions = Vec::from_iter(lines).join("\n");
        desk.connect(mesh, HOTLINE).await?;
        desk.serve().await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let agent = open(&browser, &desk.link().await?).await?;
        shows(&agent, "Connected.*a second tab calls your menu").await?;
        inspect(&agent, "desk-test-offer").await?;
        agent.run(REFUSE_ONCE).await?;
        click(&agent, "Start taking calls").await?;
        let caller = console::open_blank(&browser).await?;
        caller
            .navigate(
                &agent.eval::<String>("document.querySelector('a.test-call[target]').href").await?,
            )
            .await?;
        await_state(&caller, "active").await?;
        click(&caller, "5").await?;
        shows(&caller, r"On call\s+5").await?;

        shows(&agent, "Calls that did not reach your phone: 1").await?;
        // The first offer still rings here, because the page does not know that it has refused it.
        click(&agent, "Decline").await?;
        await_doctor(mesh, &["offers_failing", "in a row: 1"]).await?;
        inspect(&agent, "desk-failed-offer").await?;
        load_axe(&caller).await?;
        inspect(&caller, "desk-test-caller").await?;
        click(&caller, "End call").await?;
        click(&caller, "Call again").await?;
        shows(&agent, "Ringing.*This is your test call").await?;
        inspect(&agent, "desk-test-call").await?;
        take_test_call(&agent, &caller).await?;
        ensure!(!agent.eval::<bool>("document.body.innerText.includes('did not reach')").await?);

        let api = Api::new(&desk).await?;
        go(&agent, "/settings/health").await?;
        shows(&agent, "Test call.*the last call began").await?;
        inspect(&agent, "desk-test-health").await?;
        ensure!(api.get("/v1/contacts").await?["items"][0].is_null());
        let reconcile =
            format!("reconcile --app acme-line {}/data/fra1/cdr.jsonl", mesh.dir().display());
        ensure!(desk.run(&reconcile).await? == "0 calls, 0 differences\n");

        mesh.meshctl_line(&format!("menus put elsewhere {}/menu.toml", desk.dir.display())).await?;
        desk.edit("desk.toml", |text| text + "test_app = 'elsewhere'\n")?;
        desk.serve().await?;
        mesh.settled().await?;
        caller.reload().await?;
        shows(&caller, "The menu elsewhere does not exist, or does not belong").await?;

        go(&agent, "/").await?;
        scene.mesh.kill(&Node::pop("fra1"))?;
        shows(
            &agent,
            "The phone is not connected, so no call can reach you. .Cannot connect to ws",
        )
        .await?;
        await_status(&agent, "Not connected").await?;
        console::save_screenshots(&agent, "desk-outage").await
    });
}
