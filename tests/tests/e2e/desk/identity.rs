//! Senders, recipients and duplicates, with Dovecot and Postfix.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use chaos::lab::bin_dir;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::peers::postgres::Postgres;
use serde_json::{Value, json};
use tests::console::{go, shows};
use tests::desk::mail::MailServer;
use tests::desk::{Api, CHAT_SECRET, init, init_alone, start_small_mesh, write_in_chat};

use super::page::{click, fill, open};
use crate::console::pages::inspect;
use crate::run;

const ANA: &str = "ana@example.org";
const QUESTION: &str = "From: Ana Sample <ana@example.org>
To: support@example.com
Cc: ben@example.org
Reply-To: other@example.org
Date: Mon, 4 Jan 2027 17:30:00 +0800
Subject: Wrong address on invoice

Could you send a <b>corrected</b> invoice?

On Mon, 4 Jan 2027 at 09:12, Support <support@example.com> wrote:
> Your invoice is attached.";

/// Returns the conversation with this subject.
async fn find(api: &Api, subject: &str) -> Result<Value> {
    let pick = |list: &Value| {
        list["items"].as_array()?.iter().find(|it| it["subject"] == subject).cloned()
    };
    pick(&api.wait_until("/v1/conversations", |list| pick(list).is_some()).await?)
        .context("it is gone")
}

fn path(conversation: &Value, rest: &str) -> String {
    format!("/conversations/{}{rest}", conversation["id"].as_str().unwrap_or_default())
}

async fn create_ana(api: &Api) -> Result<String> {
    let profile = json!({ "name": "Ana Customer", "emails": [ANA], "phones": ["+12025550143"] });
    api.post("/v1/contacts", &json!({ "profile": profile })).await
}

#[test]
fn an_agent_replies_to_all_merges_a_match_and_erases_a_person() {
    run(async {
        let scene = start_small_mesh(1).await?;
        let mut desk = init(&scene.mesh).await?;
        desk.connect(&scene.mesh, tests::desk::HOTLINE).await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| {
            MailServer::configure(&text, "")
                .replace("{{ agent.name }}", "{{ agent.email }}, Example Ltd")
        })
        .await?;
        desk.put("channel web", "chat", CHAT_SECRET, |text| text).await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let ana = create_ana(&api).await?;
        mail.send(QUESTION).await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(scene.mesh.dir()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        shows(&page, "Inbox").await?;
        go(&page, &path(&find(&api, "Wrong address on invoice").await?, "")).await?;
        reply_to_all(&page, &mail).await?;

        write_in_chat(&desk, &json!({ "sub": "7", "email": ANA }), "1", "It is me again").await?;
        let chat = find(&api, "").await?;
        go(&page, &path(&chat, "")).await?;
        shows(&page, "Likely match.*Ana Customer.*anybody could have typed it").await?;
        inspect(&page, "desk-likely-match").await?;
        go(&page, &format!("/contacts/{}", chat["contact_id"].as_str().context("no id")?)).await?;
        shows(&page, "has typed ana@example.org.*Ana Customer\\s+Gets its mail").await?;
        inspect(&page, "desk-claimed-address").await?;
        click(&page, "Confirm the address").await?;
        page.wait_for("!document.body.innerText.includes('has typed')").await?;
        click(&page, "Merge").await?;
        api.wait_until(&format!("/v1{}", path(&chat, "")), |it| {
            it["conversation"]["contact_id"] == *ana
        })
        .await?;

        let twin = json!({ "profile": { "name": "Ana Twice", "emails": [ANA] } });
        api.post("/v1/contacts", &twin).await?;
        go(&page, "/contacts/duplicates").await?;
        shows(&page, "ana@example.org\\s+Ana Customer\\s+Ana Twice").await?;
        inspect(&page, "desk-duplicates").await?;
        api.send("POST /v1/do-not-call-requests", &json!({ "number": "+12025550143" })).await?;
        go(&page, &format!("/contacts/{ana}")).await?;
        shows(&page, "Do not call \\+12025550143").await?;
        click(&page, "Erase").await?;
        shows(&page, "Decide on each.*Ana Twice").await?;
        inspect(&page, "desk-erasure-decisions").await?;
        page.wait_for("!document.querySelector('dialog form').checkValidity()").await?;
        page.click("dialog [value=keep]").await?;
        page.click("dialog [type=submit]").await?;
        shows(&page, "Erasures.*A contact with the same address").await?;
        inspect(&page, "desk-erasure-remaining").await
    });
}

