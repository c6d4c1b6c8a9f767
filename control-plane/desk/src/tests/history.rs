//! Imported history, and the forecasts that it gives.

use desk_platform::{DAY, HOUR, MINUTE, Timestamp, now, rfc3339};
use serde_json::{Value, json};

use super::imports::workbook;
use super::router::MockRouter;
use super::site::{MONDAY, PHONE, Reply, Site, call};

on_both!(
    hourly_history_is_spread_over_its_half_hours,
    a_stray_row_does_not_shorten_the_others,
    sparse_half_hours_are_stored_as_they_are_posted,
    times_are_read_as_they_are_meant_or_refused,
    a_pilots_calls_do_not_replace_the_history,
    files_of_every_form_give_the_same_history,
    a_file_that_is_not_understood_names_the_cause,
    a_mistyped_queue_is_refused_and_history_can_be_deleted,
);

async fn post(site: &Site, queue: &str, items: impl Iterator<Item = (Timestamp, f64)>) -> Reply {
    let items = Vec::from_iter(items.map(|(at, calls)| json!({ "at": at, "calls": calls })));
    site.api.send(&format!("POST /v1/forecasts/{queue}/history"), json!({ "items": items })).await
}

async fn upload(site: &Site, options: &str, file: impl Into<Vec<u8>>) -> Reply {
    site.api
        .send_bytes(&format!("POST /v1/forecasts/support/history-imports?{options}"), file.into())
        .await
}

/// Returns each half hour's minutes after `MONDAY`, and its calls.
async fn stored(site: &Site) -> Value {
    let minutes = |row: &Value| row.as_i64().unwrap() * 30 - MONDAY.as_secs() / 60;
    site.rows("volume")
        .await
        .iter()
        .map(|row| json!([minutes(&row["slot"]), row["calls"]]))
        .collect()
}

/// Returns the calls and agents of next week's half hours that have any, and its handle time.
async fn next_week(site: &Site) -> (Vec<Value>, Value) {
    let path = format!("/v1/forecasts/support?week={}", &rfc3339(now() + 7 * DAY)[..10]);
    let forecast = site.api.get(&path).await;
    let intervals = forecast["intervals"].as_array().unwrap().iter().filter(|it| it["agents"] != 0);
    (
        intervals.map(|it| json!([it["forecast"], it["agents"]])).collect(),
        forecast["handle_s"].clone(),
    )
}

async fn hourly_history_is_spread_over_its_half_hours(site: Site) {
    let today = now().floor(DAY);
    let every =
        |hours: u32| (1..=21 * 24 / hours).map(move |index| (today - index * hours * HOUR, 120.0));
    post(&site, "support", every(2)).await.refused(400, "120 minutes apart");
    post(&site, "support", every(24)).await.refused(400, "whole days");
    post(&site, "support", every(1)).await.ok();
    assert_eq!(next_week(&site).await.0, vec![json!([60.0, 19]); 7 * 48]);
}

async fn a_stray_row_does_not_shorten_the_others(site: Site) {
    for (step, stray) in [(60, 30), (180, 90)] {
        let minutes = [0, stray, step, 2 * step, 3 * step, 4 * step];
        let rows = minutes.map(|minutes| format!("{},120", rfc3339(MONDAY + minutes * MINUTE)));
        let file = format!("Start,Calls\n{}", rows.join("\n"));
        upload(&site, "", file).await.refused(400, "interval_minutes is needed");
    }
    let with_gap = [0, 30, 60, 120].into_iter().map(|minutes| (MONDAY + minutes * MINUTE, 8.0));
    post(&site, "support", with_gap).await.ok();
    assert_eq!(stored(&site).await, json!([[0, 8], [30, 8], [60, 8], [120, 8]]));
}

async fn sparse_half_hours_are_stored_as_they_are_posted(site: Site) {
    for minutes in [&[0, 60][..], &[0, 30, 120, 240, 360], &[0, 120, 240, 360], &[0, 1_440]] {
        let items = minutes.iter().map(|minutes| (MONDAY + *minutes * MINUTE, 3.0));
        post(&site, "support", items).await.ok();
        let expected = Value::from_iter(minutes.iter().map(|minutes| json!([minutes, 3])));
        assert_eq!(stored(&site).await, expected);
        site.api.ask("DELETE /v1/forecasts/support/history").await.ok();
    }
}

