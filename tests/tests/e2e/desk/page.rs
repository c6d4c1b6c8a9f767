//! What the tests in Chromium share.

use anyhow::Result;
use chaos::peers::browser::{Browser, Page};
use serde_json::json;
use tests::console;

use crate::console::pages::{inspect, load_axe};

/// A page's name, its path, and what it shows after one call and before any.
pub(super) const PAGES: [[&str; 4]; 12] = [
    ["live", "/live", r"support.*Agents.*you", "support"],
    ["contacts", "/contacts", "Erika Mustermann", "There are no contacts yet"],
    ["reports", "/reports", r"Offered\s+1\s+1 answered", "No ticket has ended"],
    ["quality", "/quality", "No conversation has been scored", "No conversation has been scored"],
    ["erasures", "/privacy", "Nobody has been erased", "Nobody has been erased"],
    ["audit", "/privacy/audit", "note.create", "login.link"],
    ["users", "/settings", "you@example.com", "you@example.com"],
    ["integrations", "/settings/integrations", "No system is connected", "No system is connected"],
    ["settings", "/settings/workspace", "Outcomes, survey", "Outcomes, survey"],
    ["tokens", "/settings/tokens", "API tokens", "There are no tokens"],
    ["health", "/settings/health", "the last call began", "reported no call yet"],
    ["account", "/account", "Authenticator app", "Authenticator app"],
];

pub(super) async fn open(browser: &Browser, link: &str) -> Result<Page> {
    let page = console::open(browser, link).await?;
    load_axe(&page).await?;
    Ok(page)
}

/// Clicks the last button or link whose text begins so.
pub(super) async fn click(page: &Page, text: &str) -> Result<()> {
    let find = format!(
        "[...document.querySelectorAll('button, a')].findLast((it) => it.innerText.trim().startsWith({text:?}) && !it.disabled)"
    );
    page.wait_for(&find).await?;
    page.run(&format!("{find}.click()")).await
}

pub(super) async fn fill(page: &Page, selector: &str, value: &str) -> Result<()> {
    let field = format!("document.querySelector({selector:?})");
    // A select can get its options later.
    let has_option = format!("[...it.options].some((option) => option.value === {})", json!(value));
    page.wait_for(&format!("[{field}].some((it) => it && (!it.options || {has_option}))")).await?;
    let announce = format!("{field}.dispatchEvent(new Event(name, {{ bubbles: true }}))");
    page.run(&format!(
        "[{field}.value = {}, ['input', 'change'].map((name) => {announce})]",
        json!(value)
    ))
    .await
}

/// Fills in the fields of the open dialog by name, checks it, and submits it.
pub(super) async fn submit(page: &Page, name: &str, fields: &[(&str, &str)]) -> Result<()> {
    for (field, value) in fields {
        fill(page, &format!("dialog [name={field}]"), value).await?;
    }
    inspect(page, &format!("desk-{name}")).await?;
    page.run("document.querySelector('dialog form').requestSubmit()").await
}
