//! REGISTER, and the door before it.

use super::*;
use crate::pop::Refusal;

const CONTACT: &str = "Contact: <sip:desk@192.168.1.2>";

fn contacts(response: &Response) -> Vec<String> {
    let lines = response.headers.get_all(&HeaderName::Contact);
    lines.map(|line| String::from_utf8_lossy(line).into_owned()).collect()
}

#[test]
fn rfc3261_bindings_are_added_listed_removed_at_any_home_and_expire() {
    let mut office = Office::new();
    office.set_up("mobile", "desk", "iad1");
    office.plug_in("desk", "desk", "sin1");
    let listed = contacts(&office.register_with("desk", &format!("{CONTACT};expires=7200")));
    assert_eq!((listed.len(), listed[0].as_str()), (2, "<sip:desk@192.168.1.2>;expires=120"));
    assert_eq!(contacts(&office.register_with("desk", "Subject: a query")).len(), 2);
    assert_eq!(["sin1", "iad1", "fra1"].map(|pop| office.devices_known_at(pop, "desk")), [2, 2, 0]);

    assert_eq!(contacts(&office.register_with("desk", &format!("{CONTACT};expires=0"))).len(), 1);
    assert_eq!(office.register_with("desk", "Contact: *\nExpires: 0").status, 200);
    assert_eq!(office.pop("iad1").count_phones(), 0);

    office.register_with("desk", &format!("{CONTACT}\nExpires: 30"));
    office.play("wait 29s");
    assert_eq!(office.devices_known_at("iad1", "desk"), 1);
    office.play("wait 2s");
    assert!(office.0.pops.values().all(|pop| pop.resources.phones.table.accounts().is_empty()));
}

#[test]
fn a_bad_register_changes_nothing() {
    let mut office = Office::new();
    office.account("boss", &[]);
    office.set_up("desk", "desk", "sin1");
    let outbound = "reg-id=1;+sip.instance=\"<urn:uuid:1>\"\nSupported: outbound";
    for (lines, status) in [
        (format!("{CONTACT};expires=5"), 423),
        ("Contact: *".to_owned(), 400),
        (format!("Contact: *\n{CONTACT}\nExpires: 0"), 400),
        (format!("{CONTACT};x={}", "x".repeat(2_000)), 400),
        (format!("{CONTACT};{outbound}\nVia: SIP/2.0/UDP 10.1.1.1;branch=z9hG4bK1"), 439),
    ] {
        assert_eq!(office.register_with("desk", &lines).status, status, "{lines}");
    }
    let mut for_other = office.sign("desk", CONTACT, "secret");
    for_other.headers.set(HeaderName::To, "<sip:boss@mesh>");
    assert_eq!(office.ask("desk", &for_other).status, 403);
    office.0.routers.get_mut("desk").unwrap().cseq = 0;
    assert_eq!(office.register_with("desk", "Contact: *\nExpires: 0").status, 500);
    assert_eq!(office.pop("sin1").count_phones(), 1);
}

#[test]
fn without_the_password_nothing_is_kept_or_told_and_guessing_is_banned() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    office.plug_in("nobody", "nobody", "sin1");
    office.play("desk calls +4930901820 pcmu");
    office.assert_status("desk", 401);
    for name in ["nobody", "desk"].repeat(20) {
        let guess = office.sign(name, CONTACT, "guess");
        assert_eq!(office.ask(name, &guess).status, 403);
        assert_eq!(office.pop("sin1").transactions(), 0);
        office.play("wait 200ms");
    }
    assert_eq!(office.register_with("desk", CONTACT).status, 403);
    assert!(office.pop("sin1").counters().refused(Refusal::Banned) > 0 && office.0.cdrs.is_empty());

    office.play("wait 1s");
    let plain = office.write_register("desk", CONTACT).serialize();
    assert_eq!((0..100).filter(|_| !office.exchange("desk", &plain).is_empty()).count(), 20);
}

#[test]
fn a_register_may_be_repeated_but_not_replayed_and_only_at_the_phones_port() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    let mut signed = office.sign("desk", CONTACT, "secret");
    assert_eq!([(); 2].map(|()| office.ask("desk", &signed).status), [200, 200]);
    signed.headers.set(HeaderName::Via, "SIP/2.0/UDP 192.168.1.9;branch=z9hG4bKother");
    assert_eq!(office.ask("desk", &signed).status, 401);
    office.phone("desk").pop.set_port(5060);
    assert!(office.exchange("desk", &signed.serialize()).is_empty());
}

#[test]
fn new_terms_end_the_registrations_and_one_device_too_many_replaces_the_oldest() {
    for setting in ["inbound_auth.password=other", "transport=tls"] {
        let mut office = Office::new();
        office.account("desk", &["phone.max_devices=2"]);
        ["one", "two", "three"].into_iter().for_each(|name| office.set_up(name, "desk", "sin1"));
        let listed = contacts(&office.register_with("one", "Subject: a query"));
        assert!(listed.len() == 2 && !listed.concat().contains("one@"), "{listed:?}");
        office.account("desk", &[setting]);
        office.play("wait 1s");
        assert_eq!(["sin1", "iad1"].map(|pop| office.devices_known_at(pop, "desk")), [0, 0]);
        assert_eq!(office.register_with("one", CONTACT).status, 403);
    }
}

#[test]
fn rfc3327_requests_for_a_device_follow_its_path() {
    let mut office = Office::new();
    office.plug_in("proxy", "desk", "sin1");
    let lines = format!("{CONTACT}\nRequire: path\nPath: <sip:outer;lr>, <sip:inner;lr>");
    assert_eq!(
        office.register_with("proxy", &lines).headers.get_all(&HeaderName::new("Path")).count(),
        2
    );
    office.play("alice calls +4930555021 pcmu");
    let hops = office.got("proxy", &Method::Invite).headers.routes();
    assert_eq!(
        hops.iter().map(|hop| hop.uri.host.as_str()).collect::<Vec<_>>(),
        ["outer", "inner"]
    );
}

#[test]
fn rfc5626_a_device_rings_on_one_of_its_flows_at_a_time() {
    let mut office = Office::new();
    for (flow, reg_id, pop) in [("older", 1, "iad1"), ("newer", 2, "sin1")] {
        office.plug_in(flow, "desk", pop);
        let lines = format!(
            "{CONTACT};reg-id={reg_id};+sip.instance=\"<urn:uuid:1>\"\nSupported: outbound"
        );
        let headers = office.register_with(flow, &lines).headers;
        assert!(headers.has_token(&HeaderName::Require, "outbound"));
        assert_eq!(headers.get_str(&HeaderName::new("Flow-Timer")), Some("25"));
    }
    office.play("alice calls +4930555021 pcmu");
    office.got("newer", &Method::Invite);
    assert!(office.phone("older").requests.is_empty());
    office.play("wait 3100ms; older answers pcmu; alice acks");
    office.finish("older", "alice");
}

/// The address and its encoding are those of RFC 5769 §2.2.
#[test]
fn rfc5626_stun_is_answered_on_a_registered_flow() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    office.phone("desk").address = "192.0.2.1:32853".parse().unwrap();
    let request = Bytes::from_static(b"\0\x01\0\0\x21\x12\xa4\x42abcdefghijkl");
    assert!(office.exchange("desk", &request).is_empty());
    office.register("desk");
    let expected =
        b"\x01\x01\0\x0c\x21\x12\xa4\x42abcdefghijkl\0\x20\0\x08\0\x01\xa1\x47\xe1\x12\xa6\x43";
    assert_eq!(office.exchange("desk", &request), expected.as_slice());
}
