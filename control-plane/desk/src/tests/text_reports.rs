//! The reports of conversations, and what Live reads from the database.

use desk_platform::store::{Cell, args};
use desk_platform::{DAY, HOUR, MINUTE, SECOND, Timestamp, new_id, now, rfc3339};
use serde_json::{Value, json};

use super::providers::{Text, accept, mock};
use super::reports::pick;
use super::site::{Client, MONDAY, PHONE, Site, call, event};

on_both!(
    conversations_that_are_taken_and_answered_are_not_abandoned,
    the_figures_are_those_of_the_definitions,
    lists_exports_and_demand_agree_with_the_report,
    live_counts_each_queue_and_lists_each_agents_conversations,
    live_says_until_when_a_rostered_agent_has_worked,
);

/// Returns the conversation of a new customer.
pub(super) async fn arrive(site: &Site, kind: &str, sender: u64) -> String {
    site.deliver(kind, &Text { sender, ..Text::new("Hello") }, false).await.ok();
    site.run_jobs(now() + SECOND).await;
    let sql = "SELECT id FROM conversation ORDER BY number DESC LIMIT 1";
    site.desk.store.one(sql, args![]).await.unwrap().unwrap()
}

pub(super) async fn change(client: &Client, id: &str, change: Value) {
    client.send(&format!("PATCH /v1/conversations/{id}"), change).await.ok();
}

async fn end_ticket(site: &Site, ticket: &str, result: &str, talk_ms: u32) {
    let data = json!({
        "ticket": ticket, "queue": "support", "channel": "chat", "entered_at": rfc3339(now()),
        "result": result, "talk_ms": talk_ms,
    });
    site.receive(&[event("ticket.ended", ticket, data)]).await;
}

async fn conversations_that_are_taken_and_answered_are_not_abandoned(site: Site) {
    site.channel("api", &mock(accept).await.0, "").await;
    let (anna, page) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let mut ids = Vec::new();
    for sender in 0..150 {
        let id = arrive(&site, "api", sender).await;
        change(&page, &id, json!({ "agent": anna, "expected_agent": "" })).await;
        let reply = json!({ "text": "Solved", "change": { "status": "resolved" } });
        page.send(&format!("POST /v1/conversations/{id}/messages"), reply).await.ok();
        ids.push(id);
    }
    // A conversation has a ticket each time it is open. Up to 0.3.0, taking it abandoned one.
    for (conversation, number, result, talk_ms) in [
        (0, 1, "abandoned", 0),
        (0, 2, "answered", 100_000),
        (0, 10, "answered", 50_000),
        (1, 1, "answered", 30_000),
    ] {
        end_ticket(&site, &format!("{}.{number}", ids[conversation]), result, talk_ms).await;
    }
    let query = format!("from={}&to={}&channel=chat", now() - HOUR, now() + HOUR);
    let total = site.api.get(&format!("/v1/report?{query}")).await["total"].take();
    let names = "offered answered abandoned service_level handle_time_s";
    assert_eq!(pick(&total, names), json!([150, 150, 0, 1.0, 90.0]));
    assert_eq!(total["text"]["resolved"], 150);

    assert_eq!(pick(&page.get("/v1/me/figures").await, "answered resolved"), json!([0, 150]));
    let today = site.api.get("/v1/live/today").await;
    assert_eq!(today["done"], json!({ &anna: 150 }));
    let hour = pick(&today["hours"][0], "queue channel channel_name in_time counted done");
    assert_eq!(hour, json!(["support", "chat", "api", 150, 150, 150]));
    let export = site.api.ask(&format!("GET /v1/tickets.csv?{query}")).await.text();
    assert_eq!(export.lines().count(), 151);
    let first =
        export.lines().find(|line| line.ends_with(&format!("{},,0,support", ids[0]))).unwrap();
    assert!(first.contains(",answered,,anna,") && first.contains(",150000,0,0,"), "{first}");
}

