use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use desk_platform::store::tables;
use desk_records::calls::reconcile;
use proto::centre::TEST_CALL_NUMBER;
use serde_json::{Value, json};

use super::site::{MONDAY, PHONE, Site, call, call_id};

on_both!(a_test_call_leaves_only_its_id, the_test_token_names_the_menu_and_nothing_else);

async fn count_rows(site: &Site) -> Vec<(&'static str, usize)> {
    let mut counts = Vec::new();
    for table in tables().filter(|table| *table != "test_call") {
        counts.push((table, site.rows(table).await.len()));
    }
    counts
}

async fn a_test_call_leaves_only_its_id(site: Site) {
    site.contact(json!({ "phones": [PHONE], "is_vip": true })).await;
    let before = count_rows(&site).await;
    let mut events = call(1, PHONE, MONDAY, &json!({}));
    for to in events.iter_mut().filter_map(|event| event["data"].get_mut("to")) {
        *to = TEST_CALL_NUMBER.into();
    }
    site.receive(&events).await;
    let sid = format!("CA{}", call_id(1));
    let form = [("CallSid", &*sid), ("From", PHONE), ("To", TEST_CALL_NUMBER), ("Digits", "5")];
    assert_eq!(site.hook("/mesh/lookup", &form).await.ok(), json!({}));
    for path in ["/mesh/survey", "/mesh/bot", "/mesh/bot?turn=1"] {
        let reply = site.hook(path, &form).await;
        assert!(reply.status == 200 && reply.text().contains("<Say"), "{path}: {}", reply.text());
    }
    let cdrs = site.dir.path().join("cdr.jsonl");
    std::fs::write(&cdrs, events[3]["data"].to_string()).unwrap();
    let options =
        reconcile::Options { files: vec![cdrs], app: vec!["line".into()], dry_run: false };
    assert_eq!(reconcile::run(&site.desk, &options, &mut Vec::new()).await.unwrap(), 0);
    assert_eq!(count_rows(&site).await, before);
}

async fn the_test_token_names_the_menu_and_nothing_else(site: Site) {
    let rights = json!({ "roles": ["agent", "administrator"], "dial": ["+49"] });
    let (id, user) = site.user("ada", rights).await;
    let first = user.get("/v1/me/test-call").await;
    let payload = first["login"]["token"].as_str().unwrap().split('.').nth(1).unwrap();
    let mut claims: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).unwrap()).unwrap();
    for time in ["iat", "exp"] {
        assert!(claims.as_object_mut().unwrap().remove(time).is_some(), "{time}");
    }
    assert_eq!(
        claims,
        json!({ "aud": "acme-web", "sub": format!("{id}.test"), "only_app": "acme-line" })
    );
    assert_eq!(first["has_real_calls"], false);
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    assert_eq!(user.get("/v1/me/test-call").await["has_real_calls"], true);
}
