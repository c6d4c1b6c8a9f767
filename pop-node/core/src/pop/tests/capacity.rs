//! Takeovers and drains of many calls, and standbys that have no room for them.

use std::collections::BTreeSet;

use pop_sip::sip::Method;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{GuardOpen, GuardSynced};
use proto::control::resource::Kind;
use proto::id::{PopId, TrunkId};

use super::guarding::hears;
use super::script::{act, phone};
use super::world::World;
use crate::pop::Pop;
use crate::resources::{CallStream, Initiator, LinkState, PopConfig};

pub(super) const LOCAL: &str = "alice calls +4930901820 pcmu, bob answers pcmu, alice acks";
pub(super) const REMOTE: &str =
    "alice calls +6561234567 pcmu, wait 20ms, carol answers pcmu, wait 20ms, alice acks";

pub(super) fn play(world: &mut World, script: &str) {
    for line in script.split(", ") {
        act(world, &line.split(' ').collect::<Vec<_>>()).unwrap();
    }
}

pub(super) fn pop<'a>(world: &'a mut World, id: &str) -> &'a mut Pop {
    world.pop(&PopId::new(id).unwrap())
}

/// iad1 is the first standby of all `calls` of fra1, and sin1 the second.
pub(super) fn mesh(call: &str, calls: usize, change: impl Fn(&str, &mut PopConfig)) -> World {
    let mut world = World::configured(|config| {
        config.limits.max_calls = 1_000;
        config.media_ports = 20_000..=23_999;
        config.heir = PopId::new("iad1").ok().filter(|_| config.id.as_str() == "fra1");
        change(config.id.clone().as_str(), config);
    });
    (0..calls).for_each(|_| play(&mut world, call));
    play(&mut world, "wait 1s");
    world
}

/// Counts the calls in which Alice got such a request after they were answered.
pub(super) fn alice_got(world: &World, method: &Method) -> usize {
    got(world, "alice", method)
}

pub(super) fn got(world: &World, phone: &str, method: &Method) -> usize {
    let requests = world.phones[phone].requests.iter().filter(|one| one.method == *method);
    requests.map(|one| one.headers.call_id().unwrap().to_string()).collect::<BTreeSet<_>>().len()
}

fn one_port_at(full: &'static str) -> impl Fn(&str, &mut PopConfig) {
    move |id, config| {
        if id == full {
            config.media_ports = 20_000..=20_001;
        }
    }
}

#[test]
fn the_next_standby_saves_all_that_the_first_has_no_port_for_at_linear_cost() {
    for (call, fit) in [(REMOTE, 1), (LOCAL, 0)] {
        let visits = [15, 150].map(|calls| {
            let mut world = mesh(call, calls, one_port_at("iad1"));
            play(&mut world, "dies fra1, lost fra1, wait 2s");
            assert_eq!(pop(&mut world, "iad1").active_calls(), fit);
            assert_eq!(alice_got(&world, &Method::Invite), calls);
            assert_eq!(alice_got(&world, &Method::Bye), 0);
            pop(&mut world, "sin1").guard.visits.get()
        });
        assert!(visits[1] <= 12 * visits[0], "{visits:?}");
    }
}

#[test]
fn a_decline_that_is_lost_is_sent_again() {
    let mut world = mesh(LOCAL, 2, one_port_at("iad1"));
    play(&mut world, "mute iad1, dies fra1, lost fra1, wait 1s");
    world.mute.clear();
    play(&mut world, "wait 5s");
    assert_eq!((alice_got(&world, &Method::Invite), alice_got(&world, &Method::Bye)), (2, 0));
}

#[test]
fn a_declined_call_ends_if_the_next_standby_does_not_take_it() {
    for is_reached in [true, false] {
        let mut world = mesh(LOCAL, 2, one_port_at("iad1"));
        pop(&mut world, "sin1").guard.held.clear();
        if !is_reached {
            play(&mut world, "dies sin1");
        }
        play(&mut world, "dies fra1, lost fra1, wait 70s");
        assert_eq!((alice_got(&world, &Method::Bye), world.cdrs.len()), (2, 2));
    }
}

#[test]
fn the_pop_of_the_other_half_passes_a_half_on_if_it_has_no_port() {
    let mut world = mesh(REMOTE, 1, |id, config| {
        config.heir = None;
        one_port_at("sin1")(id, config);
    });
    play(&mut world, "dies fra1, lost fra1, wait 100ms, alice answers pcmu, wait 70s");
    assert!(world.trace.contains("iad1 -> alice: ACK"), "{}", world.trace);
    assert!(!world.trace.contains("BYE"), "{}", world.trace);
}

#[test]
fn standbys_fill_up_to_their_margin_and_the_rest_ends_with_a_bye_and_a_record() {
    for limits_cost in [false, true] {
        let mut world = mesh(LOCAL, 130, |_, _| {});
        for (id, limit) in [("iad1", 50), ("sin1", 48)] {
            let limits = &mut pop(&mut world, id).resources.config.limits;
            *(if limits_cost { &mut limits.max_cost } else { &mut limits.max_calls }) = limit;
        }
        play(&mut world, "dies fra1, lost fra1, wait 2s");
        assert_eq!(["iad1", "sin1"].map(|id| pop(&mut world, id).active_calls()), [62, 60]);
        assert_eq!((alice_got(&world, &Method::Bye), world.cdrs.len()), (8, 8));
    }
}