async fn times_are_read_as_they_are_meant_or_refused(site: Site) {
    let mut wrong = Vec::new();
    for (date, time, expected) in [
        ("", "2026/3/2 下午 02:00", "14:00"),
        ("", "2026年3月2日下午2:00", "14:00"),
        ("", "2026-03-02 오후 2:00", "14:00"),
        ("", "2026년 3월 2일 오전 12:30", "00:30"),
        ("", "2026-03-02 PM 2:00", "14:00"),
        ("", "2 mars 2026 à 14:00", "14:00"),
        ("2026-03-02", "午後2:00", "14:00"),
        ("", "2026/3/2 晚上 08:00", "refused"),
        ("2026-03-02", "1:00 - 1:30 下午", "refused"),
        ("PM", "2026-03-02 2:00", "refused"),
        ("2026-03-02", "00.30", "00:30"),
        ("2026-03-02", "0.30", "00:30"),
        ("2026-03-02", "0.75", "18:00"),
        ("2026-03-02", "0.0208333", "00:30"),
        ("2026-03-02T00:00:00+01:00", "14", "14:00"),
        ("1772406000", "14:30", "14:30"),
        ("2026-03-02T14:00:00+01:00", "14", "14:00"),
        ("2026-03-02T00:00:00+01:00", "25", "refused"),
        ("2026-03-02T00:00:00-05:00", "14", "refused"),
    ] {
        let file = format!("Date,Hour,Calls\n{date},{time},5");
        let reply = upload(&site, "time_zone=Europe/Berlin&dry_run=true", file).await;
        let from = serde_json::from_str::<Value>(&reply.text()).unwrap()["from"].as_i64();
        let local = from.map(|ms| rfc3339(Timestamp::from_millis(ms) + HOUR));
        let read = local.as_ref().map_or("refused", |it| it.trim_start_matches("2026-03-02T"));
        if !read.starts_with(expected) {
            wrong.push(format!("{date},{time}: {read}"));
        }
    }
    assert_eq!(wrong, [""; 0]);
}

async fn a_pilots_calls_do_not_replace_the_history(site: Site) {
    let nine = |days_ago: u32| now().floor(DAY) - days_ago * DAY + 9 * HOUR;
    post(&site, "support", (15..29).map(|days| (nine(days), 100.0))).await.ok();
    let expected = (vec![json!([100.0, 28]); 7], json!(300));
    assert_eq!(next_week(&site).await, expected);
    // Two are on imported days, and the others after them.
    for days in [28, 21, 14, 7, 1] {
        site.receive(&call(days, PHONE, nine(days), &json!({}))).await;
    }
    assert_eq!(next_week(&site).await, expected);

    for number in 100..130 {
        site.receive(&call(number, PHONE, nine(2) + HOUR, &json!({}))[2..3]).await;
    }
    let forecast = site
        .api
        .get(&format!("/v1/forecasts/support?week={}", &rfc3339(now() + 7 * DAY)[..10]))
        .await;
    assert_eq!(json!([forecast["history_days"], forecast["handle_s"]]), json!([15, 61]));
}

