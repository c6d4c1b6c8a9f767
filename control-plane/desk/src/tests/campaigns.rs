//! Leads, lists and rules. Calls are in the end-to-end tests.

use desk_operations::campaigns::attempts::{Attempt, Round};
use desk_operations::campaigns::dialler;
use desk_operations::campaigns::outcomes::{Outcome, collect, finish};
use desk_operations::campaigns::spec::Campaign;
use desk_platform::store::args;
use desk_platform::{DAY, HOUR, MINUTE, SECOND, Timestamp, advance_clock, new_id, now, rfc3339};
use serde_json::{Value, json};

use super::providers::{accept, mock};
use super::router::MockRouter;
use super::site::{Site, call_id, event, preset};

on_both!(
    bad_leads_are_reported_by_line_and_the_others_are_called_in_order,
    leads_are_listed_by_state_with_what_the_reader_may_see,
    later_pages_of_leads_count_toward_the_limit_on_reading,
    a_list_that_cannot_be_read_completely_holds_the_campaigns_that_use_it,
    a_resumed_wrap_up_counts_only_for_the_agent_of_the_call,
    events_end_attempts_and_outcomes_decide_the_next,
    congestion_halves_the_rate_once_for_each_burst_and_the_rate_returns,
    only_the_carriers_fifth_refusal_in_a_row_costs_an_attempt,
    hours_hold_in_every_zone_through_both_clock_changes,
    a_market_pack_only_tightens_the_rules,
    a_wrong_campaign_names_its_key,
    a_skipped_row_still_withdraws_consent,
    the_predictive_dialler_counts_only_on_agents_who_are_in_calls,
);

const WASHINGTON: &str = "+12025550101";

pub(super) fn at(time: &str) -> Timestamp {
    time.parse::<jiff::Timestamp>().unwrap().into()
}

impl Site {
    pub(super) async fn campaign(&self, name: &str, text: &str, leads: &str) -> Value {
        let text = format!("queue = '{name}'\nmessage = 'Example, 555 0100'\n{text}");
        self.api.send(&format!("PUT /v1/campaigns/{name}"), json!({ "text": text })).await.ok();
        self.sql("UPDATE campaign SET is_running = 1").await;
        self.api.send_bytes(&format!("POST /v1/campaigns/{name}/leads"), leads.into()).await.ok()
    }

    pub(super) async fn dial(&self, name: &str, now: Timestamp) -> anyhow::Result<Vec<Attempt>> {
        let campaign = Campaign::find(&mut self.desk.store.read().await?, name).await?.unwrap();
        Round::begin(&self.desk, &campaign, now).await?.unwrap().commit(100).await
    }

    /// Returns the numbers that are called at a time. Each call ends so.
    pub(super) async fn ring(&self, name: &str, now: Timestamp, outcome: Outcome) -> Vec<String> {
        let attempts = self.dial(name, now).await.unwrap();
        let mut db = self.desk.store.write().await.unwrap();
        for attempt in &attempts {
            finish(&self.desk, &mut db, &attempt.id, outcome).await.unwrap();
        }
        db.commit().await.unwrap();
        attempts.into_iter().map(|attempt| attempt.callee.number).collect()
    }

    pub(super) async fn leads(&self, name: &str) -> Vec<String> {
        let view = self.api.get(&format!("/v1/campaigns/{name}")).await;
        let line = |it: &Value| {
            format!("{} {} {}", it["count"], it["state"], it["result"]).replace('"', "")
        };
        let mut lines = Vec::from_iter(view["leads"].as_array().unwrap().iter().map(line));
        lines.sort();
        lines
    }
}

