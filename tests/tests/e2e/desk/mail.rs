//! E-mail with Dovecot and Postfix, when things go wrong.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chaos::lab::bin_dir;
use chaos::lab::desk::Desk;
use chaos::peers::browser::{BrowserOptions, Engine, Page};
use chaos::peers::postgres::Postgres;
use serde_json::{Value, json};
use tests::console::{check_on_phone, go, shows};
use tests::desk::mail::MailServer;
use tests::desk::{Api, TIMEOUT, init_alone, serve_http};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::page::{click, open};
use crate::console::pages::inspect;
use crate::run;

const DAY: Duration = Duration::from_secs(86_400);

pub(super) async fn start(
    dir: &std::path::Path,
    options: &str,
    keys: &str,
) -> Result<(Desk, MailServer, Api)> {
    let mut desk = init_alone(dir, "127.0.0.1:8445", options).await?;
    let mail = MailServer::start(&mut desk).await?;
    desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, keys)).await?;
    desk.serve().await?;
    let api = Api::new(&desk).await?;
    Ok((desk, mail, api))
}

fn text(sender: usize, number: usize) -> String {
    format!(
        "From: c{sender}@example.org\nMessage-ID: <{number}@example.org>\nReferences: <root{sender}@example.org>\n\n{number}"
    )
}

/// Waits until the conversations have so many messages of customers, and returns each one's number.
async fn wait_for_counts(api: &Api, total: u64) -> Result<Vec<u64>> {
    let counts = |list: &Value| {
        Vec::from_iter(
            list["items"].as_array().into_iter().flatten().filter_map(|it| it["received"].as_u64()),
        )
    };
    api.wait_until("/v1/conversations", |list| counts(list).iter().sum::<u64>() >= total)
        .await
        .map(|list| counts(&list))
}

async fn await_delivery(mail: &MailServer, count: usize) -> Result<()> {
    let is_delivered = async || Ok((mail.files("support").len() == count).then_some(()));
    chaos::wait::eventually("Postfix delivers", TIMEOUT, is_delivered).await
}

async fn newest(api: &Api) -> Result<String> {
    let list = api.get("/v1/conversations").await?;
    Ok(format!("/v1/conversations/{}", list["items"][0]["id"].as_str().context("no conversation")?))
}

#[test]
fn mail_is_complete_after_three_days_and_a_new_uidvalidity() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (mut desk, mail, api) = start(dir.path(), "", "").await?;
        for number in 0..3 {
            mail.send(&text(0, number)).await?;
        }
        wait_for_counts(&api, 3).await?;
        desk.process = None;
        for number in 3..8 {
            mail.send(&text(0, number)).await?;
        }
        await_delivery(&mail, 8).await?;
        // The mailbox is moved to another server, somebody reads it, and desk starts three days later.
        for (number, file) in (0..).zip(mail.files("support")) {
            let moved = mail.maildir("support").join(format!("cur/{}.moved:2,S", 9 - number));
            std::fs::rename(file, &moved)?;
            // One is from before the channel existed.
            let at = if number == 7 {
                SystemTime::now() - DAY
            } else {
                SystemTime::now() + DAY / 3 * number
            };
            std::fs::File::open(moved)?.set_modified(at)?;
        }
        crate::machine::sh(&format!(
            "rm {}/dovecot*index* && echo '3 V1 N1' >{0}/dovecot-uidlist",
            mail.maildir("support").display()
        ))?;
        desk.environment.extend(["faketime", "-m", "-f", "+3d"].map(Into::into));
        desk.serve().await?;
        wait_for_counts(&api, 7).await?;
        mail.send(&text(1, 8)).await?;
        let counts = wait_for_counts(&api, 8).await?;
        ensure!(counts == [1, 7], "{counts:?}");
        Ok(())
    });
}

