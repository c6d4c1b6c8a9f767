//! A customer's requests for access and erasure.

use anyhow::{Result, ensure};
use serde_json::json;
use tests::console::{has_loaded, shows};
use tests::desk::CUSTOMER;

use super::company::{Company, open, search};
use super::customer::{EMAIL, NAME, TEXTS};
use crate::desk::page::{click, fill};
use crate::up::expect;
use crate::up::hosts::{self, until};

fn personal_data() -> Vec<&'static str> {
    [[NAME, EMAIL, CUSTOMER], TEXTS].concat()
}

pub(super) async fn export_the_customer(company: &mut Company) -> Result<()> {
    company.privacy_officer = company.log_in("privacy_officer").await?;
    let Company { privacy_officer: page, cloud, .. } = company;
    for words in personal_data() {
        search(page, words, NAME).await?;
    }
    open(page, "/contacts").await?;
    fill(page, ".contact-list input", EMAIL).await?;
    has_loaded(page, "Search results").await?;
    click(page, NAME).await?;
    shows(page, "Timeline.*E-mail.*Chat.*Call with Anna").await?;

    let downloads = json!({ "behavior": "allow", "downloadPath": cloud.dir().join("downloads") });
    page.command("Page.setDownloadBehavior", downloads).await?;
    click(page, "Export").await?;
    let read = "python3 -m zipfile -e downloads/*.zip export; grep -rh '' export";
    let export = until(|| cloud.run(read)).await?;
    expect(&export, &personal_data())?;
    expect(&export, &[r#""billing""#])
}

pub(super) async fn erase_the_customer(
    Company { privacy_officer: page, .. }: &Company,
) -> Result<()> {
    let links = "[...document.querySelectorAll('.timeline a')].map((it) => it.pathname)";
    let paths: Vec<String> = page.eval(&format!("[location.pathname, ...{links}]")).await?;
    ensure!(paths.len() == 4, "the contact has no call, chat and e-mail: {paths:?}");
    click(page, "Erase").await?;
    page.click("dialog [type=submit]").await?;
    shows(page, r"Paula\s+Complete").await?;

    for words in personal_data() {
        search(page, words, "Nothing was found").await?;
    }
    for path in paths.iter().map(String::as_str).chain(["/contacts"]) {
        page.navigate(&format!("https://{}{path}", hosts::NAME)).await?;
        has_loaded(page, "Not found|this call was erased|Visible customer").await?;
        let text: String = page.eval("document.body.innerText").await?;
        ensure!(!personal_data().iter().any(|data| text.contains(data)), "{path}: {text}");
    }
    Ok(())
}
