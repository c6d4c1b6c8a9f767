//! Stored call-backs, and what supervisors do in calls.

use desk_platform::mesh::submission::{self, Tickets as _};
use desk_platform::{DAY, HOUR, MINUTE, now, rfc3339};
use desk_voice::callbacks::schedule::review;
use desk_voice::callbacks::submission::Callbacks;
use desk_voice::callbacks::{check, finish};
use serde_json::json;

use super::router::MockRouter;
use super::site::{MONDAY, OTHER_PHONE, PHONE, Reply, Site, call, call_id, event, wait_until};

on_both!(
    a_second_request_keeps_the_place_and_three_misses_end_it,
    congestion_costs_no_attempt_until_the_carrier_has_refused_five_times,
    a_bad_request_stores_nothing_and_erasure_removes_a_good_one,
    a_call_back_keeps_to_the_customers_hours_and_expires,
    closing_time_takes_waiting_call_backs_from_the_router,
    a_repeated_event_of_a_supervisor_makes_one_audit_row,
    a_call_lists_who_has_spoken_in_it_and_names_the_user_who_took_it_over,
    only_inbound_tickets_count_for_the_service_level,
);

async fn request(site: &Site, ticket: &str, from: &str, task: &str) -> Reply {
    let fields = [("Ticket", ticket), ("QueueName", "support"), ("From", from), ("Task", task)];
    site.hook("/mesh/callback", &[&fields[..], &[("To", "+493023125098")]].concat()).await
}

