//! Reads and writes, as the reference describes them.

use mesh_storage::seal::PrivateKey;
use serde_json::{Value, json};

use super::Console;
use crate::cluster::Cluster;

const TRUNK: &str = r#"{"pop_ids": ["fra1"], "host": "192.0.2.1"}"#;

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_conditional_idempotent_and_checked() {
    let cluster = Cluster::start().await;
    let console = Console::as_admin(&cluster).await;
    console.send("PUT /v1/trunks/out", &[], TRUNK).ok();
    let grants = json!([{ "verbs": ["read"], "resources": ["pops"] }]);
    for (kind, object, field, changed) in [
        ("trunks", json!({ "pop_ids": ["fra1"], "host": "192.0.2.2" }), "port", json!(5070)),
        ("routes", json!({ "candidates": [{ "trunk_id": "out" }] }), "prefix", json!("49")),
        ("roles", json!({ "grants": grants }), "description", json!("Night shift")),
        ("caps", json!({ "calls": 5 }), "calls", json!(6)),
        ("tenants", json!({}), "max_numbers", json!(7)),
        (
            "apps",
            json!({ "url": "https://app.example/", "secrets": ["s".repeat(32)] }),
            "sensitive",
            json!(true),
        ),
    ] {
        etags_prevent_lost_updates(&console, &format!("/v1/{kind}/a"), &object, field, &changed);
    }
    objects_have_typed_bodies(&console);
    a_key_takes_effect_once_and_a_dry_run_never(&console);
    a_put_replaces_a_trunk_but_keeps_and_hides_its_password(&console);
    numbers_take_parameters_and_etags(&console);
    bad_input_changes_nothing(&console);
    assert!(console.get("/v1/cluster/status").ok()["facts"].is_object());
}

fn revision(console: &Console) -> Value {
    console.get("/v1/pops").ok()["header"]["revision"].take()
}

fn if_match(console: &Console, path: &str) -> String {
    format!("If-Match: {}", console.get(path).headers["etag"])
}

fn etags_prevent_lost_updates(
    console: &Console,
    path: &str,
    object: &Value,
    field: &str,
    changed: &Value,
) {
    let put = |header: &str, body: &Value| {
        console.send(&format!("PUT {path}"), &[header], &body.to_string())
    };
    let delete = |header: &str| console.send(&format!("DELETE {path}"), &[header], "");
    console.get(path).refused(404, "NOT_FOUND");
    put("If-None-Match: *", object).ok();
    put("If-None-Match: *", object).refused(412, "ETAG_MISMATCH");
    let first = if_match(console, path);
    let mut edited = console.get(path).ok();
    edited[field] = changed.clone();
    put(&first, &edited).ok();
    put(&first, object).refused(412, "ETAG_MISMATCH");
    delete(&first).refused(412, "ETAG_MISMATCH");
    assert_eq!(&console.get(path).ok()[field], changed);
    delete(&if_match(console, path)).ok();
    console.get(path).refused(404, "NOT_FOUND");
}

