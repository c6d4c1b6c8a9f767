//! One customer on every channel that has a real peer, and the others against their vendors' specifications.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use serde_json::{Value, json};
use tests::console::{go, has_loaded, shows};
use tests::desk::mail::MailServer;
use tests::desk::sms::Kannel;
use tests::desk::{
    Api, CUSTOMER, Callers, HOTLINE, init, serve_http, start_small_mesh, write_in_chat,
};

use super::page::{click, fill, open, open_row};
use crate::console::pages::inspect;
use crate::run;

const MAIL: &str = "From: Erika Mustermann <erika@example.org>
Subject: =?iso-8859-1?q?Pedido_da=F1ado?=
Message-ID: <first@example.org>
Content-Type: text/html; charset=iso-8859-1
Content-Transfer-Encoding: quoted-printable

<meta http-equiv=3Drefresh content=3D'0; url=3Dhttp://127.0.0.1:8600/'><link rel=3Dpreconnect href=3D//127.0.0.1:8600>
<style>@import url(http://127.0.0.1:8600/a.css);</style><img src=3Dhttp://127.0.0.1:8600/a.png>
<script>parent.postMessage('script', '*'); fetch('http://127.0.0.1:8600/')</script>
<p>Buenos d=EDas. <b>La caja del pedido EX-10482 est=E1 rota</b> y quiero otra.</p>";

#[test]
fn one_person_calls_texts_chats_and_mails_and_gets_answers_from_one_timeline() {
    run(async {
        let scene = start_small_mesh(1).await?;
        let mut desk = init(&scene.mesh).await?;
        desk.edit("desk.toml", |text| {
            text + "[engines.translation]\ncommand = ['apertium', '-u', '{from3}-{to3}']\n"
        })?;
        desk.connect(&scene.mesh, HOTLINE).await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, ""))
            .await?;
        desk.put("channel web", "chat", tests::desk::CHAT_SECRET, |text| {
            format!("mail_channel = 'mail'\n{text}")
        })
        .await?;
        let mut kannel = Kannel::start(&desk).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;

        let callers = Callers::start(&scene.mesh, "fra1")?;
        callers.dial(CUSTOMER, HOTLINE);
        let contact = api.wait_for("/v1/contacts", "/items/0").await?["items"][0]["id"].take();
        callers.agent.hang_up_all();
        exchange_sms(&api, &mut kannel).await?;
        write_in_chat(&desk, &json!({ "sub": "7", "phone": CUSTOMER }), "1", "Where is my parcel?")
            .await?;
        close_all(&api).await?;

        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        click(&page, "Start taking calls").await?;
        mail.send(MAIL).await?;
        open_row(&page, "Pedido dañado").await?;
        let other = api.get("/v1/conversations").await?["items"][0]["contact_id"].take();
        api.post(
            &format!("/v1/contacts/{}/merge", other.as_str().context("no id")?),
            &json!({ "into": contact }),
        )
        .await?;
        has_loaded(
            &page,
            "Timeline.*E-mail.*Pedido dañado.*Chat.*my parcel.*SMS.*(Call|Abandoned|in the menu)",
        )
        .await?;
        answer_the_mail(&page, &mail, &mut desk).await?;
        let check = desk.run("check").await?;
        ensure!(!check.replace("warning  lax setting", "").contains("warning"), "{check}");
        desk.run("channel check mail --to test@example.org").await?;
        mail.wait_for("This is a test message").await.map(drop)
    });
}

async fn exchange_sms(api: &Api, kannel: &mut Kannel) -> Result<()> {
    kannel.send(CUSTOMER, "text Size 42 & 43?").await?;
    let list = api.wait_for("/v1/conversations", "/items/0").await?;
    let path = format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no id")?);
    kannel.send(CUSTOMER, "ucs2 %4F%60%59%7D").await?;
    let messages = api.wait_for(&path, "/messages/1").await?["messages"].take();
    ensure!(messages[0]["text"] == "Size 42 & 43?" && messages[1]["text"] == "你好", "{messages}");
    for (text, expected) in [("Both cost 5€", "text Both cost 5€"), ("您好", "ucs-2 %60%A8Y%7D")]
    {
        api.post(&format!("{path}/messages"), &json!({ "text": text })).await?;
        let received = kannel.receive().await?;
        ensure!(received == format!("+12025550100 {CUSTOMER} {expected}"), "{received}");
    }
    api.wait_until(&path, |answer| answer["messages"][3]["status"] == "delivered").await.map(drop)
}

