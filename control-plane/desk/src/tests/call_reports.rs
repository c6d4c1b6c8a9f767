//! What became of each incoming call, warm transfers, and first-contact resolution.

use desk_platform::events::publish;
use desk_platform::maintenance::Tick;
use desk_platform::{DAY, HOUR, MINUTE, SECOND, Timestamp, maintenance, now, rfc3339};
use desk_records::calls::reconcile;
use serde_json::{Value, json};

use super::providers::{Text, accept, mock};
use super::reports::{first_hour, pick, totals};
use super::site::{MONDAY, OTHER_PHONE, PHONE, Site, call, call_id, event};

on_both!(
    every_incoming_call_is_in_one_row_and_in_its_list,
    an_outcome_that_is_reported_late_moves_its_call,
    a_call_that_stays_with_the_bot_has_its_own_row,
    reconciling_counts_a_rejected_stranger_once,
    a_warm_transfer_is_one_answered_call_and_no_wait,
    an_upgrade_keeps_the_repeated_calls_of_an_erased_caller,
    a_first_call_is_resolved_until_the_customer_comes_back,
    a_first_conversation_is_resolved_until_the_customer_comes_back,
);

fn phone(number: u32) -> String {
    format!("+4930231259{number:02}")
}

fn program_end(number: u32, outcome: Option<&str>) -> Value {
    let data = json!({
        "call_id": call_id(number), "app": "line", "from": phone(number), "direction": "inbound", "status": "completed",
        "date_created": rfc3339(MONDAY), "end_time": rfc3339(MONDAY + MINUTE), "outcome": outcome,
    });
    event("program.ended", &call_id(number), data)
}

fn cdr(number: u32, at: Timestamp, cause: &str) -> Value {
    let data = json!({
        "call_id": call_id(number), "app": "line", "from": phone(number), "trunk_in": "carrier",
        "started": rfc3339(at), "ended": rfc3339(at + MINUTE), "cause": cause,
    });
    event("call.ended", &call_id(number), data)
}

/// Returns the counts that are not 0.
fn occurring(calls: &Value) -> Value {
    calls.as_object().unwrap().clone().into_iter().filter(|(_, count)| *count != 0).collect()
}

async fn count_calls(site: &Site) -> Value {
    occurring(&totals(site, "calls").await[0])
}

/// The results of the tickets, the menu's outcome, the CDR's cause, and the row.
const CALLS: [(&str, Option<&str>, &str, &str); 22] = [
    ("", None, "screened", "screened"),
    ("", None, "screened", "screened"),
    ("", Some("screened"), "callee_hung_up", "screened"),
    ("", None, "caller_hung_up", "menu"),
    ("", None, "callee_hung_up", "menu"),
    ("", Some("closed"), "caller_hung_up", "closed"),
    ("", Some("voicemail"), "caller_hung_up", "voicemail"),
    ("", Some("forwarded"), "callee_hung_up", "forwarded"),
    ("", None, "no_app_node", "failed"),
    ("closed", Some("voicemail"), "caller_hung_up", "closed"),
    ("closed answered", None, "caller_hung_up", "answered"),
    ("answered abandoned", None, "caller_hung_up", "answered"),
    ("timeout answered answered", Some("closed"), "caller_hung_up", "answered"),
    ("timeout abandoned", None, "caller_hung_up", "abandoned"),
    ("timeout closed", None, "callee_hung_up", "timeout"),
    ("timeout", Some("voicemail"), "caller_hung_up", "voicemail"),
    ("full", Some("forwarded"), "caller_hung_up", "forwarded"),
    ("full", None, "callee_hung_up", "full"),
    ("callback", None, "callee_hung_up", "callback"),
    ("redirected", None, "caller_hung_up", "left"),
    ("error", None, "callee_hung_up", "failed"),
    ("unheard_of", None, "caller_hung_up", "lost"),
];

