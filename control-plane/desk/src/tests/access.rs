use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use desk_platform::accounts::totp;
use desk_platform::{HOUR, SECOND, advance_clock, now};
use serde_json::{Value, json};

use super::logins::PASSWORD;
use super::site::{Client, PHONE, Site};

on_both!(
    a_token_works_until_it_is_revoked,
    a_password_and_a_code_log_in_until_the_user_is_disabled,
    guessing_is_throttled,
    a_session_and_a_token_end_with_their_lifetimes,
    an_outsourced_agent_sees_pseudonyms,
    the_last_administrator_stays,
    an_administrators_tokens_end_with_the_role,
    an_office_logs_in_at_once,
);

async fn a_token_works_until_it_is_revoked(site: Site) {
    let program = site.program("bi", json!(["supervise"])).await;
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

    let code = totp::code(b"12345678901234567890", now().periods(30 * SECOND)).unwrap();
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
    let guess = async |user: &str| {
        let login = json!({ "email": format!("{user}@example.com"), "password": PASSWORD });
        site.anybody.send("POST /auth/password", login).await.status
    };
    for attempt in 0..40 {
        assert_eq!(guess("who").await, if attempt < 5 { 401 } else { 429 });
    }
    // The client may just have earned one more attempt.
    assert!([guess("other").await, guess("third").await].contains(&429));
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

async fn a_session_and_a_token_end_with_their_lifetimes(site: Site) {
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    for (hours, of_session, of_token) in [(13, 200, 200), (2, 401, 200), (10, 401, 401)] {
        advance_clock(hours * HOUR);
        assert_eq!(agent.ask("GET /v1/me").await.status, of_session);
        assert_eq!(site.api.ask("GET /v1/me").await.status, of_token);
    }
}

async fn an_administrators_tokens_end_with_the_role(site: Site) {
    site.user("stays", json!({ "roles": ["administrator"] })).await;
    let create = async |creator: &Client, name: &str| {
        let token = json!({ "name": name, "scopes": ["admin"], "days": 1 });
        let secret = creator.send("POST /v1/tokens", token).await.ok()["secret"].take();
        site.anybody.with("authorization", &format!("Bearer {}", secret.as_str().unwrap()))
    };
    let disabled = json!({ "roles": ["administrator"], "is_disabled": true });
    for (name, rights) in [("left", disabled), ("moved", json!({ "roles": ["agent"] }))] {
        let (id, admin) = site.user(name, json!({ "roles": ["administrator"] })).await;
        let direct = create(&admin, "direct").await;
        let child = create(&create(&admin, name).await, "child").await;
        // The name of the child's parent now stands for somebody else's token.
        site.api.ask(&format!("DELETE /v1/tokens/{name}")).await.ok();
        let namesake = create(&site.api, name).await;
        let tokens = site.api.items("/v1/tokens").await;
        let own = tokens.iter().filter(|token| token["created_by"] == id.as_str());
        assert_eq!(Vec::from_iter(own.map(|token| &token["name"])), ["child", "direct"]);

        let user =
            json!({ "email": format!("{name}@example.com"), "name": name, "rights": rights });
        site.api.send(&format!("PUT /v1/users/{id}"), user).await.ok();
        for token in [direct, child] {
            token.ask("GET /v1/me").await.refused(401, "NO_IDENTITY");
        }
        namesake.get("/v1/me").await;
    }
}

async fn an_office_logs_in_at_once(site: Site) {
    let (_, anna) = site.user("anna", json!({ "roles": ["agent"] })).await;
    anna.send("PUT /v1/me/password", json!({ "password": PASSWORD })).await.ok();
    let emails = Vec::from_iter((0..40).map(|number| format!("agent{number}@example.com")));
    for email in &emails {
        site.sql(&format!(
            "INSERT INTO account (id, email, name, rights, password) \
             SELECT '{email}', '{email}', 'a', rights, password FROM account WHERE name = 'anna'"
        ))
        .await;
    }
    let log_in = |email| {
        site.anybody.send("POST /auth/password", json!({ "email": email, "password": PASSWORD }))
    };
    for reply in futures_util::future::join_all(emails.iter().map(log_in)).await {
        reply.ok();
    }
    let guess = |email| {
        site.anybody.send("POST /auth/password", json!({ "email": email, "password": "guess" }))
    };
    futures_util::future::join_all(emails.iter().map(guess)).await;
    advance_clock(10 * SECOND);
    log_in(&emails[0]).await.refused(429, "THROTTLED");
}

#[tokio::test]
async fn who_loses_access_loses_the_mesh_and_the_stream_of_changes() {
    use tokio::io::{AsyncBufReadExt as _, BufReader};

    let (url, requests) = super::providers::mock(super::providers::accept).await;
    let mesh = format!("[mesh]\napi = ['{url}']\napi_token_file = 'app'\n");
    let site = Site::start(false).await.sibling(&|text| text.replace("[mesh]\n", &mesh)).await;
    site.user("admin", json!({ "roles": ["administrator"] })).await;
    let both = json!(["agent", "supervisor"]);
    for (name, rights, subjects, keeps_stream) in [
        ("skilled", json!({ "roles": both, "skills": { "a": 1 } }), "", true),
        ("demoted", json!({ "roles": ["agent"] }), "ID.supervisor", true),
        ("promoted", json!({ "roles": ["supervisor"] }), "ID ID.supervisor", true),
        ("disabled", json!({ "roles": both, "is_disabled": true }), "ID ID.supervisor", false),
        ("robbed", Value::Null, "ID ID.supervisor", false),
    ] {
        let (id, user) = site.user(name, json!({ "roles": both })).await;
        let mut lines = BufReader::new(user.open("GET /v1/changes", 0).await).lines();
        while lines.next_line().await.unwrap().unwrap() != "retry: 1000" {}
        let changed =
            json!({ "email": format!("{name}@example.com"), "name": name, "rights": rights });
        match rights {
            Value::Null => site.api.ask(&format!("DELETE /v1/users/{id}/sessions")).await.ok(),
            _ => site.api.send(&format!("PUT /v1/users/{id}"), changed).await.ok(),
        };
        site.run_jobs(now()).await;
        let sent = std::mem::take(&mut *requests.lock().unwrap());
        assert!(
            sent.iter().all(|it| it.contains("/Revocations.json") && it.contains("&IssuedBefore="))
        );
        let mut users = Vec::from_iter(
            sent.iter().filter_map(|it| it.split_once("User=")?.1.split('&').next()),
        );
        users.sort_unstable();
        assert_eq!(users.join(" "), subjects.replace("ID", &id), "{name}");

        let contact = format!("data: {}", site.contact(json!({ "name": name })).await);
        // The last chunk of a response is empty.
        let is_told = async {
            loop {
                match lines.next_line().await.unwrap() {
                    Some(line) if line == contact => return true,
                    Some(line) if line != "0" => {}
                    _ => return false,
                }
            }
        };
        let is_told = tokio::time::timeout(desk_platform::MINUTE, is_told).await;
        assert_eq!(is_told, Ok(keeps_stream), "{name}");
    }
}
