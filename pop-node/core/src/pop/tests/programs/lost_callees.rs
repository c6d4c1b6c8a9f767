//! Callees who are lost, or no longer wanted.

use proto::call::{CallTap, TapReady};

use super::*;
use crate::pop::tests::registrar::browsers::add_page;
use crate::pop::tests::script::phone;

const PAGE: &str = "+4930555030";

fn carol_then_bob() -> resource::Kind {
    resource::Kind::Route(Route {
        route_id: "two-ways".into(),
        prefix: "656123".into(),
        candidates: vec![RouteCandidate::new("carol", 1, 1), RouteCandidate::new("bob", 2, 1)],
        policy: None,
    })
}

#[test]
fn a_ringing_callee_is_lost_with_its_pop_but_not_by_a_refusal() {
    for (script, outcome) in [
        ("killed sin1", "1 Failed 503 lost"),
        ("dies sin1; unseen sin1", "1 Failed 503 lost"),
        ("unseen iad1", "1 Ringing 0"),
        ("carol rejects 486", "1 Failed 486"),
        ("carol rejects 503", "1 Failed 503"),
        ("wait 20s; wait 50ms; carol rejects 487", "1 Failed 408"),
    ] {
        let mut story = Story::in_menu();
        story.dial(CallConnect { is_urgent: true, ..connect(1, &[CAROL]) });
        story.play(&format!("carol rings; wait 50ms; {script}; wait 50ms"));
        assert_eq!((&*story.heard(), &*story.outcome()), ("near", outcome), "{script}");
    }
}

#[test]
fn an_urgent_callee_whose_pop_is_lost_is_not_rung_through_another_trunk() {
    for (is_urgent, outcome) in [(true, "1 Failed 503 lost"), (false, "1 Ringing 0")] {
        let mut story = Story::in_menu();
        story.world.publish(carol_then_bob());
        story.dial(CallConnect { is_urgent, ..connect(1, &[CAROL]) });
        story.play("carol rings; wait 50ms; killed sin1; wait 50ms");
        assert_eq!(story.outcome(), outcome);
        assert_eq!(story.has_got("bob", &Method::Invite), !is_urgent);
    }
}

#[test]
fn an_urgent_callee_stops_ringing_when_the_callers_pop_is_unseen() {
    for is_urgent in [true, false] {
        let mut story = Story::in_menu();
        story.dial(CallConnect { is_urgent, ..connect(1, &[CAROL]) });
        story.play("carol rings; wait 50ms; dies fra1; unseen fra1; wait 50ms");
        assert_eq!(story.has_got("carol", &Method::Cancel), is_urgent);
    }
}

#[test]
fn an_urgent_callee_is_hung_up_on_if_the_answer_did_not_reach_the_callers_pop() {
    for (is_urgent, script, is_hung_up) in [
        (true, "dies fra1; carol answers pcmu; wait 500ms", true),
        (true, "carol answers pcmu; wait 500ms; dies fra1", false),
        (false, "dies fra1; carol answers pcmu; wait 500ms", false),
    ] {
        let mut story = Story::in_menu();
        story.dial(CallConnect { is_urgent, ..connect(1, &[CAROL]) });
        story.play(&format!("carol rings; wait 50ms; {script}; unseen fra1; wait 50ms"));
        assert_eq!(story.has_got("carol", &Method::Bye), is_hung_up, "{script}");
    }
}

#[test]
fn a_caller_does_not_wait_for_an_urgent_callee_whose_pop_missed_the_confirmation() {
    for (is_urgent, delay, expected) in [
        (true, "10ms", ("near", "1 Ended 0 lost")),
        (true, "100ms", ("nobody", "1 Answered 0")),
        (false, "10ms", ("nobody", "1 Answered 0")),
    ] {
        let mut story = Story::in_menu();
        story.dial(CallConnect { is_urgent, ..connect(1, &[CAROL]) });
        story.play(&format!("carol rings; wait 50ms; carol answers pcmu; wait {delay}; dies sin1"));
        story.play("wait 500ms; unseen sin1; wait 100ms");
        assert_eq!((&*story.heard(), &*story.outcome()), expected, "{is_urgent} {delay}");
    }
}

impl Story {
    /// Returns the story, and the POP by which the call leaves.
    fn ring_page(homes: &[&str], holder: &str, is_urgent: bool) -> (Self, PopId) {
        let mut story = Self::new();
        add_page(&mut story.world, homes, holder);
        let mut story = story.enter_menu();
        story.dial(CallConnect { is_urgent, ..connect(1, &[PAGE]) });
        story.wait(100);
        let ringing = phone(&mut story.world, "page", &["rings"]).unwrap();
        story.world.phone_sends("page", &ringing);
        story.wait(100);
        let egress = story.find_egress();
        (story, egress)
    }

