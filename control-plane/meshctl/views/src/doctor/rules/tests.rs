//! Each rule beside its nearest harmless neighbour. tests/tests/e2e/doctor has the real faults.

use std::collections::BTreeSet;

use serde_json::{Value, from_value, json};

use super::judge;
use crate::doctor::app_nodes::AppNode;
use crate::doctor::gather::{Facts, Member, Offset, PopStatus};

fn mesh(control: Value, pop: Value) -> Facts {
    let role = Some("leader".to_owned());
    let facts = Some(from_value(control).unwrap());
    let member = Member { name: "control-1".into(), role, facts, ..Member::default() };
    let site = PopStatus {
        name: "fra1".into(),
        facts: Some(from_value(pop).unwrap()),
        ..PopStatus::default()
    };
    let other = PopStatus { name: "iad1".into(), ..PopStatus::default() };
    Facts { has_quorum: true, members: vec![member], pops: vec![site, other], ..Facts::default() }
}

fn codes(facts: &Facts) -> String {
    let found = judge(facts);
    assert!(found.iter().all(|one| !one.evidence.is_empty()), "{found:?}");
    found.iter().map(|one| one.code).collect::<Vec<_>>().join(" ")
}

fn of_trunk(trunk: &Value) -> String {
    codes(&mesh(json!({}), json!({ "trunks": { "t": trunk } })))
}

/// Each line has the codes, or none, and the facts.
fn check(lines: &str, judge: fn(Value) -> String) {
    for line in lines.lines().filter(|line| line.contains('{')) {
        let (expected, facts) = line.split_at(line.find('{').unwrap());
        assert_eq!(judge(serde_json::from_str(facts).unwrap()), expected.trim(), "{facts}");
    }
}

#[test]
fn a_trunk_needs_a_pattern_and_is_mended_by_good_calls() {
    let lines = r#"
        no_audio {"examined":100,"symptoms":{"no_packets":{"count":5}}}
        {"examined":100,"symptoms":{"no_packets":{"count":4}}}
        {"examined":39,"symptoms":{"no_packets":{"count":1}}}
        no_audio {"examined":24,"symptoms":{"no_packets":{"count":20,"calls_since":4}}}
        {"examined":25,"symptoms":{"no_packets":{"count":20,"calls_since":5}}}
        no_audio {"examined":120,"symptoms":{"no_packets":{"count":10,"calls_since":20}}}
        {"symptoms":{"turned_away":{"count":9},"of_a_newer_version":{"count":9}}}
        large_invite_lost {"down":"x","reflection":{},"symptoms":{"large_unanswered":{"count":2,"cases":[{}]}}}
        registration_moved {"registration_moved":"x"}
        trunk_down {"down":"x","registration_moved":"x"}
        trunk_down {"down":"x","reflection":{"seconds_ago":9},"symptoms":{"large_unanswered":{"count":2,"cases":[{}]}}}
        {"reflection":{},"symptoms":{"large_unanswered":{"count":2,"cases":[{}]},"small_unanswered":{"count":1}}}
        private_address {"reflection":{"local":"10.0.0.1","seen":"192.0.2.1","told_sip":"192.0.2.1","told_media":"10.0.0.1"}}
        {"reflection":{"local":"10.0.0.1","seen":"192.0.2.1","told_sip":"pop.example","told_media":"192.0.2.1"}}
        {"reflection":{"local":"10.0.0.1","seen":"10.0.0.1","told_sip":"10.0.0.1","told_media":"10.0.0.2"}}
        ice_failed {"examined":100,"symptoms":{"ice_failed":{"count":5},"dtls_failed":{"count":4}}}
        dtls_failed {"examined":100,"symptoms":{"ice_failed":{"count":4},"dtls_failed":{"count":5}}}
        wrong_fingerprint {"examined":100,"symptoms":{"wrong_fingerprint":{"count":1}}}
        caller_id_refused {"examined":100,"symptoms":{"caller_id_refused":{"count":2}}}
        {"examined":100,"symptoms":{"caller_id_refused":{"count":1}}}
        few_answers {"sent":20,"failed":10}
        slow_setup {"sent":50,"failed":20,"slow":10}
        calls_refused {"attempts":20,"causes":{"no_route":{"count":10}}}
        {"attempts":200,"causes":{"no_route":{"count":10},"caller_cancelled":{"count":90}}}
        near_capacity {"calls":2,"limit":2}
    "#;
    check(lines, |trunk| of_trunk(&trunk));
}

