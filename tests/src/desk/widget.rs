//! The chat widget in Chromium, as a visitor uses it.

use anyhow::Result;
use chaos::peers::browser::{Browser, Page};
use serde_json::json;

use crate::console;

pub const FRAME: &str = "document.querySelector('iframe').contentDocument";

pub async fn open_widget(browser: &Browser, url: &str, language: &str) -> Result<Page> {
    let page = console::open_blank(browser).await?;
    page.command(
        "Emulation.setUserAgentOverride",
        json!({ "userAgent": "", "acceptLanguage": language }),
    )
    .await?;
    page.navigate(url).await?;
    page.click("#voxmesh-chat").await?;
    Ok(page)
}

pub async fn widget_shows(page: &Page, text: &str) -> Result<()> {
    page.wait_for(&format!("{FRAME}.body.innerText.includes({})", json!(text))).await
}

pub async fn type_into(page: &Page, field: &str, text: &str) -> Result<()> {
    page.wait_for(&format!("({FRAME}.querySelector('{field}').focus(), true)")).await?;
    page.command("Input.insertText", json!({ "text": text })).await.map(drop)
}

/// Types with the keyboard, and waits for a text in the widget.
pub async fn write(page: &Page, text: &str, expected: &str) -> Result<()> {
    type_into(page, "footer textarea", text).await?;
    page.command("Input.dispatchKeyEvent", json!({ "type": "keyDown", "key": "Enter" })).await?;
    widget_shows(page, expected).await
}