    fn find_egress(&self) -> PopId {
        let mut pops = self.world.pops.iter().filter(|(name, _)| !self.world.dead.contains(name));
        let found =
            pops.find(|(_, pop)| pop.calls.values().any(|it| it.half.leg.sip.phone.is_some()));
        found.unwrap().0.clone()
    }
}

#[test]
fn only_an_urgent_order_gives_up_a_page_when_its_egress_or_holder_is_unseen() {
    for (is_urgent, outcomes) in
        [(true, ["1 Failed 503 lost", "1 Failed 480 lost"]), (false, ["1 Ringing 0"; 2])]
    {
        let (mut story, egress) = Story::ring_page(&["sin1", "iad1"], "fra1", is_urgent);
        story.play(&format!("unseen {egress}; wait 100ms"));
        assert_eq!(story.outcome(), outcomes[0]);
        let (mut story, _) = Story::ring_page(&["fra1", "sin1"], "iad1", is_urgent);
        story.play("dies iad1; unseen iad1; wait 100ms");
        assert_eq!(story.outcome(), outcomes[1]);
    }
}

#[test]
fn an_ordinary_dial_rings_a_phone_again_through_another_home() {
    let (mut story, egress) = Story::ring_page(&["sin1", "iad1"], "fra1", false);
    story.play(&format!("killed {egress}; wait 200ms"));
    assert_eq!(story.outcome(), "1 Ringing 0");
    assert_ne!(story.find_egress(), egress);
}

#[test]
fn an_urgent_order_tries_an_unseen_pop_last_and_is_not_given_up_for_old_news() {
    let (mut story, egress) = Story::ring_page(&["sin1", "iad1"], "fra1", true);
    story.play(&format!("dies {egress}; unseen {egress}; wait 100ms"));
    story.dial(CallConnect { is_urgent: true, ..connect(2, &[PAGE]) });
    assert_ne!(story.find_egress(), egress);

    let mut story = Story::in_menu();
    story.play("unseen sin1");
    story.dial(CallConnect { is_urgent: true, ..connect(1, &[CAROL]) });
    story.play("carol rings; wait 50ms; unseen sin1 iad1; wait 50ms");
    assert_eq!(story.outcome(), "1 Ringing 0");
}

#[test]
fn a_pop_that_never_responds_is_a_loss_unless_another_reaches_the_callee() {
    let mut story = Story::in_menu();
    story.play("dies sin1");
    story.dial(connect(1, &[CAROL]));
    story.play("wait 10s");
    assert_eq!(story.outcome(), "1 Failed 503 lost");
    story.dial(connect(2, &[BOB, CAROL]));
    story.play("bob rejects 486; wait 10s");
    assert_eq!(story.outcome(), "2 Failed 486");
}

#[test]
fn a_bridged_callee_is_lost_by_a_timeout_but_not_by_hanging_up() {
    for (script, outcome) in [
        ("carol hangs up", "1 Ended 0"),
        ("dies sin1; unseen sin1; wait 1s", "1 Answered 0"),
        ("killed sin1; wait 61s", "1 Ended 0 lost"),
        ("cut sin1 carol; cut fra1 carol; cut iad1 carol; wait 300000ms", "1 Ended 0 lost"),
    ] {
        let mut story = Story::in_menu();
        story.talk_with("carol", 1);
        story.play(&format!("{script}; wait 100ms"));
        assert_eq!(story.outcome(), outcome, "{script}");
    }
    for (reason, outcome) in
        [("SIP;cause=408;text=\"RTP Timeout\"", "1 Ended 0 lost"), ("Q.850;cause=16", "1 Ended 0")]
    {
        let mut story = Story::in_menu();
        story.talk_with("carol", 1);
        let bye = phone(&mut story.world, "carol", &["hangs", "up"]).unwrap();
        let bye =
            String::from_utf8_lossy(&bye).replace("CSeq:", &format!("Reason: {reason}\r\nCSeq:"));
        story.world.phone_sends("carol", &bye.into());
        story.wait(100);
        assert_eq!((&*story.heard(), &*story.outcome()), ("near", outcome));
    }
}

#[test]
fn a_new_attempt_ends_the_ringing_of_the_old_one() {
    for (old, number, new) in [("bob", BOB, "carol"), ("carol", CAROL, "bob")] {
        let mut story = Story::in_menu();
        story.dial(connect(1, &[number]));
        story.play(&format!("{old} rings"));
        story.talk_with(new, 2);
        assert!(story.has_got(old, &Method::Cancel));
    }
}

#[test]
fn nobody_rings_for_a_caller_whose_pop_has_fallen_silent() {
    let mut story = Story::in_menu();
    story.dial(connect(1, &[CAROL]));
    story.play("carol rings; wait 50ms; dies fra1; lost fra1; wait 200ms");
    assert!(story.has_got("carol", &Method::Cancel));
    assert_eq!((&*story.heard(), &*story.outcome()), ("near", "1 Failed 503 lost"));
}