async fn reply_to_all(page: &Page, mail: &MailServer) -> Result<()> {
    shows(page, "Cc ben@example.org.*replies at other@example.org.*<b>corrected</b> invoice\\?\\s+Show quoted").await?;
    click(page, "Show quoted text").await?;
    shows(page, "wrote:\\s+> Your invoice is attached.*Not included").await?;
    page.click("[aria-label='Add ben@example.org']").await?;
    click(page, "Bcc").await?;
    fill(page, ".recipients input[aria-label=Bcc]", "Audit <audit@example.org>").await?;
    page.run("document.querySelector('.recipients input[aria-label=Bcc]').dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter' }))").await?;
    fill(page, ".composer textarea", "It is **INV-2291**. <script>x()</script>").await?;
    click(page, "Preview").await?;
    page.wait_for("document.querySelector('.composer strong')?.innerText === 'INV-2291'").await?;
    inspect(page, "desk-mail-reply").await?;
    page.run("[...document.querySelectorAll('.composer button')].find((it) => it.innerText.trim() === 'Send').click()").await?;
    page.wait_for("document.querySelector('.thread strong')?.innerText === 'INV-2291'").await?;

    let copies = mail.wait_for_copies("INV-2291", 3).await?;
    ensure!(
        Vec::from_iter(copies.keys()) == [ANA, "audit@example.org", "ben@example.org"],
        "{copies:?}"
    );
    let text = copies[ANA].replace("=\n", "").replace("=20", " ");
    for part in [
        "\nTo: ana@example.org\n",
        "\nCc: ben@example.org\n",
        "It is **INV-2291**. <script>x()</script>\n\n-- \nyou@example.com, Example Ltd\n",
        " +08:00, Ana Sample <ana@example.org>:\n> Could you send a <b>corrected</b> invoice?",
        "<strong>INV-2291</strong>. &lt;script&gt;x()&lt;/script&gt;</p>",
        "Could you send a &lt;b&gt;corrected&lt;/b&gt; invoice?<br />",
    ] {
        ensure!(text.contains(part), "{part:?} is not in {text}");
    }
    ensure!(!text.contains("audit@"), "{text}");
    Ok(())
}

#[test]
fn a_greeting_goes_only_to_the_sender_and_the_check_finds_forms() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (desk, mail, api) =
            super::mail::start(dir.path(), "", "greeting = 'We have your mail.'").await?;
        for number in 0..3 {
            let verdict = "Authentication-Results: mx.example.com; dmarc=none";
            let head = format!(
                "From: pest@example.org\n{verdict}\nReply-To: v{number}@example.org\nCc: c@example.org"
            );
            mail.send(&format!("{head}\nSubject: Your refund {number}\n\nHello")).await?;
        }
        mail.send(&format!(
            "From: support@example.com\nReply-To: {ANA}\nSubject: Pay at pay.example\n\nHello"
        ))
        .await?;
        find(&api, "Pay at pay.example").await?;
        let copies = mail.wait_for_copies("We have your mail.", 4).await?;
        ensure!(Vec::from_iter(copies.keys()) == [ANA, "pest@example.org"], "{copies:?}");
        ensure!(!copies[ANA].contains("pay.example"), "{copies:?}");
        // It fails for want of a router.
        let report = format!("{:?}", desk.run("channel check mail").await);
        for part in ["set forms = [\"pest@example.org\"]", "set authserv_id = \"mx.example.com\""] {
            ensure!(report.contains(part), "{report}");
        }
        Ok(())
    });
}

