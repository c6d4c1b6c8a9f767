//! What a node is told of a call that ends against the will of its parties.

use super::*;
use crate::pop::tests::moves::{hears, set};

const POP_LOST: &str = "killed fra1; lost fra1";
const REGION_LOST: &str = "killed fra1; killed fra1--apps; killed near; lost fra1";

fn stories() -> impl Iterator<Item = Story> {
    [None, Some("bob"), Some("carol")].into_iter().map(|callee| {
        let mut story = Story::in_menu();
        callee.into_iter().for_each(|name| story.talk_with(name, 1));
        story
    })
}

#[test]
fn a_node_learns_at_once_that_a_caller_has_not_followed() {
    for loss in [POP_LOST, REGION_LOST] {
        for refusal in [None, Some("403"), Some("488"), Some("408")] {
            for mut story in stories() {
                story.refusal = refusal;
                if refusal.is_none() {
                    set(&mut story.world, "alice", "failover.reinvite=false");
                }
                story.play(&format!("wait 100ms; {loss}; wait 1000ms"));
                let nodes = &story.world.nodes;
                assert_eq!(nodes.end_reason, "not_moved", "{loss}, {refusal:?}");
                let [first, .., last] = nodes.setups.as_slice() else { panic!("not resumed") };
                assert_eq!(first.call_id, last.call_id);
                assert!(last.program.as_ref().unwrap().kept.is_some());
                story.finish();
            }
        }
    }
}

#[test]
fn a_caller_who_hung_up_just_before_the_loss_was_not_dropped() {
    for mut story in stories() {
        story.play("killed fra1; alice hangs up; lost fra1; wait 1000ms");
        assert!(story.world.nodes.has_ended);
        assert_eq!(story.world.nodes.end_reason, "dialog_lost");
    }
}

#[test]
fn a_caller_who_has_followed_and_then_falls_silent_was_not_dropped() {
    for mut story in stories() {
        story.play(&format!("{POP_LOST}; wait 1000ms"));
        // Only `Story::wait` lets the phones respond.
        story.world.wait(Duration::from_secs(3_600));
        assert!(story.world.nodes.has_ended);
        assert!(!["not_moved", "shutdown"].contains(&&*story.world.nodes.end_reason));
    }
}

#[test]
fn only_a_queued_call_ends_if_its_caller_sends_no_media_after_a_failover() {
    for (verb, is_late, reason) in
        [("Enqueue", false, "not_moved"), ("Enqueue", true, ""), ("Dial", false, "")]
    {
        for mut story in stories() {
            let orders = story.world.nodes.orders.clone().unwrap();
            story.order(CallProgram { verb: verb.into(), ..orders });
            hears(&mut story.world, "fra1", "alice");
            story.play(&format!("wait 1000ms; {POP_LOST}; wait 12000ms"));
            assert!(!story.world.nodes.has_ended);
            if is_late {
                let at = story
                    .world
                    .pops
                    .iter()
                    .find(|(_, pop)| pop.counters().halves_without_media > 0);
                let at = at.unwrap().0.to_string();
                hears(&mut story.world, &at, "alice");
            }
            story.play("wait 2000ms");
            assert_eq!(story.world.nodes.end_reason, reason, "{verb}");
        }
    }
}

#[test]
fn a_node_learns_that_a_stopped_pop_has_ended_the_call() {
    for mut story in stories() {
        story.play("shutdown fra1; wait 100ms");
        assert_eq!(story.world.nodes.end_reason, "shutdown");
    }
}
