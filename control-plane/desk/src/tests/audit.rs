//! What the audit log records of reading, and what it finds of rows that were inserted.

use std::collections::BTreeMap;

use desk_platform::{HOUR, advance_clock, audit};
use serde_json::{Value, json};

use super::privacy::plant;
use super::site::{PHONE, Site, call_id};

on_both!(reading_is_audited_once_an_hour, an_inserted_row_is_found_until_it_is_accepted);

async fn count_actions(site: &Site, actor: &str) -> Value {
    let mut counts = BTreeMap::<_, u32>::new();
    for row in site.rows("audit").await.iter().filter(|row| row["actor"] == actor) {
        *counts.entry(row["action"].as_str().unwrap().to_owned()).or_default() += 1;
    }
    json!(counts)
}

async fn reading_is_audited_once_an_hour(site: Site) {
    let (id, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let contact = plant(&site, 1, PHONE).await;
    site.channel("chat", "", "").await;
    let visitor = site.anybody.with("authorization", &format!("Bearer {:032x}", 1));
    visitor.send_bytes("POST /chat/chat/files?id=1&name=a.txt", b"a".into()).await.ok();
    let conversation = site.newest_conversation().await;
    let message = site.messages(&conversation, "inbound").await[0]["id"].take();
    let case = json!({ "contact_id": contact, "type": "question", "subject": "Refund" });
    let case = site.api.send("POST /v1/cases", case).await.id();
    let call = call_id(1);
    site.sql(&format!(
        "INSERT INTO transcript (id, state, created_at) VALUES ('{call}', 'complete', 0)"
    ))
    .await;
    let reads = [
        ("contact.list", "contacts".to_owned()),
        ("contact.timeline", format!("contacts/{contact}/timeline")),
        ("conversation.list", "inbox".to_owned()),
        ("conversation.open", format!("conversations/{conversation}")),
        ("attachment.download", format!("messages/{}/attachments/0", message.as_str().unwrap())),
        ("case.list", "cases".to_owned()),
        ("case.open", format!("cases/{case}")),
        ("call.open", format!("calls/{call}")),
        ("transcript.open", format!("calls/{call}/transcript")),
    ];
    for (pause, count) in [(HOUR / 60, 1), (HOUR, 1), (HOUR / 60, 2)] {
        let mut expected = json!({ "login.link": 1 });
        for (action, path) in &reads {
            agent.get(&format!("/v1/{path}")).await;
            expected[action] = count.into();
        }
        assert_eq!(count_actions(&site, &id).await, expected);
        advance_clock(pause);
    }
    let actions = async |about: &str| {
        let rows = site.api.items(&format!("/v1/audit?about={about}")).await;
        Vec::from_iter(
            rows.iter().filter(|row| row["actor"] == *id).map(|row| row["action"].clone()),
        )
    };
    let customer = super::identity::contact_of(&site, &conversation).await;
    assert_eq!(actions(&customer).await[..2], ["attachment.download", "conversation.open"]);
    assert_eq!(actions(&contact).await.len(), 8);
    assert_eq!(actions("Anna@example.com").await.len(), 19);
    let rows = site.api.items(&format!("/v1/audit?subject={conversation}")).await;
    let newest = rows.iter().find(|row| row["actor"] == *id).unwrap();
    assert_eq!([&newest["actor"], &newest["client"]], [&*id, "127.0.0.1"]);
}

#[tokio::test]
async fn an_agent_cannot_page_through_all_customers_but_can_go_on_working() {
    let site = Site::start(false).await;
    site.put("settings/security", "records_per_hour = 100", None).await.ok();
    let (id, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let rows = (0..220).map(|number| format!("Sample {number},c{number}@example.org\n"));
    let file = String::from_iter(["name,email\n".to_owned()].into_iter().chain(rows));
    site.api.send_bytes("POST /v1/contact-imports", file.into()).await.ok();
    let mut lines = vec!["GET /v1/contacts".to_owned()];
    while let Some(next) = site.api.ask(lines.last().unwrap()).await.ok()["next"].as_str() {
        lines.push(format!("GET /v1/contacts?cursor={next}"));
    }
    for (page, status) in [(0, 200), (1, 200), (2, 200), (3, 429), (1, 200), (0, 200), (4, 429)] {
        assert_eq!(agent.ask(&lines[page]).await.status, status, "page {page}");
    }
    let search =
        async |query| agent.send("POST /v1/contact-searches", json!({ "query": query })).await;
    search("Sample").await.refused(429, "records_per_hour");
    assert_eq!(search("c7@example.org").await.ok()["items"][0]["profile"]["name"], "Sample 7");
    site.api
        .send(
            "POST /v1/cases",
            json!({ "contact_id": site.contact(json!({})).await, "type": "question" }),
        )
        .await
        .ok();
    let number = site.api.items("/v1/cases").await[0]["number"].to_string();
    agent.send("POST /v1/search", json!({ "query": number })).await.refused(429, "READ_LIMIT");
    let actions = count_actions(&site, &id).await;
    assert_eq!([&actions["contact.list"], &actions["read.limit"]], [3, 1]);
    advance_clock(HOUR);
    agent.ask(&lines[3]).await.ok();
}

async fn an_inserted_row_is_found_until_it_is_accepted(site: Site) {
    let verify = async || {
        audit::chain(&site.desk).await.unwrap();
        let verified = audit::verify(&site.desk, Default::default(), &mut Vec::new()).await;
        verified.map(|it| it.unsigned).map_err(|error| error.to_string())
    };
    site.contact(json!({})).await;
    assert_eq!(verify().await, Ok(0));
    site.sql(
        "INSERT INTO audit (id, at, actor, action, subject, mac) \
         SELECT '0' || id, 1, actor, action, subject, mac FROM audit WHERE action <> 'audit.accept'",
    )
    .await;
    site.sql("UPDATE audit SET action = 'hidden' WHERE action = 'audit.accept'").await;
    site.sibling(&|text| text).await;
    site.sql("UPDATE audit SET action = 'audit.accept' WHERE action = 'hidden'").await;
    assert!(verify().await.unwrap_err().contains("not signed: 1, beginning with row 3"));
    let mut db = site.desk.store.write().await.unwrap();
    audit::accept(&site.desk, &mut db, "command").await.unwrap();
    db.commit().await.unwrap();
    assert_eq!(verify().await, Ok(1));
    site.sql("UPDATE audit SET mac = NULL").await;
    assert!(verify().await.unwrap_err().contains("beginning with row 1;"));
}
