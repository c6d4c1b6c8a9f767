//! An administrator sets up queues, hours, a menu and a number in Chromium, and callers use them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use chaos::endpoint::prompts::Prompts;
use chaos::lab::Topology;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{Browser, BrowserOptions, Engine, Page};
use chaos::peers::sipp::{Running, Scenario, Sipp};
use chaos::speech::{Voice, samples};
use chaos::wait::eventually;
use pop_media::codec::{alaw_decode, ulaw_encode};
use serde_json::json;
use tests::console::{self, go, has_loaded, shows};
use tests::desk::{Api, HOTLINE, TIMEOUT, init};
use tests::scene::Scene;
use tokio::net::UdpSocket;

use super::page::{click, fill, open, open_row, press, submit};
use super::telephony::{give_certificate, grant_role};
use super::test_call::await_state;
use crate::console::pages::{inspect, visit};

const NUMBER: &str = "+493023125097";
const ECHO_PORT: u16 = 7_100;
const WAV_HEADER_BYTES: usize = 44;
const RTP_HEADER_BYTES: usize = 12;
/// 20 ms of 16-bit samples.
const FRAME_BYTES: usize = 320;
const CTRL: u8 = 2;
const SHIFT: u8 = 8;

pub(super) async fn start() -> Result<(Scene, Desk, Api, Browser)> {
    let plan = |plan: &mut Topology| {
        plan.control.truncate(1);
        plan.pops.truncate(1);
        plan.browsers = true;
        plan.apps.children = vec!["fra1".into()];
    };
    let scene = Scene::with(plan, |trunk| trunk.sources.truncate(1)).await?;
    let mesh = &scene.mesh;
    mesh.client().import("main", &[HOTLINE.into(), NUMBER.into()]).await?;
    let mut desk = init(mesh).await?;
    desk.connect(mesh, HOTLINE).await?;
    give_certificate(&desk, mesh)?;
    grant_role(mesh).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
    Ok((scene, desk, api, browser))
}

#[test]
fn an_administrator_routes_a_number_through_a_new_menu_without_a_shell() {
    crate::run(async {
        let (scene, desk, api, browser) = start().await?;
        route_a_number(&scene, &desk, &api, &browser).await.map(drop)
    });
}

#[test]
fn long_administrators_save_at_once_screen_calls_and_work_in_chinese() {
    crate::run(async {
        let (scene, desk, api, browser) = start().await?;
        let (page, _waiting) = route_a_number(&scene, &desk, &api, &browser).await?;
        let other = open(&browser, &desk.link().await?).await?;
        save_at_once(&page, &other, &api).await?;
        screen_calls(&other, &api).await?;
        super::names::work_in_chinese(&other, &browser, &api).await
    });
}

/// Returns the administrator's page, and the caller who still waits.
async fn route_a_number(
    scene: &Scene,
    desk: &Desk,
    api: &Api,
    browser: &Browser,
) -> Result<(Page, Running)> {
    let page = open(browser, desk.link().await?.trim_end_matches("&no-password")).await?;
    page.click("dialog header button").await?;
    has_loaded(&page, "1 of 10 done").await?;
    inspect(&page, "desk-start").await?;

    add_a_skill_and_a_queue(&page).await?;
    add_hours(&page).await?;
    apply_the_hours(&page, api).await?;
    let prompt = Prompts::cut(8)?.file("/3.wav").context("no prompt")?;
    build_the_menu(&page, &prompt).await?;
    click(&page, "Assign a number").await?;
    page.wait_for("document.querySelector('dialog [name=menu]').value === 'acme-main-line'")
        .await?;
    submit(&page, "number", &[("number", NUMBER)]).await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    let waiting = call_the_queue(scene, &prompt).await?;
    call_a_draft(&page, browser, scene, api).await?;
    undo_a_deleted_step(&page, api).await?;
    call_on_a_holiday(&page, scene).await?;
    // The first caller still waits.
    let now = jiff::Timestamp::now().as_millisecond();
    let report = api.get(&format!("/v1/report?from={}&to={now}", now - 3_600_000)).await?;
    ensure!(report["total"]["abandoned"] == 0, "{report}");
    await_ticket(scene, "billing").await?;
    undo_the_holiday(&page, api).await?;
    visit(&page, "desk-numbers", "/settings/numbers", r"Yours\s+Main line").await?;
    undo_the_menu_of_a_number(&page).await?;
    go(&page, "/start").await?;
    shows(&page, "5 of 10 done").await?;
    Ok((page, waiting))
}

