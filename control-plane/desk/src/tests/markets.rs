//! The market packs' rules for campaigns, and the opt-out by key.

use desk_operations::campaigns::outcomes::Outcome;
use desk_operations::campaigns::{check, dialler};
use desk_platform::mesh::hooks::Form;
use desk_platform::{DAY, now};
use proto::centre::QueueStatus;
use serde_json::json;

use super::campaigns::at;
use super::providers::{accept, mock};
use super::router::MockRouter;
use super::site::{OTHER_PHONE, PHONE, Site, preset, wait_until};

on_both!(
    a_message_offers_the_opt_out_by_key,
    the_us_needs_a_recent_registry_and_its_limits,
    spain_needs_its_caller_id,
    france_bars_holidays_and_a_fifth_call_in_30_days,
);

impl Site {
    /// Stores a built-in pack, with hours that do not depend on when the test runs.
    async fn market(&self, name: &str) {
        let lines = preset(name).lines().filter(|line| !line.starts_with("hours"));
        self.put(&format!("market/{name}"), &Vec::from_iter(lines).join("\n"), None).await.ok();
    }

    async fn edit_campaign(&self, text: &str) {
        let text = format!("hours = '0-24'\nmessage = 'Example, 555 0100'\n{text}");
        self.api.send("PUT /v1/campaigns/a", json!({ "text": text })).await.ok();
    }
}

async fn a_message_offers_the_opt_out_by_key(site: Site) {
    site.put("market/US", "needs_legal_review = true\ncalling.needs_opt_out = true", None)
        .await
        .ok();
    let leads = |number| format!("phone,consent,language\n{number},yes,de");
    let agentless = "hours = '0-24'\nmode = 'agentless'";
    let silent = format!("{agentless}\noffers_opt_out = false");
    site.campaign("a", "hours = '0-24'\nmode = 'predictive'", &leads(PHONE)).await;
    site.campaign("b", &silent, &leads(OTHER_PHONE)).await;
    site.campaign("c", &silent, &leads("+493023125902")).await;
    let queue = QueueStatus { name: "a".into(), open: true, free_for_calls: 1, ..<_>::default() };
    let queues = json!({ "type": "queues", "queues": [queue] });
    let router = MockRouter::start(move |_| vec![queues.clone()]).await;
    let (api, requests) = mock(accept).await;
    let mesh = format!("api = ['{api}']\napi_token_file = 'app'");
    tokio::spawn(dialler::run(router.serve(&site, &mesh).await.desk));
    let find_document = |number: &str| {
        let requests = requests.lock().unwrap().clone();
        let bodies = requests.iter().map(|request| request.split_once('\n').unwrap().1);
        let mut forms = bodies.map(|body| serde_urlencoded::from_str::<Form>(body).unwrap());
        let form = forms.find(|form| form.get("To").is_some_and(|to| to == number));
        form.map(|form| form["Twiml"].clone())
    };
    let document = async |number: &str| {
        wait_until(async || find_document(number).is_some()).await;
        find_document(number).unwrap()
    };
    assert!(document(OTHER_PHONE).await.contains("<Gather"));
    assert!(!document("+493023125902").await.contains("<Gather"));
    let document = document(PHONE).await;
    let (_, gather) = document.split_once("</Enqueue><Gather").unwrap();
    assert!(gather.contains("555 0100</Say>") && gather.contains("die 9.</Say></Gather>"));

    let path = gather.split_once(":8445").unwrap().1.split(['#', '"']).next().unwrap();
    let press = async |key| {
        let fields = [("Direction", "outbound-api"), ("To", PHONE), ("Digits", key)];
        site.hook(path, &fields).await.text()
    };
    assert!(press("1").await.ends_with(gather) && !site.is_listed(PHONE).await);
    assert!(press("9").await.ends_with("nicht mehr an.</Say><Hangup/></Response>"));
    assert!(site.is_listed(PHONE).await);
    assert_eq!(site.api.items("/v1/campaigns/a/attempts").await[0]["disposition"], "Do not call");
    assert!(
        press("9").await.ends_with("<Hangup/></Response>"),
        "a node's retry gets the same reply"
    );
    let rows = site.rows("audit").await;
    assert_eq!(rows.iter().filter(|row| row["actor"] == "lead").count(), 1);
}

