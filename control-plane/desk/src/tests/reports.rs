use desk_platform::{
    DAY, HOUR, MINUTE, SECOND, Timestamp, advance_clock, maintenance, now, rfc3339,
};
use serde_json::{Value, json};

use super::site::{MONDAY, OTHER_PHONE, PHONE, Site, call, call_id, event};

on_both!(
    the_figures_are_those_of_the_definitions,
    a_survey_counts_once_and_a_merged_caller_repeats,
    days_are_local,
    csv_has_no_formula_and_no_name,
    a_campaigns_calls_stay_out_of_the_inbound_figures,
    a_failed_transfer_is_one_caller_and_each_wait_counts_once,
    every_result_has_a_figure_and_after_hours_callers_are_listed,
    missed_and_declined_offers_count_for_their_agent,
    figures_follow_what_changes_after_they_were_cached,
    a_late_survey_answer_counts,
    a_ticket_that_is_lost_late_does_not_count_its_caller_twice,
    only_call_backs_that_were_dialled_are_unanswered,
    agents_share_one_computation_of_the_day,
    the_shared_list_of_colleagues_follows_each_change,
    a_long_period_has_each_ticket_and_minute_once,
);

pub(super) fn first_hour() -> String {
    format!("from={MONDAY}&to={}", MONDAY + HOUR)
}

/// Returns some of the first hour's figures, which must be the same before and after they are cached.
pub(super) async fn totals(site: &Site, names: &str) -> Value {
    let path = format!("/v1/report?{}", first_hour());
    let report = site.api.get(&path).await;
    maintenance::run_once(&site.desk, now()).await.unwrap();
    assert!(site.rows("ticket").await.iter().all(|row| row["cached_wrap_ms"].is_i64()));
    assert_eq!(site.api.get(&path).await, report);
    pick(&report["total"], names)
}

pub(super) fn pick(figures: &Value, names: &str) -> Value {
    names.split(' ').map(|name| figures[name].clone()).collect()
}

async fn receive_interval(site: &Site, from: Timestamp, to: Timestamp, status: &str, busy: bool) {
    let data = json!({ "agent": "anna", "status": status, "busy": busy, "started_at": rfc3339(from), "ended_at": rfc3339(to) });
    site.receive(&[event("agent.interval", &from.to_string(), data)]).await;
}

