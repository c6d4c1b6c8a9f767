//! Calls from, to and between phones.

use super::*;

fn reason(cancel: &Request) -> &str {
    cancel.headers.get_str(&HeaderName::Reason).unwrap_or_default()
}

#[test]
fn a_call_finds_the_phone_at_any_pop_and_its_router_still_open() {
    for pop in ["sin1", "iad1", "fra1"] {
        let mut office = Office::new();
        office.set_up("desk", "desk", pop);
        office.play("wait 100s; alice calls +4930555021 pcmu");
        let uri = office.got("desk", &Method::Invite).uri;
        assert_eq!((uri.user(), uri.host.as_str()), (Some("desk"), "192.168.1.2"));
        let media = office.phone("desk").told.unwrap().ip();
        assert_eq!(
            media == listener(pop).ip(),
            pop != "fra1",
            "a home with the flow has the media"
        );
        office.play("desk rings; desk answers pcmu; alice acks");
        office.got("desk", &Method::Ack);
        office.finish("desk", "alice");
    }
}

#[test]
fn a_phone_dials_an_extension_of_a_pbx_on_its_connection_to_another_pop() {
    let mut office = Office::new();
    let own = ["identity.allowed_callers=+4930555021", "identity.default_caller=+4930555021"];
    let plan =
        ["default_region=DE", "numbers.extension_base=+4930555", "numbers.extension_digits=3"];
    office.account("desk", &[own.as_slice(), plan.as_slice()].concat());
    office.account("pbx", &["phone.kind=pbx"]);
    office.route("49305557", &["pbx"]);
    office.set_up("desk", "desk", "sin1");
    office.plug_in("pbx", "pbx", "iad1");
    office.connect("pbx", "iad1");
    office.register("pbx");
    office.play("desk calls 742 pcmu; desk authenticates secret");
    let invite = office.got("pbx", &Method::Invite);
    assert_eq!(invite.uri.user(), Some("+4930555742"));
    assert_eq!(invite.headers.from().unwrap().uri.user(), Some("+4930555021"));
    office.play("pbx answers pcmu; desk acks");
    office.finish("pbx", "desk");
}

#[test]
fn a_call_at_a_pop_where_the_phone_has_not_registered_keeps_its_router_open() {
    let mut office = Office::new();
    office.set_up("desk", "desk", "sin1");
    office.phone("desk").pop = listener("fra1");
    office.play("desk calls +4930901820 pcmu; desk authenticates secret; bob rings; wait 40s");
    office.play("bob answers pcmu");
    office.assert_status("desk", 200);
    office.play("desk acks; wait 40s");
    office.finish("bob", "desk");
}

#[test]
fn without_a_device_the_call_takes_the_next_way_or_gets_480() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    office.connect("desk", "sin1");
    office.register("desk");
    office.play("fail desk; wait 100ms; alice calls +4930555021 pcmu");
    office.assert_status("alice", 480);
    office.route("4930555021", &["desk", "bob"]);
    office.play("alice calls +4930555021 pcmu; bob answers pcmu; alice acks");
    office.finish("alice", "bob");
}

#[test]
fn rfc5626_a_silent_flow_is_replaced_while_another_device_rings() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1").ignores_maddr = true;
    office.register("desk");
    office.play("wait 5s");
    office.phone("desk").pop = listener("iad1");
    office.register("desk");
    office.phone("desk").pop = listener("sin1");
    office.0.routers.get_mut("desk").unwrap().mappings.remove(&listener("iad1"));
    office.set_up("mobile", "desk", "iad1");
    office.play("alice calls +4930555021 pcmu; mobile rings; wait 2s");
    assert!(office.phone("desk").requests.is_empty(), "{}", office.0.trace);
    office.play("wait 2s; desk answers pcmu; alice acks");
    office.got("mobile", &Method::Cancel);
    office.finish("alice", "desk");
}

