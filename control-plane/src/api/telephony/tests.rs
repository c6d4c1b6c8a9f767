//! The confinement, on stored objects that are made up. No URL is looked up or dialled.

use control_core::config;
use control_core::object::Object as _;
use proto::control::config_object::Kind;
use proto::control::{
    App, Centre, Challenge, ConfigChange, ConfigEntry, ConfigObject, Menu, MenuPrompt, MenuStep,
    Queue, Screening, Tenant,
};

use super::confinement::TenantObjects;
use super::principal_for;

const OPERATORS_URL: &str = "http://10.0.0.5/crm";

fn centre() -> Centre {
    Centre {
        tenant: "acme".into(),
        trunk: "acme-web".into(),
        regions: vec!["eu".into()],
        app: "line".into(),
        queues: [("support".into(), Queue::default())].into(),
        ..Centre::default()
    }
}

fn menu(id: &str, lookup: &str) -> App {
    let menu = Some(Menu { lookup: lookup.into(), ..Menu::default() });
    App { app_id: id.into(), menu, ..App::default() }
}

fn line() -> App {
    App {
        tenant: "acme".into(),
        events_url: "http://127.0.0.1:8080/mesh/events".into(),
        ..menu("line", OPERATORS_URL)
    }
}

fn change(kind: Kind, etag: &str) -> ConfigChange {
    let object = ConfigObject { kind: Some(kind) };
    ConfigChange { key: config::key(&object), etag: etag.into(), object: Some(object) }
}

fn deletion(key: &str) -> ConfigChange {
    ConfigChange { key: key.into(), etag: "1".into(), object: None }
}

fn stored() -> TenantObjects {
    let entry = |kind, set: &str| {
        let ConfigChange { key, etag, object } = change(kind, "1");
        ConfigEntry { key, etag, object, set: set.into() }
    };
    TenantObjects {
        tenant: "acme".into(),
        entries: vec![
            entry(Kind::Object(centre().to_any()), ""),
            entry(Kind::App(line()), ""),
            entry(Kind::App(menu("acme-git", "")), "main"),
        ],
        template: Some(App { secrets: vec!["the-secret".into()], ..line() }),
        trunks: vec!["pbx".into()],
        apps_with_tokens: vec!["line".into()],
        domain: None,
    }
}

/// Returns the reason and the message of the refusal, or nothing.
fn verdict(change: ConfigChange) -> String {
    let refusal = stored().check(&[change]).err();
    refusal.map(|it| format!("{} {}", it.reason, it.message)).unwrap_or_default()
}

#[track_caller]
fn assert_refused(change: ConfigChange, start: &str) {
    let verdict = verdict(change);
    assert!(verdict.starts_with(start), "{verdict:?}");
}

#[test]
fn only_the_tenants_centre_screening_and_menus_change() {
    let other = Centre { tenant: "other".into(), ..centre() };
    let screening = Screening { tenant: "other".into(), ..Screening::default() };
    for foreign in [
        change(Kind::Object(other.to_any()), "1"),
        change(Kind::Object(screening.to_any()), "0"),
        change(Kind::App(menu("other-line", "")), "1"),
        change(Kind::App(menu("unprefixed", "")), "0"),
        change(Kind::Tenant(Tenant { tenant: "acme".into(), ..Tenant::default() }), "1"),
        deletion("apps/other-line"),
        deletion("trunks/acme-web"),
        deletion("centres/acme"),
    ] {
        assert_refused(foreign, "PERMISSION_DENIED");
    }
    // The tenant acme-eu may have an app of this name.
    assert_refused(change(Kind::App(menu("acme-eu-line", "")), "1"), "ETAG_MISMATCH");
    assert_refused(deletion("apps/acme-eu-line"), "ETAG_MISMATCH");
    assert_refused(change(Kind::App(menu("line", "")), "2"), "ETAG_MISMATCH");
    assert_refused(deletion("apps/line"), "IN_USE");
    assert_refused(deletion("apps/acme-git"), "IN_SET apps/acme-git: it belongs to set main");
}

#[test]
fn the_operators_settings_stay() {
    let put = |centre: Centre| change(Kind::Object(centre.to_any()), "1");
    assert_eq!(verdict(put(Centre { skills: vec!["sales".into()], ..centre() })), "");
    for changed in [
        Centre { trunk: "other-web".into(), ..centre() },
        Centre { regions: Vec::new(), ..centre() },
        Centre { app: "other-line".into(), ..centre() },
    ] {
        assert_refused(put(changed), "PERMISSION_DENIED centres/acme: only an operator changes");
    }
    assert_eq!(verdict(change(Kind::App(line()), "1")), "");
    for changed in [
        App { reach: vec!["10.0.0.0/8".into()], ..line() },
        App { secrets: vec!["chosen-by-the-caller".into()], ..line() },
        App { events_url: "https://example.com".into(), ..line() },
        App { tenant: "other".into(), ..menu("line", "") },
        App { menu: None, ..line() },
    ] {
        assert_refused(change(Kind::App(changed), "1"), "PERMISSION_DENIED");
    }
    let exempt = |trunk: &str| {
        let exempt_trunks = vec![trunk.into()];
        let screening = Screening { tenant: "acme".into(), exempt_trunks, ..<_>::default() };
        change(Kind::Object(screening.to_any()), "0")
    };
    assert_eq!(verdict(exempt("pbx")), "");
    assert_refused(exempt("telco"), "INVALID screenings/acme: exempt_trunks");
}