#[test]
fn an_account_is_not_told_to_add_sources() {
    let symptoms = json!({ proto::symptom::Symptom::Stranger.name(): { "count": 1 } });
    let mut facts = mesh(json!({}), json!({ "trunks": { "t": { "symptoms": symptoms } } }));
    assert!(judge(&facts)[0].fix.contains("sources+="));
    facts.accounts.insert("t".into());
    assert!(judge(&facts)[0].fix.starts_with("A phone must send media"));
}

#[test]
fn timers_are_told_from_people() {
    let ended = |symptom: &str, hung_up: bool, ages: &[u64]| {
        let cases: Vec<_> =
            ages.iter().map(|age| json!({ "lasted_seconds": age, "hung_up": hung_up })).collect();
        of_trunk(&json!({ "symptoms": { symptom: { "count": ages.len(), "cases": cases } } }))
    };
    assert_eq!(ended("lasted_long", true, &[300, 899, 900, 410, 901]), "session_timeout");
    assert_eq!(ended("lasted_long", false, &[899, 900, 901]), "", "the other trunk hung up");
    assert_eq!(ended("lasted_long", true, &[300, 300, 301, 500, 700, 900]), "");
    assert_eq!(ended("lasted", true, &[32, 32, 31]), "ack_missing");
    assert_eq!(ended("lasted", true, &[45, 45, 45]), "", "an announcement");
    assert_eq!(ended("held", true, &[60, 60, 60, 7]), "cut_on_hold");
    assert_eq!(ended("held", true, &[2, 2, 2]), "", "transfers");
}

#[test]
fn a_pop_is_judged_by_its_limits() {
    let lines = r#"
        {"calls":89,"calls_limit":100,"unguarded":3,"counted":{"media_socket_full":{"count":3}}}
        near_capacity {"calls":90,"calls_limit":100}
        overloaded {"calls":90,"calls_limit":100,"counted":{"shed":{"count":1}}}
        {"busy_percent":49,"kernel_relay_obstacle":"x"}
        kernel_relay_unused {"busy_percent":50,"kernel_relay_obstacle":"x"}
        {"busy_percent":80,"calls":9,"counted":{"kernel_relay_suspensions":{"count":9}}}
        kernel_relay_unused {"busy_percent":80,"calls":9,"counted":{"kernel_relay_suspensions":{"count":10}}}
        media_ports_used_up {"ports_used":95,"ports_limit":100}
        poor_audio {"counted":{"bad_intervals":{"count":20},"rated_intervals":{"count":200}}}
        {"counted":{"bad_intervals":{"count":20},"rated_intervals":{"count":2000}}}
        residency_without_standby {"unguarded":2,"unguarded_by_residency":2}
        calls_unguarded view_stale link_down {"unguarded":1,"view_is_stale":true,"unreached":["iad1"]}
        disk_low bgp_feed_down {"host":{"disk_free_bytes":9},"silent_routers":["x"]}
        {"host":{"softirq_percent":{"cpu0":90},"conntrack_count":800,"conntrack_max":1000}}
        {"host":{"softirq_percent":{"cpu0":60,"cpu1":50}}}
        {"host":{"softirq_percent":{"cpu0":20,"cpu1":0}}}
        conntrack_full {"counted":{"conntrack_drops":{"count":1}}}
    "#;
    check(lines, |pop| codes(&mesh(json!({}), pop)));
    let mut facts = mesh(json!({}), json!({}));
    facts.pops[1].sickness = Some("late".into());
    assert_eq!(codes(&facts), "pop_sick");
    facts.pops[1].is_lost = true;
    assert_eq!(codes(&facts), "pop_lost");
    facts.pops[1].is_cordoned = true;
    assert_eq!(codes(&facts), "");
}

