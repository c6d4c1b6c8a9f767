//! Codecs that are only relayed, keys that change their way, media at a name. Alice is at fra1, Carol at
//! sin1.

use pop_media::media::{LegParams, MediaEvent, TelephoneEvent};
use pop_media::rtp::telephone_event::Key;
use proto::control::Trunk;
use proto::control::resource::Kind;
use proto::id::{LegId, PopId, Revision};

use super::capacity::{play, pop};
use super::carriers::tell;
use super::numbers;
use super::world::World;
use crate::resources::Refusal;
use crate::view::ViewUpdate;

fn world_with(trunk_id: &str, change: &dyn Fn(&mut Trunk)) -> World {
    let mut world = World::new();
    let mut resources = numbers::resources();
    for resource in &mut resources {
        if let Some(Kind::Trunk(trunk)) = &mut resource.kind
            && trunk.trunk_id == trunk_id
        {
            change(trunk);
        }
    }
    for pop in world.pops.values_mut() {
        let cluster_id = "c".to_owned();
        let revision = Revision(1);
        let resources = resources.clone();
        pop.handle_view(ViewUpdate::Snapshot { cluster_id, revision, resources }, world.now)
            .unwrap();
    }
    world
}

/// Tells a story, with time for the POPs after each line. All of `expected` must happen in it.
#[track_caller]
pub(super) fn expect(world: &mut World, story: &str, expected: &[&str]) {
    world.trace.clear();
    for line in story.lines() {
        tell(world, &format!("{line}\nwait 50ms"));
    }
    for parts in expected {
        let happened =
            world.trace.lines().any(|line| parts.split('…').all(|part| line.contains(part)));
        assert!(happened, "{parts}\n{}", world.trace);
    }
}

pub(super) fn call(offer: &str, answer: &str) -> String {
    format!("alice calls +6561234567 {offer}\ncarol answers {answer}\nalice acks")
}

pub(super) fn leg_at<'a>(world: &'a World, pop: &str) -> &'a LegParams {
    &world.legs[&PopId::new(pop).unwrap()].1
}

/// Checks the relay through the set-up, a hold, a re-INVITE without an offer and the loss of either POP.
fn is_relayed(codecs: &str, said: &str) {
    let gets = |who: &str, what: &str| format!("-> {who}: {what}…({said},DTMF ");
    for (pop, peer) in [("fra1", "alice"), ("sin1", "carol")] {
        let world = &mut World::new();
        expect(world, &call(codecs, codecs), &[&gets("carol", "INVITE"), &gets("alice", "200")]);
        let hold = format!(
            "carol reinvites {codecs} sendonly\nalice answers {codecs} recvonly\ncarol acks"
        );
        expect(world, &hold, &[&gets("alice", "INVITE"), &gets("carol", "200")]);
        let back = format!("carol reinvites none\ncarol acks {codecs}\nalice answers {codecs}");
        expect(world, &back, &[&gets("carol", "200")]);
        let lost = format!("wait 1s\ndies {pop}\nwait 1s\nlost {pop}\n{peer} answers {codecs}");
        expect(world, &lost, &[&gets(peer, "INVITE"), "media: join"]);
        assert!(world.cdrs.is_empty(), "{}", world.trace);
    }
}

#[test]
fn rfc3551_g729_is_relayed() {
    is_relayed("g729-no-b,dtmf", "G729[annexb=no]");
}

#[test]
fn rfc3952_ilbc_is_relayed() {
    is_relayed("ilbc,dtmf", "iLBC[mode=20]");
}

#[test]
fn evs_is_relayed() {
    is_relayed("evs,dtmf16", "EVS[br=5.9-24.4;bw=nb-swb]");
}

#[test]
fn rfc4867_amr_is_relayed_in_the_framing_that_both_have() {
    is_relayed("amr,dtmf", "AMR[mode-set=7]");
    is_relayed("amr-wb,dtmf16", "AMR-WB");
    let world = &mut World::new();
    let story = call("amr-wb,amr-wb-aligned,dtmf,dtmf16", "amr-wb-aligned,dtmf16");
    expect(world, &story, &["-> carol…(AMR-WB,AMR-WB[octet", "-> alice: 200…(AMR-WB[octet"]);
    let leg = leg_at(world, "fra1");
    assert_eq!((leg.codec.payload_type, leg.telephone_event.unwrap().clock_rate), (100, 16_000));
}

#[test]
fn each_peer_hears_the_parameters_of_the_other() {
    let world = &mut World::new();
    expect(world, &call("g729", "g729-no-b"), &["-> carol…(G729 ", "-> alice…(G729[annexb=no] "]);
    let story = "carol reinvites g729\nalice answers g729\ncarol acks";
    expect(world, story, &["-> alice: INVITE…(G729 "]);
}

