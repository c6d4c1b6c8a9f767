//! A dialled callee runs a program of its own before it is joined with the caller.

use proto::call::CallBye;

use super::*;
use crate::call::SCREENING_PASSED;
use crate::pop::tests::world::LATENCY;

const STATE: &[u8] = b"screening";

#[derive(Default)]
pub(super) struct Screener {
    running: Option<(PopId, CallStream)>,
    has_ended: bool,
}

impl World {
    /// Handles a message if it is for the node that screens.
    pub(super) fn screener_gets(&mut self, at: &Option<(PopId, CallStream)>, kind: &Kind) -> bool {
        let state = |setup: &CallSetup| Some(setup.program.clone()?.kept?.state);
        if matches!(kind, Kind::Setup(setup) if state(setup).as_deref() == Some(STATE)) {
            self.nodes.screener.running.clone_from(at);
            self.screener_says(Kind::Answer(CallAnswer { media: media() }));
        }
        let is_screener = self.nodes.screener.running == *at;
        self.nodes.screener.has_ended |= is_screener && matches!(kind, Kind::Bye(_));
        is_screener
    }

    fn screener_says(&mut self, kind: Kind) {
        let (node, stream) = self.nodes.screener.running.clone().unwrap();
        self.fly(&node, stream, StreamEvent::Message(CallMessage { kind: Some(kind) }));
    }
}

impl Story {
    /// Bob and Carol have rung, and one of them has answered.
    fn screen(self, callee: &str, other: &str) -> Self {
        self.screen_within(0, callee, other)
    }

    fn screen_within(mut self, limit_s: u32, callee: &str, other: &str) -> Self {
        let mut order = CallConnect { limit_s, ..connect(1, &[BOB, CAROL]) };
        order.targets.iter_mut().for_each(|target| target.screening = STATE.to_vec());
        self.dial(order);
        self.play(&format!("{other} rings; {callee} answers pcmu; wait 100ms"));
        assert!(self.has_got(other, &Method::Cancel));
        self.play(&format!("{other} rejects 487; wait 50ms"));
        assert_eq!((&*self.node_heard_by(callee), &*self.outcome()), ("near", "1 Ringing 0"));
        self
    }

    fn node_heard_by(&self, name: &str) -> String {
        let node = |((pop, leg), far): (&(PopId, _), &MediaPeer)| {
            let mut calls = self.world.pops[pop].calls.values();
            calls.find(|call| call.half.leg.id == *leg && call.half.leg.trunk.as_str() == name)?;
            let MediaPeer::Stream(stream) = far else { return None };
            (stream.send.0 == STREAM).then(|| stream.peer.to_string())
        };
        self.world.joined.iter().find_map(node).unwrap_or_default()
    }

    fn end_screening(&mut self, reason: &str) {
        let bye = CallBye { reason: reason.into(), ..CallBye::default() };
        self.world.screener_says(Kind::Bye(bye));
        self.wait(100);
    }
}

/// Bob is at the caller's POP, and Carol at another one.
const PAIRS: [(&str, &str); 2] = [("bob", "carol"), ("carol", "bob")];

#[test]
fn a_callee_is_joined_after_its_screening_and_billed_from_its_answer() {
    for (callee, other) in PAIRS {
        let mut story = Story::in_menu().screen(callee, other);
        story.play("wait 25000ms");
        assert_eq!(story.heard(), "near");
        story.end_screening(SCREENING_PASSED);
        assert_eq!((&*story.heard(), &*story.outcome()), (callee, "1 Answered 0"));
        let dialled = story.hang_up().pop().unwrap();
        assert_eq!(dialled.ended.since(dialled.answered.unwrap()).as_secs(), 25);
    }
}

#[test]
fn a_callee_is_on_record_as_answered_while_it_is_screened() {
    for (callee, other) in PAIRS {
        let story = Story::in_menu().screen(callee, other);
        let (_, cdr) = story.world.interim.last().unwrap();
        assert!(cdr.answered.is_some() && cdr.details.parent.is_some(), "{cdr:?}");
        assert_eq!(cdr.trunk_out.as_ref().unwrap().as_str(), callee);
    }
}

#[test]
fn a_caller_that_still_rings_is_answered_only_after_the_screening() {
    let mut story = Story::new();
    story.play(CALL);
    story.say(Kind::Progress(CallProgress { status: 180, media: media(), ..<_>::default() }));
    let mut story = story.screen("carol", "bob");
    assert_eq!(story.status(), 180);
    story.end_screening(SCREENING_PASSED);
    story.play("alice acks");
    assert_eq!((story.status(), &*story.heard()), (200, "carol"));
    story.hang_up();
}