#[test]
fn failing_work_is_reported_unless_a_retry_has_not_failed_yet() {
    let lines = r#"
        app_failing {"activity":"app","count":1}
        speech_failing {"activity":"speech","count":1}
        callbacks_failing {"activity":"callback","count":1}
        {"activity":"prompt","count":1}
        prompt_unavailable {"activity":"prompt","count":2}
        {"activity":"copying","count":2}
        copies_missing {"activity":"copying","count":10}
        cdr_merge_failing {"activity":"cdr_claim","count":1}
        cdr_retention_failing {"activity":"cdr_retention","count":1}
        recording_dropped {"activity":"recording","count":1}
        {"activity":"upload","count":1}
        uploads_failing {"activity":"upload","count":2}
        {"activity":"delivery","count":1}
        outbox_failing {"activity":"delivery","count":2}
        outbox_backlog {"activity":"backlog","count":1}
        events_dropped {"activity":"queueing","count":1}
        {"activity":"of_a_newer_version","count":9}
    "#;
    check(lines, |one| codes(&mesh(json!({}), json!({ "process": { "failures": [one] } }))));
    let upload = json!({
        "activity": "upload", "count": 2, "subject": "/srv/calls", "detail": "Read-only file system",
    });
    let facts = mesh(json!({}), json!({ "process": { "failures": [upload] } }));
    assert!(judge(&facts)[0].fix.contains("ReadWritePaths=/srv/calls"));
}

#[test]
fn a_stopped_desk_is_named_once_and_no_fix_names_what_a_menu_lacks() {
    let judge_all = |failures: Value| {
        let mut facts = mesh(json!({}), json!({ "process": { "failures": failures } }));
        let desk = Some("https://desk.example.com".to_owned());
        facts
            .app_kinds
            .insert("line".into(), crate::doctor::app_nodes::AppKind { is_menu: true, desk });
        let found = judge(&facts);
        let is_misleading = |fix: &str| fix.contains("[[outbox]]") || fix.contains("apps set");
        assert!(!found.iter().any(|one| is_misleading(&one.fix)), "{found:?}");
        found.iter().map(|one| one.code).collect::<Vec<_>>().join(" ")
    };
    let events = |detail| json!({ "activity": "delivery", "subject": "app.line", "count": 2, "detail": detail });
    let call = |detail| json!({ "activity": "app", "subject": "line", "count": 1, "cause": "unreachable", "detail": detail });
    let lookup = call("lookup: https://desk.example.com: connection refused");
    for (failures, codes) in [
        (json!([lookup, events("connection refused")]), "desk_unreachable"),
        (json!([events("the webhook answered 502 Bad Gateway to event 1")]), "desk_unreachable"),
        (json!([events("the webhook answered 401 Unauthorized to event 1")]), "desk_refusing"),
        (
            json!([{ "activity": "delivery", "subject": "app.line", "count": 2, "http_status": 401 }]),
            "desk_refusing",
        ),
        (json!([events("the webhook answered 500 to event 1")]), "outbox_failing"),
        (json!([call("https://sounds.example.com: connection refused")]), "app_failing"),
        (json!([{ "activity": "backlog", "subject": "app.line", "count": 1 }]), "outbox_backlog"),
    ] {
        assert_eq!(judge_all(failures), codes);
    }
}

#[test]
fn one_lost_desk_is_one_finding_for_all_nodes() {
    let failure = json!({ "activity": "delivery", "subject": "app.line", "count": 2, "detail": "connection refused" });
    let report = json!({ "process": { "failures": [failure] } });
    let mut facts = mesh(json!({}), report.clone());
    facts.pops[1].facts = Some(from_value(report).unwrap());
    let desk = Some("https://desk.example.com".to_owned());
    facts
        .app_kinds
        .insert("line".into(), crate::doctor::app_nodes::AppKind { is_menu: true, desk });
    assert_eq!(codes(&facts), "desk_unreachable");
    assert!(judge(&facts)[0].fix.contains("restore --only desk"));
}

