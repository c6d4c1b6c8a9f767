//! An administrator sets up a queue and what belongs to it in Chinese, without typing a Latin name.

use anyhow::{Context as _, Result, ensure};
use chaos::peers::browser::{Browser, Page};
use serde_json::{Value, json};
use tests::console::{self, go, shows};
use tests::desk::Api;

use super::administration::text_of;
use super::page::{choose_in_user_menu, click, fill, open_row, submit};
use crate::console::pages::{inspect, load_axe};

const AGENT: &str = "晚班坐席";

/// The queue `billing` asks for a skill, and a voicemail waits in `support`.
pub(super) async fn work_in_chinese(page: &Page, browser: &Browser, api: &Api) -> Result<()> {
    speak_chinese(page).await?;
    let agent = add_a_skill_and_an_agent(page, browser, api).await?;
    add_hours_with_holidays(page, api).await?;
    let queue = add_a_queue_with_a_member(page, api).await?;
    tick_a_member_beside_a_skill(page, api).await?;
    add_a_menu_and_a_rule(page, &queue).await?;

    let voicemail = api.get("/v1/conversations").await?["items"][0]["id"].take();
    let path = format!("PATCH /v1/conversations/{}", voicemail.as_str().context("no voicemail")?);
    api.send(&path, &json!({ "queue": queue })).await?;
    choose_in_user_menu(&agent, "可接听").await?;
    agent.wait_for("document.querySelector('.offer').innerText.includes('售后')").await?;
    agent.click(".offer .answer").await?;
    open_row(&agent, "售后").await?;
    rename_and_reuse_the_name(page, api, &queue).await?;
    shows(&agent, "售后一组").await?;
    let text: String = agent.eval("document.body.innerText").await?;
    ensure!(!text.contains(&queue), "{text}");
    inspect(&agent, "desk-names-inbox").await
}

async fn speak_chinese(page: &Page) -> Result<()> {
    page.run("localStorage.language = 'zh'").await?;
    page.reload().await?;
    load_axe(page).await
}

async fn save(page: &Page) -> Result<()> {
    page.click(".editor-form > footer [type=submit]").await?;
    page.wait_for("location.search.includes('edit') || !location.search").await?;
    page.wait_for(
        "document.querySelector('footer .ok') && !document.querySelector('.topbar .badge')",
    )
    .await
}

async fn find_id(api: &Api, kind: &str, name: &str) -> Result<String> {
    let names = api.get("/v1/names").await?["names"].take();
    let keys = names.as_object().into_iter().flatten().filter(|(_, own)| *own == name);
    let mut ids = keys.filter_map(|(key, _)| key.strip_prefix(&format!("{kind}/")));
    Ok(ids.next().with_context(|| format!("no {kind} {name} in {names}"))?.to_owned())
}

async fn find_agent(api: &Api) -> Result<Value> {
    let users = api.get("/v1/users").await?["items"].take();
    users.as_array().into_iter().flatten().find(|it| it["name"] == AGENT).cloned().context(AGENT)
}

async fn add_a_skill_and_an_agent(page: &Page, browser: &Browser, api: &Api) -> Result<Page> {
    go(page, "/settings/skills").await?;
    fill(page, "[name=skills]", "退货").await?;
    page.wait_for("document.querySelector('aside').innerText.includes('退货')").await?;
    save(page).await?;
    go(page, "/settings").await?;
    click(page, "新建用户").await?;
    click(page, "添加技能").await?;
    page.wait_for("document.querySelector('#skills [value=退货]')").await?;
    let fields = [("name", AGENT), ("email", "late@example.com"), ("skill", "退货")];
    submit(page, "names-user", &fields).await?;
    shows(page, "#login=").await?;
    let text: String = page.eval("document.querySelector('dialog').innerText").await?;
    page.click("dialog header button").await?;
    let skill = find_id(api, "skill", "退货").await?;
    assert_eq!(find_agent(api).await?["rights"]["skills"], json!({ skill: 1 }));

    let link = text.split_whitespace().find(|it| it.contains("#login=")).context("no link")?;
    let agent = console::open_private(browser).await?;
    agent.navigate(link).await?;
    console::finish_login(&agent).await?;
    speak_chinese(&agent).await.map(|()| agent)
}

