//! What an agent is told before and after calling a number.

use anyhow::Result;
use chaos::endpoint::{Agent, Config, Reply};
use chaos::lab::Mesh;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, shows};
use tests::desk::{Api, HOTLINE, TIMEOUT, start_small_mesh};

use super::page::{allow_dialling, await_status, click, enter_number, open};
use crate::console::pages::inspect;
use crate::run;

const LISTED: &str = "+12025550147";
const BUSY: &str = "+12025550148";
const UNKNOWN: &str = "+12025550149";

async fn init_in_the_us(mesh: &Mesh) -> Result<Desk> {
    let node = mesh.app("fra1--apps")?;
    let address = (node.api.ip(), 8_445).into();
    let mut desk = Desk::new(mesh.bin_dir(), mesh.dir().join("desk"), address)?;
    let line = format!(
        "init --admin you@example.com --tenant acme --country us --url {} --pop {} --centre ws://{}",
        desk.url(),
        mesh.site("fra1")?.ws_url(),
        node.centre
    );
    desk.instructions = desk.run(&line).await?;
    desk.connect(mesh, HOTLINE).await?;
    Ok(desk)
}

async fn dial(page: &Page, number: &str) -> Result<()> {
    page.click("[aria-label='Call a number']").await?;
    enter_number(page, number).await
}

async fn await_call(carrier: &Agent, number: &str) -> Result<()> {
    eventually(&format!("{number} is called"), TIMEOUT, async || {
        Ok(carrier.live().iter().any(|call| call.to.ends_with(number)).then_some(()))
    })
    .await
}

async fn see_warnings(page: &Page, contact: &str) -> Result<()> {
    dial(page, "*672025550147").await?;
    shows(page, "could not be checked whether this person has refused").await?;
    inspect(page, "desk-phone-unchecked").await?;
    page.click("dialog header button").await?;

    go(page, &format!("/contacts/{contact}")).await?;
    shows(page, r"Do not call .*0147, .*0148.*0147 is on a do-not-call list: national").await?;
    inspect(page, "desk-contact-listed").await
}

async fn transfer_in_spite_of_a_warning(page: &Page) -> Result<()> {
    for how in ["Consult", "Transfer"] {
        click(page, how).await?;
        enter_number(page, BUSY).await?;
        shows(page, "A number of this person is on a do-not-call list: national").await?;
        if how == "Consult" {
            page.click("dialog header button").await?;
        }
    }
    inspect(page, "desk-phone-transfer-listed").await?;
    click(page, "Call anyway").await
}

#[test]
fn an_agent_reaches_911_is_warned_of_a_listed_number_and_learns_why_a_transfer_failed() {
    run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init_in_the_us(mesh).await?;
        mesh.meshctl_line("tenants set acme --destinations +1").await?;
        mesh.meshctl_line("routes put emergency --prefix 1911 --to carrier-iad1").await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        allow_dialling(&api, "+1").await?;
        api.upload("PUT /v1/do-not-call-lists/national", LISTED).await?;
        let contact = json!({ "profile": { "phones": [LISTED, BUSY] } });
        let contact = api.send("POST /v1/contacts", &contact).await?["id"].take();
        let mut config = Config::new((mesh.site("iad1")?.carrier, 5_060).into());
        config.replies.insert(BUSY.into(), Reply::Refuse(486));
        config.replies.insert(UNKNOWN.into(), Reply::Refuse(404));
        let carrier = Agent::start(config)?;
        mesh.settled().await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        shows(&page, "Connected.*Waiting for a call").await?;

        dial(&page, "911").await?;
        await_call(&carrier, "911").await?;
        shows(&page, "Call with 911.*On a direct call").await?;
        page.wait_for("document.querySelector('.softphone time')?.innerText > '0:01'").await?;
        inspect(&page, "desk-phone-direct").await?;
        click(&page, "End call").await?;
        await_status(&page, "Available").await?;
        go(&page, "/calls").await?;
        shows(&page, r"Call a number.*other direct calls.*911\s+you\s+Answered").await?;
        inspect(&page, "desk-direct-calls").await?;
        go(&page, "/").await?;

        dial(&page, UNKNOWN).await?;
        shows(&page, r"0149 is not a number that this phone can reach. \(SIP 404\)").await?;
        if page.eval("document.body.innerText.includes('Wrap-up')").await? {
            click(&page, "Done").await?;
        }
        page.wait_for("!document.body.innerText.includes('Wrap-up')").await?;

        see_warnings(&page, contact.as_str().unwrap_or_default()).await?;
        go(&page, "/contacts").await?;
        click(&page, "+1 202-555-0147").await?;
        shows(&page, r"\+12025550147 is on a do-not-call list: national").await?;
        inspect(&page, "desk-phone-listed").await?;
        page.click("dialog header button").await?;
        go(&page, "/").await?;
        dial(&page, "(202) 555-0147").await?;
        shows(&page, "is on a do-not-call list").await?;
        assert!(carrier.live().iter().all(|call| call.to != LISTED));
        click(&page, "Call anyway").await?;
        await_call(&carrier, LISTED).await?;

        shows(&page, "Call to .*0147.*On call").await?;
        page.wait_for("!document.querySelector('dialog')").await?;
        transfer_in_spite_of_a_warning(&page).await?;
        shows(&page, r"The transfer to \+12025550148 failed.*\+12025550148 is busy").await?;
        inspect(&page, "desk-phone-transfer-busy").await?;
        carrier.hang_up_all();
        api.wait_until("/v1/audit", |rows| {
            rows.to_string().matches("do_not_call.override").count() == 2
        })
        .await?;

        page.run("localStorage.setItem('language', 'es')").await?;
        page.reload().await?;
        page.wait_for("document.querySelector('[aria-label=\"Llamar a un número\"]')").await?;
        page.click("[aria-label='Llamar a un número']").await?;
        enter_number(&page, "+1 202 555").await?;
        shows(&page, "A «.1 202 555» le sobran o le faltan dígitos").await
    });
}