#[test]
fn a_crash_is_reported_with_the_calls_that_other_pops_took() {
    let mut facts = mesh(json!({}), json!({ "process": { "crashes": { "count": 1 } } }));
    assert_eq!(codes(&facts), "node_crashed");
    let takeovers = json!({ "takeovers": { "fra1": { "count": 3 }, "sin1": { "count": 5 } } });
    facts.pops[1].facts = Some(from_value(takeovers).unwrap());
    assert_eq!(judge(&facts)[0].calls_hurt, 3);
}

#[test]
fn apps_need_a_running_node_of_any_version() {
    let mut facts = mesh(json!({}), json!({}));
    facts.apps.push("desk".into());
    assert_eq!(codes(&facts), "no_app_node");
    facts.app_nodes.push(AppNode { name: "iad1--apps".into(), ..AppNode::default() });
    assert_eq!(codes(&facts), "");
    facts.app_nodes[0].is_lost = true;
    assert_eq!(codes(&facts), "app_node_lost no_app_node");
    facts.pops[1].is_lost = true;
    assert_eq!(codes(&facts), "pop_lost no_app_node");
}

#[test]
fn only_running_nodes_are_too_old() {
    let mut facts = mesh(json!({}), json!({}));
    facts.pops[0].version = meshctl_client::versions::OLDEST_PEER.into();
    assert_eq!(codes(&facts), "");
    facts.pops[1].version = "0.3.0".into();
    facts.members[0].version = "0.2.0".into();
    let version = "0.3.0".into();
    facts.app_nodes.push(AppNode { name: "apps1".into(), version, ..AppNode::default() });
    assert_eq!(codes(&facts), "node_too_old");
    assert_eq!(
        judge(&facts)[0].evidence,
        ["nodes: control-1 (0.2.0), iad1 (0.3.0), apps1 (0.3.0)"]
    );
    facts.members[0].version.clear();
    facts.pops[1].is_lost = true;
    facts.app_nodes[0].is_lost = true;
    assert!(!codes(&facts).contains("node_too_old"));
}

#[test]
fn a_warning_about_a_speech_engine_is_a_finding() {
    let lines = r#"
        speech_model {"speech_warnings":["[apps.speech] say has no model"]}
        speech_region {"speech_warnings":["say has no region, and line has --stay-in-domain"]}
        {}
    "#;
    check(lines, |node| {
        let mut facts = mesh(json!({}), json!({}));
        facts.app_nodes.push(AppNode { facts: from_value(node).unwrap(), ..AppNode::default() });
        codes(&facts)
    });
}

#[test]
fn a_stray_login_is_reported_only_to_who_asks_about_the_account() {
    fn with_login(login: Value) -> Facts {
        mesh(json!({}), json!({ "failed_logins": { "desk": login } }))
    }
    let lines = r#"
        {"count":2}
        login_failing {"count":3}
        {"count":9,"is_registered":true}
    "#;
    check(lines, |login| codes(&with_login(login)));
    let facts = Facts { subject: Some("desk".into()), ..with_login(json!({ "count": 1 })) };
    assert_eq!(codes(&facts), "login_failing");
}

#[test]
fn a_control_node_is_judged_by_disk_backup_and_certificate() {
    let lines = r#"
        {"sync_ms":99,"election_ms":400,"backup_lag_seconds":5}
        control_disk_slow disk_low {"sync_ms":100,"election_ms":400,"disk_is_low":true}
        backup_late {"backup_lag_seconds":99,"backup_is_late":true}
        certificate_ending {"certificate":{"left_seconds":80000,"lifetime_seconds":86400}}
        certificate_will_not_renew {"certificate":{"left_seconds":80000,"lifetime_seconds":86400,"renews_itself":true}}
        {"issues_certificates":true,"certificate":{"left_seconds":30000,"lifetime_seconds":86400,"renews_itself":true}}
        certificate_ending {"issues_certificates":true,"certificate":{"left_seconds":9,"lifetime_seconds":86400,"renews_itself":true}}
    "#;
    check(lines, |control| codes(&mesh(control, json!({}))));
}

