//! What visitors may upload, and how many SMS agents may send where.

use desk_platform::{DAY, advance_clock};
use serde_json::json;

use super::providers::{accept, mock};
use super::site::{Client, OTHER_PHONE, Reply, Site};

on_both!(an_agent_sends_sms_only_to_allowed_numbers_and_within_a_quota);

fn visitor(site: &Site, number: usize) -> Client {
    let client = site.anybody.with("x-forwarded-for", &format!("192.0.2.{number}"));
    client.with("authorization", &format!("Bearer {number:032x}"))
}

async fn upload(visitor: &Client, name: &str, bytes: impl Into<Vec<u8>>) -> Reply {
    let line = format!("POST /chat/chat/files?id={}&name={name}", desk_platform::new_id());
    visitor.send_bytes(&line, bytes.into()).await
}

#[tokio::test]
async fn visitors_can_neither_fill_the_disk_nor_host_files() {
    let site =
        Site::start(false).await.sibling(&|text| format!("behind_proxy = true\n{text}")).await;
    site.channel("chat", "", "upload_mib_per_day = 55").await;
    let first = visitor(&site, 1);
    for name in ["Invoice.pdf.exe", "a.pdf.", "pdf", "a.html"] {
        upload(&first, name, "a").await.refused(400, "must end in");
    }
    upload(&first, "Scan.PDF", "a").await.ok();
    let state = first.get("/chat/chat/messages").await;
    let link =
        format!("GET {}", state["state"]["messages"][0]["files"][0]["url"].as_str().unwrap());
    site.anybody.with("sec-fetch-site", "same-origin").ask(&link).await.ok();
    for client in [site.anybody.clone(), site.anybody.with("sec-fetch-site", "cross-site")] {
        client.ask(&link).await.refused(404, "file");
    }

    site.sql("UPDATE quota SET used = 50 * 1024 * 1024").await;
    upload(&first, "a.png", "a").await.refused(409, "UPLOAD_QUOTA");
    upload(&visitor(&site, 2), "a.png", vec![0; 5 << 20]).await.ok();
    upload(&visitor(&site, 3), "a.png", "a").await.refused(409, "UPLOAD_QUOTA");
    advance_clock(DAY);
    upload(&first, "a.png", "a").await.ok();
    let site = site.sibling(&|text| text).await;
    site.channel("chat", "", "file_types = []").await;
    upload(&visitor(&site, 1), "a.png", "a").await.refused(400, "no files");
}

#[tokio::test]
async fn a_scanner_keeps_malware_out_and_files_wait_while_it_is_down() {
    let scanner = "virus_scan = ['sh', '-c', 'test -e down && exit 2; case $(cat) in *malware*) exit 1;; *odd*) exit 2;; esac']";
    let site = Site::start(false).await.sibling(&|text| format!("{scanner}\n{text}")).await;
    site.channel("chat", "", "").await;
    let sender = visitor(&site, 1);
    for content in ["harmless", "malware", "odd"] {
        upload(&sender, "a.txt", content).await.ok();
    }
    let id = site.newest_conversation().await;
    let messages = site.messages(&id, "inbound").await;
    let problems = messages.iter().map(|it| it["attachments"][0]["problem"].as_str());
    assert_eq!(
        Vec::from_iter(problems),
        [
            None,
            Some("the virus scanner has found malware in it"),
            Some("the virus scanner cannot check it")
        ]
    );
    assert_eq!(site.rows("attachment").await.len(), 1);
    assert_eq!(
        sender.get("/chat/chat/messages").await["state"]["messages"][1]["files"][0]["is_refused"],
        true
    );
    assert_eq!(
        site.api
            .items("/v1/audit")
            .await
            .iter()
            .filter(|it| it["action"] == "attachment.refuse")
            .count(),
        2
    );
    let of_agent = format!("POST /v1/conversations/{id}/attachments?name=a.txt");
    site.api.send_bytes(&of_agent, "malware".into()).await.refused(400, "malware");

    std::fs::write(site.dir.path().join("down"), "").unwrap();
    upload(&sender, "a.txt", "harmless").await.refused(424, "virus scanner");
    let health = site.api.items("/v1/health").await;
    assert!(health.iter().any(|it| it["subject"] == "virus scanner" && it["level"] == "failure"));
}

async fn an_agent_sends_sms_only_to_allowed_numbers_and_within_a_quota(site: Site) {
    site.channel("kannel", &mock(accept).await.0, "").await;
    site.put("settings/security", "sms_segments_per_day = 4", None).await.ok();
    let (_, anna) = site.user("anna", json!({ "roles": ["supervisor"], "dial": ["+44"] })).await;
    let (_, ben) = site.user("ben", json!({ "roles": ["supervisor"], "dial": ["+1"] })).await;
    let (earlier, of_0_3_0) = site.user("old", json!({ "roles": ["supervisor"] })).await;
    site.sql(&format!("UPDATE account SET sms_anywhere = 1 WHERE id = '{earlier}'")).await;
    let contact = site.contact(json!({ "phones": [OTHER_PHONE] })).await;
    let begun = anna
        .send("POST /v1/conversations", json!({ "contact_id": contact, "channel": "kannel" }))
        .await
        .id();
    let send = async |user: &Client, id: &str, text: &str| {
        user.send(&format!("POST /v1/conversations/{id}/messages"), json!({ "text": text })).await
    };
    send(&anna, &begun, "An offer").await.refused(403, "numbers that you may call");
    for user in [&ben, &of_0_3_0, &site.api] {
        send(user, &begun, "An offer").await.ok();
    }

    let answered = site.write("kannel", "Hello").await;
    send(&anna, &answered, &"ж".repeat(140)).await.ok();
    send(&anna, &answered, &"a".repeat(161)).await.refused(409, "SMS_QUOTA");
    send(&anna, &answered, &"a".repeat(160)).await.ok();
    send(&anna, &answered, "a").await.refused(409, "sms_segments_per_day");
    send(&ben, &answered, "a").await.ok();
}
