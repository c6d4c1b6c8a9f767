//! Voicemail in the inbox.

use desk_platform::keys::sha256_hex;
use desk_platform::mesh::submission::Tickets as _;
use desk_platform::{DAY, MINUTE, SECOND, advance_clock, now};
use desk_records::conversations::routing::Conversations;
use mesh_storage::http::multipart::with_wav;
use proto::centre::TEST_CALL_NUMBER;
use serde_json::{Value, json};

use super::inbox::Agent;
use super::router::MockRouter;
use super::site::{OTHER_PHONE, PHONE, Reply, Site, call, call_id};

on_both!(
    a_voicemail_is_queued_once_with_its_call_and_takes_no_reply,
    the_owners_call_back_is_the_reply_to_a_voicemail,
    a_voicemail_that_is_resolved_during_its_call_back_counts_as_answered,
    the_timeline_says_what_became_of_an_unanswered_call,
    assist_greets_a_voicemail_in_its_callers_language_or_else_the_agents,
    a_voicemail_is_exported_erased_and_expires,
    a_minors_voicemail_needs_the_right_and_the_key,
    a_voicemail_without_a_queue_or_a_number_arrives,
    a_forged_voicemail_and_that_of_a_test_call_store_nothing,
);

const PATH: &str = "/mesh/voicemail?queue=sales";
const SOUND: &[u8] = b"RIFF secret-voice\r\n--\r\n\r\n";

async fn post(site: &Site, path: &str, fields: &[(&str, &str)], sound: &[u8]) -> Reply {
    let hash = sha256_hex(SOUND);
    let (client, form) = site.sign(path, &[fields, &[("SoundSha256", &hash)]].concat());
    let (media_type, body) = with_wav(&Vec::from_iter(form), "Sound", sound);
    client.with("content-type", &media_type).send_bytes(&format!("POST {path}"), body).await
}

async fn leave(site: &Site, path: &str, number: u32, from: &str) -> Reply {
    let sid = format!("CA{}", call_id(number));
    post(site, path, &[("CallSid", &sid), ("From", from), ("RecordingDuration", "7")], SOUND).await
}

async fn open_ones(site: &Site) -> Vec<Value> {
    site.api.items("/v1/conversations").await
}

async fn a_voicemail_is_queued_once_with_its_call_and_takes_no_reply(site: Site) {
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))).await;
    let twice = tokio::join!(leave(&site, PATH, 1, PHONE), leave(&site, PATH, 1, PHONE));
    let thrice = [twice.0, twice.1, leave(&site, PATH, 1, PHONE).await];
    assert_eq!(thrice.map(|reply| reply.status), [204; 3]);
    let id = site.newest_conversation().await;
    let shown = site.conversation(&id).await;
    let contact = &site.rows("call").await[0]["contact_id"];
    assert_eq!(
        ["medium", "state", "queue", "address", "contact_id", "received"].map(|key| &shown[key]),
        [
            &json!("voicemail"),
            &json!("waiting"),
            &json!("sales"),
            &json!(PHONE),
            contact,
            &json!(1)
        ]
    );
    let [ticket] = &site.tickets::<Conversations>().await[..] else { panic!("not one ticket") };
    let put = Conversations::describe(&site.desk, ticket).await.unwrap().unwrap();
    assert!(put.non_blocking, "its owner's phone must ring");
    let message = site.messages(&id, "inbound").await.remove(0);
    assert_eq!(message["call_id"], call_id(1));
    assert_eq!([&shown["voicemail_s"], &message["attachments"][0]["duration_s"]], [7, 7]);
    let file = format!("GET /v1/messages/{}/attachments/0", message["id"].as_str().unwrap());
    assert_eq!(site.api.ask(&file).await.bytes, SOUND);

    site.reply(&id, json!({ "text": "Hello" })).await.refused(409, "call the customer back");
    site.reply(&id, json!({ "text": "Was busy", "is_note": true })).await.ok();
    leave(&site, PATH, 2, PHONE).await.ok();
    assert_eq!(site.messages(&id, "inbound").await[1]["call_id"], call_id(2));
    site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
    leave(&site, PATH, 2, PHONE).await.ok();
    assert!(open_ones(&site).await.is_empty());
    leave(&site, PATH, 3, PHONE).await.ok();
    assert_ne!(open_ones(&site).await[0]["id"], id);
}

/// Returns the events of an agent's call to `PHONE`, which has begun 70 s ago.
fn call_back(number: u32, agent: &str, result: &str) -> Vec<Value> {
    advance_clock(5 * MINUTE);
    let ticket = json!({ "kind": "outbound", "agent": agent, "result": result });
    let mut events = call(number, OTHER_PHONE, now() - 72 * SECOND, &ticket);
    for event in &mut events {
        event["data"]["direction"] = json!("outbound-api");
        event["data"]["to"] = json!(PHONE);
    }
    events
}

