//! Packs, masking, scores and the voice bot. Calls with audio are in the end-to-end tests.

use desk_platform::documents::Preset;
use desk_platform::packs::Packs;
use desk_platform::{DAY, MINUTE, SECOND, advance_clock, now, rfc3339};
use desk_voice::transcripts::schedule::queue_completions;
use desk_voice::transcripts::utterance::{self, Speaker, Utterance};
use serde_json::{Value, json};

use super::providers::{accept, mock};
use super::router::MockRouter;
use super::site::{PHONE, Site, call, call_id, preset};

on_both!(
    a_call_is_scored_overruled_exported_and_erased,
    calls_are_found_for_review_and_a_comment_reaches_the_agent,
    a_market_pack_adds_its_notice_and_retention,
    written_secrets_and_forbidden_phrases_go_nowhere,
    every_pack_can_be_stored_and_a_wrong_one_names_its_key,
    new_vocabulary_reaches_another_instance_within_five_seconds,
    a_stream_and_a_transcript_are_only_for_those_who_may_have_them,
    only_the_agent_in_a_call_begins_its_transcript,
);

/// The model quotes the transcript for one question, and invents a quotation for the other.
fn model(request: &str, _: &[String]) -> (u16, Value) {
    let quote =
        if request.contains("next steps") { "We SEND a new one" } else { "words that nobody said" };
    let content = format!("```json\n{}\n```", json!({ "answer": "Yes", "quote": quote }));
    (200, json!({ "choices": [{ "message": { "content": content } }] }))
}

async fn with_engines(site: &Site) -> Site {
    let (url, _) = mock(model).await;
    let engines = format!(
        "[engines.transcription]\nurl = '{url}'\n[engines.chat]\nurl = '{url}'\nmodel = 'm'\n"
    );
    site.sibling(&|text| text + &engines).await
}

/// Stores a call whose speakers take turns, the agent first, and completes it.
pub(super) async fn talk(site: &Site, number: u32, from: &str, lines: &[&str]) -> String {
    let began = now() - 5 * MINUTE;
    site.receive(&call(number, from, began, &json!({}))).await;
    let packs = Packs::current(&site.desk).await.unwrap();
    for (index, line) in (0_u32..).zip(lines) {
        let at = began + (12 + 4 * index) * SECOND;
        let speaker = if index % 2 == 0 { Speaker::Agent } else { Speaker::Customer };
        let mut said = Utterance::new(speaker, at..at + 3 * SECOND);
        said.set_text(line, &packs, "en");
        utterance::add(&site.desk, &call_id(number).into(), said).await.unwrap();
    }
    queue_completions(&site.desk, now()).await.unwrap();
    site.run_jobs(now() + SECOND).await;
    call_id(number)
}