/// Stores the times of erased conversations, all from `MONDAY` with a deadline of two minutes, and one call.
async fn seed(site: &Site) {
    let rows = [
        ("first", "web", Some("anna"), Some("answered"), 30),
        ("first", "web", Some("anna"), Some("answered"), 120),
        ("first", "whatsapp", Some("bert"), Some("answered"), 600),
        ("first", "web", None, Some("abandoned"), 100),
        ("first", "web", Some("anna"), Some("no_reply"), 10),
        ("first", "web", Some("anna"), Some("no_reply"), 200),
        ("first", "web", None, None, 0),
        ("next", "web", Some("bert"), Some("answered"), 40),
        ("next", "web", Some("bert"), Some("no_reply"), 900),
        ("resolution", "web", Some("bert"), Some("resolved"), 1_000),
        ("resolution", "web", Some("bert"), Some("resolved"), 2_000),
        ("resolution", "web", Some("bert"), Some("resolved"), 90_000),
        ("resolution", "web", Some("anna"), None, 0),
        ("first", "mail", Some("anna"), Some("answered"), 60),
    ];
    let row = |(kind, channel, agent, outcome, seconds): (
        &str,
        &str,
        Option<&str>,
        Option<&str>,
        u32,
    )| {
        let medium = if channel == "mail" { "email" } else { "chat" };
        let ended_at = outcome.map(|_| MONDAY + seconds * SECOND);
        let ms = outcome.map(|_| i64::from(seconds) * 1_000);
        let mut cells = args![new_id(), kind, channel, medium, "support", agent, MONDAY];
        cells.extend(args![MONDAY + 2 * MINUTE, ended_at, outcome, ms, ms.map(|ms| ms / 10)]);
        cells.push(Cell::from(seconds == 2_000));
        cells
    };
    let mut db = site.desk.store.write().await.unwrap();
    let target = "timing (id, kind, channel, medium, queue, agent, started_at, due_at, ended_at, outcome, duration_ms, business_ms, reopenings)";
    db.insert(target, rows.map(row).into()).await.unwrap();
    db.commit().await.unwrap();
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
}

fn hour_from(start: Timestamp) -> String {
    format!("from={start}&to={}", start + HOUR)
}

async fn the_figures_are_those_of_the_definitions(site: Site) {
    seed(&site).await;
    let report = async |query: &str| {
        site.api.get(&format!("/v1/report?{}&{query}", hour_from(MONDAY))).await
    };
    let names = "offered answered abandoned service_level abandon_rate answer_time_s";
    let expected = json!({
        "waiting": 1, "no_reply": 2, "overdue": 3, "first_response_median_s": 120, "first_response_p90_s": 600,
        "next_responses": 1, "next_response_median_s": 40, "next_response_p90_s": 40,
        "resolved": 2, "resolution_median_s": 1_000, "resolution_p90_s": 2_000, "reopen_rate": 0.5,
    });
    for group in ["quarter", "day", "queue", "agent", "disposition", "channel"] {
        let total = report(&format!("channel=chat&group={group}")).await["total"].take();
        assert_eq!(pick(&total, names), json!([7, 3, 1, 0.3333, 0.1667, 250.0]), "{group}");
        assert_eq!(total["text"], expected, "{group}");
    }
    for (group, expected) in [
        ("channel", json!([["mail", 1, 1.0, 0], ["web", 2, 0.4, 2], ["whatsapp", 1, 0.0, 0]])),
        ("agent", json!([["", 0, 0.0, 0], ["anna", 3, 0.75, 0], ["bert", 1, 0.0, 2]])),
    ] {
        let rows = report(&format!("channel=text&group={group}")).await["rows"].take();
        let rows = rows.as_array().unwrap().iter().map(|row| {
            let it = &row["figures"];
            json!([row["key"], it["answered"], it["service_level"], it["text"]["resolved"]])
        });
        assert_eq!(Value::from_iter(rows), expected);
    }
    let business = report("channel=text&channel_name=whatsapp&hours=business").await;
    assert_eq!(business["total"]["text"]["first_response_median_s"], 60);
    assert_eq!(pick(&report("").await["total"], "offered text"), json!([1, null]));
    let tuesday = format!("/v1/report?{}&channel=chat", hour_from(MONDAY + DAY + HOUR));
    assert_eq!(site.api.get(&tuesday).await["total"]["text"]["resolution_median_s"], 90_000);

    let waiting = format!("UPDATE timing SET due_at = {} WHERE outcome IS NULL", now() + HOUR);
    site.sql(&waiting).await;
    assert_eq!(report("channel=chat").await["total"]["service_level"], 0.4);
}