async fn every_incoming_call_is_in_one_row_and_in_its_list(site: Site) {
    site.contact(json!({ "phones": [phone(1)] })).await;
    let mut expected = json!({ "total": CALLS.len() });
    for (number, (tickets, outcome, cause, row)) in (1..).zip(CALLS) {
        site.receive(&[cdr(number, MONDAY, cause), cdr(number, MONDAY, cause)]).await;
        for (index, result) in (1..).zip(tickets.split_whitespace()) {
            let ticket =
                json!({ "ticket": format!("CA{}-{index}", call_id(number)), "result": result });
            site.receive(&call(number, &phone(number), MONDAY + index * MINUTE, &ticket)[2..3])
                .await;
        }
        if cause != "screened" {
            site.receive(&[program_end(number, outcome)]).await;
        }
        expected[row] = (expected[row].as_u64().unwrap_or(0) + 1).into();
    }
    let mut outbound = cdr(23, MONDAY, "caller_hung_up");
    outbound["data"]["direction"] = "outbound".into();
    site.receive(&[outbound]).await;

    let list = async |result: &str| {
        site.api.items(&format!("/v1/tickets?{}&call_result={result}", first_hour())).await
    };
    let uncached = list("all").await;
    assert_eq!(count_calls(&site).await, expected);
    assert_eq!(list("all").await, uncached);
    for (number, (.., row)) in (1..).zip(CALLS) {
        let own =
            uncached.iter().filter(|it| it["id"].as_str().unwrap().contains(&call_id(number)));
        assert_eq!(Vec::from_iter(own.map(|it| &it["call_result"])), [row], "{number}");
        assert_eq!(list(row).await.len(), expected[row], "{row}");
    }
    for group in ["quarter", "day", "queue", "agent", "disposition", "channel", "label"] {
        let report = site.api.get(&format!("/v1/report?{}&group={group}", first_hour())).await;
        let rows = report["rows"].as_array().unwrap().iter();
        let total: u64 = rows.map(|row| row["figures"]["calls"]["total"].as_u64().unwrap()).sum();
        assert_eq!(total, 22, "{group}");
    }
    assert!(uncached.iter().all(|it| it["customer"].is_null()));
    assert_eq!(list("abandoned&with_customers=true").await[0]["customer"], phone(14));
    for (result, count) in [("menu", 2), ("voicemail", 3), ("closed", 4)] {
        let found = site.api.send("POST /v1/call-searches", json!({ "result": result })).await.ok();
        let calls = found["items"].as_array().unwrap();
        assert_eq!(calls.len(), count, "{result}");
        assert!(result == "closed" || calls.iter().all(|it| it["call_result"] == result));
    }
    let of_queue = site.api.get(&format!("/v1/report?{}&queue=support", first_hour())).await;
    assert_eq!(of_queue["total"]["calls"]["total"], 13);
    let export = format!("GET /v1/tickets.csv?{}&call_result=", first_hour());
    assert_eq!(site.api.ask(&format!("{export}all")).await.text().lines().count(), 1 + 22);
    site.api.ask(&format!("{export}'")).await.refused(400, "call_result must be all");
    assert_eq!(site.rows("contact").await.len(), 22, "a rejected stranger became a contact");
}

async fn an_outcome_that_is_reported_late_moves_its_call(site: Site) {
    site.receive(&call(1, PHONE, MONDAY, &json!({ "result": "timeout" }))).await;
    assert_eq!(count_calls(&site).await, json!({ "total": 1, "timeout": 1 }));
    site.receive(&[program_end(1, Some("voicemail"))]).await;
    assert_eq!(count_calls(&site).await, json!({ "total": 1, "voicemail": 1 }));
}

async fn a_call_that_stays_with_the_bot_has_its_own_row(site: Site) {
    let start = now();
    for (number, words) in [(1, "When do you open?"), (2, "I want to talk to an agent")] {
        let (sid, from) = (format!("CA{}", call_id(number)), phone(number));
        let form = [("CallSid", &*sid), ("From", &from), ("Direction", "inbound")];
        site.hook("/mesh/bot", &form).await.ok();
        let turn = format!("/mesh/bot?session={start}&turn=1");
        site.hook(&turn, &[&form[..], &[("SpeechResult", words)]].concat()).await.ok();
        site.receive(&[cdr(number, start, "caller_hung_up")]).await;
    }
    let report = site.api.get(&format!("/v1/report?from={start}&to={}", start + HOUR)).await;
    assert_eq!(occurring(&report["total"]["calls"]), json!({ "total": 2, "bot": 1, "menu": 1 }));
}

