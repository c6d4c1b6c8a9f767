//! One check by person, for campaigns, agents' phones, call-backs and contacts.

use desk_operations::campaigns::outcomes::Outcome;
use desk_platform::mesh::submission::Tickets as _;
use desk_platform::store::args;
use desk_platform::{journal, now};
use desk_records::contacts::phone_hash;
use desk_voice::callbacks::submission::Callbacks;
use serde_json::{Value, json};

use super::contacts::import;
use super::site::{Client, OTHER_PHONE, PHONE, Site, event};

on_both!(
    a_refusal_for_one_number_holds_for_the_persons_others,
    a_new_number_ends_no_opt_out,
    a_number_that_0_4_0_has_listed_blocks_only_itself,
    an_opt_out_outlasts_a_write_of_0_4_0_and_a_restore,
    an_opt_out_by_key_covers_the_person_and_outlasts_an_erasure,
    an_opt_out_by_key_counts_once_whether_its_event_or_its_request_comes_first,
    only_those_who_see_a_persons_numbers_learn_which_is_listed,
    a_check_says_when_it_cannot_decide,
    a_call_in_spite_of_a_refusal_is_audited,
    a_refusal_after_its_request_drops_a_call_back,
    a_call_back_that_was_asked_for_after_a_refusal_is_made_and_audited,
);

const ALWAYS: &str = "hours = '0-24'";
const REFUSALS: [&str; 4] = ["list", "opt_out", "import", "field"];

async fn check(client: &Client, number: &str) -> Value {
    client.send("POST /v1/do-not-call-checks", json!({ "number": number })).await.ok()
}

async fn edit(site: &Site, contact: &str, profile: Value) {
    site.api.send(&format!("PUT /v1/contacts/{contact}"), json!({ "profile": profile })).await.ok();
}

async fn merge(site: &Site, contact: &str, into: &str) {
    site.api
        .send(&format!("POST /v1/contacts/{contact}/merge"), json!({ "into": into }))
        .await
        .ok();
}

async fn opt_out(site: &Site, number: &str) {
    site.api.send("POST /v1/do-not-call-requests", json!({ "number": number })).await.ok();
}

/// Takes one of [`REFUSALS`], and a contact with its only number.
async fn refuse(site: &Site, cause: &str, contact: &str, number: &str) {
    match cause {
        "list" => {
            drop(site.api.send_bytes("PUT /v1/do-not-call-lists/own", number.into()).await.ok())
        }
        "opt_out" => opt_out(site, number).await,
        "import" => drop(import(site, "", format!("phone,consent\n{number},no")).await.ok()),
        _ => edit(site, contact, json!({ "phones": [number], "tags": ["DNC"] })).await,
    }
}

/// Runs the statement with which 0.4.0 stores both an opt-out and a wrong number.
async fn list_as_0_4_0(site: &Site, number: &str) {
    let sql =
        "INSERT INTO do_not_call (id, list, upload) VALUES ($1, $2, '') ON CONFLICT DO NOTHING";
    let hash = phone_hash(&site.desk.keys, number);
    let mut db = site.desk.store.write().await.unwrap();
    journal::run(&mut db, sql, args![&hash, "requests"]).await.unwrap();
    db.commit().await.unwrap();
}

async fn restore_from_journal(site: &Site) {
    journal::flush(&site.desk).await.unwrap();
    site.sql("DELETE FROM do_not_call").await;
    site.sql("DELETE FROM journal").await;
    let mut db = site.desk.store.write().await.unwrap();
    journal::replay_all(&site.desk, &mut db).await.unwrap();
    db.commit().await.unwrap();
}

async fn ask_for_call_back(site: &Site, ticket: &str, number: &str) {
    let task = r#"{"entered_at":1000}"#;
    let fields = [("Ticket", ticket), ("QueueName", "a"), ("From", number), ("Task", task)];
    site.hook("/mesh/callback", &fields).await.ok();
}

/// Returns the actor and the subject of each.
async fn overrides(site: &Site) -> Vec<Value> {
    let rows = site.rows("audit").await.into_iter();
    let rows = rows.filter(|row| row["action"] == "do_not_call.override");
    rows.map(|row| json!([row["actor"], row["subject"]])).collect()
}