#[test]
fn rfc3262_a_challenged_prack_is_sent_again_on_the_way_of_its_device() {
    let mut office = Office::new();
    office.account("desk", &["outbound_auth.username=mesh", "outbound_auth.password=word"]);
    office.set_up("desk", "desk", "sin1");
    office.set_up("mobile", "desk", "iad1");
    office.phone("desk").extra =
        vec![(HeaderName::Require, "100rel".to_owned()), (HeaderName::new("RSeq"), "1".to_owned())];
    office.play("alice calls +4930555021 pcmu; desk rings; mobile rings; desk challenges bye");
    let prack = office.got("desk", &Method::Prack);
    assert!(prack.headers.get(&HeaderName::Authorization).is_some(), "{}", office.0.trace);
}

/// Two devices of `desk` and a colleague ring, each at another POP. The colleague's home is none of theirs.
fn three_ring() -> Office {
    let mut office = Office::new();
    office.account("desk", &["phone.also_ring=colleague"]);
    office.account("colleague", &["pops=fra1"]);
    office.set_up("desk", "desk", "sin1");
    office.set_up("mobile", "desk", "iad1");
    office.set_up("colleague", "colleague", "fra1");
    office.play("alice calls +4930555021 pcmu; desk rings; mobile rings; colleague rings");
    office.assert_status("alice", 180);
    office
}

#[test]
fn the_first_answer_wins_and_the_others_hear_answered_elsewhere() {
    for [winner, late, other] in [["desk", "mobile", "colleague"], ["colleague", "desk", "mobile"]]
    {
        let mut office = three_ring();
        office.play(&format!("{winner} answers pcmu; alice acks"));
        for loser in [late, other] {
            let cancel = office.got(loser, &Method::Cancel);
            assert_eq!(reason(&cancel), "SIP;cause=200;text=\"Call completed elsewhere\"");
        }
        office.play(&format!("{other} rejects 487; {late} answers pcmu"));
        office.got(late, &Method::Bye);
        office.finish("alice", winner);
    }
}

#[test]
fn a_caller_who_gives_up_leaves_a_missed_call_at_all() {
    let mut office = three_ring();
    office.play("alice cancels");
    for name in ["desk", "mobile", "colleague"] {
        assert_eq!(reason(&office.got(name, &Method::Cancel)), "");
    }
}

#[test]
fn the_caller_hears_the_best_refusal_when_the_last_phone_has_refused() {
    let mut office = three_ring();
    office.play("desk rejects 486; mobile rejects 500");
    office.assert_status("alice", 180);
    office.play("colleague rejects 480");
    office.assert_status("alice", 486);
}

#[test]
fn declining_stops_one_account_and_a_phone_that_registers_meanwhile_rings() {
    let mut office = three_ring();
    office.play("desk rejects 603");
    office.got("mobile", &Method::Cancel);
    office.set_up("laptop", "colleague", "fra1");
    office.play("laptop answers pcmu; alice acks");
    office.got("colleague", &Method::Cancel);
    office.finish("laptop", "alice");
}

/// The call that is transferred is at a home, and the consultation at fra1, which the account does not name.
#[test]
fn rfc5589_an_attended_transfer_finds_the_consultation_where_the_phone_has_registered() {
    let mut office = Office::new();
    office.0.pops.values_mut().for_each(|pop| pop.resources.config.limits.max_calls = 10);
    office.set_up("mobile", "desk", "fra1");
    office.plug_in("desk", "desk", "fra1");
    office.play("alice calls +4930555021 pcmu; mobile answers pcmu; alice acks");
    office.play("desk calls +4930901820 pcmu; desk authenticates secret");
    office.play("bob answers pcmu; desk acks");
    let headers = &office.phone("desk").response.as_ref().unwrap().headers;
    let [id, to, from] =
        [headers.call_id(), headers.to_tag(), headers.from_tag()].map(Option::unwrap);
    let lines = format!("Refer-To: <sip:mesh?Replaces={id}%3Bto-tag%3D{to}%3Bfrom-tag%3D{from}>");
    let refer = script::phone(&mut office.0, "mobile", &["says", "REFER"]).unwrap();
    let refer = String::from_utf8_lossy(&refer).replace("CSeq:", &format!("{lines}\r\nCSeq:"));
    office.0.phone_sends("mobile", &Bytes::from(refer));
    office.play("wait 1s");
    assert!(office.0.trace.contains("-> mobile: 202 to REFER"), "{}", office.0.trace);
    office.got("desk", &Method::Bye);
}
