//! An agent reports a caller, and a supervisor blocks the caller and undoes that.

use chaos::endpoint::End;
use chaos::peers::browser::{BrowserOptions, Engine};
use chaos::wait::eventually;
use serde_json::json;
use tests::console::{go, has_loaded, shows};
use tests::desk::{Api, CUSTOMER, Callers, HOTLINE, TIMEOUT, init, start_small_mesh};

use super::page::{click, open};
use crate::console::pages::inspect;

#[test]
fn a_reported_caller_is_marked_on_the_next_call_and_one_click_undoes_a_block() {
    crate::run(async {
        let scene = start_small_mesh(2).await?;
        let mesh = &scene.mesh;
        let mut desk = init(mesh).await?;
        desk.connect(mesh, HOTLINE).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let contact =
            api.post("/v1/contacts", &json!({ "profile": { "phones": [CUSTOMER] } })).await?;
        let token = desk.run("token agent --scopes contacts,notes").await?.trim().to_owned();
        let agent = Api { token, ..api.clone() };
        let put = format!("PUT /v1/contacts/{contact}/screening");
        let as_agent = async |list: &str| agent.exchange(&put, &json!({ "list": list })).await;
        assert_eq!([as_agent("block").await?.0, as_agent("reported").await?.0], [403, 200]);
        mesh.settled().await?;

        let browser = BrowserOptions::new(Engine::Chromium).start(mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        let callers = Callers::start(mesh, "iad1")?;
        let call = callers.dial(CUSTOMER, HOTLINE);
        has_loaded(&page, "Suspected spam.*Reported by an agent").await?;
        page.click(".button.answer").await?;
        shows(&page, "End call").await?;
        inspect(&page, "desk-suspected-spam").await?;
        click(&page, "Block caller").await?;
        shows(&page, "On the block list").await?;
        callers.agent.hang_up(call);
        click(&page, "Done").await?;
        mesh.settled().await?;
        assert_eq!(as_agent("none").await?.0, 403);

        callers.dial(CUSTOMER, HOTLINE);
        let is_rejected = |report: &chaos::endpoint::Report| report.end == End::Refused(608);
        eventually("608", TIMEOUT, async || {
            Ok(callers.agent.reports()?.into_iter().find(is_rejected))
        })
        .await?;
        let timeline = format!("/v1/contacts/{contact}/timeline");
        api.wait_until(&timeline, |all| all.to_string().contains("block_list")).await?;
        go(&page, &format!("/contacts/{contact}")).await?;
        has_loaded(&page, "Rejected by screening.*On the block list").await?;
        page.wait_for("document.querySelector('[data-list=block]')").await?;
        inspect(&page, "desk-blocked").await?;
        click(&page, "Undo").await?;
        shows(&page, "Block caller").await?;
        let shown = mesh.meshctl_line(&format!("callers show {CUSTOMER} --tenant acme")).await?;
        assert!(shown.contains("is on no list"), "{shown}");
        mesh.settled().await?;
        assert_eq!(as_agent("reported").await?.0, 200);
        page.wait_for("document.querySelector('[data-list=reported]')").await?;
        Ok(())
    });
}
