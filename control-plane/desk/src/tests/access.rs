use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::site::{PHONE, Site};
use crate::access::totp;
use crate::now;

on_both!(
    no_operation_works_without_a_credential_or_its_scope,
    a_password_and_a_code_log_in_until_the_user_is_disabled,
    guessing_is_throttled,
    an_outsourced_agent_sees_pseudonyms,
    the_last_administrator_stays,
);

const PASSWORD: &str = "correct horse battery";

async fn no_operation_works_without_a_credential_or_its_scope(site: Site) {
    let (_, nobody) = site.user("nobody", json!({})).await;
    let document = site.anybody.get("/v1/openapi.json").await;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let line = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            let scope = operation["description"].as_str().unwrap();
            if scope == "Scope: public" {
                assert!(path.starts_with("/auth/") || path == "/files/{id}", "{line}");
                continue;
            }
            site.anybody.ask(&line).await.refused(401, "NO_IDENTITY");
            if scope != "Scope: any" {
                nobody.ask(&line).await.refused(403, "needs the scope");
            }
        }
    }
    nobody
        .with("sec-fetch-site", "cross-site")
        .ask("DELETE /auth/session")
        .await
        .refused(403, "CROSS_SITE");
    let token = json!({ "name": "bi", "scopes": ["supervise"], "days": 1 });
    let secret = site.api.send("POST /v1/tokens", token).await.ok();
    let program = site
        .anybody
        .with("authorization", &format!("Bearer {}", secret["secret"].as_str().unwrap()));
    assert_eq!(program.get("/v1/me").await["scopes"], json!(["supervise"]));
    site.api.ask("DELETE /v1/tokens/bi").await.ok();
    program.ask("GET /v1/me").await.refused(401, "NO_IDENTITY");
}

async fn a_password_and_a_code_log_in_until_the_user_is_disabled(site: Site) {
    site.user("admin", json!({ "roles": ["administrator"] })).await;
    let (id, anna) = site.user("anna", json!({ "roles": ["agent"] })).await;
    anna.send("PUT /v1/me/password", json!({ "password": "short" }))
        .await
        .refused(400, "12 to 256");
    anna.send("PUT /v1/me/password", json!({ "password": PASSWORD })).await.ok();
    let log_in = async |password, code: &str| {
        let login = json!({ "email": " Anna@Example.com", "password": password, "code": code });
        site.anybody.send("POST /auth/password", login).await
    };
    log_in("wrong", "").await.refused(401, "LOGIN_FAILED");
    let anna = site.anybody.with_session(&log_in(PASSWORD, "").await);

    let code = totp::code(b"12345678901234567890", now() / 30_000).unwrap();
    let mut factor = json!({ "secret": "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", "code": code });
    anna.send("PUT /v1/me/totp", factor.clone()).await.refused(400, "current");
    factor["current"] = PASSWORD.into();
    anna.send("PUT /v1/me/totp", factor).await.ok();
    log_in(PASSWORD, "").await.refused(401, "CODE_REQUIRED");
    log_in(PASSWORD, &code).await.ok();
    log_in(PASSWORD, &code).await.refused(401, "CODE_REQUIRED");

    let disabled =
        json!({ "email": "anna@example.com", "name": "anna", "rights": { "is_disabled": true } });
    site.api.send(&format!("PUT /v1/users/{id}"), disabled).await.ok();
    anna.ask("GET /v1/me").await.refused(401, "NO_IDENTITY");
    log_in(PASSWORD, "").await.refused(401, "LOGIN_FAILED");
}

async fn guessing_is_throttled(site: Site) {
    for status in [401, 401, 401, 401, 401, 429] {
        let login = json!({ "email": "who@example.com", "password": PASSWORD });
        assert_eq!(site.anybody.send("POST /auth/password", login).await.status, status);
    }
}

async fn an_outsourced_agent_sees_pseudonyms(site: Site) {
    let rights = json!({ "roles": ["agent"], "is_outsourced": true, "skills": { "lang.de": 3 } });
    let (user, agent) = site.user("remote", rights).await;
    let id = site.contact(json!({ "name": "Planted", "phones": [PHONE] })).await;
    site.note(&id, "Planted has called").await;
    agent.send(&format!("POST /v1/contacts/{id}/notes"), json!({ "text": "mine" })).await.ok();
    let mut seen = String::new();
    for path in ["contacts/ID", "contacts/ID/timeline", "contact-names?ids=ID"] {
        seen += &agent.get(&format!("/v1/{}", path.replace("ID", &id))).await.to_string();
    }
    assert!(seen.contains("\"P-") && seen.contains("mine"), "{seen}");
    assert!(!seen.contains("Planted") && !seen.contains(PHONE), "{seen}");
    agent.ask("GET /v1/contacts").await.refused(403, "scope");

    let login = agent.get("/v1/me/phone").await;
    let claims =
        URL_SAFE_NO_PAD.decode(login["token"].as_str().unwrap().split('.').nth(1).unwrap());
    let claims: Value = serde_json::from_slice(&claims.unwrap()).unwrap();
    let found = json!([claims["sub"], claims["aud"], claims["mask"], claims["skills"]]);
    assert_eq!(found, json!([user, "acme-web", true, { "lang.de": 3 }]));
}

async fn the_last_administrator_stays(site: Site) {
    let (id, admin) = site.user("admin", json!({ "roles": ["administrator"] })).await;
    let agent =
        json!({ "email": "admin@example.com", "name": "a", "rights": { "roles": ["agent"] } });
    admin.send(&format!("PUT /v1/users/{id}"), agent).await.refused(409, "LAST_ADMINISTRATOR");
    let health = admin.items("/v1/health").await;
    let level =
        |subject: &str| &health.iter().find(|it| it["subject"] == subject).unwrap()["level"];
    assert_eq!(["database", "agents", "centre"].map(level), ["ok", "warning", "failure"]);
}
