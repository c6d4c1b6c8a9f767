//! What desk writes to a user of another language.

use desk_platform::{SECOND, advance_clock, now};
use serde_json::{Value, json};

use super::identity::add_mailbox;
use super::outbox::queued_mails;
use super::site::{Client, Site};

on_both!(an_invitation_has_the_inviters_language_and_later_mail_the_recipients,);

async fn choose(client: &Client, language: &str) {
    client.send("PUT /v1/me/language", json!({ "language": language })).await.ok();
}

/// Returns the mails that were queued since the last call, by their recipient.
async fn take_mails(site: &Site) -> Vec<Value> {
    advance_clock(SECOND);
    site.run_jobs(now()).await;
    let mut mails = queued_mails(site).await;
    site.sql("DELETE FROM user_mail").await;
    mails.sort_by_key(|mail| mail["to"].to_string());
    mails
}

async fn an_invitation_has_the_inviters_language_and_later_mail_the_recipients(site: Site) {
    add_mailbox(&site, "").await;
    site.put("settings/security", "mail_channel = 'mail'", None).await.ok();
    let (li, administrator) = site.user("li", json!({ "roles": ["administrator"] })).await;
    let (sue, supervisor) = site.user("sue", json!({ "roles": ["supervisor"] })).await;
    let refusal = supervisor.send("PUT /v1/me/language", json!({ "language": "中文" })).await;
    refusal.refused(400, "language must be a code");
    choose(&administrator, "zh-CN").await;
    let invite = format!("POST /v1/users/{sue}/invitation");
    administrator.ask(&invite).await.ok();
    let mail = take_mails(&site).await.remove(0);
    assert_eq!(mail["subject"], "邀请您加入 Voxmesh Desk");
    let text = mail["text"].as_str().unwrap();
    assert!(text.contains("sue@example.com") && text.contains("#login="), "{text}");

    choose(&supervisor, "de").await;
    assert_eq!(supervisor.get("/v1/me").await["language"], "de");
    administrator.ask(&invite).await.ok();
    assert_eq!(take_mails(&site).await[0]["subject"], "Ihre Einladung zu Voxmesh Desk");

    let report = json!({ "name": "{0}", "query": "", "period": "yesterday", "time_zone": "UTC", "recipients": [li, sue] });
    let report = site.api.send("POST /v1/saved-reports", report).await.id();
    let send = format!("POST /v1/saved-reports/{report}/runs");
    site.api.ask(&send).await.ok();
    let mails = take_mails(&site).await;
    for (mail, part) in mails.iter().zip(["渠道: 通话\n", "Kanal: Anrufe\n"]) {
        assert!(mail["text"].as_str().unwrap().contains(part), "{mail}");
    }
    assert_eq!(mails.len(), 2);

    choose(&supervisor, "th").await;
    site.api.ask(&send).await.ok();
    assert!(take_mails(&site).await[1]["text"].as_str().unwrap().contains("Channel: Calls\n"));
}