#[test]
fn auto_responders_do_not_loop_and_a_bounce_reaches_an_agent() {
    run(async {
        let dir = tempfile::tempdir()?;
        serve_http("127.0.0.1:8600", |request| {
            request
                .contains("client_secret=secret")
                .then(|| ("application/json", r#"{"access_token":"secret"}"#.into()))
        })
        .await?;
        let keys = "greeting = 'We have your mail.'\noauth = { token_url = 'http://127.0.0.1:8600', client_id = 'desk' }";
        let (desk, mail, api) = start(dir.path(), "", keys).await?;
        desk.put("channel mail", "email", "secret", |text| {
            MailServer::configure(&text, keys).replace("imaps:/", "imap:/")
        })
        .await?;
        mail.send("From: polite@example.org\nAuto-Submitted: auto-replied\n\nI am away.").await?;
        // This one answers each greeting in a new thread, and does not say that it is a program.
        for number in 1..=21 {
            mail.send(&format!(
                "From: rude@example.org\nSubject: Ticket {number}\n\nWe have your mail."
            ))
            .await?;
            wait_for_counts(&api, number + 1).await?;
        }
        let last = api.get(&newest(&api).await?).await?;
        ensure!(last["messages"][1]["status"] == "failed", "{last}");
        ensure!(mail.wait_for("Re: Ticket 20").await?.contains("Auto-Submitted: auto-replied"));

        mail.send("From: gone@example.net\nSubject: Hello\n\nHello").await?;
        wait_for_counts(&api, 23).await?;
        let bounced = api.wait_for(&newest(&api).await?, "/messages/1/problem").await?;
        ensure!(
            bounced["messages"][1]["problem"].to_string().contains("No such mailbox"),
            "{bounced}"
        );
        ensure!(wait_for_counts(&api, 23).await?.len() == 23 && mail.files("all").len() == 20);
        Ok(())
    });
}

const REFUSED: &str = "refused@example.org 550 5.1.1 User unknown\n";

/// Waits until the recipients of a conversation's first reply have these statuses.
async fn await_statuses(api: &Api, path: &str, expected: &str) -> Result<()> {
    let holds = |answer: &Value| {
        let mut messages = answer["messages"].as_array().into_iter().flatten();
        let reply = messages.find(|it| it["kind"] == "outbound").unwrap_or(&Value::Null);
        let deliveries = reply["deliveries"].as_array().into_iter().flatten();
        deliveries.filter_map(|it| it["status"].as_str()).eq(expected.split(' '))
    };
    api.wait_until(path, holds).await.map(drop)
}

#[test]
fn a_refused_recipient_stops_no_other_and_is_named() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (desk, mail, api) = start(dir.path(), "", "").await?;
        mail.refuse(&format!("{REFUSED}full@example.org 452 4.2.2 Mailbox full\n"))?;
        mail.send("From: ana@example.org\nSubject: Invoice\nMessage-ID: <1@a>\n\nPlease send it.")
            .await?;
        wait_for_counts(&api, 1).await?;
        let path = newest(&api).await?;
        let cc = ["refused@example.org", "full@example.org", "gone@example.net"];
        let recipients =
            json!({ "to": ["ana@example.org"], "cc": cc, "bcc": ["audit@example.org"] });
        let messages = format!("{path}/messages");
        let id = api
            .post(&messages, &json!({ "text": "It is INV-7", "recipients": recipients }))
            .await?;
        await_statuses(&api, &path, "sent failed queued failed sent").await?;
        let next = json!({ "text": "One more thing", "recipients": { "to": ["ana@example.org"] } });
        api.post(&messages, &next).await?;
        mail.wait_for("One more thing").await?;
        mail.refuse(REFUSED)?;
        await_statuses(&api, &path, "sent failed sent failed sent").await?;

        mail.send("From: full@example.org\nReferences: <1@a>\nSubject: Re: Invoice\n\nBetween us")
            .await?;
        let browser = BrowserOptions::new(Engine::Chromium).start(dir.path()).await?;
        let page = open(&browser, &desk.link().await?).await?;
        shows(&page, "Inbox").await?;
        go(&page, path.trim_start_matches("/v1")).await?;
        shows(&page, r"Partly delivered.*refused@example.org\s+Not delivered.*User unknown")
            .await?;
        shows(&page, r"gone@example.net\s+Not delivered.*No such mailbox").await?;
        shows(&page, r"Follow-up\s+#\d+").await?;
        inspect(&page, "desk-mail-recipients").await?;
        check_on_phone(&page, "desk-mail-recipients", ".deliveries").await?;
        mail.refuse("")?;
        click(&page, "Send again").await?;
        await_statuses(&api, &path, "sent sent sent failed sent").await?;
        let copies = mail.wait_for_copies("INV-7", 4).await?;
        let addresses =
            ["ana", "audit", "full", "refused"].map(|name| format!("{name}@example.org"));
        ensure!(
            copies.keys().eq(&addresses) && mail.read_delivered("INV-7").len() == 4,
            "{copies:?}"
        );
        let is_same = |text: &String| text.contains(&format!("Message-ID: <{id}@example.com>"));
        ensure!(copies.values().all(is_same) && !copies[cc[0]].contains("audit@"), "{copies:?}");

        mail.refuse(REFUSED)?;
        see_users_without_mail(&desk, &api, &page).await?;
        erase_while_connecting(&desk, &mail, &api, &path).await
    });
}