pub(crate) async fn save(page: &Page, button: &str) -> Result<()> {
    click(page, button).await?;
    shows(page, "Versions").await?;
    page.wait_for("!document.querySelector('.topbar .badge')").await
}

pub(crate) async fn add_a_skill_and_a_queue(page: &Page) -> Result<()> {
    go(page, "/settings/skills").await?;
    fill(page, "[name=skills]", "invoices").await?;
    shows(page, r"Who has them.*invoices\s+Nobody").await?;
    save(page, "Save").await?;
    inspect(page, "desk-skills").await?;
    go(page, "/start").await?;
    page.click("[data-item=queues] a").await?;
    fill(page, "[name=name]", "billing").await?;
    page.click(".form-section summary").await?;
    fill(page, "[name='steps.0.skills'] > select.add", "new:").await?;
    submit(page, "new-skill", &[("name", "refunds")]).await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    page.click("[aria-label='Remove refunds']").await?;
    fill(page, "[name='steps.0.skills'] > select.add", "invoices").await?;
    page.wait_for("document.querySelector('.pair select').innerText.includes('refunds')").await?;
    fill(page, "[name=ring_s]", "0").await?;
    click(page, "Save").await?;
    page.wait_for("document.activeElement.matches('[name=ring_s][aria-invalid]')").await?;
    shows(page, "Nobody can answer").await?;
    inspect(page, "desk-queue-form").await?;
    fill(page, "[name=ring_s]", "").await?;
    save(page, "Save").await?;
    visit(page, "desk-queues", "/settings/queues", r"billing\s+Nobody").await
}

pub(crate) async fn add_hours(page: &Page) -> Result<()> {
    go(page, "/settings/hours").await?;
    click(page, "New opening hours").await?;
    fill(page, "select[name=time_zone]", "UTC").await?;
    shows(page, "Coming days.*9:00").await?;
    inspect(page, "desk-hours-form").await?;
    for _ in 0..5 {
        page.click(".day :checked").await?;
    }
    shows(page, "Always open.*Open now").await?;
    save(page, "Save").await?;
    shows(page, "Apply office to queues.*billing.*support").await?;
    page.click("dialog header button").await?;
    shows(page, "Nothing uses these hours").await
}

async fn apply_the_hours(page: &Page, api: &Api) -> Result<()> {
    go(page, "/start").await?;
    shows(page, "2 of 10 done.*Nothing uses these hours").await?;
    page.click("[data-item=hours] a").await?;
    click(page, "Apply to queues").await?;
    page.click("dialog [name=billing]").await?;
    submit(page, "apply-hours", &[]).await?;
    shows(page, r"Used by.*Queue\s+support").await?;
    ensure!(text_of(api, "support").await?.contains("calendar = \"office\""));
    ensure!(!text_of(api, "billing").await?.contains("calendar"));
    go(page, "/start").await?;
    shows(page, "3 of 10 done").await
}

async fn undo_a_deleted_step(page: &Page, api: &Api) -> Result<()> {
    let step = "document.querySelector('[data-step=to-billing]')";
    page.click("[data-step=to-billing]").await?;
    click(page, "Delete step").await?;
    shows(page, "choice · Key 2.*will lead to voicemail.*may still offer it: “Choose”").await?;
    submit(page, "delete-step", &[]).await?;
    page.wait_for(&format!("!{step} && document.activeElement.innerText === 'choice'")).await?;
    press(page, "z", CTRL).await?;
    page.wait_for(&format!("{step} && !document.querySelector('.topbar .badge')")).await?;
    press(page, "Z", CTRL | SHIFT).await?;
    page.wait_for(&format!("!{step}")).await?;

    save(page, "Publish").await?;
    click(page, "Versions").await?;
    shows(page, r"Adds “to-billing”.*Keys › 2\s+Changes from “voicemail” to “to-billing”").await?;
    inspect(page, "desk-menu-versions").await?;
    page.click("dialog header button").await?;
    page.click("[aria-label=Undo]").await?;
    page.wait_for(step).await?;
    save(page, "Publish").await?;
    let text = text_of(api, "acme-main-line").await?;
    ensure!(text.contains("2 = \"to-billing\""), "{text}");
    undo_an_edit_made_while_publishing(page).await
}

