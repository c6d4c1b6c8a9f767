//! Saved reports and their e-mails. A scenario begins on Wednesday, 6 January 2027, at 15:20 UTC.

use desk_operations::reports::saved::send_due;
use desk_platform::health::{self, Level};
use desk_platform::{DAY, HOUR, Timestamp, advance_clock, now, rfc3339};
use serde_json::{Value, json};

use super::identity::add_mailbox;
use super::outbox::queued_mails;
use super::reports::pick;
use super::restores::{back_up, open_empty, restore};
use super::site::{PHONE, Site, call};

on_both!(
    a_scheduled_report_goes_once_to_those_who_may_read_it_then,
    a_waiting_mail_is_replaced_by_send_now_and_ends_with_its_recipients_role,
    a_restore_repeats_no_report,
    a_report_that_cannot_be_sent_is_a_finding_until_it_was_sent,
);

const SUPERVISOR: &str = "supervisor";

fn daily(recipients: &[&str]) -> Value {
    json!({
        "name": "Support", "query": "queue=support&group=agent", "period": "yesterday", "time_zone": "Europe/Berlin",
        "recipients": recipients, "schedule": { "frequency": "daily", "time": "07:00" },
    })
}

async fn add_user(site: &Site, name: &str, role: &str) -> String {
    site.user(name, json!({ "roles": [role] })).await.0
}

async fn set_role(site: &Site, id: &str, name: &str, role: &str) {
    let user = json!({ "email": format!("{name}@example.com"), "name": name, "rights": { "roles": [role] } });
    site.api.send(&format!("PUT /v1/users/{id}"), user).await.ok();
}

/// Returns a supervisor's id.
async fn prepare(site: &Site) -> String {
    add_mailbox(site, "").await;
    site.sql("UPDATE credential SET expires_at = expires_at + 86400000000").await;
    add_user(site, "root", "administrator").await;
    add_user(site, "sue", SUPERVISOR).await
}

async fn first_report(site: &Site) -> Value {
    site.api.get("/v1/saved-reports").await["items"][0].take()
}

fn time_of(value: &Value) -> String {
    rfc3339(Timestamp::from_millis(value.as_i64().unwrap()))
}

