//! Whom a dialled call shows and reaches, and what the node learns of it.

use pop_sip::sip::HeaderName;
use proto::call::{SipAddress, SipHeader};
use proto::control::{Cap, Number, NumberState};
use proto::id::TrunkId;

use super::*;

const OWN: &str = "+81312345679";

impl Story {
    fn set_option(&mut self, trunk: &str, option: &str) {
        let view = self.world.pop(&id("fra1")).view();
        let mut trunk = view.trunk(&TrunkId::new(trunk).unwrap()).unwrap().clone();
        proto::profile::set(&mut trunk, option).unwrap();
        self.world.publish(resource::Kind::Trunk(trunk));
    }

    fn give_tenant_a_number(&mut self) {
        let number = Number { e164: OWN.into(), tenant: "acme".into(), ..Number::default() };
        self.world.publish(resource::Kind::Number(number));
    }

    /// Returns a header of the latest INVITE to this phone.
    fn header(&self, phone: &str, name: &str) -> String {
        let mut requests = self.world.phones[phone].requests.iter();
        let invite = requests.rfind(|request| request.method == Method::Invite).unwrap();
        invite.headers.get_str(&HeaderName::new(name)).unwrap_or_default().to_string()
    }
}

#[test]
fn the_callers_number_goes_on_with_its_signature_and_as_forwarded() {
    let mut story = Story::new();
    story.give_tenant_a_number();
    story.set_option("bob", "identity.forward_header=diversion");
    story.play("alice puts Identity a.b.c");
    let mut story = story.enter_menu();
    story.dial(connect(1, &[BOB]));
    assert_eq!(story.header("bob", "Identity"), "a.b.c");
    let diversion = story.header("bob", "Diversion");
    assert!(diversion.starts_with("<sip:+81312345678@"), "{diversion}");
    story.play("bob rejects 486; wait 50ms");
    story.dial(CallConnect { from: OWN.into(), ..connect(2, &[BOB]) });
    assert!(story.header("bob", "From").contains(OWN));
    assert_eq!(story.header("bob", "Identity") + &story.header("bob", "Diversion"), "");
}

#[test]
fn a_trunk_that_wants_own_numbers_is_shown_the_dialled_one_also_after_a_failover() {
    const DIALLED: &str = "+81312345678";
    for (loss, is_in_inventory) in
        [("wait 10ms", false), ("killed fra1; lost fra1; wait 200ms", true)]
    {
        for hides_caller in [false, true] {
            let mut story = Story::new();
            story.set_option("carol", "identity.own_caller_only=true");
            for e164 in [DIALLED, "+6561230000"].into_iter().filter(|_| is_in_inventory) {
                story.world.publish(resource::Kind::Number(Number {
                    e164: e164.into(),
                    tenant: "acme".into(),
                    state: NumberState::Active.into(),
                    candidates: vec![RouteCandidate::new("app/shop", 0, 1)],
                    ..Number::default()
                }));
            }
            story.play("alice puts Identity a.b.c");
            let mut story = story.enter_menu();
            story.play(loss);
            story.dial(CallConnect { hides_caller, ..connect(1, &[CAROL]) });
            let from = story.header("carol", "From");
            assert!(from.starts_with(&format!("<sip:{DIALLED}@")), "{loss}: {from}");
            assert_eq!(story.header("carol", "Identity"), "");
        }
    }
}

#[test]
fn the_callee_of_a_placed_call_is_shown_only_if_its_number_is_routed_there() {
    const CALLEE: &str = "+41441234567";
    for (trunk, outcome) in [("alice", "1 Ringing 0"), ("carol", "1 Failed 403")] {
        let mut story = Story::placed();
        let candidates = vec![RouteCandidate::new(trunk, 1, 1)];
        let prefix = "41441".into();
        let route = Route { route_id: "zurich".into(), prefix, candidates, policy: None };
        story.world.publish(resource::Kind::Route(route));
        story.dial(CallConnect { from: CALLEE.into(), ..connect(1, &[BOB]) });
        assert_eq!(story.outcome(), outcome);
        assert!(trunk != "alice" || story.header("bob", "From").contains(CALLEE));
    }
}