async fn undo_an_edit_made_while_publishing(page: &Page) -> Result<()> {
    let hold = "(send, held) => (...all) => held.promise.then(() => send(...all))";
    page.run(&format!("window.fetch = ({hold})(fetch, window.held = Promise.withResolvers())"))
        .await?;
    click(page, "Publish").await?;
    let is_busy = "document.querySelector('[type=submit][aria-disabled=true]')";
    page.wait_for(is_busy).await?;
    fill(page, "[name='steps.choice.say.en']", "Typed meanwhile").await?;
    page.run("held.resolve()").await?;
    page.wait_for(&format!(
        "!{is_busy} && document.querySelector('[aria-label=Redo][aria-disabled=true]')"
    ))
    .await?;
    page.click("[aria-label=Undo]").await?;
    page.wait_for("!document.querySelector('.topbar .badge')").await
}

async fn undo_the_menu_of_a_number(page: &Page) -> Result<()> {
    let button = |text: &str| {
        let row = format!(
            "[...document.querySelectorAll('tr')].find((it) => it.innerText.includes('{NUMBER}'))"
        );
        format!(
            "[...{row}.querySelectorAll('button')].find((it) => it.innerText === '{text}').click()"
        )
    };
    page.run(&button("Choose a menu")).await?;
    submit(page, "number", &[("menu", "acme-line")]).await?;
    shows(page, &format!(r"\{NUMBER}\s+Yours\s+acme-line")).await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    page.run(&button("Versions")).await?;
    shows(page, r"Phone menu\s+Changes from “acme-line” to “Main line”").await?;
    click(page, "Restore this version").await?;
    shows(page, &format!(r"\{NUMBER}\s+Yours\s+Main line")).await
}

async fn build_the_menu(page: &Page, prompt: &[u8]) -> Result<()> {
    visit(page, "desk-menus", "/menus", "acme-line.*New menu").await?;
    click(page, "New menu in two languages").await?;
    fill(page, "[name=name]", "Main line").await?;
    page.click("[data-step=choice]").await?;
    fill(page, "select[name='steps.choice.next']", "to-billing").await?;
    fill(page, "[name='steps.choice.say.en']", "Choose").await?;
    fill(page, "[name='steps.choice.tries']", "1").await?;
    fill(page, "[name='steps.choice.seconds']", "1").await?;
    page.click("[data-step=voicemail]").await?;
    fill(page, "[name='steps.voicemail.say.en']", "Speak").await?;
    fill(page, "[name='steps.voicemail.seconds']", "2").await?;
    page.click("[data-step=start]").await?;
    fill(page, "[name='steps.start.say.es']", "").await?;
    click(page, "Publish").await?;
    page.wait_for("document.activeElement.name === 'steps.start.say.es'").await?;
    shows(page, "Prompt: Write its prompt in every language").await?;
    let file = format!("new File([new Uint8Array({})], 'es.wav')", json!(prompt));
    let input = "document.querySelector('[data-language=es] [type=file]')";
    let files = format!("((all) => (all.items.add({file}), all.files))(new DataTransfer())");
    page.run(&format!("[{input}.files = {files}, {input}.dispatchEvent(new Event('change'))]"))
        .await?;
    page.wait_for("document.querySelector('[data-language=es] audio')").await?;
    fill(page, "[name='steps.start.say.es']", "Hola").await?;
    fill(page, "[name='steps.start.tries']", "1").await?;
    fill(page, "[name='steps.start.seconds']", "1").await?;
    inspect(page, "desk-menu-editor").await?;
    click(page, "Phone menus").await?;
    shows(page, "Discard your changes").await?;
    click(page, "Keep editing").await?;
    save(page, "Publish").await?;
    shows(page, "Published").await
}

async fn caller(scene: &Scene, name: &'static str, port: u16) -> Result<Sipp> {
    scene.mesh.settled().await?;
    Ok(Sipp::caller(name, (scene.carrier("fra1")?, port).into(), scene.sip("fra1")?, NUMBER, 1))
}

async fn await_ticket(scene: &Scene, queue: &str) -> Result<()> {
    eventually(&format!("a caller waits in {queue}"), TIMEOUT, async || {
        Ok(scene.mesh.meshctl_line("tickets list").await?.contains(queue).then_some(()))
    })
    .await
}