#[test]
fn a_callee_that_declines_or_hangs_up_has_not_answered_the_caller() {
    for ((callee, other), hangs_up) in PAIRS.into_iter().flat_map(|p| [(p, false), (p, true)]) {
        let mut story = Story::in_menu().screen(callee, other);
        if hangs_up {
            story.play(&format!("{callee} hangs up; wait 100ms"));
        } else {
            story.end_screening("");
        }
        assert_eq!(story.has_got(callee, &Method::Bye), !hangs_up);
        assert_eq!((&*story.heard(), &*story.outcome()), ("near", "1 Failed 480"));
        let billed = story.hang_up();
        let answered = billed[1..].iter().filter(|cdr| cdr.answered.is_some());
        let ends: Vec<_> = answered.map(|cdr| (cdr.cause.name(), cdr.status)).collect();
        assert_eq!(ends, [("callee_hung_up", 200)]);
    }
}

#[test]
fn a_caller_who_leaves_ends_the_screening() {
    for (callee, other) in PAIRS {
        let mut story = Story::in_menu().screen(callee, other);
        story.hang_up();
        assert!(story.has_got(callee, &Method::Bye) && story.world.nodes.screener.has_ended);
    }
}

#[test]
fn a_screening_goes_on_at_another_node() {
    for (callee, other) in PAIRS {
        let mut story = Story::in_menu().screen(callee, other);
        story.play("unseen near; wait 100ms");
        assert!(["abroad", "fra1--apps"].contains(&&*story.node_heard_by(callee)));
        story.end_screening(SCREENING_PASSED);
        assert_eq!(story.heard(), callee);
        story.hang_up();
    }
}

#[test]
fn the_caller_outlives_the_pop_of_a_callee_that_is_screened() {
    let mut story = Story::in_menu().screen("carol", "bob");
    story.play("killed sin1; lost sin1; wait 100ms");
    assert_eq!((&*story.heard(), &*story.outcome()), ("near", "1 Failed 503 lost"));
    story.hang_up();
}

#[test]
fn a_callee_is_guarded_once_it_is_joined() {
    let mut story = Story::in_menu().screen("carol", "bob");
    let is_guarded = |story: &Story| {
        story.world.pops[&id("sin1")].calls.values().any(|call| call.checkpoint().is_some())
    };
    assert!(!is_guarded(&story));
    story.end_screening(SCREENING_PASSED);
    assert!(is_guarded(&story));
}

#[test]
fn the_time_limit_ends_a_screening() {
    let mut story = Story::in_menu().screen_within(5, "carol", "bob");
    story.play("wait 5000ms");
    assert_eq!(story.outcome(), "1 Failed 408");
    assert!(story.has_got("carol", &Method::Bye));
}

#[test]
fn a_failed_screening_is_no_failure_of_the_callees_leg() {
    let mut story = Story::in_menu().screen("carol", "bob");
    let orders = CallProgram { has_failed: true, ..CallProgram::default() };
    let message = ProgramMessage { kind: Some(ProgramKind::Program(orders)) };
    story.world.screener_says(Kind::Program(Box::new(message)));
    story.wait(100);
    story.end_screening("");
    story.hang_up();
    let causes: Vec<_> = story.world.cdrs.iter().map(|cdr| cdr.cause.name()).collect();
    assert!(causes.len() > 3 && !causes.contains(&"app_failed"), "{causes:?}");
}

#[test]
fn a_callee_gets_bye_when_its_pop_is_lost_during_the_screening_but_not_after_it() {
    for ((callee, other), lost) in PAIRS.into_iter().zip(["fra1", "sin1"]) {
        for has_passed in [false, true] {
            let mut story = Story::in_menu().screen(callee, other);
            story.wait(200);
            if has_passed {
                story.end_screening(SCREENING_PASSED);
            }
            story.play(&format!("killed {lost}; lost {lost}; wait 1000ms"));
            assert_eq!(story.has_got(callee, &Method::Bye), !has_passed);
            let mut requests = story.world.phones[callee].requests.iter();
            assert!(requests.all(|it| it.method != Method::Cancel));
        }
    }
}

#[test]
fn a_callee_that_is_taken_over_just_after_its_screening_gets_no_bye() {
    let mut moves = 0;
    // The screening ends at each distance from the batch that has the callee's BYE.
    for (before, after) in (0..60).step_by(5).flat_map(|ms| [1, 5].map(|after| (ms, after))) {
        let mut story = Story::in_menu().screen("carol", "bob");
        story.world.wait(Duration::from_millis(before));
        let bye = CallBye { reason: SCREENING_PASSED.into(), ..CallBye::default() };
        story.world.screener_says(Kind::Bye(bye));
        story.world.wait(LATENCY * 2 + Duration::from_millis(after));
        story.play("killed sin1; wait 100ms; lost sin1; wait 1000ms");
        let mut requests = story.world.phones["carol"].requests.iter();
        if requests.any(|it| it.method == Method::Invite && it.is_in_dialog()) {
            moves += 1;
            assert!(!story.has_got("carol", &Method::Bye), "{before} ms, then {after} ms");
        }
    }
    assert!(moves > 0);
}
