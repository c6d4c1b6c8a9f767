//! Saved views, bulk changes, macros, spam, duplicates, forwarding and waiting for a case.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{DAY, HOUR, now};
use serde_json::{Value, json};

use super::identity::{CUSTOMER, FAILED, add_mailbox, contact_of, receive};
use super::inbox::Agent;
use super::mail::PASSED;
use super::search::{prepare, write};
use super::site::Site;

on_both!(
    a_shared_view_counts_its_list_and_a_bulk_change_names_what_it_refused,
    a_macro_replies_labels_and_resolves_once,
    spam_blocks_its_sender_until_it_is_reopened,
    forged_spam_does_not_block_the_customers_verified_mail,
    a_duplicate_links_to_its_original,
    a_suppliers_answer_stays_apart_and_is_erased_with_the_customer,
    resolving_a_case_ends_the_snooze_that_waits_for_it,
);

pub(super) async fn label(site: &Site, name: &str) -> String {
    site.api.send("POST /v1/labels", json!({ "name": name })).await.id()
}

async fn start(site: &Site) -> Agent {
    prepare(site).await;
    Agent::with(site, "anna", json!({})).await
}

async fn a_shared_view_counts_its_list_and_a_bulk_change_names_what_it_refused(site: Site) {
    let anna = start(&site).await;
    let ben = Agent::with(&site, "ben", json!({})).await;
    let billing = label(&site, "Billing").await;
    let mut ids = Vec::new();
    for sender in 0..100 {
        ids.push(write(&site, sender, "Hello").await);
    }
    ben.take(&ids[7]).await;
    let change = json!({ "queue": "billing", "add_labels": [billing] });
    let results = anna
        .send("POST /v1/conversation-changes", json!({ "ids": ids, "change": change }))
        .await
        .ok();
    let refused = results["items"].as_array().unwrap().iter().filter(|it| !it["reason"].is_null());
    let refused = Value::from_iter(refused.map(|it| json!([it["id"], it["reason"]])));
    assert_eq!(refused, json!([[ids[7], "ASSIGNED"]]));
    ids.push("one more".into());
    anna.send("POST /v1/conversation-changes", json!({ "ids": ids, "change": {} }))
        .await
        .refused(400, "ids");

    let query = format!("view=all&queue=billing&label={billing}");
    let shared = json!({ "name": "Billing", "query": query, "is_shared": true });
    anna.send("POST /v1/views", shared.clone()).await.refused(403, "supervise");
    let id = site.api.send("POST /v1/views", shared).await.id();
    let first = anna.get(&format!("/v1/inbox?{query}")).await;
    let rest = anna.list(&format!("{query}&cursor={}", first["next"].as_str().unwrap())).await;
    assert_eq!(anna.items("/v1/views").await[0]["count"], 50 + rest.len());
    assert_eq!(rest.len(), 49);
    anna.ask(&format!("DELETE /v1/views/{id}")).await.refused(403, "supervise");

    let own = ben.send("POST /v1/views", json!({ "name": "Own", "query": "view=mine" })).await.id();
    assert_eq!(ben.items("/v1/views").await[1]["count"], 1);
    assert_eq!(anna.items("/v1/views").await.len(), 1);
    anna.ask(&format!("DELETE /v1/views/{own}")).await.refused(404, "view");
    for query in ["colour=red", "priority=highest", "cursor=1_a"] {
        ben.send("POST /v1/views", json!({ "name": "Odd", "query": query }))
            .await
            .refused(400, "query");
    }
}

async fn a_macro_replies_labels_and_resolves_once(site: Site) {
    let anna = start(&site).await;
    let refund = label(&site, "Refund").await;
    let put = async |language: &str, actions: Value| {
        let body = json!({ "title": "Refunded", "text": "It is refunded.", "purpose": "reply", "actions": actions });
        site.api.send(&format!("PUT /v1/articles/refunded/{language}"), body).await
    };
    put("en", json!({ "add_labels": ["none"] })).await.refused(400, "actions.add_labels");
    put("en", json!({ "status": "snoozed" })).await.refused(400, "actions.snooze_minutes");
    put("en", json!({ "status": "resolved", "add_labels": [refund] })).await.ok();
    put("de", Value::Null).await.ok();
    let saved = anna.items("/v1/articles?purpose=reply&language=de").await.remove(0);
    let id = write(&site, 1, "My money, please").await;
    let body = json!({ "text": saved["article"]["text"], "actions": saved["article"]["actions"], "draft_id": "1" });
    let sent = anna.on(&id, "POST messages", body.clone()).await.id();
    let conversation = site.conversation(&id).await;
    assert_eq!([&conversation["status"], &conversation["labels"][0]], ["resolved", &refund]);

    anna.change(&id, json!({ "status": "open" })).await;
    assert_eq!(anna.on(&id, "POST messages", body).await.id(), sent);
    assert_eq!(site.messages(&id, "outbound").await.len(), 1);
    assert_eq!(site.conversation(&id).await["status"], "open");
}

async fn spam_blocks_its_sender_until_it_is_reopened(site: Site) {
    let anna = start(&site).await;
    let first = write(&site, 1, "Cheap watches").await;
    anna.send(&format!("PATCH /v1/conversations/{first}"), json!({ "is_spam": true }))
        .await
        .refused(400, "resolved");
    anna.change(&first, json!({ "status": "resolved", "is_spam": true })).await;
    let second = write(&site, 1, "Cheaper watches").await;
    assert_eq!(site.messages(&second, "inbound").await[0]["text"], "Cheaper watches");
    assert!(anna.list("view=all").await.is_empty() && site.rows("timing").await.is_empty());
    assert_eq!(anna.list("view=resolved&close_reason=spam").await.len(), 2);

    anna.change(&second, json!({ "status": "open" })).await;
    anna.change(&second, json!({ "status": "resolved" })).await;
    assert!(site.conversation(&second).await["close_reason"].is_null());
    let third = write(&site, 1, "Where is my order?").await;
    assert_eq!(anna.list("view=unassigned").await, [third]);
}