/// SIPp cannot record, so this relays its media until it has echoed most frames of a WAV file.
async fn await_echo(relay: &UdpSocket, wav: &[u8]) -> Result<()> {
    let sipp = SocketAddr::new(relay.local_addr()?.ip(), ECHO_PORT);
    let mut missing = BTreeSet::from_iter(wav[WAV_HEADER_BYTES..].chunks_exact(FRAME_BYTES));
    let missing_max = missing.len() / 4;
    let mut packet = [0; 1_500];
    while missing.len() > missing_max {
        let (length, from) = relay.recv_from(&mut packet).await?;
        if from == sipp {
            let payload = packet[..length].iter().skip(RTP_HEADER_BYTES);
            let frame = Vec::from_iter(payload.flat_map(|byte| alaw_decode(*byte).to_le_bytes()));
            missing.retain(|it| **it != frame);
        } else {
            relay.send_to(&packet[..length], sipp).await?;
        }
    }
    Ok(())
}

async fn call_the_queue(scene: &Scene, prompt: &[u8]) -> Result<Running> {
    let relay = UdpSocket::bind((scene.carrier("fra1")?, 0)).await?;
    let options = format!("-rtp_echo -mp {ECHO_PORT} -key rtp_port {}", relay.local_addr()?.port());
    let more = options.split(' ').map(Into::into).collect();
    let scenario = Scenario::Text(include_str!("../../../scenarios/listens.xml"));
    let sipp = Sipp { scenario, more, ..caller(scene, "listens", 5_060).await? };
    let sipp = sipp.start(scene.mesh.dir())?;
    let heard = tokio::time::timeout(TIMEOUT, await_echo(&relay, prompt)).await;
    heard.with_context(|| format!("SIPp has not heard the prompt; {}", sipp.words()))??;
    await_ticket(scene, "billing").await.map(|()| sipp)
}

async fn call_a_draft(page: &Page, browser: &Browser, scene: &Scene, api: &Api) -> Result<()> {
    let published = text_of(api, "acme-main-line").await?;
    page.click("[data-step=start]").await?;
    fill(page, "select[name='steps.start.next']", "to-support").await?;
    // The test opens the tab itself, to control it.
    page.run("open = (url) => void (globalThis.opened = url)").await?;
    click(page, "Test call").await?;
    page.wait_for("opened").await?;
    let caller = console::open_blank(browser).await?;
    caller.navigate(&page.eval::<String>("location.origin + opened").await?).await?;
    shows(&caller, "calls the draft, which reaches nobody").await?;
    console::save_screenshots(&caller, "desk-test-draft").await?;
    // In the real queue, it would wait until the timeout.
    await_state(&caller, "ended").await?;
    ensure!(!scene.mesh.meshctl_line("tickets list").await?.contains("support"));
    caller.close().await?;
    assert_eq!(text_of(api, "acme-main-line").await?, published);
    click(page, "Discard").await?;
    page.wait_for("!document.querySelector('.topbar .badge')").await
}

async fn call_on_a_holiday(page: &Page, scene: &Scene) -> Result<()> {
    let today = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date();
    go(page, "/settings/hours").await?;
    click(page, "office").await?;
    page.wait_for("document.querySelector('[name=except]')").await?;
    page.click("[name=except] > .add").await?;
    fill(page, "input[name='except.0.days']", &today.to_string()).await?;
    fill(page, "[aria-label='Last day']", &today.tomorrow()?.to_string()).await?;
    save(page, "Save").await?;
    visit(page, "desk-hours", "/settings/hours", r"office\s+Closed now").await?;
    let speech = Vec::from_iter(samples(Voice::English, 8_000)?.into_iter().map(ulaw_encode));
    std::fs::write(scene.mesh.dir().join("audio.ulaw"), speech)?;
    let scenario = Scenario::Text(include_str!("../../../scenarios/speaks.xml"));
    let sipp = Sipp { scenario, hold: TIMEOUT, ..caller(scene, "speaks", 5_062).await? };
    let _sipp = sipp.start(scene.mesh.dir())?;
    go(page, "/inbox/unassigned").await?;
    eventually("the voicemail", TIMEOUT, async || Ok(open_row(page, "Voicemail 0:").await.ok()))
        .await
}

pub(super) async fn text_of(api: &Api, name: &str) -> Result<String> {
    let all = api.get("/v1/telephony").await?;
    let found = all["objects"].as_array().into_iter().flatten().find(|it| it["name"] == name);
    Ok(found.and_then(|it| it["text"].as_str()).context(name.to_owned())?.to_owned())
}