#[test]
fn the_parameters_of_a_reinvite_hold_only_if_it_is_accepted() {
    for (reply, holds) in
        [("rejects 488", "(G729 "), ("answers g729\ncarol acks", "(G729[annexb=no] ")]
    {
        for later in ["alice reinvites none", "wait 1s\ndies fra1\nwait 1s\nlost fra1"] {
            let world = &mut World::new();
            expect(world, &call("g729", "g729"), &[]);
            let story = format!("carol reinvites g729-no-b\nalice {reply}");
            expect(world, &story, &["-> alice: INVITE…(G729[annexb=no] "]);
            expect(world, later, &[&format!("-> alice…{holds}")]);
        }
    }
}

#[test]
fn a_relayed_codec_comes_first_only_where_the_trunk_names_it() {
    let story = "alice calls +6561234567 g729,pcma";
    let names = |trunk: &mut Trunk| trunk.codecs = vec!["G729".into(), "PCMA".into()];
    expect(&mut World::new(), story, &["-> carol…(PCMA,G729,PCMU,G722,opus "]);
    expect(&mut world_with("alice", &names), story, &["-> carol…(G729,PCMA,PCMU,G722,opus "]);
    expect(&mut world_with("carol", &names), "alice calls +6561234567 pcmu", &["-> carol…(PCMA "]);
    let late = "alice calls +6561234567\ncarol answers g729-no-b";
    expect(&mut world_with("alice", &names), late, &["-> alice: 200…(G729[annexb=no] "]);
}

#[test]
fn what_the_other_trunk_does_not_take_is_refused_or_goes_the_next_way() {
    let world = &mut world_with("bob", &|trunk| trunk.codecs = vec!["PCMA".into()]);
    expect(world, "alice calls +4930901820 g729", &["-> alice: 488"]);
    let story = "alice calls +4930901820 pcma\nbob answers pcma\nalice acks\nalice reinvites g729";
    expect(world, story, &["-> alice: 488"]);
    expect(world, "alice calls +442079460000 g729", &["-> carol: INVITE…(G729 "]);
}

#[test]
fn a_takeover_offers_nothing_that_the_other_party_could_not_hear() {
    for (answer, offered) in [("pcma", "(PCMA,PCMU,G722,opus "), ("g729", "(G729 ")] {
        let world = &mut World::new();
        expect(world, &call("pcma,g729", answer), &[]);
        expect(world, "wait 1s\ndies sin1\nwait 1s\nlost sin1", &[&format!("-> carol…{offered}")]);
    }
}

#[test]
fn the_caller_follows_a_callee_that_chooses_otherwise_than_its_announcement() {
    let refuses = "alice rejects 488\nwait 2s\n".repeat(3);
    for (early, last, then, outcome) in [
        ("pcma", "g729", "alice answers g729", "fra1 media: set…G729"),
        ("g729", "pcma", "alice rejects 491\nwait 2s\nalice answers pcma", "fra1 media: set…PCMA"),
        ("pcma", "g729", refuses.as_str(), "fra1 record…no_media"),
    ] {
        let world = &mut World::new();
        let story = format!(
            "alice calls +6561234567 pcma,g729\ncarol progresses {early}\ncarol answers {last}\nalice acks"
        );
        expect(world, &story, &[&format!("-> alice: INVITE…({}", last.to_uppercase())]);
        expect(world, then, &[outcome]);
    }
}

#[test]
fn rfc3264_of_several_codecs_in_an_answer_the_shared_one_is_used() {
    let world = &mut World::new();
    expect(world, &call("pcmu", "opus,pcma,pcmu"), &["sin1 media: set…PCMU", "over PCMU"]);
    let story = "carol reinvites g722\nalice answers pcmu,g722\ncarol acks";
    expect(world, story, &["fra1 media: set…G722"]);
}

#[test]
fn events_are_understood_under_each_number_that_we_offered() {
    let world = &mut World::new();
    expect(world, &call("opus,dtmf", "opus,dtmf"), &[]);
    let ours = TelephoneEvent { payload_type: 110, clock_rate: 48_000 };
    assert!(leg_at(world, "sin1").other_events.contains(&ours));
}

#[test]
fn keys_of_info_go_the_way_that_the_other_peer_takes() {
    for (mode, offer, answer, way) in [
        ("auto", "pcmu,dtmf", "pcmu,dtmf", "media: play key 5"),
        ("auto", "pcmu,dtmf", "pcmu", "-> carol: INFO"),
        ("info", "pcmu,dtmf", "pcmu,dtmf", "-> carol: INFO"),
        ("rtp", "pcmu", "pcmu,dtmf", "media: play key 5"),
    ] {
        let setting = format!("media.dtmf={mode}");
        let world =
            &mut world_with("carol", &|trunk| proto::profile::set(trunk, &setting).unwrap());
        expect(world, &call(offer, answer), &["-> carol: INVITE…DTMF"]);
        assert_eq!(leg_at(world, "sin1").keys_by_info, way.ends_with("INFO"));
        expect(world, "alice presses 5", &[way]);
        let lost =
            format!("dies sin1\nwait 1s\nlost sin1\ncarol answers {answer}\nalice presses 5");
        expect(world, &lost, &[way]);
    }
}

