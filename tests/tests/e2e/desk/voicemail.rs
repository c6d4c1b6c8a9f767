//! A menu with an uploaded prompt and a voicemail step, while desk and the node restart.

use anyhow::{Context, Result, ensure};
use chaos::endpoint::prompts::{CODEC, Prompts};
use chaos::endpoint::{Agent, Config, Dial};
use chaos::lab::{Mesh, SIP_PORT};
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, shows};
use tests::desk::{Api, CUSTOMER, HOTLINE, TIMEOUT, init, start_small_mesh};

use super::blending::await_card;
use super::page::{allow_dialling, choose_in_user_menu, click, fill, open, open_row, submit};
use crate::console::pages::inspect;
use crate::run;

const NODE: &str = "fra1--apps";
const PLAY: &str = "(async (audio) => (audio.muted = true, await audio.play(), audio.duration))";

async fn await_copy(mesh: &Mesh) -> Result<()> {
    let files = mesh.dir().join(format!("data/{}/apps/menu-files", mesh.app(NODE)?.host()));
    eventually("the node has the prompt", TIMEOUT, async || {
        let mut all = files.read_dir().into_iter().flatten().flatten();
        Ok(all.find(|file| !file.file_name().to_string_lossy().contains('.')))
    })
    .await
    .map(drop)
}

async fn restart_node(mesh: &mut Mesh) -> Result<()> {
    let before = mesh.app(NODE)?.status().await?["pid"].take();
    mesh.kill_app(NODE).await?;
    eventually("a new process", TIMEOUT, async || {
        Ok(mesh.app(NODE)?.status().await.ok().filter(|status| status["pid"] != before))
    })
    .await?;
    mesh.settled().await
}

#[test]
fn an_uploaded_prompt_plays_without_desk_and_the_voicemail_reaches_the_inbox() {
    run(async {
        let mut mesh = start_small_mesh(2).await?.mesh;
        let mut desk = init(&mesh).await?;
        desk.serve().await?;
        allow_dialling(&Api::new(&desk).await?, "+49").await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        page.wait_for("document.querySelector('.me')").await?;
        let prompts = Prompts::cut(8)?;
        let file = json!(prompts.file("/3.wav").context("no prompt")?);
        let upload =
            format!("fetch('/v1/prompts', {{ method: 'POST', body: new Uint8Array({file}) }})");
        let url: String = page.eval(&format!("(await (await {upload}).json()).url")).await?;
        let seconds: f64 = page.eval(&format!("{PLAY}(new Audio({url:?}))")).await?;
        ensure!(seconds > 0.5, "the prompt has {seconds} s");
        let voicemail = format!("{}/mesh/voicemail", desk.url());
        let step = format!("play.en = '{url}'\nvoicemail = '{voicemail}'\nseconds = 3");
        desk.edit("menu.toml", |_| format!("languages = ['en']\n[steps.start]\n{step}"))?;
        desk.connect(&mesh, HOTLINE).await?;
        mesh.meshctl_line("tenants set acme --destinations +4930").await?;
        await_copy(&mesh).await?;
        desk.process = None;
        restart_node(&mut mesh).await?;

        let site = mesh.site("fra1")?;
        let config = Config::new((site.carrier, SIP_PORT).into());
        let caller = Agent::start(Config { packet_log: true, ..config })?;
        caller.dial(Dial::new(site.sip, CUSTOMER, HOTLINE, CODEC));
        let voice = async || Ok(caller.live().iter().find_map(|call| call.last_voice));
        eventually("the prompt", TIMEOUT, voice).await?;
        desk.serve().await?;
        let ended = async || Ok((caller.open() == 0).then_some(()));
        eventually("the end of the call", TIMEOUT, ended).await?;
        let report = caller.reports()?.pop().and_then(|report| report.packet_log);
        assert_eq!(prompts.heard(&report.context("no packet log")?), [3]);

        go(&page, "/inbox/unassigned").await?;
        open_row(&page, "Voicemail 0:").await?;
        shows(&page, "Call the customer back").await?;
        inspect(&page, "desk-voicemail").await?;
        let seconds: f64 =
            page.eval(&format!("{PLAY}(document.querySelector('.thread audio'))")).await?;
        ensure!(seconds > 1.0, "the voicemail has {seconds} s");
        choose_in_user_menu(&page, "Available").await?;
        click(&page, "Accept").await?;
        await_card(&page, "Calls on.*1 of 3").await?;
        page.click(".composer .callout button").await?;
        shows(&page, "Call to.*On call.*message is still open").await?;
        shows(&page, "Timeline.*Left a voicemail").await?;
        page.wait_for("document.querySelector('.softphone time')?.innerText > '0:02'").await?;
        inspect(&page, "desk-voicemail-call-back").await?;
        click(&page, "End call").await?;
        click(&page, "Done").await?;
        shows(&page, "called the customer: Answered.*No call-back is due").await?;
        fill(&page, ".composer textarea", "Wrong customer").await?;
        click(&page, "Save note").await?;
        page.wait_for("document.querySelector('.delete-note')").await?;
        inspect(&page, "desk-voicemail-answered").await?;
        page.click(".delete-note").await?;
        submit(&page, "delete-note", &[]).await?;
        page.wait_for("!document.querySelector('.message.note, dialog')").await?;
        click(&page, "Show the call").await?;
        page.wait_for("location.pathname.startsWith('/calls/')").await
    });
}
