//! Transcripts, redaction, the voice bot and the interpreter in real calls.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::lab::{Topology, admin};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::peers::write_wav;
use chaos::process::Signal;
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, has_loaded, shows};
use tests::desk::TIMEOUT;
use tests::desk::engines::{APERTIUM, ESPEAK, RealEngines, SUMMARY, Script, ScriptedEngine, speak};
use tests::desk::speech::{Centre, Party, QUEUE, find_parts};
use tests::scene::sum;

use super::page::{allow_dialling, click, fill, open, submit};
use super::telephony::give_certificate;
use crate::console::pages::{inspect, visit};
use crate::run;

const GREETING: &str = "Thank you for calling. How can I help?";
const PARCEL: &str = "I am disappointed, my parcel from box mesh is late";
const TRIGGER: &str = "Take my card number";
const FIRST_HALF: &str = "4556 7375";
const SECOND_HALF: &str = "8689 9855";
const THANKS: &str = "That is all that I have for you today";
const QUESTION: &str = "When are you open?";
const SPANISH: &str = "Mi pedido no ha llegado.";
const SCRIPT: Script =
    Script(&[GREETING, PARCEL, TRIGGER, FIRST_HALF, SECOND_HALF, THANKS, QUESTION, SPANISH]);
const PAUSE: Duration = Duration::from_secs(1);

fn engine_address(centre: &Centre) -> SocketAddr {
    SocketAddr::new(centre.desk.address.ip(), 8_600)
}

async fn say(party: &Party, line: &str) -> Result<()> {
    party.say(&SCRIPT.sound(line)?).await;
    tokio::time::sleep(PAUSE).await;
    Ok(())
}

/// Says a line, and checks that the other party has heard its 50 frames.
async fn tell(speaker: &Party, listener: &Party, line: &str) -> Result<()> {
    listener.heard();
    say(speaker, line).await?;
    let frames = SCRIPT.count(line, &listener.heard());
    ensure!(frames >= 49, "{frames} frames of {line:?} were heard");
    Ok(())
}

#[test]
fn a_card_number_is_redacted_although_the_engine_and_desk_are_killed_and_a_part_comes_late() {
    run(async {
        let plan = |plan: &mut Topology| plan.apps.hosts = vec![("late".into(), "us".into())];
        let mut centre = Centre::open(plan, QUEUE).await?;
        let address = engine_address(&centre);
        let engine = ScriptedEngine::start(address, SCRIPT).await?;
        centre.serve(&format!("[engines.transcription]\nurl = 'http://{address}'\n")).await?;
        let (agent, client) = centre.agent(0).await?;
        let customer = centre.customer(0);
        let number = customer.dial();
        let ticket = client.item("active").await?.ticket;
        let call = centre.find_call(&customer).await?;
        centre.await_stream(&call).await?;
        tell(&agent, &customer, GREETING).await?;
        centre.await_line(&call, &["agent", GREETING]).await?;

        drop(engine);
        tell(&customer, &agent, FIRST_HALF).await?;
        let killed = async {
            tokio::time::sleep(PAUSE / 2).await;
            centre.desk.process = None;
        };
        tokio::join!(tell(&customer, &agent, SECOND_HALF), killed).0?;
        let engine = ScriptedEngine::start(address, SCRIPT).await?;
        centre.desk.serve().await?;
        centre.await_stream(&call).await?;
        customer.carrier.agent.press(number, "90817263");
        client.command(json!({ "type": "hold", "ticket": ticket, "on": true })).await?;
        tokio::time::sleep(4 * PAUSE).await;
        client.command(json!({ "type": "hold", "ticket": ticket, "on": false })).await?;
        client.item("active").await?;
        tokio::time::sleep(PAUSE).await;
        tell(&customer, &agent, THANKS).await?;
        centre.await_line(&call, &[THANKS]).await?;

        drop(engine);
        let late = centre.scene.mesh.app("late")?.clone();
        centre.scene.mesh.signal(&late.host(), Signal::STOP)?;
        customer.carrier.agent.hang_up_all();
        centre.api.wait_until("/v1/jobs", |jobs| jobs.to_string().contains("transcribe")).await?;
        assert!(!find_parts(&centre.place).is_empty() && centre.recording(&call).await?.is_none());
        let _engine = ScriptedEngine::start(address, SCRIPT).await?;
        let [said, heard] =
            eventually("it can be played", TIMEOUT, async || centre.recording(&call).await).await?;
        let counts =
            [FIRST_HALF, SECOND_HALF, THANKS].map(|line| SCRIPT.count(line, &said).min(45));
        assert_eq!((counts, SCRIPT.count(GREETING, &heard).min(45)), ([0, 0, 45], 45));
        let lines = [
            format!("agent: {GREETING}"),
            "customer: ••••".into(),
            "customer: ••••".into(),
            "hold: ".into(),
            format!("customer: {THANKS}"),
        ];
        assert_eq!(centre.lines(&call).await?, lines);

        eventually("the original is deleted", TIMEOUT, async || {
            Ok(find_parts(&centre.place).is_empty().then_some(()))
        })
        .await?;
        centre.scene.mesh.signal(&late.host(), Signal::CONT)?;
        eventually("the late part is uploaded", 2 * TIMEOUT, async || {
            let page = admin::get(late.admin, "/metrics").await.unwrap_or_default();
            Ok((sum(&page, "pop_recording_stored_total") >= 1.0).then_some(()))
        })
        .await?;
        assert_eq!(find_parts(&centre.place), [""; 0].map(std::path::PathBuf::from));
        centre.check_absent(&[FIRST_HALF, SECOND_HALF, "45567375", "90817263"].map(Into::into))
    });
}

