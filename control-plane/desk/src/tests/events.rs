use desk_platform::{HOUR, MINUTE, SECOND, maintenance, now, rfc3339};
use desk_records::calls::reconcile;
use mesh_storage::http::signature::{NODE_HEADER, sign_as_node};
use serde_json::{Value, json};

use super::site::{MONDAY, OTHER_PHONE, PHONE, SECRET, Site, call, call_id, event};

on_both!(
    repeated_and_shuffled_events_give_the_same_call,
    two_instances_make_one_contact_of_a_new_caller,
    forged_old_and_foreign_events_store_nothing,
    a_ticket_whose_end_is_late_is_lost_until_it_comes,
    the_lookup_gives_priority_language_and_last_agent,
    the_survey_keeps_the_first_valid_key,
    reconcile_names_and_imports_what_is_missing,
);

async fn repeated_and_shuffled_events_give_the_same_call(site: Site) {
    let mut first = None;
    let mut seed = 1_usize;
    for number in 0..12 {
        let mut events = call(number, PHONE, MONDAY, &json!({}));
        if number > 0 {
            events.extend_from_within(..);
            events.sort_by_cached_key(|_| {
                seed = seed * 48_271 % 0x7fff_ffff;
                seed
            });
        }
        site.receive(&events).await;
        let stored = site.api.get(&format!("/v1/calls/{}", call_id(number))).await.to_string();
        let stored = stored.replace(&call_id(number), "ID");
        assert_eq!(first.get_or_insert(stored.clone()), &stored, "order {number}");
    }
    let call = &serde_json::from_str::<Value>(&first.unwrap()).unwrap()["call"];
    assert_eq!(call["ended_at"], json!(MONDAY + 72 * SECOND));
    let ticket = &call["tickets"][0];
    assert_eq!([&ticket["result"], &ticket["disposition"]], ["answered", "Sale"]);
    assert_eq!(site.rows("contact").await.len(), 1);
}

async fn two_instances_make_one_contact_of_a_new_caller(site: Site) {
    let second = site.sibling(&|text| text).await;
    let calls: Vec<_> = (0..6).map(|number| call(number, PHONE, MONDAY, &json!({}))).collect();
    let deliveries = calls.iter().flat_map(|events| [site.receive(events), second.receive(events)]);
    futures_util::future::join_all(deliveries).await;
    let contacts = site.api.items("/v1/contacts").await;
    assert_eq!(contacts.len(), 1);
    assert_eq!(site.timeline(contacts[0]["id"].as_str().unwrap()).await.len(), 6);
}

async fn forged_old_and_foreign_events_store_nothing(site: Site) {
    let mut events = call(1, PHONE, MONDAY, &json!({}));
    site.post_event(&events[0], "guess", now()).await.refused(401, "BAD_SIGNATURE");
    site.post_event(&events[0], "the-secret-of-the-app", now() - HOUR).await.refused(401, "old");
    site.anybody
        .send_bytes("POST /mesh/lookup", b"From=1".into())
        .await
        .refused(401, "BAD_SIGNATURE");
    events[0]["data"]["account_sid"] = "ACother".into();
    events[1]["data"]["tenant"] = "other".into();
    events[2]["data"]["entered_at"] = "yesterday".into();
    events[3]["data"]["parent_call_id"] = call_id(2).into();
    events[4] = event("future.event", "1", json!(7));
    site.receive(&events).await;
    assert_eq!((site.rows("call").await.len(), site.rows("contact").await.len()), (0, 0));
}

async fn a_ticket_whose_end_is_late_is_lost_until_it_comes(site: Site) {
    let mut events = call(1, PHONE, MONDAY, &json!({}));
    let ended = events.remove(2);
    let webhook = "url = 'http://127.0.0.1:9/'\nevents = ['ticket.ended']";
    site.put("webhook/crm", webhook, Some(super::jobs::SECRET)).await.ok();
    site.receive(&events).await;
    // The call has ended long ago, as after an outage of desk.
    for (minutes, result) in [(1, Value::Null), (3, json!("lost"))] {
        maintenance::run_once(&site.desk, now() + minutes * MINUTE).await.unwrap();
        assert_eq!(site.rows("ticket").await[0]["result"], result);
        let is_announced = site.rows("job").await.iter().any(|job| job["kind"] == "webhook");
        assert_eq!(is_announced, result == "lost");
    }
    site.receive(&[ended]).await;
    assert_eq!(site.rows("ticket").await[0]["result"], "answered");
}

