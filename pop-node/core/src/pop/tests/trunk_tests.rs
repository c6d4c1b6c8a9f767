//! Test calls: the verdict on each kind of carrier, and their bounds.

use pop_media::media::{DropReason, ProbeResult, QualityReport};
use proto::control::resource::Kind;
use proto::e164::E164;
use proto::id::{PopId, Revision, TrunkId};
use proto::time::Duration;

use super::capacity::{REMOTE, play};
use super::numbers;
use super::script::act;
use super::world::World;
use crate::pop::{FailoverVerdict, TestOrder, TestRefusal, TestReport, TestState, TestVerdict};
use crate::resources::CdrRole;
use crate::view::ViewUpdate;

fn fra1() -> PopId {
    PopId::new("fra1").unwrap()
}

fn order(world: &World, trunk: &str) -> TestOrder {
    let trunk = world.pops[&fra1()].view().trunk(&TrunkId::new(trunk).unwrap()).unwrap().clone();
    TestOrder {
        trunk,
        to: E164::parse("+4930901820").unwrap(),
        from: None,
        standby: None,
        is_inbound: false,
        fingerprint: String::new(),
    }
}

fn trunk_of(order: &TestOrder) -> TrunkId {
    TrunkId::new(&order.trunk.trunk_id).unwrap()
}

fn ask(world: &mut World, id: &str, order: &TestOrder) -> Result<TestState, TestRefusal> {
    let now = world.now;
    let state = world.pop(&fra1()).test_trunk(&trunk_of(order), id, Some(order.clone()), now);
    world.drain();
    state
}

fn tell(world: &mut World, story: &str) {
    for line in story.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(act(world, &words).is_some(), "{line}?\n{}", world.trace);
    }
}

/// Returns the report of a test in which this happens. It leaves one record, and nothing else.
fn tested(world: &mut World, trunk: &str, story: &str) -> TestReport {
    let order = order(world, trunk);
    assert!(matches!(ask(world, "t", &order), Ok(TestState::Calling)));
    tell(world, story);
    tell(world, "wait 31s");
    let Ok(TestState::Done(report)) = ask(world, "t", &order) else { panic!("{}", world.trace) };
    tell(world, "wait 120s");
    assert!(world.pops.values().all(|pop| pop.is_idle()), "{}", world.trace);
    let records: Vec<_> = world.cdrs.iter().map(|cdr| (Some(cdr.call_id), cdr.role)).collect();
    assert_eq!(records, [(report.call_id, CdrRole::Egress)]);
    *report
}

#[test]
fn each_failure_before_the_answer_has_its_verdict() {
    for (trunk, story, verdict) in [
        ("bob", "", TestVerdict::NoResponse),
        ("grace", "", TestVerdict::NoResponse),
        ("ivan", "", TestVerdict::Unreachable),
        ("kate", "fail kate", TestVerdict::Unreachable),
        ("bob", "bob rings", TestVerdict::NotAnswered),
        ("bob", "bob rejects 403", TestVerdict::Refused),
        ("bob", "bob rejects 503", TestVerdict::Refused),
        ("bob", "bob challenges", TestVerdict::Credentials),
        ("frank", "frank challenges\nfrank rejects 403", TestVerdict::Credentials),
        ("frank", "frank challenges\nfrank rejects 404", TestVerdict::Refused),
        ("bob", "bob rejects 488", TestVerdict::NoCommonMedia),
        ("bob", "bob answers g729", TestVerdict::NoCommonMedia),
        ("bob", "bob rings\nshutdown fra1", TestVerdict::NotTested),
    ] {
        let mut world = World::new();
        assert_eq!(tested(&mut world, trunk, story).verdict(), verdict, "{}", world.trace);
    }
}

#[test]
fn a_changed_trunk_is_waited_for_and_its_unknown_name_is_told() {
    let mut world = World::new();
    let mut changed = order(&world, "bob");
    changed.trunk.host = "nowhere.example".into();
    assert!(matches!(ask(&mut world, "t", &changed), Ok(TestState::Behind)));
    let mut resources = numbers::resources();
    for resource in &mut resources {
        if matches!(&resource.kind, Some(Kind::Trunk(trunk)) if trunk.trunk_id == "bob") {
            resource.kind = Some(Kind::Trunk(changed.trunk.clone()));
        }
    }
    let update = ViewUpdate::Snapshot { cluster_id: "c".into(), revision: Revision(1), resources };
    let now = world.now;
    world.pop(&fra1()).handle_view(update, now).unwrap();
    assert_eq!(tested(&mut world, "bob", "").verdict(), TestVerdict::Unresolved);
}