/// A chat's withdrawn reply is stopped at the same point.
async fn erase_while_connecting(
    desk: &Desk,
    mail: &MailServer,
    api: &Api,
    path: &str,
) -> Result<()> {
    let proxy = TcpListener::bind("127.0.0.1:8587").await?;
    desk.put("channel mail", "email", "secret", |text| {
        MailServer::configure(&text, "").replace("smtp://127.0.0.1:587", "smtp://127.0.0.1:8587")
    })
    .await?;
    let contact = api.get(path).await?["conversation"]["contact_id"].take();
    api.post(&format!("{path}/messages"), &json!({ "text": "Too late" })).await?;
    let (mut client, _) = timeout(TIMEOUT, proxy.accept()).await??;
    let contact = contact.as_str().context("no contact")?;
    api.send(&format!("POST /v1/contacts/{contact}/erasure"), &json!({})).await?;
    api.wait_until("/v1/conversations", |list| !list.to_string().contains(contact)).await?;
    let mut server = TcpStream::connect("127.0.0.1:587").await?;
    drop(timeout(TIMEOUT, tokio::io::copy_bidirectional(&mut client, &mut server)).await?);
    // Postfix delivers in order.
    mail.send(&text(1, 1)).await?;
    wait_for_counts(api, 2).await?;
    ensure!(mail.read_delivered("Too late").is_empty(), "an erased reply was sent");
    Ok(())
}

async fn see_users_without_mail(desk: &Desk, api: &Api, page: &Page) -> Result<()> {
    api.send("PUT /v1/documents/settings/security", &json!({ "text": "mail_channel = 'mail'" }))
        .await?;
    for (name, email) in
        [("Early shift", "refused@example.org"), ("Late shift", "gone@example.net")]
    {
        let user = json!({ "email": email, "name": name, "rights": { "roles": ["agent"] } });
        let id = api.post("/v1/users", &user).await?;
        api.send(&format!("POST /v1/users/{id}/invitation"), &json!({})).await?;
    }
    api.wait_for("/v1/mail-failures", "/items/1").await?;
    go(page, "/settings").await?;
    shows(
        page,
        r"Early shift.*Not delivered\s+Invitation.*User unknown.*Late shift.*No such mailbox",
    )
    .await?;
    inspect(page, "desk-users-without-mail").await?;
    check_on_phone(page, "desk-users-without-mail", ".mail-failure").await?;
    // Without a mesh, other findings fail.
    let report = desk.run("check").await.unwrap_or_else(|error| format!("{error:#}"));
    ensure!(report.contains("gone@example.net has not got an e-mail: it has bounced"), "{report}");

    go(page, "/account").await?;
    page.wait_for("document.querySelector('[name=by_mail]')?.checked").await?;
    inspect(page, "desk-account-notifications").await?;
    check_on_phone(page, "desk-account-notifications", "[name=by_mail]").await?;
    page.click("[name=by_mail]").await?;
    page.wait_for("!(await (await fetch('/v1/notifications/settings')).json()).by_mail").await
}

#[test]
fn an_attachment_arrives_intact_in_both_directions() {
    exchange_an_attachment(1_000_000, async |_, _| Ok(()));
}

#[test]
fn long_an_attachment_of_25_mb_arrives_intact_and_a_larger_mail_is_named() {
    exchange_an_attachment(25_000_000, async |mail, api| {
        let lines = format!("{}\n", STANDARD.encode([0; 57])).repeat(560_000);
        mail.send(&(PDF_HEAD.to_owned() + &lines)).await?;
        wait_for_counts(api, 2).await?;
        let large = api.get(&newest(api).await?).await?;
        let problem = large["messages"][0]["problem"].to_string();
        ensure!(problem.contains("larger than 40 MiB"), "{large}");
        Ok(())
    });
}