async fn the_us_needs_a_recent_registry_and_its_limits(site: Site) {
    site.market("US").await;
    let text = "hours = '0-24'\nmode = 'predictive'\nconnect_s = 3";
    site.campaign("a", text, &format!("+12025550101\n{OTHER_PHONE}\n{PHONE}")).await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, [PHONE]);
    assert_eq!(site.leads("a").await, ["1 done answered", "2 later market_limits"]);
    for (text, result) in [("ceiling_percent = 3.5", "market_limits"), ("", "market_registry")] {
        site.edit_campaign(&format!("mode = 'predictive'\nlists = []\n{text}")).await;
        assert!(site.dial("a", now()).await.unwrap().is_empty());
        assert!(check(&site.desk).await.unwrap_err().to_string().contains(result));
    }
    let upload = "PUT /v1/do-not-call-lists/us-registry-202";
    site.api.send_bytes(upload, "+12025550101".into()).await.ok();
    assert_eq!(site.ring("a", now() + 30 * DAY, Outcome::Busy).await, [OTHER_PHONE]);
    assert!(site.dial("a", now() + 32 * DAY).await.unwrap().is_empty());
    let leads = ["1 done answered", "1 done do_not_call", "1 later market_registry"];
    assert_eq!(site.leads("a").await, leads);
}

async fn spain_needs_its_caller_id(site: Site) {
    site.market("ES").await;
    site.campaign("a", "hours = '0-24'", "phone,consent\n+34612345678,yes").await;
    assert!(site.dial("a", now()).await.unwrap().is_empty());
    assert_eq!(site.leads("a").await, ["1 later market_caller_id"]);
    site.edit_campaign("from = '+34400123456'").await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, ["+34612345678"]);
}

async fn france_bars_holidays_and_a_fifth_call_in_30_days(site: Site) {
    site.put("market/FR", preset("FR"), None).await.ok();
    site.put("market/AU", preset("AU"), None).await.ok();
    site.campaign("a", "attempts = 20", "phone,consent\n+33199001200,yes").await;
    // Easter Monday and Ascension Day are holidays.
    for (day, calls) in [
        ("03-29", 0),
        ("04-12", 1),
        ("04-13", 1),
        ("04-14", 1),
        ("05-06", 0),
        ("05-07", 1),
        ("05-10", 0),
        ("05-13", 1),
        ("07-14", 0),
    ] {
        site.sql("UPDATE lead SET due_at = 0").await;
        let called = site.ring("a", at(&format!("2027-{day}T09:00Z")), Outcome::Busy).await;
        assert_eq!(called.len(), calls, "{day}");
    }
}

#[tokio::test]
async fn asian_markets_need_consent_and_keep_their_hours() {
    let site = Site::start(false).await;
    let [id, jp, my, sa, th, vn] = [
        "+62215550123",
        "+81312345678",
        "+60323856789",
        "+966112345678",
        "+6621234567",
        "+842438251234",
    ];
    for market in ["ID", "JP", "MY", "SA", "TH", "VN"] {
        site.put(&format!("market/{market}"), preset(market), None).await.ok();
    }
    let all = [id, jp, my, sa, th, vn];
    let leads =
        |consent| format!("phone,consent\n{}", all.map(|it| format!("{it},{consent}\n")).concat());
    site.campaign("a", "hours = '0-24'\nattempts = 20\nattempts_per_day = 10", &leads("yes")).await;
    for (time, barred) in [
        // At 07:30 in Hanoi.
        ("08-16T00:30", &[id, vn][..]),
        ("08-16T03:00", &[]),
        // Vietnam allows one call a day.
        ("08-16T05:00", &[vn]),
        // Indonesia's Independence Day.
        ("08-17T05:00", &[id]),
        // At 21:30 in Tokyo.
        ("08-18T12:30", &[id, jp, vn]),
    ] {
        site.sql("UPDATE lead SET due_at = 0").await;
        let called = site.ring("a", at(&format!("2027-{time}Z")), Outcome::Busy).await;
        let left_out = all.into_iter().filter(|number| !called.iter().any(|it| it == number));
        assert_eq!(Vec::from_iter(left_out), barred, "{time}");
    }
    site.campaign("b", "hours = '0-24'", &leads("")).await;
    assert_eq!(site.ring("b", at("2027-08-20T03:00Z"), Outcome::Busy).await, [jp]);
}