#[test]
fn a_new_menu_gets_the_settings_of_the_centres_app() {
    let mut new = change(Kind::App(menu("acme-sales", "")), "0");
    assert_eq!(verdict(new.clone()), "");
    stored().complete(&mut new);
    let App { app_id, menu, .. } = menu("acme-sales", "");
    let expected = App { app_id, menu, secrets: vec!["the-secret".into()], ..line() };
    assert_eq!(new, change(Kind::App(expected), "0"));
}

#[test]
fn a_draft_gets_no_fallback_url_and_no_status_url() {
    let url = || OPERATORS_URL.to_owned();
    let template = Some(App { fallback_url: url(), status_url: url(), ..line() });
    let objects = TenantObjects { template, ..stored() };
    for (id, expected) in [("acme-draft-0123456789abcdef", ""), ("acme-draft-beer", OPERATORS_URL)]
    {
        let mut new = change(Kind::App(menu(id, "")), "0");
        objects.complete(&mut new);
        let Some(Kind::App(app)) = new.object.unwrap().kind else { panic!("{id} is no app") };
        assert_eq!([app.fallback_url, app.status_url], [expected; 2], "{id}");
        assert_eq!(app.events_url, line().events_url);
    }
}

#[test]
fn only_a_menu_that_records_gets_the_tenants_recording_store() {
    let objects = TenantObjects { domain: Some("acme-recordings".into()), ..stored() };
    for (record, expected) in [(false, ""), (true, "acme-recordings")] {
        let steps = vec![MenuStep { record, ..MenuStep::default() }];
        let app = App { menu: Some(Menu { steps, ..Menu::default() }), ..menu("line", "") };
        let mut new = change(Kind::App(app), "1");
        objects.complete(&mut new);
        let Some(Kind::App(app)) = new.object.unwrap().kind else { panic!("it is no app") };
        assert_eq!(app.domain_id, expected);
    }
}

#[test]
fn a_tenant_has_at_most_200_menus() {
    let new = |n: usize| change(Kind::App(menu(&format!("acme-{n}"), "")), "0");
    let check = |count| stored().check(&Vec::from_iter((0..count).map(new)));
    assert_eq!(check(198), Ok(()));
    assert_eq!(check(199).unwrap_err().reason, "LIMIT");
}

#[test]
fn a_new_url_is_public_or_has_the_origin_of_the_events() {
    for (url, is_allowed) in [
        ("https://crm.example.com:8443/a", true),
        ("http://127.0.0.1:8080/mesh/voicemail", true),
        (OPERATORS_URL, true),
        ("http://10.0.0.5/admin", false),
        ("http://127.0.0.1:8081/", false),
        ("http://crm.example.com/", false),
        ("https://192.0.2.1/", false),
        ("https://2130706433/", false),
        ("https://0x7f.1/", false),
        ("https://[::1]/", false),
        ("https://localhost/", false),
        ("https://LOCALHOST./", false),
        ("https://a.localhost/", false),
        ("https://crm.internal./", false),
        ("https://crm.example.com@10.0.0.5/", false),
    ] {
        let verdict = verdict(change(Kind::App(menu("acme-new", url)), "0"));
        assert_eq!(verdict.is_empty(), is_allowed, "{url}: {verdict}");
    }
}

#[test]
fn every_field_with_a_url_is_checked() {
    let url = || "http://10.0.0.6/".to_owned();
    let start = || MenuStep { name: "start".into(), ..MenuStep::default() };
    let prompts = vec![MenuPrompt { language: "en".into(), play: url(), ..<_>::default() }];
    for (step, field) in [
        (MenuStep { voicemail: url(), ..start() }, "voicemail"),
        (MenuStep { redirect: url(), ..start() }, "redirect"),
        (MenuStep { callback: url(), ..start() }, "callback"),
        (MenuStep { prompts, ..start() }, "play.en"),
    ] {
        let app = App { menu: Some(Menu { steps: vec![step], ..<_>::default() }), ..line() };
        let expected = format!("INVALID apps/line: step start: {field} must");
        assert_refused(change(Kind::App(app), "1"), &expected);
    }
    let queues = [("q".into(), Queue { hold_music: url(), ..Queue::default() })].into();
    let changed = change(Kind::Object(Centre { queues, ..centre() }.to_any()), "1");
    assert_refused(changed, "INVALID centres/acme: queues.q.hold_music");
    let empty = || Screening { tenant: "acme".into(), ..Screening::default() };
    let challenge = Some(Challenge { play: url(), ..Challenge::default() });
    for screening in
        [Screening { challenge, ..empty() }, Screening { redress_url: url(), ..empty() }]
    {
        assert_refused(change(Kind::Object(screening.to_any()), "0"), "INVALID");
    }
}

#[test]
fn the_principal_names_the_user_and_fits_an_audit_row() {
    let named = |user: &str| principal_for("service/desk-acme", user);
    assert_eq!(named("anna@example.com").unwrap(), "service/desk-acme for anna@example.com");
    assert_eq!(named(&"ä".repeat(100)).unwrap().len(), 128);
    assert!(named("a\nb").is_err());
}
