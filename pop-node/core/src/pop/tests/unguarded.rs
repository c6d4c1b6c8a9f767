//! Standbys end the legs that ring when their POP is lost.

use pop_sip::sip::{HeaderName, Method};
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{GuardOpen, GuardSynced, PreparedSip, UnguardedLeg};
use proto::id::{Epoch, PopId};

use super::guarding::hears;
use super::lost_legs::play;
use super::moves::set;
use super::world::World;
use crate::random::splitmix;
use crate::resources::{CallStream, Initiator, Refusal, StreamEvent};

const BOB_RINGS: &str = "alice calls +4930901820 pcmu; bob rings; wait 250ms";
const LOSS: &str = "dies fra1; wait 1s; lost fra1";
const REFUSED: &str = "-> alice: 503 to INVITE 1";
const CANCELLED: &str = "-> bob: CANCEL 1";

fn id(name: &str) -> PopId {
    PopId::new(name).unwrap()
}

#[track_caller]
fn assert_idle(world: &mut World) {
    play(world, "wait 70s");
    for (id, pop) in world.pops.iter().filter(|(id, _)| !world.dead.contains(id)) {
        assert!(pop.is_idle(), "{id}\n{}", world.trace);
    }
}

#[test]
fn both_peers_of_a_call_within_one_pop_are_told_when_it_is_fenced_and_only_then() {
    let mut world = World::new();
    let before = play(&mut world, &format!("{BOB_RINGS}; dies fra1; expired fra1; wait 5s"));
    assert!(!before.contains(REFUSED) && !before.contains(CANCELLED), "{before}");
    let seen = play(&mut world, "lost fra1");
    assert!(seen.contains(REFUSED) && seen.contains(CANCELLED), "{seen}");
    let [invite, cancel] = world.phones["bob"].requests.as_slice() else { panic!("{seen}") };
    assert_eq!(invite.headers.get(&HeaderName::Via), cancel.headers.get(&HeaderName::Via));
    assert_idle(&mut world);
}

#[test]
fn peers_are_told_although_the_first_standby_or_the_other_pop_is_lost_too() {
    for (call, callee, others) in [
        ("alice calls +4930901820 pcmu", "bob", &["sin1", "iad1"][..]),
        ("alice calls +6561234567 pcmu", "carol", &["sin1"]),
    ] {
        for other in others {
            let mut world = World::new();
            play(&mut world, &format!("{call}; wait 50ms; {callee} rings; wait 250ms"));
            let seen = play(&mut world, &format!("dies {other}; {LOSS}; lost {other}; wait 300ms"));
            let cancelled = format!("-> {callee}: CANCEL");
            assert!(seen.contains(REFUSED) && seen.contains(&cancelled), "{other}\n{seen}");
        }
    }
}

#[test]
fn rfc3261_a_tcp_peer_is_told_on_a_new_connection_to_where_it_listens() {
    for pops in ["pops=fra1", "pops=sin1"] {
        for lost in ["fra1", &pops[5..]] {
            let mut world = World::new();
            set(&mut world, "kate", pops);
            let call = "alice uses tcp 7; alice calls +4532123456 pcmu; wait 50ms; kate rings";
            play(&mut world, &format!("{call}; wait 250ms"));
            let seen = play(&mut world, &format!("dies {lost}; lost {lost}; wait 200ms"));
            let connection = if lost == "fra1" { 0 } else { 7 };
            assert!(seen.contains(&format!("{REFUSED} on TCP {connection}")), "{seen}");
            assert!(seen.contains("kate: CANCEL 1 +4532123456 on TCP 0"), "{seen}");
        }
    }
}

#[test]
fn nothing_is_sent_for_a_call_that_no_longer_rings() {
    for end in ["bob answers pcmu; alice acks", "bob rejects 486", "alice cancels"] {
        let mut world = World::new();
        play(&mut world, &format!("{BOB_RINGS}; {end}; wait 10ms"));
        let seen = play(&mut world, &format!("{LOSS}; wait 2s"));
        assert!(!seen.contains(REFUSED) && !seen.contains(CANCELLED), "{end}\n{seen}");
    }
}

