//! What becomes of the contacts, addresses and tombstones that 0.3.0 has stored.

use desk_operations::privacy;
use desk_platform::{DAY, advance_clock, now};
use desk_records::contacts::{emails, upgrade};
use serde_json::json;

use super::contacts::import;
use super::identity::{
    CUSTOMER, add_mailbox, chat, claimed, contact_of, create_minor, hold, import_sixty, receive,
};
use super::site::{PHONE, Site};

on_both!(
    the_upgrade_merges_duplicates_and_can_be_undone,
    the_upgrade_marks_the_addresses_of_tokens_as_claimed,
    a_token_whose_chat_has_expired_confirms_nothing,
    the_upgrade_and_an_import_respect_earlier_decisions,
    mail_that_was_erased_under_its_reply_to_stays_erased,
);

async fn count_people(site: &Site) -> usize {
    site.rows("contact").await.iter().filter(|row| row["merged_into"].is_null()).count()
}

/// Files a mail as 0.3.0 does, under a contact of its own. Returns that contact.
async fn receive_as_duplicate(site: &Site, address: &str) -> String {
    site.sql("DELETE FROM contact_email").await;
    contact_of(site, &receive(site, &format!("From: {address}"), "Hello").await).await
}

/// Leaves of the contacts only what 0.3.0 stores.
async fn downgrade(site: &Site) {
    site.sql("DELETE FROM contact_email").await;
    site.sql("UPDATE contact SET indexed_version = 0, claimed_emails = NULL").await;
}

async fn the_upgrade_merges_duplicates_and_can_be_undone(site: Site) {
    add_mailbox(&site, "").await;
    // This one is older than the contact that it belongs to.
    let mut duplicates = vec![receive_as_duplicate(&site, "c100@example.org").await];
    // An import of 0.3.0 did not find it by its address.
    site.sql("DELETE FROM contact_email").await;
    import_sixty(&site).await;
    for n in 101..160 {
        duplicates.push(receive_as_duplicate(&site, &format!("c{n}@example.org")).await);
    }
    let minor = create_minor(&site, "minor@example.org").await;
    let of_minor = receive_as_duplicate(&site, "minor@example.org").await;
    for email in ["held@example.org", "family@example.org", "family@example.org"] {
        site.contact(json!({ "emails": [email] })).await;
    }
    let held = receive_as_duplicate(&site, "held@example.org").await;
    hold(&site, &held).await;
    let shared = receive_as_duplicate(&site, "family@example.org").await;
    downgrade(&site).await;
    let before = count_people(&site).await;

    upgrade::run(&site.desk).await.unwrap();
    assert_eq!(count_people(&site).await, before - 61);
    let read = async |id: &str| site.api.get(&format!("/v1/contacts/{id}")).await;
    for (n, id) in (100..).zip(&duplicates) {
        assert_eq!(read(id).await["profile"]["name"], format!("Customer {n}"));
    }
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    assert_eq!(read(&of_minor).await["id"], minor);
    agent.ask(&format!("GET /v1/contacts/{of_minor}")).await.refused(403, "minors");
    let listed = json!(agent.items("/v1/duplicates").await).to_string();
    assert!(listed.contains(&held) && listed.contains(&shared), "{listed}");
    let audit = site.api.items(&format!("/v1/audit?subject={}", duplicates[0])).await;
    assert!(audit[0]["action"] == "contact.merge" && audit[0]["actor"] == "desk");
    let first = agent.get("/v1/automatic-merges").await;
    let rest = agent
        .items(&format!("/v1/automatic-merges?cursor={}", first["next"].as_str().unwrap()))
        .await;
    assert_eq!(first["items"].as_array().unwrap().len() + rest.len(), 60);

    agent.ask(&format!("POST /v1/contacts/{}/unmerge", duplicates[1])).await.ok();
    upgrade::run(&site.desk).await.unwrap();
    assert_eq!(read(&duplicates[1]).await["id"], duplicates[1]);
    assert_eq!(count_people(&site).await, before - 60);
}

async fn the_upgrade_marks_the_addresses_of_tokens_as_claimed(site: Site) {
    site.channel("chat", "", "").await;
    let member = chat(&site, json!({ "sub": "1", "email": "a@example.org" }), "Hello").await;
    let known = site.contact(json!({ "phones": [PHONE], "emails": ["b@example.org"] })).await;
    chat(&site, json!({ "sub": "2", "phone": PHONE, "email": "b@example.org" }), "Hello").await;
    site.sql(&format!(
        "UPDATE conversation SET created_at = created_at + 60000 WHERE contact_id = '{known}'"
    ))
    .await;
    let edit = json!({ "profile": { "name": "Edited", "emails": ["a@example.org", "staff@example.org"] } });
    site.api.send(&format!("PUT /v1/contacts/{member}"), edit).await.ok();
    let unedited = chat(&site, json!({ "sub": "3", "email": "c@example.org" }), "Hello").await;
    downgrade(&site).await;
    upgrade::run(&site.desk).await.unwrap();
    assert_eq!(claimed(&site, &member).await, json!(["a@example.org"]));
    assert_eq!(claimed(&site, &known).await, json!([]));
    assert_eq!(claimed(&site, &unedited).await, json!(["c@example.org"]));
}

async fn a_token_whose_chat_has_expired_confirms_nothing(site: Site) {
    site.channel("chat", "", "").await;
    site.put("settings/workspace", "[retention.adult]\nconversations_days = 1", None).await.ok();
    let member =
        chat(&site, json!({ "sub": "1", "phone": PHONE, "email": CUSTOMER }), "Hello").await;
    let closure = format!("POST /v1/conversations/{}/closure", site.newest_conversation().await);
    site.api.send(&closure, json!({})).await.ok();
    downgrade(&site).await;
    advance_clock(2 * DAY);
    privacy::apply_retention(&site.desk, now()).await.unwrap();
    assert!(site.rows("conversation").await.is_empty());
    upgrade::run(&site.desk).await.unwrap();
    let rows = site.rows("contact_email").await;
    assert!(rows[0]["contact_id"] == member && rows[0]["is_claimed"] == 1);
}

async fn the_upgrade_and_an_import_respect_earlier_decisions(site: Site) {
    add_mailbox(&site, "").await;
    let other = site.contact(json!({ "emails": ["a@example.org"] })).await;
    site.contact(json!({ "emails": [CUSTOMER] })).await;
    let kept = receive_as_duplicate(&site, "a@example.org").await;
    receive_as_duplicate(&site, CUSTOMER).await;
    site.api
        .send(&format!("POST /v1/contacts/{kept}/distinctions"), json!({ "from": other }))
        .await
        .ok();
    downgrade(&site).await;
    upgrade::run(&site.desk).await.unwrap();
    assert_eq!(count_people(&site).await, 3);
    let file = format!("email,minor\n{CUSTOMER},yes\nnew@example.org,yes\n");
    import(&site, "", file.clone()).await.refused(400, "undo the merge");
    assert_eq!(import(&site, "skip_bad_rows=true", file).await.ok()["created"], 1);
}

async fn mail_that_was_erased_under_its_reply_to_stays_erased(site: Site) {
    add_mailbox(&site, "").await;
    let [hash, _] = emails::older_hashes(&site.desk.keys, CUSTOMER);
    site.sql(&format!("INSERT INTO tombstone (id, erased_at) VALUES ('{hash}', {})", now() + DAY))
        .await;
    receive(&site, &format!("From: shop@example.net\nReply-To: {CUSTOMER}"), "Hello").await;
    assert!(site.rows("conversation").await.is_empty());
}
