//! Ratings on every channel, and a week's figures.

use desk_platform::maintenance::handle_deadlines;
use desk_platform::{DAY, HOUR, MINUTE, Timestamp, advance_clock, now};
use desk_records::conversations::Conversation;
use proto::centre::{CalendarSettings, CentreSettings, ExceptionSettings, QueueSettings};
use serde_json::{Value, json};

use super::everyday_tools::label;
use super::identity::{add_mailbox, contact_of, receive};
use super::inbox::Agent;
use super::providers::{accept, mock};
use super::reports::pick;
use super::search::write;
use super::site::{MONDAY, Site};

on_both!(
    each_channel_stores_one_rating_and_reopens_nothing,
    an_answer_that_is_plainly_a_score_counts_and_a_question_does_not,
    only_the_button_behind_a_mails_link_stores_a_rating,
    a_question_that_fails_or_has_no_occasion_is_left_out,
    a_scripted_week_gives_the_figures_computed_by_hand,
);

fn solved() -> Value {
    json!({ "text": "Solved", "change": { "status": "resolved" } })
}

async fn each_channel_stores_one_rating_and_reopens_nothing(site: Site) {
    let (url, _) = mock(|_, seen| {
        let id = seen.len();
        (200, json!({ "ok": true, "result": { "message_id": id }, "messages": [{ "id": id }], "message_id": id, "sid": id }))
    })
    .await;
    let kinds = [
        "api",
        "chat",
        "instagram",
        "kannel",
        "line",
        "messenger",
        "telegram",
        "twilio",
        "whatsapp",
    ];
    for (count, kind) in (1..).zip(kinds) {
        site.channel(kind, &url, "survey = true").await;
        let id = site.write(kind, "Hello").await;
        site.reply(&id, solved()).await.ok();
        let question = site.messages(&id, "outbound").await.pop().unwrap();
        assert!(
            question["text"].as_str().unwrap().starts_with("How satisfied"),
            "{kind}: {question}"
        );
        assert!(kind != "chat" || question["choices"] == json!(["1", "2", "3", "4", "5"]));
        for text in ["Thanks!", "4", "2"] {
            assert_eq!(site.write(kind, text).await, id, "{kind}");
        }
        assert_eq!(site.conversation(&id).await["status"], "resolved", "{kind}");
        let ratings = site.api.items("/v1/ratings").await;
        assert!(ratings.len() == count && ratings.iter().all(|it| it["score"] == 4), "{kind}");
    }
    let label = site.api.send("POST /v1/labels", json!({ "name": "Late" })).await.ok()["id"].take();
    let rated = site.api.items("/v1/ratings").await[0]["conversation"]["id"].take();
    let path = format!("PATCH /v1/conversations/{}", rated.as_str().unwrap());
    site.api.send(&path, json!({ "add_labels": [&label] })).await.ok();
    let by_label = format!("label={}", label.as_str().unwrap());
    for (filter, count) in
        [("channel=line", 1), ("is_email=false", 9), ("is_email=true", 0), (&by_label, 1)]
    {
        assert_eq!(site.api.items(&format!("/v1/ratings?{filter}")).await.len(), count, "{filter}");
    }
    advance_clock(3 * MINUTE);
    let id = site.write("api", "2").await;
    assert_eq!(site.conversation(&id).await["state"], "waiting");
}

async fn an_answer_that_is_plainly_a_score_counts_and_a_question_does_not(site: Site) {
    site.channel("api", &mock(accept).await.0, "survey = true").await;
    let fours = "4.|４|4\u{fe0f}\u{20e3}|④|4 / 5|4.0|Four|four stars|I'd give you a 4 out of 5, thank you!|4 👍|4 stars, great job|⭐⭐⭐⭐|★★★★☆|\
        4 von 5 Sternen, vielen Dank|Un 4, muy bien|4 étoiles sur 5, merci|Nota 4, obrigada|٤ من ٥ شكرا|أربع نجوم|5 में से 4|\
        给4分，谢谢|四星好评|５点満点中４点です|星4つ|bintang 4 ya kak|bốn sao ạ|ให้ ๔ ดาวค่ะ";
    let others = "0|6|44|04|4.5|4/10|4/5/2027|4:05|4?|$4|-4|4 items are missing|2 please|1 more thing|4/5, but where is my refund|\
        4 stars are missing on the lamp|3天还没到|4分钟|2 cái bị hỏng|not 4 stars|不给4分|très bien|hai|⭐⭐⭐⭐⭐⭐";
    let all = fours.split('|').map(|it| (it, true)).chain(others.split('|').map(|it| (it, false)));
    let mut wrong = Vec::new();
    for (sender, (text, is_score)) in (1..).zip(all) {
        let id = write(&site, sender, "Hello").await;
        site.reply(&id, solved()).await.ok();
        let is_taken = write(&site, sender, text).await == id;
        let rating = site.rows("rating").await.into_iter().find(|it| it["conversation_id"] == id);
        if (is_taken, &rating.unwrap()["score"]) != (is_score, &json!(is_score.then_some(4))) {
            wrong.push(text);
        }
    }
    assert_eq!(wrong, [""; 0]);
}