async fn calls_are_found_for_review_and_a_comment_reaches_the_agent(site: Site) {
    let site = with_engines(&site).await;
    let (anna, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let (_, colleague) = site.user("ben", json!({ "roles": ["agent"] })).await;
    let id = talk(&site, 1, PHONE, &["Hello", "My Zyxrouter is broken"]).await;
    let lost = json!({ "result": "abandoned", "agent": null });
    site.receive(&call(2, "+12025550123", now() - 2 * MINUTE, &lost)).await;
    site.sql(&format!("UPDATE evaluation SET agent = '{anna}'")).await;
    super::search::index(&site).await;
    for (filter, numbers) in [
        (json!({}), vec![2, 1]),
        (json!({ "query": "zyxrouter" }), vec![1]),
        (json!({ "query": "zyxrouter", "queue": "sales" }), vec![]),
        (json!({ "result": "abandoned", "queue": "support" }), vec![2]),
        (json!({ "agent": "anna", "disposition": "Sale", "score_below": 101 }), vec![1]),
        (json!({ "min_duration_s": 73 }), vec![]),
    ] {
        let found = site.api.send("POST /v1/call-searches", filter.clone()).await.ok();
        let ids =
            Value::from_iter(found["items"].as_array().unwrap().iter().map(|it| it["id"].clone()));
        assert_eq!(ids, Value::from_iter(numbers.into_iter().map(call_id)), "{filter}");
    }

    let comment = json!({ "text": "Offer a replacement sooner." });
    site.api.send(&format!("POST /v1/evaluations/{id}/comments"), comment).await.ok();
    site.api.ask(&format!("POST /v1/evaluations/{id}/scoring")).await.ok();
    site.sql(&format!("UPDATE evaluation SET agent = '{anna}'")).await;
    let bell = agent.items("/v1/notifications").await.remove(0);
    assert_eq!([&bell["kind"], &bell["call_id"]], ["review", &id]);
    let own = format!("/v1/me/evaluations/{id}");
    assert_eq!(agent.get(&own).await["comments"][0]["text"], "Offer a replacement sooner.");
    colleague.ask(&format!("GET {own}")).await.refused(404, "evaluation");
}

async fn a_call_is_scored_overruled_exported_and_erased(site: Site) {
    let site = with_engines(&site).await;
    let questions = "questions = [{ text = 'Were the next steps clear?', weight = 2 }, { text = 'Polite?', weight = 9 }]";
    site.put("settings/quality", questions, None).await.ok();
    let id =
        talk(&site, 1, PHONE, &["Hello", "My Zyxrouter is broken", "Calm down, we send a new one"])
            .await;
    let path = format!("/v1/evaluations/{id}");
    let first = site.api.get(&path).await;
    let results = Vec::from_iter(
        first["checks"].as_array().unwrap().iter().map(|it| it["is_passed"].clone()),
    );
    assert_eq!(json!(results), json!([false, true, false, true, true, true, true, null]));
    assert_eq!(first["checks"][6]["evidence"], json!(["we send a new one"]));
    assert_eq!([&first["rule_score"], &first["evaluation"]["score"]], [50, 56]);

    let overruling = json!({ "kind": "forbidden", "is_passed": true, "reason": "A quotation" });
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    agent
        .send(&format!("POST {path}/overruling"), overruling.clone())
        .await
        .refused(403, "supervise");
    site.api.send(&format!("POST {path}/overruling"), overruling).await.ok();
    let overruled = site.api.get(&path).await;
    site.api.ask(&format!("POST {path}/scoring")).await.ok();
    let again = site.api.get(&path).await;
    assert_eq!(
        (&again["checks"], &again["rule_score"]),
        (&overruled["checks"], &first["rule_score"])
    );
    assert_eq!(site.api.items("/v1/quality-report?from=0").await[0]["score_sum"], 89);
    assert_eq!(
        site.api.items("/v1/evaluations?agent=anna&below=90").await[0]["failed"],
        "required"
    );
    assert!(site.api.items("/v1/evaluations?below=89").await.is_empty());

    assert!(!site.everything().await.contains("Zyxrouter"));
    site.api.with("idempotency-key", "1").ask(&format!("POST /v1/assist/{id}/summary")).await.ok();
    assert!(site.rows("idempotency").await.is_empty());
    let contact = site.search(PHONE).await[0]["id"].as_str().unwrap().to_owned();
    let export = site.api.ask(&format!("GET /v1/contacts/{contact}/export")).await;
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(export.bytes)).unwrap();
    let file = archive.by_name(&format!("transcripts/{id}.json")).unwrap();
    assert!(std::io::read_to_string(file).unwrap().contains("Zyxrouter"));
    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
    for table in ["transcript", "utterance", "evaluation"] {
        assert!(site.rows(table).await.is_empty(), "{table}");
    }
}

async fn a_market_pack_adds_its_notice_and_retention(site: Site) {
    let site = with_engines(&site).await;
    site.put("market/DE", preset("DE"), None).await.ok();
    let german = talk(&site, 1, PHONE, &["Hello"]).await;
    let other = talk(&site, 2, "+12025550123", &["Hello"]).await;
    let assist = site.api.get(&format!("/v1/assist/{german}")).await;
    assert_eq!(assist["required"][2]["name"], "recording_notice");
    assert!(site.api.get(&format!("/v1/assist/{other}")).await["required"][2].is_null());
    desk_operations::privacy::apply_retention(&site.desk, now() + 181 * DAY).await.unwrap();
    for table in ["transcript", "evaluation"] {
        assert_eq!(
            Vec::from_iter(site.rows(table).await.into_iter().map(|row| row["id"].clone())),
            [other.as_str()]
        );
    }
}

async fn written_secrets_and_forbidden_phrases_go_nowhere(site: Site) {
    let (url, sent) = mock(accept).await;
    site.channel("api", &url, "").await;
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let id = site.write("api", "Pay with 4556 7375 8689 9855 please").await;
    let path = format!("POST /v1/conversations/{id}/messages");
    agent.send(&path, json!({ "text": "Please CALM down!" })).await.refused(400, "calm down");
    agent
        .send(&path, json!({ "text": "Hello, is 4556737586899855 yours? And the password?" }))
        .await
        .ok();
    site.write("api", "hunter2").await;
    let texts = site.messages(&id, "inbound").await.into_iter().map(|it| it["text"].clone());
    assert_eq!(Vec::from_iter(texts), ["Pay with •••• please", "••••"]);
    let sent = sent.lock().unwrap().concat();
    assert!(sent.contains("is •••• yours") && !sent.contains("CALM"), "{sent}");

    agent.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
    site.run_jobs(now() + SECOND).await;
    let evaluation = &site.api.items("/v1/evaluations").await[0];
    assert_eq!([&evaluation["id"], &evaluation["failed"]], [&id, "required"]);
}