async fn the_figures_are_those_of_the_definitions(site: Site) {
    let abandoned =
        |wait_ms| json!({ "result": "abandoned", "agent": null, "wait_ms": wait_ms, "talk_ms": 0 });
    for (number, from, ticket) in [
        (1, PHONE, json!({ "wait_ms": 20_000 })),
        (2, PHONE, json!({ "wait_ms": 40_000, "hold_ms": 10_000, "agent": "bert" })),
        (3, OTHER_PHONE, abandoned(5_000)),
        (4, OTHER_PHONE, abandoned(5_001)),
        (5, OTHER_PHONE, json!({ "result": "timeout", "agent": null })),
        (6, OTHER_PHONE, json!({ "result": "closed", "agent": null })),
    ] {
        site.receive(&call(number, from, MONDAY + number * MINUTE, &ticket)).await;
    }
    for (number, key) in [(1, "5"), (2, "3")] {
        site.hook(
            "/mesh/survey",
            &[("CallSid", &format!("CA{}", call_id(number))), ("Digits", key)],
        )
        .await
        .ok();
    }
    // The first begins before the period.
    for (from, to, status, busy) in
        [(-5, 3, "available", true), (3, 12, "available", false), (12, 20, "away", false)]
    {
        let [from, to] =
            [from, to].map(|minutes| Timestamp::from_secs(MONDAY.as_secs() + minutes * 60));
        receive_interval(&site, from, to, status, busy).await;
    }
    let period = first_hour();
    let mut expected = json!({
        "offered": 5, "answered": 2, "abandoned": 2, "short_abandoned": 1, "service_level": 0.25,
        "abandon_rate": 0.25, "answer_time_s": 30.0, "handle_time_s": 85.0, "occupancy": 0.25,
        "surveys": 2, "csat": 0.5, "repeat_contacts": 1, "callbacks": 0, "outbound": 0,
        "callers": 5, "transfers": 0, "timed_out": 1, "full": 0, "left": 0, "redirected": 0, "errors": 0,
        "lost": 0, "closed": 1, "outbound_unanswered": 0, "missed_offers": 0, "declined_offers": 0,
        "in_time": 1, "counted": 4, "warm_transfers": 0,
        "first_contacts": 1, "first_contacts_resolved": 0, "first_contact_resolution": 0.0,
        "reconnected": 0,
    });
    expected["calls"] = json!({
        "total": 6, "answered": 2, "abandoned": 1, "short_abandoned": 1, "callback": 0, "timeout": 1, "full": 0, "left": 0,
        "voicemail": 0, "forwarded": 0, "closed": 1, "menu": 0, "bot": 0, "screened": 0, "failed": 0, "lost": 0,
    });
    for (group, rows) in
        [("quarter", 1), ("hour", 1), ("day", 1), ("queue", 1), ("agent", 3), ("disposition", 2)]
    {
        let report = site.api.get(&format!("/v1/report?{period}&group={group}")).await;
        assert_eq!(
            (&report["total"], report["rows"].as_array().unwrap().len()),
            (&expected, rows),
            "{group}"
        );
    }
    for (filter, count) in [
        ("", 5),
        ("result=abandoned", 2),
        ("result=short_abandoned", 1),
        ("result=long_abandoned", 1),
        ("agent=bert", 1),
        ("disposition=Sale", 2),
        ("queue='", 0),
    ] {
        assert_eq!(
            site.api.items(&format!("/v1/tickets?{period}&{filter}")).await.len(),
            count,
            "{filter}"
        );
    }
    site.api.ask("GET /v1/report?from=5&to=1").await.refused(400, "to must be after");
}

async fn days_are_local(site: Site) {
    // Midnight in Kathmandu is at 18:15 UTC.
    let midnight = MONDAY + 9 * HOUR + 15 * MINUTE;
    site.receive(&call(1, PHONE, midnight - MINUTE, &json!({}))).await;
    site.receive(&call(2, PHONE, midnight, &json!({}))).await;
    let path =
        format!("/v1/report?from={MONDAY}&to={}&group=day&time_zone=Asia/Kathmandu", MONDAY + DAY);
    let rows = &site.api.get(&path).await["rows"];
    assert_eq!(json!([rows[0]["from"], rows[1]["from"]]), json!([midnight - DAY, midnight]));
}

async fn csv_has_no_formula_and_no_name(site: Site) {
    let mut events = call(1, PHONE, MONDAY, &json!({}));
    events[4]["data"]["code"] = "=SUM(1,\"2\")".into();
    site.receive(&events).await;
    let query = format!("from={MONDAY}&to={}&group=disposition", MONDAY + HOUR);
    for name in ["report", "tickets"] {
        let text = site.api.ask(&format!("GET /v1/{name}.csv?{query}")).await.text();
        assert!(text.starts_with('\u{feff}') && !text.contains(&PHONE[1..]), "{text}");
        let rows: Vec<_> = csv::Reader::from_reader(text.as_bytes()).into_records().collect();
        let [Ok(row)] = rows.as_slice() else { panic!("{text}") };
        assert!(row.iter().any(|cell| cell == "'=SUM(1,\"2\")"), "{text}");
    }
}

async fn a_survey_counts_once_and_a_merged_caller_repeats(site: Site) {
    site.receive(&call(1, OTHER_PHONE, MONDAY - DAY, &json!({}))).await;
    site.receive(&call(2, PHONE, MONDAY, &json!({}))).await;
    let second = json!({ "ticket": format!("CA{}-2", call_id(2)), "ended_by": "transfer" });
    site.receive(&call(2, PHONE, MONDAY, &second)).await;
    site.hook("/mesh/survey", &[("CallSid", &format!("CA{}", call_id(2))), ("Digits", "5")])
        .await
        .ok();
    let contacts = site.api.items("/v1/contacts").await;
    let merge = format!("POST /v1/contacts/{}/merge", contacts[0]["id"].as_str().unwrap());
    site.api.send(&merge, json!({ "into": contacts[1]["id"] })).await.ok();
    assert_eq!(totals(&site, "answered surveys repeat_contacts").await, json!([2, 1, 1]));
}