async fn reconciling_counts_a_rejected_stranger_once(site: Site) {
    let file = site.dir.path().join("cdr.jsonl");
    std::fs::write(&file, cdr(1, MONDAY, "screened")["data"].to_string()).unwrap();
    let options =
        reconcile::Options { files: vec![file], app: vec!["line".into()], dry_run: false };
    for differences in [1, 0] {
        assert_eq!(
            reconcile::run(&site.desk, &options, &mut Vec::new()).await.unwrap(),
            differences
        );
    }
    site.contact(json!({ "phones": [phone(1)] })).await;
    site.receive(&[cdr(1, MONDAY, "screened")]).await;
    assert_eq!(count_calls(&site).await, json!({ "total": 1, "screened": 1 }));
}

async fn a_warm_transfer_is_one_answered_call_and_no_wait(site: Site) {
    let time = |seconds: u32| rfc3339(MONDAY + seconds * SECOND);
    // Anna answers after 12 s, and leaves after 72 s. Bert is consulted, takes over, or answers a blind transfer.
    for (number, queued, answered) in [(1, 30, 60), (2, 72, 72), (3, 72, 73)] {
        let second = json!({
            "ticket": format!("CA{}-2", call_id(number)), "agent": "bert", "entered_at": time(queued),
            "answered_at": time(answered), "wait_ms": (answered - queued) * 1_000,
        });
        let first = json!({ "answered_at": time(12), "ended_by": "transfer" });
        for ticket in [second, first] {
            site.receive(&call(number, &phone(number), MONDAY, &ticket)[2..4]).await;
        }
    }
    assert_eq!(count_calls(&site).await, json!({ "total": 3, "answered": 3 }));
    let names = "offered answered warm_transfers transfers counted service_level handle_time_s first_contacts";
    assert_eq!(totals(&site, names).await, json!([4, 4, 2, 3, 4, 1.0, 60.0, 3]));
    let bert = site.api.get(&format!("/v1/report?{}&agent=bert", first_hour())).await;
    assert_eq!(pick(&bert["total"], "answered warm_transfers handle_time_s"), json!([1, 2, 60.0]));
    for (result, count) in [("answered", 4), ("warm_transfer", 2), ("after_transfer", 3)] {
        let listed = site.api.items(&format!("/v1/tickets?{}&result={result}", first_hour())).await;
        assert_eq!(listed.len(), count);
    }
    let calls = site.api.send("POST /v1/call-searches", json!({})).await.ok();
    let agents = calls["items"].as_array().unwrap().iter().map(|it| it["agents"].clone());
    assert_eq!(Vec::from_iter(agents), vec![json!(["anna", "bert"]); 3]);
    for (number, is_warm) in [(1, true), (2, true), (3, false)] {
        let tickets =
            site.api.get(&format!("/v1/calls/{}", call_id(number))).await["call"]["tickets"].take();
        assert_eq!(
            [&tickets[0]["is_warm_transfer"], &tickets[1]["is_warm_transfer"]],
            [false, is_warm]
        );
    }

    let today = now() - HOUR;
    let taken_at = rfc3339(today + 72 * SECOND);
    let first = json!({ "answered_at": rfc3339(today + 12 * SECOND), "ended_by": "transfer" });
    let second = json!({
        "ticket": format!("CA{}-2", call_id(4)), "agent": "bert", "entered_at": taken_at,
        "answered_at": taken_at, "wait_ms": 0,
    });
    for ticket in [first, second] {
        site.receive(&call(4, &phone(4), today, &ticket)[2..4]).await;
    }
    let live = site.api.get("/v1/live/today").await;
    assert_eq!([&live["hours"][0]["done"], &live["done"]["bert"]], [1, 1]);
}

async fn an_upgrade_keeps_the_repeated_calls_of_an_erased_caller(site: Site) {
    for number in 1..=2 {
        site.receive(&call(number, PHONE, MONDAY + number * 5 * MINUTE, &json!({}))).await;
    }
    assert_eq!(totals(&site, "repeat_contacts").await, json!([1]));
    site.sql("UPDATE call SET contact_id = NULL").await;
    // 0.4.0 has not filled these.
    site.sql("UPDATE ticket SET cached_is_warm_transfer = NULL, cached_call_result = NULL, cached_first_contact = NULL").await;
    assert_eq!(totals(&site, "repeat_contacts").await, json!([1]));
}