async fn add_hours_with_holidays(page: &Page, api: &Api) -> Result<()> {
    go(page, "/settings/hours?new=calendar").await?;
    fill(page, "[name=name]", "工作时间").await?;
    click(page, "添加节假日").await?;
    fill(page, "[name='except.0.name']", "元宵节").await?;
    fill(page, "[aria-label=历法]", "chinese").await?;
    fill(page, "[name='except.0.days:first.1']", "15").await?;
    click(page, "添加中国法定节假日").await?;
    for name in ["元宵节", "春节", "清明节", "端午节", "中秋节"] {
        page.wait_for(&format!("document.querySelector('aside').innerText.includes('{name}')"))
            .await?;
    }
    inspect(page, "desk-names-hours").await?;
    save(page).await?;
    let text = text_of(api, &find_id(api, "calendar", "工作时间").await?).await?;
    ensure!(text.contains("\"chinese 01-15\"") && text.contains("name = \"中秋节\""), "{text}");
    Ok(())
}

async fn tick_the_agent(page: &Page, api: &Api) -> Result<()> {
    let id = find_agent(api).await?["id"].take();
    let tick = format!("document.querySelector('[name=members] [value={id}]')");
    page.wait_for(&tick).await?;
    page.run(&format!("{tick}.click()")).await?;
    page.wait_for("document.querySelector('.topbar .badge')").await
}

async fn add_a_queue_with_a_member(page: &Page, api: &Api) -> Result<String> {
    go(page, "/settings/queues?new=queue").await?;
    fill(page, "[name=name]", "售后").await?;
    fill(page, "select[name=calendar]", "").await?;
    tick_the_agent(page, api).await?;
    save(page).await?;
    page.wait_for("document.querySelector('[name=members] :checked')").await?;
    inspect(page, "desk-names-queue").await?;
    go(page, "/settings/queues").await?;
    shows(page, &format!(r"售后\s+{AGENT}\s")).await?;
    find_id(api, "queue", "售后").await
}

async fn tick_a_member_beside_a_skill(page: &Page, api: &Api) -> Result<()> {
    let before = text_of(api, "billing").await?;
    go(page, "/settings/queues?edit=billing").await?;
    tick_the_agent(page, api).await?;
    save(page).await?;
    let text = text_of(api, "billing").await?;
    ensure!(text.contains("\"queue.billing\" = 1") && text.contains("invoices = 1"), "{text}");
    tick_the_agent(page, api).await?;
    save(page).await?;
    assert_eq!(text_of(api, "billing").await?, before);
    ensure!(find_agent(api).await?["rights"]["skills"]["queue.billing"].is_null());
    let stranger = json!({ "members": ["nobody"] });
    let refusal = api.send("PUT /v1/queues/billing/members", &stranger).await.err();
    ensure!(format!("{refusal:?}").contains("which is no user"), "{refusal:?}");
    Ok(())
}

async fn add_a_menu_and_a_rule(page: &Page, queue: &str) -> Result<()> {
    go(page, "/menus?new=one").await?;
    fill(page, "[name=name]", "客服热线").await?;
    shows(page, "售后请按").await?;
    save(page).await?;
    page.wait_for("document.querySelector('h1').innerText === '客服热线'").await?;

    go(page, "/settings/rules?new=blank").await?;
    fill(page, "[name=name]", "退款转售后").await?;
    fill(page, "[name='steps.start.change'] select", queue).await?;
    save(page).await?;
    go(page, "/settings/rules").await?;
    shows(page, "退款转售后.*队列.{1,2}售后").await
}

async fn rename_and_reuse_the_name(page: &Page, api: &Api, queue: &str) -> Result<()> {
    go(page, &format!("/settings/queues?edit={queue}")).await?;
    click(page, "重命名").await?;
    fill(page, "dialog [name=name]", "billing").await?;
    page.click("dialog [type=submit]").await?;
    page.wait_for("document.querySelector('dialog .danger')").await?;
    submit(page, "names-rename", &[("name", "售后一组")]).await?;
    page.wait_for("document.querySelector('h1').innerText === '售后一组'").await?;

    go(page, "/settings/queues?new=queue").await?;
    fill(page, "[name=name]", "售后一组").await?;
    page.wait_for("document.querySelector('[name=name][aria-invalid]')").await?;
    fill(page, "[name=name]", "售后").await?;
    save(page).await?;
    assert_eq!(find_id(api, "queue", "售后").await?, format!("{queue}-2"));
    Ok(())
}
