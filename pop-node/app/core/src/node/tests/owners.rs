//! Owners that come, change and are lost.

use pop_media::rtp::telephone_event::Key;
use proto::call::{CallOutcome, ConnectStage};

use super::*;

#[test]
fn a_call_is_answered_with_g711_and_leaves_nothing_behind() {
    let mut world = World::new();
    let line = world.call(MENU);
    let Kind::Answer(answer) = &world.received(&line)[1] else {
        panic!("{:?}", world.received(&line))
    };
    assert_eq!(answer.media.as_ref().unwrap().codecs, [i32::from(call::Codec::Pcma)]);
    assert_eq!(world.kept(&line).verb, "Gather");
    let before = world.datagrams_to("fra1");
    world.wait(1_000);
    assert_eq!(world.datagrams_to("fra1") - before, 50);
    world.send_kind(&line, Kind::Bye(CallBye::default()));
    world.wait(100);
    assert_eq!(world.posted("/status", "CallStatus"), ["completed"]);
    assert!(world.is_idle());
}

#[test]
fn setups_that_cannot_be_served_are_refused_with_their_reason() {
    let mut world = World::new();
    let numbered = |byte| CallSetup { call_id: vec![byte; 16], ..setup(None) };
    for (setup, expected) in [
        (CallSetup { epoch: 1, ..setup(None) }, "stale_epoch"),
        (CallSetup { program: None, ..setup(None) }, "bad_message"),
        (CallSetup { program: Some(Box::default()), ..setup(None) }, "unknown_app"),
        (CallSetup { media: media(&[call::Codec::G729]), ..setup(None) }, "no_codec"),
        (numbered(1), ""),
        (numbered(2), ""),
        (numbered(3), "overload"),
    ] {
        let line = world.set_up("fra1", 0, setup);
        let reason = if let Kind::Reject(reject) = world.received(&line).remove(0) {
            reject.reason
        } else {
            String::new()
        };
        assert_eq!(reason, expected);
    }
}

#[test]
fn a_fenced_pop_may_begin_a_program_but_not_resume_one() {
    for (kept, is_refused) in [(None, false), (Some(CallProgram::default()), true)] {
        let mut world = World::new();
        let ViewUpdate::Snapshot { cluster_id, revision, mut resources } = snapshot() else {
            unreachable!()
        };
        for resource in &mut resources {
            if let Some(Thing::Pop(pop)) = &mut resource.kind {
                pop.fenced = true;
            }
        }
        let mut view = View::default();
        view.apply(ViewUpdate::Snapshot { cluster_id, revision, resources }).unwrap();
        *world.nodes[0].view_mut() = view;
        let line = world.set_up("fra1", 0, setup(kept));
        assert_eq!(matches!(world.received(&line)[0], Kind::Reject(_)), is_refused);
    }
}

#[test]
fn a_key_that_comes_both_ways_counts_once() {
    let mut leg = leg::Leg::new(proto::id::LegId(1), StreamId(1));
    let key = Key { code: 11, duration_ms: 100 };
    let ways = [
        (DtmfSource::Info, 0),
        (DtmfSource::Event, 100),
        (DtmfSource::Info, 200),
        (DtmfSource::Event, 2_000),
    ];
    let digits = ways.map(|(way, ms)| leg.admit(key, way, Instant::from_millis(ms)));
    assert_eq!(digits, [Some('#'), None, Some('#'), Some('#')]);
}

#[test]
fn keys_follow_a_program_to_another_node_and_back() {
    let mut world = World::new();
    let mut line = world.call(MENU);
    for (digit, next) in [('4', 1), ('5', 0)] {
        world.press(&line, digit);
        line = world.set_up("fra1", next, setup(Some(world.kept(&line))));
    }
    world.press(&line, '6');
    assert_eq!(world.posted("/keys", "Digits"), ["456"]);
    assert_eq!(world.posted("/", "From"), [THEIRS]);
}

#[test]
fn a_program_waits_for_the_pop_that_takes_its_caller_over() {
    let mut world = World::new();
    let line = world.call(MENU);
    world.nodes[0].handle_unseen([id("fra1")].into(), world.now);
    world.wait(30_000);
    let line = world.set_up("fra2", 0, setup(Some(world.kept(&line))));
    world.wait(100);
    assert_eq!(world.kept(&line).verb, "Gather");
    assert!(world.datagrams_to("fra2") > 0);
    let is_forgotten = world.done.iter().any(|(_, done)| matches!(done, Command::Forget { .. }));
    assert!(!is_forgotten, "its sockets stay");
    world.send_kind(&line, Kind::Bye(CallBye::default()));
    let named = world.done.iter().filter_map(|(_, done)| match done {
        Command::Event { kind, data, .. } => {
            Some(format!("{kind} {} {}", data["pop"], data["pop_epoch"]))
        }
        _ => None,
    });
    assert_eq!(Vec::from_iter(named), [r#"program.started "fra1" 2"#, r#"program.ended "fra2" 2"#]);
}

#[test]
fn an_orphan_tells_of_its_end_unless_another_node_has_the_call() {
    for goes_on in [false, true] {
        let mut world = World::new();
        let line = world.call("<Pause length='100'/>");
        world.nodes[0].handle_link(id("fra1"), LinkState::Down, world.now);
        if goes_on {
            world.set_up("fra1", 1, setup(Some(world.kept(&line))));
        }
        world.wait(61_000);
        assert_eq!(world.nodes[0].count_calls(), 0);
        assert_eq!(world.posted("/status", "CallStatus").len(), usize::from(!goes_on));
    }
}

#[test]
fn a_dial_that_ended_while_no_node_listened_is_not_made_again() {
    let mut world = World::new();
    let line = world.call("<Dial action='/after'>+4930901821</Dial>");
    let kept = world.kept(&line);
    assert_eq!(kept.connect.as_ref().unwrap().targets[0].to, "+4930901821");
    let mut again = setup(Some(kept.clone()));
    let busy = CallOutcome {
        attempt: 1,
        stage: ConnectStage::Failed.into(),
        status: 486,
        ..CallOutcome::default()
    };
    again.program.as_mut().unwrap().outcome = Some(busy);
    let line = world.set_up("fra1", 1, again);
    assert_eq!(world.posted("/after", "DialCallStatus"), ["busy"]);
    assert_eq!(world.kept(&line).connect, kept.connect);
}

#[test]
fn nobody_is_rung_beyond_what_the_tenant_may() {
    for verb in [
        "<Dial callerId='+4930901899'>+4930901821</Dial>",
        "<Dial>+6561234567</Dial>",
        "<Dial><Sip>sip:+4930901821@telco</Sip></Dial>",
    ] {
        let mut world = World::new();
        let line = world.call(verb);
        assert_eq!(world.kept(&line).connect, None);
        assert_eq!(
            world.nodes[0].counters().faults.get(&job::Reason::Forbidden),
            Some(&1),
            "{verb}"
        );
    }
}