async fn a_scheduled_report_goes_once_to_those_who_may_read_it_then(site: Site) {
    let sue = prepare(&site).await;
    let tom = add_user(&site, "tom", SUPERVISOR).await;
    site.receive(&call(1, PHONE, now(), &json!({}))).await;
    site.receive(&call(2, PHONE, now() - DAY, &json!({}))).await;
    site.api.send("POST /v1/saved-reports", daily(&[&sue, &tom])).await.ok();
    send_due(&site.desk).await.unwrap();
    assert_eq!(queued_mails(&site).await, [""; 0]);

    set_role(&site, &tom, "tom", "agent").await;
    advance_clock(15 * HOUR);
    let other = site.sibling(&|text| text).await;
    tokio::try_join!(send_due(&site.desk), send_due(&other.desk)).unwrap();
    send_due(&site.desk).await.unwrap();
    let mails = queued_mails(&site).await;
    let [mail] = &mails[..] else { panic!("{mails:?}") };
    assert_eq!(pick(mail, "to subject"), json!(["sue@example.com", "Support, 2027-01-06"]));
    let text = mail["text"].as_str().unwrap();
    for part in [
        "Queue: support\n\nIncoming calls: 1\n  Answered: 1\nService level: 100%\n",
        "Handle time: 1:20\n",
        "offered (1 in all), answered (1) and abandoned (0, with short abandons) count waits",
        "/reports?from=2027-01-06&to=2027-01-06&channel=voice&queue=support&by=agent",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let midnight = now().floor(DAY) - HOUR;
    let export = format!("GET /v1/report.csv?from={}&to={midnight}&group=agent", midnight - DAY);
    assert_eq!(mail["file"]["text"], site.api.ask(&export).await.text());

    let report = first_report(&site).await;
    assert_eq!(time_of(&report["next_at"]), "2027-01-08T06:00:00.000Z");
    assert_eq!(pick(&report["last_run"], "result left_out"), json!(["queued", [tom]]));
    assert_eq!(
        report["deliveries"],
        json!([{ "user_id": sue, "status": "queued", "problem": null }])
    );

    advance_clock(3 * DAY);
    send_due(&site.desk).await.unwrap();
    let subjects = queued_mails(&site).await.into_iter().map(|mut mail| mail["subject"].take());
    assert_eq!(Vec::from_iter(subjects), ["Support, 2027-01-06", "Support, 2027-01-09"]);
}

async fn a_waiting_mail_is_replaced_by_send_now_and_ends_with_its_recipients_role(site: Site) {
    let sue = prepare(&site).await;
    let mut report = daily(&[&sue]);
    report["query"] = "channel=email&hours=business".into();
    let id = site.api.send("POST /v1/saved-reports", report).await.id();
    for _ in 0..3 {
        site.api.ask(&format!("POST /v1/saved-reports/{id}/runs")).await.ok();
    }
    site.run_jobs(now()).await;
    let mails = queued_mails(&site).await;
    let [mail] = &mails[..] else { panic!("{mails:?}") };
    assert!(mail["text"].as_str().unwrap().contains("Counted hours: Business hours"), "{mail}");

    set_role(&site, &sue, "sue", "agent").await;
    advance_clock(HOUR);
    site.run_jobs(now()).await;
    assert_eq!(queued_mails(&site).await, [""; 0]);
}

async fn a_restore_repeats_no_report(site: Site) {
    let sue = prepare(&site).await;
    site.api.send("POST /v1/saved-reports", daily(&[&sue])).await.ok();
    let backup = back_up(&site).await;
    advance_clock(15 * HOUR);
    let restored = open_empty(&site).await;
    restore(&restored, &backup).await.unwrap();
    let restored = restored.sibling(&|text| text).await;
    send_due(&restored.desk).await.unwrap();
    assert_eq!(queued_mails(&restored).await, [""; 0]);
    assert_eq!(first_report(&restored).await["last_run"]["result"], "skipped");
    advance_clock(DAY);
    send_due(&restored.desk).await.unwrap();
    assert_eq!(queued_mails(&restored).await.len(), 1);
}

async fn a_report_that_cannot_be_sent_is_a_finding_until_it_was_sent(site: Site) {
    let sue = prepare(&site).await;
    let finding = async || {
        let findings = health::findings(&site.desk).await;
        let own = findings.into_iter().find(|it| it.subject == "saved reports").unwrap();
        if own.level == Level::Ok { String::new() } else { own.message }
    };
    let id = site.api.send("POST /v1/saved-reports", daily(&[&sue])).await.id();
    let send_now = format!("POST /v1/saved-reports/{id}/runs");
    assert_eq!(finding().await, "");
    advance_clock(15 * HOUR);
    assert!(finding().await.contains("is overdue"));
    set_role(&site, &sue, "sue", "agent").await;
    send_due(&site.desk).await.unwrap();
    assert_eq!(first_report(&site).await["last_run"]["result"], "failed");
    assert!(finding().await.contains("cannot be sent, because no recipient may read reports"));
    site.api.ask(&send_now).await.refused(409, "NO_RECIPIENT");
    set_role(&site, &sue, "sue", SUPERVISOR).await;
    assert!(finding().await.contains("was not sent the last time"));
    site.api.ask(&send_now).await.ok();
    assert_eq!((finding().await.as_str(), queued_mails(&site).await.len()), ("", 1));
    site.sql("DELETE FROM document WHERE id LIKE '%mail'").await;
    assert!(finding().await.contains("no e-mail channel"));
    site.api.ask(&format!("DELETE /v1/saved-reports/{id}")).await.ok();
    assert_eq!(finding().await, "");
}

#[tokio::test]
async fn schedules_and_periods_follow_the_calendar_of_their_zone() {
    let site = Site::start(false).await;
    let sue = prepare(&site).await;
    let id = site.api.send("POST /v1/saved-reports", daily(&[&sue])).await.id();
    // It is Thursday, 7 January in Auckland. In Berlin, the clocks skip 02:30 on Sunday, 28 March.
    for (days_later, zone, schedule, next, period, days) in [
        (
            0,
            "Pacific/Auckland",
            ("weekly", 4, "07:00"),
            "01-06T18:00",
            "today",
            "01-07&to=2027-01-07",
        ),
        (0, "UTC", ("weekly", 3, "15:00"), "01-13T15:00", "previous_week", "12-28&to=2027-01-03"),
        (0, "UTC", ("monthly", 1, "00:00"), "02-01T00:00", "previous_month", "12-01&to=2026-12-31"),
        (30, "UTC", ("monthly", 31, "08:00"), "02-28T08:00", "last_7_days", "01-30&to=2027-02-05"),
        (
            50,
            "Europe/Berlin",
            ("daily", 1, "02:30"),
            "03-28T01:30",
            "last_30_days",
            "02-26&to=2027-03-27",
        ),
    ] {
        advance_clock(days_later * DAY);
        let (frequency, day, time) = schedule;
        let mut report = daily(&[&sue]);
        report["schedule"] = json!({ "frequency": frequency, "day": day, "time": time });
        report["time_zone"] = zone.into();
        report["period"] = period.into();
        site.api.send(&format!("PUT /v1/saved-reports/{id}"), report).await.ok();
        let saved = first_report(&site).await;
        assert_eq!(time_of(&saved["next_at"]), format!("2027-{next}:00.000Z"));
        assert!(saved["page"].as_str().unwrap().contains(days), "{saved}");
    }
}

#[tokio::test]
async fn a_faulty_report_is_refused_with_its_field() {
    let site = Site::start(false).await;
    let sue = add_user(&site, "sue", SUPERVISOR).await;
    let anna = add_user(&site, "anna", "agent").await;
    let save = async |report: Value| site.api.send("POST /v1/saved-reports", report).await;
    save(daily(&[&sue])).await.refused(409, "NO_MAIL_CHANNEL");
    add_mailbox(&site, "").await;
    for (field, value, part) in [
        ("name", json!("a\r\nBcc: x@example.org"), "name must be one line"),
        ("name", json!(" "), "name is empty"),
        ("query", json!("from=1"), "query may have only"),
        ("query", json!("group=planet"), "query is not valid"),
        ("time_zone", json!("Berlin"), "time_zone must be"),
        ("recipients", json!([]), "recipients must have somebody"),
        ("recipients", json!([anna]), "no supervisor"),
        ("schedule", json!({ "frequency": "daily", "time": "25:00" }), "schedule.time must be"),
        ("schedule", json!({ "frequency": "weekly", "day": 8, "time": "07:00" }), "from 1 to 7"),
    ] {
        let mut report = daily(&[&sue]);
        report[field] = value;
        save(report).await.refused(400, part);
    }
    save(daily(&[&sue])).await.ok();
    save(daily(&[&sue])).await.refused(409, "NAME_TAKEN");
    site.api.send("PUT /v1/saved-reports/none", daily(&[&sue])).await.refused(404, "report");
}
