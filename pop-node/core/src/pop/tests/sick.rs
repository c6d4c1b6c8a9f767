//! What POPs do when the view says that one of them is sick.

use pop_media::media::{MediaEvent, QualityReport};
use proto::control::resource::Kind;
use proto::control::sickness::Stage;
use proto::control::{RegisterOptions, Sickness, Sign};
use proto::id::{PopId, TrunkId};

use super::guarding::{after, talking};
use super::script::act;
use super::world::World;
use crate::fixtures::point;
use crate::pop::{DrainBlocker, Pop};
use crate::sickness::Defences;

const MOVES: &str = "sin1 -> alice: INVITE";

fn fra1(world: &mut World) -> &mut Pop {
    world.pop(&PopId::new("fra1").unwrap())
}

/// Returns what happened since the last time.
fn play(world: &mut World, script: &str) -> String {
    for line in script.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        assert!(act(world, &words).is_some(), "{line}\n{}", world.trace);
    }
    std::mem::take(&mut world.trace)
}

fn find(world: &mut World, pop: &str, stage: Stage) {
    let percent = if stage == Stage::Held { 100 } else { 0 };
    world.declare(pop, |pop| pop.sickness = Some(Sickness::new(Sign::Late, stage, percent)));
}

fn defended(mut world: World) -> World {
    fra1(&mut world).set_defences(Defences { hand_over: true, ..Defences::default() });
    world
}

#[test]
fn only_callers_who_have_another_pop_are_sent_away() {
    let call = "alice calls +4930901820 pcmu";
    for (accepts, stage, script, is_refused) in [
        ("sin1", Stage::Leaving, call, true),
        ("*", Stage::Resting, "alice pings", true),
        ("sin1", Stage::Leaving, "alice calls 112 pcmu", false),
        ("fra1", Stage::Leaving, call, false),
        ("fra1", Stage::Leaving, "alice pings", false),
        ("sin1", Stage::Held, call, false),
        ("sin1", Stage::Leaving, "cordon sin1\nalice pings", false),
        ("sin1", Stage::Leaving, "link down\nalice pings", false),
    ] {
        let mut world = World::new();
        let id = TrunkId::new("alice").unwrap();
        let mut trunk = fra1(&mut world).view().trunk(&id).unwrap().clone();
        trunk.accepted_pop_ids = vec![accepts.into()];
        world.publish(Kind::Trunk(trunk));
        find(&mut world, "fra1", stage);
        let trace = play(&mut world, script);
        let is_served = trace.contains("-> bob: INVITE") || trace.contains("200 to OPTIONS");
        assert_eq!(
            (trace.contains("retry later"), is_served),
            (is_refused, !is_refused),
            "{trace}"
        );
    }
}

#[test]
fn a_carrier_at_which_we_register_is_not_sent_away() {
    let mut world = World::new();
    let mut trunk = fra1(&mut world).view().trunk(&TrunkId::new("alice").unwrap()).unwrap().clone();
    trunk.accepted_pop_ids = vec!["sin1".into()];
    trunk.profile.get_or_insert_default().register =
        Some(RegisterOptions { on: true, user: "acme".into(), ..RegisterOptions::default() });
    world.publish(Kind::Trunk(trunk));
    find(&mut world, "fra1", Stage::Leaving);
    let trace = play(&mut world, "alice calls +4930901820 pcmu");
    assert!(trace.contains("-> bob: INVITE"), "{trace}");
}

#[test]
fn a_sick_pop_hands_its_call_over_and_keeps_it_if_the_carrier_refuses() {
    for (answer, left) in
        [("alice answers pcmu", 0), ("alice rejects 403\nwait 50ms\nalice answers pcmu", 1)]
    {
        let mut world = defended(talking());
        find(&mut world, "fra1", Stage::Leaving);
        assert!(play(&mut world, "wait 200ms").contains(MOVES));
        let trace = play(&mut world, &format!("{answer}\nwait 5s"));
        assert_eq!((fra1(&mut world).active_calls(), world.cdrs.len()), (left, 0), "{trace}");
    }
}

#[test]
fn calls_stay_where_moving_is_no_help_or_switched_off() {
    let stays = |mut world: World, stage| {
        find(&mut world, "fra1", stage);
        !play(&mut world, "wait 2s").contains(MOVES)
    };
    assert!(stays(talking(), Stage::Leaving));
    assert!(stays(defended(talking()), Stage::Held) && stays(defended(talking()), Stage::Resting));
    let mut both = defended(talking());
    find(&mut both, "sin1", Stage::Leaving);
    assert!(stays(both, Stage::Leaving));
}

#[test]
fn the_call_that_sounds_worst_moves_first() {
    for (worst, other) in [("alice", "bob"), ("bob", "alice")] {
        let call = |name| {
            format!(
                "{name} calls +6561234567 pcmu\nwait 50ms\ncarol answers pcmu\nwait 50ms\n{name} acks\n"
            )
        };
        let mut world = defended(after(&(call("alice") + &call("bob") + "wait 1s")));
        let now = world.now;
        let legs = fra1(&mut world).calls.values().map(|call| &call.half.leg);
        let legs: Vec<_> = legs.map(|leg| (leg.id, leg.trunk.as_str() == worst)).collect();
        for (leg, is_worst) in legs {
            let point = Some(point(5, if is_worst { 2.0 } else { 4.0 }));
            let report = QualityReport { point, ..QualityReport::default() }.into();
            fra1(&mut world)
                .handle_media_event(MediaEvent::LegQuality { leg, report, last: false }, now);
        }
        find(&mut world, "fra1", Stage::Leaving);
        let trace = play(&mut world, "wait 300ms");
        let moved = |name| trace.find(&format!("sin1 -> {name}: INVITE")).expect(&trace);
        assert!(moved(worst) < moved(other), "{trace}");
    }
}

#[test]
fn a_drain_waits_for_a_pop_that_cannot_keep_up_but_a_stop_does_not() {
    for stops in [false, true] {
        let mut world = talking();
        find(&mut world, "sin1", Stage::Held);
        assert!(!play(&mut world, "drains fra1\nwait 2s").contains(MOVES));
        let obstacle = fra1(&mut world).calls()[0].guard.obstacle.clone();
        assert_eq!(obstacle, Some(DrainBlocker::Spared(PopId::new("sin1").unwrap())));
        if !stops {
            world.declare("sin1", |pop| pop.sickness = None);
        }
        let script = if stops { "stops fra1\nwait 200ms" } else { "wait 200ms" };
        assert!(play(&mut world, script).contains(MOVES));
    }
}