async fn files_of_every_form_give_the_same_history(site: Site) {
    let text = |cell: &str| format!(r#"<c t="inlineStr"><is><t>{cell}</t></is></c>"#);
    let row =
        |days: &str, calls: u32| format!("<row><c><v>{days}</v></c><c><v>{calls}</v></c></row>");
    let head = format!("<row>{}{}</row>", text("Interval"), text("Offered"));
    let sheet = workbook(&[head, row("46083.5", 1_212), row("46083.541666666664", 7)].concat());
    let utf16 =
        "\u{feff}日期\t时间\t来电量\r\n2026年3月2日\t20:00\t1 212\r\n2026年3月2日\t21:00\t7\r\n";
    let mut files = vec![
        ("", sheet),
        ("time_zone=Asia/Shanghai", utf16.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        (
            "time_zone=Europe/Paris",
            b"Jour;Heure;Appels re\xe7us\n2 mars 2026;13h;1212,0\n2 mars 2026;14h;7,0".into(),
        ),
    ];
    files.extend([
        ("", "time,calls\n2026-03-02 12:00,1212.0\n2026-03-02 13:00,7.0"),
        ("", "at,calls\n1772452800000,1212.000\n1772456400,7.000"),
        ("", "Start|Volume\n2026-03-02T13:00:00+01:00|1212\n2026-03-02 08:00:00-05:00|7"),
        ("", "Interval,Calls\n2026-03-02 12:00-13:00,1212\n2026-03-02 13:00-14:00,7"),
        ("", "Date,Hour,Calls\n2026-03-02 00:00:00,12,1212\n2026-03-02 00:00:00,13,7"),
        ("", "Date,Time,Calls\n2026-03-02,0.5 days,1212\n2026-03-02,0.5416666666666666 days,7"),
        ("time_zone=Europe/Berlin", "Anrufe im März\n\nTag;Datum;Uhrzeit;Anrufe\nMontag;02.03.2026;13:00;1.212\nMontag;02.03.2026;14:00;7"),
        ("date_order=month_first", "Queue,Interval Start,Calls Offered,Calls Answered\nSupport,3/2/2026 12:00 PM,\"1,212\",9\nSales,3/2/2026 12:00 PM,5,5\nSupport,3/2/2026 1:00 PM,7,7"),
        ("skip_bad_rows=true", "Date,Time,Calls\n02/03/2026,12:00,1212\n02/03/2026,13:00,7\n23/03/2026,noon,1\nTotal,,1220"),
        ("columns=1=time,2=calls&heading_row=0", "2026-03-02 12:00 UTC,1212\n2026-03-02 13:00 UTC,7"),
    ].map(|(options, file)| (options, file.into())));
    for (options, file) in files {
        let shown = String::from_utf8_lossy(&file).into_owned();
        let reply = upload(&site, options, file).await;
        assert_eq!(
            stored(&site).await,
            json!([[180, 606], [210, 606], [240, 4], [270, 3]]),
            "{shown}: {}",
            reply.text()
        );
        assert_eq!(reply.ok()["calls"], 1_219);
        site.api.ask("DELETE /v1/forecasts/support/history").await.ok();
    }
}

async fn a_file_that_is_not_understood_names_the_cause(site: Site) {
    for (file, cause) in [
        (
            "time,calls\n2026-03-02 12:00,5\n2026-03-02 12:30,2.5",
            "line 3: its calls are no whole number",
        ),
        ("time,calls\n2026-03-02 12:00,-5", "line 2: its calls"),
        ("time,calls\n02/03/2026 12:00,5", "set date_order"),
        ("time,calls\n2026-03-02 12:00 EST,5", "set time_zone"),
        ("date,calls\n2026-03-02,5", "no time"),
        ("date,time,calls\n2026-03-02 00:00,25:00,5", "is not like"),
        ("date,time,calls\n2026-03-02,11:30 - 12:00 PM,5", "is not like"),
        ("time,calls\n2 Nov 20:00,5", "is not like"),
        ("time,calls\n01:15:00,5", "no date"),
        ("interval,start,calls\n15,2026-03-02 09:00,5", "two times"),
        ("time,calls\n2096-03-02 12:00,5", "last ten years"),
        ("time,calls,offered\n2026-03-02 12:00,5,6", "set columns"),
        ("time,calls,queue\n2026-03-02 12:00,5,Sales", "only other queues"),
        ("time,calls\n", "no rows"),
        ("", "it is empty"),
    ] {
        upload(&site, "", file).await.refused(400, cause);
    }
    let file = "time,calls\n2026-03-02 09:00,8";
    upload(&site, "interval_minutes=0", file).await.refused(400, "from 1 to 240");
    upload(&site, "dry_run=true", file).await.ok();
    assert_eq!(stored(&site).await, json!([]));
    upload(&site, "interval_minutes=120", file).await.ok();
    assert_eq!(stored(&site).await, json!([[0, 2], [30, 2], [60, 2], [90, 2]]));
}

async fn a_mistyped_queue_is_refused_and_history_can_be_deleted(site: Site) {
    let items = || (0..3).map(|index| (MONDAY + index * 30 * MINUTE, 212.0));
    site.receive(&call(1, PHONE, now() - MINUTE, &json!({}))).await;
    post(&site, "suport", items()).await.refused(400, "use one of support");
    let queue = proto::centre::QueueSettings { name: "sales".into(), ..<_>::default() };
    let centre = json!({ "type": "centre", "tenant": "acme", "skills": [], "queues": [queue] });
    let router = MockRouter::start(move |_| vec![centre.clone()]).await;
    let site = router.serve(&site, "").await;
    post(&site, "sale", items()).await.refused(400, "use one of sales");
    post(&site, "sales", items()).await.ok();
    site.api.ask(&format!("DELETE /v1/forecasts/sales/history?from={}", MONDAY + HOUR)).await.ok();
    assert_eq!(stored(&site).await, json!([[0, 212], [30, 212]]));
    site.api.ask("DELETE /v1/forecasts/sales/history").await.ok();
    assert_eq!(site.api.get("/v1/workforce").await["queues"], json!(["support"]));
}
