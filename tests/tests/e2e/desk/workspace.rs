//! The demo's workspace in Chromium.

use anyhow::Result;
use chaos::demo::Sandbox;
use chaos::lab::{Topology, bin_dir};
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use tests::console::{go, has_loaded, shows};

use super::page::{PAGES, choose_file, click, fill, import, open, submit};
use crate::console::pages::{inspect, load_axe, visit};
use crate::demo::hear_caller;
use crate::run;

/// It creates an element if it is ever parsed as HTML.
const NOTE: &str = "Wants a refund. <x-stranger>";

#[test]
fn the_demos_caller_is_answered_and_found_in_the_timeline_and_the_report() {
    run(async {
        let mut sandbox = Sandbox::start(Topology::three_regions(&bin_dir()?)).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(sandbox.mesh.dir()).await?;
        sandbox.add_caller();
        let page = open(&browser, &sandbox.desk.link().await?).await?;
        has_loaded(&page, "Waiting in your queues.*Erika Mustermann").await?;
        inspect(&page, "desk-waiting").await?;
        click(&page, "Start taking calls").await?;
        has_loaded(&page, "Call from Erika Mustermann.*Local time").await?;
        page.click(".button.answer").await?;
        hear_caller(&page).await?;
        page.wait_for("document.querySelector('.party .meter rect')?.width.baseVal.value > 0")
            .await?;
        fill(&page, ".composer textarea", NOTE).await?;
        fill(&page, ".composer select", "Follow-up").await?;
        click(&page, "Hold").await?;
        click(&page, "Resume").await?;
        shows(&page, "You have been talking").await?;
        inspect(&page, "desk-call").await?;
        click(&page, "End call").await?;
        shows(&page, "Wrap-up ends in").await?;
        inspect(&page, "desk-wrap-up").await?;
        click(&page, "Done").await?;

        page.click("a[href^='/contacts/']").await?;
        let timeline = "Timeline.*Wants a refund. <x-stranger>.*Call with you.*Follow-up.*Duration";
        has_loaded(&page, timeline).await?;
        inspect(&page, "desk-contact").await?;
        let contact: String = page.eval("location.pathname").await?;
        click(&page, "Call with you").await?;
        has_loaded(&page, "Entered the queue support.*answered after.*Wants a refund").await?;
        inspect(&page, "desk-past-call").await?;
        for [name, path, pattern, _] in PAGES {
            visit(&page, &format!("desk-{name}"), path, pattern).await?;
        }
        manage_users(&page).await?;
        import_and_merge(&page, &contact).await?;
        erase(&page).await?;
        speak_other_languages(&page).await
    });
}

async fn manage_users(page: &Page) -> Result<()> {
    go(page, "/settings").await?;
    click(page, "New user").await?;
    click(page, "Add a skill").await?;
    fill(page, "dialog [list=skills]", "Spanish").await?;
    submit(page, "new-user", &[("name", "Night shift"), ("email", "night@example.com")]).await?;
    shows(page, "Night shift.*Spanish 1").await?;
    page.wait_for("(await (await fetch('/v1/users')).text()).includes('\"lang.es\":1')").await
}

async fn import_and_merge(page: &Page, contact: &str) -> Result<()> {
    go(page, "/contacts").await?;
    click(page, "Import").await?;
    choose_file(page, "name;phone\nErika Mustermann;+493023125950").await?;
    import(page, "1 contact was created").await?;
    go(page, contact).await?;
    shows(page, "Perhaps the same person").await?;
    page.click("table .button").await?;
    shows(page, "Merged contacts.*E-mail.*Undo the merge").await?;
    inspect(page, "desk-merged").await?;
    click(page, "Undo the merge").await?;
    shows(page, "Perhaps the same person").await
}

async fn erase(page: &Page) -> Result<()> {
    click(page, "Erase").await?;
    shows(page, "cannot be undone").await?;
    click(page, "Erase").await?;
    has_loaded(page, r"Erasures.*\bComplete").await?;
    inspect(page, "desk-erased").await
}

async fn speak_other_languages(page: &Page) -> Result<()> {
    for (language, pattern) in [("zh", "服务水平"), ("es", "Nivel de servicio")] {
        go(page, "/reports").await?;
        page.run(&format!("localStorage.language = '{language}'")).await?;
        page.reload().await?;
        load_axe(page).await?;
        has_loaded(page, pattern).await?;
        inspect(page, &format!("desk-reports-{language}")).await?;
    }
    Ok(())
}
