//! The agent's phone: devices, tabs, logging out, dialling and outcomes.

use anyhow::{Result, ensure};
use chaos::endpoint::tones::TonePhone;
use chaos::endpoint::{Agent, Config, Dial, Reply};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use pop_media::codec::Codec;
use serde_json::{Value, json};
use tests::console::{self, go, shows};
use tests::desk::{Api, HOTLINE, TIMEOUT, init, start_small_mesh};
use tests::scene::Scene;

use super::page::{await_status, choose_in_user_menu, click, enter_number, fill};
use crate::console::pages::{inspect, load_axe};
use crate::run;

const CUSTOMER: &str = "+12025550147";
const BUSY: &str = "+12025550148";
const NOTE: &str = "Asks not to be called again.";
/// Longer than the pauses between the beeps of Chromium's microphone.
const WINDOW_SAMPLES: usize = 10_000;
const PACKETS_AFTER_TONES: u64 = 50;

struct Centre {
    browser: Browser,
    engine: Engine,
    desk: Desk,
    api: Api,
    carrier: Agent,
    customer: TonePhone,
    scene: Scene,
}

impl Centre {
    /// Every wrap-up expires after two seconds.
    async fn start(engine: Engine) -> Result<Self> {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.edit("centre.toml", |text| text.replace("wrap_s = 60", "wrap_s = 2"))?;
        desk.connect(mesh, HOTLINE).await?;
        mesh.meshctl_line("tenants set acme --destinations +1202").await?;
        let in_the_us = |text: String| text.replace("country = \"\"", "country = \"US\"");
        desk.put("settings workspace", "workspace", "", in_the_us).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let mut user = api.get("/v1/users").await?["items"][0].take();
        user["rights"]["dial"] = json!(["+1202"]);
        let body = json!({ "email": user["email"], "name": "Ada", "rights": user["rights"] });
        api.send(&format!("PUT /v1/users/{}", user["id"].as_str().unwrap_or_default()), &body)
            .await?;
        let mut config = Config::new((mesh.site("iad1")?.carrier, 5_060).into());
        config.replies.insert(BUSY.into(), Reply::Refuse(486));
        let carrier = Agent::start(config)?;
        let customer = TonePhone::new(1_100);
        carrier.add_tone(CUSTOMER, customer.clone());
        mesh.settled().await?;
        let browser = BrowserOptions::new(engine).start(mesh.dir()).await?;
        Ok(Self { browser, engine, desk, api, carrier, customer, scene })
    }

    async fn open(&self, url: &str) -> Result<Page> {
        let script = include_str!("phone.js");
        let page;
        if self.engine == Engine::Chromium {
            page = console::open_blank(&self.browser).await?;
            let params = json!({ "source": script });
            page.command("Page.addScriptToEvaluateOnNewDocument", params).await?;
        } else {
            page = self.browser.open("data:text/html,").await?;
            let once = format!("() => {{ if (globalThis.plug) return; {script} }}");
            page.command("script.addPreloadScript", json!({ "functionDeclaration": once })).await?;
        }
        page.navigate(url).await?;
        console::finish_login(&page).await.map(|()| page)
    }

    async fn inspect(&self, page: &Page, name: &str) -> Result<()> {
        if self.engine == Engine::Firefox {
            return Ok(());
        }
        if page.eval("!globalThis.axe").await? {
            load_axe(page).await?;
        }
        inspect(page, &format!("desk-phone-{name}")).await
    }

    /// Waits until the customer hears the agent, or else only silence.
    async fn await_sound(&self, is_wanted: bool) -> Result<()> {
        self.customer.hearing().take_samples();
        let mut sound = Vec::new();
        eventually(&format!("the customer hears sound: {is_wanted}"), TIMEOUT, async || {
            sound.extend(self.customer.hearing().take_samples());
            let silent = sound.iter().rev().take_while(|it| it.unsigned_abs() < 200).count();
            let is_so = if is_wanted { silent < sound.len() } else { silent >= WINDOW_SAMPLES };
            Ok(is_so.then_some(()))
        })
        .await
    }

    /// The carrier reports digits only after the call, so this waits for the audio behind them.
    async fn await_tones(&self, page: &Page) -> Result<()> {
        page.wait_for("globalThis.hasSentTones").await?;
        let received = || self.carrier.live().iter().map(|call| call.received).sum::<u64>();
        let wanted = received() + PACKETS_AFTER_TONES;
        eventually("the carrier has the digits", TIMEOUT, async || {
            Ok((received() >= wanted).then_some(()))
        })
        .await
    }

    /// Waits until the customer's call has ended, and returns the digits that it got.
    async fn await_digits(&self) -> Result<String> {
        eventually("the customer's call ends", TIMEOUT, async || {
            self.carrier.hang_up_all();
            let mut reports = self.carrier.reports()?.into_iter();
            let own = reports.find(|it| it.from == CUSTOMER || it.to == CUSTOMER);
            Ok(own.map(|report| report.heard.digits))
        })
        .await
    }