async fn run_sql(dir: &Path, sql: &str) -> Result<()> {
    let script = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])";
    let mut python = tokio::process::Command::new("python3");
    python.args(["-c", script]).arg(dir.join("desk.sqlite")).arg(sql);
    ensure!(python.status().await?.success(), "{sql}");
    Ok(())
}

/// 0.3.0 has stored neither a channel's forms nor the ids of received mail.
#[test]
fn an_upgraded_mailbox_keeps_its_threads_and_forms() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, ""))
            .await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let form = |number: u32| {
            format!(
                "From: form@example.org\nReply-To: c{number}@example.org\nSubject: Form {number}\n\nHello"
            )
        };
        for number in 0..3 {
            mail.send(&form(number)).await?;
            find(&api, &format!("Form {number}")).await?;
        }
        mail.send(&format!(
            "From: {ANA}\nSubject: Lamp\nMessage-ID: <1@example.org>\n\nIt is broken"
        ))
        .await?;
        find(&api, "Lamp").await?;
        desk.process = None;
        run_sql(&desk.dir, "DELETE FROM meta WHERE id = 'mailbox_forms mail'; DELETE FROM mail_id")
            .await?;

        desk.serve().await?;
        mail.send(&format!("From: {ANA}\nReferences: <1@example.org>\n\nAny news?")).await?;
        mail.send(&form(9)).await?;
        ensure!(find(&api, "Form 9").await?["address"] == "c9@example.org");
        api.wait_until("/v1/conversations", |list| {
            let mut items = list["items"].as_array().into_iter().flatten();
            items.any(|it| it["subject"] == "Lamp" && it["received"] == 2)
        })
        .await
        .map(drop)
    });
}

#[test]
fn long_beside_the_last_release_replies_keep_their_cc() {
    run(async {
        let dir = tempfile::tempdir()?;
        let server = Postgres::start().await?;
        let release = PathBuf::from(std::env::var("VOXMESH_PREVIOUS").context("use tests/run")?);
        let mut old = Desk::new(&release, dir.path().join("old"), "127.0.0.1:8445".parse()?)?;
        let mesh = "--tenant acme --pop ws://127.0.0.1:1 --centre ws://127.0.0.1:1";
        old.run(&format!(
            "init --admin you@example.com --url {} {mesh} --database {}",
            old.url(),
            server.url
        ))
        .await?;
        old.edit("desk.toml", |text| text.replace("reach = []", "reach = ['127.0.0.1']"))?;
        let mail = MailServer::start(&mut old).await?;
        old.put("channel mail", "email", "secret", |text| MailServer::configure(&text, "")).await?;
        old.serve().await?;
        let old_api = Api::new(&old).await?;
        mail.send(&format!("From: {ANA}\nSubject: Lamp\n\nIt is broken")).await?;
        let messages = format!("/v1{}", path(&find(&old_api, "Lamp").await?, "/messages"));

        let copy = old.add_instance(dir.path().join("new"), "127.0.0.1:8446".parse()?)?;
        let mut new = Desk::new(&bin_dir()?, copy.dir, copy.address)?;
        new.environment.clone_from(&old.environment);
        new.serve().await?;
        let new_api = Api { address: new.address, ..old_api.clone() };
        // The replies wait for each other, so either instance may claim the later ones.
        for api in [&new_api, &old_api].repeat(5) {
            let recipients = json!({ "to": [ANA], "cc": ["ben@example.org"] });
            api.post(&messages, &json!({ "text": "A new lamp", "recipients": recipients })).await?;
        }
        mail.wait_for_copies("A new lamp", 20).await.map(drop)
    });
}
