//! A takeover of more halves than one turn adopts, and what happens while the rest is queued.

use pop_sip::sip::Method;
use proto::call::call_message::Kind;
use proto::call::{CallMessage, CallRejoin};
use proto::id::PopId;
use proto::time::Duration;

use super::capacity::{LOCAL, REMOTE, alice_got, got, mesh, play, pop};
use super::world::World;
use crate::resources::{CallStream, Initiator, StreamEvent};

const SLICE: u64 = 128;

/// Places calls one after the other. The last is adopted last, and is the one that Alice acts in.
fn place(world: &mut World, call: &str, calls: usize) {
    (0..calls).for_each(|_| play(world, &format!("{call}, wait 1ms")));
    play(world, "wait 1s");
}

fn talking(call: &str, calls: usize) -> World {
    let mut world = mesh(call, 0, |_, _| {});
    place(&mut world, call, calls);
    world
}

fn taken(world: &mut World, id: &str) -> u64 {
    pop(world, id).counters().halves_taken
}

#[test]
fn a_takeover_adopts_a_slice_a_turn_and_emergency_calls_first() {
    let mut world = talking(LOCAL, 149);
    place(&mut world, "alice calls 112 pcmu, bob answers pcmu, alice acks", 1);
    play(&mut world, "show log, dies fra1, lost fra1");
    assert_eq!(taken(&mut world, "iad1"), SLICE);
    assert!(
        pop(&mut world, "iad1").calls.values().any(|one| one.half.record.to.short_code().is_some())
    );
    // After a slow slice the shell has longer to read SIP, and the next one is smaller.
    world.now += Duration::from_millis(100);
    play(&mut world, "wait 49ms");
    assert_eq!(taken(&mut world, "iad1"), SLICE);
    play(&mut world, "wait 2ms");
    assert_eq!(taken(&mut world, "iad1"), SLICE + SLICE / 4);
    play(&mut world, "wait 6ms");
    assert_eq!(taken(&mut world, "iad1"), 2 * SLICE + SLICE / 4);
    play(&mut world, "wait 2s");
    assert_eq!((alice_got(&world, &Method::Invite), alice_got(&world, &Method::Bye)), (150, 0));
    assert_eq!(world.trace.matches("iad1 logs TakingOver").count(), 1);
}

#[test]
fn a_takeover_slows_down_while_sip_messages_queue_up() {
    let progress = [0, 256].map(|backlog| {
        let mut world = talking(LOCAL, 150);
        let alice = "alice".parse().unwrap();
        let mut trunk = pop(&mut world, "iad1").view().trunk(&alice).unwrap().clone();
        trunk.profile.get_or_insert_default().failover.get_or_insert_default().invites_per_second =
            20_000;
        world.publish(proto::control::resource::Kind::Trunk(trunk));
        let (flow, now) = (world.phones["alice"].flow(), world.now);
        pop(&mut world, "iad1").offer_sip(flow, &"\r\n\r\n".into(), backlog, now);
        play(&mut world, "dies fra1, lost fra1, wait 40ms");
        let early = (taken(&mut world, "iad1"), alice_got(&world, &Method::Invite));
        play(&mut world, "wait 2s");
        assert_eq!(alice_got(&world, &Method::Invite), 150);
        early
    });
    assert!(matches!(progress, [(300, 150), (SLICE, 1..=9)]), "{progress:?}");
}

#[test]
fn calls_of_a_carrier_that_follows_no_reinvite_end_at_its_rate() {
    let mut world = talking(LOCAL, 40);
    for setting in ["failover.reinvite=false", "failover.invites_per_second=10"] {
        super::moves::set(&mut world, "alice", setting);
    }
    play(&mut world, "dies fra1, lost fra1, wait 2s");
    assert!((1..25).contains(&alice_got(&world, &Method::Bye)), "{}", world.trace);
    play(&mut world, "wait 12s");
    assert_eq!([Method::Invite, Method::Bye].map(|it| alice_got(&world, &it)), [0, 40]);
}

#[test]
fn an_heir_answers_the_peer_of_a_queued_half() {
    for (request, response) in
        [("alice hangs up", "200 to BYE"), ("alice reinvites pcmu", "491 to INVITE")]
    {
        let mut world = mesh(LOCAL, 0, |_, _| {});
        play(&mut world, "heir of fra1 iad1");
        place(&mut world, LOCAL, 70);
        play(&mut world, "dies fra1, lost fra1");
        world.trace.clear();
        play(&mut world, request);
        assert!(world.trace.contains(&format!("iad1 -> alice: {response}")), "{}", world.trace);
        assert_eq!(taken(&mut world, "iad1"), SLICE + 2);
    }
}