    /// Waits until a ticket of the call has this outcome, and returns the call's record.
    async fn await_outcome(&self, call: &str, outcome: &str) -> Result<Value> {
        let has_it = |record: &Value| {
            let mut tickets = record["call"]["tickets"].as_array().into_iter().flatten();
            tickets.any(|ticket| ticket["disposition"] == outcome)
        };
        self.api.wait_until(&format!("/v1{call}"), has_it).await
    }
}

/// Returns the path of the latest call in the customer's timeline.
async fn find_call(page: &Page) -> Result<String> {
    let link = "document.querySelector('.timeline a[href^=\"/calls/\"]').pathname";
    page.wait_for(link).await?;
    page.eval(link).await
}

#[test]
fn a_call_keeps_its_controls_through_replugging_a_reload_other_tabs_and_the_sessions_end() {
    run(take_a_call(Engine::Chromium));
}

#[test]
fn long_a_call_keeps_its_controls_in_firefox() {
    run(take_a_call(Engine::Firefox));
}

async fn take_a_call(engine: Engine) -> Result<()> {
    let centre = Centre::start(engine).await?;
    let page = centre.open(&centre.desk.link().await?).await?;
    shows(&page, "Connected").await?;
    choose_devices(&centre, &page).await?;
    click(&page, "Start taking calls").await?;
    let pop = centre.scene.mesh.site("iad1")?.sip;
    centre.carrier.dial(Dial::new(pop, CUSTOMER, HOTLINE, Codec::Pcmu));
    page.wait_for("notifications.join() === 'Incoming call: support' && !ringer.paused").await?;
    page.click(".button.answer").await?;
    page.wait_for("notifications.length === 0 && ringer.paused && !speaker.paused").await?;

    page.run("plug(false)").await?;
    shows(&page, "No microphone is connected.*Try again").await?;
    // Without a track the browser sends no packets, so there is no silence to wait for.
    page.wait_for("liveTracks().length === 0").await?;
    centre.inspect(&page, "unplugged").await?;
    page.run("plug(true)").await?;
    centre.await_sound(true).await?;
    await_status(&page, "Available").await?;

    let call = find_call(&page).await?;
    keep_entries_and_mute(&centre, &page).await?;
    use_a_second_tab(&centre, &page).await?;
    lose_the_session_and_log_out(&centre, &page).await?;
    assert_eq!(centre.await_digits().await?, "5");
    let record = centre.await_outcome(&call, "Do not call").await?;
    assert_eq!(record["notes"][0]["text"], NOTE);
    Ok(())
}

/// The last device of each kind.
async fn choose_devices(centre: &Centre, page: &Page) -> Result<()> {
    choose_in_user_menu(page, "Audio and notifications").await?;
    page.wait_for("document.querySelector('.microphone select').length > 1").await?;
    for role in ["microphone", "speaker", "ringer"] {
        let select = format!(".device.{role} select");
        let id: String =
            page.eval(&format!("[...document.querySelector({select:?})].at(-1).value")).await?;
        fill(page, &select, &id).await?;
        page.wait_for(&match role {
            "microphone" => {
                let label = format!("document.querySelector({select:?}).selectedOptions[0].text");
                format!("liveTracks().filter((it) => it.label === {label}).length === 2")
            }
            output => format!("{output}.sinkId === {id:?}"),
        })
        .await?;
    }
    page.wait_for("parseFloat(document.querySelector('.meter rect').getAttribute('width')) > 30")
        .await?;
    page.run("document.getElementById('ringer-test').onplaying = () => (globalThis.played = true)")
        .await?;
    page.click(".device.ringer .button").await?;
    page.wait_for("globalThis.played").await?;
    centre.inspect(page, "devices").await?;
    click(page, "Allow").await?;
    shows(page, "Offers and messages appear on the desktop").await?;
    page.click("dialog header button").await?;
    page.wait_for("liveTracks().length === 1").await
}

/// Waits until the tab plays the call, and the customer hears nothing of it.
async fn await_muted_call(centre: &Centre, page: &Page) -> Result<()> {
    page.wait_for("!speaker.paused && speaker.srcObject").await?;
    shows(page, "On call.*Unmute").await?;
    centre.await_sound(false).await
}

async fn keep_entries_and_mute(centre: &Centre, page: &Page) -> Result<()> {
    let read = "[speaker.sinkId, ringer.sinkId, liveTracks()[0].label].join()";
    let devices: String = page.eval(read).await?;
    fill(page, ".composer textarea", NOTE).await?;
    fill(page, ".composer select", "Do not call").await?;
    click(page, "Mute").await?;
    click(page, "Open the contact").await?;
    shows(page, "Merge.*Unmute").await?;
    page.reload().await?;
    shows(page, "Merge").await?;
    go(page, "/").await?;
    await_muted_call(centre, page).await?;
    page.wait_for(&format!("{read} === {devices:?}")).await?;
    let fields = "[...document.querySelectorAll('.composer :is(textarea, select)')]";
    let entries: Vec<String> = page.eval(&format!("{fields}.map((it) => it.value)")).await?;
    assert_eq!(entries, [NOTE, "Do not call"]);
    Ok(())
}