#[test]
fn an_answered_call_follows_a_reinvite_and_is_judged_by_its_audio() {
    let mut world = World::new();
    let story = "bob answers pcmu\nbob reinvites pcma\nbob acks\nwait 5s\nbob oks";
    let mut report = tested(&mut world, "bob", story);
    for said in ["media: probe", "PCMA SendRecv", "fra1 -> bob: BYE"] {
        assert!(world.trace.contains(said), "{said}?\n{}", world.trace);
    }
    for (packets, sound_ms, lost, verdict) in [
        (0, 0, 0, TestVerdict::NoAudio),
        (250, 20, 0, TestVerdict::Silence),
        (230, 2_000, 20, TestVerdict::PoorAudio),
        (245, 2_000, 5, TestVerdict::Works),
    ] {
        let sound = Duration::from_millis(sound_ms);
        report.heard = Some(ProbeResult { packets, sound, ..ProbeResult::default() });
        let quality = QualityReport { received: packets, lost, ..QualityReport::default() };
        report.quality = Some(quality.into());
        assert_eq!(report.verdict(), verdict);
    }
}

fn assert_checks(report: &TestReport, expected: &[&str]) {
    let checks = report.checks().into_iter();
    let lines: Vec<_> =
        checks.map(|c| format!("{} {}: {}", c.topic, c.grade.name(), c.finding)).collect();
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    assert!(lines.iter().zip(expected).all(|(line, part)| line.contains(part)), "{lines:#?}");
}

#[test]
fn each_address_of_a_name_is_checked() {
    let story = "grace oks\nwait 3s\ngrace answers pcma,dtmf\nwait 5s\ngrace oks";
    let expected = [
        "dns ok: grace.example is 10.9.9.9:5060, 10.0.0.7:5060",
        "options ok: 10.0.0.7:5060 answers with 200",
        "options warning: 10.9.9.9:5060 does not respond",
        "codecs ok: of PCMU, PCMA, G722, opus it accepts PCMA, and DTMF",
        "nat ok",
        "auth warning",
    ];
    assert_checks(&tested(&mut World::new(), "grace", story), &expected);
}

#[test]
fn routers_on_both_sides_are_told_with_their_fixes() {
    let mut world = World::new();
    let order = order(&world, "bob");
    ask(&mut world, "t", &order).unwrap();
    let answer = world.phones.get_mut("bob").unwrap().answers(200, "pcmu", "", "").unwrap();
    let answer = String::from_utf8_lossy(&answer)
        .replace(";rport", ";received=192.0.2.7;rport=5060")
        .replace("bob@10.0.0.2", "bob@192.168.1.2");
    world.phone_sends("bob", &answer.into());
    let leg = proto::id::LegId(3);
    let remote = "10.0.0.2:61000".parse().unwrap();
    let now = world.now;
    world
        .pop(&fra1())
        .handle_media_event(pop_media::media::MediaEvent::Latched { leg, remote }, now);
    let expected = [
        "options warning: 10.0.0.2:5060 ignores OPTIONS",
        "no telephone events",
        "nat warning: the POP advertises 127.0.1.1, but the peer sees 192.0.2.7: set advertise",
        "nat warning: the peer is at 10.0.0.2, but its Contact is 192.168.1.2",
        "nat warning: its audio comes from 10.0.0.2:61000, not 10.0.0.2:4000",
        "auth warning: its calls are known by the source address alone",
    ];
    assert_checks(&tested(&mut world, "bob", ""), &expected);
}

#[test]
fn a_private_address_for_a_peer_on_the_internet_is_a_warning() {
    let mut report = tested(&mut World::new(), "bob", "bob answers pcmu");
    let nat = |report: &TestReport| {
        let check = report.checks().into_iter().find(|check| check.topic == "nat").unwrap();
        format!("{}: {}", check.grade.name(), check.finding)
    };
    assert!(nat(&report).starts_with("ok"), "both are private: {}", nat(&report));
    report.flow.as_mut().unwrap().remote = "198.18.0.9:5060".parse().unwrap();
    assert!(nat(&report).starts_with("warning: the POP advertises the private address 127.0.1.1"));
}

/// Nobody would hang up there.
#[test]
fn no_other_pop_goes_on_with_a_test_call() {
    let mut world = World::new();
    let order = order(&world, "judy");
    ask(&mut world, "t", &order).unwrap();
    tell(&mut world, "judy answers pcmu\nwait 1s");
    assert_eq!(world.pop(&fra1()).active_calls(), 1);
    for pop in world.pops.values() {
        assert_eq!((pop.guarding().held, pop.guarding().unguarded), (0, 0));
    }
}

