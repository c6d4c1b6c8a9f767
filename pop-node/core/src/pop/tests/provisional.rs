//! A POP and its standbys never both export the billable CDR of a call.

use proto::id::{Epoch, PopId};

use super::lost_legs::play;
use super::world::World;
use crate::call::CdrRole;

const ANSWER: &str = "alice calls +4930901820 pcmu; bob answers pcmu; alice acks";

fn fra1() -> PopId {
    PopId::new("fra1").unwrap()
}

impl World {
    pub(super) fn expect_record_copies(&mut self) {
        self.pops.values_mut().for_each(crate::pop::Pop::expect_record_copies);
    }

    pub(super) fn copy_records(&mut self) {
        for (pop, call) in Vec::from_iter(self.provisional.keys().cloned()) {
            let now = self.now;
            if !self.dead.contains(&pop) {
                self.pop(&pop).handle_records_copied(&[call], now);
            }
        }
        self.drain();
    }

    /// fra1 goes on after a pause, learns that it was fenced, and registers again.
    pub(super) fn rejoin_fra1(&mut self) {
        play(self, "wakes fra1; retires fra1; wait 100ms");
        self.mute.clear();
        let now = self.now;
        self.pop(&fra1()).set_epoch(Epoch(2), now);
        play(self, "returns fra1");
    }

    /// Returns the POPs that have exported a billable CDR.
    fn billed_at(&self) -> Vec<&str> {
        let billed = self.cdrs.iter().filter(|cdr| cdr.role != CdrRole::Egress);
        billed.map(|cdr| cdr.pop.as_str()).collect()
    }
}

fn after(script: &str) -> World {
    let mut world = World::new();
    world.expect_record_copies();
    play(&mut world, script);
    world
}

fn hung_up() -> World {
    after(&format!("{ANSWER}; wait 1s; alice hangs up; bob oks"))
}

#[test]
fn a_record_is_exported_once_it_is_copied_and_the_standbys_have_forgotten_the_call() {
    let mut world = hung_up();
    play(&mut world, "wait 1s");
    world.copy_records();
    assert!(world.billed_at().is_empty());
    play(&mut world, "wait 20ms");
    assert_eq!(world.billed_at(), ["fra1"]);
}

#[test]
fn a_pop_that_freezes_as_a_call_ends_exports_its_record_only_if_no_standby_has() {
    for (is_copied, billed_at) in [(false, "sin1 or iad1"), (true, "fra1")] {
        let mut world = hung_up();
        if is_copied {
            world.copy_records();
        }
        play(&mut world, "dies fra1; wait 2s; lost fra1; wait 2s");
        world.rejoin_fra1();
        play(&mut world, "wait 3s");
        let [pop] = world.billed_at()[..] else { panic!("{}", world.trace) };
        assert!(billed_at.contains(pop) && world.provisional.is_empty(), "{}", world.trace);
    }
}

#[test]
fn a_pop_that_dies_between_a_bye_and_its_media_report_loses_the_record_only_without_copies() {
    for has_copies in [false, true] {
        let mut world = if has_copies { after(ANSWER) } else { World::new() };
        if !has_copies {
            play(&mut world, ANSWER);
        }
        world.withholds_reports = true;
        play(&mut world, "wait 1s; alice hangs up; wait 20ms; dies fra1; lost fra1; wait 90s");
        assert_eq!(world.billed_at().len(), usize::from(has_copies), "{}", world.trace);
    }
}

#[test]
fn a_fenced_pop_does_not_bill_a_call_whose_checkpoint_was_not_acknowledged() {
    let mut world = after(&format!("{ANSWER}; dies fra1; wait 2s; lost fra1"));
    play(&mut world, "alice answers pcmu; bob answers pcmu; wait 1s");
    world.rejoin_fra1();
    play(&mut world, "wait 3s");
    assert!(world.billed_at().is_empty() && world.provisional.is_empty(), "{}", world.trace);
    assert_eq!(world.pop(&fra1()).active_calls(), 0, "{}", world.trace);
    assert!(!world.trace.contains("BYE"), "{}", world.trace);
}

#[test]
fn a_call_that_ends_at_a_fenced_pop_before_the_replies_is_billed_only_if_no_standby_has_it() {
    let taken_over = "dies fra1; wait 2s; lost fra1; alice answers pcmu; bob answers pcmu; wait 1s";
    for (script, billed_at) in [
        (format!("{ANSWER}; {taken_over}"), &[][..]),
        (format!("mute fra1; {ANSWER}; wait 2s; lost fra1; wait 1s"), &["fra1"]),
    ] {
        let mut world = after(&format!("{script}; wakes fra1; retires fra1; shutdown fra1"));
        assert_eq!(world.provisional.len(), 1, "{}", world.trace);
        world.rejoin_fra1();
        play(&mut world, "wait 3s");
        assert_eq!(world.billed_at(), billed_at, "{}", world.trace);
    }
}

