//! What checkpoints are believed: those that can be read, of epochs that are not over.

use proptest::prelude::*;
use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{
    CallMessage, CallRejoin, Checkpoint, CheckpointAck, DialogState, GuardMessage, GuardOpen,
    HalfName, Handover,
};
use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::script::act;
use super::world::World;
use crate::call::{Name, RestoredHalf, Side, TakeoverHooks as _};
use crate::resources::{CallStream, Initiator, PopCommand, Refusal, StreamEvent};

/// Alice talks to Carol: a half at fra1, one at sin1.
pub(super) fn talking() -> World {
    after(
        "alice calls +6561234567 pcmu,dtmf\nwait 50ms\ncarol answers pcmu\nwait 50ms\nalice acks\n\
         wait 1s\n",
    )
}

pub(super) fn after(script: &str) -> World {
    let mut world = World::new();
    for line in script.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        act(&mut world, &words).unwrap();
    }
    world
}

pub(super) fn checkpoint(world: &World, pop: &str) -> Checkpoint {
    let pop = &world.pops[&PopId::new(pop).unwrap()];
    let mut checkpoint = pop.calls.values().find_map(|call| call.checkpoint()).unwrap();
    checkpoint.version = 7;
    checkpoint.now_ms = world.now.as_millis();
    checkpoint
}

fn stream(number: u64) -> CallStream {
    CallStream { peer: PopId::new("fra1").unwrap(), number, initiator: Initiator::Remote }
}

/// sin1 hears a message about guarding from fra1. Returns what it answers.
pub(super) fn hears(world: &mut World, stream: &CallStream, kind: GuardKind) -> Vec<GuardKind> {
    says(world, stream, Kind::Guard(GuardMessage { kind: Some(kind) }))
        .into_iter()
        .filter_map(|kind| match kind {
            Kind::Guard(guard) => guard.kind,
            _ => None,
        })
        .collect()
}

pub(super) fn says(world: &mut World, stream: &CallStream, kind: Kind) -> Vec<Kind> {
    let now = world.now;
    let pop = world.pop(&PopId::new("sin1").unwrap());
    let event = StreamEvent::Message(CallMessage { kind: Some(kind) });
    pop.handle_call_stream(stream.clone(), event, now);
    let mut said = Vec::new();
    while let Some(command) = pop.poll_command() {
        if let PopCommand::SendCall { stream: to, message } = command
            && to == *stream
        {
            said.extend(message.kind);
        }
    }
    said
}

fn refused(world: &mut World, reason: Refusal) -> u64 {
    world.pop(&PopId::new("sin1").unwrap()).counters().refused(reason)
}

pub(super) fn acknowledged(said: &[GuardKind]) -> Option<u64> {
    said.iter().find_map(|kind| match kind {
        GuardKind::Ack(ack) => Some(ack.version),
        _ => None,
    })
}

#[test]
fn a_half_is_said_in_little_and_read_as_it_was() {
    let world = talking();
    let checkpoint = checkpoint(&world, "fra1");
    assert!(checkpoint.encoded_len() < 1_200, "{} bytes", checkpoint.encoded_len());
    let later = world.now + Duration::from_secs(10);
    let kept = RestoredHalf::read(checkpoint.clone(), later).unwrap();
    assert_eq!(kept.name, Name::read(checkpoint.half.as_ref()).unwrap());
    // Told 10 s later by another clock, it is as old as it was when it was said.
    let age = |at: Instant, from: Instant| at.since(from);
    assert_eq!(age(later, kept.record.started), world.now.since(Instant::ZERO));
    assert!(checkpoint.session.unwrap().sent.windows(6).all(|w| w != b"crypto"));
}

#[test]
fn a_refused_checkpoint_is_offered_again_until_it_is_accepted() {
    let mut world = talking();
    let sent = |world: &World| world.pops[&PopId::new("sin1").unwrap()].counters().checkpoints_sent;
    let before = sent(&world);
    let feed = CallStream { initiator: Initiator::Local, ..stream((1 << 62) + 1) };
    let refusal = CheckpointAck { half: checkpoint(&world, "sin1").half, version: 0, window: 0 };
    hears(&mut world, &feed, GuardKind::Ack(refusal));
    for (wait, offers) in [(900, 0), (200, 1), (5_000, 1)] {
        world.wait(Duration::from_millis(wait));
        assert_eq!(sent(&world) - before, offers);
    }
}

