use std::io::Read as _;

use desk_operations::privacy;
use desk_platform::{DAY, MINUTE, Timestamp, audit, now};
use serde_json::json;

use super::site::{MONDAY, OTHER_PHONE, PHONE, Site, call};

on_both!(
    nothing_personal_is_stored_in_plain_text,
    an_export_has_the_contact_and_the_timeline,
    an_erasure_leaves_only_counts,
    a_minor_needs_the_right_and_the_key,
    retention_spares_a_legal_hold,
    an_altered_removed_or_cut_audit_row_is_found,
);

/// Makes a contact with a call and a note.
pub(super) async fn plant(site: &Site, number: u32, phone: &str) -> String {
    let profile = json!({ "name": "Planted", "phones": [phone], "emails": ["planted@example.com"], "fields": { "planted": "planted" } });
    let id = site.contact(profile).await;
    site.receive(&call(number, phone, MONDAY, &json!({}))).await;
    site.note(&id, "Planted asked for a refund").await;
    id
}

async fn nothing_personal_is_stored_in_plain_text(site: Site) {
    let connector = "title = 'CRM'\nurl = 'http://127.0.0.1:1'\nauth.kind = 'bearer'\n[actions.log]\ntitle = 'Log'\n\
                     inputs = [{ name = 'a', label = 'A' }]\nrequests = [{ name = 'r', path = '/{{ contact.name }}' }]";
    site.put("connector/crm", connector, Some("planted-token")).await.ok();
    let id = plant(&site, 1, PHONE).await;
    let action = json!({ "input": { "a": "planted" } });
    let api = site.api.with("idempotency-key", "planted");
    api.send(&format!("POST /v1/contacts/{id}/actions/crm/log"), action).await.ok();
    site.run_jobs(now()).await;
    assert_eq!(site.api.items("/v1/jobs").await.len(), 1);
    let stored = site.everything().await.to_lowercase();
    assert!(stored.contains(&id) && !stored.contains("planted") && !stored.contains(&PHONE[1..]));
}

async fn an_export_has_the_contact_and_the_timeline(site: Site) {
    let id = plant(&site, 1, PHONE).await;
    let reply = site.api.ask(&format!("GET /v1/contacts/{id}/export")).await;
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(reply.bytes)).unwrap();
    for (name, parts) in [
        ("README.txt", ["contact.json", "timeline.jsonl"]),
        ("contact.json", ["Planted", PHONE]),
        ("timeline.jsonl", ["refund", "support"]),
    ] {
        let mut text = String::new();
        archive.by_name(name).unwrap().read_to_string(&mut text).unwrap();
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }
    assert_eq!(
        site.api.items(&format!("/v1/audit?subject={id}")).await[0]["action"],
        "contact.export"
    );
    let pseudonym = site.api.ask(&format!("GET /v1/contacts/{id}")).await.ok()["pseudonym"].clone();
    site.api.ask(&format!("POST /v1/contacts/{id}/erasure")).await.ok();
    assert!(
        pseudonym.is_string() && site.api.items("/v1/erasures").await[0]["pseudonym"] == pseudonym
    );
}

async fn an_erasure_leaves_only_counts(site: Site) {
    let id = plant(&site, 1, PHONE).await;
    let merged = plant(&site, 2, OTHER_PHONE).await;
    site.api.send(&format!("POST /v1/contacts/{merged}/merge"), json!({ "into": id })).await.ok();
    let key = site.rows("contact").await[0]["data_key"].as_str().unwrap().to_owned();
    let hold = async |on| {
        site.api
            .send(&format!("PUT /v1/contacts/{id}/hold"), json!({ "legal_hold": on }))
            .await
            .ok()
    };
    let erase = format!("POST /v1/contacts/{merged}/erasure");
    hold(true).await;
    site.api.ask(&erase).await.refused(409, "LEGAL_HOLD");
    let replace =
        async || site.api.send(&format!("PUT /v1/contacts/{id}"), json!({ "profile": {} })).await;
    replace().await.refused(409, "LEGAL_HOLD");
    hold(false).await;
    replace().await.ok();
    let search = json!({ "query": "planted" });
    site.api.with("idempotency-key", "1").send("POST /v1/contact-searches", search).await.ok();
    assert!(site.rows("idempotency").await.is_empty());
    let receipt = site.api.ask(&erase).await.id();
    site.run_jobs(now()).await;

    let erased = &site.api.get(&format!("/v1/erasures/{receipt}")).await["erased"];
    assert_eq!([&erased["contacts"], &erased["notes"], &erased["calls"]], [2, 2, 2]);
    assert!(erased["problem"].as_str().unwrap().contains("meshctl erase"), "{erased}");
    assert!(!site.everything().await.contains(&key));
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    site.receive(&call(3, PHONE, now() - MINUTE, &json!({}))).await;
    for (table, count) in
        [("contact", 0), ("identifier", 0), ("term", 0), ("entry", 0), ("ticket", 3)]
    {
        assert_eq!(site.rows(table).await.len(), count, "{table}");
    }
    site.receive(&call(4, PHONE, now() + MINUTE, &json!({}))).await;
    assert_eq!(site.search(PHONE).await[0]["profile"]["name"], "");
}

