//! Nodes and POPs are lost or drained under a program.

use proto::call::CallTap;

use super::*;
use crate::pop::tests::distrust::withdraw;
use crate::pop::tests::guarding::checkpoint;

#[test]
fn a_program_goes_on_where_it_stood() {
    for begin in [Story::in_menu, Story::placed] {
        for (loss, node) in [
            ("killed near", "fra1--apps"),
            ("dies near; unseen near", "fra1--apps"),
            ("dies fra1--apps; killed near; wait 3s", "abroad"),
            ("killed fra1; lost fra1", "near"),
            ("killed fra1; killed fra1--apps; killed near; lost fra1", "abroad"),
            ("killed fra1; lost fra1; wait 200ms; killed sin1; lost sin1", "near"),
            ("drains fra1", "near"),
            ("stops fra1; wait 200ms; exits fra1", "near"),
        ] {
            let mut story = begin();
            story.play(loss);
            story.wait(200);
            assert_eq!(story.heard(), node, "{loss}");
            let told = story.world.nodes.setups.last().unwrap().program.clone().unwrap();
            assert!(told.kept == Some(gather()) && told.answered_ms.is_some(), "{loss}");
            assert_eq!(story.hang_up()[0].details.app.as_deref(), Some("shop"));
        }
    }
}

#[test]
fn a_call_waits_for_a_node_but_not_for_ever() {
    let mut story = Story::in_menu();
    story.play("unseen near abroad fra1--apps; wait 30s");
    assert_eq!(story.world.nodes.setups.len(), 1, "no other node is any better");
    story.play("killed abroad; killed fra1--apps; killed near; wait 10s; wakes near; link up");
    let now = story.world.now;
    story.world.pop(&id("fra1")).handle_link(id("near"), crate::pop::LinkState::Up, now);
    story.play("wait 30s");
    assert_eq!((&*story.heard(), story.world.nodes.setups.len()), ("near", 2));
    story.play("killed near; wait 20s");
    assert!(story.has_got("alice", &Method::Bye));
    assert_eq!(story.finish()[0].cause.name(), "link_lost");
}

#[test]
fn an_heir_goes_on_without_a_word_to_the_caller() {
    let mut story = Story::new();
    story.play("heir of fra1 iad1");
    let mut story = story.enter_menu();
    story.play("killed fra1; lost fra1; wait 100ms");
    let leg = story.world.legs[&id("iad1")].0;
    story.play(&format!("hears iad1 {leg}; wait 20s"));
    assert!(
        story.world.joined.contains_key(&(id("iad1"), leg))
            && !story.has_got("alice", &Method::Invite)
    );
    story.hang_up();
}

#[test]
fn a_paused_tap_keeps_its_pause_its_age_and_its_call() {
    let mut story = Story::in_menu();
    let tap = CallTap { tap: 1, node: "abroad".into(), paused: true, ..CallTap::default() };
    story.order(CallProgram { taps: vec![tap], connect: Some(connect(1, &[CAROL])), ..gather() });
    story.play("carol answers pcmu; wait 5s; killed fra1; wait 2s; lost fra1; wait 200ms");
    let [first, second] = story.world.nodes.taps.as_slice() else { panic!("not opened twice") };
    assert_eq!((&first.call_id, &first.tap), (&second.call_id, &second.tap));
    assert!((7_000..7_100).contains(&second.age_ms), "{}", second.age_ms);
    story.hang_up();
}

#[test]
fn two_who_talk_outlive_any_pop_and_the_node() {
    for begin in [Story::in_menu, Story::placed] {
        for callee in ["bob", "carol"] {
            for loss in [
                "killed near",
                "killed fra1; lost fra1",
                "killed sin1; lost sin1",
                "killed fra1; killed sin1; killed near; lost fra1; lost sin1",
                "link down; wait 1s; link up",
                "drains fra1",
                "drains sin1",
            ] {
                let mut story = begin();
                story.talk_with(callee, 1);
                story.play(&format!("killed abroad; {loss}; wait 300ms"));
                assert_eq!(
                    (&*story.heard(), &*story.outcome()),
                    (callee, "1 Answered 0"),
                    "{loss}"
                );
                story.play(&format!("{callee} hangs up; wait 100ms"));
                let node = if loss.contains("near") { "fra1--apps" } else { "near" };
                assert_eq!((&*story.heard(), &*story.outcome()), (node, "1 Ended 0"), "{loss}");
                assert_eq!(story.hang_up().len(), 2, "{loss}");
            }
        }
    }
}

