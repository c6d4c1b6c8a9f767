//! Later offers and answers: what they keep, what they pass on, and when media is solicited. Alice is at fra1,
//! Carol at sin1.

use super::media::{call, expect, leg_at};
use super::world::World;

fn talking(offer: &str, answer: &str) -> World {
    let mut world = World::new();
    expect(&mut world, &call(offer, answer), &[]);
    world
}

/// Tells a story, and returns the POPs that solicited media in it.
fn solicited(world: &mut World, story: &str) -> Vec<String> {
    world.solicited.clear();
    expect(world, story, &[]);
    world.solicited.iter().map(|(pop, _)| pop.to_string()).collect()
}

#[test]
fn media_is_solicited_whenever_a_peer_may_begin_to_send_but_not_from_a_caller_that_rings() {
    let world = &mut World::new();
    let hold = "alice reinvites pcmu sendonly\ncarol answers pcmu recvonly\nalice acks";
    for (story, pops) in [
        ("alice calls +6561234567 pcmu\ncarol progresses pcmu", &["sin1"][..]),
        ("carol answers pcmu\nalice acks", &["sin1", "fra1"]),
        (hold, &[]),
        ("alice reinvites pcmu\ncarol answers pcmu\nalice acks", &["sin1", "fra1"]),
        ("carol updates pcmu", &["sin1"]),
    ] {
        assert_eq!(solicited(world, story), pops, "{story}");
    }
}

/// Formats before and after, and how the other party sees the new ones.
const CHANGES: [(&str, &str, &str); 7] = [
    ("pcmu", "pcmu,dtmf", ",DTMF SendRecv"),
    ("pcmu,dtmf", "pcmu", "SendRecv"),
    ("pcmu,dtmf", "pcmu,dtmf,cn", ",DTMF,CN SendRecv"),
    ("pcmu,dtmf,cn", "pcmu,dtmf", ",DTMF SendRecv"),
    ("pcmu", "pcmu,ptime:40", " 40ms SendRecv"),
    ("pcmu", "pcmu,ptime:20,maxptime:10", " 10ms SendRecv"),
    ("opus", "opus-slow", " maxaveragebitrate=12000"),
];

#[test]
fn a_new_offer_with_the_same_codec_reaches_the_other_party() {
    for (before, after, seen) in CHANGES {
        for (asks, other, pop) in [("alice", "carol", "fra1"), ("carol", "alice", "sin1")] {
            for verb in ["reinvites", "updates"] {
                let world = &mut talking(before, before);
                let story = format!("{asks} {verb} {after}\n{other} answers {after}");
                let offer = format!("-> {other}: INVITE…{seen}");
                expect(world, &story, &[&offer, &format!("-> {asks}: 200…{seen}")]);
                assert_eq!(leg_at(world, pop).telephone_event.is_some(), after.contains("dtmf"));
            }
        }
    }
}

#[test]
fn an_answer_in_an_ack_that_changes_the_formats_reaches_the_other_party() {
    let world = &mut talking("pcmu,dtmf", "pcmu");
    let story = "carol reinvites none\ncarol acks pcmu,dtmf,maxptime:10\nalice answers pcmu,dtmf";
    expect(world, story, &["-> alice: INVITE…,DTMF 10ms"]);
    assert!(leg_at(world, "fra1").telephone_event.is_some());
}

#[test]
fn an_answer_to_a_session_refresh_that_adds_keys_reaches_the_other_party() {
    let world = &mut World::new();
    let story = "alice calls +6561234567 pcmu,dtmf\ncarol puts Session-Expires 90;refresher=uac\n\
                 carol answers pcmu\nalice acks\nwait 46s";
    expect(world, story, &["-> carol: INVITE 2"]);
    expect(world, "carol answers pcmu,dtmf\nalice answers pcmu,dtmf", &["-> alice: INVITE…,DTMF"]);
    assert!(leg_at(world, "fra1").telephone_event.is_some());
}