async fn a_second_request_keeps_the_place_and_three_misses_end_it(site: Site) {
    request(&site, "first", PHONE, r#"{"entered_at":1000}"#).await.ok();
    finish(&site.desk, "first", 1, "busy").await.unwrap();
    for _retry in 0..2 {
        request(&site, "second", PHONE, r#"{"entered_at":9000}"#).await.ok();
    }
    let rows = site.rows("callback").await;
    assert_eq!((rows.len(), &rows[0]["entered_at"]), (1, &json!(1_000)));
    assert!(!site.everything().await.contains(&PHONE[1..]));
    for attempt in 1..=3 {
        assert_eq!(check(&site.desk).await.unwrap(), "1 waiting");
        finish(&site.desk, "second", attempt, "no_answer").await.unwrap();
    }
    assert_eq!(check(&site.desk).await.unwrap(), "0 waiting");
}

async fn congestion_costs_no_attempt_until_the_carrier_has_refused_five_times(site: Site) {
    request(&site, "t", PHONE, r#"{"entered_at":1000}"#).await.ok();
    for number in 1..=15 {
        assert!(Callbacks::is_open(&site.desk, &format!("t.{number}")).await.unwrap(), "{number}");
        let end = json!({ "ticket": format!("t.{number}"), "state": "ended", "result": "failed", "congestion": "carrier" });
        let end = serde_json::from_value(end).unwrap();
        for _delivery in 0..2 {
            Callbacks::handle_state(&site.desk, &end).await.unwrap();
        }
    }
    assert!(!Callbacks::is_open(&site.desk, "t.16").await.unwrap());
}

async fn a_bad_request_stores_nothing_and_erasure_removes_a_good_one(site: Site) {
    let task = r#"{"entered_at":1000}"#;
    request(&site, "t", "anonymous", task).await.refused(400, "From");
    request(&site, "t", PHONE, "[]").await.refused(400, "Task");
    request(&site, "t'; --", PHONE, task).await.refused(400, "Ticket");
    assert_eq!(site.rows("callback").await, []);
    request(&site, "t", PHONE, task).await.ok();
    let contact = site.rows("callback").await[0]["contact_id"].as_str().unwrap().to_owned();
    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
    site.run_jobs(now()).await;
    assert_eq!(site.rows("callback").await, []);
}

async fn a_call_back_keeps_to_the_customers_hours_and_expires(site: Site) {
    site.put("settings/workspace", "callback_needs_open_queue = false", None).await.ok();
    request(&site, "t", OTHER_PHONE, r#"{"entered_at":1000}"#).await.ok();
    // It is 04:00 in Washington.
    site.sql(&format!("UPDATE callback SET requested_at = {MONDAY}, due_at = 0, review_at = NULL"))
        .await;
    assert!(Callbacks::describe(&site.desk, "t.1").await.unwrap().is_none());
    for (minutes, tickets) in [
        (59, "t.1"),
        (60, ""),
        (239, ""),
        (240, "t.2"),
        (1_017, "t.2"),
        (1_018, ""),
        (1_680, "t.3"),
    ] {
        review(&site.desk, MONDAY + minutes * MINUTE).await.unwrap();
        assert_eq!(site.tickets::<Callbacks>().await.concat(), tickets, "{minutes}");
    }
    for attempt in 3..=4 {
        finish(&site.desk, "t", attempt, "busy").await.unwrap();
        assert_eq!(check(&site.desk).await.unwrap(), "1 waiting");
    }
    site.sql(&format!("UPDATE callback SET requested_at = {}", now() - 5 * DAY - MINUTE)).await;
    review(&site.desk, now()).await.unwrap();
    assert!(check(&site.desk).await.unwrap_err().to_string().contains("1 were dropped"));
    assert!(!Callbacks::is_open(&site.desk, "t.5").await.unwrap());
}

async fn closing_time_takes_waiting_call_backs_from_the_router(site: Site) {
    let start_router = |open: bool| {
        let centre = json!({ "type": "centre", "queues": [{ "name": "support", "open": open }] });
        MockRouter::start(move |command| match command["type"].as_str() {
            Some("describe") => vec![centre.clone()],
            Some("put") if command["ticket"] == "taken.1" => {
                vec![json!({ "type": "ticket", "ticket": "taken.1", "state": "active" })]
            }
            _ => Vec::new(),
        })
    };
    request(&site, "taken", PHONE, r#"{"entered_at":1000}"#).await.ok();
    request(&site, "waiting", OTHER_PHONE, r#"{"entered_at":2000}"#).await.ok();
    site.sql("UPDATE callback SET due_at = 0").await;
    let mut router = start_router(false).await;
    let closed = router.serve(&site, "").await.desk;
    tokio::spawn(submission::run::<Callbacks>(closed.clone()));
    assert_eq!(router.next("put").await["ticket"], "taken.1");
    wait_until(async || site.rows("callback").await[0]["is_taken"] != 0).await;
    review(&closed, now()).await.unwrap();
    assert_eq!(router.next("remove").await["ticket"], "waiting.1");
    assert_eq!(site.tickets::<Callbacks>().await, ["taken.1"]);

    site.sql("UPDATE callback SET review_at = 0 WHERE is_held = 1").await;
    review(&start_router(true).await.serve(&site, "").await.desk, now()).await.unwrap();
    let put = router.next("put").await;
    assert_eq!(json!([put["ticket"], put["entered_at"]]), json!(["waiting.2", 2_000]));
}

async fn a_repeated_event_of_a_supervisor_makes_one_audit_row(site: Site) {
    let data = json!({
        "tenant": "acme", "call_id": call_id(1), "supervisor": "u1.supervisor", "mode": "whisper",
        "at": rfc3339(MONDAY),
    });
    let monitored = event("ticket.monitored", "m-1", data);
    site.receive(&[monitored.clone(), monitored]).await;
    let mut rows = site.rows("audit").await;
    rows.retain(|row| row["action"] == "call.whisper");
    assert!(rows.len() == 1 && rows[0]["actor"] == "u1" && rows[0]["subject"] == call_id(1));
}

async fn a_call_lists_who_has_spoken_in_it_and_names_the_user_who_took_it_over(site: Site) {
    let mut events = call(1, PHONE, MONDAY, &json!({ "agent": "u1.supervisor" }));
    for (minutes, mode) in (1_u32..).zip(["listen", "whisper", "barge", "off", "take_over"]) {
        let data = json!({
            "tenant": "acme", "call_id": call_id(1), "supervisor": "u1.supervisor", "mode": mode,
            "at": rfc3339(MONDAY + minutes * MINUTE),
        });
        events.push(event("ticket.monitored", mode, data));
    }
    site.receive(&events).await;
    let read = site.api.get(&format!("/v1/calls/{}", call_id(1))).await;
    let listed = [(2_u32, "whisper"), (3, "barge"), (5, "take_over")].map(|(minutes, mode)| {
        json!({ "at": MONDAY + minutes * MINUTE, "supervisor": "u1", "mode": mode })
    });
    assert_eq!(read["interventions"], json!(listed));
    assert_eq!(read["call"]["tickets"][0]["agent"], "u1");
    assert_eq!(site.rows("wrap_up").await[0]["agent"], "u1");
}

async fn only_inbound_tickets_count_for_the_service_level(site: Site) {
    let tickets = [
        json!({ "target_s": 20 }),
        json!({ "result": "callback", "agent": null }),
        json!({ "kind": "callback" }),
        json!({ "kind": "callback", "result": "abandoned", "agent": null }),
        json!({ "kind": "consultation" }),
    ];
    for (number, ticket) in (1..).zip(&tickets) {
        site.receive(&call(number, PHONE, MONDAY, ticket)).await;
    }
    let report = site.api.get(&format!("/v1/report?from={MONDAY}&to={}", MONDAY + HOUR)).await;
    let names = ["offered", "answered", "abandoned", "callbacks", "outbound", "service_level"];
    assert_eq!(json!(names.map(|name| &report["total"][name])), json!([2, 1, 0, 1, 1, 1.0]));
}