async fn bad_leads_are_reported_by_line_and_the_others_are_called_in_order(site: Site) {
    let file = "\u{feff}sep=;\r\nName;Mobile;Opt-in\r\nA;+1 (202) 555-0102;2020-01-31\r\nB;202 555 0103;yes\r\nC;4,93E+11;yes\r\n\
        D;+12025550102;yes\r\nE;+12025550104;perhaps\r\nF;+11115550100;yes\r\nG;+12025550105;\r\nH;+12025550101;ja\r\nI;+12025550106;2199-01-01\r\n";
    let result = site.campaign("a", "hours = '0-24'\nmode = 'agentless'", file).await;
    let lines = result["problems"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it.as_str().unwrap().split(':').next().unwrap());
    assert_eq!(
        Vec::from_iter(lines),
        [4, 5, 6, 7, 8, 11].map(|line| format!("line {line}")),
        "{result}"
    );
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, ["+12025550102", WASHINGTON]);
    assert_eq!(site.leads("a").await, ["1 done no_consent", "2 done answered"]);

    let again = site
        .api
        .send_bytes(
            "POST /v1/campaigns/a/leads",
            "phone,consent\n+12025550105,yes\n+12025550102,yes".into(),
        )
        .await;
    assert_eq!(again.ok()["known"], 2);
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, ["+12025550105"]);
    assert!(!super::bot_model::has_digits(&site.everything().await, "5550102"));
    let contact = site.search(WASHINGTON).await[0]["id"].as_str().unwrap().to_owned();
    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
    assert_eq!(site.leads("a").await, ["2 done answered"]);
    assert_eq!(site.api.get("/v1/campaigns").await["items"][0]["today"]["answered"], 3);
    site.api.ask("DELETE /v1/campaigns/a").await.ok();
    assert!(site.rows("lead").await.is_empty());
}

async fn leads_are_listed_by_state_with_what_the_reader_may_see(site: Site) {
    site.campaign("a", "hours = '0-24'", &format!("name,phone\nAnna,{WASHINGTON}")).await;
    site.ring("a", now(), Outcome::Busy).await;
    site.campaign("a", "hours = '0-24'", "name,phone\nChild,+493023125901").await;
    let (_, supervisor) = site.user("sue", json!({ "roles": ["supervisor"] })).await;
    let later = supervisor.items("/v1/campaigns/a/leads?state=later").await;
    let contact = json!({
        "id": site.search(WASHINGTON).await[0]["id"], "name": "Anna", "number": WASHINGTON,
        "formatted_number": "+1 202-555-0101",
    });
    assert_eq!((later.len(), &later[0]["contact"]), (1, &contact));
    assert_eq!((&later[0]["attempts"], &later[0]["result"]), (&json!(1), &json!("busy")));
    assert!(later[0]["next_attempt_at"].as_i64() > Some(now().as_millis()));

    let due = supervisor.items("/v1/campaigns/a/leads?state=due").await;
    assert_eq!(due[0]["next_attempt_at"], Value::Null);
    let minor = json!({ "profile": { "name": "Child" }, "is_minor": true });
    let line = format!("PUT /v1/contacts/{}", due[0]["contact"]["id"].as_str().unwrap());
    site.api.send(&line, minor).await.ok();
    for (name, rights, expected) in [
        ("ben", json!({ "roles": ["supervisor"] }), json!(["Anna", null])),
        ("cleo", json!({ "roles": ["supervisor"], "sees_minors": true }), json!(["Anna", "Child"])),
        ("dan", json!({ "roles": ["administrator"] }), json!([null, null])),
    ] {
        let leads = site.user(name, rights).await.1.items("/v1/campaigns/a/leads").await;
        assert_eq!(
            Value::from_iter(leads.iter().map(|it| it["contact"]["name"].clone())),
            expected
        );
    }
    supervisor.ask("GET /v1/campaigns/a/leads?state=soon").await.refused(400, "state");
    supervisor.ask("GET /v1/campaigns/a/leads?cursor=1").await.refused(400, "cursor");
    supervisor.ask("GET /v1/campaigns/b/leads").await.refused(404, "campaign");
}

async fn later_pages_of_leads_count_toward_the_limit_on_reading(site: Site) {
    let numbers = Vec::from_iter((1_000..1_151).map(|number| format!("+1202555{number}")));
    site.campaign("a", "", &numbers.join("\n")).await;
    site.put("settings/security", "records_per_hour = 100", None).await.ok();
    let (_, supervisor) = site.user("sue", json!({ "roles": ["supervisor"] })).await;
    let mut path = "/v1/campaigns/a/leads".to_owned();
    let mut shown = Vec::new();
    for _ in 0..3 {
        let page = supervisor.get(&path).await;
        let items = page["items"].as_array().unwrap().iter();
        shown.extend(items.map(|it| it["contact"]["number"].as_str().unwrap().to_owned()));
        path = format!("/v1/campaigns/a/leads?cursor={}", page["next"].as_str().unwrap());
    }
    assert_eq!(shown, numbers[..150]);
    supervisor.ask(&format!("GET {path}")).await.refused(429, "READ_LIMIT");
    let audit = site.api.items("/v1/audit").await;
    assert_eq!(audit.iter().filter(|it| it["action"] == "lead.list").count(), 3);
}