#[test]
fn neither_a_slow_answer_nor_the_operators_clock_is_held_against_a_node() {
    let mut facts = mesh(json!({}), json!({}));
    let clock = |least_ms, most_ms| Some(Offset { least_ms, most_ms });
    facts.members[0].clock = clock(60_000, 60_010);
    facts.pops[0].clock = clock(60_000, 63_000);
    assert_eq!(codes(&facts), "");
    facts.members[0].clock = clock(-5, 5);
    assert_eq!(judge(&facts).iter().map(|one| &*one.node).collect::<Vec<_>>(), ["fra1"]);
}

#[test]
fn an_api_token_is_reported_14_days_before_it_expires() {
    for (left, total, expected) in [(13, 90, "api_token_ending"), (15, 90, ""), (6, 7, "")] {
        let token = meshctl_client::api_tokens::Lifetime {
            token_id: "00".into(),
            principal: "service/ci".into(),
            left_seconds: left * 86_400,
            total_seconds: total * 86_400,
        };
        let facts = Facts { api_tokens: vec![token], ..mesh(json!({}), json!({})) };
        assert_eq!(codes(&facts), expected, "{left} of {total} days");
    }
}

fn with_members(voters: usize, learners: usize) -> Facts {
    let member = |index: usize| Member {
        name: format!("control-{}", index + 1),
        role: Some("follower".into()),
        is_learner: index >= voters,
        facts: Some(from_value(json!({ "issues_certificates": index < 2 })).unwrap()),
        ..Member::default()
    };
    Facts { members: (0..voters + learners).map(member).collect(), ..mesh(json!({}), json!({})) }
}

fn notes(facts: &Facts) -> String {
    let describe =
        |one: mesh_host::diagnosis::Finding| format!("{} {}", one.code, one.evidence.concat());
    super::single_points(facts).into_iter().map(describe).collect::<Vec<_>>().join("; ")
}

#[test]
fn each_lax_setting_is_a_note_with_its_places_and_no_finding() {
    assert!(super::lax_settings(&mesh(json!({}), json!({}))).is_empty());
    let process = json!({ "lax_settings": ["limits.bans", "of.a_newer_version"] });
    let mut facts = mesh(json!({ "lax_settings": ["ca.signer"] }), json!({ "process": process }));
    for name in ["fra1--apps", "apps1"] {
        let report = Some(from_value(process.clone()).unwrap());
        facts.app_nodes.push(AppNode { name: name.into(), facts: report, ..AppNode::default() });
    }
    let email = vec!["oidc.trust_unverified_email".to_owned()];
    facts.web.lax_keys.push((mesh_host::lax::Program::Desk, email));
    let notes = super::lax_settings(&facts).into_iter().map(|note| {
        format!("{} at {}", note.sentence.split(' ').next().unwrap(), note.evidence.join(" "))
    });
    let expected = [
        "limits.bans at fra1 apps1",
        "ca.signer at control-1",
        "oidc.trust_unverified_email at this host's desk",
    ];
    assert_eq!(Vec::from_iter(notes), expected);
    assert!(!codes(&facts).contains("lax"));
}

#[test]
fn learners_are_a_finding_only_if_their_votes_would_make_three() {
    for (voters, learners, finding, note) in [
        (1, 0, "", "few_voters control-1; one_signer control-1"),
        (1, 1, "", "few_voters control-1"),
        (1, 2, "learners_waiting", "few_voters control-1"),
        (2, 1, "learners_waiting", "few_voters control-1, control-2"),
        (3, 2, "", ""),
    ] {
        let facts = with_members(voters, learners);
        assert_eq!((&*codes(&facts), &*notes(&facts)), (finding, note), "{voters} + {learners}");
    }
    assert!(super::single_points(&with_members(1, 1))[0].sentence.starts_with("Two hosts do not"));
    assert!(
        judge(&with_members(1, 3))[0]
            .fix
            .ends_with("promote 2 && meshctl control members promote 3")
    );
}