async fn every_pack_can_be_stored_and_a_wrong_one_names_its_key(site: Site) {
    let mut markets = 0;
    for it in
        site.desk.app.all::<Preset>().iter().filter(|it| {
            matches!(it.kind, desk_platform::packs::LOCALE | desk_platform::packs::MARKET)
        })
    {
        site.put(&format!("{}/{}", it.kind.0, it.name), it.text, None).await.ok();
        markets += usize::from(it.text.contains("needs_legal_review = true"));
    }
    assert_eq!(markets, 18);
    for (document, text, part) in [
        ("pack/English", "", "language tag"),
        ("pack/en", "triggers = ['?']", "triggers[0]"),
        ("pack/en", "trigger = []", "trigger"),
        ("pack/en", "required.greeting = []", "required.greeting"),
        ("market/de", "needs_legal_review = true", "country code"),
        ("market/DE", "", "needs_legal_review"),
    ] {
        site.put(document, text, None).await.refused(400, part);
    }
    let packs = Packs::current(&site.desk).await.unwrap();
    let greetings =
        ["formal", "informal"].map(|register| packs.locale("es-mx").greeting(register).unwrap());
    assert!(greetings[0].starts_with("Buen día") && greetings[1].starts_with("Hola, soy"));
    assert!(packs.locale("it").required().is_empty());
}

async fn new_vocabulary_reaches_another_instance_within_five_seconds(site: Site) {
    let other = site.sibling(&|text| text).await;
    let correct = async || {
        Packs::current(&other.desk).await.unwrap().locale("es-MX").correct("La fibra Más, box mesh")
    };
    assert_eq!(correct().await, "La fibra Más, Voxmesh");
    site.put("pack/es", "vocabulary = { 'Fibra+' = ['fibra mas'] }", None).await.ok();
    advance_clock(3 * SECOND);
    assert_eq!(correct().await, "La Fibra+, Voxmesh");
}

async fn a_stream_and_a_transcript_are_only_for_those_who_may_have_them(site: Site) {
    let site = with_engines(&site).await;
    let id = talk(&site, 1, PHONE, &["Hello"]).await;
    site.anybody.ask(&format!("GET /mesh/streams/{id}")).await.refused(401, "BAD_SIGNATURE");
    let (_, outsourced) =
        site.user("far", json!({ "roles": ["agent"], "is_outsourced": true })).await;
    for path in [format!("/v1/calls/{id}/transcript"), format!("/v1/assist/{id}")] {
        outsourced.ask(&format!("GET {path}")).await.refused(403, "not yours");
    }
    let (_, agent) = site.user("near", json!({ "roles": ["agent"] })).await;
    let put = format!("PUT /v1/calls/{id}/translation");
    agent.send(&put, json!({ "language": "es" })).await.refused(403, "another agent");
    site.api.send(&put, json!({ "language": "es" })).await.refused(409, "ENDED");
    let captions = json!({ "language": "es", "agent_language": "en", "mode": "captions" });
    site.api.send(&put, captions).await.refused(409, "engines.translation");
}

/// At this router `agent` is in call 1 and is offered call 2, and other agents have nothing.
pub(super) async fn mock_router(agent: String) -> MockRouter {
    let items = [(1, "active"), (2, "offered")].map(|(number, state)| {
        json!({
            "ticket": "t", "channel": "voice", "queue": "support", "kind": "outbound", "state": state,
            "since": 0, "entered_at": 0, "call": format!("CA{}", call_id(number)), "outbound": true,
            "data": null, "accepted": true, "recording_paused": false, "monitors": [],
        })
    });
    MockRouter::start(move |command| {
        let name = &command["agents"][0];
        let own = if *name == agent { &items[..] } else { &[] };
        let state = json!({ "agent": name, "status": "available", "since": 0, "idle_since": 0, "items": own });
        Vec::from_iter(name.is_string().then(|| json!({ "type": "agents", "now": 0, "agents": [state] })))
    })
    .await
}

async fn only_the_agent_in_a_call_begins_its_transcript(site: Site) {
    let (id, anna) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let (api, _) = mock(|_, _| {
        let call = json!({ "call_id": call_id(1), "app": "line", "direction": "outbound-api", "to": PHONE, "date_created": rfc3339(now()) });
        (200, call)
    }).await;
    let mesh =
        format!("api = ['{api}']\napi_token_file = 'app'\n[engines.transcription]\nurl = '{api}'");
    let site = mock_router(id).await.serve(&site, &mesh).await;
    let anna = site.anybody.with_headers_of(&anna);
    let (_, bert) = site.user("bert", json!({ "roles": ["agent"] })).await;
    let begin = |number| format!("POST /v1/calls/{}/transcript", call_id(number));
    bert.ask(&begin(1)).await.refused(403, "not in this call");
    anna.ask(&begin(2)).await.refused(403, "not in this call");
    assert!(site.rows("transcript").await.is_empty());
    anna.ask(&begin(1)).await.ok();
    assert_eq!(site.rows("transcript").await.len(), 1);
}