#[test]
fn a_callee_is_hung_up_on_although_the_callers_move_is_not_finished() {
    let mut story = Story::new();
    story.play("heir of fra1 iad1");
    let mut story = story.enter_menu();
    story.talk_with("carol", 1);
    story.play("killed fra1; lost fra1; wait 200ms");
    assert!(!story.has_got("carol", &Method::Bye));
    story.order(gather());
    assert!(story.has_got("carol", &Method::Bye));
}

#[test]
fn a_tap_goes_on_through_a_hold_and_a_transfer() {
    for (first, number, second, next) in
        [("bob", BOB, "carol", CAROL), ("carol", CAROL, "bob", BOB)]
    {
        let mut story = Story::in_menu();
        let taps = vec![CallTap { tap: 1, node: "abroad".into(), ..CallTap::default() }];
        let orders =
            |connect| CallProgram { taps: taps.clone(), connect: Some(connect), ..gather() };
        story.order(orders(connect(1, &[number])));
        let (node, stream) = story.world.nodes.tap_stream.clone().unwrap();
        let ready = ProgramMessage { kind: Some(ProgramKind::TapReady(TapReady { stream: 5 })) };
        let message = CallMessage { kind: Some(Kind::Program(Box::new(ready))) };
        story.world.fly(&node, stream, StreamEvent::Message(message));
        story.play(&format!("{first} answers pcmu; wait 100ms"));
        story.order(orders(CallConnect { held: true, ..connect(1, &[number]) }));
        story.order(orders(connect(2, &[next])));
        assert!(story.has_got(first, &Method::Bye) && story.heard() == "near");
        story.play(&format!("{second} answers pcma; wait 100ms"));
        assert_eq!(story.heard(), second);
        assert_eq!(story.world.trace.matches("media: tap").count(), 2, "ordered, and ready");
        assert_eq!(story.hang_up().len(), 3);
    }
}

#[test]
fn opus_from_the_menu_on_is_offered_first_and_never_transcoded() {
    for (callee, number) in [("bob", BOB), ("carol", CAROL)] {
        let mut story = Story::new();
        story.play("alice calls +81312345678 opus,pcmu,dtmf; wait 50ms");
        let opus = media().map(|media| Media { codecs: vec![Codec::Opus.into()], ..media });
        story.say(Kind::Answer(CallAnswer { media: opus }));
        story.play("alice acks");
        story.dial(connect(1, &[number]));
        let offer = String::from_utf8_lossy(&story.world.phones[callee].requests[0].body);
        let first = offer.lines().find(|line| line.starts_with("a=rtpmap"));
        assert!(first.unwrap().contains("opus"), "{offer}");
        story.play(&format!("{callee} answers pcmu,opus; wait 100ms"));
        assert_eq!(story.heard(), callee);
        for call in story.world.pops.values().flat_map(|pop| pop.calls.values()) {
            let codec = call.half.leg.media.agreed.unwrap().codec;
            assert!(codec.name() == "opus" && !call.half.is_transcoding());
        }
        story.hang_up();
    }
}

#[test]
fn a_caller_of_an_app_and_the_callees_of_its_dial_are_told_when_their_pop_is_lost() {
    let mut story = Story::new();
    story.play(CALL);
    story.say(Kind::Progress(CallProgress { status: 180, media: media(), ..<_>::default() }));
    story.dial(connect(1, &[BOB, CAROL]));
    story.play("bob rings; carol rings; wait 250ms; dies fra1; lost fra1");
    assert_eq!(story.status(), 503);
    assert!(story.has_got("bob", &Method::Cancel) && story.has_got("carol", &Method::Cancel));
}

#[test]
fn the_callee_of_a_placed_call_stops_ringing_when_its_pop_is_lost() {
    let mut story = Story::placing();
    story.play("alice rings; wait 250ms; dies fra1; lost fra1");
    assert!(story.has_got("alice", &Method::Cancel));
}

#[test]
fn a_dial_tries_another_way_only_after_the_callee_has_confirmed_the_cancel() {
    for (script, outcome) in [("wait 0s", "1 Ringing 0"), ("cut fra1 carol", "1 Failed 503 lost")] {
        let mut story = Story::in_menu();
        story.world.publish(carol_then_bob());
        story.dial(connect(1, &[CAROL]));
        story.play(&format!(
            "carol rings; wait 50ms; {script}; killed sin1; lost sin1; wait 1100ms"
        ));
        assert_eq!(story.outcome(), outcome);
        assert_eq!(story.has_got("bob", &Method::Invite), outcome == "1 Ringing 0");
        story.hang_up();
    }
}

#[test]
fn a_page_stops_ringing_when_the_pop_of_its_call_is_lost_and_that_of_its_socket_is_not() {
    let (mut story, egress) = Story::ring_page(&["sin1"], "iad1", true);
    story.play(&format!("wait 200ms; dies {egress}; lost {egress}; wait 300ms"));
    assert!(story.has_got("page", &Method::Cancel));
}