fn objects_have_typed_bodies(console: &Console) {
    let key = PrivateKey::generate().unwrap().public().to_pem();
    let domain = json!({ "place": "/var/recordings", "public_key_pem": key });
    etags_prevent_lost_updates(console, "/v1/domains/eu", &domain, "regions", &json!(["eu"]));
    console.send("PUT /v1/domains/us", &[], &domain.to_string()).ok();
    assert_eq!(console.get("/v1/domains").ok()["objects"][0]["body"]["domain_id"], "us");
    let other = console.send("PUT /v1/tenants/acme/centres/acme", &[], r#"{"tenant": "rival"}"#);
    assert_eq!(other.refused(400, "INVALID").json["fields"], json!(["tenant"]));
    console.get("/v1/tenants/acme/centres/acme").refused(404, "NOT_FOUND");
}

fn a_key_takes_effect_once_and_a_dry_run_never(console: &Console) {
    let key = ["Idempotency-Key: once"];
    let before = revision(console);
    console.send("PUT /v1/caps/b?dry_run=true", &key, r#"{"calls": 1}"#).ok();
    console.send("PUT /v1/caps/b?dry_run=true", &["If-None-Match: *"], r#"{"calls": 1}"#).ok();
    console.send("DELETE /v1/caps/b?dry_run=true", &[], "").refused(404, "NOT_FOUND");
    assert_eq!(revision(console), before);

    console.send("PUT /v1/caps/b", &key, r#"{"calls": 1}"#).ok();
    console.send("PUT /v1/caps/b?dry_run=false", &[], r#"{"calls": 2}"#).ok();
    console.send("PUT /v1/caps/b", &key, r#"{"calls": 1}"#).ok();
    console.send("PUT /v1/caps/b", &key, r#"{"calls": 3}"#).refused(422, "IDEMPOTENCY_KEY_REUSED");
    assert_eq!(console.get("/v1/caps/b").ok()["calls"], 2);
}

fn a_put_replaces_a_trunk_but_keeps_and_hides_its_password(console: &Console) {
    let mut trunk: Value = serde_json::from_str(TRUNK).unwrap();
    trunk["outbound_auth"] = json!({ "username": "acme", "password": "correct-horse" });
    trunk["profile"] = json!({ "routing": { "may_call": "own" } });
    console.send("PUT /v1/trunks/out", &[], &trunk.to_string()).ok();
    for path in ["/v1/trunks", "/v1/trunks/out", "/v1/config"] {
        let text = console.get(path).ok().to_string();
        assert!(text.contains("\"acme\"") && !text.contains("horse"), "{text}");
    }
    let mut read = console.get("/v1/trunks/out").ok();
    read.as_object_mut().unwrap().remove("profile").unwrap();
    console.send("PUT /v1/trunks/out", &[], &read.to_string()).ok();
    assert_eq!(console.get("/v1/trunks/out").ok(), read);
}

fn numbers_take_parameters_and_etags(console: &Console) {
    let import = r#"{"pool": "berlin", "e164": ["+493023125001", "+493023125002"]}"#;
    assert_eq!(console.send("POST /v1/inventory/import", &[], import).ok()["imported"], 2);
    let allocate = r#"{"tenant": "acme", "e164": "+493023125001"}"#;
    console.send("POST /v1/inventory/allocate", &[], allocate).ok();
    let active = console.get("/v1/numbers?state=active&pool=berlin&page_size=5").ok();
    assert_eq!(active["numbers"].as_array().unwrap().len(), 1);
    let etag = if_match(console, "/v1/numbers/%2B493023125001");
    let suspend = "POST /v1/numbers/+493023125001/suspend";
    let suspended = console.send(suspend, &[&etag], r#"{"reason": "unpaid"}"#).ok();
    assert_eq!(suspended["number"]["state"], "suspended");
    console
        .send("POST /v1/numbers/+493023125001/resume", &[&etag], "")
        .refused(412, "ETAG_MISMATCH");
}

fn bad_input_changes_nothing(console: &Console) {
    const PUT: &str = "PUT /v1/trunks/new";
    let before = revision(console);
    let long_key = format!("Idempotency-Key: {}", "k".repeat(65));
    for (request, header, body, field) in [
        (PUT, "A: b", r#"{"hots": "192.0.2.1"}"#, "hots"),
        (
            PUT,
            "If-None-Match: *",
            r#"{"outbound_auth": {"username": 1}}"#,
            "outbound_auth.username",
        ),
        (PUT, "A: b", r#"{"pop_ids": ["fra1"], "host": "192.0.2.1", "port": 70000}"#, "port"),
        (PUT, "A: b", r#"{"trunk_id": "other"}"#, "trunk_id"),
        (PUT, "A: b", "{\n\"host\": ", ""),
        (PUT, "A: b", "[]", ""),
        (PUT, "A: b", "", ""),
        (PUT, "If-Match: *", TRUNK, "If-Match"),
        (PUT, "If-None-Match: \"1\"", TRUNK, "If-None-Match"),
        (PUT, &long_key, TRUNK, "Idempotency-Key"),
        ("PUT /v1/trunks/new?dryrun=true", "A: b", TRUNK, "dryrun"),
        ("PUT /v1/trunks/new?dry_run=yes", "A: b", TRUNK, "dry_run"),
        ("PUT /v1/trunks/new?dry_run=true&dry_run=false", "A: b", TRUNK, "dry_run"),
        ("DELETE /v1/caps/b", "A: b", r#"{"dry_run": true}"#, ""),
        ("POST /v1/cluster/transfer-leader?dry_run=true", "A: b", "", "dry_run"),
        ("POST /v1/pops/fra1/drain", "If-Match: \"1\"", "", "If-Match"),
        ("POST /v1/pops/fra1/drain", "A: b", r#"{"options": {}}"#, "options"),
        ("GET /v1/numbers?page_size=-1", "A: b", "", "page_size"),
        ("GET /v1/calls?limit=many", "A: b", "", "limit"),
        ("GET /v1/overview?pop=fra1", "A: b", "", "pop"),
        ("GET /v1/numbers?consistency=eventual", "A: b", "", "consistency"),
    ] {
        let problem = console.send(request, &[header], body).refused(400, "INVALID").json;
        assert_eq!(problem["fields"][0].as_str().unwrap_or_default(), field, "{problem}");
    }
    let large = " ".repeat(2 << 20) + TRUNK;
    console.send(PUT, &[], &large).refused(413, "TOO_LARGE");
    console.send(PUT, &["Transfer-Encoding: chunked"], &large).refused(413, "TOO_LARGE");
    console.curl(PUT, &[&console.session], TRUNK).refused(415, "NOT_JSON");
    let ban = r#"{"address": "192.0.2.1"}"#;
    console.send("POST /v1/pops/nowhere/lift-ban", &[], ban).refused(404, "NOT_FOUND");
    console.get("/v1/trunk").refused(404, "UNKNOWN_PATH");
    let refused =
        console.send("POST /v1/trunks/new", &[], TRUNK).refused(405, "METHOD_NOT_ALLOWED");
    assert_eq!(refused.headers["allow"], "GET,HEAD,PUT,DELETE");
    assert_eq!(revision(console), before);
    console.send(PUT, &[], &format!("\u{feff}{TRUNK}\r\n")).ok();
}
