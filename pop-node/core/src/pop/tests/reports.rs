//! What a POP reports about its links and about calls that moved.

use proto::control::sickness::Stage;
use proto::control::{Sickness, Sign};
use proto::id::PopId;

use super::guarding::talking;
use super::script::act;
use super::world::World;
use crate::history::{MoveReason, Search};
use crate::sickness::Defences;

fn play(world: &mut World, script: &str) {
    for line in script.split(", ") {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(act(world, &words).is_some(), "{line}\n{}", world.trace);
    }
}

fn id(name: &str) -> PopId {
    PopId::new(name).unwrap()
}

/// Returns why sin1 took Alice's leg from fra1.
fn reason(world: &mut World) -> MoveReason {
    let legs = world.pops[&id("sin1")].history().find(&Search::of("is:moved"), 9);
    let leg = legs.iter().find(|leg| leg.moved_from == Some(id("fra1"))).expect(&world.trace);
    let moved = leg.moved.unwrap();
    assert!(leg.answered.unwrap() < moved.at && moved.at <= world.now);
    moved.reason
}

#[test]
fn a_leg_that_moved_says_why_and_when() {
    for (script, expected) in [
        ("dies fra1, lost fra1, wait 1s", MoveReason::PopLost),
        ("drains fra1, wait 1s", MoveReason::Drained),
        ("stops fra1, wait 1s", MoveReason::Shutdown),
        ("silent fra1 2, wait 36s", MoveReason::PeerUnreachable),
        // The request for a handover may overtake the change of the view that explains it.
        ("stops fra1, wait 1s, drains fra1", MoveReason::Drained),
        ("stops fra1, wait 1s, alice answers pcmu, wait 6s, drains fra1", MoveReason::Shutdown),
    ] {
        let mut world = talking();
        play(&mut world, script);
        assert_eq!(reason(&mut world), expected, "{script}");
    }
    let mut world = talking();
    assert!(world.pop(&id("sin1")).history().find(&Search::of("is:moved"), 9).is_empty());
    world.pop(&id("fra1")).set_defences(Defences { hand_over: true, ..Defences::default() });
    world.declare("fra1", |pop| pop.sickness = Some(Sickness::new(Sign::Late, Stage::Leaving, 0)));
    play(&mut world, "wait 1s");
    assert_eq!(reason(&mut world), MoveReason::Sick);
}

#[test]
fn a_call_that_became_local_is_listed_as_moved_whichever_leg_came() {
    for (lost, left) in [("fra1", "sin1"), ("sin1", "fra1")] {
        let mut world = talking();
        play(&mut world, &format!("dies {lost}, lost {lost}, wait 1s"));
        let calls = world.pop(&id(left)).calls();
        let moves: Vec<_> = calls.iter().map(|call| call.guard.moved_from.clone()).collect();
        assert_eq!(moves, [Some(id(lost))], "{}", world.trace);
        assert_eq!(calls[0].guard.moved.unwrap().reason, MoveReason::PopLost);
    }
}

#[test]
fn both_ends_count_the_calls_on_their_link() {
    let mut world = talking();
    play(&mut world, "alice calls +4930901820 pcmu, bob answers pcmu, alice acks");
    let count = |world: &mut World| {
        [("fra1", "sin1"), ("sin1", "fra1"), ("fra1", "iad1")]
            .map(|(pop, peer)| world.pop(&id(pop)).calls_by_peer()[&id(peer)])
    };
    assert_eq!(count(&mut world), [1, 1, 0]);
    play(&mut world, "carol hangs up, wait 1s");
    assert_eq!(count(&mut world), [0, 0, 0]);
}