async fn only_the_button_behind_a_mails_link_stores_a_rating(site: Site) {
    add_mailbox(&site, "survey = true").await;
    let anna = Agent::with(&site, "anna", json!({})).await;
    let id = receive(&site, "Subject: Hello", "Hello").await;
    anna.on(&id, "POST messages", solved()).await.ok();
    assert!(!site.last_reply(&id).await.contains("/rate/"));
    let mut db = site.desk.store.read().await.unwrap();
    let stored =
        Conversation::find(&site.desk, &mut db, &id.as_str().into()).await.unwrap().unwrap();
    let question =
        stored.messages(&mut db, (i64::MAX, ""), 1).await.unwrap().remove(0).content.text;
    drop(db);
    let link = question
        .lines()
        .find(|line| line.ends_with("?score=2"))
        .unwrap()
        .split_once(":8445")
        .unwrap()
        .1;
    let page = site.anybody.ask(&format!("GET {link}")).await;
    assert!(
        page.text().contains(r#"value="2" required checked"#) && !page.text().contains("<script")
    );
    assert!(site.api.items("/v1/ratings").await.is_empty());

    let post =
        async |form: &str| site.anybody.send_bytes(&format!("POST {link}"), form.into()).await;
    post("score=9").await.refused(400, "score");
    post("score=2&comment=Zebrafinch+<b>+4111+1111+1111+1111").await.refused(200, "Thank you");
    post("score=5&comment=Other").await.ok();
    let rating = site.api.items("/v1/ratings").await.remove(0);
    assert_eq!(
        [&rating["score"], &rating["conversation"]["status"]],
        [&json!(2), &json!("resolved")]
    );
    assert!(
        rating["comment"]
            .as_str()
            .is_some_and(|it| it.starts_with("Zebrafinch <b>") && !it.contains("4111"))
    );
    assert!(!site.everything().await.contains("Zebrafinch"));
    anna.change(&id, json!({ "status": "open" })).await;
    anna.change(&id, json!({ "status": "resolved" })).await;
    assert_eq!(site.messages(&id, "outbound").await.len(), 2);
    advance_clock(31 * DAY);
    site.anybody.ask(&format!("GET {link}")).await.refused(404, "expired");
}

async fn a_question_that_fails_or_has_no_occasion_is_left_out(site: Site) {
    let (url, _) =
        mock(|request, _| (if request.contains("satisfied") { 400 } else { 200 }, json!({}))).await;
    site.channel("api", &url, "survey = true").await;
    let id = write(&site, 1, "Hello").await;
    site.reply(&id, solved()).await.ok();
    assert_eq!(site.messages(&id, "outbound").await[1]["status"], "failed");
    assert_eq!(site.conversation(&id).await["status"], "resolved");

    let unanswered = write(&site, 2, "Hello").await;
    site.api
        .send(&format!("PATCH /v1/conversations/{unanswered}"), json!({ "status": "resolved" }))
        .await
        .ok();
    for (sender, mut change) in
        (3..).zip([json!({ "is_spam": true }), json!({ "duplicate_of": 100_001 })])
    {
        change["status"] = "resolved".into();
        site.reply(
            &write(&site, sender, "Hello").await,
            json!({ "text": "Bye", "change": change }),
        )
        .await
        .ok();
    }
    assert_eq!(site.rows("rating").await.len(), 1);
}

async fn store_week_with_holiday(site: &Site, monday: Timestamp) {
    let holiday = ExceptionSettings {
        days: desk_platform::rfc3339(monday + 2 * DAY)[..10].into(),
        hours: String::new(),
    };
    let week = CalendarSettings {
        time_zone: "UTC".into(),
        hours: "mon-fri 9-17".into(),
        except: vec![holiday],
        hijri_starts: [].into(),
    };
    let queue = QueueSettings {
        name: "support".into(),
        calendar: Some("week".into()),
        ..Default::default()
    };
    let centre = CentreSettings {
        queues: vec![queue],
        calendars: [("week".into(), week)].into(),
        ..Default::default()
    };
    desk_records::hours::store_calendars(&site.desk, &centre).await.unwrap();
}

/// Returns the conversations that were answered.
async fn play_week(
    site: &Site,
    monday: Timestamp,
    [anna, ben]: [&Agent; 2],
    [vip, billing]: [&str; 2],
) -> [String; 3] {
    let at = |day: u32, minutes: u32| {
        advance_clock((monday + day * DAY + minutes * MINUTE).since(now()))
    };
    // Answered in 10 minutes, and rated 5.
    at(0, 0);
    let first = write(site, 1, "Hello").await;
    anna.change(&first, json!({ "add_labels": [vip] })).await;
    at(0, 10);
    anna.on(&first, "POST messages", solved()).await.ok();
    write(site, 1, "5").await;
    // Transferred, answered late after 30 minutes, pending, rated 2 and reopened. It ran for 30 + 5 + 10 minutes.
    at(0, 60);
    let second = write(site, 2, "Hello").await;
    anna.take(&second).await;
    anna.change(&second, json!({ "agent": ben.id })).await;
    at(0, 90);
    ben.on(
        &second,
        "POST messages",
        json!({ "text": "Which?", "change": { "status": "pending" } }),
    )
    .await
    .ok();
    at(0, 120);
    write(site, 2, "The red one").await;
    at(0, 125);
    ben.on(&second, "POST messages", solved()).await.ok();
    write(site, 2, "2").await;
    at(0, 150);
    ben.change(&second, json!({ "status": "open" })).await;
    at(0, 160);
    ben.change(&second, json!({ "status": "resolved" })).await;
    // From Tuesday 16:50 over the holiday to Thursday 09:04, which is 14 business minutes.
    at(1, 470);
    let third = write(site, 3, "Hello").await;
    anna.change(&third, json!({ "status": "snoozed", "snoozed_until": monday + 3 * DAY, "add_labels": [vip, billing] })).await;
    at(3, 4);
    handle_deadlines(&site.desk, now()).await.unwrap();
    anna.on(&third, "POST messages", solved()).await.ok();
    // Spam, found late.
    let spam = write(site, 4, "Watches").await;
    at(3, 120);
    anna.change(&spam, json!({ "status": "resolved", "is_spam": true })).await;
    // Resolved after 5 minutes without a reply.
    at(4, 0);
    let last = write(site, 5, "Thanks").await;
    at(4, 5);
    anna.change(&last, json!({ "status": "resolved" })).await;
    [first, second, third]
}

#[track_caller]
fn about(seconds: &Value, wanted: f64) {
    assert!((seconds.as_f64().unwrap() - wanted).abs() < 30.0, "{seconds}");
}

async fn a_scripted_week_gives_the_figures_computed_by_hand(site: Site) {
    site.channel("api", &mock(accept).await.0, "survey = true").await;
    let [anna, ben] =
        [Agent::with(&site, "anna", json!({})).await, Agent::with(&site, "ben", json!({})).await];
    site.sql("UPDATE credential SET expires_at = 9000000000000").await;
    let [vip, billing] = [label(&site, "VIP").await, label(&site, "Billing").await];
    let monday =
        MONDAY + u32::try_from(now().since(MONDAY).as_secs() / (7 * 86_400) + 1).unwrap() * 7 * DAY;
    store_week_with_holiday(&site, monday).await;
    let answered = play_week(&site, monday, [&anna, &ben], [&vip, &billing]).await;

    let report = async |more: &str| {
        site.api
            .get(&format!(
                "/v1/report?channel=text&from={}&to={}&{more}",
                monday - HOUR,
                monday + 5 * DAY
            ))
            .await
    };
    let rows = async |more: &str| {
        let all = report(more).await["rows"].take();
        let row = |it: &Value| {
            (
                it["key"].as_str().unwrap().to_owned(),
                pick(&it["figures"], "answered service_level csat"),
            )
        };
        Value::from_iter(all.as_array().unwrap().iter().map(row))
    };
    for is_erased in [false, true] {
        let total = report("").await["total"].take();
        assert_eq!(
            pick(&total, "offered answered abandoned service_level surveys csat"),
            json!([4, 3, 0, 0.6667, 2, 0.5])
        );
        assert_eq!(
            pick(&total["text"], "resolved no_reply overdue reopen_rate"),
            json!([4, 1, 1, 0.25]),
            "{total}"
        );
        about(&total["answer_time_s"], (600.0 + 1_800.0 + 144_840.0) / 3.0);
        about(
            &report("hours=business").await["total"]["answer_time_s"],
            (600.0 + 1_800.0 + 840.0) / 3.0,
        );
        about(
            &report(&format!("agent={}", ben.id)).await["total"]["text"]["resolution_median_s"],
            2_700.0,
        );
        let nobody = json!([0, null, null]);
        assert_eq!(
            rows("group=agent").await,
            json!({ "": nobody, &anna.id: [2, 1.0, 1.0], &ben.id: [1, 0.0, 0.0] })
        );
        assert_eq!(
            rows("group=label").await,
            json!({ "": [1, 0.0, 0.0], &vip: [2, 1.0, 1.0], &billing: [1, 1.0, null] })
        );
        assert_eq!(
            rows(&format!("group=channel&label={billing}")).await,
            json!({ "api": [1, 1.0, null] })
        );
        for id in answered.iter().filter(|_| !is_erased) {
            site.api
                .ask(&format!("POST /v1/contacts/{}/erasure", contact_of(&site, id).await))
                .await
                .ok();
        }
    }
}