#[test]
fn damaged_and_oversized_checkpoints_are_refused_and_said_to_be() {
    let mut world = talking();
    let good = checkpoint(&world, "fra1");
    let s = stream(900);
    hears(&mut world, &s, GuardKind::Open(GuardOpen { epoch: 1 }));
    let said = hears(&mut world, &s, GuardKind::Checkpoint(good.encode_to_vec()));
    assert_eq!(acknowledged(&said), Some(7));
    let damaged = [
        Checkpoint { half: None, ..good.clone() },
        Checkpoint { trunk_id: "No Label".into(), ..good.clone() },
        Checkpoint { dialog: None, ..good.clone() },
        Checkpoint { remote: "carrier:5060".into(), ..good.clone() },
        Checkpoint { session: None, ..good.clone() },
        Checkpoint { far: None, ..good.clone() },
        Checkpoint { record: None, ..good.clone() },
    ];
    let count = damaged.len() as u64;
    for checkpoint in damaged {
        let said = hears(&mut world, &s, GuardKind::Checkpoint(checkpoint.encode_to_vec()));
        assert_eq!(acknowledged(&said), Some(0));
    }
    assert_eq!(refused(&mut world, Refusal::BadCheckpoint), count);
    let mut long = good.clone();
    long.dialog.as_mut().unwrap().route_set = vec![b"<sip:192.0.2.1;lr>".repeat(20); 20];
    hears(&mut world, &s, GuardKind::Checkpoint(long.encode_to_vec()));
    let refused = refused(&mut world, Refusal::CheckpointTooLong)
        + refused(&mut world, Refusal::BadCheckpoint);
    assert_eq!(refused, count + 1);
}

/// What was on its way for long, or comes from a POP that never had the half: Alice is re-INVITEd as she was.
#[test]
fn a_checkpoint_gives_way_to_a_newer_one_of_its_own_pop_only() {
    let mut world = talking();
    let mut good = checkpoint(&world, "fra1");
    let standby = |pop_id: &str| proto::call::Standby { pop_id: pop_id.to_owned(), epoch: 1 };
    good.standbys = ["sin1", "iad1"].map(standby).into();
    let told = |version, local_cseq| {
        let dialog = good.dialog.clone().map(|dialog| DialogState { local_cseq, ..dialog });
        GuardKind::Checkpoint(Checkpoint { version, dialog, ..good.clone() }.encode_to_vec())
    };
    let iad1 = CallStream { peer: PopId::new("iad1").unwrap(), ..stream(911) };
    let mut said = |stream: &CallStream, version, cseq| {
        hears(&mut world, stream, GuardKind::Open(GuardOpen { epoch: 1 }));
        let said = hears(&mut world, stream, told(version, cseq));
        hears(&mut world, stream, GuardKind::Synced(proto::call::GuardSynced::default()));
        acknowledged(&said)
    };
    assert_eq!(said(&stream(909), 7, 0), Some(7));
    assert_eq!(said(&stream(910), 6, 500), Some(0));
    assert_eq!(said(&iad1, 8, 700), Some(8));
    assert_eq!(refused(&mut world, Refusal::StaleCheckpoint), 1);
    act(&mut world, &["dies", "fra1"]).unwrap();
    act(&mut world, &["lost", "fra1"]).unwrap();
    assert!(world.trace.contains("sin1 -> alice: INVITE 1001"), "{}", world.trace);
}

#[test]
fn an_epoch_that_is_over_says_nothing_any_more() {
    let mut world = talking();
    let good = checkpoint(&world, "fra1");
    let open = |epoch| GuardKind::Open(GuardOpen { epoch });
    // A newer registration comes, then a verdict.
    world.declare("fra1", |pop| pop.epoch = 2);
    hears(&mut world, &stream(901), open(1));
    assert_eq!(refused(&mut world, Refusal::StaleEpoch), 1);
    hears(&mut world, &stream(902), open(2));
    world.declare("fra1", |pop| pop.fenced = true);
    let said = hears(&mut world, &stream(902), GuardKind::Checkpoint(good.encode_to_vec()));
    assert_eq!(said, []);
    assert_eq!(refused(&mut world, Refusal::StaleEpoch), 2);
    // Nor does it get a call back.
    let call_id = good.half.unwrap().call_id;
    let rejoin = Kind::Rejoin(CallRejoin { call_id, epoch: 2, ..CallRejoin::default() });
    let said = says(&mut world, &stream(903), rejoin);
    assert!(matches!(said.as_slice(), [Kind::Moved(_)]), "{said:?}");
}