const PDF_HEAD: &str =
    "From: a@example.org\nContent-Type: application/pdf\nContent-Transfer-Encoding: base64\n\n";

fn exchange_an_attachment(bytes: u32, go_on: impl AsyncFn(&MailServer, &Api) -> Result<()>) {
    run(async {
        let dir = tempfile::tempdir()?;
        let (desk, mail, api) = start(dir.path(), "", "").await?;
        let sh =
            |script: &str| crate::machine::sh(&format!("cd {} && {script}", dir.path().display()));
        let curl = format!(
            "curl -fsS --noproxy '*' -H 'Authorization: Bearer {}' {}",
            api.token,
            desk.url()
        );
        sh(&format!("head -c {bytes} /dev/urandom >sent"))?;
        mail.send(&(PDF_HEAD.to_owned() + &sh("base64 sent")?)).await?;
        wait_for_counts(&api, 1).await?;
        let path = newest(&api).await?;
        let id = api.get(&path).await?["messages"][0]["id"].take();
        sh(&format!(
            "{curl}/v1/messages/{}/attachments/0 | cmp - sent",
            id.as_str().context("no id")?
        ))?;

        let upload: Value =
            sh(&format!("{curl}{path}/attachments?name=back.pdf --data-binary @sent"))?.parse()?;
        api.post(&format!("{path}/messages"), &json!({ "attachments": [upload["id"]] })).await?;
        api.wait_until(&path, |answer| answer["messages"][1]["status"] == "sent").await?;
        std::fs::write(dir.path().join("back.eml"), mail.wait_for("back.pdf").await?)?;
        let read = "import email, sys; sys.stdout.buffer.write(email.message_from_binary_file(sys.stdin.buffer).get_payload(1).get_payload(decode=True))";
        sh(&format!("python3 -c '{read}' <back.eml | cmp - sent"))?;
        go_on(&mail, &api).await
    });
}

#[test]
fn long_a_thousand_mails_sent_three_times_appear_once_with_two_instances() {
    run(async {
        let dir = tempfile::tempdir()?;
        let server = Postgres::start().await?;
        let (mut first, mail, _) =
            start(dir.path(), &format!(" --database {}", server.url), "").await?;
        crate::machine::sh(&format!(
            "cd {} && mkdir second && cp *.* second",
            dir.path().display()
        ))?;
        let mut second =
            Desk::new(&bin_dir()?, dir.path().join("second"), "127.0.0.1:8446".parse()?)?;
        second.edit("desk.toml", |text| text.replace(":8445", ":8446"))?;
        second.environment.clone_from(&first.environment);
        second.serve().await?;
        let api = Api {
            address: second.address,
            token: first.run("token second --scopes contacts").await?.trim().to_owned(),
        };
        for index in 0..3_000 {
            let number = index * 1_237 % 1_000;
            // Postfix would give each copy another date.
            let date = "\nDate: Sun, 27 Dec 2026 12:00:00 +0000\n";
            mail.send(&text(number % 25, number).replacen('\n', date, 1)).await?;
            // The second instance takes the mailbox over when the lease ends.
            first.process.take_if(|_| index == 400);
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        mail.send(&text(99, 1_000)).await?;
        let counts = wait_for_counts(&api, 1_001).await?;
        ensure!(counts == [&[1][..], &[40; 25]].concat(), "{counts:?}");
        Ok(())
    });
}

#[test]
fn a_mail_that_has_stopped_desk_twice_is_set_aside() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (mut desk, mail, api) = start(dir.path(), "", "").await?;
        mail.send(&text(0, 0)).await?;
        wait_for_counts(&api, 1).await?;
        desk.process = None;
        let large = "A line of the attachment\n".repeat(400_000);
        mail.send(&format!("{}\n{large}", text(1, 1))).await?;
        await_delivery(&mail, 2).await?;
        mail.send(&text(2, 2)).await?;
        await_delivery(&mail, 3).await?;
        // The kernel kills desk when it stores the long text as a file.
        for _ in 0..2 {
            let mut limited = tokio::process::Command::new("prlimit");
            limited.arg("--fsize=8000000").arg("--core=0").arg(bin_dir()?.join("desk"));
            limited.arg("--config").arg(dir.path().join("desk.toml")).arg("serve");
            limited.envs(desk.environment.iter().filter_map(|line| line.split_once('=')));
            let ended = timeout(TIMEOUT, limited.kill_on_drop(true).output()).await??;
            ensure!(ended.status.code().is_none(), "desk was not killed: {ended:?}");
        }
        desk.serve().await?;
        wait_for_counts(&api, 3).await?;
        let list = api.get("/v1/conversations").await?;
        let id = list["items"][1]["id"].as_str().context("no conversation")?;
        let aside = api.get(&format!("/v1/conversations/{id}")).await?;
        assert_eq!(aside["conversation"]["address"], "c1@example.org");
        ensure!(aside["messages"][0]["problem"].to_string().contains("stopped twice"), "{aside}");
        assert_eq!(list["items"][0]["preview"], "2");
        Ok(())
    });
}

