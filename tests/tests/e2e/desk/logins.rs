//! Invitations, second factors and password resets, with Postfix, Dovecot and Chromium.

use anyhow::{Context as _, Result};
use aws_lc_rs::hmac;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::json;
use tests::console::{self, go, shows};
use tests::desk::mail::MailServer;

use super::page::{click, fill, open, submit};
use crate::console::pages::{inspect, load_axe};
use crate::run;

const EMAIL: &str = "late@example.org";
const PASSWORD: &str = "correct horse battery";

async fn read_link(mail: &MailServer, subject: &str) -> Result<String> {
    let text = mail.wait_for(subject).await?.replace("=\n", "").replace("=3D", "=");
    let link = text.split_whitespace().find(|word| word.contains("#login="));
    link.map(str::to_owned).context(text.clone())
}

fn code(secret: &str, steps_ahead: u64) -> Result<String> {
    let digit = |it| "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".find(it).unwrap_or(0);
    let bits = String::from_iter(secret.chars().map(|it| format!("{:05b}", digit(it))));
    let key = (0..20).map(|index| u8::from_str_radix(&bits[index * 8..][..8], 2));
    let key =
        hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key.collect::<Result<Vec<_>, _>>()?);
    let step = std::time::UNIX_EPOCH.elapsed()?.as_secs() / 30 + steps_ahead;
    let tag = hmac::sign(&key, &step.to_be_bytes());
    let tag = tag.as_ref();
    let number = u32::from_be_bytes(tag[usize::from(tag[19] & 15)..][..4].try_into()?);
    Ok(format!("{:06}", (number & 0x7fff_ffff) % 1_000_000))
}

/// Returns the secret of the second factor.
async fn accept_invitation(page: &Page, mail: &MailServer) -> Result<String> {
    let link = read_link(mail, "Your invitation").await?;
    go(page, "/").await?;
    page.run(&format!("location = {link:?}")).await?;
    shows(page, "logged in as you.*another account.*Late shift").await?;
    inspect(page, "desk-link").await?;
    page.wait_for("(await (await fetch('/v1/me')).json()).user.name === 'you'").await?;
    click(page, "Log in").await?;
    shows(page, "our e-mail to late@example.org").await?;
    inspect(page, "desk-link-confirmation").await?;
    let link = read_link(mail, "Confirm your login").await?;
    page.run(&format!("location = {link:?}")).await?;
    shows(page, "another account.*Late shift").await?;
    click(page, "Log in").await?;
    shows(page, "requires an authenticator app").await?;
    inspect(page, "desk-second-factor").await?;
    let secret: String = page.eval("document.body.innerText.match(/[A-Z2-7]{32}/)[0]").await?;
    fill(page, "[name=code]", &code(&secret, 0)?).await?;
    click(page, "Save").await?;
    fill(page, "dialog [name=password]", "password1234").await?;
    click(page, "Save").await?;
    shows(page, "easy to guess").await?;
    fill(page, "dialog [name=password]", PASSWORD).await?;
    click(page, "Save").await?;
    page.wait_for("!document.querySelector('dialog')").await?;
    Ok(secret)
}

#[test]
fn an_invited_user_sets_a_second_factor_and_a_reset_still_asks_for_it() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (desk, mail, api) = super::mail::start(dir.path(), "", "").await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        go(&page, "/settings/security").await?;
        fill(&page, "select[name=mail_channel]", "mail").await?;
        page.click("[name=require_second_factor]").await?;
        click(&page, "Save").await?;
        shows(&page, "Saved").await?;
        go(&page, "/settings/tokens").await?;
        click(&page, "New token").await?;
        page.click("dialog [name=contacts]").await?;
        submit(&page, "new-token", &[("name", "crm")]).await?;
        shows(&page, "Copy it now").await?;
        page.click("dialog header button").await?;
        shows(&page, r"crm\s+Read contacts\s+you").await?;
        inspect(&page, "desk-tokens").await?;
        go(&page, "/settings").await?;
        click(&page, "Login").await?;
        shows(&page, "Send an invitation").await?;
        inspect(&page, "desk-user-login").await?;
        page.click("dialog header button").await?;
        click(&page, "New user").await?;
        submit(&page, "invitation", &[("name", "Late shift"), ("email", EMAIL)]).await?;
        shows(&page, "gets a login link").await?;
        let secret = accept_invitation(&page, &mail).await?;

        go(&page, "/account").await?;
        shows(&page, r"Sessions.*Chrome, Linux\s+127.0.0.1.*This browser").await?;
        inspect(&page, "desk-sessions").await?;
        click(&page, "Log out").await?;
        click(&page, "Forgot your password?").await?;
        shows(&page, "Send me a link").await?;
        fill(&page, "[name=email]", EMAIL).await?;
        click(&page, "Send me a link").await?;
        shows(&page, "our e-mail to late@example.org").await?;
        let second = console::open_blank(&browser).await?;
        second.navigate(&read_link(&mail, "Reset your password").await?).await?;
        load_axe(&second).await?;
        fill(&second, "[name=code]", &code(&secret, 1)?).await?;
        inspect(&second, "desk-link-code").await?;
        click(&second, "Log in").await?;
        shows(&second, "New password").await?;

        let link = desk.run(&format!("link {EMAIL} --remove-second-factor")).await?;
        mail.send(&format!("From: {EMAIL}\nSubject: Away\n\n> {link}")).await?;
        api.wait_until("/v1/conversations", |list| list["items"][0]["subject"] == json!("Away"))
            .await?;
        second.run("fetch('/auth/session', { method: 'DELETE' })").await?;
        go(&page, "/").await?;
        page.run(&format!("location = {:?}", link.trim())).await?;
        shows(&page, "already used, or has expired").await
    });
}