#[test]
fn a_queued_half_gets_a_bye_if_the_other_half_hangs_up() {
    let mut world = talking(REMOTE, 130);
    play(&mut world, "dies sin1, lost sin1");
    assert_eq!(taken(&mut world, "fra1"), SLICE);
    play(&mut world, "alice hangs up, wait 2s");
    assert_eq!([Method::Invite, Method::Bye].map(|it| got(&world, "carol", &it)), [130, 1]);
    assert_eq!(taken(&mut world, "fra1"), 129);
    assert_eq!(pop(&mut world, "fra1").active_calls(), 129);
}

#[test]
fn a_queued_half_is_there_when_the_other_half_asks_for_it() {
    let mut world = talking(REMOTE, 130);
    play(&mut world, "dies fra1, lost fra1");
    let call_id = pop(&mut world, "sin1").calls().last().unwrap().call_id.0.to_vec();
    let rejoin = CallRejoin { call_id, epoch: 1, egress: true, ..CallRejoin::default() };
    let event = StreamEvent::Message(CallMessage { kind: Some(Kind::Rejoin(rejoin)) });
    let peer = PopId::new("sin1").unwrap();
    let stream = CallStream { peer, number: 9_000, initiator: Initiator::Remote };
    let now = world.now;
    pop(&mut world, "iad1").handle_call_stream(stream, event, now);
    world.drain();
    assert_eq!(taken(&mut world, "iad1"), SLICE + 1);
    assert!(!world.trace.contains("iad1 => sin1: bye"));
}

#[test]
fn a_second_verdict_joins_adopted_and_queued_halves_with_their_other_halves() {
    let mut world = talking(REMOTE, 140);
    play(&mut world, "dies fra1, dies sin1, lost fra1");
    assert_eq!(taken(&mut world, "iad1"), SLICE);
    play(&mut world, "lost sin1, wait 2s");
    assert_eq!(taken(&mut world, "iad1"), 280);
    assert_eq!((pop(&mut world, "iad1").active_calls(), world.cdrs.len()), (140, 0));
}

#[test]
fn a_takeover_goes_on_when_the_lease_ends_between_slices() {
    let mut world = talking(LOCAL, 70);
    play(&mut world, "dies fra1, lost fra1, unheard iad1, wait 1s");
    assert_eq!(taken(&mut world, "iad1"), 140);
}

#[test]
fn new_calls_leave_room_for_queued_ones() {
    let mut world = mesh(LOCAL, 70, |_, config| config.limits.max_calls = 70);
    play(&mut world, "dies fra1, lost fra1");
    let iad1 = pop(&mut world, "iad1");
    assert_eq!(iad1.active_calls(), 64);
    assert!(iad1.resources.is_overloaded(<_>::default()));
}

#[test]
fn the_only_standby_ends_its_queued_calls_when_it_is_fenced() {
    let mut world = mesh(LOCAL, 0, |_, _| {});
    play(&mut world, "dies sin1, lost sin1");
    place(&mut world, LOCAL, 70);
    play(&mut world, "dies fra1, lost fra1, retires iad1");
    assert_eq!((alice_got(&world, &Method::Bye), world.cdrs.len()), (70, 70));
}

#[test]
fn the_next_standby_takes_all_calls_if_the_first_is_fenced_between_slices() {
    let mut world = talking(LOCAL, 70);
    play(&mut world, "dies fra1, lost fra1, retires iad1, lost iad1, wait 2s");
    assert_eq!(["iad1", "sin1"].map(|id| taken(&mut world, id)), [SLICE, 140]);
    assert_eq!((alice_got(&world, &Method::Bye), world.cdrs.len()), (0, 0));
}

#[test]
fn a_standby_that_stops_writes_the_records_of_queued_calls() {
    let mut world = talking(LOCAL, 70);
    play(&mut world, "dies fra1, lost fra1, shutdown iad1");
    assert_eq!(world.cdrs.len(), 70);
}

#[test]
fn an_operator_sees_and_aborts_queued_halves() {
    let mut world = talking(LOCAL, 70);
    play(&mut world, "dies fra1, lost fra1");
    let now = world.now;
    let iad1 = pop(&mut world, "iad1");
    assert_eq!(iad1.takeovers().values().map(|backlog| backlog.halves).sum::<usize>(), 140);
    iad1.abort_takeover(None, now);
    play(&mut world, "wait 2s");
    // The re-INVITEs of the first 200 ms were already out.
    assert_eq!((alice_got(&world, &Method::Invite), alice_got(&world, &Method::Bye)), (41, 29));
}

#[test]
fn halves_that_a_lost_pop_was_handing_over_are_kept_at_once() {
    let mut world = talking(LOCAL, 150);
    play(&mut world, "drains fra1, wait 100ms");
    assert!(taken(&mut world, "iad1") > 0);
    play(&mut world, "dies fra1, lost fra1");
    let iad1 = pop(&mut world, "iad1");
    assert!(iad1.calls.values().all(|call| call.is_taken_over(iad1.id())));
}