async fn undo_the_holiday(page: &Page, api: &Api) -> Result<()> {
    visit(page, "desk-history", "/settings/history", "office").await?;
    click(page, "office").await?;
    click(page, "Versions").await?;
    shows(page, r"Version 2.*you.*Holidays and special days\s+Removes “Days: ").await?;
    page.click("dialog summary").await?;
    shows(page, "− .*days").await?;
    inspect(page, "desk-versions").await?;
    click(page, "Restore this version").await?;
    shows(page, "Open now").await?;
    assert_eq!(text_of(api, "office").await?, "time_zone = \"UTC\"\n");
    go(page, "/settings/hours").await?;
    click(page, "Close now until").await?;
    shows(page, "stay open as usual: billing").await?;
    submit(page, "close-now", &[]).await?;
    shows(page, r"office\s+Closed now").await
}

async fn save_at_once(first: &Page, second: &Page, api: &Api) -> Result<()> {
    let edit = async |page, queue: &str, seconds| {
        go(page, &format!("/settings/queues?edit={queue}")).await?;
        page.wait_for(&format!("document.querySelector('h1').innerText === '{queue}'")).await?;
        fill(page, "[name=wrap_s]", seconds).await
    };
    edit(first, "support", "11").await?;
    edit(second, "billing", "22").await?;
    tokio::try_join!(save(first, "Save"), save(second, "Save"))?;
    assert!(text_of(api, "billing").await?.contains("wrap_s = 22"));
    assert!(text_of(api, "support").await?.contains("wrap_s = 11"));
    edit(second, "support", "33").await?;
    fill(first, "[name=wrap_s]", "44").await?;
    save(first, "Save").await?;
    click(second, "Save").await?;
    shows(second, r"Somebody else has changed this.*Wrap-up time.*from “44” to “33”").await?;
    second.wait_for("document.querySelector('[name=wrap_s]').value === '33'").await?;
    inspect(second, "desk-conflict").await?;
    save(second, "Save my version").await?;
    assert!(text_of(api, "support").await?.contains("wrap_s = 33"));
    Ok(())
}

async fn screen_calls(page: &Page, api: &Api) -> Result<()> {
    go(page, "/settings/screening").await?;
    page.wait_for("document.querySelector('.rule')").await?;
    page.click("[data-rule=one_ring] button:last-child").await?;
    fill(page, "[name='rules.one_ring.action']", "reject").await?;
    save(page, "Save").await?;
    let text = text_of(api, "rules").await?;
    ensure!(text.contains("reject") && text.contains("enforce = true"), "{text}");
    inspect(page, "desk-screening-rules").await
}

/// A tree, in which every step also has a key for the first.
fn large_menu() -> String {
    let name = |step: usize| if step == 0 { "start".into() } else { format!("s{step}") };
    let mut text = "languages = ['en']\n".to_owned();
    for step in 0..100 {
        let children = (1..=3).map(|key| (key, 3 * step + key)).filter(|(_, child)| *child < 100);
        let keys = String::from_iter(
            children.map(|(key, child)| format!("keys.{key} = '{}'\n", name(child))),
        );
        text +=
            &format!("[steps.{}]\nsay.en = 'Step {step}'\nkeys.0 = 'start'\n{keys}", name(step));
    }
    text
}

/// The milliseconds from the click until the frame with all steps is painted.
const OPEN_LARGE_MENU: &str = "(async () => {
    const began = performance.now();
    document.querySelector('[href$=acme-large]').click();
    const isWaiting = () => performance.now() - began < 10000;
    do await new Promise(requestAnimationFrame);
    while (document.querySelectorAll('.step').length < 100 && isWaiting());
    await new Promise((resolve) => setTimeout(resolve));
    return performance.now() - began;
})()";

#[test]
fn a_menu_of_a_hundred_steps_opens_within_two_seconds() {
    crate::run(async {
        let (_scene, desk, api, browser) = start().await?;
        api.send("PUT /v1/telephony/menu/large", &json!({ "text": large_menu() })).await?;
        let page = console::open(&browser, &desk.link().await?).await?;
        go(&page, "/menus").await?;
        has_loaded(&page, "acme-large").await?;
        let elapsed_ms: f64 = page.eval(OPEN_LARGE_MENU).await?;
        println!("it opened in {elapsed_ms:.0} ms");
        ensure!(elapsed_ms < 2_000.0, "it opened in {elapsed_ms:.0} ms");
        Ok(())
    });
}