async fn a_campaigns_calls_stay_out_of_the_inbound_figures(site: Site) {
    let transferred = json!({ "ticket": format!("CA{}-2", call_id(1)) });
    for (number, ticket) in [
        (1, json!({ "ended_by": "transfer" })),
        (1, transferred),
        (2, json!({ "result": "timeout", "agent": null })),
        (3, json!({ "kind": "outbound", "result": "busy" })),
    ] {
        let mut events = call(number, PHONE, MONDAY, &ticket);
        events.iter_mut().for_each(|event| event["data"]["direction"] = "outbound-api".into());
        site.receive(&events).await;
    }
    site.receive(&call(4, PHONE, MONDAY, &json!({ "wait_ms": 30_000 }))).await;
    let names = "offered answered timed_out transfers service_level outbound outbound_unanswered";
    assert_eq!(totals(&site, names).await, json!([1, 1, 0, 0, 0.0, 2, 1]));
    for (direction, count) in [("inbound", 1), ("outbound", 4)] {
        let listed =
            site.api.items(&format!("/v1/tickets?{}&direction={direction}", first_hour())).await;
        assert_eq!(
            Vec::from_iter(listed.iter().map(|it| &it["direction"])),
            vec![direction; count]
        );
    }
}

async fn a_failed_transfer_is_one_caller_and_each_wait_counts_once(site: Site) {
    let ticket = |number: u8| format!("CA{}-{number}", call_id(1));
    let time = |seconds: u32| rfc3339(MONDAY + seconds * SECOND);
    let second = json!({
        "ticket": ticket(2), "previous_ticket": ticket(1), "queued_at": time(83), "answered_at": time(98), "wait_ms": 36_000,
    });
    site.receive(&call(1, PHONE, MONDAY, &second)).await;
    site.receive(&call(1, PHONE, MONDAY, &json!({ "wait_ms": 11_000, "ended_by": "transfer" })))
        .await;
    let names = "callers transfers offered answer_time_s service_level";
    assert_eq!(totals(&site, names).await, json!([1, 1, 2, 13.0, 1.0]));
}

async fn every_result_has_a_figure_and_after_hours_callers_are_listed(site: Site) {
    let results = "answered abandoned callback timeout timeout full left redirected error lost unheard_of closed";
    for (number, result) in (1..).zip(results.split(' ')) {
        site.receive(&call(number, PHONE, MONDAY, &json!({ "result": result }))).await;
    }
    let names =
        "offered answered abandoned callbacks timed_out full left redirected errors lost closed";
    assert_eq!(totals(&site, names).await, json!([11, 1, 1, 1, 2, 1, 1, 1, 1, 2, 1]));
    let closed = site.api.items(&format!("/v1/tickets?{}&result=closed", first_hour())).await;
    assert_eq!(Vec::from_iter(closed.iter().map(|it| &it["call_id"])), [&call_id(12)]);
    assert!(closed[0]["contact_id"].is_string());
    site.receive(&call(13, PHONE, MONDAY, &json!({ "kind": "outbound", "result": "busy" }))).await;
    let lost = site.api.items(&format!("/v1/tickets?{}&result=lost", first_hour())).await;
    assert_eq!(Vec::from_iter(lost.iter().map(|it| &it["result"])), ["unheard_of", "lost"]);

    let mut total = site.api.get(&format!("/v1/report?{}", first_hour())).await["total"].take();
    let Some(Value::Object(calls)) = total.as_object_mut().unwrap().remove("calls") else {
        panic!()
    };
    calls.into_iter().for_each(|(name, count)| total[format!("calls_{name}")] = count);
    let text = site.api.ask(&format!("GET /v1/report.csv?{}", first_hour())).await.text();
    let [head, row] = Vec::from_iter(text.lines())[..] else { panic!("{text}") };
    let cells = head.split(',').zip(row.split(',')).skip(1).filter(|it| it.0 != "queue_name");
    let exported =
        cells.map(|(name, cell)| (name, serde_json::from_str(cell).unwrap_or(Value::Null)));
    assert_eq!(Value::from_iter(exported), total);
}

