//! Carol's trunk at sin1 accepts only own numbers as the caller ID.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::control::{Route, TenantGrants};
use proto::symptom::Symptom;
use proto::time::Instant;

use super::*;

const ABROAD: &str = "+6561234567";
const OF_OTHER_TENANT: &str = "+493023125100";
const OWN_ONLY: &str = "identity.own_caller_only=true identity.trust=both";

impl Scene {
    fn configure(&mut self, name: &str, settings: &str) {
        self.change_trunk(name, |trunk| {
            settings.split_whitespace().for_each(|it| proto::profile::set(trunk, it).unwrap());
        });
    }

    /// Returns the INVITE of Alice's call that reaches Carol, who is busy.
    fn call_carol(&mut self, from: &str, to: &str, lines: &[&str]) -> String {
        self.dial("alice", from, to, lines);
        self.play("wait 50ms");
        self.serve(&Ok(self.certificate.clone()));
        self.play("wait 50ms");
        let invite = self.invite_at("carol").unwrap_or_else(|| panic!("{}", self.world.trace));
        self.play("carol rejects 486; wait 1s");
        invite
    }
}

fn start(alice: &str) -> Scene {
    let mut scene = Scene::new();
    scene.configure("alice", alice);
    scene.configure("carol", OWN_ONLY);
    scene.allocate(OF_OTHER_TENANT, "other", "dave");
    scene.allocate(&extension(50), "acme", "carol");
    scene
}

/// Returns the user part of an address header.
fn user_in<'a>(invite: &'a str, header: &str) -> &'a str {
    let line = invite.lines().find(|line| line.starts_with(header)).unwrap_or_default();
    line.split_once("sip:").and_then(|(_, uri)| uri.split('@').next()).unwrap_or_default()
}

#[test]
fn a_number_that_is_routed_to_the_trunk_shows_itself_and_the_cdrs_keep_the_caller() {
    for privacy in ["Privacy: none", "Privacy: id"] {
        let mut scene = start("identity.trust=both");
        let asserted = format!("P-Asserted-Identity: \"Anna\" <sip:{CALLER}@carrier>");
        let invite = scene.call_carol(CALLER, &extension(50), &[&asserted, privacy]);

        assert_eq!(user_in(&invite, "From:"), extension(50));
        assert_eq!(user_in(&invite, "P-Asserted-Identity:"), extension(50));
        assert!([CALLER, "Anna", "Privacy"].iter().all(|it| !invite.contains(it)), "{invite}");
        let recorded = scene.world.cdrs.iter();
        let recorded =
            recorded.map(|cdr| (cdr.from.as_ref().unwrap().as_str(), cdr.details.withheld));
        assert_eq!(Vec::from_iter(recorded), [(CALLER, privacy == "Privacy: id"); 2]);
    }
}

#[test]
fn a_call_of_a_pbx_shows_the_best_own_number() {
    const TRUSTED: &str = "identity.trust=in";
    const DEFAULT: &str = "identity.trust=in identity.default_caller=+41446681811";
    const ALLOWED: &str = "identity.allowed_callers=+414466818";
    let [first, second] = [extension(1), extension(2)];
    let by = |numbers: &[&str]| {
        let entries = numbers.iter().rev().map(|number| format!("<tel:{number}>"));
        format!("Diversion: {}", entries.collect::<Vec<_>>().join(", "))
    };
    let direct = || "Subject: not forwarded".to_owned();
    for (alice, from, line, shown) in [
        (TRUSTED, &*second, by(&[&first]), &*second),
        (TRUSTED, CALLER, by(&[&first, &second]), &first),
        (TRUSTED, CALLER, by(&["+12025550199", &second]), &second),
        (TRUSTED, CALLER, by(&[OF_OTHER_TENANT, &second]), &second),
        ("", CALLER, by(&[&second]), &second),
        (DEFAULT, CALLER, by(&[&second]) + ";privacy=full", "+41446681811"),
        (DEFAULT, CALLER, direct(), "+41446681811"),
        (ALLOWED, "+41446681800", direct(), "+41446681800"),
        (ALLOWED, CALLER, by(&["+41446681822"]), "+41446681822"),
        // Nothing says whose call it is.
        (TRUSTED, CALLER, direct(), CALLER),
    ] {
        let invite = start(alice).call_carol(from, ABROAD, &[&line]);
        assert_eq!(user_in(&invite, "From:"), shown, "{alice} with {line}");
        assert_eq!(invite.contains(from), from == shown, "{invite}");
    }
}