#[test]
fn standbys_hear_nothing_of_a_call_that_rings_briefly_and_once_of_one_that_rings_long() {
    for (time, messages) in [("90ms", 0), ("20s", 2)] {
        let mut world = World::new();
        let call = "show guarding; alice calls +4930901820 pcmu; bob rings";
        let seen = play(&mut world, &format!("{call}; wait {time}; bob rings; wait 0s"));
        assert_eq!(seen.matches("UnguardedLeg {").count(), 2 * messages, "{seen}");
        let seen = play(&mut world, "bob rejects 486; wait 1s");
        assert_eq!(seen.matches(": guard ").count(), messages, "{seen}");
    }
}

#[test]
fn with_residency_no_other_region_learns_of_a_ringing_call() {
    for has_neighbour in [true, false] {
        let mut world = World::new();
        world.pop(&id("fra1")).resources.config.residency = true;
        if has_neighbour {
            play(&mut world, "opens fra2");
        }
        let seen = play(&mut world, &format!("show guarding; {BOB_RINGS}; {LOSS}; wait 2s"));
        assert!(!seen.contains("fra1 => sin1") && !seen.contains("fra1 => iad1"), "{seen}");
        assert_eq!(seen.contains(&format!("fra2 {REFUSED}")), has_neighbour, "{seen}");
    }
}

#[test]
fn a_standby_that_comes_later_or_loses_its_stream_gets_the_legs() {
    let mut world = World::new();
    play(&mut world, &format!("lost sin1; lost iad1; {BOB_RINGS}; returns iad1; wait 250ms"));
    let now = world.now;
    world.pop(&id("iad1")).set_epoch(Epoch(2), now);
    let stream = |peer, initiator| CallStream { peer: id(peer), number: (1 << 62) + 1, initiator };
    world.fly(&id("fra1"), stream("iad1", Initiator::Local), StreamEvent::Failed);
    world.fly(&id("iad1"), stream("fra1", Initiator::Remote), StreamEvent::Failed);
    let seen = play(&mut world, &format!("show guarding; wait 20s; {LOSS}"));
    assert!(seen.contains("guard Open") && seen.contains(REFUSED), "{seen}");
}

/// fra1 gives sin1 legs with this message, and is fenced. Returns what sin1 sends.
fn forge(world: &mut World, start: &str, remote: &str, legs: u64) -> String {
    let method = start.split(' ').next().filter(|word| *word != "SIP/2.0").unwrap_or("INVITE");
    let message = format!(
        "{start}\r\nVia: SIP/2.0/UDP a;branch=z9hG4bK1\r\nFrom: <sip:a@a>;tag=1\r\n\
         To: <sip:b@b>;tag=2\r\nCall-ID: 1\r\nCSeq: 1 {method}\r\nContent-Length: 0\r\n\r\n"
    );
    let remote = remote.to_owned();
    let prepared =
        PreparedSip { message: message.into(), remote, trunk_id: "bob".into(), phone: None };
    let leg = |id| UnguardedLeg { id, messages: vec![prepared.clone()], rank: 0 };
    let stream = CallStream { peer: id("fra1"), number: 1, initiator: Initiator::Remote };
    hears(world, &stream, GuardKind::Open(GuardOpen { epoch: 1 }));
    let unguarded_legs = (0..legs).map(leg).collect();
    hears(world, &stream, GuardKind::Synced(GuardSynced { unguarded_legs }));
    play(world, "lost fra1")
}