async fn a_minor_needs_the_right_and_the_key(site: Site) {
    let id = plant(&site, 1, PHONE).await;
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let minor = json!({ "profile": { "name": "Planted", "phones": [PHONE] }, "is_minor": true });
    agent.send(&format!("PUT /v1/contacts/{id}"), minor).await.ok();
    let keyless = site.sibling(&|text| text.replace("minors_key = 'minors'", "")).await;
    for path in ["", "/timeline"] {
        let line = format!("GET /v1/contacts/{id}{path}");
        assert!(site.api.ask(&line).await.text().contains("Planted"));
        agent.ask(&line).await.refused(403, "minors");
        keyless.api.ask(&line).await.refused(403, "NO_MINORS_KEY");
    }
    let wrapped = site.rows("contact").await[0]["data_key"].as_str().unwrap().to_owned();
    assert!(site.desk.keys.master.unwrap(&id, &wrapped).is_err());
    assert!(
        site.search("planted").await.is_empty() && site.api.items("/v1/contacts").await.is_empty()
    );
    let csv = site.api.ask(&format!("GET /v1/tickets.csv?from={MONDAY}&to={}", MONDAY + DAY)).await;
    assert_eq!(csv.text().lines().count(), 1);
    keyless.hook("/mesh/lookup", &[("From", PHONE)]).await.ok();
    keyless.receive(&call(2, PHONE, MONDAY, &json!({}))).await;

    let swapped = |text: String| text.replace("= 'minors'", "= 'master'");
    let opened = Site::open(site.dir.clone(), &site.desk.config.database[0], &swapped).await;
    assert!(opened.err().unwrap().to_string().contains("minors_key is not the key"));
}

async fn retention_spares_a_legal_hold(site: Site) {
    let id = plant(&site, 1, PHONE).await;
    let held = plant(&site, 2, OTHER_PHONE).await;
    site.api
        .send(&format!("PUT /v1/contacts/{held}/hold"), json!({ "legal_hold": true }))
        .await
        .ok();
    let settings =
        "[retention.adult]\nnotes_days = 10\ninactive_contacts_days = 20\nrecordings_days = 5";
    site.put("settings/workspace", settings, None).await.ok();
    for (days, entries) in [(9, 2), (11, 1)] {
        privacy::apply_retention(&site.desk, now() + days * DAY).await.unwrap();
        assert_eq!(site.timeline(&id).await.len(), entries);
    }
    privacy::apply_retention(&site.desk, now() + 21 * DAY).await.unwrap();
    site.api.ask(&format!("GET /v1/contacts/{id}")).await.refused(404, "NOT_FOUND");
    assert_eq!(site.timeline(&held).await.len(), 2);
}

async fn an_altered_removed_or_cut_audit_row_is_found(site: Site) {
    for _ in 0..4 {
        site.contact(json!({})).await;
    }
    audit::chain(&site.desk).await.unwrap();
    let mut exported = Vec::new();
    assert_eq!(
        audit::verify(&site.desk, Timestamp::EPOCH..Timestamp::MAX, &mut exported)
            .await
            .unwrap()
            .rows,
        5
    );
    assert_eq!(String::from_utf8(exported).unwrap().lines().count(), 5);
    for (sql, finding) in [
        ("DELETE FROM audit WHERE seq = 5", "shortened"),
        ("DELETE FROM audit WHERE seq = 3", "row 3 was removed"),
        ("UPDATE audit SET actor = 'other' WHERE seq = 2", "row 2 was altered"),
    ] {
        site.sql(sql).await;
        let error =
            audit::verify(&site.desk, Default::default(), &mut Vec::new()).await.unwrap_err();
        assert!(error.to_string().contains(finding), "{error}");
    }
    site.sql("DELETE FROM meta WHERE id = 'audit_head'").await;
    site.sql("UPDATE audit SET seq = NULL, hash = NULL").await;
    audit::chain(&site.desk).await.unwrap();
    let error = audit::verify(&site.desk, Default::default(), &mut Vec::new()).await.unwrap_err();
    assert!(error.to_string().contains("rewritten"), "{error}");
}