#[test]
fn a_call_that_began_at_a_pop_that_was_cut_off_goes_on_and_is_guarded_when_it_returns() {
    let mut world =
        after(&format!("unheard fra1; mute fra1; wait 2s; {ANSWER}; wait 2s; lost fra1"));
    world.rejoin_fra1();
    play(&mut world, "wait 3s");
    assert!(!world.trace.contains("BYE"), "{}", world.trace);
    let after_loss = play(&mut world, "dies fra1; lost fra1; wait 100ms");
    assert!(after_loss.contains("alice: INVITE"), "{}", world.trace);
}

#[test]
fn a_pop_that_registers_again_connects_emergency_calls() {
    let call = "alice calls 112 pcmu; bob rings";
    for script in [format!("{call}; retires fra1"), format!("retires fra1; {call}")] {
        let mut world = after(&format!("unheard fra1; mute fra1; wait 2s; lost fra1; {script}"));
        world.mute.clear();
        let now = world.now;
        world.pop(&fra1()).set_epoch(Epoch(2), now);
        let answer = play(&mut world, "returns fra1; bob answers pcmu; alice acks; wait 3s");
        assert!(answer.contains("alice: 200") && !answer.contains("BYE"), "{}", world.trace);
        let after_loss = play(&mut world, "dies fra1; lost fra1; wait 100ms");
        assert!(after_loss.contains("alice: INVITE"), "{}", world.trace);
    }
    let replaced = after("fence fra1; alice calls 112 pcmu");
    assert!(replaced.trace.contains("alice: 503"), "{}", replaced.trace);
}

/// Each standby in turn misses a message, so that one of the two runs hits the first.
const STANDBYS: [(&str, &str); 2] = [("sin1", "iad1"), ("iad1", "sin1")];

#[test]
fn a_call_whose_checkpoint_reached_only_one_standby_is_billed_once() {
    for (unaware, _) in STANDBYS {
        let mut world = after(&format!("dies {unaware}; {ANSWER}; wait 100ms; wakes {unaware}"));
        play(&mut world, "dies fra1; lost fra1; wait 1s");
        world.rejoin_fra1();
        play(&mut world, "wait 3s; alice hangs up; wait 90s");
        assert_eq!(world.billed_at().len(), 1, "{}", world.trace);
    }
}

#[test]
fn a_call_whose_checkpoint_reached_only_one_standby_is_on_record_there() {
    for (unaware, other) in STANDBYS {
        let mut world = after(&format!("dies {unaware}; {ANSWER}; wait 100ms; wakes {unaware}"));
        play(&mut world, "dies fra1; lost fra1; wait 6s");
        let mut records = world.interim.iter().filter(|(pop, _)| pop.as_str() == other);
        assert!(records.any(|(_, cdr)| cdr.answered.is_some()), "{}", world.trace);
    }
}

#[test]
fn a_long_pause_of_its_pop_is_not_billed_to_a_call_that_ended_in_it() {
    let mut world = World::new();
    play(&mut world, &format!("{ANSWER}; wait 2s"));
    let paused = world.now;
    play(&mut world, "dies fra1; wait 20s; wakes fra1");
    let now = world.now;
    world.pop(&fra1()).handle_pause(paused, now);
    play(&mut world, "alice hangs up; wait 1s");
    assert_eq!((world.cdrs[0].ended, world.cdrs[0].details.is_end_estimated), (paused, true));

    play(&mut world, &format!("bob oks; {ANSWER}; wait 2s; alice hangs up; wait 1s"));
    assert_eq!(world.cdrs[1].ended.since(world.cdrs[1].answered.unwrap()).as_secs(), 2);
}

#[test]
fn a_standby_that_missed_the_end_of_a_call_does_not_bill_it_when_the_other_is_lost() {
    for (unaware, other) in STANDBYS {
        let mut world = hung_up();
        play(&mut world, &format!("dies {unaware}"));
        world.copy_records();
        play(&mut world, &format!("wait 100ms; wakes {unaware}; dies fra1; lost fra1; wait 1s"));
        world.rejoin_fra1();
        play(&mut world, &format!("wait 3s; dies {other}; lost {other}; wait 90s"));
        assert_eq!(world.billed_at().len(), 1, "{}", world.trace);
    }
}

#[test]
fn a_call_that_ends_long_before_its_pop_is_lost_out_of_its_standbys_reach_is_billed_once() {
    let mut world = after(&format!("{ANSWER}; wait 1s; mute fra1; alice hangs up; bob oks"));
    play(&mut world, "wait 40s; dies fra1; lost fra1; wait 90s");
    world.rejoin_fra1();
    play(&mut world, "wait 3s");
    assert_eq!(world.billed_at().len(), 1, "{}", world.trace);
    assert!(world.provisional.is_empty(), "{}", world.trace);
}

