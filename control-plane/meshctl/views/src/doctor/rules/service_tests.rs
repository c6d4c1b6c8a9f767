//! The problems of desk, the proxy, backups and passwords, as `meshctl health` sees them on a third machine.

use serde_json::{Value, from_value, json};

use crate::doctor::app_nodes::{AppKind, AppNode};
use crate::doctor::gather::{Facts, PopStatus};
use crate::doctor::health::Health;

const NAME: &str = "voice.example.com";
const URL: &str = "https://voice.example.com";

/// Two hosts. Each has the facts of its POP, and under `status` and `failures` those of its application node.
fn mesh(hosts: [Value; 2]) -> Facts {
    let mut facts = Facts { has_quorum: true, ..Facts::default() };
    for (name, host) in ["fra1", "iad1"].into_iter().zip(hosts) {
        let mut desk = json!({ "app": "line", "url": URL, "steady_seconds": 999 });
        for (key, value) in host["status"].as_object().into_iter().flatten() {
            desk[key] = value.clone();
        }
        let failures = host.get("failures").cloned().unwrap_or(json!([]));
        let report = from_value(json!({ "desks": [desk], "failures": failures })).unwrap();
        let node = AppNode { name: format!("{name}--apps"), facts: Some(report), ..<_>::default() };
        facts.app_nodes.push(node);
        let report = Some(from_value(host).unwrap());
        facts.pops.push(PopStatus { name: name.into(), facts: report, ..<_>::default() });
    }
    facts.app_kinds.insert("line".into(), AppKind { is_menu: true, desk: Some(URL.into()) });
    facts
}

/// Also checks that no problem has two findings.
#[track_caller]
fn problems(hosts: [Value; 2]) -> String {
    let health = Health::judge(mesh(hosts));
    let ids = Vec::from_iter(health.problems().into_keys());
    assert_eq!(ids.len(), health.findings.len(), "{:?}", health.findings);
    ids.join(" ")
}

fn proxy(seconds: u64, desk_error: Option<&str>) -> Value {
    let desk = json!({ "error": desk_error, "steady_seconds": seconds });
    json!({ "names": [NAME], "steady_seconds": 999, "desk": desk })
}

fn delivery(status: u16, first: u64, last: u64) -> Value {
    json!([{
        "activity": "delivery", "subject": "app.line", "count": 5, "http_status": status,
        "first_seconds_ago": first, "last_seconds_ago": last,
    }])
}

#[test]
fn a_stopped_desk_is_one_problem_from_the_end_of_a_restart_until_it_answers() {
    let stopped = |seconds: u64| {
        let status =
            json!({ "error": "it answers 502", "http_status": 502, "steady_seconds": seconds });
        let other = json!({ "status": status, "failures": delivery(502, seconds, 0) });
        let mut own = other.clone();
        own["proxy"] = proxy(seconds + 5, Some("refused"));
        [own, other]
    };
    assert_eq!(problems(stopped(29)), "");
    assert_eq!(super::judge(&mesh(stopped(29))).len(), 1, "the doctor shows the failed events");
    assert_eq!(problems(stopped(30)), "desk_unreachable/line");
    let found = super::judge(&mesh(stopped(30)));
    assert_eq!(found[0].evidence[0], "desk does not listen on fra1");

    // The POP has not looked again, the next delivery is not due, and no call has come.
    let status = json!({ "steady_seconds": 0 });
    let own = json!({ "status": status, "proxy": proxy(90, Some("refused")), "failures": delivery(502, 90, 9) });
    assert_eq!(problems([own, json!({ "status": status })]), "");
    let lookup = json!([{
        "activity": "app", "subject": "line", "count": 1, "cause": "unreachable", "detail": URL,
        "first_seconds_ago": 40, "last_seconds_ago": 40,
    }]);
    assert!(super::judge(&mesh([json!({ "failures": lookup }), json!({})])).is_empty());
}

#[test]
fn a_stopped_desk_concerns_each_of_its_apps_and_no_other() {
    let host = json!({ "status": { "error": "refused" } });
    let mut facts = mesh([host.clone(), host]);
    for (app, url, count) in [("survey", URL, 1), ("other", "https://other.example.com", 0)] {
        facts.apps.push(app.into());
        facts.app_kinds.insert(app.into(), AppKind { is_menu: true, desk: Some(url.into()) });
        facts.subject = Some(format!("app/{app}"));
        let found = crate::doctor::diagnose(&facts).unwrap().findings;
        assert_eq!(found.iter().filter(|one| one.code == "desk_unreachable").count(), count);
    }
}

#[test]
fn deliveries_that_keep_failing_count_although_desk_answers() {
    let failing = |status| problems([json!({ "failures": delivery(status, 90, 9) }), json!({})]);
    assert_eq!(failing(502), "desk_unreachable/line");
    assert_eq!(failing(500), "outbox_failing/fra1/app.line");
}

#[test]
fn a_database_a_secret_a_channel_and_one_of_two_instances_are_named() {
    let both = |host: Value| problems([host.clone(), host]);
    for status in [500, 503] {
        let down = json!({ "status": { "database_error": "it does not answer" } });
        let host = json!({ "status": down, "failures": delivery(status, 90, 0) });
        assert_eq!(both(host), "desk_database_down/line");
    }
    assert_eq!(
        both(json!({ "status": { "error": "x", "http_status": 401 } })),
        "desk_refusing/line"
    );
    let errors = json!({ "status": { "channel_errors": { "mail": "login", "shop": "token" } } });
    assert_eq!(
        both(json!({ "status": errors })),
        "channel_failing/line/mail channel_failing/line/shop"
    );
    let status = json!({ "error": "it answers 502", "http_status": 502 });
    let second = json!({ "proxy": proxy(60, Some("refused")), "status": status });
    assert_eq!(problems([json!({ "proxy": proxy(60, None) }), second]), "desk_instance_down/iad1");
}

