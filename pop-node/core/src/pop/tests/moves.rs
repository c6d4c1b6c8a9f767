//! Carriers that do not follow a move, or do so in part, and what is billed when a peer is lost.

use pop_media::media::{MediaEvent, MediaPeer, Point, QualityReport};
use pop_sip::sip::Method;
use proto::control::resource::Kind;
use proto::id::{LegId, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::capacity::{LOCAL, REMOTE, alice_got, got, play, pop};
use super::world::World;
use crate::fixtures::point;
use crate::pop::{Accepted, CallGuard, DrainBlocker};
use crate::resources::{Cdr, CdrRole, EndCause};

fn id(pop: &str) -> PopId {
    PopId::new(pop).unwrap()
}

fn trunk(name: &str) -> TrunkId {
    TrunkId::new(name).unwrap()
}

pub(super) fn set(world: &mut World, name: &str, setting: &str) {
    let mut trunk = pop(world, "fra1").view().trunk(&trunk(name)).unwrap().clone();
    proto::profile::set(&mut trunk, setting).unwrap();
    world.publish(Kind::Trunk(trunk));
}

fn leg(world: &World, at: &str, peer: &str) -> LegId {
    let mut legs = world.pops[&id(at)].calls.values().map(|call| &call.half.leg);
    legs.find(|leg| leg.trunk == trunk(peer)).unwrap_or_else(|| panic!("{}", world.trace)).id
}

/// The first packet of this peer arrives.
pub(super) fn hears(world: &mut World, at: &str, peer: &str) {
    play(world, &format!("hears {at} {}", leg(world, at, peer)));
}

/// The media plane reports when the last packet of this peer came.
fn reports(world: &mut World, at: &str, peer: &str, last_packet: Instant) {
    let now = world.now;
    let point = Some(Point { end: now, received: u64::from(last_packet == now), ..point(0, 4.4) });
    let report = QualityReport { point, last_packet: Some(last_packet), ..<_>::default() };
    let leg = leg(world, at, peer);
    let event = MediaEvent::LegQuality { leg, report: report.into(), last: false };
    pop(world, at).handle_media_event(event, now);
    play(world, "wait 100ms");
}

/// The media plane of fra1 finds that this peer has paused, or sends steadily again.
pub(super) fn sends(world: &mut World, peer: &str, is_steady: bool) {
    let event = MediaEvent::Sending { leg: leg(world, "fra1", peer), is_steady };
    let now = world.now;
    pop(world, "fra1").handle_media_event(event, now);
    world.drain();
    play(world, "wait 100ms");
}

/// Alice is at fra1, and all peers there send media. sin1 is the first standby.
fn talking(call: &str) -> World {
    let mut world = World::new();
    world.tells_log = true;
    play(&mut world, call);
    hears(&mut world, "fra1", "alice");
    if call.contains("bob") {
        hears(&mut world, "fra1", "bob");
    }
    play(&mut world, "wait 1s");
    world
}

fn guard(world: &mut World) -> CallGuard {
    pop(world, "fra1").calls().remove(0).guard
}

fn billed(world: &World) -> &Cdr {
    let billed: Vec<_> = world.cdrs.iter().filter(|cdr| cdr.role != CdrRole::Egress).collect();
    assert_eq!(billed.len(), 1, "{}", world.trace);
    billed[0]
}

#[track_caller]
fn assert_says(world: &World, line: &str) {
    assert!(world.trace.contains(line), "{line}?\n{}", world.trace);
}

#[track_caller]
fn assert_idle(world: &mut World) {
    play(world, "wait 60s");
    let mut alive = world.pops.iter().filter(|(id, _)| !world.dead.contains(id));
    assert!(alive.all(|(_, pop)| pop.is_idle()), "{}", world.trace);
}

#[test]
fn a_drain_leaves_the_calls_of_a_trunk_that_follows_no_reinvite() {
    for (call, name) in [(REMOTE, "alice"), (LOCAL, "bob")] {
        let mut world = talking(call);
        set(&mut world, name, "failover.reinvite=false");
        play(&mut world, "drains fra1, wait 40s");
        assert_eq!(alice_got(&world, &Method::Invite), 0, "{}", world.trace);
        let guard = guard(&mut world);
        assert_eq!(guard.obstacle, Some(DrainBlocker::NoReinvite(trunk(name))));
        let accepted: Vec<_> = guard.standbys.iter().map(|one| one.accepted).collect();
        assert_eq!(accepted, [Accepted::No; 2]);
        set(&mut world, name, "failover.reinvite=true");
        play(&mut world, "wait 1s");
        assert_eq!(alice_got(&world, &Method::Invite), 1, "{}", world.trace);
    }
}

#[test]
fn a_failover_ends_the_calls_of_such_a_trunk_and_saves_those_that_only_lead_to_it() {
    for (name, invites, byes) in [("alice", 0, 1), ("carol", 1, 0)] {
        let mut world = talking(REMOTE);
        set(&mut world, name, "failover.reinvite=false");
        play(&mut world, "dies fra1, lost fra1, wait 100ms");
        assert_eq!(alice_got(&world, &Method::Invite), invites, "{}", world.trace);
        assert_eq!(
            [alice_got(&world, &Method::Bye), got(&world, "carol", &Method::Bye)],
            [byes; 2]
        );
        assert_eq!(world.cdrs.iter().filter(|cdr| cdr.cause == EndCause::NotMoved).count(), byes);
    }
}

#[test]
fn a_drained_leg_leaves_its_pop_with_the_first_packet_at_the_new_one() {
    let mut world = talking(REMOTE);
    play(&mut world, "drains fra1, wait 50ms, alice answers pcmu, wait 1s");
    assert_eq!(pop(&mut world, "fra1").active_calls(), 1);
    let halves = pop(&mut world, "sin1").calls();
    let guarded: Vec<_> = halves.iter().map(|half| !half.guard.standbys.is_empty()).collect();
    assert_eq!(guarded, [true, false], "only Carol's half is sin1's so far");
    let carol = (id("sin1"), leg(&world, "sin1", "carol"));
    assert_eq!(world.joined[&carol], MediaPeer::Leg(leg(&world, "sin1", "alice")));
    hears(&mut world, "sin1", "alice");
    play(&mut world, "wait 50ms");
    assert_eq!(pop(&mut world, "fra1").active_calls(), 0, "{}", world.trace);
    assert_eq!(pop(&mut world, "sin1").counters().halves_arrived, 1);
    play(&mut world, "wait 5s, alice hangs up, carol oks");
    assert!(!billed(&world).details.moved_without_media);
    assert_idle(&mut world);
}

#[test]
fn two_pops_that_are_drained_at_once_do_not_swap_the_halves_of_a_call() {
    let mut world = talking(REMOTE);
    let [fra1, sin1] = ["fra1", "sin1"].map(|pop| {
        Kind::Pop(proto::control::Pop {
            cordoned: true,
            draining: true,
            ..world.view[&id(pop)].clone()
        })
    });
    world.publish_together([fra1, sin1]);
    play(&mut world, "wait 50ms");
    assert_eq!(alice_got(&world, &Method::Invite), 0, "{}", world.trace);
    play(&mut world, "carol answers pcmu, wait 15ms");
    let carol = (id("fra1"), leg(&world, "fra1", "carol"));
    assert_eq!(world.joined[&carol], MediaPeer::Leg(leg(&world, "fra1", "alice")));
}

#[test]
fn the_end_of_a_call_is_estimated_if_steady_media_stopped_long_before_the_bye() {
    for (silence, has_resumed, is_estimated) in
        [("1s", false, false), ("3s", false, true), ("3s", true, false)]
    {
        let mut world = talking(LOCAL);
        sends(&mut world, "bob", false);
        play(&mut world, &format!("wait {silence}"));
        if has_resumed {
            let now = world.now;
            reports(&mut world, "fra1", "bob", now);
        }
        play(&mut world, "bob hangs up, wait 1s");
        assert_eq!(world.cdrs[0].details.is_end_estimated, is_estimated, "{}", world.trace);
    }
}

#[test]
fn a_drain_takes_a_leg_back_within_four_seconds_if_no_media_follows() {
    let mut world = talking(REMOTE);
    let carol = (id("sin1"), leg(&world, "sin1", "carol"));
    let stream = world.joined[&carol].clone();
    play(&mut world, "drains fra1, wait 50ms, alice answers pcmu, wait 3500ms");
    assert_eq!(world.solicited.last().unwrap().0, id("sin1"));
    assert_says(&world, "fra1 -> alice: INVITE 3001");
    assert_eq!(world.joined[&carol], stream);
    play(&mut world, "alice answers pcmu, wait 100s");
    assert_eq!(guard(&mut world).obstacle, Some(DrainBlocker::NoMedia(id("sin1"), trunk("alice"))));
    assert_eq!(world.trace.matches("sin1 -> alice: INVITE").count(), 1, "{}", world.trace);
    play(&mut world, "alice hangs up, wait 50ms, carol oks");
    assert_eq!(
        (&billed(&world).pop, billed(&world).details.moved_without_media),
        (&id("fra1"), false)
    );
    assert_idle(&mut world);
}

/// The sequence number with which a POP would begin a stream to Alice now.
fn first_sequence(world: &World, at: &str) -> u16 {
    world.sequences[&(id(at), leg(world, at, "alice"))].sequence_at(world.now)
}

#[test]
fn rtp_sequence_numbers_rise_from_pop_to_pop_and_back() {
    let mut world = talking(REMOTE);
    // A long hold has left the stream far behind the clock.
    let sent = first_sequence(&world, "fra1").wrapping_sub(40_000);
    let report = QualityReport { sequence: Some(sent), ..<_>::default() }.into();
    let (leg, now) = (leg(&world, "fra1", "alice"), world.now);
    let event = MediaEvent::LegQuality { leg, report, last: false };
    pop(&mut world, "fra1").handle_media_event(event, now);

    play(&mut world, "wait 2s, drains fra1, wait 50ms, alice answers pcmu, wait 950ms");
    let moved = first_sequence(&world, "sin1");
    assert!((151..1_000).contains(&moved.wrapping_sub(sent)), "{sent}, then {moved}");

    play(&mut world, "wait 3s, alice answers pcmu");
    let back = first_sequence(&world, "fra1");
    assert!((151..2_000).contains(&back.wrapping_sub(moved)), "{moved}, then {back}");
}

#[test]
fn both_legs_of_a_local_call_go_back_and_only_the_silent_one_is_blamed() {
    for (heard, silent) in [("alice", "bob"), ("bob", "alice")] {
        let mut world = talking(LOCAL);
        play(&mut world, "drains fra1, wait 50ms, alice answers pcmu, bob answers pcmu");
        hears(&mut world, "sin1", heard);
        play(&mut world, "wait 3500ms, alice answers pcmu, bob answers pcmu, wait 1s");
        assert_eq!(
            guard(&mut world).obstacle,
            Some(DrainBlocker::NoMedia(id("sin1"), trunk(silent)))
        );
        assert_eq!(pop(&mut world, "sin1").active_calls(), 0, "{}", world.trace);
    }
}

#[test]
fn a_hang_up_while_media_is_awaited_ends_the_call_once() {
    for (hangs_up, then) in [("alice", "carol oks"), ("carol", "alice oks")] {
        let mut world = talking(REMOTE);
        play(&mut world, "drains fra1, wait 50ms, alice answers pcmu, wait 1s");
        play(&mut world, &format!("{hangs_up} hangs up, wait 100ms, {then}"));
        assert_idle(&mut world);
        assert!(billed(&world).answered.is_some());
    }
}

#[test]
fn a_bye_that_reaches_the_old_pop_after_the_peers_have_followed_ends_the_call_once() {
    for (call, answers) in
        [(LOCAL, "alice answers pcmu, bob answers pcmu"), (REMOTE, "alice answers pcmu")]
    {
        let mut world = talking(call);
        let before = world.phones["alice"].pop;
        play(&mut world, &format!("drains fra1, wait 100ms, {answers}, wait 100ms"));
        world.phones.get_mut("alice").unwrap().pop = before;
        play(&mut world, "alice hangs up, wait 100ms");
        assert_eq!(pop(&mut world, "sin1").active_calls(), 0, "{}", world.trace);
        play(&mut world, "wait 70s");
        assert_idle(&mut world);
        assert_eq!(billed(&world).pop, id("fra1"));
    }
}

#[test]
fn a_bye_that_crosses_a_drain_closes_the_leg_that_has_already_moved() {
    let mut world = talking(LOCAL);
    let before = world.phones["alice"].pop;
    play(&mut world, "drains fra1, wait 100ms, bob answers pcmu, alice rejects 481");
    world.phones.get_mut("alice").unwrap().pop = before;
    play(&mut world, "alice hangs up, wait 200ms");
    assert_eq!(pop(&mut world, "sin1").calls.values().count(), 0, "{}", world.trace);
    play(&mut world, "wait 70s");
    assert_idle(&mut world);
    assert_eq!(billed(&world).pop, id("fra1"));
}

#[test]
fn peers_that_were_held_or_pausing_move_without_media() {
    let cases: [fn(&mut World) -> &'static str; 2] = [
        |world| {
            play(world, "alice reinvites pcmu sendonly, wait 50ms, carol answers pcmu recvonly");
            play(world, "wait 50ms, alice acks, wait 100ms");
            "pcmu sendonly"
        },
        |world| {
            sends(world, "alice", false);
            "pcmu"
        },
    ];
    for case in cases {
        let mut world = talking(REMOTE);
        let answer = case(&mut world);
        play(&mut world, &format!("drains fra1, wait 50ms, alice answers {answer}, wait 50ms"));
        assert_eq!(pop(&mut world, "fra1").active_calls(), 0, "{}", world.trace);
    }
}

#[test]
fn a_standby_knows_of_a_pause_and_of_its_end_before_the_next_report() {
    for (changes, without_media) in [(&[false][..], 0), (&[false, true], 1)] {
        let mut world = talking(REMOTE);
        changes.iter().for_each(|is_steady| sends(&mut world, "alice", *is_steady));
        play(&mut world, "dies fra1, lost fra1, wait 50ms, alice answers pcmu, wait 4s");
        assert_eq!(pop(&mut world, "sin1").counters().halves_without_media, without_media);
    }
}

#[test]
fn the_gap_that_a_drain_itself_causes_at_the_old_pop_does_not_hide_a_firewall() {
    let mut world = talking(REMOTE);
    play(&mut world, "drains fra1, wait 50ms, alice answers pcmu, wait 500ms");
    sends(&mut world, "alice", false);
    play(&mut world, "wait 3s, alice answers pcmu, wait 1s");
    assert_eq!(guard(&mut world).obstacle, Some(DrainBlocker::NoMedia(id("sin1"), trunk("alice"))));
}

#[test]
fn a_failover_without_media_is_recorded_and_not_counted_as_saved() {
    for (silent, saved) in [("", 2), ("alice", 1), ("bob", 1)] {
        let mut world = talking(LOCAL);
        play(&mut world, "dies fra1, lost fra1, wait 50ms, alice answers pcmu, bob answers pcmu");
        for peer in ["alice", "bob"].into_iter().filter(|peer| *peer != silent) {
            hears(&mut world, "sin1", peer);
        }
        play(&mut world, "wait 4s");
        assert_says(
            &world,
            &format!("TookOver {{ from: fra1, saved: {saved}, gone: {} }}", 2 - saved),
        );
        let counters = pop(&mut world, "sin1").counters();
        assert_eq!((counters.halves_arrived, counters.halves_without_media), (saved, 2 - saved));
        play(&mut world, "alice hangs up, bob oks");
        assert_eq!(billed(&world).details.moved_without_media, saved == 1);
        assert_idle(&mut world);
    }
}

#[test]
fn a_leg_that_is_rejected_goes_on_at_the_next_standby_with_its_keys() {
    const ENCRYPTED: &str = "alice calls +4930901820 pcmu,srtp1, bob answers pcmu, alice acks";
    for (call, other, answer) in
        [(LOCAL, "bob", "pcmu"), (REMOTE, "carol", "pcmu"), (ENCRYPTED, "bob", "pcmu,srtp1")]
    {
        let mut world = talking(call);
        play(&mut world, "dies fra1, lost fra1, wait 50ms, alice rejects 403, wait 300ms");
        if other == "bob" {
            assert!(!world.trace.contains("iad1 -> "), "Bob has yet to answer\n{}", world.trace);
            play(&mut world, "bob answers pcmu, wait 1s");
        }
        play(&mut world, &format!("alice answers {answer}, {other} answers pcmu, wait 1s"));
        let calls = ["sin1", "iad1"].map(|at| pop(&mut world, at).active_calls());
        assert_eq!(calls, [0, 1], "{}", world.trace);
        let is_encrypted =
            pop(&mut world, "iad1").calls.values().any(|it| it.half.leg.media.is_encrypted());
        assert_eq!(is_encrypted, call == ENCRYPTED);
        // The checkpoints of the earlier owners must not bring the call back.
        let invites = alice_got(&world, &Method::Invite);
        play(&mut world, "dies sin1, lost sin1, wait 1s");
        assert_eq!(alice_got(&world, &Method::Invite), invites, "{}", world.trace);
        play(&mut world, &format!("alice hangs up, {other} oks"));
        assert_eq!(billed(&world).cause, EndCause::CallerHungUp);
        assert_idle(&mut world);
    }
}

#[test]
fn a_leg_whose_reinvite_gets_no_response_goes_on_at_the_next_standby() {
    for (call, other) in [(LOCAL, "bob"), (REMOTE, "carol")] {
        for fault in ["wait 0ms", "cut sin1 alice"] {
            let mut world = talking(call);
            play(&mut world, &format!("{fault}, dies fra1, lost fra1, wait 50ms"));
            if other == "bob" {
                play(&mut world, "bob answers pcmu");
            }
            play(&mut world, "wait 4200ms");
            assert_says(&world, "iad1 -> alice: INVITE");
            play(&mut world, &format!("alice answers pcmu, {other} answers pcmu, wait 40s"));
            let calls = ["sin1", "iad1"].map(|at| pop(&mut world, at).active_calls());
            assert_eq!(calls, [0, 1], "{}", world.trace);
            assert!(!world.trace.contains("BYE"), "{}", world.trace);
            // The phones of this world turn to the last sender, even that of an outdated request.
            world.phones.get_mut("alice").unwrap().pop = "127.0.3.1:5060".parse().unwrap();
            play(&mut world, &format!("alice hangs up, {other} oks"));
            assert_eq!(billed(&world).cause, EndCause::CallerHungUp);
            assert_idle(&mut world);
        }
    }
}

#[test]
fn a_silent_leg_that_no_standby_takes_still_follows_a_late_answer() {
    let obstacles: [fn(&mut World); 2] = [
        |world| play(world, "cordon iad1"),
        |world| pop(world, "iad1").resources.is_revoked = true,
    ];
    for obstacle in obstacles {
        let mut world = talking(REMOTE);
        obstacle(&mut world);
        play(&mut world, "dies fra1, lost fra1, wait 20s, alice answers pcmu, wait 40s");
        assert_eq!(pop(&mut world, "sin1").active_calls(), 1, "{}", world.trace);
        play(&mut world, "alice hangs up, carol oks");
        assert_eq!(billed(&world).cause, EndCause::CallerHungUp);
        assert_idle(&mut world);
    }
}

#[test]
fn a_peer_that_answers_both_standbys_ends_up_at_the_second() {
    let mut world = talking(REMOTE);
    play(&mut world, "dies fra1, lost fra1, wait 50ms");
    let first = world.phones["alice"].clone();
    play(&mut world, "wait 4200ms");
    let second = world.phones.insert("alice".into(), first).unwrap();
    play(&mut world, "alice answers pcmu");
    assert_says(&world, "sin1 -> alice: ACK");
    world.phones.insert("alice".into(), second);
    play(&mut world, "alice answers pcmu, carol answers pcmu, wait 40s");
    let calls = ["sin1", "iad1"].map(|at| pop(&mut world, at).active_calls());
    assert_eq!(calls, [0, 1], "{}", world.trace);
    play(&mut world, "alice hangs up, carol oks");
    assert_eq!(billed(&world).cause, EndCause::CallerHungUp);
    assert_idle(&mut world);
}

#[test]
fn a_peer_that_is_only_slow_is_not_passed_on() {
    let mut world = talking(REMOTE);
    play(&mut world, "dies fra1, lost fra1, wait 50ms, alice tries, wait 20s, alice answers pcmu");
    assert!(!world.trace.contains("iad1 -> "), "{}", world.trace);
    assert_eq!(pop(&mut world, "sin1").active_calls(), 1);
}

#[test]
fn a_third_pop_passes_a_rejected_leg_to_the_pop_of_the_other_leg() {
    let mut world = World::new();
    set(&mut world, "alice", "pops=fra1,iad1");
    play(&mut world, &format!("{REMOTE}, wait 1s, dies fra1, lost fra1, wait 50ms"));
    assert_says(&world, "iad1 -> alice: INVITE");
    play(&mut world, "alice rejects 403, wait 300ms, alice answers pcmu, wait 1s");
    let calls = ["sin1", "iad1"].map(|at| pop(&mut world, at).active_calls());
    assert_eq!(calls, [1, 0], "{}", world.trace);
    assert_eq!(world.trace.matches("-> carol: INVITE").count(), 1);
    play(&mut world, "alice hangs up, carol oks");
    assert_eq!(billed(&world).pop, id("sin1"));
    assert_idle(&mut world);
}

#[test]
fn a_leg_that_no_standby_can_keep_ends_with_one_record() {
    for (before, after) in [
        ("wait 0ms", "alice rejects 403, wait 100ms"),
        ("cordon iad1", "wait 0ms"),
        ("dies iad1", "wait 12s"),
    ] {
        let mut world = talking(REMOTE);
        play(&mut world, &format!("{before}, dies fra1, lost fra1, wait 50ms"));
        play(&mut world, &format!("alice rejects 403, wait 300ms, {after}"));
        assert_eq!(billed(&world).cause, EndCause::NotMoved, "{before}");
        assert_says(&world, "sin1 -> carol: BYE");
        assert_idle(&mut world);
    }
}

#[test]
fn a_call_whose_peer_is_lost_is_billed_until_its_last_media() {
    for (call, at, peer, response) in
        [(LOCAL, "fra1", "alice", 481), (LOCAL, "fra1", "bob", 408), (REMOTE, "sin1", "carol", 481)]
    {
        let mut world = talking(call);
        let last_packet = world.now;
        play(&mut world, "wait 12s");
        reports(&mut world, at, peer, last_packet);
        let silent = format!("silent {at} {}", leg(&world, at, peer));
        play(
            &mut world,
            &format!("{silent}, until {peer} is asked 10s, {peer} refuses {response}, wait 1s"),
        );
        assert!(
            billed(&world).ended.since(last_packet) <= Duration::from_millis(10),
            "{}",
            world.trace
        );
        assert!(billed(&world).ended >= last_packet);
    }
}

#[test]
fn a_silent_peer_is_billed_as_long_as_it_responds() {
    let mut world = talking(LOCAL);
    play(&mut world, "wait 12s");
    reports(&mut world, "fra1", "alice", Instant::ZERO);
    let silent = format!("silent fra1 {}", leg(&world, "fra1", "alice"));
    play(&mut world, &format!("{silent}, until alice is asked 10s, alice oks"));
    let responded = world.now;
    play(&mut world, &format!("wait 5s, {silent}, until alice is asked 90s, alice refuses 481"));
    assert!(responded.since(billed(&world).ended) <= Duration::from_millis(10), "{}", world.trace);
    assert!(billed(&world).ended <= responded);
}

#[test]
fn silence_is_billed_if_a_party_hangs_up() {
    let mut world = talking(LOCAL);
    play(&mut world, "wait 12s");
    reports(&mut world, "fra1", "alice", Instant::ZERO);
    play(&mut world, "alice hangs up");
    assert_eq!(billed(&world).ended, world.now);
}

#[test]
fn a_peer_that_ignores_a_failover_is_billed_until_then() {
    let mut world = talking(REMOTE);
    let lost = world.now;
    play(&mut world, "dies fra1, lost fra1, wait 40s");
    assert_eq!((billed(&world).cause, billed(&world).ended), (EndCause::PeerVanished, lost));
}