async fn use_a_second_tab(centre: &Centre, first: &Page) -> Result<()> {
    let second = centre.open(&centre.desk.url()).await?;
    click(&second, "Unmute").await?;
    centre.await_sound(true).await?;
    click(&second, "Keypad").await?;
    click(&second, "5").await?;
    centre.await_tones(first).await?;
    second.click("dialog header button").await?;
    click(&second, "Mute").await?;
    centre.await_sound(false).await?;
    centre.inspect(&second, "other-tab").await?;
    for (from, to) in [(first, &second), (&second, first)] {
        click(to, "Use this tab").await?;
        from.wait_for("liveTracks().length === 0").await?;
        await_muted_call(centre, to).await?;
    }
    second.close().await?;
    click(first, "Unmute").await?;
    centre.await_sound(true).await
}

async fn lose_the_session_and_log_out(centre: &Centre, page: &Page) -> Result<()> {
    page.run("fetch('/auth/session', { method: 'DELETE' })").await?;
    go(page, "/reports").await?;
    shows(page, "Log in.*Mute.*End call").await?;
    centre.inspect(page, "no-session").await?;
    // From this path, the link loads no new page.
    go(page, "/").await?;
    page.run(&format!("location = {:?}", centre.desk.link().await?)).await?;
    console::finish_login(page).await?;
    go(page, "/account").await?;
    click(page, "Log out").await?;
    shows(page, "Logging out ends your call").await?;
    centre.inspect(page, "log-out").await?;
    click(page, "Log out").await?;
    page.wait_for("document.querySelector('.login:last-child') && liveTracks().length === 0").await
}

#[test]
fn typed_numbers_are_read_failures_are_named_and_an_outcome_is_set_later() {
    run(async {
        let mut centre = Centre::start(Engine::Chromium).await?;
        let page = centre.open(&centre.desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        shows(&page, "Connected.*Waiting for a call").await?;
        page.click("[aria-label='Call a number']").await?;
        enter_number(&page, "0000 1234 5").await?;
        shows(&page, "Dial 000012345 directly").await?;
        centre.inspect(&page, "unreadable").await?;
        enter_number(&page, "(202) 555-0147 ext. 12").await?;
        shows(&page, "Call to .*0147.*The number has the extension 12").await?;
        let talking = async || Ok(centre.carrier.live().into_iter().find(|it| it.received > 0));
        let live = eventually("the customer hears the agent", TIMEOUT, talking).await?;
        ensure!(live.from == HOTLINE && live.to == CUSTOMER, "{live:?}");
        let call = find_call(&page).await?;
        click(&page, "Dial it").await?;
        centre.await_tones(&page).await?;
        fill(&page, ".composer select", "Sale").await?;

        click(&page, "Transfer").await?;
        shows(&page, r"Queues\s+support\s+Open").await?;
        fill(&page, "dialog [name=note]", "Wants a second opinion.").await?;
        enter_number(&page, "202-555-0148 x3").await?;
        shows(&page, "cannot dial the extension 3").await?;
        enter_number(&page, "202-555-0148").await?;
        shows(&page, r"The transfer to \+12025550148 failed").await?;
        centre.inspect(&page, "transfer-failed").await?;
        assert_eq!(centre.await_digits().await?, "12");
        centre.await_outcome(&call, "Sale").await?;
        go(&page, &call).await?;
        shows(&page, "Call with.*Wants a second opinion").await?;
        fill(&page, ".composer select", "Follow-up").await?;
        centre.await_outcome(&call, "Follow-up").await?;
        centre.inspect(&page, "record").await?;

        let profile = json!({ "name": "Max Mustermann", "phones": [BUSY] });
        centre.api.post("/v1/contacts", &json!({ "profile": profile })).await?;
        go(&page, "/contacts").await?;
        shows(&page, "Max Mustermann").await?;
        centre.inspect(&page, "contacts").await?;
        click(&page, "+1 202-555-0148").await?;
        shows(&page, r"\n\+12025550148 is busy").await?;

        go(&page, "/").await?;
        centre.desk.process = None;
        page.click("[aria-label='Call a number']").await?;
        enter_number(&page, "911").await?;
        // Without `--country`, the trunk of `desk init` has none.
        shows(&page, r"call to 911 failed. Use another phone now. \(SIP 404").await?;
        page.wait_for("!document.querySelector('.softphone, .inbox .item')").await?;
        await_status(&page, "Available").await?;
        centre.inspect(&page, "failed").await?;
        page.click("[aria-label='Call a number']").await?;
        enter_number(&page, "+1 202 555 0147").await?;
        shows(&page, "could not be checked whether this person has refused").await?;
        click(&page, "Call anyway").await?;
        shows(&page, "Call to .*0147.*On call").await
    });
}