#[test]
fn a_replicated_database_names_the_host_that_could_not_take_over() {
    let judge = |standbys: &[(&str, bool)], found: Value| {
        let standbys =
            standbys.iter().map(|(host, is)| json!({ "host": host, "is_synchronous": is }));
        let standbys = Vec::from_iter(standbys);
        let status = json!({ "active": "fra1", "standbys": standbys, "problems": found });
        let host =
            json!({ "proxy": proxy(60, None), "status": { "status": { "replication": status } } });
        problems([host.clone(), host])
    };
    let both = [("iad1", true), ("sin1", false)];
    assert_eq!(judge(&both, json!({})), "");
    assert_eq!(judge(&both, json!({ "iad1": "its etcd is down" })), "desk_replication/iad1");
    assert_eq!(judge(&[("sin1", true)], json!({})), "desk_replication/iad1");
    assert_eq!(judge(&[("iad1", true)], json!({})), "desk_replication");
    assert_eq!(judge(&[("iad1", false), ("sin1", false)], json!({})), "desk_no_standby");
}

#[test]
fn a_proxy_or_its_certificate_is_named_instead_of_the_desk_behind_it() {
    let with = |mut proxy: Value, seconds: u64| {
        proxy["names"] = json!([NAME]);
        proxy["steady_seconds"] = json!(seconds);
        let status = json!({ "error": "no connection", "steady_seconds": 60 });
        [json!({ "proxy": proxy, "status": status }), json!({ "status": status })]
    };
    let down = json!({ "error": "refused", "taken_port": 443 });
    assert_eq!(problems(with(down.clone(), 29)), "");
    assert_eq!(problems(with(down.clone(), 30)), "proxy_down/fra1");
    assert!(super::judge(&mesh(with(down, 30)))[0].sentence.contains("has its port 443"));
    let expired = json!({ "certificates": [{ "name": NAME, "error": "it has expired" }] });
    assert_eq!(problems(with(expired, 30)), "proxy_certificate/fra1/voice.example.com");
    assert_eq!(problems(with(json!({}), 0)), "", "the nodes have not asked again");
    assert_eq!(problems(with(json!({}), 60)), "desk_unreachable/line");
}

#[test]
fn the_backups_of_every_host_count_and_their_absence_is_only_a_note() {
    let with = |backup: Value| [json!({ "backup": backup }), json!({ "backup": {} })];
    assert_eq!(problems(with(json!({ "to": "/mnt", "error": "full" }))), "backup_failed/fra1");
    assert_eq!(
        problems(with(json!({ "to": "/mnt", "age_seconds": 200_000 }))),
        "backup_overdue/fra1"
    );
    assert_eq!(problems(with(json!({ "to": "/mnt", "age_seconds": 90_000 }))), "");
    assert_eq!(problems(with(json!({}))), "");
    let notes = |hosts| {
        let codes = super::single_points(&mesh(hosts)).into_iter().map(|note| note.code);
        Vec::from_iter(codes.filter(|code| code.starts_with("backup_")))
    };
    assert_eq!(notes(with(json!({}))), ["backup_one_host"]);
    let local = with(json!({ "to": "/var/backups", "is_on_data_disk": true }));
    assert_eq!((problems(local.clone()), notes(local)), (String::new(), vec!["backup_one_host"]));
    let skipped = with(json!({ "to": "/mnt", "error": "full", "lacks_space": true }));
    assert_eq!(super::judge(&mesh(skipped.clone()))[0].code, "backup_skipped");
    assert_eq!(problems(skipped), "backup_skipped/fra1");
    let mut hosts = with(json!({ "to": "s3://far" }));
    assert_eq!(notes(hosts.clone()), [""; 0]);
    hosts.iter_mut().for_each(|host| host["proxy"] = proxy(60, None));
    assert_eq!(notes(hosts), ["backup_schedule_one_host"]);
}

#[test]
fn a_refused_password_is_one_problem_until_any_pop_has_a_call_accepted() {
    let pop = |refusals: u64, status: u16, seconds_ago: u64| {
        let credentials =
            json!({ "refusals": refusals, "status": status, "seconds_ago": seconds_ago });
        let statuses = json!({ status.to_string(): refusals });
        let trunk = json!({ "credentials": credentials, "sent": refusals, "failed": refusals, "statuses": statuses });
        json!({ "trunks": { "telco": trunk } })
    };
    let unregistered = json!({ "trunks": { "telco": { "unregistered": "401" } } });
    let mut restored = pop(12, 403, 5);
    restored["trunks"]["telco"]["credentials"]["refusals"] = json!(0);
    restored["trunks"]["telco"]["failed_seconds_ago"] = json!(9);
    for (hosts, expected) in [
        ([pop(1, 401, 5_000), json!({})], "carrier_login/telco"),
        ([pop(12, 407, 5), pop(12, 403, 9)], "carrier_login/telco"),
        ([pop(1, 401, 5), unregistered], "carrier_login/telco"),
        ([pop(12, 401, 9), pop(0, 180, 5)], ""),
        ([pop(2, 403, 5), json!({})], ""),
        ([restored, json!({})], ""),
        ([pop(3, 403, 5), pop(0, 180, 9)], "carrier_login/telco"),
    ] {
        assert_eq!(problems(hosts), expected);
    }
}