#[test]
fn a_name_and_custom_headers_reach_only_a_trunk_of_the_tenant() {
    let order = |attempt, trunk: &str, name: &str| {
        let headers = [("X-Ticket", "7"), ("P-Asserted-Identity", "<tel:+4930901899>")];
        let headers = headers.map(|(n, value)| SipHeader { name: n.into(), value: value.into() });
        let address = SipAddress { name: name.into(), number: BOB.into(), headers: headers.into() };
        let target = ConnectTarget {
            to: format!("sip:{name}@{trunk}"),
            trunk_id: trunk.into(),
            address: Some(address),
            ..ConnectTarget::default()
        };
        CallConnect { targets: vec![target], ..connect(attempt, &[]) }
    };
    let mut story = Story::in_menu();
    for (order, outcome) in [
        (order(1, "bob", "room"), "1 Failed 403"),
        (order(2, "", "room"), "2 Failed 404"),
        (order(3, "dave", "00882123456789"), "3 Failed 404"),
        (order(4, "dave", "room-1"), "4 Ringing 0"),
    ] {
        story.dial(order);
        assert_eq!(story.outcome(), outcome);
    }
    assert!(!story.has_got("bob", &Method::Invite));
    assert_eq!(story.world.phones["dave"].requests[0].uri.user(), Some("room-1"));
    assert!(story.header("dave", "To").starts_with("<sip:room-1@"));
    assert_eq!(story.header("dave", "X-Ticket"), "7");
    assert_eq!(story.header("dave", "P-Asserted-Identity"), "");
}

#[test]
fn a_call_to_a_name_counts_against_the_caps_of_its_tenant() {
    let mut story = Story::in_menu();
    story.give_tenant_a_number();
    story.world.cap(Cap { tenant: "acme".into(), calls: Some(9), ..Cap::default() }, [0; 3]);
    let address = SipAddress { name: "room".into(), number: OWN.into(), headers: Vec::new() };
    let trunk_id = "dave".into();
    let target = ConnectTarget { trunk_id, address: Some(address), ..ConnectTarget::default() };
    story.dial(CallConnect { targets: vec![target], ..connect(1, &[]) });
    assert_eq!(story.outcome(), "1 Failed 503");
    assert!(!story.has_got("dave", &Method::Invite));
}

#[test]
fn the_node_learns_each_call_by_the_id_of_its_record() {
    let mut story = Story::in_menu();
    let calls = |story: &Story| story.world.nodes.outcome.clone().unwrap().calls;
    let states = |story: &Story| -> Vec<_> {
        calls(story).iter().map(|call| (call.has_rung, call.is_answered, call.status)).collect()
    };
    story.dial(connect(1, &[BOB, CAROL]));
    assert_eq!(states(&story), [(false, false, 0); 2]);
    story.play("bob rejects 486; carol rings; wait 50ms");
    assert_eq!(states(&story), [(false, false, 486), (true, false, 0)]);
    story.play("carol answers pcmu; wait 100ms");
    assert_eq!(states(&story), [(false, false, 486), (true, true, 0)]);
    let ids: Vec<_> = calls(&story).into_iter().map(|call| call.call_id).collect();
    let billed: Vec<_> = story.hang_up().iter().map(|cdr| cdr.call_id.0.to_vec()).collect();
    assert_eq!(ids, billed[1..]);
}

#[test]
fn a_trunk_in_a_route_gets_no_name_that_it_could_dial() {
    let mut story = Story::in_menu();
    story.world.publish(route(&["dave"]));
    let address = SipAddress { name: "a11833".into(), number: BOB.into(), headers: Vec::new() };
    let trunk_id = "dave".into();
    let target = ConnectTarget { trunk_id, address: Some(address), ..ConnectTarget::default() };
    story.dial(CallConnect { targets: vec![target], ..connect(1, &[]) });
    assert!(story.outcome().starts_with("1 Failed") && !story.has_got("dave", &Method::Invite));
}