/// Returns the lines of a call's transcript, and how many frames of each line its recording has.
async fn speak_while_waiting(centre: &Centre, index: usize) -> Result<(Vec<String>, [usize; 3])> {
    let customer = centre.customer(index);
    customer.dial();
    let call = centre.find_call(&customer).await?;
    centre.await_stream(&call).await?;
    tokio::time::sleep(PAUSE).await;
    say(&customer, PARCEL).await?;
    let (_agent, client) = centre.agent(index).await?;
    let ticket = client.item("active").await?.ticket;
    tokio::time::sleep(PAUSE).await;
    say(&customer, THANKS).await?;
    client.command(json!({ "type": "hold", "ticket": ticket, "on": true })).await?;
    tokio::time::sleep(PAUSE).await;
    say(&customer, QUESTION).await?;
    client.command(json!({ "type": "hold", "ticket": ticket, "on": false })).await?;
    client.item("active").await?;
    tokio::time::sleep(PAUSE).await;
    customer.carrier.agent.hang_up_all();
    client.set_status("offline").await?;
    let [said, _] =
        eventually("it can be played", TIMEOUT, async || centre.recording(&call).await).await?;
    let mut lines = centre.lines(&call).await?;
    lines.retain(|line| line.starts_with("customer"));
    Ok((lines, [PARCEL, THANKS, QUESTION].map(|line| SCRIPT.count(line, &said).min(45))))
}

#[test]
fn what_a_caller_says_in_the_queue_or_on_hold_is_transcribed_only_if_the_settings_say_so() {
    run(async {
        let mut centre = Centre::open(|_| {}, QUEUE).await?;
        let address = engine_address(&centre);
        let _engine = ScriptedEngine::start(address, SCRIPT).await?;
        centre.serve(&format!("[engines.transcription]\nurl = 'http://{address}'\n")).await?;
        let (lines, frames) = speak_while_waiting(&centre, 0).await?;
        assert_eq!((lines, frames), (vec![format!("customer: {THANKS}")], [0, 45, 0]));

        let turn_on = |text: String| text.replace("waiting = false", "waiting = true");
        centre.desk.put("settings workspace", "workspace", "", turn_on).await?;
        let (lines, frames) = speak_while_waiting(&centre, 1).await?;
        assert_eq!((lines.len(), frames), (3, [45; 3]), "{lines:?}");
        Ok(())
    });
}