#[test]
fn a_record_waits_five_minutes_unless_its_pop_is_in_the_mesh_and_no_standby_has_the_call() {
    for (cut, wait_s) in [
        (format!("{ANSWER}; wait 1s; mute fra1"), 300),
        (format!("mute fra1; {ANSWER}; wait 1s; unheard fra1; fra1 misses sin1 iad1"), 300),
        (format!("mute fra1; {ANSWER}; wait 1s"), 7),
    ] {
        let mut world = after(&format!("{cut}; alice hangs up"));
        play(&mut world, &format!("wait {}s", wait_s - 2));
        assert!(world.billed_at().is_empty(), "{cut}");
        play(&mut world, "wait 2s");
        assert_eq!(world.billed_at(), ["fra1"], "{cut}");
    }
}

#[test]
fn a_record_is_exported_after_five_minutes_if_a_pop_does_not_reply() {
    let mut world = hung_up();
    play(&mut world, "dies fra1; dies sin1; dies iad1");
    world.rejoin_fra1();
    play(&mut world, "wait 298s");
    assert!(world.billed_at().is_empty());
    play(&mut world, "wait 3s");
    assert_eq!(world.billed_at(), ["fra1"]);
}

#[test]
fn an_end_that_was_lost_with_its_stream_is_sent_again() {
    let mut world = hung_up();
    play(&mut world, "mute fra1");
    world.copy_records();
    world.mute.clear();
    let now = world.now;
    for (standby, number) in ["sin1", "iad1"].into_iter().flat_map(|pop| [(pop, 1), (pop, 2)]) {
        let peer = PopId::new(standby).unwrap();
        let initiator = crate::pop::Initiator::Local;
        let stream = crate::pop::CallStream { peer, number: (1 << 62) + number, initiator };
        world.pop(&fra1()).handle_call_stream(stream, crate::pop::StreamEvent::Failed, now);
    }
    play(&mut world, "wait 10s; dies fra1; lost fra1; wait 60s");
    assert_eq!(world.billed_at(), ["fra1"], "{}", world.trace);
}

#[test]
fn a_pop_that_was_fenced_without_losing_its_links_is_a_standby_again() {
    let mut world = after("dave calls +6561234567 opus; carol answers pcmu; dave acks; wait 1s");
    play(&mut world, "dies fra1; lost fra1; wait 1s");
    world.rejoin_fra1();
    play(&mut world, "wait 1s");
    assert_eq!(world.pop(&fra1()).guarding().held, 2, "{}", world.trace);
}

#[test]
fn calls_of_two_pops_that_were_cut_off_together_go_on_when_they_return_one_after_the_other() {
    let remote =
        "alice calls +6561234567 pcmu; wait 50ms; carol answers pcmu; wait 50ms; alice acks";
    for (call, callee) in [(ANSWER, "bob"), (remote, "carol")] {
        let mut world = after("dies iad1");
        // Two more POPs make the other side a majority.
        let publish_others = |world: &mut World, fenced| {
            for name in ["far1", "far2"] {
                let pop = proto::control::Pop {
                    pop_id: name.into(),
                    cordoned: true,
                    fenced,
                    ..<_>::default()
                };
                world.dead.insert(PopId::new(name).unwrap());
                world.publish(proto::control::resource::Kind::Pop(pop));
            }
        };
        publish_others(&mut world, false);
        for pop in ["fra1", "sin1"] {
            play(&mut world, &format!("unheard {pop}; wait 10ms; {pop} misses iad1 far1 far2"));
        }
        play(&mut world, &format!("{call}; wait 1s; fra1 misses; sin1 misses"));
        publish_others(&mut world, true);
        play(&mut world, "lost iad1; lost fra1; lost sin1");
        for pop in ["fra1", "sin1"] {
            play(&mut world, &format!("retires {pop}"));
            let now = world.now;
            let returning = world.pop(&PopId::new(pop).unwrap());
            returning.set_epoch(Epoch(2), now);
            returning.handle_lease(now + proto::time::Duration::from_secs(600), now);
            play(&mut world, &format!("returns {pop}; wait 1500ms"));
        }
        play(&mut world, "wait 2s");
        assert!(!world.trace.contains("BYE"), "{}", world.trace);
        let end = play(&mut world, &format!("alice hangs up; wait 50ms; {callee} oks; wait 10s"));
        assert!(end.contains(&format!("{callee}: BYE")), "{}", world.trace);
        assert_eq!(world.billed_at(), ["fra1"], "{}", world.trace);
    }
}

#[test]
fn a_paused_pop_does_not_connect_a_caller_whom_a_standby_has_refused() {
    let mut world = after("alice calls +4930901820 pcmu; bob rings; wait 1s");
    let refusal = play(&mut world, "dies fra1; lost fra1; wait 2s");
    assert!(refusal.contains("alice: 503"), "{}", world.trace);
    world.rejoin_fra1();
    assert_eq!(world.pop(&fra1()).active_calls(), 0, "{}", world.trace);
}

#[test]
fn a_call_that_rings_at_a_fenced_pop_goes_on_unless_its_callee_is_at_another() {
    for (call, is_refused) in [("+4930901820 pcmu; bob rings", false), ("+6561234567 pcmu", true)] {
        let world = after(&format!("mute fra1; alice calls {call}; lost fra1; retires fra1"));
        assert_eq!(world.trace.contains("alice: 503"), is_refused, "{}", world.trace);
    }
}