#[test]
fn a_new_answer_of_a_held_party_does_not_keep_the_holder_from_resuming() {
    let world = &mut talking("pcmu", "pcmu");
    let story = "alice reinvites pcmu sendonly\ncarol answers pcmu recvonly\nalice acks\n\
                 carol reinvites none\ncarol acks pcmu,ptime:40 recvonly";
    expect(world, story, &[]);
    assert!(!world.trace.contains("-> alice: INVITE"), "{}", world.trace);
    expect(world, "alice reinvites none", &["-> alice: 200…SendRecv"]);
}

#[test]
fn new_payload_types_end_at_their_leg() {
    let world = &mut talking("pcmu,dtmf", "pcmu,dtmf");
    expect(world, "alice reinvites pcmu,dtmf-as-120", &["-> alice: 200…,DTMF"]);
    assert!(!world.trace.contains("-> carol"), "{}", world.trace);
    assert_eq!(leg_at(world, "fra1").telephone_event.unwrap().payload_type, 120);
}

#[test]
fn a_change_that_the_other_party_rejects_is_absorbed_and_not_repeated_to_it() {
    for later in ["carol reinvites none", "wait 1s\ndies sin1\nwait 1s\nlost sin1"] {
        let world = &mut talking("pcmu,dtmf", "pcmu,dtmf");
        expect(
            world,
            "alice updates pcmu,ptime:40\ncarol rejects 488",
            &["-> alice: 200…(PCMU Send"],
        );
        assert_eq!(leg_at(world, "fra1").codec.ptime_ms, 40);
        expect(world, "alice reinvites pcmu sendonly\ncarol rejects 488", &["-> alice: 488"]);
        expect(world, later, &["-> carol…,DTMF SendRecv"]);
    }
}

#[test]
fn keys_that_were_missing_in_the_early_dialog_are_offered_after_the_answer() {
    let late_callee = "alice calls +6561234567 pcmu,dtmf\ncarol progresses pcmu\n\
                       carol answers pcmu,dtmf\nalice acks";
    let late_caller = "alice calls +6561234567 pcmu\ncarol progresses pcmu\nalice updates pcmu,dtmf\n\
                       carol answers pcmu\nalice acks\ncarol answers pcmu,dtmf";
    for story in [late_callee, late_caller] {
        let world = &mut World::new();
        expect(world, story, &["-> alice: INVITE…(PCMU,DTMF "]);
        expect(world, "alice answers pcmu,dtmf", &["fra1 media: set…with DTMF"]);
        assert!(!world.trace.contains("-> carol"), "{}", world.trace);
    }
}

#[test]
fn keys_at_8_khz_and_comfort_noise_outlast_every_offer_of_a_transcoded_call() {
    for story in [
        "alice reinvites none",
        "carol reinvites pcma,dtmf sendonly",
        "wait 1s\ndrains fra1",
        "wait 1s\ndies fra1\nwait 1s\nlost fra1",
    ] {
        expect(&mut talking("pcmu,dtmf,cn", "pcma,dtmf"), story, &["-> alice…,DTMF,CN "]);

        let world = &mut talking("opus,dtmf", "pcma,dtmf");
        expect(world, story, &["-> alice…opus"]);
        let alice = &world.phones["alice"];
        let invite = alice.requests.iter().map(|request| &request.body).next_back();
        let offer = invite.unwrap_or(&alice.response.as_ref().unwrap().body);
        assert!(String::from_utf8_lossy(offer).contains("101 telephone-event/8000"), "{story}");
    }
}

#[test]
fn maxptime_bounds_what_we_encode_and_what_the_other_party_is_asked_for() {
    let world = &mut World::new();
    expect(world, &call("pcmu,maxptime:10", "pcmu"), &["-> carol: INVITE… 10ms"]);
    assert_eq!(leg_at(world, "fra1").codec.ptime_ms, 10);

    let world = &mut World::new();
    let transcoded = call("pcmu", "pcma,ptime:60,maxptime:30");
    expect(world, &transcoded, &["-> alice: 200… 30ms", "fra1 media: join…over PCMA 30ms"]);

    let world = &mut World::new();
    expect(world, &call("pcmu,maxptime:60", "pcmu"), &["-> carol: INVITE…opus SendRecv"]);
}
