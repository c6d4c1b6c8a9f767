//! The reports of real calls, in the browser.

use chaos::peers::browser::{BrowserOptions, Engine};
use tests::console::{go, shows};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, init, start_mesh};

use super::page::{click, open};
use crate::console::pages::{inspect, visit};
use crate::run;

#[test]
fn a_declined_offer_and_an_abandoned_call_are_reported() {
    run(async {
        let scene = start_mesh(&["fra1"]).await?;
        let mut desk = init(&scene.mesh).await?;
        desk.connect(&scene.mesh, HOTLINE).await?;
        desk.serve().await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        shows(&page, "Waiting for a call").await?;
        let callers = Callers::start(&scene.mesh, "fra1")?;
        callers.dial(CUSTOMER, HOTLINE);
        click(&page, "Decline").await?;
        shows(&page, "Waiting for a call").await?;
        callers.agent.hang_up_all();

        let now = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        let report = format!("/v1/report?from={}&to={now}", now - 3_600_000);
        Api::new(&desk).await?.wait_until(&report, |it| it["total"]["abandoned"] == 1).await?;
        let by_agent =
            r"Callers\s+1\b.*Declined or withdrawn.*\s0\s+0\s+1\s+0\s.*Abandoned\s+1\s+100";
        visit(&page, "desk-reports-agents", "/reports?by=agent", by_agent).await?;
        go(&page, "/reports").await?;
        page.wait_for("document.querySelector('.chart .target')").await?;
        page.click("[aria-label=Results] td button").await?;
        shows(&page, r"Waited.*support\s+Abandoned").await?;
        inspect(&page, "desk-reports-tickets").await
    });
}