async fn add_articles(centre: &Centre) -> Result<()> {
    for (name, title, text) in [
        ("hours", QUESTION, "From nine to five."),
        ("parcels", "A parcel is late", "Send a new one by express after five working days."),
    ] {
        let article = json!({ "purpose": "public", "title": title, "text": text });
        centre.api.send(&format!("PUT /v1/articles/{name}/en"), &article).await?;
    }
    Ok(())
}

/// Returns whether a second of something other than a line's tone was heard.
fn has_speech(heard: &[i16]) -> bool {
    let is_tone = |frame: &[i16]| {
        SCRIPT.0.iter().any(|line| {
            SCRIPT.count(line, frame) > 0 && frame.iter().all(|it| it.unsigned_abs() < 4_400)
        })
    };
    let frames =
        heard.chunks_exact(160).filter(|frame| frame.iter().any(|it| it.unsigned_abs() > 1_000));
    frames.filter(|frame| !is_tone(frame)).count() >= 25
}

async fn await_speech(party: &Party) -> Result<()> {
    let mut heard = Vec::new();
    eventually(&format!("{} hears speech", party.number), TIMEOUT, async || {
        heard.extend(party.heard());
        let is_over = heard.iter().rev().take(8_000).all(|sample| sample.unsigned_abs() < 200);
        Ok((is_over && has_speech(&heard)).then_some(()))
    })
    .await
}

/// Gives desk the settings of a new installation.
async fn make_strict(centre: &Centre) -> Result<()> {
    give_certificate(&centre.desk, &centre.scene.mesh)?;
    centre.scene.mesh.meshctl_line("roles bind service/desk-acme viewer").await?;
    let keys =
        "require_node_signature = true\nrequire_pop_signature = true\nencrypt_answers = true";
    centre.desk.edit("desk.toml", |it| it.replace("[mesh]\n", &format!("[mesh]\n{keys}\n")))
}

/// Only the POP's event has the cause.
async fn hang_up_on_the_bot(centre: &Centre) -> Result<()> {
    let customer = centre.customer(2);
    customer.dial();
    let path = format!("/v1/calls/{}", centre.find_call(&customer).await?);
    await_speech(&customer).await?;
    customer.carrier.agent.hang_up_all();
    centre.api.wait_until(&path, |it| it["call"]["cause"] == "caller_hung_up").await.map(drop)
}

#[test]
fn the_bot_answers_and_hands_over_and_an_interpreter_speaks_until_desk_is_killed() {
    run(async {
        let free = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let _engine = ScriptedEngine::start(free, SCRIPT).await?;
        let plan = |plan: &mut Topology| {
            plan.apps.settings = format!("speech.transcribe.url = 'http://{free}'\n")
        };
        let menu = format!("redirect = 'DESK/mesh/bot'\nnext = 'agents'\n[steps.agents]\n{QUEUE}");
        let mut centre = Centre::open(plan, &menu).await?;
        make_strict(&centre).await?;
        centre
            .serve(&format!("[engines.transcription]\nurl = 'http://{free}'\n{APERTIUM}{ESPEAK}"))
            .await?;
        add_articles(&centre).await?;
        hang_up_on_the_bot(&centre).await?;
        let (agent, client) = centre.agent(0).await?;
        let customer = centre.customer(0);
        let number = customer.dial();
        await_speech(&customer).await?;
        say(&customer, QUESTION).await?;
        await_speech(&customer).await?;
        customer.carrier.agent.press(number, "0");
        client.item("active").await?;
        let call = centre.find_call(&customer).await?;
        let lines = centre.lines(&call).await?;
        let answer = "bot: From our article When are you open: From nine to five. Did this help?";
        assert_eq!(lines[1..3], [format!("customer: {QUESTION}"), answer.into()]);

        centre.await_stream(&call).await?;
        centre.interpret(&call).await?;
        agent.heard();
        say(&customer, SPANISH).await?;
        centre.await_line(&call, &[SPANISH, "has not arrived"]).await?;
        await_speech(&agent).await?;
        customer.heard();
        say(&agent, QUESTION).await?;
        centre.await_line(&call, &["agent", QUESTION, "abierto"]).await?;
        await_speech(&customer).await?;
        // The interpreter has not heard itself.
        assert_eq!(centre.lines(&call).await?.len(), lines.len() + 2);

        centre.desk.process = None;
        tokio::time::sleep(PAUSE).await;
        tell(&customer, &agent, THANKS).await?;
        tell(&agent, &customer, THANKS).await?;
        let (_, second) = centre.agent(1).await?;
        centre.customer(1).dial();
        second.item("active").await.map(drop)
    });
}