async fn missed_and_declined_offers_count_for_their_agent(site: Site) {
    let offers = [
        ("bert", "declined"),
        ("bert", "void"),
        ("bert", "declined"),
        ("bert", "no_phone"),
        ("anna", "missed"),
        ("anna", "answered"),
    ]
    .map(|(agent, result)| json!({ "agent": agent, "at": rfc3339(MONDAY), "result": result }));
    for _ in 0..2 {
        site.receive(&call(1, PHONE, MONDAY, &json!({ "offers": offers }))).await;
    }
    let names = "answered missed_offers declined_offers";
    let path = format!("/v1/report?{}&group=agent", first_hour());
    let report = site.api.get(&path).await;
    let rows = report["rows"].as_array().unwrap().iter();
    let rows = rows.map(|row| json!([row["key"], pick(&row["figures"], names)]));
    assert_eq!(Value::from_iter(rows), json!([["anna", [1, 1, 0]], ["bert", [0, 0, 2]]]));
    assert_eq!(
        pick(&site.api.get(&format!("{path}&agent=bert")).await["total"], names),
        json!([0, 0, 2])
    );
}

async fn figures_follow_what_changes_after_they_were_cached(site: Site) {
    let names = "callers handle_time_s repeat_contacts";
    let second = json!({ "ticket": format!("CA{}-2", call_id(2)) });
    let mut events = call(2, PHONE, MONDAY, &second);
    events[1]["data"]["ticket"] = second["ticket"].clone();
    events[4]["data"]["ticket"] = second["ticket"].clone();
    site.receive(&events[..4]).await;
    assert_eq!(totals(&site, names).await, json!([1, 60.0, 0]));
    site.receive(&events[4..]).await;
    assert_eq!(totals(&site, names).await, json!([1, 80.0, 0]));
    site.receive(&call(2, PHONE, MONDAY, &json!({}))).await;
    site.receive(&call(1, OTHER_PHONE, MONDAY - DAY, &json!({}))).await;
    assert_eq!(totals(&site, names).await, json!([1, 80.0, 0]));

    let contacts = site.api.items("/v1/contacts").await;
    let merge = format!("/v1/contacts/{}/merge", contacts[0]["id"].as_str().unwrap());
    site.api.send(&format!("POST {merge}"), json!({ "into": contacts[1]["id"] })).await.ok();
    assert_eq!(totals(&site, names).await, json!([1, 80.0, 1]));
    site.api.ask(&format!("POST {}", merge.replace("/merge", "/unmerge"))).await.ok();
    assert_eq!(totals(&site, names).await, json!([1, 80.0, 0]));
    site.receive(&call(3, PHONE, MONDAY - DAY, &json!({}))).await;
    assert_eq!(totals(&site, names).await, json!([1, 80.0, 1]));
}

async fn a_late_survey_answer_counts(site: Site) {
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    assert_eq!(totals(&site, "surveys csat").await, json!([0, null]));
    let form = [("CallSid", &*format!("CA{}", call_id(1))), ("Digits", "4")];
    site.hook("/mesh/survey", &form).await.ok();
    assert_eq!(totals(&site, "surveys csat").await, json!([1, 1.0]));
}

async fn a_ticket_that_is_lost_late_does_not_count_its_caller_twice(site: Site) {
    let events = call(1, PHONE, MONDAY, &json!({ "ticket": format!("CA{}-2", call_id(1)) }));
    site.receive(&events[..3]).await;
    maintenance::run_once(&site.desk, now()).await.unwrap();
    site.receive(&events[3..4]).await;
    maintenance::run_once(&site.desk, now() + 3 * MINUTE).await.unwrap();
    assert_eq!(totals(&site, "offered lost callers").await, json!([2, 1, 1]));
}