#[test]
fn a_pop_cannot_have_other_messages_sent_nor_a_stranger_dialled() {
    const BYE: &str = "BYE sip:b@b SIP/2.0";
    const CANCEL: &str = "CANCEL sip:b@b SIP/2.0";
    for (start, remote, is_sent) in [
        (CANCEL, "10.0.0.66:5060", true),
        (CANCEL, "tcp/10.0.0.2:5060", true),
        (BYE, "10.0.0.2:5060", true),
        (CANCEL, "tcp/10.0.0.66:5060", false),
        (CANCEL, "wss/10.0.0.2:5060", false),
        (CANCEL, "224.0.0.1:5060", false),
        (BYE, "10.0.0.66:5060", false),
        ("SIP/2.0 503 No", "tcp/10.0.0.66:5060", false),
        ("SIP/2.0 302 Moved", "10.0.0.2:5060", false),
        ("INVITE sip:b@b SIP/2.0", "10.0.0.2:5060", false),
    ] {
        let seen = forge(&mut World::new(), start, remote, 1);
        assert_eq!(seen.contains("sin1 -> "), is_sent, "{start} {remote}\n{seen}");
    }
}

#[test]
fn the_legs_of_one_pop_are_bounded() {
    let mut world = World::new();
    let sent = forge(&mut world, "SIP/2.0 503 No", "10.0.0.2:5060", 100).matches("-> bob").count();
    let dropped = world.pops[&id("sin1")].counters().refused(Refusal::Overload);
    assert!(sent > 0 && dropped > 0 && sent as u64 + dropped == 100, "{sent} {dropped}");
}

#[test]
fn no_peer_waits_whenever_a_pop_dies_before_the_answer() {
    const CALLEES: [(&str, &str); 4] = [
        ("bob", "+4930901820"),
        ("carol", "+6561234567"),
        ("kate", "+4532123456"),
        ("frank", "+33123456789"),
    ];
    const STEPS: [&str; 4] = ["tries", "rings", "rings two", "progresses pcmu"];
    /// A standby learns of an INVITE within this time.
    const DELAY_MS: u64 = 200;
    for seed in 0..300 {
        let mut random = seed;
        let mut pick = |count: usize| {
            random = splitmix(random);
            usize::try_from(random % count as u64).unwrap()
        };
        let mut world = World::new();
        let (callee, number) = CALLEES[pick(CALLEES.len())];
        let caller = ["alice puts nothing", "alice uses tcp 7"][pick(2)];
        play(
            &mut world,
            &format!("{caller}; alice calls {number} pcmu; wait {}ms", 10 + pick(300)),
        );
        let mut invited_ms = 0;
        if callee == "frank" {
            invited_ms = world.now.as_millis();
            play(&mut world, "frank challenges");
        }
        let steps = pick(5);
        for _ in 0..steps {
            let step = STEPS[pick(STEPS.len())];
            play(&mut world, &format!("{callee} {step}; wait {}ms", pick(400)));
        }
        let lost = if callee == "carol" && pick(2) == 0 { "sin1" } else { "fra1" };
        let died_ms = world.now.as_millis();
        play(&mut world, &format!("dies {lost}; wait {}ms; lost {lost}; wait 20ms", pick(1_000)));

        let has_other_pop = callee == "carol";
        let is_refused = world.trace.contains(REFUSED);
        assert!(is_refused || !has_other_pop && died_ms < DELAY_MS, "seed {seed}\n{}", world.trace);
        let sent = |method| {
            let mut requests = world.phones[callee].requests.iter();
            requests.rfind(|it| it.method == method).map(|it| it.headers.get(&HeaderName::Via))
        };
        let may_ring = match has_other_pop {
            // A POP cancels its own INVITE only after a response (RFC 3261 §9.1).
            true => lost == "fra1" && steps == 0,
            false => died_ms < invited_ms + DELAY_MS,
        };
        let is_cancelled = sent(Method::Cancel) == sent(Method::Invite);
        assert!(is_cancelled || may_ring, "seed {seed}\n{}", world.trace);
        assert_idle(&mut world);
    }
}