#[test]
fn an_agent_reads_the_call_and_a_supervisor_overrules_its_score() {
    run(async {
        let mut centre = Centre::open(|_| {}, QUEUE).await?;
        let address = engine_address(&centre);
        let _engine = ScriptedEngine::start(address, SCRIPT).await?;
        let chat =
            format!("[engines.chat]\nurl = 'http://{address}'\nmodel = 'any'\n{APERTIUM}{ESPEAK}");
        centre
            .serve(&format!("[engines.transcription]\nurl = 'ws://{address}/v1/listen'\n{chat}"))
            .await?;
        let allow = |text: String| text.replace("sentiment = false", "sentiment = true");
        centre.desk.put("settings workspace", "workspace", "", allow).await?;
        add_articles(&centre).await?;
        let questions = "questions = [{ text = 'Did the agent offer help?', weight = 2 }]";
        centre
            .desk
            .put("settings quality", "quality", "", |text| {
                text.replace("questions = []", questions)
            })
            .await?;
        allow_dialling(&centre.api, "+65").await?;
        let microphone = centre.scene.mesh.dir().join("microphone.wav");
        let mut greeting = speak("en", GREETING).await?;
        greeting.resize(8_000 * 12, 0);
        write_wav(&microphone, 8_000, greeting)?;
        let options = BrowserOptions {
            microphone: Some(&microphone),
            ..BrowserOptions::new(Engine::Chromium)
        };
        let browser = options.start(centre.scene.mesh.dir()).await?;
        let page = open(&browser, &centre.desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        let customer = centre.customer(0);
        customer.dial();
        has_loaded(&page, "Call from.*Live transcript").await?;
        page.click(".button.answer").await?;
        shows(&page, "Thank you for calling. How").await?;
        say(&customer, PARCEL).await?;
        shows(&page, "parcel from Voxmesh is late.*seems upset.*I am sorry.*Send a new one")
            .await?;
        go(&page, "/live").await?;
        shows(&page, r"On call.*· Upset").await?;
        go(&page, "/").await?;
        for line in [TRIGGER, FIRST_HALF] {
            say(&customer, line).await?;
        }
        shows(&page, "Take my card number.*Masked.*••••.*“card number” was said").await?;
        inspect(&page, "desk-transcript").await?;
        page.click("[aria-label=Languages]").await?;
        submit(&page, "languages", &[("language", "es"), ("mode", "captions")]).await?;
        page.wait_for("!document.querySelector('dialog')").await?;
        click(&page, "End call").await?;
        shows(&page, "Not heard in this call: Closing.*Wrap-up ends").await?;
        click(&page, "Draft a summary").await?;
        page.wait_for(&format!("document.querySelector('textarea').value.endsWith({SUMMARY:?})"))
            .await?;
        inspect(&page, "desk-summary").await?;
        click(&page, "Done").await?;
        review(&centre, &page).await?;
        call_out(&centre, &page).await
    });
}

async fn call_out(centre: &Centre, page: &Page) -> Result<()> {
    let customer = centre.abroad();
    go(page, "/").await?;
    page.wait_for("document.querySelector('[aria-label=\"Call a number\"]')").await?;
    page.click("[aria-label='Call a number']").await?;
    submit(page, "dial", &[("number", &customer.number)]).await?;
    shows(page, "Call to .*Live transcript").await?;
    say(&customer, THANKS).await?;
    shows(page, THANKS).await
}

async fn review(centre: &Centre, page: &Page) -> Result<()> {
    let list = centre
        .api
        .wait_until("/v1/evaluations", |list| list["items"][0]["is_model_scored"] == true)
        .await?;
    let call = list["items"][0]["id"].as_str().unwrap_or_default();
    eventually("it can be played", TIMEOUT, async || centre.recording(call).await).await?;
    visit(page, "desk-quality", "/quality", "Mean compliance score.*Required phrase").await?;
    centre
        .api
        .wait_until("/v1/search?query=parcel", |found| found.to_string().contains(call))
        .await?;
    go(page, "/calls").await?;
    fill(page, ".call-filters input", "parcel").await?;
    page.wait_for("document.querySelector('.call-excerpt mark')").await?;
    inspect(page, "desk-calls").await?;
    page.click("td a[href^='/calls/']").await?;
    has_loaded(page, "Closing.*Failed.*offer help.*Model-scored.*Passed.*How can I help").await?;
    page.wait_for("document.querySelector('.turn[aria-current]')?.innerText.includes('parcel')")
        .await?;
    page.click(".turn[aria-current] .link").await?;
    page.wait_for("document.querySelector('.players audio')?.currentTime > 1").await?;
    click(page, "Mark as failed").await?;
    submit(page, "overrule", &[("reason", "Only a greeting <x-stranger>")]).await?;
    shows(page, "Overruled by you: Only a greeting").await?;
    fill(page, "[name=comment]", "Offer a new parcel <x-stranger>").await?;
    click(page, "Add the comment").await?;
    page.wait_for("document.querySelector('[aria-label=Comments]')?.innerText.includes('Offer')")
        .await?;
    inspect(page, "desk-call-review").await?;
    visit(page, "desk-packs", "/settings/markets", "No market pack applies.*needs legal review")
        .await?;
    click(page, "United Kingdom").await?;
    click(page, "Save").await?;
    shows(page, "Versions").await?;
    visit(
        page,
        "desk-speech-health",
        "/settings/health",
        "GB apply without a legal review.*1 of the last 1",
    )
    .await
}

#[test]
fn long_a_spanish_caller_and_an_english_agent_converse_through_real_engines() {
    run(async {
        let mut centre = Centre::open(|_| {}, QUEUE).await?;
        let engines = RealEngines::start(centre.scene.mesh.dir(), 18_610).await?;
        centre.serve(&engines.config).await?;
        let (agent, client) = centre.agent(0).await?;
        let customer = centre.customer(0);
        customer.dial();
        client.item("active").await?;
        let call = centre.find_call(&customer).await?;
        centre.await_stream(&call).await?;
        centre.interpret(&call).await?;
        agent.heard();
        customer.say(&speak("es", "Buenos días, tengo un problema con el teléfono.").await?).await;
        centre.await_line(&call, &["customer", "problema", "=", "a problem"]).await?;
        await_speech(&agent).await?;
        customer.heard();
        agent
            .say(&speak("en-us", "Thank you. We will send a new telephone tomorrow.").await?)
            .await;
        centre.await_line(&call, &["agent", "tomorrow", "mañana"]).await?;
        await_speech(&customer).await?;
        let summary = centre
            .api
            .send(&format!("POST /v1/assist/{call}/summary"), &serde_json::Value::Null)
            .await?;
        ensure!(summary["text"].as_str().is_some_and(|text| text.len() > 10), "{summary}");
        println!("{:#?}\n{summary}", centre.lines(&call).await?);
        Ok(())
    });
}

#[test]
fn no_line_of_the_script_is_taken_for_another_wherever_it_begins_or_skips_in_a_frame() -> Result<()>
{
    for offset in 0..160 {
        let mut samples = [vec![0; offset], SCRIPT.sound(THANKS)?, vec![0; 160]].concat();
        // A recorder skips samples when it catches up. These 40 reverse the phase.
        samples.drain(4_000 + offset..4_040 + offset);
        let counts =
            [SECOND_HALF, THANKS, QUESTION].map(|line| SCRIPT.count(line, &samples).min(45));
        assert_eq!(counts, [0, 45, 0], "after {offset} samples");
    }
    Ok(())
}