#[test]
fn the_caller_stays_whenever_the_callee_hangs_up_during_a_move() {
    for callee in ["bob", "carol"] {
        for (before, after) in [
            ("killed fra1", "lost fra1"),
            ("killed fra1; lost fra1", "wait 0ms"),
            ("killed sin1; lost sin1", "wait 0ms"),
            ("drains fra1", "wait 0ms"),
            ("drains sin1", "wait 0ms"),
        ] {
            for ms in (0..60).step_by(10) {
                let mut story = Story::in_menu();
                story.talk_with(callee, 1);
                let script =
                    format!("{before}; wait {ms}ms; {callee} hangs up; {after}; wait 800ms");
                story.play(&script);
                // A BYE that went to a lost POP cannot be told from the loss of the callee.
                let outcome = story.outcome();
                let outcome = outcome.trim_end_matches(" lost");
                assert_eq!((&*story.heard(), outcome), ("near", "1 Ended 0"), "{script}");
                assert_eq!(story.hang_up().len(), 2, "{script}");
            }
        }
    }
}

#[test]
fn a_program_that_hangs_up_during_a_drain_is_billed_once() {
    for begin in [Story::in_menu, Story::placed] {
        for ms in (0..100).step_by(10) {
            let mut story = begin();
            story.play(&format!("drains fra1; wait {ms}ms"));
            story.say(Kind::Bye(<_>::default()));
            story.wait(200);
            let left: usize = story.world.pops.values().map(crate::pop::Pop::active_calls).sum();
            // A node that has lost the call to the next POP cannot end it.
            let billed = if story.has_got("alice", &Method::Bye) {
                assert_eq!(left, 0, "after {ms} ms");
                story.finish()
            } else {
                story.hang_up()
            };
            assert_eq!(billed.len(), 1, "after {ms} ms");
        }
    }
}

#[test]
fn the_node_learns_that_the_old_pop_has_ended_a_drained_call() {
    let mut story = Story::in_menu();
    let half = checkpoint(&story.world, "fra1");
    story.play("drains fra1; wait 500ms");
    assert_eq!((story.world.nodes.setups.len(), story.world.nodes.has_ended), (2, false));
    withdraw(&mut story.world, "fra1", "iad1", &half);
    story.wait(100);
    assert!(story.world.nodes.has_ended && story.world.cdrs.is_empty());
}

#[test]
fn ringing_outlives_the_node_and_a_drain_but_not_the_pop() {
    let mut story = Story::in_menu();
    story.dial(connect(1, &[CAROL]));
    story.play("carol rings; killed near; drains fra1; wait 500ms; carol answers pcmu; wait 500ms");
    assert_eq!((&*story.heard(), story.world.pops[&id("fra1")].active_calls()), ("carol", 0));
    story.hang_up();

    let mut story = Story::in_menu();
    story.dial(connect(1, &[CAROL]));
    story.play("carol rings; killed fra1; lost fra1; wait 200ms");
    assert_eq!((&*story.heard(), &*story.outcome()), ("near", "1 Failed 503 lost"));
    assert!(story.has_got("carol", &Method::Cancel));
    story.hang_up();
}

#[test]
fn a_pop_that_is_cut_off_frees_a_callee_of_whom_no_standby_knows_when_its_caller_pauses() {
    for (cut, is_freed) in
        [("unheard fra1; killed sin1; killed iad1", true), ("unheard fra1", false)]
    {
        let mut story = Story::in_menu();
        crate::pop::tests::moves::hears(&mut story.world, "fra1", "alice");
        story.play(&format!("wait 1000ms; {cut}; wait 3000ms"));
        story.talk_with("bob", 1);
        story.play("wait 1000ms");
        assert!(!story.world.trace.contains("BYE"));
        crate::pop::tests::moves::sends(&mut story.world, "alice", false);
        assert_eq!(story.world.trace.contains("-> bob: BYE"), is_freed, "{cut}");
        assert!(!story.world.trace.contains("-> alice: BYE"));
    }
}