async fn a_list_that_cannot_be_read_completely_holds_the_campaigns_that_use_it(site: Site) {
    site.campaign("a", "hours = '0-24'", "+12025550101\n+12025550102\n+12025550103\n+12025550104")
        .await;
    let upload = async |text: &str| {
        site.api.send_bytes("PUT /v1/do-not-call-lists/national?country=US", text.into()).await
    };
    upload("2025550101\n").await.ok();
    for (text, part) in [
        ("2025550102\n20255\n", "line 2"),
        ("2025550102,2026-11-02T10:15:00,A\n", "change list"),
        ("phone\n20255501*\n", "line 2"),
        ("phone,email\n2025550102,\n,a@example.com", "line 3"),
        ("phone,spouse\n2025550102,202 555 0104", "spouse"),
        ("phone,note\n2025550102,\"x\n2025550104,y", "line 2"),
        ("phone\n", "no numbers"),
        ("", "it is empty"),
    ] {
        upload(text).await.refused(400, part);
        site.api.ask("POST /v1/campaigns/a/start").await.refused(409, "national");
        assert!(site.dial("a", now()).await.is_err());
    }
    site.campaign("b", "hours = '0-24'\nlists = ['own']", "+12025550101\n+12025550105").await;
    site.api.ask("POST /v1/campaigns/b/start").await.refused(409, "own does not exist");
    site.api.send_bytes("PUT /v1/do-not-call-lists/own", "+12025550105".into()).await.ok();
    assert_eq!(site.ring("b", now(), Outcome::NotDialled).await, [WASHINGTON]);
    upload("Telephone\t Since\n1-202-555-0102\t2020\n202.555.0102\t2021").await.ok();
    site.api
        .send("POST /v1/do-not-call-requests", json!({ "number": "+1 202 555 0103" }))
        .await
        .ok();
    site.api.ask("DELETE /v1/do-not-call-lists/requests").await.refused(400, "only grows");
    assert_eq!(site.api.items("/v1/do-not-call-lists").await[0]["numbers"], 1);
    assert_eq!(site.ring("a", now(), Outcome::Busy).await, [WASHINGTON, "+12025550104"]);
    site.api.send("POST /v1/do-not-call-requests", json!({ "number": WASHINGTON })).await.ok();
    assert_eq!(site.ring("a", now() + HOUR, Outcome::Busy).await, ["+12025550104"]);
    // Two a day, and three in all.
    for (hours, count) in [(3, 0), (25, 1), (100, 0)] {
        assert_eq!(site.ring("a", now() + hours * HOUR, Outcome::Busy).await.len(), count);
    }
    assert_eq!(site.leads("a").await, ["1 done busy", "3 done do_not_call"]);
}

/// Sends the events of the call to a lead, the wrap-up first.
async fn report(
    site: &Site,
    began: Timestamp,
    index: u32,
    status: &str,
    ticket: Value,
    code: Option<&str>,
) {
    let id = call_id(index);
    let ticket_id = format!("CA{id}-1");
    let mut data = json!({ "call_id": id, "app": "line", "direction": "outbound-api", "to": format!("+1202555010{index}") });
    let with = |data: &Value, more: Value| {
        Value::from_iter(
            data.as_object().unwrap().clone().into_iter().chain(more.as_object().unwrap().clone()),
        )
    };
    let wrapped = json!({ "ticket": ticket_id, "agent": "anna", "code": code, "wrap_ms": 1 });
    site.receive(&[event("ticket.wrapped", &id, wrapped)]).await;
    let end = json!({ "status": status, "date_created": rfc3339(began), "end_time": rfc3339(began + SECOND / 1_000) });
    site.receive(&[event("program.ended", &id, with(&data, end))]).await;
    if ticket.is_object() {
        data = with(
            &data,
            json!({ "ticket": ticket_id, "queue": "sales", "entered_at": rfc3339(began) }),
        );
        site.receive(&[event("ticket.ended", &id, with(&data, ticket))]).await;
    }
}