#[test]
fn a_mail_that_the_server_does_not_give_out_blocks_no_later_one() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (mut desk, mail, api) = start(dir.path(), "", "").await?;
        mail.send(&text(0, 0)).await?;
        wait_for_counts(&api, 1).await?;
        desk.process = None;
        for number in 1..=3 {
            mail.send(&text(number, number)).await?;
            await_delivery(&mail, number + 1).await?;
        }
        let files = mail.files("support");
        let refused = files
            .iter()
            .find(|file| std::fs::read_to_string(file).is_ok_and(|it| it.contains("c2@")));
        crate::machine::sh(&format!("chmod 0 '{}'", refused.context("no mail")?.display()))?;
        desk.serve().await?;
        let has_all =
            async || Ok(api.get("/v1/conversations").await?["items"][3].as_object().map(drop));
        chaos::wait::eventually("desk goes on after its attempts", 3 * TIMEOUT, has_all).await?;
        let list = api.get("/v1/conversations").await?;
        assert_eq!([&list["items"][0]["preview"], &list["items"][2]["preview"]], ["3", "1"]);
        let id = list["items"][1]["id"].as_str().context("no conversation")?;
        let aside = api.get(&format!("/v1/conversations/{id}")).await?;
        ensure!(aside["messages"][0]["problem"].to_string().contains("its UID is 3"), "{aside}");
        Ok(())
    });
}

#[test]
fn folders_and_domains_may_have_any_letters() {
    run(async {
        let dir = tempfile::tempdir()?;
        let (desk, mail, api) = start(dir.path(), "", "").await?;
        mail.send("From: ana@xn--bcher-kva.example\nSubject: Hello\n\nHello").await?;
        wait_for_counts(&api, 1).await?;
        let path = newest(&api).await?;
        let recipients = json!({ "to": ["ben@bücher.example"] });
        let reply = api
            .post(&format!("{path}/messages"), &json!({ "text": "Hi", "recipients": recipients }))
            .await?;
        // Postfix knows no such domain, and returns the mail.
        api.wait_for(&path, "/messages/1/problem").await?;
        let bounce = std::fs::read_to_string(mail.files("support").last().context("no bounce")?)?;
        ensure!(bounce.contains("To: ben@xn--bcher-kva.example"), "{bounce}");
        let (_, references) = bounce.rsplit_once("References:").context("no references")?;
        let references = references.split(':').next().unwrap_or_default();
        ensure!(references.contains(&reply), "{bounce}");

        for (name, stored) in [
            ("R&D", "R&-D"),
            ("Aufträge", "Auftr&AOQ-ge"),
            ("注文", "&bOhlhw-"),
            ("Auftr&AOQ-ge", "Auftr&AOQ-ge"),
        ] {
            let folder = mail.maildir("support").join(format!(".{stored}"));
            crate::machine::sh(&format!(
                "install -d -o nobody '{0}' '{0}/cur' '{0}/new' '{0}/tmp'",
                folder.display()
            ))?;
            let keys = format!("folder = '{name}'");
            desk.put("channel other", "email", "secret", |text| {
                MailServer::configure(&text, &keys)
            })
            .await?;
            let check = api.send("POST /v1/channels/other/check", &json!({})).await?;
            ensure!(check["results"][0]["is_ok"] == true, "{name}: {check}");
        }
        Ok(())
    });
}