async fn assist_greets_a_voicemail_in_its_callers_language_or_else_the_agents(site: Site) {
    let (_, agent) = site.user("li", json!({ "roles": ["supervisor", "agent"] })).await;
    agent.send("PUT /v1/me/language", json!({ "language": "zh" })).await.ok();
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))).await;
    site.sql("UPDATE ticket SET language = 'es'").await;
    for (number, from, word) in [(1, PHONE, "ayudar"), (2, OTHER_PHONE, "您好")] {
        leave(&site, PATH, number, from).await;
        let assist = agent.get(&format!("/v1/assist/{}", site.newest_conversation().await)).await;
        assert!(assist["greeting"].as_str().unwrap().contains(word), "{assist}");
    }
}

async fn the_owners_call_back_is_the_reply_to_a_voicemail(site: Site) {
    let anna = Agent::with(&site, "anna", json!({})).await;
    let ben = Agent::with(&site, "ben", json!({})).await;
    leave(&site, PATH, 1, PHONE).await.ok();
    let id = site.newest_conversation().await;
    anna.take(&id).await;
    site.receive(&call_back(2, &anna.id, "busy")).await;
    site.receive(&call_back(3, &ben.id, "answered")).await;
    let overtaken = call_back(4, &anna.id, "answered");
    leave(&site, PATH, 5, PHONE).await.ok();
    site.receive(&overtaken).await;
    let shown = site.conversation(&id).await;
    assert!(shown["due_at"].is_i64() && shown["ranked_since"] == shown["waiting_since"], "{shown}");

    let reply = call_back(6, &anna.id, "answered");
    for _ in 0..2 {
        site.receive(&reply).await;
    }
    let shown = site.conversation(&id).await;
    assert_eq!(
        json!([shown["status"], shown["is_unanswered"], shown["due_at"], shown["ranked_since"]]),
        json!(["open", false, null, null])
    );
    let events = site.messages(&id, "event").await;
    let calls = events.iter().filter(|event| event["call_result"].is_string());
    assert_eq!(
        Value::from_iter(calls.map(|it| json!([it["call_id"], it["author"], it["call_result"]]))),
        json!([
            [call_id(2), anna.id, "busy"],
            [call_id(3), ben.id, "answered"],
            [call_id(4), anna.id, "answered"],
            [call_id(6), anna.id, "answered"]
        ])
    );
    let timings = site.rows("timing").await;
    let response = timings.iter().find(|row| row["kind"] == "first").unwrap();
    assert_eq!([&response["outcome"], &response["agent"]], ["answered", &anna.id]);

    site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
    site.run_jobs(now() + SECOND).await;
    let path = format!("/v1/report?from={}&to={}&channel=chat", now() - DAY, now() + MINUTE);
    let total = site.api.get(&path).await["total"].take();
    assert_eq!(
        json!([total["answered"], total["text"]["no_reply"], total["service_level"]]),
        json!([1, 0, 1.0])
    );
    let tiles = site.api.get("/v1/live/summary").await["channels"].take();
    assert!(tiles.as_array().unwrap().iter().any(|tile| tile["service_level"] == 1.0), "{tiles}");
    assert!(site.rows("evaluation").await.is_empty(), "a voicemail was scored");
}

async fn a_voicemail_that_is_resolved_during_its_call_back_counts_as_answered(site: Site) {
    let anna = Agent::with(&site, "anna", json!({})).await;
    let mut outcomes = Vec::new();
    for (number, is_during_call) in [(1, true), (3, false)] {
        leave(&site, PATH, number, PHONE).await.ok();
        let id = site.newest_conversation().await;
        anna.take(&id).await;
        let in_progress = is_during_call.then(|| call_back(number + 1, &anna.id, "answered"));
        site.api.send(&format!("POST /v1/conversations/{id}/closure"), json!({})).await.ok();
        site.receive(&in_progress.unwrap_or_else(|| call_back(number + 1, &anna.id, "answered")))
            .await;

        assert_eq!(site.conversation(&id).await["state"], "closed");
        let timings = site.rows("timing").await;
        let first =
            timings.iter().find(|row| row["kind"] == "first" && row["conversation_id"] == *id);
        outcomes.push(first.unwrap()["outcome"].clone());
    }
    assert_eq!(outcomes, ["answered", "no_reply"]);
}

async fn the_timeline_says_what_became_of_an_unanswered_call(site: Site) {
    let cases = [
        (None, None, json!("menu")),
        (None, Some("voicemail"), json!("voicemail")),
        (None, Some("closed"), json!("closed")),
        (Some("timeout"), Some("voicemail"), json!("voicemail")),
        (Some("abandoned"), None, Value::Null),
    ];
    for (number, (wait, outcome, result)) in (1..).zip(cases) {
        advance_clock(5 * MINUTE);
        let mut events = call(number, PHONE, now() - 2 * MINUTE, &json!({ "result": wait }));
        events[3]["data"]["cause"] = json!("caller_hung_up");
        events[3]["data"]["outcome"] = json!(outcome);
        if wait.is_none() {
            events.drain(1..3);
        }
        site.receive(&events).await;
        let contact = site.rows("call").await[0]["contact_id"].clone();
        assert_eq!(site.timeline(contact.as_str().unwrap()).await[0]["result"], result, "{number}");
    }
}