/// It may have begun anew: its calls are their standbys' to take, not its own to end.
#[test]
fn who_is_not_registered_says_of_no_call_that_it_is_over() {
    let mut world = World::new();
    let sin1 = PopId::new("sin1").unwrap();
    let call_id = vec![9; 16];
    let rejoin = Kind::Rejoin(CallRejoin { call_id, epoch: 1, ..CallRejoin::default() });
    let said = says(&mut world, &stream(907), rejoin.clone());
    assert!(matches!(said.as_slice(), [Kind::Bye(_)]), "{said:?}");
    world.pop(&sin1).guard.registered = false;
    assert_eq!(says(&mut world, &stream(908), rejoin), []);
}

/// The link to a restarted POP may be up before the news of its epoch, which sets off the takeover.
#[test]
fn a_restarted_pop_ends_no_call_of_the_process_before_it() {
    let mut world = World::new();
    let sin1 = PopId::new("sin1").unwrap();
    let call_id = vec![9; 16];
    let rejoin = Kind::Rejoin(CallRejoin { call_id, epoch: 1, ..CallRejoin::default() });
    world.pop(&sin1).set_epoch(proto::id::Epoch(2), Instant::ZERO);
    assert_eq!(says(&mut world, &stream(907), rejoin.clone()), []);
    world.wait(Duration::from_secs(60));
    let said = says(&mut world, &stream(908), rejoin);
    assert!(matches!(said.as_slice(), [Kind::Bye(_)]), "{said:?}");
}

#[test]
fn a_handover_of_what_is_not_here_is_refused() {
    let mut world = talking();
    let s = stream(904);
    hears(&mut world, &s, GuardKind::Open(GuardOpen { epoch: 1 }));
    let half = Some(HalfName { call_id: vec![9; 16], egress: false });
    let said = hears(&mut world, &s, GuardKind::Handover(Handover { half, within_ms: 0 }));
    assert!(
        matches!(said.as_slice(), [GuardKind::Taken(taken)] if taken.status == 404),
        "{said:?}"
    );
}

/// A peer that follows at once would be here before the other half of its call is asked for.
#[test]
fn both_halves_of_a_call_come_when_one_is_asked_for() {
    let fra1 = PopId::new("fra1").unwrap();
    let sin1 = PopId::new("sin1").unwrap();
    let mut world = after("alice calls +4930901820 pcmu\nbob answers pcmu\nalice acks\nwait 1s\n");
    let names = world.pops[&fra1].calls.values().map(|call| Name::of(&call.half));
    let bob = names.into_iter().find(|name| name.side == Side::Egress).unwrap();
    let s = world.pop(&sin1).guard.incoming_of(&fra1).unwrap();
    let handover =
        |name: Name| GuardKind::Handover(Handover { half: Some(name.write()), within_ms: 0 });
    hears(&mut world, &s, handover(bob));
    assert_eq!(world.pops[&sin1].calls.values().count(), 2);
    // And when it is, nothing new happens.
    assert_eq!(hears(&mut world, &s, handover(bob.other())), []);
    assert_eq!(world.pops[&sin1].calls.values().count(), 2);
}

/// Alice followed, Bob has not yet: who asks for her half again must keep it, for he may refuse.
#[test]
fn a_half_whose_other_one_is_on_its_way_is_not_said_to_be_here() {
    let fra1 = PopId::new("fra1").unwrap();
    let sin1 = PopId::new("sin1").unwrap();
    let mut world = after(
        "alice calls +4930901820 pcmu\nbob answers pcmu\nalice acks\nwait 1s\ndrains fra1\nwait 50ms\n\
         alice answers pcmu\nwait 20ms\n",
    );
    let names = world.pops[&fra1].calls.values().map(|call| Name::of(&call.half));
    let alice = names.into_iter().find(|name| name.side == Side::Ingress).unwrap();
    let s = world.pop(&sin1).guard.incoming_of(&fra1).unwrap();
    let again = GuardKind::Handover(Handover { half: Some(alice.write()), within_ms: 0 });
    assert_eq!(hears(&mut world, &s, again), []);
}