#[test]
fn trunks_centres_and_carriers_with_one_host_are_notes() {
    let mut facts = with_members(3, 0);
    let node = |name: &str, region: &str| AppNode {
        name: name.into(),
        region: region.into(),
        ..<_>::default()
    };
    facts.app_nodes = vec![node("fra1-apps", "eu"), node("iad1-apps", "us")];
    let centre = |regions: &[&str]| {
        let regions = regions.iter().map(|&region| region.into()).collect();
        let centre = proto::control::Centre { tenant: "acme".into(), regions, ..<_>::default() };
        Some(vec![crate::doctor::centres::CentreFacts { centre, ..<_>::default() }])
    };
    facts.centres = centre(&["eu"]);
    facts.trunks = ["carrier", "phone", "web"].map(|id| (id.into(), vec!["fra1".into()])).into();
    facts.accounts = ["phone".into(), "web".into()].into();
    facts.browser_trunks = ["web".into()].into();
    facts.inbound_trunks = ["carrier".into()].into();
    assert_eq!(
        notes(&facts),
        "trunk_one_pop carrier at fra1, web at fra1; centre_one_node acme at fra1-apps"
    );

    facts.centres = centre(&["eu", "us"]);
    facts.trunks.values_mut().for_each(|pops| pops.push("iad1".into()));
    assert_eq!(notes(&facts), "carrier_addresses carrier at fra1 and iad1");
    for (direction, expired, left) in [
        ("outbound", false, "fra1 and iad1"),
        ("inbound", true, "fra1 and iad1"),
        ("inbound", false, "iad1"),
    ] {
        use meshctl_client::trunks::failover::FailoverStatus;
        use meshctl_client::trunks::proof;
        let (pop, standby) = ("fra1".into(), "iad1".into());
        let tests = vec![proof::StoredTest { direction, pop, standby, expired, ..<_>::default() }];
        let proof = proof::Proof { result: "proved".into(), tests, ..<_>::default() };
        facts.failover = vec![FailoverStatus { trunk: "carrier".into(), proof, ..<_>::default() }];
        assert_eq!(notes(&facts), format!("carrier_addresses carrier at {left}"));
    }
    for site in &mut facts.pops {
        site.facts =
            Some(from_value(json!({ "trunks": { "carrier": { "attempts": 1 } } })).unwrap());
    }
    assert_eq!(notes(&facts), "");
}

#[test]
fn the_runbook_has_a_heading_for_each_code_and_no_other() {
    let rules = [
        include_str!("calls.rs"),
        include_str!("centres.rs"),
        include_str!("lax.rs"),
        include_str!("mesh.rs"),
        include_str!("notifications.rs"),
        include_str!("pairs.rs"),
        include_str!("phones.rs"),
        include_str!("pop.rs"),
        include_str!("callers.rs"),
        include_str!("credentials.rs"),
        include_str!("desk.rs"),
        include_str!("desk_status.rs"),
        include_str!("emergency.rs"),
        include_str!("process.rs"),
        include_str!("redundancy.rs"),
        include_str!("sites.rs"),
        include_str!("tls.rs"),
        include_str!("trunk.rs"),
        include_str!("web.rs"),
        include_str!("../../../../host/src/recovery/status.rs"),
        include_str!("../../../../../../proto/host/src/diagnosis/host.rs"),
    ];
    let rules = rules.concat().replace(" add(", "Finding::new(");
    let made = rules
        .split("Finding::new(")
        .filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
    let runbook = include_str!("../../../../../../docs/reference/findings.md");
    let headings = runbook.lines().filter_map(|line| line.strip_prefix("### "));
    let headings: BTreeSet<_> =
        headings.filter(|heading| !heading.contains(char::is_uppercase)).collect();
    assert_eq!(made.collect::<BTreeSet<_>>(), headings);
}
