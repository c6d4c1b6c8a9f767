//! What the administrator clicks.

use anyhow::Result;
use serde_json::json;
use tests::console::{has_loaded, shows};

use super::company::{Company, accept_link, leave, open};
use super::customer::TEXTS;
use crate::desk::administration::{add_a_skill_and_a_queue, add_hours, save};
use crate::desk::imports::WORKBOOK;
use crate::desk::page::{choose_file, click, fill, import, submit};
use crate::up::{NUMBER, link_in};

pub(super) const ARTICLE: &str = "We deliver within two working days.";

pub(super) async fn add_a_queue_and_hours(company: &Company, link: &str) -> Result<()> {
    let page = &company.administrator;
    accept_link(page, link).await?;
    add_a_skill_and_a_queue(page).await?;
    add_hours(page).await
}

pub(super) async fn add_colleagues(company: &Company) -> Result<()> {
    let page = &company.administrator;
    open(page, "/settings").await?;
    for (role, name, colleague) in [
        ("agent", "Anna", &company.agent),
        ("supervisor", "Sven", &company.supervisor),
        ("privacy_officer", "Paula", &company.privacy_officer),
    ] {
        click(page, "New user").await?;
        if role == "agent" {
            click(page, "Add a skill").await?;
            fill(page, "dialog [name=skill]", "invoices").await?;
        } else {
            page.click("dialog [name=agent]").await?;
            page.click(&format!("dialog [name={role}]")).await?;
        }
        submit(page, "week-user", &[("name", name), ("email", &format!("{role}@example.com"))])
            .await?;
        shows(page, "Send this link").await?;
        let text: String = page.eval("document.querySelector('dialog').innerText").await?;
        page.click("dialog header button").await?;
        accept_link(colleague, link_in(&text)?).await?;
    }
    leave(&company.privacy_officer).await?;
    shows(page, r"Anna\s+agent@example.com\s+Agent\s+invoices 1").await
}

pub(super) async fn publish_a_menu(Company { administrator: page, .. }: &Company) -> Result<()> {
    open(page, "/menus").await?;
    click(page, "New menu in one language").await?;
    fill(page, "[name=name]", "Shop").await?;
    shows(page, "office.*For support, press 1. For billing, press 2").await?;
    save(page, "Publish").await?;
    click(page, "Assign a number").await?;
    page.wait_for("document.querySelector('dialog [name=menu]').value === 'main-shop'").await?;
    submit(page, "week-number", &[("number", NUMBER)]).await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    open(page, "/settings/numbers").await?;
    shows(page, r"Yours\s+Shop").await
}

pub(super) async fn add_a_mailbox_and_a_widget(company: &Company) -> Result<()> {
    let page = &company.administrator;
    open(page, "/settings/channels").await?;
    click(page, "Mailbox").await?;
    for (field, value) in [
        ("address", "support@example.com"),
        ("imap", "mail.example.com:993"),
        ("smtp", "mail.example.com:587"),
        ("secret0", "secret"),
    ] {
        // The form completes a server's URL when the focus leaves its field.
        page.wait_for(&format!("(document.querySelector('[name={field}]').focus(), true)")).await?;
        page.command("Input.insertText", json!({ "text": value })).await?;
    }
    save(page, "Save").await?;
    shows(page, "IMAP and SMTP accept the login").await?;

    open(page, "/settings/channels").await?;
    has_loaded(page, "support@example.com.*Chat widget").await?;
    click(page, "Chat widget").await?;
    page.click("[name=bot]").await?;
    fill(page, "[name=ask_address]", "first").await?;
    save(page, "Save").await?;
    shows(page, "Add to your website.*widget.js").await?;
    let link = "[...document.links].find((it) => it.innerText === 'Try it on a test page').href";
    company.customer.page.navigate(&page.eval::<String>(link).await?).await
}

pub(super) async fn write_an_article(Company { administrator: page, .. }: &Company) -> Result<()> {
    open(page, "/knowledge").await?;
    click(page, "New article").await?;
    page.click("dialog [name=purpose][value=public]").await?;
    let fields = [("name", "delivery"), ("title", TEXTS[1]), ("text", ARTICLE)];
    submit(page, "week-article", &fields).await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    shows(page, ARTICLE).await
}

pub(super) async fn prepare_a_campaign(
    Company { administrator: page, .. }: &Company,
) -> Result<()> {
    open(page, "/campaigns").await?;
    click(page, "New campaign").await?;
    fill(page, "[name=name]", "renewals").await?;
    fill(page, "select[name=queue]", "billing").await?;
    // Without calling hours, the test passes at any time.
    for _ in 0..5 {
        page.click(".day :checked").await?;
    }
    shows(page, "Sunday.*Always").await?;
    click(page, "Save").await?;
    click(page, "Import leads").await?;
    choose_file(page, WORKBOOK).await?;
    fill(page, "dialog [name=sheet]", "Customers").await?;
    fill(page, "dialog [name=skip_hidden]", "true").await?;
    shows(page, "1 of 1").await?;
    import(page, "1 lead was added").await?;
    leave(page).await
}
