//! The names that people see in place of ids, and holidays with names.

use desk_platform::DAY;
use serde_json::{Value, json};

use super::identity::{add_mailbox, receive};
use super::reports::{first_hour, pick};
use super::site::{Client, MONDAY, PHONE, Reply, Site, call};

on_both!(
    a_name_in_any_script_is_changed_and_removed_by_those_who_may,
    exports_keep_the_id_and_add_the_name,
    rules_run_in_the_order_of_their_current_names,
    a_file_of_users_names_skills_as_people_do,
    a_file_with_skills_leaves_users_in_their_queues,
    a_case_has_a_status_in_any_script,
    the_preview_has_whole_days_and_the_next_dates_of_holidays,
);

async fn rename(client: &Client, object: &str, name: &str) -> Reply {
    client.send(&format!("PUT /v1/names/{object}"), json!({ "name": name })).await
}

async fn names(client: &Client) -> Value {
    client.get("/v1/names").await["names"].take()
}

async fn a_name_in_any_script_is_changed_and_removed_by_those_who_may(site: Site) {
    let (_, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let (_, lead) = site.user("lead", json!({ "roles": ["supervisor"] })).await;
    rename(&site.api, "queue/support", "客服").await.ok();
    rename(&site.api, "queue/support", "　售后 / <VIP> ").await.ok();
    rename(&lead, "calendar/support", "ساعات العمل").await.ok();
    assert_eq!(names(&agent).await, json!({ "queue/support": "售后 / <VIP>" }));
    assert_eq!(names(&lead).await["calendar/support"], "ساعات العمل");

    rename(&lead, "queue/support", "x").await.refused(403, "scope admin");
    rename(&agent, "calendar/support", "x").await.refused(403, "scope supervise");
    rename(&site.api, "queue/support", "a\nb").await.refused(400, "one line");
    rename(&site.api, "queue/support", &"售".repeat(101)).await.refused(400, "100 characters");
    rename(&site.api, "queue/a%20b", "x").await.refused(400, "id must");
    rename(&site.api, "planet/a", "x").await.refused(400, "queue");
    assert_eq!(names(&agent).await["queue/support"], "售后 / <VIP>");
    rename(&site.api, "queue/support", " ").await.ok();
    assert_eq!(names(&agent).await, json!({}));
}

async fn exports_keep_the_id_and_add_the_name(site: Site) {
    site.receive(&call(1, PHONE, MONDAY, &json!({}))).await;
    rename(&site.api, "queue/support", "=售后, 退货").await.ok();
    for file in ["report", "tickets"] {
        let path = format!("GET /v1/{file}.csv?{}&group=queue", first_hour());
        let text = site.api.ask(&path).await.text();
        let mut reader = csv::Reader::from_reader(text.as_bytes());
        let head = reader.headers().unwrap().clone();
        let row = reader.records().next().unwrap().unwrap();
        let cells = Vec::from_iter(head.iter().zip(&row));
        assert!(cells.contains(&("queue", "support")), "{text}");
        assert_eq!(cells.last(), Some(&("queue_name", "'=售后, 退货")));
    }
}

async fn rules_run_in_the_order_of_their_current_names(site: Site) {
    add_mailbox(&site, "").await;
    for (id, priority) in [("a", "low"), ("b", "urgent")] {
        let text = format!("on = 'message.received'\nsteps.start.change.priority = '{priority}'");
        site.put(&format!("flow/{id}"), &text, None).await.ok();
    }
    let last_priority = async |sender: &str| {
        let id = receive(&site, &format!("From: {sender}@example.org\nSubject: Hi"), "Hi").await;
        site.conversation(&id).await["priority"].take()
    };
    assert_eq!(last_priority("one").await, "urgent");
    rename(&site.api, "flow/a", "2 其他").await.ok();
    rename(&site.api, "flow/b", "1 加急").await.ok();
    assert_eq!(last_priority("two").await, "low");
}

async fn a_file_of_users_names_skills_as_people_do(site: Site) {
    rename(&site.api, "skill/skill-1", "退货").await.ok();
    let import = async |skills: &str| {
        let file = format!("name,email,skills\n坐席,one@example.com,{skills}\n");
        site.api.send_bytes("POST /v1/user-imports", file.into()).await
    };
    assert!(import("退款").await.text().contains("there is no skill 退款"));
    import("退货：80、billing").await.ok();
    let users = site.api.items("/v1/users").await;
    let user = users.iter().find(|user| user["name"] == "坐席").unwrap();
    assert_eq!(user["rights"]["skills"], json!({ "skill-1": 80, "billing": 1 }));
}

async fn a_file_with_skills_leaves_users_in_their_queues(site: Site) {
    let import = async |skills: &str| {
        let file = format!("name,email,skills\nAgent,one@example.com,{skills}\n");
        site.api.send_bytes("POST /v1/user-imports", file.into()).await.ok();
        let users = site.api.items("/v1/users").await;
        let user = users.iter().find(|user| user["email"] == "one@example.com").unwrap();
        user["rights"]["skills"].clone()
    };
    assert_eq!(import("queue.returns、billing").await, json!({ "queue.returns": 1, "billing": 1 }));
    assert_eq!(import("lang.de").await, json!({ "queue.returns": 1, "lang.de": 1 }));
    assert_eq!(import("queue.sales").await, json!({ "queue.sales": 1 }));
}

async fn a_case_has_a_status_in_any_script(site: Site) {
    let types = |status| format!("types.repair = {{ title = '维修', statuses = ['{status}'] }}");
    site.put("settings/cases", &types(" "), None).await.refused(400, "types.repair.statuses");
    site.put("settings/cases", &types("已寄回 工厂"), None).await.ok();
    let contact = site.contact(json!({ "name": "Sample" })).await;
    let case = json!({ "contact_id": contact, "type": "repair" });
    let path = format!("/v1/cases/{}", site.api.send("POST /v1/cases", case).await.id());
    site.api.send(&format!("PATCH {path}"), json!({ "status": "已寄回 工厂" })).await.ok();
    assert_eq!(site.rows("support_case").await[0]["status"], "已寄回 工厂");
}

/// It is 23:20 on 6 January 2027 in Shanghai.
async fn the_preview_has_whole_days_and_the_next_dates_of_holidays(site: Site) {
    let text = "time_zone = 'Asia/Shanghai'\nhours = '0-24'\nexcept = [
        { days = 'chinese 12-30..01-03', name = '春节' },
        { days = 'chinese 12-01', hours = '10-14', name = '盘点' },
        { days = '2027-01-08..2027-01-09' },
        { days = '2026-10-01', name = '去年' },
    ]";
    let preview = site.api.send("POST /v1/calendar-previews", json!({ "text": text })).await.ok();
    let days = preview["days"].as_array().unwrap();
    let summary = |day: &Value| {
        let length = |it: &Value| it["until"].as_u64().unwrap() - it["from"].as_u64().unwrap();
        let open_ms: u64 = day["periods"].as_array().unwrap().iter().map(length).sum();
        json!([day["date"], day["holiday"], u128::from(open_ms) * 24 / DAY.as_millis()])
    };
    assert_eq!(
        Value::from_iter([0, 2, 3, 13].map(|index| summary(&days[index]))),
        json!([
            ["2027-01-06", null, 24],
            ["2027-01-08", "盘点", 4],
            ["2027-01-09", "", 0],
            ["2027-01-19", null, 24]
        ])
    );
    let holidays = preview["holidays"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(holidays.map(|it| pick(it, "name first last"))),
        json!([
            ["盘点", "2027-01-08", "2027-01-08"],
            ["", "2027-01-09", "2027-01-09"],
            ["春节", "2027-02-05", "2027-02-08"]
        ])
    );
}