const FIRST_CONTACTS: &str = "first_contacts first_contacts_resolved first_contact_resolution";

/// Returns the conversation of the customer with [`phone`] of this number.
async fn write(site: &Site, sender: u64) -> String {
    site.deliver("whatsapp", &Text { sender, ..Text::new("Hello") }, false).await.ok();
    site.run_jobs(now() + SECOND).await;
    site.newest_conversation().await
}

async fn a_first_call_is_resolved_until_the_customer_comes_back(site: Site) {
    site.channel("whatsapp", &mock(accept).await.0, "").await;
    let start = now() - DAY;
    let figures = async || {
        maintenance::run_once(&site.desk, now()).await.unwrap();
        let report = site.api.get(&format!("/v1/report?from={start}&to={}", start + HOUR)).await;
        pick(&report["total"], FIRST_CONTACTS)
    };
    let abandoned = json!({ "result": "abandoned" });
    for (number, from, at, ticket) in [
        (1, &*phone(1), start, &json!({})),
        (2, &phone(2), start, &json!({})),
        (3, &phone(3), start, &json!({})),
        (4, &phone(3), start - HOUR, &abandoned),
        (5, &phone(3), start - 7 * DAY - HOUR, &json!({})),
        (6, OTHER_PHONE, start, &json!({})),
        (7, "anonymous", start, &json!({})),
    ] {
        site.receive(&call(number, from, at, ticket)).await;
    }
    assert_eq!(figures().await, json!([4, 4, 1.0]));
    site.receive(&call(8, OTHER_PHONE, start - DAY, &json!({}))).await;
    assert_eq!(figures().await, json!([3, 3, 1.0]));
    site.receive(&[cdr(9, now(), "caller_hung_up")]).await;
    site.receive(&call(10, &phone(1), now(), &abandoned)).await;
    assert_eq!(figures().await, json!([3, 2, 0.6667]));
    write(&site, 2).await;
    assert_eq!(figures().await, json!([3, 1, 0.3333]));
    site.receive(&call(11, &phone(3), start + 7 * DAY + HOUR, &json!({}))).await;
    assert_eq!(figures().await, json!([3, 1, 0.3333]));
}

async fn a_first_conversation_is_resolved_until_the_customer_comes_back(site: Site) {
    site.channel("whatsapp", &mock(accept).await.0, "").await;
    let (anna, page) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let patch = async |id: &str, change: Value| {
        page.send(&format!("PATCH /v1/conversations/{id}"), change).await.ok();
    };
    let period = format!("from={}&to={}&channel=text", now() - HOUR, now() + HOUR);
    let figures = async || {
        pick(&site.api.get(&format!("/v1/report?{period}")).await["total"], FIRST_CONTACTS)
    };
    site.receive(&call(4, &phone(4), now() - DAY, &json!({}))).await;
    let mut ids = Vec::new();
    for sender in 1..=5 {
        let id = write(&site, sender).await;
        patch(&id, json!({ "agent": anna })).await;
        if sender < 5 {
            let reply = json!({ "text": "Solved" });
            page.send(&format!("POST /v1/conversations/{id}/messages"), reply).await.ok();
        }
        patch(&id, json!({ "status": "resolved" })).await;
        ids.push(id);
    }
    assert_eq!(figures().await, json!([3, 3, 1.0]));
    patch(&ids[0], json!({ "status": "open" })).await;
    patch(&ids[0], json!({ "status": "resolved" })).await;
    site.receive(&call(2, &phone(2), now() + DAY, &json!({}))).await;
    assert_eq!(figures().await, json!([3, 1, 0.3333]));

    let mut db = site.desk.store.write().await.unwrap();
    publish(&site.desk, &mut db, Tick { now: now() + 8 * DAY }).await.unwrap();
    db.commit().await.unwrap();
    site.sql("UPDATE timing SET conversation_id = NULL").await;
    assert_eq!(figures().await, json!([3, 1, 0.3333]));
}