async fn a_resumed_wrap_up_counts_only_for_the_agent_of_the_call(site: Site) {
    let (id, entered_at) = (call_id(1), rfc3339(now()));
    let ticket = json!({
        "ticket": format!("CA{id}-1"), "call_id": id, "app": "line", "from": "+12025550101",
        "queue": "sales", "entered_at": entered_at, "result": "answered", "agent": "anna",
    });
    site.receive(&[event("ticket.ended", &id, ticket)]).await;
    for (agent, is_stored) in [("other", false), ("anna", true)] {
        let wrapped =
            json!({ "ticket": format!("CA{id}-1"), "agent": agent, "wrap_ms": 1, "resumed": true });
        site.receive(&[event("ticket.wrapped", agent, wrapped)]).await;
        assert_eq!(
            site.desk.store.exists("SELECT id FROM wrap_up", vec![]).await.unwrap(),
            is_stored
        );
    }
}

async fn events_end_attempts_and_outcomes_decide_the_next(site: Site) {
    let leads = String::from_iter((1..=6).map(|index| format!("+1202555010{index}\n")));
    site.campaign("a", "hours = '0-24'\nmode = 'predictive'", &leads).await;
    site.campaign("b", "hours = '0-24'", WASHINGTON).await;
    site.api
        .send("PUT /v1/campaigns/b", json!({ "text": "queue = 'a'" }))
        .await
        .refused(409, "same queue");
    let began = now();
    assert_eq!(site.dial("a", began).await.unwrap().len(), 6);
    assert!(
        site.dial("a", began).await.unwrap().is_empty()
            && site.dial("b", began).await.unwrap().is_empty()
    );
    let report = |index, status, ticket, code| report(&site, began, index, status, ticket, code);
    report(1, "completed", json!({ "result": "answered", "wait_ms": 900 }), Some("Do not call"))
        .await;
    report(2, "completed", json!({ "result": "answered", "wait_ms": 2_100 }), Some("Follow-up"))
        .await;
    report(3, "completed", json!({ "result": "timeout" }), None).await;
    report(4, "completed", json!({ "result": "answered" }), Some("Voicemail")).await;
    report(5, "busy", Value::Null, None).await;
    collect(&site.desk, began + 4 * MINUTE).await.unwrap();
    let ended = [
        "1 done answered",
        "1 done unknown",
        "1 later abandoned",
        "1 later answered",
        "1 later busy",
        "1 later machine",
    ];
    assert_eq!(site.leads("a").await, ended);
    let today = &site.api.get("/v1/campaigns/a").await["campaign"]["today"];
    assert_eq!(
        json!([today["answered"], today["abandoned"], today["late"], today["is_suspended"]]),
        json!([3, 2, 1, true])
    );

    report(6, "no-answer", Value::Null, None).await;
    collect(&site.desk, now()).await.unwrap();
    assert_eq!(
        site.ring("a", now() + 5 * HOUR, Outcome::NotDialled).await,
        ["+12025550105", "+12025550106"]
    );
    assert!(site.ring("b", now() + DAY, Outcome::Busy).await.is_empty());
    assert_eq!(site.leads("b").await, ["1 done do_not_call"]);
    assert_eq!(site.api.items("/v1/campaigns/a/attempts").await.len(), 8);

    let mut events = super::site::call(7, "+12025550105", now(), &json!({}));
    events.last_mut().unwrap()["data"]["code"] = "Do not call".into();
    site.receive(&events).await;
    assert_eq!(site.ring("a", now() + 6 * HOUR, Outcome::Busy).await, ["+12025550106"]);
}

/// Dials the leads that are due, and reports congestion for each. Returns their number.
async fn congest(site: &Site, cause: &str) -> usize {
    let attempts = site.dial("a", now()).await.unwrap();
    for attempt in &attempts {
        let data = json!({
            "call_id": attempt.id, "app": "line", "direction": "outbound-api", "to": attempt.callee.number,
            "status": "failed", "congestion": cause, "date_created": rfc3339(now()), "end_time": rfc3339(now()),
        });
        site.receive(&[event("program.ended", &attempt.id, data)]).await;
    }
    collect(&site.desk, now()).await.unwrap();
    attempts.len()
}