/// Alice followed to sin1, Bob has not yet: the call is fra1's still, and no standby of sin1 ends it.
#[test]
fn a_call_half_way_to_a_lost_pop_is_called_back() {
    let mut world = after(
        "alice calls +4930901820 pcmu\nbob answers pcmu\nalice acks\nwait 1s\ndrains fra1\nwait 50ms\n\
         alice answers pcmu\nwait 500ms\ndies sin1\n",
    );
    let before = world.trace.len();
    act(&mut world, &["lost", "sin1"]).unwrap();
    world.wait(Duration::from_millis(50));
    let since = &world.trace[before..];
    for called in ["fra1 -> alice: INVITE", "fra1 -> bob: INVITE"] {
        assert!(since.contains(called) && !since.contains("BYE"), "{called}?\n{since}");
    }
}

/// sin1 takes a half as an heir, and the POP of the other half dies before it hears so: the third standby
/// has both checkpoints and takes both, and the peer hears of nobody else.
#[test]
fn an_heir_leaves_a_half_to_whoever_guards_both() {
    let standby =
        |(pop_id, epoch): (&str, u64)| proto::call::Standby { pop_id: pop_id.to_owned(), epoch };
    for (third, left) in [(("fra1", 2), true), (("fra1", 1), false)] {
        let mut world = talking();
        let mut half = checkpoint(&world, "fra1");
        half.half.as_mut().unwrap().call_id = vec![7; 16];
        half.peer = "iad1".to_owned();
        half.standbys = [("sin1", 1), ("iad1", 1), third].map(standby).into();
        let s = stream(906);
        let sin1 = PopId::new("sin1").unwrap();
        hears(&mut world, &s, GuardKind::Open(GuardOpen { epoch: 1 }));
        hears(&mut world, &s, GuardKind::Checkpoint(half.encode_to_vec()));
        act(&mut world, &["dies", "iad1"]).unwrap();
        // Another process of fra1 is there, and would be the third standby.
        act(&mut world, &["returns", "fra1"]).unwrap();
        let calls = |world: &World| world.pops[&sin1].calls.values().count();
        let before = calls(&world);
        act(&mut world, &["lost", "iad1"]).unwrap();
        assert_eq!(before - calls(&world), usize::from(left), "{}", world.trace);
        assert!(!world.trace.contains("BYE"), "{}", world.trace);
    }
}

/// The other half would wait a minute for it. Its own POP takes it, or ends the call if it has no checkpoint.
#[test]
fn an_heir_that_cannot_take_a_half_tells_the_other_one() {
    for (is_known, said) in [(true, "sin1 -> alice: INVITE"), (false, "sin1 -> carol: BYE")] {
        let mut world = after(
            "heir of fra1 iad1\nalice calls +6561234567 pcmu\nwait 50ms\ncarol answers pcmu\n\
             wait 50ms\nalice acks\nwait 1s\ndies fra1\n",
        );
        world.pop(&PopId::new("iad1").unwrap()).resources.config.sip.clear();
        if !is_known {
            world.pop(&PopId::new("sin1").unwrap()).guard.held.clear();
        }
        act(&mut world, &["lost", "fra1"]).unwrap();
        world.wait(Duration::from_millis(50));
        assert!(world.trace.contains(said), "{said}?\n{}", world.trace);
    }
}

/// Nobody else's checkpoint is touched by a stream of fra1 that begins anew and says less.
#[test]
fn what_is_not_said_again_is_over() {
    let mut world = talking();
    let good = checkpoint(&world, "fra1");
    let name = Name::read(good.half.as_ref()).unwrap();
    let sin1 = PopId::new("sin1").unwrap();
    let s = stream(905);
    hears(&mut world, &s, GuardKind::Open(GuardOpen { epoch: 1 }));
    assert!(world.pop(&sin1).guard.holds(name), "kept until all is said");
    hears(&mut world, &s, GuardKind::Synced(proto::call::GuardSynced::default()));
    assert!(!world.pop(&sin1).guard.holds(name));
}

/// As the POP's process sleeps through a verdict against another: it does not act before it knows
/// that there was none against itself.
#[test]
fn without_a_lease_nothing_is_taken() {
    let mut world = talking();
    let sin1 = PopId::new("sin1").unwrap();
    let now = world.now;
    world.pop(&sin1).handle_lease(now, now);
    world.declare("fra1", |pop| pop.fenced = true);
    assert_eq!(world.pop(&sin1).counters().halves_taken, 0);
    world.pop(&sin1).handle_lease(now + Duration::from_secs(1), now);
    assert_eq!(world.pop(&sin1).counters().halves_taken, 1);
}

