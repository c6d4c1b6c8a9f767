//! Calls that must not leave the mesh, and calls for help that must.

use proto::control::resource::Kind;
use proto::control::{
    DestinationRules, Number, NumberRange, NumberState, OnChange, PhoneKind, Route, RouteCandidate,
};

use super::{Story, TO_BOB};
use crate::pop::{Refusal, RouteAnswer, RouteQuery};

const CAROL: &str = "+6561234567";

fn candidates(trunks: &[&str]) -> Vec<RouteCandidate> {
    (0..).zip(trunks).map(|(priority, trunk)| RouteCandidate::new(trunk, priority, 1)).collect()
}

impl Story {
    fn route(&mut self, prefix: &str, trunks: &[&str]) -> &mut Self {
        let route_id = format!("r{prefix}");
        let candidates = candidates(trunks);
        let route = Route { route_id, prefix: prefix.into(), candidates, policy: None };
        self.world.publish(Kind::Route(route));
        self
    }

    fn allocate(&mut self, e164: &str, trunk: &str) -> &mut Self {
        let state = NumberState::Active.into();
        let candidates = candidates(&[trunk]);
        let number = Number { e164: e164.into(), state, candidates, ..Number::default() };
        self.world.publish(Kind::Number(number));
        self
    }

    fn explain(&self, dialled: &str) -> RouteAnswer {
        let trunk = "alice".parse().ok();
        let question = RouteQuery { trunk, dialled: dialled.into(), ..RouteQuery::default() };
        self.world.pops[&"fra1".parse().unwrap()].explain_route(&question, self.world.now)
    }

    /// Alice calls, and the callee is busy. Returns the number as the callee got it.
    #[track_caller]
    fn reach(&mut self, dialled: &str, callee: &str) -> String {
        self.play(&format!("alice calls {dialled} pcmu; wait 50ms"));
        self.sees(&format!("-> {callee}: INVITE"))
            .play(&format!("{callee} rejects 600; wait 50ms"));
        self.last(callee, "INVITE").uri.user().unwrap().to_owned()
    }

    #[track_caller]
    fn refuse(&mut self, dialled: &str, status: u16, refusal: Refusal) {
        self.play(&format!("alice calls {dialled} pcmu; wait 50ms"));
        self.sees(&format!("-> alice: {status}")).sees("tried 0");
        assert_eq!(self.world.cdrs.last().unwrap().cause.name(), refusal.name());
        assert_eq!(self.explain(dialled).refusal, Some(refusal));
    }
}

#[test]
fn a_number_of_ours_that_takes_no_calls_follows_no_prefix_route() {
    let mut story = Story::with("carol", "transfer.forward=allow");
    let range = NumberRange { first: 4_930_901_800, last: 4_930_901_899 };
    story.world.publish(Kind::HeldNumbers(range));
    story.allocate("+4930901821", "carol");
    for dialled in ["+4930901800", "+4930901820", "+4930901899"] {
        story.refuse(dialled, 404, Refusal::NoRoute);
        assert!(story.explain(dialled).plan.is_unallocated);
    }
    story.reach("+4930901821", "carol");
    story.reach("+4930901900", "bob");
    story.play("alice calls +4930901821 pcmu; wait 50ms");
    story.add("carol rejects 302", "Contact: <tel:+4930901820>").play("wait 50ms");
    story.sees("-> alice: 404").ends();
}

#[test]
fn a_limited_trunk_reaches_only_our_numbers_our_phones_and_help() {
    let mut story = Story::with("alice", "routing.may_call=own");
    story.refuse(CAROL, 403, Refusal::NoTransit);
    story.refuse("+81312345678", 404, Refusal::NoRoute);
    story.allocate("+4930901821", "carol").reach("+4930901821", "carol");
    story.reach("112", "bob");
    let desk = proto::profile::phone::account("desk", PhoneKind::Desk, "x", vec!["fra1".into()]);
    story.world.publish(Kind::Trunk(desk));
    story.world.declare("fra1", |pop| pop.phone_addresses = vec!["udp:127.0.1.1:5070".into()]);
    let prospects = story.route("4989", &["desk", "bob"]).explain("+4989123456").prospects;
    assert_eq!(
        Vec::from_iter(prospects.iter().map(|it| it.candidate.target.to_string())),
        ["desk"]
    );
    story.play("alice calls +4989123456 pcmu").sees("-> alice: 480").lacks("-> bob");
    story.set("alice", &["routing.may_call=any"]).reach(CAROL, "carol");
}