#[test]
fn without_a_dialled_number_the_tenants_closest_one_is_shown() {
    let mut scene = start("");
    scene.allocate("+6561230000", "acme", "alice");
    assert_eq!(user_in(&scene.call_carol(CALLER, ABROAD, &[]), "From:"), "+6561230000");

    // The grant of the trunk counts before its numbers, and before what it says of a forwarding.
    let trunk_ids = vec!["alice".into()];
    let grants = TenantGrants { tenant: "other".into(), trunk_ids, ..<_>::default() };
    scene.world.publish(Kind::Grants(grants));
    let invite = scene.call_carol(CALLER, ABROAD, &[&format!("Diversion: <tel:{HOTLINE}>")]);
    assert_eq!(user_in(&invite, "From:"), OF_OTHER_TENANT);
}

#[test]
fn a_trunk_that_tenants_share_shows_the_number_of_neither_by_guess() {
    let mut scene = start("");
    scene.allocate("+6561230000", "acme", "alice");
    scene.allocate("+6561230001", "other", "alice");
    assert_eq!(user_in(&scene.call_carol(CALLER, ABROAD, &[]), "From:"), CALLER);

    for tenant in ["acme", "other"] {
        let trunk_ids = vec!["alice".into()];
        let grants = TenantGrants { tenant: tenant.into(), trunk_ids, ..<_>::default() };
        scene.world.publish(Kind::Grants(grants));
    }
    assert_eq!(user_in(&scene.call_carol(CALLER, ABROAD, &[]), "From:"), CALLER);
    let invite =
        scene.call_carol(CALLER, ABROAD, &[&format!("Diversion: <tel:{OF_OTHER_TENANT}>")]);
    assert_eq!(user_in(&invite, "From:"), OF_OTHER_TENANT);
}

#[test]
fn an_emergency_call_shows_the_callers_own_number_or_the_nearest_of_that_country() {
    const MUNICH: &str = "+498999998000";
    let mut scene = start("identity.trust=in");
    scene.allocate(MUNICH, "acme", "alice");
    for prefix in ["49112", "44999"] {
        scene.world.publish(Kind::Route(Route {
            route_id: proto::emergency::route_id(prefix),
            prefix: prefix.into(),
            candidates: vec![RouteCandidate::new("carol", 0, 1)],
            policy: None,
        }));
    }
    let forwarded = format!("Diversion: <tel:{HOTLINE}>");
    for (from, to, lines, shown) in [
        (MUNICH, "+49112", &["Privacy: id"][..], MUNICH),
        (MUNICH, "+49112", &["Privacy: id", &forwarded], MUNICH),
        ("+498999998123", "+49112", &[], MUNICH),
        ("+442079460123", "+44999", &[], "+442079460123"),
    ] {
        let invite = scene.call_carol(from, to, lines);
        assert_eq!(user_in(&invite, "From:"), shown, "{from} with {lines:?}");
    }
}