async fn a_voicemail_is_exported_erased_and_expires(site: Site) {
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))).await;
    leave(&site, PATH, 1, PHONE).await.ok();
    let stored = site.everything().await;
    assert!(!stored.contains("secret-voice") && !stored.contains(&PHONE[1..]));
    let contact = open_ones(&site).await[0]["contact_id"].as_str().unwrap().to_owned();
    let files = super::personal_data::export(&site, &contact).await;
    let exported = files.iter().find(|(name, _)| name.ends_with("voicemail.wav")).unwrap();
    assert_eq!(exported.1.as_bytes(), SOUND);

    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
    site.run_jobs(now()).await;
    assert_eq!(site.desk.files.paths("attachments").await.unwrap(), [""; 0]);
    leave(&site, PATH, 1, PHONE).await.ok();
    for table in ["contact", "conversation", "message"] {
        assert_eq!(site.rows(table).await, [], "{table}");
    }

    site.put("settings/workspace", "[retention.adult]\nconversations_days = 30", None).await.ok();
    leave(&site, PATH, 2, OTHER_PHONE).await.ok();
    let closure = format!("POST /v1/conversations/{}/closure", site.newest_conversation().await);
    site.api.send(&closure, json!({})).await.ok();
    desk_operations::privacy::apply_retention(&site.desk, now() + 31 * DAY).await.unwrap();
    assert_eq!(site.rows("message").await, []);
}

async fn a_minors_voicemail_needs_the_right_and_the_key(site: Site) {
    let minor = json!({ "profile": { "phones": [PHONE] }, "is_minor": true });
    site.api.send("POST /v1/contacts", minor).await.ok();
    let keyless = site.sibling(&|text| text.replace("minors_key = 'minors'", "")).await;
    leave(&keyless, PATH, 1, PHONE).await.refused(403, "NO_MINORS_KEY");
    leave(&site, PATH, 1, PHONE).await.ok();
    let ticket = site.tickets::<Conversations>().await.remove(0);
    let described = Conversations::describe(&site.desk, &ticket).await.unwrap().unwrap();
    assert_eq!(described.task.require, [desk_platform::mesh::tokens::MINORS_SKILL]);
    let message = site.rows("message").await[0]["id"].as_str().unwrap().to_owned();
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    agent.ask(&format!("GET /v1/messages/{message}/attachments/0")).await.refused(403, "not yours");
}

async fn a_voicemail_without_a_queue_or_a_number_arrives(site: Site) {
    site.receive(&call(1, "anonymous", now() - MINUTE, &json!({ "result": "timeout" }))).await;
    leave(&site, "/mesh/voicemail", 1, "anonymous").await.ok();
    let shown = open_ones(&site).await.remove(0);
    assert_eq!([&shown["queue"], &shown["address"]], [&json!("support"), &Value::Null]);
    assert_eq!(shown["contact_id"], site.rows("call").await[0]["contact_id"]);

    // The node delivers it again, when the router can name a queue.
    leave(&site, "/mesh/voicemail", 2, PHONE).await.refused(424, "?queue=NAME");
    let queue = |name| json!({ "name": name, "open": true, "target_s": 20, "wrap_s": 0 });
    let centre = json!({ "type": "centre", "tenant": "acme", "regions": [], "calendars": {}, "skills": [], "queues": [queue("help"), queue("billing")] });
    let router = MockRouter::start(move |_| vec![centre.clone()]).await;
    leave(&router.serve(&site, "").await, "/mesh/voicemail", 2, PHONE).await.ok();
    assert_eq!(open_ones(&site).await[0]["queue"], "billing");
}

async fn a_forged_voicemail_and_that_of_a_test_call_store_nothing(site: Site) {
    let fields = [("CallSid", "CA1"), ("From", PHONE)];
    post(&site, PATH, &fields, b"another sound").await.refused(400, "SoundSha256");
    post(&site, PATH, &[("From", PHONE)], SOUND).await.refused(400, "CallSid");
    post(&site, "/mesh/voicemail?queue=a%20b", &fields, SOUND).await.refused(400, "queue");
    post(&site, "/mesh/voicemail?qeue=a", &fields, SOUND).await.refused(400, "qeue");
    site.hook(PATH, &fields).await.refused(401, "BAD_SIGNATURE");
    post(&site, PATH, &[fields[0], ("To", TEST_CALL_NUMBER)], SOUND).await.ok();
    for table in ["attachment", "contact", "conversation"] {
        assert_eq!(site.rows(table).await, [], "{table}");
    }
}