async fn the_lookup_gives_priority_language_and_last_agent(site: Site) {
    let look_up = async |from| site.hook("/mesh/lookup", &[("From", from)]).await.ok();
    let id = site.contact(json!({ "phones": [PHONE], "language": "de-AT", "is_vip": true })).await;
    assert_eq!(look_up(OTHER_PHONE).await, json!({}));
    assert_eq!(look_up("anonymous").await, json!({}));
    // Nobody speaks German yet.
    assert_eq!(look_up(PHONE).await, json!({ "priority_s": 120, "data": { "contact": id } }));
    site.user("bert", json!({ "roles": ["agent"], "skills": { "lang.de": 1 } })).await;
    site.receive(&call(1, PHONE, now() - HOUR, &json!({}))).await;
    let known = look_up(PHONE).await;
    assert_eq!([&known["language"], &known["last_agent"]], ["de", "anna"]);
    site.put("settings/workspace", "last_agent_days = 0", None).await.ok();
    assert!(look_up(PHONE).await["last_agent"].is_null());
}

async fn the_survey_keeps_the_first_valid_key(site: Site) {
    let settings = "[survey.en]\nquestion = '<Hangup/> & how?'\nthanks = 'Bye'";
    site.put("settings/workspace", settings, None).await.ok();
    let sid = format!("CA{}", call_id(1));
    let press =
        async |key| site.hook("/mesh/survey", &[("CallSid", &sid), ("Digits", key)]).await.text();
    assert!(press("9").await.contains("&lt;Hangup/&gt; &amp; how?</Say></Gather>"));
    assert!(!press("4").await.contains("Gather"));
    press("1").await;
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    assert_eq!(site.api.get(&format!("/v1/calls/{}", call_id(1))).await["call"]["score"], 4);
}

async fn reconcile_names_and_imports_what_is_missing(site: Site) {
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    site.receive(&call(2, PHONE, MONDAY, &json!({}))[..1]).await;
    site.receive(&call(4, PHONE, MONDAY, &json!({}))).await;
    let cdr = |number, app| {
        let times = [0, 1, 72].map(|seconds| rfc3339(MONDAY + seconds * SECOND));
        let cdr = json!({
            "call_id": call_id(number), "app": app, "role": "ingress", "trunk_in": "carrier", "from": PHONE,
            "started": times[0], "answered": times[1], "ended": times[2],
        });
        format!("{cdr}\n")
    };
    let file = site.dir.path().join("cdr.jsonl");
    let lines = [cdr(1, "line"), cdr(2, "line"), cdr(3, "line"), cdr(5, "other"), "{\"cut".into()];
    std::fs::write(&file, lines.concat()).unwrap();
    let options = reconcile::Options { files: vec![file], app: Vec::new(), dry_run: false };
    let mut out = Vec::new();
    assert_eq!(reconcile::run(&site.desk, &options, &mut out).await.unwrap(), 3);
    let out = String::from_utf8(out).unwrap();
    for part in ["line 5: skipped", "2: desk has no end", "3: missing in desk", "4: desk has it"] {
        assert!(out.contains(part), "{out}");
    }
    assert_eq!(reconcile::run(&site.desk, &options, &mut Vec::new()).await.unwrap(), 1);
    assert_eq!(site.timeline(site.search(PHONE).await[0]["id"].as_str().unwrap()).await.len(), 4);
}

#[tokio::test]
async fn a_pop_cannot_speak_for_a_node_and_a_menu_request_cannot_be_replayed() {
    let require =
        |text: String| text.replace("[mesh]\n", "[mesh]\nrequire_node_signature = true\n");
    let mut site = Site::start(false).await.sibling(&require).await;
    let plain = site.anybody.clone();
    let signed = |secret: &str, age, text: &str| {
        let time = (now() - age).as_secs().unsigned_abs();
        plain.with(NODE_HEADER, &sign_as_node(&[secret.into()], time, text.as_bytes()))
    };
    let refused = |text: &str| {
        [
            plain.clone(),
            signed(SECRET, 6 * MINUTE, text),
            signed("guess", SECOND, text),
            signed(SECRET, SECOND, "other"),
        ]
    };
    for event in call(1, PHONE, MONDAY, &json!({})) {
        for client in refused(&event.to_string()) {
            site.anybody = client;
            let reply = site.post_event(&event, SECRET, now()).await;
            if event["type"] == "call.ended" {
                reply.ok();
            } else {
                reply.refused(401, "Voxmesh-Signature");
            }
        }
        site.anybody = signed(SECRET, SECOND, &event.to_string());
        site.receive(&[event]).await;
    }

    let text = format!("{}/mesh/lookupAccountSidACacmeFrom{PHONE}", plain.url);
    for client in refused(&text) {
        site.anybody = client;
        site.hook("/mesh/lookup", &[("From", PHONE)]).await.refused(401, "Voxmesh-Signature");
    }
    site.anybody = signed(SECRET, SECOND, &text);
    site.hook("/mesh/lookup", &[("From", PHONE)]).await.ok();
}