async fn congestion_halves_the_rate_once_for_each_burst_and_the_rate_returns(site: Site) {
    let slowdown = async || site.api.get("/v1/campaigns/a").await["campaign"]["slowdown"].take();
    let rate = async || slowdown().await["calls_per_minute"].as_u64();
    for (burst, halved) in [150, 75, 37, 30, 30].into_iter().enumerate() {
        let leads = format!("+120255501{burst}1\n+120255501{burst}2");
        site.campaign("a", "hours = '0-24'\nmode = 'predictive'", &leads).await;
        advance_clock(SECOND / 1_000);
        assert_eq!(congest(&site, "carrier").await, 2);
        assert_eq!(rate().await, Some(halved));
    }
    assert_eq!(site.leads("a").await, ["10 later congestion"]);
    let finding = desk_operations::campaigns::check(&site.desk).await.unwrap_err().to_string();
    assert!(finding.contains("30 calls a minute, because the carrier refuses"), "{finding}");
    advance_clock(40 * SECOND);
    assert_eq!(slowdown().await, json!({ "cause": "carrier", "calls_per_minute": 120 }));
    advance_clock(30 * SECOND);
    assert_eq!(rate().await, None);
}

async fn only_the_carriers_fifth_refusal_in_a_row_costs_an_attempt(site: Site) {
    site.campaign("a", "hours = '0-24'\nmode = 'predictive'\nattempts = 2", WASHINGTON).await;
    let refuse_after = async |minutes: &[u32], cause| {
        for &minutes in minutes {
            advance_clock(minutes * MINUTE - SECOND);
            assert_eq!(congest(&site, cause).await, 0, "before {minutes} minutes");
            advance_clock(SECOND);
            assert_eq!(congest(&site, cause).await, 1, "after {minutes} minutes");
        }
        site.rows("lead").await[0]["attempts"].clone()
    };
    congest(&site, "carrier").await;
    assert_eq!(refuse_after(&[1, 4, 16], "carrier").await, 0);
    assert_eq!(refuse_after(&[64], "carrier").await, 1);
    assert_eq!(refuse_after(&[60, 5, 5, 5, 5, 5], "limit").await, 1);
    assert_eq!(refuse_after(&[5, 1], "carrier").await, 1);
    assert_eq!(refuse_after(&[4], "unreachable").await, 1);
    assert_eq!(refuse_after(&[5, 16], "carrier").await, 1);
    assert_eq!(refuse_after(&[64], "carrier").await, 2);
    assert_eq!(site.leads("a").await, ["1 done failed"]);
}

async fn hours_hold_in_every_zone_through_both_clock_changes(site: Site) {
    // Phoenix has no summer time. A Spanish mobile may be on the Canaries. The last one has moved to Denver.
    let leads =
        "phone,time zone\n+12025550101,\n+16025550101,\n+34612345678,\n+12025550102,America/Denver";
    site.campaign("a", "hours = '9-20'\nattempts_per_day = 1", leads).await;
    for (day, openings) in [
        ("2027-03-13", ["14:00", "16:00", "09:00", "16:00"]),
        ("2027-03-14", ["13:00", "16:00", "09:00", "15:00"]),
        ("2027-03-28", ["13:00", "16:00", "08:00", "15:00"]),
        ("2027-10-31", ["13:00", "16:00", "09:00", "15:00"]),
        ("2027-11-07", ["14:00", "16:00", "09:00", "16:00"]),
    ] {
        site.sql("UPDATE lead SET due_at = 0, ready_at = 0, attempts = 0").await;
        site.sql("DELETE FROM attempt").await;
        let mut called = std::collections::BTreeMap::new();
        for time in (7..=16)
            .map(|hour| at(&format!("{day}T{hour:02}:00Z")))
            .flat_map(|time| [time - SECOND / 1_000, time])
        {
            called.extend(
                site.ring("a", time, Outcome::Answered)
                    .await
                    .into_iter()
                    .map(|it| (it, rfc3339(time)[11..16].to_owned())),
            );
        }
        assert_eq!(
            [WASHINGTON, "+16025550101", "+34612345678", "+12025550102"]
                .map(|it| called[it].as_str()),
            openings,
            "{day}"
        );
    }
    // No call is begun so late that it could ring after the end.
    for (time, count) in
        [("2027-11-08T18:57Z", 4), ("2027-11-10T18:58Z", 3), ("2027-11-13T01:00Z", 1)]
    {
        site.sql("UPDATE lead SET due_at = 0, ready_at = 0, attempts = 0").await;
        assert_eq!(site.ring("a", at(time), Outcome::Answered).await.len(), count, "{time}");
    }
}