async fn lists_exports_and_demand_agree_with_the_report(site: Site) {
    seed(&site).await;
    let data = json!({
        "ticket": "order.1", "queue": "support", "channel": "chat", "entered_at": rfc3339(MONDAY), "result": "answered",
    });
    site.receive(&[event("ticket.ended", "of-another-service", data)]).await;
    let query = format!("{}&channel=chat", hour_from(MONDAY));
    let mut total = site.api.get(&format!("/v1/report?{query}")).await["total"].take();
    let Some(Value::Object(text)) = total.as_object_mut().unwrap().remove("text") else { panic!() };
    total.as_object_mut().unwrap().extend(text);
    assert_eq!(total["offered"], 8);
    for result in ["answered", "abandoned", "waiting", "no_reply", "resolved", "lost", "offered"] {
        let filter = if result == "offered" { String::new() } else { format!("&result={result}") };
        let listed =
            site.api.items(&format!("/v1/tickets?{query}&direction=inbound{filter}")).await;
        assert_eq!(listed.len(), total[result], "{result}");
    }
    let export = site.api.ask(&format!("GET /v1/report.csv?{query}")).await.text();
    let [head, row] = Vec::from_iter(export.lines())[..] else { panic!("{export}") };
    let cells = head.split(',').zip(row.split(',')).skip(1).filter(|it| it.0 != "queue_name");
    let exported =
        cells.map(|(name, cell)| (name, serde_json::from_str(cell).unwrap_or(Value::Null)));
    assert_eq!(Value::from_iter(exported), total);

    let settings = json!({ "text": "queues.support.channel = 'chat'" });
    site.api.send("PUT /v1/workforce", settings).await.ok();
    let forecast = site.api.get("/v1/forecasts/support?week=2026-03-02").await;
    let actual =
        forecast["intervals"].as_array().unwrap().iter().filter_map(|it| it["actual"].as_i64());
    assert_eq!(actual.sum::<i64>(), 8);
}

async fn live_counts_each_queue_and_lists_each_agents_conversations(site: Site) {
    site.channel("api", &mock(accept).await.0, "").await;
    site.channel("telegram", &mock(accept).await.0, "queue = 'sales'").await;
    let (anna, _) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let mut ids = Vec::new();
    for sender in 0..11 {
        ids.push(arrive(&site, "api", sender).await);
    }
    for id in &ids[..10] {
        change(&site.api, id, json!({ "agent": anna })).await;
    }
    change(&site.api, &ids[0], json!({ "status": "pending" })).await;
    change(&site.api, &ids[9], json!({ "priority": "urgent" })).await;
    arrive(&site, "telegram", 20).await;
    site.sql(&format!("UPDATE conversation SET is_overdue = 1 WHERE id = '{}'", ids[10])).await;

    let live = site.api.get("/v1/live").await;
    let lines = live["lines"].as_array().unwrap().iter();
    let lines = lines.map(|line| pick(line, "queue medium waiting overdue in_progress"));
    let expected = json!([["sales", "telegram", 1, 0, 0], ["support", "api", 1, 1, 9]]);
    assert_eq!(Value::from_iter(lines), expected);
    let listed = live["conversations"].as_array().unwrap();
    assert_eq!(listed.len(), 8);
    assert_eq!(pick(&listed[0], "id agent agent_total"), json!([ids[9], anna, 9]));

    let contact = listed[0]["contact_id"].as_str().unwrap();
    site.sql(&format!("UPDATE contact SET is_minor = 1 WHERE id = '{contact}'")).await;
    let wallboard = site.program("wallboard", json!(["supervise"])).await;
    assert!(!wallboard.get("/v1/live").await.to_string().contains(contact));
}

async fn live_says_until_when_a_rostered_agent_has_worked(site: Site) {
    let start = now() - HOUR;
    let shift = |agent: &str, from: Timestamp| {
        args![new_id(), "week", "day", agent, "support", from, from + 2 * HOUR]
    };
    let shifts = vec![shift("anna", start), shift("bert", start), shift("cleo", start + 2 * HOUR)];
    let mut db = site.desk.store.write().await.unwrap();
    db.insert("shift (id, week, day, agent, queue, started_at, ended_at)", shifts).await.unwrap();
    db.commit().await.unwrap();
    for (agent, status, from) in [
        ("anna", "available", start - MINUTE),
        ("anna", "away", start + 4 * MINUTE),
        ("bert", "available", start - 6 * MINUTE),
    ] {
        let data = json!({
            "agent": agent, "status": status, "busy": status == "away", "started_at": rfc3339(from), "ended_at": rfc3339(from + 5 * MINUTE),
        });
        site.receive(&[event("agent.interval", &from.to_string(), data)]).await;
    }
    let shifts = site.api.get("/v1/live").await["shifts"].take();
    let shifts = shifts.as_array().unwrap().iter().map(|it| pick(it, "agent worked_until"));
    assert_eq!(Value::from_iter(shifts), json!([["anna", start + 4 * MINUTE], ["bert", null]]));
}