/// Returns an event of a ticket that a service has submitted, which has no call.
fn service_event(kind: &str, ticket: &str, mut data: Value) -> Value {
    data["ticket"] = ticket.into();
    data["queue"] = "support".into();
    data["entered_at"] = rfc3339(MONDAY).into();
    event(kind, ticket, data)
}

async fn only_call_backs_that_were_dialled_are_unanswered(site: Site) {
    for (number, result, is_dialled) in
        [(1, "abandoned", false), (2, "closed", false), (3, "no_answer", true), (4, "error", true)]
    {
        let ticket = format!("callback.{number}");
        let mut data = json!({ "kind": "callback", "result": result });
        if is_dialled {
            data["call_id"] = call_id(number).into();
            data["app"] = "line".into();
            data["direction"] = "outbound-api".into();
        }
        let queued = service_event("ticket.queued", &ticket, json!({ "kind": "callback" }));
        site.receive(&[queued, service_event("ticket.ended", &ticket, data)]).await;
    }
    assert_eq!(totals(&site, "offered closed outbound_unanswered").await, json!([0, 0, 2]));
}

async fn agents_share_one_computation_of_the_day(site: Site) {
    let (anna, annas_page) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let (bert, berts_page) = site.user("bert", json!({ "roles": ["agent"] })).await;
    let site = site.sibling(&|text| text).await;
    let figures = async |page| {
        pick(
            &site.anybody.with_headers_of(page).get("/v1/me/figures").await,
            "answered service_level",
        )
    };
    site.receive(&call(1, PHONE, now(), &json!({ "agent": anna }))).await;
    assert_eq!(figures(&annas_page).await, json!([1, 1.0]));
    site.receive(&call(2, PHONE, now(), &json!({ "agent": bert, "wait_ms": 30_000 }))).await;
    assert_eq!(figures(&berts_page).await, json!([0, 1.0]));
    advance_clock(15 * SECOND);
    assert_eq!(figures(&berts_page).await, json!([1, 0.5]));
    site.receive(&call(3, PHONE, now(), &json!({ "agent": bert, "kind": "outbound" }))).await;
    advance_clock(15 * SECOND);
    let own = site.anybody.with_headers_of(&berts_page).get("/v1/me/figures").await;
    assert_eq!(pick(&own, "answered outbound"), json!([1, 1]));
}

async fn the_shared_list_of_colleagues_follows_each_change(site: Site) {
    let names = async || {
        Value::from_iter(site.api.items("/v1/colleagues").await.iter().map(|it| it["name"].clone()))
    };
    let (anna, _) = site.user("anna", json!({})).await;
    assert_eq!(names().await, json!(["anna"]));
    site.user("bert", json!({ "roles": ["administrator"] })).await;
    assert_eq!(names().await, json!(["anna", "bert"]));
    let renamed = json!({ "email": "anna@example.com", "name": "cleo", "rights": {} });
    site.api.send(&format!("PUT /v1/users/{anna}"), renamed).await.ok();
    assert_eq!(names().await, json!(["bert", "cleo"]));
}

async fn a_long_period_has_each_ticket_and_minute_once(site: Site) {
    for day in 0..10 {
        let start = MONDAY + day * DAY;
        receive_interval(&site, start - 2 * MINUTE, start + 3 * MINUTE, "available", day == 4)
            .await;
        // With the same times, a page of the list ends among them.
        for number in 0..6 {
            site.receive(&call(6 * day + number, PHONE, start - 2 * SECOND, &json!({}))[2..3])
                .await;
        }
    }
    let period = format!("from={}&to={}", MONDAY - 4 * DAY, MONDAY + 30 * DAY);
    for group in ["agent", "day"] {
        let report = site.api.get(&format!("/v1/report?{period}&group={group}")).await;
        assert_eq!(pick(&report["total"], "offered occupancy"), json!([60, 0.1]), "{group}");
    }
    let first = site.api.get(&format!("/v1/tickets?{period}")).await;
    let cursor = first["next"].as_str().unwrap();
    assert_eq!(site.api.items(&format!("/v1/tickets?{period}&cursor={cursor}")).await.len(), 10);
}
