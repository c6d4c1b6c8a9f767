//! What the console shows of a contact centre.

use anyhow::{Result, ensure};
use chaos::demo::Console;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use tests::console::{go, has_loaded, shows};
use tests::desk::{CUSTOMER, Callers, HOTLINE, init, start_small_mesh};

use super::page::open;
use crate::console::pages::{inspect, visit};
use crate::run;

#[test]
fn the_console_names_a_stopped_desk_and_a_queue_without_agents_and_groups_the_agents_legs() {
    run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.edit("centre.toml", |text| text.replace("wrap_s = 60", "wrap_s = 60\ntarget_s = 1"))?;
        desk.connect(mesh, HOTLINE).await?;
        let callers = Callers::start(mesh, "iad1")?;
        callers.dial(CUSTOMER, HOTLINE);
        let mut console = Console::start(mesh, &[])?;
        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &console.link().await?).await?;
        go(&page, "/centres").await?;
        shows(&page, &format!("desk at {} does not answer. Events wait", desk.url())).await?;
        shows(&page, r"Nobody can answer queue support.*fra1--apps.*support\s+No agents\s+1\b")
            .await?;
        has_loaded(&page, &format!(r"\{HOTLINE}\s+acme-line\s+support")).await?;
        shows(&page, r"1 ticket\s+No available agent can take").await?;
        inspect(&page, "centre-stopped").await?;
        let text: String = page.eval("document.body.innerText").await?;
        ensure!(!text.contains(CUSTOMER), "{text}");

        desk.serve().await?;
        let agent = open(&browser, &desk.link().await?).await?;
        shows(&agent, "Connected").await?;
        press(&agent, "Start taking calls").await?;
        press(&agent, "Decline").await?;
        shows(&page, r"Declined\s+1\b").await?;
        agent.click(".button.answer").await?;
        shows(&page, r"No failures.*support\s+Staffed\s+0\b.*Agents by POP.*fra1\s+1\s+0").await?;
        inspect(&page, "centre").await?;
        the_agents_legs_are_under_the_call(&page).await?;
        visit(&page, "centre-hosts", "/hosts", r"fra1.*Up.*POP.*Apps.*\d+ years").await?;

        mesh.meshctl_line("roles put network --grant read:pops/* --grant read:trunks/* --grant read:cluster/* --grant read:caps/*").await?;
        for line in
            ["bind service/root admin", "bind operator/lab network", "unbind operator/* admin"]
        {
            mesh.meshctl_line(&format!("roles {line}")).await?;
        }
        go(&page, "/centres").await?;
        shows(&page, "You may not read contact centres.*centres").await
    });
}

/// Finds and clicks a button in one step, because the page changes while the offer arrives.
async fn press(page: &Page, text: &str) -> Result<()> {
    let is_it = format!("it.innerText.trim().startsWith({text:?}) && !it.disabled && !it.click()");
    page.wait_for(&format!("[...document.querySelectorAll('button')].some((it) => {is_it})")).await
}

async fn the_agents_legs_are_under_the_call(page: &Page) -> Result<()> {
    visit(page, "centre-calls", "/calls", r"\b1 call\b.*Talking.*Unanswered.*Talking").await?;
    let children: usize = page.eval("document.querySelectorAll('tbody .child').length").await?;
    ensure!(children == 2, "{children} legs are under the call");
    page.click("tbody a").await?;
    has_loaded(page, "Agents and other parties.*Unanswered.*Talking").await?;
    inspect(page, "centre-call").await?;
    page.click("table[aria-label='Agents and other parties'] a").await?;
    has_loaded(page, r"Unanswered.*Placed for call\s+[0-9a-f]{8}").await
}
