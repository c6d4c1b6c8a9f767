use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::control::TenantGrants;

use super::*;
use crate::stir::Passport;

/// Behind Carol's trunk at sin1, which signs.
const ABROAD: &str = "+6561234567";

/// Alice is the tenant's PBX here.
fn start() -> Scene {
    let mut scene = Scene::new();
    scene.change_trunk("carol", |trunk| proto::profile::set(trunk, "identity.sign=true").unwrap());
    let trunk_ids = vec!["alice".into()];
    let grants = TenantGrants { tenant: "acme".into(), trunk_ids, ..<_>::default() };
    scene.world.publish(Kind::Grants(grants));
    scene.allocate("+493023125100", "other", "bob");
    scene
}

/// Returns the claims of each token that Carol gets. All have a valid signature.
fn call(scene: &mut Scene, carrier: &str, from: &str, to: &str, lines: &[&str]) -> Vec<Value> {
    scene.dial(carrier, from, to, lines);
    scene.play("wait 50ms");
    scene.serve(&Ok(scene.certificate.clone()));
    scene.play("wait 50ms");
    let invite = scene.invite_at("carol").unwrap_or_else(|| panic!("{}", scene.world.trace));
    scene.play("carol rejects 486; wait 1s");
    let read = |value: &str| {
        assert!(Passport::parse(value).unwrap().is_signed_by(&scene.certificate.key));
        let payload = URL_SAFE_NO_PAD.decode(value.split('.').nth(1).unwrap()).unwrap();
        serde_json::from_slice(&payload).unwrap()
    };
    invite.lines().filter_map(|line| line.strip_prefix("Identity: ")).map(read).collect()
}

#[test]
fn only_a_tenant_that_owns_the_number_gets_attestation_a() {
    let mut scene = start();
    assert_eq!(call(&mut scene, "alice", HOTLINE, ABROAD, &[])[0]["attest"], "B");
    scene.change_trunk("alice", |trunk| {
        proto::profile::set(trunk, "identity.allowed_callers=+493023125,+1202").unwrap();
    });
    for (carrier, from, attest) in [
        ("alice", HOTLINE, "A"),
        ("alice", "+493023125100", "B"),
        ("alice", CALLER, "B"),
        ("dave", HOTLINE, "C"),
    ] {
        let [claims] = &call(&mut scene, carrier, from, ABROAD, &[])[..] else { panic!("{from}") };
        let numbers = [&claims["orig"]["tn"], &claims["dest"]["tn"][0]];
        assert_eq!(
            (&claims["attest"], numbers),
            (&json!(attest), [&json!(from[1..]), &json!(ABROAD[1..])])
        );
    }
    // The carrier's call only passes through the tenant's number.
    scene.allocate(&extension(50), "acme", "carol");
    assert_eq!(call(&mut scene, "alice", HOTLINE, &extension(50), &[])[0]["attest"], "C");
}

#[test]
fn a_signature_never_shows_a_withheld_number_and_never_replaces_the_callers_own() {
    let mut scene = start();
    assert_eq!(call(&mut scene, "alice", HOTLINE, ABROAD, &["Privacy: id"]), [Value::Null; 0]);
    let claims = scene.claims(CALLER, ABROAD);
    let signed = scene.identity("shaken", &claims);
    assert_eq!(call(&mut scene, "dave", CALLER, ABROAD, &[&signed]), [claims]);
}

#[test]
fn rfc8946_a_call_that_our_number_forwards_gets_a_div() {
    let mut scene = start();
    let first = scene.claims(CALLER, HOTLINE);
    let signed = scene.identity("shaken", &first);
    scene.change_trunk("alice", |trunk| proto::profile::set(trunk, "identity.trust=in").unwrap());
    let lines = [&signed, &format!("Diversion: <sip:{HOTLINE}@pbx>;reason=unconditional")];
    let tokens = call(&mut scene, "alice", CALLER, ABROAD, &lines.map(String::as_str));
    let div = json!({
        "dest": { "tn": [ABROAD[1..]] }, "div": { "tn": HOTLINE[1..] }, "iat": START_S, "orig": first["orig"],
    });
    assert_eq!(tokens, [first, div]);
}
