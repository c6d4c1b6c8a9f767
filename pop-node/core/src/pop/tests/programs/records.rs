//! What records and the history say about a call with a program.

use proto::call::{CallBye, CallReject};

use super::*;
use crate::history::Search;

fn failed() -> CallProgram {
    CallProgram { has_failed: true, ..gather() }
}

#[test]
fn a_call_whose_app_failed_has_its_own_cause_whoever_hangs_up() {
    let mut story = Story::in_menu();
    story.order(failed());
    story.say(Kind::Bye(CallBye::default()));
    let mut search = Search::of("");
    search.only_failed = true;
    let found = story.world.pops[&id("fra1")].history().find(&search, 9);
    assert_eq!(found.iter().map(|leg| leg.app.as_deref()).collect::<Vec<_>>(), [Some("shop")]);
    assert_eq!(story.finish()[0].cause.name(), "app_failed");

    for mut story in [Story::in_menu(), Story::placed()] {
        story.order(failed());
        let cdr = story.hang_up().remove(0);
        assert_eq!((cdr.cause.name(), cdr.q850()), ("app_failed", 16));
    }
}

#[test]
fn a_fallback_that_refuses_the_call_does_not_hide_the_failure() {
    let mut story = Story::new();
    story.play(CALL);
    story.order(failed());
    story.say(Kind::Reject(CallReject { status: 486, reason: "program".into(), ..<_>::default() }));
    assert_eq!((story.status(), story.finish()[0].cause.name()), (486, "app_failed"));
}

#[test]
fn an_app_that_has_recovered_ends_as_usual() {
    let mut story = Story::in_menu();
    story.order(failed());
    story.order(gather());
    assert_eq!(story.hang_up()[0].cause.name(), "caller_hung_up");
}

#[test]
fn a_pop_that_freezes_as_a_bridge_or_its_call_ends_doubles_no_record() {
    for (begin, end) in [
        (Story::in_menu as fn() -> Story, "alice hangs up"),
        (Story::in_menu, "bob hangs up"),
        (Story::placed, "alice hangs up"),
    ] {
        let mut story = begin();
        story.world.expect_record_copies();
        story.talk_with("bob", 1);
        story.play(&format!("mute fra1; {end}; dies fra1; wait 1s; lost fra1; wait 500ms"));
        let standby = story.world.phones["alice"].pop;
        story.world.rejoin_fra1();
        story.play("wait 2000ms");
        if end != "alice hangs up" {
            story.world.phones.get_mut("alice").unwrap().pop = standby;
            story.play("alice hangs up");
        }
        assert_eq!(story.finish().len(), 2, "{end}");
    }
}

#[test]
fn a_call_that_is_bridged_and_ends_out_of_its_standbys_reach_is_not_billed_at_once() {
    let mut story = Story::new();
    story.world.expect_record_copies();
    let mut story = story.enter_menu();
    story.play("wait 1000ms; killed sin1; killed iad1");
    story.talk_with("bob", 1);
    story.play("alice hangs up; wait 30000ms");
    assert_eq!((story.world.cdrs.len(), story.world.provisional.len()), (0, 2));
}