#[test]
fn an_own_number_that_is_withheld_never_stands_in_from() {
    let mut scene = start("identity.trust=in identity.default_caller=+493023125001");
    let forwarded = format!("Diversion: <tel:{}>", extension(2));
    for (from, line, in_from, asserted) in [
        (HOTLINE, "Subject: not forwarded", "anonymous", HOTLINE),
        (CALLER, "Subject: not forwarded", "anonymous", "+493023125001"),
        (HOTLINE, &forwarded, "+493023125002", "+493023125002"),
        ("+493023125002", &forwarded, "anonymous", "+493023125002"),
    ] {
        let invite = scene.call_carol(from, ABROAD, &[line, "Privacy: id"]);
        let shown = ["From:", "P-Asserted-Identity:"].map(|header| user_in(&invite, header));
        assert_eq!(shown, [in_from, asserted], "{from} with {line}");
    }
}

#[test]
fn the_callers_signature_gives_way_to_one_of_the_own_number() {
    let mut scene = start("");
    let signed = scene.identity("shaken", &scene.claims(CALLER, &extension(50)));
    let invite = scene.call_carol(CALLER, &extension(50), &[&signed]);
    assert!(!invite.contains("\nIdentity:"), "{invite}");

    scene.configure("carol", &format!("{OWN_ONLY} identity.sign=true"));
    let invite = scene.call_carol(CALLER, &extension(50), &[&signed]);
    let tokens = invite.lines().filter_map(|line| line.strip_prefix("Identity: "));
    let [token] = Vec::from_iter(tokens)[..] else { panic!("{invite}") };
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap();
    let claims: Value = serde_json::from_slice(&claims).unwrap();
    assert_eq!(claims["orig"]["tn"], extension(50)[1..]);
}

#[test]
fn a_phone_that_forwards_by_3xx_shows_the_number_that_was_dialled() {
    let mut scene = start("");
    scene.configure("bob", "transfer.forward=allow");
    scene.dial("alice", CALLER, HOTLINE, &[]);
    let moved = script::phone(&mut scene.world, "bob", &["rejects", "302"]).unwrap();
    let Ok(Message::Response(mut moved)) = parse(&moved, Transport::Udp) else { panic!() };
    moved.headers.set(HeaderName::Contact, format!("<tel:{ABROAD}>").as_str());
    scene.world.phone_sends("bob", &moved.serialize());
    scene.play("wait 50ms");
    assert_eq!(user_in(&scene.invite_at("carol").unwrap(), "From:"), HOTLINE);
}

#[test]
fn a_403_is_a_symptom_if_the_call_was_forwarded_or_the_carrier_blames_the_caller_id() {
    let forwarded = format!("Diversion: <tel:{HOTLINE}>");
    for (from, line, phrase, detail, evidence) in [
        (CALLER, &*forwarded, "Forbidden", "", Some("403 Forbidden")),
        (CALLER, "Subject: not forwarded", "Forbidden", "", None),
        (HOTLINE, &forwarded, "Forbidden", "", None),
        (HOTLINE, &forwarded, "Caller-ID +493023125000 unknown", "", Some("403 Caller-ID unknown")),
        (HOTLINE, &forwarded, "No", "32204 Bad Caller ID", Some("403 No 32204 Bad Caller ID")),
    ] {
        let mut scene = Scene::new();
        scene.dial("alice", from, ABROAD, &[line]);
        scene.play("wait 50ms");
        let refusal = script::phone(&mut scene.world, "carol", &["rejects", "403"]).unwrap();
        let Ok(Message::Response(mut refusal)) = parse(&refusal, Transport::Udp) else { panic!() };
        refusal.reason = phrase.into();
        refusal.headers.push(HeaderName::new("X-Twilio-Error"), detail);
        scene.world.phone_sends("carol", &refusal.serialize());

        let now = scene.world.now;
        let trunks =
            scene.world.pops.values().flat_map(|pop| pop.symptoms(Instant::ZERO, None, now));
        let mut seen =
            trunks.filter_map(|(_, mut trunk)| trunk.seen.remove(&Symptom::CallerIdRefused));
        let found = seen.next().map(|seen| seen.evidence[0].1.clone());
        assert_eq!(found.as_deref(), evidence, "{from} with {line}: {phrase}");
    }
}