#[test]
fn tests_are_few_one_at_a_time_and_never_emergencies() {
    let mut world = World::new();
    let order = order(&world, "bob");
    let urgent = TestOrder { to: E164::parse_called("+41112").unwrap(), ..order.clone() };
    assert_eq!(ask(&mut world, "t", &urgent).err(), Some(TestRefusal::Emergency));
    for id in (0..20).map(|n| n.to_string()) {
        ask(&mut world, &id, &order).unwrap();
        ask(&mut world, &id, &order).unwrap();
        assert_eq!(ask(&mut world, "t", &order).err(), Some(TestRefusal::Running));
        tell(&mut world, "wait 4s");
    }
    assert_eq!(world.cdrs.len(), 20);
    assert_eq!(ask(&mut world, "t", &order).err(), Some(TestRefusal::TooMany));
    tell(&mut world, "wait 600s");
    ask(&mut world, "t", &order).unwrap();
}

const SPEECH: ProbeResult = ProbeResult {
    packets: 150,
    sound: Duration::from_secs(1),
    level: None,
    echo: None,
    dropped: None,
};
const ECHO: ProbeResult = ProbeResult { echo: Some(Duration::from_millis(40)), ..SPEECH };
const NOTHING: ProbeResult = ProbeResult { packets: 0, sound: Duration::ZERO, ..SPEECH };

/// A number that has a route to Carol.
const OURS: &str = "+6561234567";
/// The number of every scripted caller.
const CALLER: &str = "+41446681800";

/// Awaits Bob's call, and moves it to iad1.
fn inbound_order(world: &World) -> TestOrder {
    TestOrder {
        to: E164::parse(OURS).unwrap(),
        from: E164::parse(CALLER).ok(),
        standby: PopId::new("iad1").ok(),
        is_inbound: true,
        ..order(world, "bob")
    }
}

/// Moves a test call with Bob from fra1 to iad1, which hear `before` and `after`. It leaves one record, and
/// another call does not notice.
fn moved(
    is_inbound: bool,
    answer: &str,
    [before, after]: [ProbeResult; 2],
    story: &str,
) -> FailoverVerdict {
    let mut world = World::new();
    if answer.contains("srtp") {
        super::moves::set(&mut world, "bob", "media_encryption=required");
    }
    play(&mut world, REMOTE);
    let iad1 = PopId::new("iad1").unwrap();
    world.probes.insert(fra1(), (Some(before), QualityReport::default()));
    world.probes.insert(iad1.clone(), (Some(after), QualityReport::default()));
    let outbound = TestOrder { standby: Some(iad1.clone()), ..order(&world, "bob") };
    let (order, set_up, role) = match is_inbound {
        true => (
            inbound_order(&world),
            format!("bob calls {OURS} {answer}, bob acks"),
            CdrRole::Ingress,
        ),
        false => (outbound, format!("bob answers {answer}"), CdrRole::Egress),
    };
    ask(&mut world, "t", &order).unwrap();
    play(&mut world, &format!("{set_up}, wait 3100ms"));
    for line in story.split(", ") {
        match line {
            // The offer of a move has only the agreed cipher.
            "bob follows" => play(&mut world, &format!("bob answers {}", answer.replace('8', "1"))),
            "iad1 hears" => {
                let call = world.pops[&iad1].calls.values().next();
                let leg = call.unwrap_or_else(|| panic!("{}", world.trace)).half.leg.id;
                play(&mut world, &format!("hears iad1 {leg}"));
            }
            "fra1 hears" => world.probes.get_mut(&fra1()).unwrap().1.last_packet = Some(world.now),
            "iad1 gets rtcp" => world.probes.get_mut(&iad1).unwrap().1.remote_lost = Some(0),
            "bob keeps fra1" => {
                world.phones.get_mut("bob").unwrap().pop = "127.0.1.1:5060".parse().unwrap()
            }
            line => play(&mut world, line),
        }
    }
    play(&mut world, "wait 50s");
    let Ok(TestState::Done(report)) = ask(&mut world, "t", &order) else {
        panic!("{}", world.trace)
    };
    let records: Vec<_> = world.cdrs.iter().map(|cdr| (Some(cdr.call_id), cdr.role)).collect();
    assert_eq!(records, [(report.call_id, role)], "{}", world.trace);
    assert!(world.trace.contains("bob: BYE") || story.contains("hangs up"), "{}", world.trace);
    assert!(!world.trace.contains("alice: INVITE"), "{}", world.trace);
    play(&mut world, "alice hangs up, wait 50ms, carol oks, wait 60s");
    let mut alive = world.pops.iter().filter(|(id, _)| !world.dead.contains(id));
    assert!(
        alive.all(|(_, pop)| pop.is_idle() && pop.tests.poll_timeout().is_none()),
        "{}",
        world.trace
    );
    report.failover_verdict().unwrap()
}