async fn a_market_pack_only_tightens_the_rules(site: Site) {
    for market in ["AE", "DE", "GB"] {
        site.put(&format!("market/{market}"), preset(market), None).await.ok();
    }
    site.campaign(
        "a",
        "hours = '0-24'\nmode = 'predictive'",
        "+97142345678\n+493023125901\n+442079460142",
    )
    .await;
    // It is Ramadan, when Dubai's hours begin at 10:00.
    for (time, count) in [("2027-02-15T05:30Z", 0), ("2027-02-15T06:00Z", 1)] {
        assert_eq!(site.ring("a", at(time), Outcome::Answered).await.len(), count);
    }
    assert_eq!(
        site.leads("a").await,
        ["1 done answered", "1 done market_forbids", "1 done no_consent"]
    );
}

async fn a_wrong_campaign_names_its_key(site: Site) {
    for (text, part) in [
        ("mode = 'power'", "mode"),
        ("mode = 'predictive'\nmessage = 'Sorry'", "a number to call back"),
        ("mode = 'agentless'", "or url"),
        ("hours = '9-5'", "9-5"),
        ("except = [{ days = 'easter' }]", "except[0]"),
        ("ring_s = 5", "15 to 60"),
        ("ceiling_percent = nan", "ceiling_percent"),
        ("retry_minutes = { bussy = 1 }", "bussy"),
        ("dispositions = { Sale = 'stop' }", "dispositions.Sale"),
        ("queue = '<x>'", "queue"),
        ("from = '555'", "from"),
        ("lists = ['a b']", "lists"),
        ("opt_out_key = 10", "opt_out_key"),
        ("opt_out_prompt = 'Press 9'", "{key}"),
    ] {
        site.api.send("PUT /v1/campaigns/a", json!({ "text": text })).await.refused(400, part);
    }
    site.put("campaign/a", preset("campaign"), None).await.ok();
    site.api.ask("POST /v1/campaigns/b/stop").await.refused(404, "campaign");
}

async fn a_skipped_row_still_withdraws_consent(site: Site) {
    let leads = format!("phone,consent\n{WASHINGTON},yes\n+12025550102,yes");
    site.campaign("a", "hours = '0-24'\nneeds_consent = true", &leads).await;
    let twice = format!("phone,consent\n{WASHINGTON},yes\n{WASHINGTON},no");
    let result = site.api.send_bytes("POST /v1/campaigns/a/leads", twice.into()).await.ok();
    assert_eq!(result["skipped"], 1);
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, ["+12025550102"]);
}

async fn the_predictive_dialler_counts_only_on_agents_who_are_in_calls(site: Site) {
    let mut queues = Vec::new();
    for (number, name, channel) in [(1, "a", "chat"), (2, "b", "voice")] {
        let leads = (0..8).map(|lead| format!("+120255501{number}{lead}\n"));
        let text = "hours = '0-24'\nmode = 'predictive'\ncalls_per_second = 100";
        site.campaign(name, text, &String::from_iter(leads)).await;
        // Earlier answers make room for abandoned calls.
        let answers = (0..500).map(|_| args![new_id(), name, "predictive", now(), "answered"]);
        let mut db = site.desk.store.write().await.unwrap();
        db.insert("attempt (id, campaign, mode, placed_at, result)", answers.collect())
            .await
            .unwrap();
        db.commit().await.unwrap();
        queues.push(
            json!({ "name": name, "open": true, "free_for_calls": 1, "talking_s": vec![60; 150],
            "channels": { channel: { "busy": 150 } } }),
        );
    }
    let router =
        MockRouter::start(move |_| vec![json!({ "type": "queues", "queues": queues })]).await;
    let mesh = format!("api = ['{}']\napi_token_file = 'app'", mock(accept).await.0);
    tokio::spawn(dialler::run(router.serve(&site, &mesh).await.desk));
    let sql = "SELECT COUNT(*) FROM attempt WHERE lead_id IS NOT NULL GROUP BY campaign ORDER BY campaign";
    let all_dialled = async {
        loop {
            match site.desk.store.all::<i64>(sql, args![]).await.unwrap() {
                counts if counts.len() == 2 => return counts,
                _ => tokio::time::sleep(SECOND / 50).await,
            }
        }
    };
    let counts = tokio::time::timeout(MINUTE, all_dialled).await.expect("a campaign does not dial");
    assert!(matches!(counts[..], [1, (5..)]), "{counts:?}");
}