async fn forged_spam_does_not_block_the_customers_verified_mail(site: Site) {
    let anna = start(&site).await;
    add_mailbox(&site, "authserv_id = 'mx.example.com'").await;
    let forged = receive(&site, FAILED, "Watches").await;
    anna.change(&forged, json!({ "status": "resolved", "is_spam": true })).await;
    receive(&site, FAILED, "More watches").await;
    let real = receive(&site, PASSED, "Where is my order?").await;
    assert_eq!(anna.list("view=all").await, [real]);
}

async fn a_duplicate_links_to_its_original(site: Site) {
    let anna = start(&site).await;
    let [original, copy] = [write(&site, 1, "Hello").await, write(&site, 2, "Hello").await];
    let number = site.conversation(&original).await["number"].take();
    let change = json!({ "status": "resolved", "duplicate_of": number });
    anna.send(&format!("PATCH /v1/conversations/{original}"), change.clone())
        .await
        .refused(400, "duplicate_of");
    anna.change(&copy, change).await;
    assert_eq!(site.conversation(&copy).await["close_reason"], "duplicate");
    assert!(json!(site.messages(&copy, "event").await).to_string().contains(&original));
}

async fn a_suppliers_answer_stays_apart_and_is_erased_with_the_customer(site: Site) {
    let anna = start(&site).await;
    add_mailbox(&site, "authserv_id = 'mx.example.com'").await;
    let mixed = "Subject: Broken\nContent-Type: multipart/mixed; boundary=b";
    let body = "--b\r\n\r\nThe lid is broken.\r\n--b\r\nContent-Disposition: attachment; filename=lid.txt\r\n\r\nA crack\r\n--b--";
    let original = receive(&site, mixed, body).await;
    let message = site.messages(&original, "inbound").await[0]["id"].clone();
    let note =
        anna.on(&original, "POST messages", json!({ "text": "Rude", "is_note": true })).await.id();
    let forward = async |to: &str, message: Value| {
        anna.on(
            &original,
            "POST forwards",
            json!({ "to": to, "text": "Can you replace it?", "message_id": message }),
        )
        .await
    };
    forward(CUSTOMER, Value::Null).await.refused(400, "own address");
    forward("factory@example.org", note.into()).await.refused(400, "not a note");
    let id = forward("factory@example.org", message).await.id();
    let sent = site.messages(&id, "outbound").await.remove(0);
    assert!(sent["text"].as_str().unwrap().ends_with("> The lid is broken."), "{sent}");
    assert_eq!(sent["mail"]["to"], json!(["factory@example.org"]));
    let sent = sent["id"].as_str().unwrap();
    assert_eq!(anna.ask(&format!("GET /v1/messages/{sent}/attachments/0")).await.text(), "A crack");

    for from in ["factory", "foreman"] {
        let head = format!(
            "{PASSED}\nFrom: {from}@example.org\nCc: {CUSTOMER}\nIn-Reply-To: <{sent}@example.com>"
        );
        assert_eq!(
            receive(&site, &head, &format!("Our margin is zebrafinch, says the {from}")).await,
            id
        );
    }
    assert_eq!(anna.list("view=mine&status=open").await, [id.as_str()]);
    anna.on(&id, "POST messages", json!({ "text": "Thanks" })).await.ok();
    anna.on(&original, "POST messages", json!({ "text": "We will replace it." })).await.ok();
    assert!(!site.messages(&id, "outbound").await[1]["mail"].to_string().contains(CUSTOMER));
    assert!(
        !anna
            .get(&format!("/v1/conversations/{original}"))
            .await
            .to_string()
            .contains("zebrafinch")
    );
    assert!(site.rows("timing").await.iter().all(|row| row["conversation_id"] == original));

    let private = receive(&site, &format!("In-Reply-To: <{sent}@example.com>"), "Between us").await;
    assert_ne!(private, id);
    assert_eq!(site.rows("contact").await.len(), 1);
    site.api
        .ask(&format!("POST /v1/contacts/{}/erasure", contact_of(&site, &original).await))
        .await
        .ok();
    assert!(site.rows("message").await.is_empty());
}

async fn resolving_a_case_ends_the_snooze_that_waits_for_it(site: Site) {
    let anna = start(&site).await;
    let id = write(&site, 1, "My bike is broken").await;
    let case = json!({ "contact_id": contact_of(&site, &id).await, "type": "question" });
    let case = anna.send("POST /v1/cases", case).await.id();
    let snooze = json!({ "status": "snoozed", "awaited_case_id": case });
    anna.send(&format!("PATCH /v1/conversations/{id}"), snooze.clone())
        .await
        .refused(400, "awaited_case_id");
    let due = now() + DAY;
    anna.send(&format!("PATCH /v1/cases/{case}"), json!({ "link": id, "resolve_by": due }))
        .await
        .ok();
    assert_eq!(anna.get(&format!("/v1/cases/{case}")).await["case"]["resolve_by"], json!(due));
    anna.change(&id, snooze).await;
    handle_deadlines(&site.desk, now() + HOUR).await.unwrap();
    assert_eq!(anna.list("view=snoozed").await, [id.as_str()]);

    anna.send(&format!("PATCH /v1/cases/{case}"), json!({ "status": "resolved" })).await.ok();
    handle_deadlines(&site.desk, now()).await.unwrap();
    assert_eq!(site.conversation(&id).await["status"], "open");
    assert!(anna.unread_kinds().await.contains(&"snooze".to_owned()));
}