/// Those of a POP that was lost before may be many.
#[test]
fn an_emergency_call_does_not_wait_for_others_of_its_trunk() {
    let mut world = talking();
    let mut checkpoint = checkpoint(&world, "fra1");
    let now = world.now;
    let kept = RestoredHalf::read(checkpoint.clone(), now).unwrap();
    checkpoint.record.as_mut().unwrap().to = "+41112".to_owned();
    let urgent = RestoredHalf::read(checkpoint, now).unwrap();
    let pop = world.pop(&PopId::new("sin1").unwrap());
    let at = [&kept, &kept, &urgent, &kept].map(|kept| pop.takeover().pace(kept, now).since(now));
    assert_eq!(at, [0, 5, 0, 15].map(Duration::from_millis));
}

#[test]
fn a_standby_writes_the_record_of_a_pop_that_is_lost_before_it_has_a_copy() {
    let fra1 = PopId::new("fra1").unwrap();
    for (is_copied, wait_ms, written) in [(false, 500, 1), (true, 500, 0), (false, 4_000, 0)] {
        let local = after("alice calls +4930901820 pcmu\nbob answers pcmu\nalice acks\nwait 1s\n");
        for mut world in [talking(), local] {
            world.pop(&fra1).expect_record_copies();
            let call = world.pop(&fra1).calls()[0].call_id;
            act(&mut world, &["alice", "hangs", "up"]).unwrap();
            if is_copied {
                world.copy_records();
            }
            world.wait(Duration::from_millis(wait_ms));
            act(&mut world, &["dies", "fra1"]).unwrap();
            act(&mut world, &["lost", "fra1"]).unwrap();
            world.wait(Duration::from_secs(1));
            let billed = world.cdrs.iter().filter(|cdr| cdr.role != crate::call::CdrRole::Egress);
            let elsewhere = billed.filter(|cdr| cdr.call_id == call && cdr.pop != fra1);
            assert_eq!(elsewhere.count(), written, "{}", world.trace);
        }
    }
}

#[test]
fn operators_see_how_old_a_checkpoint_is() {
    let world = talking();
    let standbys = world.pops[&PopId::new("fra1").unwrap()].calls().remove(0).guard.standbys;
    assert_eq!(standbys.len(), 2);
    for standby in standbys {
        let age = standby.since.map(|since| world.now.since(since));
        assert!(standby.fresh && age >= Some(Duration::from_millis(900)), "{standby:?}");
    }
}

/// Nobody but us may know of it yet: the view is the same.
#[test]
fn another_epoch_is_guarded_anew() {
    let mut world = talking();
    let fra1 = PopId::new("fra1").unwrap();
    let now = world.now;
    world.pop(&fra1).set_epoch(proto::id::Epoch(9), now);
    let standbys = |world: &World| world.pops[&fra1].calls()[0].guard.standbys.len();
    assert_eq!(standbys(&world), 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    /// Whatever happens to a checkpoint on its way, reading it does not panic, and what can be read
    /// can be taken over.
    #[test]
    fn mutated_checkpoints_never_panic(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..12),
        cut in any::<prop::sample::Index>(),
    ) {
        thread_local! {
            static GOOD: (Vec<u8>, Instant) = {
                let world = talking();
                (checkpoint(&world, "fra1").encode_to_vec(), world.now)
            };
        }
        let (mut bytes, now) = GOOD.with(Clone::clone);
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        if cut.index(4) == 0 {
            bytes.truncate(cut.index(bytes.len()));
        }
        let read = Checkpoint::decode(bytes.as_slice()).ok().and_then(|c| RestoredHalf::read(c, now));
        if read.is_none() {
            return Ok(());
        }
        // What can be read can be taken over, whatever comes of it.
        let mut world = talking();
        let stream = stream(99);
        hears(&mut world, &stream, GuardKind::Open(GuardOpen { epoch: 1 }));
        hears(&mut world, &stream, GuardKind::Checkpoint(bytes));
        act(&mut world, &["dies", "fra1"]).unwrap();
        act(&mut world, &["lost", "fra1"]).unwrap();
        world.wait(Duration::from_secs(100));
        act(&mut world, &["carol", "hangs", "up"]);
        world.wait(Duration::from_secs(100));
        let sin1 = PopId::new("sin1").unwrap();
        prop_assert!(world.pops[&sin1].is_idle(), "{}", world.trace);
    }
}