#[test]
fn a_limited_trunk_redirects_only_to_our_numbers() {
    for (setting, refusal) in [("transfer.pass_forward=", 404), ("transfer.pass_forward=true", 403)]
    {
        let mut story = Story::with("bob", "transfer.forward=allow\nrouting.may_call=own");
        story.set("alice", &[setting]).allocate("+4930901821", "kate");
        story.play(TO_BOB).add("bob rejects 302", "Contact: <tel:+33123456789>");
        story.sees(&format!("-> alice: {refusal}")).lacks("frank");
        story.play(TO_BOB).add("bob rejects 302", "Contact: <tel:+4930901821>");
        story.sees(if refusal == 404 { "-> kate: INVITE" } else { "-> alice: 302" });
    }
}

#[test]
fn a_limited_trunk_transfers_only_to_our_numbers() {
    for (setting, accepted) in [
        ("transfer.pass_refer=", "-> frank: INVITE"),
        ("transfer.pass_refer=true", "-> alice: REFER"),
    ] {
        for is_ours in [false, true] {
            let mut story = Story::with("bob", "transfer.refer=allow\nrouting.may_call=own");
            story.set("alice", &[setting]).play(TO_BOB).play("bob answers pcmu; alice acks");
            if is_ours {
                story.allocate("+33123456789", "frank");
            }
            story.add("bob says REFER", "Refer-To: <tel:+33123456789>");
            if is_ours {
                story.sees(accepted)
            } else {
                story.lacks(accepted)
            };
        }
    }
}

#[test]
fn a_long_emergency_number_of_another_country_is_closed_like_any_other() {
    // Whether it passes a closed destination, and `may_call=own`.
    for (caller, carrier, prefix, passes) in [
        ("DE", "DE", "27", [false, false]),
        ("DE", "ZA", "27", [true, false]),
        ("", "DE", "27", [false, true]),
        ("", "ZA", "27", [true, true]),
        ("ZA", "DE", "27", [true, true]),
        // The operator has an office there.
        ("DE", "DE", "2710111", [true, true]),
    ] {
        for (is_transit_barred, passes) in [false, true].into_iter().zip(passes) {
            let mut story = Story::with("alice", &format!("default_region={caller}"));
            story.set("carol", &[&format!("default_region={carrier}")]).route(prefix, &["carol"]);
            if is_transit_barred {
                story.set("alice", &["routing.may_call=own", &format!("default_region={caller}")]);
            } else {
                story.world.close("trunk/alice", "+");
            }
            story.play("alice calls +2710111 pcmu; wait 50ms");
            story.sees(if passes { "-> carol: INVITE" } else { "-> alice: 403" });
        }
    }
}

#[test]
fn a_listed_code_leaves_as_dialled_and_only_emergencies_pass_closed_destinations() {
    for (region, dialled, prefix, is_emergency) in [
        ("ZA", "10111", "2710111", true),
        // It had this route when it was read as an ordinary number.
        ("ZA", "10177", "27", true),
        ("NA", "10111", "26410111", true),
        ("TH", "1669", "661669", true),
        ("GB", "116123", "44116123", false),
        ("SE", "11414", "4611414", false),
        ("AT", "1450", "431450", false),
        ("DE", "116117", "49", false),
    ] {
        let mut story = Story::with("alice", &format!("default_region={region}"));
        story.set("carol", &[&format!("default_region={region}")]);
        assert_eq!(story.route(prefix, &["carol"]).reach(dialled, "carol"), dialled);
        story.world.close("trunk/alice", "+");
        story.play(&format!("alice calls {dialled} pcmu; wait 50ms"));
        story.sees(if is_emergency { "-> carol: INVITE" } else { "-> alice: 403" });
    }
}