#[test]
fn a_trunk_of_tones_has_them_detected_and_played_also_after_a_failover() {
    let tones = |trunk: &mut _| proto::profile::set(trunk, "media.inband_dtmf=true").unwrap();
    let modes = |leg: &LegParams| (leg.detect_tones, leg.keys_as_tones, leg.keys_by_info);
    let world = &mut world_with("carol", &tones);
    expect(world, &call("pcmu,dtmf", "pcmu"), &["-> alice: 200…DTMF"]);
    for story in
        ["carol reinvites pcmu\ncarol acks", "dies sin1\nwait 1s\nlost sin1\ncarol answers pcmu"]
    {
        expect(world, &format!("{story}\nalice presses 5"), &["media: play key 5"]);
        let legs = world.legs.values().map(|(_, leg)| leg);
        let mut of_carol = legs.filter(|leg| leg.telephone_event.is_none()).peekable();
        assert!(of_carol.peek().is_some() && of_carol.all(|leg| modes(leg) == (true, true, false)));
    }
    // A callee that takes no keys gets the tones as they are.
    for (answer, is_detected) in [("pcmu,dtmf", true), ("pcmu", false)] {
        let world = &mut world_with("alice", &tones);
        expect(world, &call("pcmu", answer), &["-> carol: INVITE…DTMF"]);
        assert_eq!(leg_at(world, "fra1").detect_tones, is_detected);
    }
}

#[test]
fn a_caller_may_send_events_to_a_trunk_of_info() {
    let world =
        &mut world_with("carol", &|trunk| proto::profile::set(trunk, "media.dtmf=info").unwrap());
    expect(world, &call("pcmu,dtmf", "pcmu"), &["-> alice: 200…DTMF"]);
    let sin1 = PopId::new("sin1").unwrap();
    let now = world.now;
    let event = MediaEvent::Key { leg: world.legs[&sin1].0, key: Key { code: 5, duration_ms: 80 } };
    world.pop(&sin1).handle_media_event(event, now);
    world.drain();
    assert!(world.trace.contains("sin1 -> carol: INFO"), "{}", world.trace);
}

#[test]
fn a_key_that_comes_in_both_ways_makes_one_info() {
    let world = &mut World::new();
    expect(world, &call("pcmu,dtmf", "pcmu"), &[]);
    let sin1 = PopId::new("sin1").unwrap();
    let send_event = |world: &mut World, code| {
        let leg = world.legs[&sin1].0;
        let now = world.now;
        let key = Key { code, duration_ms: 80 };
        world.pop(&sin1).handle_media_event(MediaEvent::Key { leg, key }, now);
        world.drain();
    };
    for _ in 0..2 {
        send_event(world, 5);
        tell(world, "alice presses 5\nwait 50ms\nalice presses 6\nwait 50ms");
        send_event(world, 6);
    }
    tell(world, &"carol oks\nwait 50ms\n".repeat(4));
    assert_eq!(world.trace.matches("-> carol: INFO").count(), 4, "{}", world.trace);
}

#[test]
fn a_hook_flash_stays_an_info() {
    let world = &mut World::new();
    expect(world, &call("pcmu,dtmf", "pcmu,dtmf"), &[]);
    expect(world, "alice presses 16", &["-> carol: INFO"]);
}

#[test]
fn rfc8866_media_may_be_at_a_host_name() {
    let world = &mut World::new();
    for (peer, host) in [("alice", "unknown.example"), ("carol", "nina.example")] {
        world.phones.get_mut(peer).unwrap().media_host = Some(host.to_owned());
    }
    let found = "media: set…SendRecv 10.9.9.9:4000";
    expect(world, &call("pcmu", "pcmu"), &[found, "fra1 media: set…SendRecv 10.0.0.1:4000"]);
    assert_eq!(leg_at(world, "sin1").remote_rtcp, "10.9.9.9:4001".parse().ok());
    expect(world, "carol reinvites pcmu\ncarol acks", &[found]);
    assert!(!world.trace.contains("resolves") && !world.trace.contains("nowhere"));
    expect(world, "dies sin1\nwait 1s\nlost sin1\ncarol answers pcmu", &[found]);
}

/// The callee can be faster than a busy media thread.
#[test]
fn a_call_whose_announced_port_cannot_be_opened_ends_and_is_counted() {
    for (reply, end) in [("progresses", "503 to INVITE"), ("answers", "BYE")] {
        let mut world = World::new();
        play(&mut world, &format!("alice calls +6561234567 pcmu, wait 20ms, carol {reply} pcmu"));
        play(&mut world, "wait 20ms");
        let now = world.now;
        pop(&mut world, "fra1").handle_media_event(MediaEvent::PortTaken { leg: LegId(2) }, now);
        world.drain();
        if reply == "answers" {
            play(&mut world, "alice acks");
        }
        assert!(world.trace.contains(&format!("fra1 -> alice: {end}")), "{}", world.trace);
        assert_eq!(pop(&mut world, "fra1").counters().refused(Refusal::NoPort), 1, "{reply}");
    }
}