async fn a_refusal_for_one_number_holds_for_the_persons_others(site: Site) {
    for (index, cause) in REFUSALS.into_iter().enumerate() {
        let [refused, other] = [1, 2].map(|last| format!("+120255501{index}{last}"));
        let first = site.contact(json!({ "phones": [refused] })).await;
        refuse(&site, cause, &first, &refused).await;
        let second = site.contact(json!({ "phones": [other] })).await;
        let path = format!("/v1/contacts/{second}");
        assert!(site.api.get(&path).await["do_not_call"].is_null());
        merge(&site, &first, &second).await;

        site.campaign(cause, ALWAYS, &other).await;
        assert!(site.dial(cause, now()).await.unwrap().is_empty(), "{cause}");
        let names_cause = |it: &Value| it["reasons"].to_string().contains(&format!(":\"{cause}\""));
        assert!(names_cause(&check(&site.api, &other).await), "{cause}");
        let shown = site.api.get(&path).await["do_not_call"].take();
        assert_eq!(shown["numbers"], json!([other, refused]), "{cause}");
        assert!(names_cause(&shown), "{shown}");
    }
    site.campaign("unlisted", "hours = '0-24'\nlists = []", "+12025550102").await;
    assert_eq!(site.ring("unlisted", now(), Outcome::Answered).await, ["+12025550102"]);
}

async fn a_new_number_ends_no_opt_out(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE] })).await;
    opt_out(&site, PHONE).await;
    for phones in [json!([PHONE, OTHER_PHONE]), json!([OTHER_PHONE])] {
        edit(&site, &contact, json!({ "phones": phones })).await;
        assert_eq!(check(&site.api, OTHER_PHONE).await["lists"], json!(["requests"]), "{phones}");
    }
    site.contact(json!({ "phones": [PHONE] })).await;
    assert_eq!(check(&site.api, OTHER_PHONE).await["reasons"], json!([]));
}

async fn a_number_that_0_4_0_has_listed_blocks_only_itself(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE, OTHER_PHONE] })).await;
    let path = format!("/v1/contacts/{contact}");
    let reasons = json!([{ "cause": "suppressed", "list": "requests", "number": PHONE }]);
    let expected = json!({ "numbers": [PHONE], "reasons": reasons });
    list_as_0_4_0(&site, PHONE).await;
    assert_eq!(site.api.get(&path).await["do_not_call"], expected);
    restore_from_journal(&site).await;
    assert_eq!(site.api.get(&path).await["do_not_call"], expected);
    site.campaign("a", ALWAYS, &format!("{PHONE}\n{OTHER_PHONE}")).await;
    assert_eq!(site.ring("a", now(), Outcome::Answered).await, [OTHER_PHONE]);
}

async fn an_opt_out_outlasts_a_write_of_0_4_0_and_a_restore(site: Site) {
    site.contact(json!({ "phones": [PHONE, OTHER_PHONE] })).await;
    list_as_0_4_0(&site, PHONE).await;
    opt_out(&site, PHONE).await;
    list_as_0_4_0(&site, OTHER_PHONE).await;
    let before = check(&site.api, PHONE).await["reasons"].take();
    assert_eq!([&before[0]["cause"], &before[1]["cause"]], ["opt_out"; 2]);
    restore_from_journal(&site).await;
    assert_eq!(check(&site.api, PHONE).await["reasons"], before);
}

async fn an_opt_out_by_key_covers_the_person_and_outlasts_an_erasure(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE, OTHER_PHONE] })).await;
    ask_for_call_back(&site, "t", OTHER_PHONE).await;
    site.campaign("a", ALWAYS, PHONE).await;
    let attempt = site.dial("a", now()).await.unwrap().remove(0).id;
    let fields = [("Direction", "outbound-api"), ("To", PHONE), ("Digits", "9")];
    assert_eq!(site.hook(&format!("/mesh/opt-out/{attempt}"), &fields).await.status, 200);
    assert_eq!(site.rows("callback").await, []);
    site.api.ask(&format!("POST /v1/contacts/{contact}/erasure")).await.ok();
    site.run_jobs(now()).await;
    assert_eq!(check(&site.api, OTHER_PHONE).await["reasons"][0]["cause"], "opt_out");
}

async fn an_opt_out_by_key_counts_once_whether_its_event_or_its_request_comes_first(site: Site) {
    site.campaign("a", ALWAYS, &format!("{PHONE}\n{OTHER_PHONE}")).await;
    let attempts = site.dial("a", now()).await.unwrap();
    for (attempt, is_request_first) in attempts.iter().zip([false, true]) {
        let to = attempt.callee.number.as_str();
        let input = |name: &str| [event("program.input", name, json!({ "name": name, "to": to }))];
        site.receive(&input("survey")).await;
        assert_eq!(check(&site.api, to).await["lists"], json!([]));
        let path = format!("/mesh/opt-out/{}", attempt.id);
        let fields = [("Direction", "outbound-api"), ("To", to), ("Digits", "9")];
        if is_request_first {
            site.hook(&path, &fields).await;
        }
        site.receive(&input(&format!("opt-out.{}", attempt.id))).await;
        assert_eq!(check(&site.api, to).await["lists"], json!(["requests"]));
        assert!(site.hook(&path, &fields).await.text().contains("<Hangup/>"));
    }
    let audit = site.rows("audit").await;
    assert_eq!(audit.iter().filter(|row| row["action"] == "do_not_call.add").count(), 2);
}