#[test]
fn other_codes_need_a_route_of_their_own() {
    for (region, dialled) in [("GB", "116123"), ("DE", "11880"), ("DE", "112")] {
        let mut story = Story::with("alice", &format!("default_region={region}"));
        story.refuse(dialled, 404, Refusal::NoRoute);
    }
}

#[test]
fn rfc5031_the_service_urn_finds_a_country_s_own_number() {
    let mut story = Story::with("alice", "default_region=NA");
    story.route("26410111", &["bob"]).set("bob", &["default_region=NA"]);
    let invite = story.write(TO_BOB);
    let (_, rest) = invite.split_once(" SIP/2.0").unwrap();
    story.send("alice", format!("INVITE urn:service:sos SIP/2.0{rest}"));
    assert_eq!(story.last("bob", "INVITE").uri.user(), Some("10111"));
}

#[test]
fn the_codes_of_one_trunk_hold_for_the_mesh_until_they_are_removed() {
    let mut story = Story::new();
    story.route("4112345", &["carol"]).route("41123456", &["carol"]);
    story.refuse("12345", 404, Refusal::BadNumber);
    let codes = ["numbers.emergency_numbers=12345", "numbers.short_codes=123456"];
    story.set("carol", &["default_region=CH", codes[0], codes[1]]);
    for (dialled, sent) in [("12345", "12345"), ("+4112345", "12345"), ("123456", "123456")] {
        assert_eq!(story.reach(dialled, "carol"), sent);
    }
    story.world.close("trunk/alice", "+");
    story.reach("12345", "carol");
    story.play("alice calls 123456 pcmu; wait 50ms").sees("-> alice: 403");
    story.set("carol", &[]).refuse("12345", 404, Refusal::BadNumber);
}

#[test]
fn long_emergency_numbers_pass_the_queue_of_an_overloaded_pop() {
    let mut story = Story::with("alice", "default_region=ZA\nnumbers.emergency_numbers=54321");
    story.route("2710111", &["bob"]).route("2754321", &["bob"]);
    for dialled in ["10111", "+2710111", "54321"] {
        let invite = story.write(&format!("alice calls {dialled} pcmu"));
        story.crowd_in("alice", &invite).sees("-> bob: INVITE").play("bob rejects 600");
    }
}

#[test]
fn a_call_to_a_code_of_the_operator_survives_the_loss_of_a_pop() {
    let mut story = Story::with("alice", "numbers.emergency_numbers=12345");
    story.route("4112345", &["carol"]);
    story.play(
        "alice calls 12345 pcmu; wait 50ms; carol answers pcmu; wait 50ms; alice acks; wait 2s",
    );
    story.play("dies sin1; lost sin1; wait 100ms").sees("-> carol: INVITE");
}

#[test]
fn an_explanation_applies_destination_rules_as_a_call_does() {
    let mut story = Story::new();
    story.close_singapore("alice");
    assert_eq!(story.explain(CAROL).refusal, Some(Refusal::DestinationClosed));
    assert_eq!(story.explain("+4930901820").refusal, None);
    story.world.publish(Kind::Destinations(DestinationRules {
        subject: "trunk/alice".into(),
        on_change: OnChange::Hold.into(),
        ..DestinationRules::default()
    }));
    assert_eq!(story.explain(CAROL).refusal, Some(Refusal::DestinationHeld));
    story.play(&format!("alice calls {CAROL} pcmu; wait 50ms")).sees("-> alice: 403");
    story.world.close("trunk/alice", "+");
    story.allocate("+4930901821", "carol");
    assert_eq!(["112", "+4930901821"].map(|to| story.explain(to).refusal), [None; 2]);
}