async fn close_all(api: &Api) -> Result<()> {
    for conversation in
        api.get("/v1/conversations").await?["items"].as_array().context("no list")?
    {
        let id = conversation["id"].as_str().context("no id")?;
        api.post(&format!("/v1/conversations/{id}/closure"), &json!({})).await?;
    }
    Ok(())
}

async fn answer_the_mail(page: &Page, mail: &MailServer, desk: &mut Desk) -> Result<()> {
    let was_asked = Arc::new(AtomicBool::new(false));
    let flag = was_asked.clone();
    serve_http("127.0.0.1:8600", move |_| {
        Some(("text/plain", flag.swap(true, Ordering::Relaxed).to_string()))
    })
    .await?;
    page.run("addEventListener('message', () => problems.push('the mail ran a script'))").await?;
    page.run("document.addEventListener('load', () => globalThis.isShown = true, true)").await?;
    click(page, "Show with formatting").await?;
    page.wait_for("globalThis.isShown").await?;
    fill(page, "select[aria-label=Translate]", "es").await?;
    shows(page, "Machine translation.*box.*EX-10482").await?;
    fill(page, ".composer textarea", "We send a new box today.").await?;
    click(page, "Send").await?;
    let reply = mail.wait_for("caja nueva").await?;
    ensure!(
        reply.contains("In-Reply-To: <first@example.org>") && !reply.contains("Auto-Submitted"),
        "{reply}"
    );

    // The agent keeps the conversation while desk restarts.
    let id = reply.lines().find_map(|line| line.strip_prefix("Message-ID: ")).context("no id")?;
    shows(page, "Sent.*caja nueva").await?;
    desk.process = None;
    mail.send(&format!(
        "From: erika@example.org\nSubject: Re: Pedido\nIn-Reply-To: {id}\n\nMuchas gracias."
    ))
    .await?;
    desk.serve().await?;
    go(page, "/").await?;
    open_row(page, "Pedido dañado").await?;
    shows(page, "Written in English.*Muchas gracias.*Machine translation.*Needs a reply").await?;
    inspect(page, "desk-mail").await?;
    ensure!(!was_asked.load(Ordering::Relaxed), "the mail has loaded something");
    let items: Value = page.eval("document.querySelectorAll('.inbox .item').length").await?;
    ensure!(items == 1, "the inbox has {items} items");
    Ok(())
}

mod conformance {
    use anyhow::ensure;
    use chaos::process::start_in;
    use chaos::wait::eventually;
    use tests::desk::{Api, TIMEOUT, init_alone, tool};

    #[test]
    fn the_vendors_specifications_and_sdks_accept_each_request() {
        crate::run(async {
            let dir = tempfile::tempdir()?;
            let mut servers = Vec::new();
            for (file, port) in
                [("whatsapp-v23.0.yaml", "4010"), ("line-messaging-api.yml", "4011")]
            {
                let mut text =
                    std::fs::read_to_string(tests::root().join("../shared/data/specs").join(file))?;
                // Prism cannot tell the thirteen paths `/{Version}/{ID}` apart, so ours get a prefix.
                for (prefix, id) in [("77", "Media-ID"), ("1", "Phone-Number-ID")] {
                    let path = format!("/{{Version}}/{{{id}}}:");
                    text = text.replace(&format!("  {path}"), &format!("  /object/{prefix}{path}"));
                }
                std::fs::write(dir.path().join(file), text)?;
                let arguments = ["mock", "--port", port, file].map(Into::into).into();
                servers.push(start_in(
                    dir.path(),
                    port,
                    &tool("prism/node_modules/.bin/prism")?,
                    arguments,
                )?);
            }
            let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
            desk.serve().await?;
            for prism in &mut servers {
                eventually("Prism listens", 2 * TIMEOUT, async || {
                    prism.check()?;
                    Ok(prism.log_tail(1).contains("is listening").then_some(()))
                })
                .await?;
            }
            let mut python = tokio::process::Command::new(tool("vendors/bin/python")?);
            python.arg(tests::root().join("tests/peers/inbox/vendors.py")).env("NO_PROXY", "*");
            python.args([
                &desk.url(),
                &Api::new(&desk).await?.token,
                "http://127.0.0.1:4010",
                "http://127.0.0.1:4011",
            ]);
            ensure!(python.status().await?.success(), "see the output of vendors.py");
            Ok(())
        });
    }
}