async fn only_those_who_see_a_persons_numbers_learn_which_is_listed(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE, OTHER_PHONE] })).await;
    refuse(&site, "list", &contact, PHONE).await;
    let listed = |number: Value| json!([{ "cause": "list", "list": "own", "number": number }]);
    let path = format!("/v1/contacts/{contact}");
    assert_eq!(site.api.get(&path).await["do_not_call"]["reasons"], listed(json!(PHONE)));
    let (_, olga) = site.user("olga", json!({ "roles": ["agent"], "is_outsourced": true })).await;
    let hidden = listed(Value::Null);
    assert_eq!(check(&olga, OTHER_PHONE).await["reasons"], hidden);
    assert_eq!(olga.get(&path).await["do_not_call"], json!({ "numbers": [], "reasons": hidden }));
}

async fn a_check_says_when_it_cannot_decide(site: Site) {
    assert_eq!(check(&site.api, PHONE).await["is_complete"], true);
    let list = "/v1/do-not-call-lists/own";
    assert_eq!(site.api.send_bytes(&format!("PUT {list}"), "2.02555E+9".into()).await.status, 400);
    assert_eq!(check(&site.api, PHONE).await["is_complete"], false);
    site.api.ask(&format!("DELETE {list}")).await.ok();

    let minor = json!({ "profile": { "phones": [PHONE, OTHER_PHONE] }, "is_minor": true });
    let minor = site.api.send("POST /v1/contacts", minor).await.id();
    refuse(&site, "list", &minor, OTHER_PHONE).await;
    assert_eq!(check(&site.api, PHONE).await["is_complete"], true);
    let keyless = site.sibling(&|text| text.replace("minors_key = 'minors'", "")).await;
    let found = check(&keyless.api, PHONE).await;
    assert_eq!(json!([found["is_complete"], found["lists"]]), json!([false, ["own"]]));
}

async fn a_call_in_spite_of_a_refusal_is_audited(site: Site) {
    let (anna, agent) = site.user("anna", json!({ "roles": ["agent"] })).await;
    let contact = site.contact(json!({ "phones": [PHONE], "tags": ["DNC"] })).await;
    for number in [PHONE, OTHER_PHONE, "*6700012025550147"] {
        let reply = agent.send("POST /v1/do-not-call-overrides", json!({ "number": number })).await;
        assert!(reply.status == 200 && !reply.text().contains(&contact), "{}", reply.text());
    }
    let mut rows = overrides(&site).await;
    rows.sort_by_key(|row| row[1] == "");
    assert_eq!(rows, [json!([anna, contact]), json!([anna, ""])]);
}

async fn a_refusal_after_its_request_drops_a_call_back(site: Site) {
    for (index, cause) in REFUSALS.into_iter().enumerate().rev() {
        let [refused, other] = [1, 2].map(|last| format!("+120255501{index}{last}"));
        let first = site.contact(json!({ "phones": [refused] })).await;
        merge(&site, &first, &site.contact(json!({ "phones": [other] })).await).await;
        ask_for_call_back(&site, cause, &other).await;
        refuse(&site, cause, &first, &refused).await;
        // An uploaded list is about calls that nobody has asked for.
        assert_eq!(site.rows("callback").await.len(), usize::from(cause == "list"), "{cause}");
    }
}

async fn a_call_back_that_was_asked_for_after_a_refusal_is_made_and_audited(site: Site) {
    let contact = site.contact(json!({ "phones": [PHONE] })).await;
    for cause in REFUSALS {
        refuse(&site, cause, &contact, PHONE).await;
    }
    ask_for_call_back(&site, "refused", PHONE).await;
    ask_for_call_back(&site, "other", OTHER_PHONE).await;
    // A nightly import repeats the refusal.
    refuse(&site, "import", &contact, PHONE).await;
    for ticket in ["refused.1", "refused.1", "other.1"] {
        assert!(Callbacks::describe(&site.desk, ticket).await.unwrap().is_some(), "{ticket}");
        let update = serde_json::from_value(json!({ "ticket": ticket, "state": "active" }));
        Callbacks::handle_state(&site.desk, &update.unwrap()).await.unwrap();
    }
    assert_eq!(overrides(&site).await, [json!(["caller", contact])]);
}
