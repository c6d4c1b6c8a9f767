//! The e-mail about unread notifications, and a reply that waits during a restart, with Postfix.

use anyhow::{Context, ensure};
use serde_json::json;
use tests::desk::mail::MailServer;
use tests::desk::{Api, init_alone};

use crate::run;

/// Ten minutes pass, and the reply's job gets the kind that it has in 0.4.0.
const PASS_TEN_MINUTES: &str = r#"import sqlite3, sys
sqlite3.connect(sys.argv[1]).executescript("""UPDATE notification SET mail_at = mail_at - 600000;
UPDATE job SET kind = 'send', run_at = 0 WHERE kind = 'reply_mail'""")"#;

#[test]
fn an_unread_mention_becomes_an_e_mail_with_only_a_link() {
    run(async {
        let dir = tempfile::tempdir()?;
        let mut desk = init_alone(dir.path(), "127.0.0.1:8445", "").await?;
        let mail = MailServer::start(&mut desk).await?;
        desk.put("channel mail", "email", "secret", |text| MailServer::configure(&text, ""))
            .await?;
        desk.serve().await?;
        let api = Api::new(&desk).await?;
        let rights = json!({ "roles": ["agent"] });
        let user = json!({ "email": "agent@example.org", "name": "Agent", "rights": rights });
        let user = api.post("/v1/users", &user).await?;
        mail.send("From: customer@example.org\nSubject: Zebrafinch\n\nZebrafinch").await?;
        let list = api.wait_for("/v1/inbox", "/items/0").await?;
        let id = list["items"][0]["conversation"]["id"].as_str().context("no conversation")?;
        let note = json!({ "text": "Zebrafinch", "is_note": true, "mentions": [user] });
        api.post(&format!("/v1/conversations/{id}/messages"), &note).await?;
        mail.refuse("customer@example.org 451 4.7.1 Try again later\n")?;
        let path = format!("/v1/conversations/{id}");
        api.post(&format!("{path}/messages"), &json!({ "text": "It has waited" })).await?;
        api.wait_until(&path, |answer| answer.to_string().contains("Try again later")).await?;

        desk.process = None;
        let mut python = tokio::process::Command::new("python3");
        python.args(["-c", PASS_TEN_MINUTES]).arg(dir.path().join("desk.sqlite"));
        ensure!(python.status().await?.success(), "the time was not changed");
        mail.refuse("")?;
        desk.serve().await?;
        mail.wait_for("It has waited").await?;
        let text = mail.wait_for("Unread notifications").await?.replace("=\n", "");
        for part in
            ["agent@example.org", "Auto-Submitted", &format!("{}/conversations/{id}", desk.url())]
        {
            ensure!(text.contains(part), "{part} is not in {text}");
        }
        ensure!(!text.contains("Zebrafinch") && !text.contains("customer@"), "{text}");
        Ok(())
    });
}
