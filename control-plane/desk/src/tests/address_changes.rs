//! A customer on WhatsApp gets a new number, and with it a new user id.

use desk_platform::{SECOND, now};
use serde_json::{Value, json};

use super::providers::{Log, Text, accept, mock, whatsapp};
use super::site::{PHONE, Site};

on_both!(
    the_conversation_and_a_waiting_reply_follow_a_new_number,
    replies_go_to_the_new_user_id_if_the_number_is_hidden,
    a_customer_who_has_written_from_the_new_number_is_one_person,
    a_report_with_only_numbers_moves_a_customer_who_is_known_by_the_user_id,
    a_request_not_to_be_called_covers_the_new_number,
);

/// That of the second sender of [`Text`], whose user id is `DE.2`.
const NEW_PHONE: &str = "+493023125902";

async fn begin(site: &Site) -> (String, Log) {
    let (url, log) = mock(accept).await;
    site.channel("whatsapp", &url, "").await;
    (site.write("whatsapp", "Where is my order?").await, log)
}

async fn report(site: &Site, from: Option<&str>, mut system: Value) {
    system["body"] = "The number has changed".into();
    let message = json!({
        "from": from, "id": "change", "timestamp": now().as_secs(), "type": "system", "system": system,
    });
    site.post("whatsapp", &whatsapp(&json!({ "messages": [message] }))).await;
}

async fn report_new_number(site: &Site) {
    let system = json!({
        "type": "user_changed_number", "wa_id": NEW_PHONE[1..], "user_id": "DE.2", "previous_user_id": "DE.1",
    });
    report(site, Some(&PHONE[1..]), system).await;
}

async fn write_from_new_number(site: &Site, text: &str) {
    site.deliver("whatsapp", &Text { sender: 2, ..Text::new(text) }, false).await.ok();
}

async fn find_do_not_call_lists(site: &Site, number: &str) -> Value {
    let check = site.api.send("POST /v1/do-not-call-checks", json!({ "number": number })).await;
    check.ok()["lists"].take()
}

#[track_caller]
fn assert_last_sent(log: &Log, key: &str, address: &str) {
    let last = log.lock().unwrap().last().cloned().unwrap();
    assert!(last.contains(&format!("\"{key}\":\"{address}\"")), "{last}");
}

async fn the_conversation_and_a_waiting_reply_follow_a_new_number(site: Site) {
    let (id, log) = begin(&site).await;
    let contact = site.search(PHONE).await[0]["id"].take();
    let reply = json!({ "text": "On its way" });
    site.api.send(&format!("POST /v1/conversations/{id}/messages"), reply).await.ok();
    for _delivery in 0..2 {
        report_new_number(&site).await;
    }
    site.run_jobs(now() + SECOND).await;
    assert_last_sent(&log, "to", NEW_PHONE);
    let events = site.messages(&id, "event").await;
    assert_eq!(events.iter().filter(|it| it["text"] == "The number has changed").count(), 1);

    write_from_new_number(&site, "Thank you").await;
    assert_eq!(site.messages(&id, "inbound").await.len(), 2);
    let found = site.search(NEW_PHONE).await;
    assert_eq!((&found[0]["id"], &found[0]["profile"]["phones"]), (&contact, &json!([NEW_PHONE])));

    assert_eq!(find_do_not_call_lists(&site, NEW_PHONE).await, json!([]));

    // The old number is given to somebody else.
    let stranger = json!({
        "from": PHONE[1..], "from_user_id": "DE.3", "id": "other", "type": "text", "text": { "body": "Hello" },
    });
    site.post("whatsapp", &whatsapp(&json!({ "messages": [stranger] }))).await;
    assert_eq!(site.messages(&id, "inbound").await.len(), 2);
    assert_ne!(site.search(PHONE).await[0]["id"], contact);
}

async fn a_request_not_to_be_called_covers_the_new_number(site: Site) {
    begin(&site).await;
    site.api.send("POST /v1/do-not-call-requests", json!({ "number": PHONE })).await.ok();
    report_new_number(&site).await;
    assert_eq!(find_do_not_call_lists(&site, NEW_PHONE).await, json!(["requests"]));
}

async fn replies_go_to_the_new_user_id_if_the_number_is_hidden(site: Site) {
    let (id, log) = begin(&site).await;
    let system =
        json!({ "type": "user_changed_user_id", "user_id": "DE.2", "previous_user_id": "DE.1" });
    report(&site, None, system).await;
    site.reply(&id, json!({ "text": "On its way" })).await.ok();
    assert_last_sent(&log, "recipient", "DE.2");

    site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
    write_from_new_number(&site, "Another question").await;
    assert_eq!([site.rows("conversation").await.len(), site.rows("contact").await.len()], [2, 1]);
}

async fn a_customer_who_has_written_from_the_new_number_is_one_person(site: Site) {
    let (first, log) = begin(&site).await;
    let contact = site.search(PHONE).await[0]["id"].take();
    write_from_new_number(&site, "It is me again").await;
    report_new_number(&site).await;
    site.reply(&first, json!({ "text": "On its way" })).await.ok();
    assert_last_sent(&log, "to", NEW_PHONE);
    let found = site.search(NEW_PHONE).await;
    assert_eq!((&found[0]["id"], &found[0]["profile"]["phones"]), (&contact, &json!([NEW_PHONE])));

    write_from_new_number(&site, "Thank you").await;
    assert_eq!(site.rows("conversation").await.len(), 2);
    assert_eq!(site.messages(&first, "inbound").await.len(), 1);
}

async fn a_report_with_only_numbers_moves_a_customer_who_is_known_by_the_user_id(site: Site) {
    let (id, log) = begin(&site).await;
    let system = json!({ "type": "user_changed_number", "new_wa_id": NEW_PHONE[1..] });
    report(&site, Some(&PHONE[1..]), system).await;
    site.reply(&id, json!({ "text": "On its way" })).await.ok();
    assert_last_sent(&log, "to", NEW_PHONE);
    write_from_new_number(&site, "Thank you").await;
    assert_eq!(site.messages(&id, "inbound").await.len(), 2);
}