#[test]
fn a_call_that_was_passed_on_still_ends_if_the_next_standby_is_lost() {
    let mut world = mesh(LOCAL, 2, one_port_at("iad1"));
    play(&mut world, "dies fra1, lost fra1, wait 1s, dies sin1, lost sin1, wait 1s");
    assert_eq!((alice_got(&world, &Method::Bye), world.cdrs.len()), (2, 2));
}

#[test]
fn emergency_calls_to_a_full_number_ignore_the_margin() {
    let mut world = mesh(LOCAL, 0, |_, _| {});
    pop(&mut world, "iad1").resources.config.limits.max_calls = 1;
    let alice = TrunkId::new("alice").unwrap();
    let mut trunk = pop(&mut world, "fra1").view().trunk(&alice).unwrap().clone();
    let identity = trunk.profile.get_or_insert_default().identity.get_or_insert_default();
    identity.sos_number = "+4930901820".into();
    world.publish(Kind::Trunk(trunk));
    for _ in 0..14 {
        let invite = phone(&mut world, "alice", &["calls", "112", "pcmu"]).unwrap();
        let invite = String::from_utf8_lossy(&invite);
        let (_, rest) = invite.split_once("\r\n").unwrap();
        world.phone_sends("alice", &format!("INVITE urn:service:sos SIP/2.0\r\n{rest}").into());
        play(&mut world, "bob answers pcmu, alice acks");
    }
    play(&mut world, "wait 1s, dies fra1, lost fra1, wait 2s");
    assert_eq!(pop(&mut world, "iad1").active_calls(), 14);
}

#[test]
fn a_pop_that_is_as_full_as_takeovers_make_it_still_takes_some_emergency_calls() {
    let mut world = mesh(LOCAL, 50, |_, _| {});
    let fra1 = pop(&mut world, "fra1");
    fra1.resources.config.limits.max_calls = 40;
    assert_eq!(fra1.guarding().free_calls, 0);
    (0..11).for_each(|_| play(&mut world, "alice calls 112 pcmu"));
    assert_eq!(pop(&mut world, "fra1").active_calls(), 60);
}

#[test]
fn a_drain_keeps_the_calls_that_exceed_the_margin_of_their_standby() {
    let mut world = mesh(LOCAL, 14, |_, _| {});
    pop(&mut world, "iad1").resources.config.limits.max_calls = 1;
    play(&mut world, "drains fra1, wait 2s");
    assert_eq!((pop(&mut world, "iad1").active_calls(), world.cdrs.len()), (11, 0));
}

#[test]
fn only_checkpoints_whose_standbys_change_are_sent_again() {
    let mut world = mesh(REMOTE, 5, |_, _| {});
    let sent = |world: &mut World| {
        play(world, "wait 1s");
        pop(world, "fra1").counters().checkpoints_sent
    };
    let before = sent(&mut world);
    let dave = TrunkId::new("dave").unwrap();
    let mut trunk = pop(&mut world, "fra1").view().trunk(&dave).unwrap().clone();
    trunk.accepted_pop_ids = vec!["iad1".into()];
    world.publish(Kind::Trunk(trunk));
    play(&mut world, "cordon sin1");
    assert_eq!(sent(&mut world), before);
    assert_eq!(pop(&mut world, "fra1").guarding().unguarded, 0);
    play(&mut world, "dies iad1, lost iad1");
    assert_eq!(sent(&mut world), before + 5);
}

#[test]
fn a_link_that_comes_and_goes_visits_no_calls_of_other_pops() {
    let visits = [3, 30].map(|calls| {
        let mut world = mesh(REMOTE, calls, |_, _| {});
        let count = |pop: &mut Pop| pop.guard.visits.get() + pop.resources.index.visits.get();
        let before = count(pop(&mut world, "sin1"));
        let now = world.now;
        let peer = PopId::new("iad1").unwrap();
        for state in [LinkState::Down, LinkState::Up] {
            pop(&mut world, "sin1").handle_link(peer.clone(), state, now);
        }
        let feed = CallStream { peer, number: 9_000, initiator: Initiator::Remote };
        hears(&mut world, &feed, GuardKind::Open(GuardOpen { epoch: 1 }));
        hears(&mut world, &feed, GuardKind::Synced(GuardSynced::default()));
        count(pop(&mut world, "sin1")) - before
    });
    assert_eq!(visits[0], visits[1]);
}

#[test]
fn a_drain_visits_halves_at_linear_cost() {
    let visits = [32, 320].map(|calls| {
        let mut world = mesh(LOCAL, calls, |_, _| {});
        play(&mut world, "cordon fra1, wait 1s");
        // Without their checkpoints, iad1 refuses all halves.
        pop(&mut world, "iad1").guard.held.clear();
        play(&mut world, "drains fra1");
        for _ in 0..calls {
            if pop(&mut world, "fra1").counters().halves_kept < 2 * calls as u64 {
                play(&mut world, "wait 20ms");
            }
        }
        assert_eq!(pop(&mut world, "fra1").counters().halves_kept, 2 * calls as u64);
        pop(&mut world, "fra1").guard.visits.get()
    });
    assert!(visits[1] <= 15 * visits[0], "{visits:?}");
}
