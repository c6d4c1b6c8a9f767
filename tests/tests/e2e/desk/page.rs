//! What the tests in Chromium share.

use anyhow::Result;
use chaos::peers::browser::{Browser, Page};
use serde_json::json;
pub(crate) use tests::console::click;
use tests::console::{self, shows};
use tests::desk::Api;

use crate::console::pages::{inspect, load_axe};

/// A page's name, its path, and what it shows after one call and before any.
pub(super) const PAGES: [[&str; 4]; 12] = [
    ["live", "/live", r"support.*Agents.*you", "support"],
    ["contacts", "/contacts", "Erika Mustermann", "There are no contacts yet"],
    ["reports", "/reports", r"Incoming calls\s+1\s+1 answered", "No call has ended"],
    ["quality", "/quality", "No conversation has been scored", "No conversation has been scored"],
    ["erasures", "/privacy", "Nobody has been erased", "Nobody has been erased"],
    ["audit", "/privacy/audit", "note.create", "login.link"],
    ["users", "/settings", "you@example.com", "you@example.com"],
    ["integrations", "/settings/integrations", "[Ss]tore", "No system is connected"],
    ["settings", "/settings/workspace", "Reasons for being away", "Reasons for being away"],
    ["tokens", "/settings/tokens", "API tokens", "There are no tokens"],
    ["health", "/settings/health", "the last call began", "reported no call yet"],
    ["account", "/account", "Authenticator app", "Authenticator app"],
];

pub(crate) async fn open(browser: &Browser, link: &str) -> Result<Page> {
    let page = console::open(browser, link).await?;
    load_axe(&page).await?;
    Ok(page)
}

pub(crate) async fn fill(page: &Page, selector: &str, value: &str) -> Result<()> {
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

pub(super) async fn press(page: &Page, key: &str, modifiers: u8) -> Result<()> {
    let text = if key == "Enter" { "\r" } else { "" };
    let event = json!({ "type": "keyDown", "key": key, "text": text, "modifiers": modifiers });
    page.command("Input.dispatchKeyEvent", event).await.map(drop)
}

/// Clicks an entry of the user's menu, such as a status.
pub(super) async fn choose_in_user_menu(page: &Page, entry: &str) -> Result<()> {
    page.click(".me .dropdown > button").await?;
    click(page, entry).await
}

pub(super) async fn await_status(page: &Page, status: &str) -> Result<()> {
    page.wait_for(&format!("document.querySelector('.me .status').innerText === {status:?}")).await
}

/// Opens the conversation whose row in the inbox has this text.
pub(crate) async fn open_row(page: &Page, text: &str) -> Result<()> {
    let row = format!(
        "[...document.querySelectorAll('.inbox a.item')].find((it) => it.innerText.includes({text:?}))"
    );
    page.wait_for(&row).await?;
    page.run(&format!("{row}.click()")).await?;
    page.wait_for(&format!("{row}.ariaCurrent && document.querySelector('.thread')")).await
}

/// Fills in the fields of the open dialog by name, checks it, and submits it.
pub(crate) async fn submit(page: &Page, name: &str, fields: &[(&str, &str)]) -> Result<()> {
    for (field, value) in fields {
        fill(page, &format!("dialog [name={field}]"), value).await?;
    }
    inspect(page, &format!("desk-{name}")).await?;
    page.run("document.querySelector('dialog form').requestSubmit()").await
}

/// Replaces the whole text of the open editor.
pub(super) async fn fill_toml(page: &Page, text: &str) -> Result<()> {
    click(page, "Edit as TOML").await?;
    fill(page, ".toml textarea", text).await
}

pub(crate) async fn enter_number(page: &Page, number: &str) -> Result<()> {
    fill(page, "dialog [name=number]", number).await?;
    page.run("document.querySelector('dialog form').requestSubmit()").await
}

/// Lets the first user call the numbers that begin with a prefix.
pub(super) async fn allow_dialling(api: &Api, prefix: &str) -> Result<()> {
    let mut user = api.get("/v1/users").await?["items"][0].take();
    user["rights"]["dial"] = json!([prefix]);
    let body = json!({ "email": user["email"], "name": user["name"], "rights": user["rights"] });
    let path = format!("PUT /v1/users/{}", user["id"].as_str().unwrap_or_default());
    api.send(&path, &body).await.map(drop)
}

pub(crate) async fn choose_file(page: &Page, content: impl AsRef<[u8]>) -> Result<()> {
    let input = "document.querySelector('dialog [type=file]')";
    let file = format!("new File([new Uint8Array({})], 'export')", json!(content.as_ref()));
    let files = format!("((all) => (all.items.add({file}), all.files))(new DataTransfer())");
    page.wait_for(input).await?;
    let announce = format!("{input}.dispatchEvent(new Event('change', {{ bubbles: true }}))");
    page.run(&format!("[{input}.files = {files}, {announce}]")).await
}

pub(super) async fn cancel_file_picker(page: &Page) -> Result<()> {
    let input = "document.querySelector('dialog [type=file]')";
    // A bare event opens no picker. Only an input without a file reports the same file again.
    page.run(&format!("{input}.dispatchEvent(new Event('click'))")).await?;
    page.wait_for(&format!("!{input}.files.length")).await?;
    page.run(&format!("{input}.dispatchEvent(new Event('cancel', {{ bubbles: true }}))")).await?;
    page.wait_for(&format!("{input}.files.length")).await?;
    Ok(())
}

/// Imports the chosen file once its preview allows that, and waits for the result.
pub(crate) async fn import(page: &Page, result: &str) -> Result<()> {
    let button = "document.querySelector('dialog [type=submit]:enabled')";
    page.wait_for(button).await?;
    page.run(&format!("{button}.click()")).await?;
    shows(page, result).await
}