#[test]
fn a_failover_test_tells_apart_what_carriers_do() {
    use FailoverVerdict as V;
    let follows = "bob follows, iad1 hears, wait 3s";
    let hangs_up = &*format!("{follows}, bob hangs up");
    let undecryptable = ProbeResult {
        dropped: Some((DropReason::SrtpTag, "10.0.0.2:4000".parse().unwrap())),
        ..NOTHING
    };
    for (answer, heard, story, verdict) in [
        ("pcmu", [ECHO, ECHO], hangs_up, V::Follows),
        ("pcmu,srtp8", [ECHO, ECHO], follows, V::FollowsByeUnchecked),
        ("pcmu", [SPEECH, SPEECH], &format!("iad1 gets rtcp, {hangs_up}"), V::Follows),
        ("pcmu", [SPEECH, SPEECH], hangs_up, V::Unverified),
        ("pcmu", [ECHO, NOTHING], "bob rejects 403", V::Rejected),
        ("pcmu", [ECHO, NOTHING], "wait 1s", V::NoResponse),
        ("pcmu", [ECHO, NOTHING], "wait 4s, bob keeps fra1, bob hangs up", V::NoResponse),
        ("pcmu", [ECHO, NOTHING], "wait 1s, bob keeps fra1, bob hangs up", V::TooShort),
        ("pcmu", [ECHO, NOTHING], "bob follows, wait 3900ms, fra1 hears", V::OldMediaTarget),
        ("pcmu", [ECHO, NOTHING], "fra1 hears, bob follows", V::NoMedia),
        ("pcmu,srtp8", [ECHO, SPEECH], hangs_up, V::OldSrtpKey),
        ("pcmu,srtp8", [ECHO, undecryptable], "bob follows", V::OldSrtpKey),
        ("pcmu", [ECHO, SPEECH], hangs_up, V::OneWayAudio),
        (
            "pcmu",
            [ECHO, ECHO],
            &format!("{follows}, bob keeps fra1, bob hangs up"),
            V::ByeToOldAddress,
        ),
        ("pcmu", [ECHO, SPEECH], "bob follows, iad1 hears, wait 1s, bob hangs up", V::TooShort),
        ("pcmu", [NOTHING, NOTHING], "wait 1s", V::NotTested),
        ("pcmu", [ECHO, NOTHING], "dies iad1", V::NotTested),
    ] {
        for is_inbound in [false, true] {
            assert_eq!(moved(is_inbound, answer, heard, story), verdict, "{is_inbound}: {story}");
        }
        assert_eq!(verdict.result() == "proved", verdict == V::Follows);
    }
}

#[test]
fn an_inbound_test_takes_only_the_call_that_it_awaits() {
    let is_taken = |change: fn(&mut TestOrder), story: &str| {
        let mut world = World::new();
        let mut order = inbound_order(&world);
        change(&mut order);
        assert!(matches!(ask(&mut world, "t", &order), Ok(TestState::Waiting)));
        play(&mut world, &format!("{story} calls {OURS} pcmu, wait 50ms"));
        let is_taken = matches!(ask(&mut world, "t", &order), Ok(TestState::Calling));
        assert_eq!(world.trace.contains("carol: INVITE"), !is_taken, "{}", world.trace);
        is_taken
    };
    assert!(is_taken(|_| {}, "wait 9s, bob"));
    assert!(!is_taken(|_| {}, "wait 11s, bob"), "nobody has asked for the result");
    assert!(!is_taken(|order| order.from = E164::parse("+4930901820").ok(), "bob"));
    assert!(!is_taken(|order| order.from = None, "bob"));
    assert!(!is_taken(|order| order.to = E164::parse("+6561234568").unwrap(), "bob"));
    assert!(!is_taken(|_| {}, "alice"), "another trunk");
}

#[test]
fn an_inbound_test_beeps_after_the_ack_and_ends_without_one() {
    let mut world = World::new();
    let order = inbound_order(&world);
    ask(&mut world, "t", &order).unwrap();
    play(&mut world, &format!("bob calls {OURS}, wait 1s"));
    assert!(!world.trace.contains("media: probe"), "{}", world.trace);
    play(&mut world, "bob acks pcma");
    assert!(world.trace.contains("media: probe"), "{}", world.trace);

    play(&mut world, "wait 60s");
    ask(&mut world, "u", &order).unwrap();
    play(&mut world, &format!("bob calls {OURS} pcmu, wait 120s"));
    let Ok(TestState::Done(report)) = ask(&mut world, "u", &order) else {
        panic!("{}", world.trace)
    };
    assert_eq!(report.local_failure.as_deref(), Some("the carrier sent no ACK"));
    assert!(world.pops.values().all(|pop| pop.is_idle()), "{}", world.trace);
}
