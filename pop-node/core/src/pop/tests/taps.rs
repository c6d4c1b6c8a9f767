//! What a POP says to recorders and to its media plane when a program orders taps.

use pop_media::media::MediaCommand;
use proto::call::call_message::Kind;
use proto::call::program_message::Kind as ProgramKind;
use proto::call::{CallMessage, CallTap, ProgramMessage, TapReady};
use proto::control::{self, Resource, resource};
use proto::id::{CallId, LegId, Revision};
use proto::time::Instant;

use super::world::config;
use crate::pop::{CallStream, LinkState, Pop, PopCommand, StreamEvent};
use crate::view::ViewUpdate;

const LEG: LegId = LegId(1);

fn at(ms: u64) -> Instant {
    Instant::from_millis(ms)
}

fn pop() -> Pop {
    let mut pop = Pop::new(config("fra1", "127.0.0.1", 1), at(0));
    let node = |n| control::Pop { pop_id: format!("n{n}"), runs_apps: true, ..<_>::default() };
    let resources =
        (1..=3).map(|n| Resource { kind: Some(resource::Kind::AppNode(node(n))) }).collect();
    let snapshot =
        ViewUpdate::Snapshot { cluster_id: "c".into(), revision: Revision(1), resources };
    pop.handle_view(snapshot, at(0)).unwrap();
    pop
}

fn taps(nodes: &[u32], paused: bool) -> Vec<CallTap> {
    let tap = |&tap: &u32| CallTap {
        tap,
        node: format!("n{tap}"),
        inbound: true,
        paused,
        ..<_>::default()
    };
    nodes.iter().map(tap).collect()
}

fn order(pop: &mut Pop, orders: &[CallTap], ages_ms: &[u64], ms: u64) -> String {
    pop.resources.set_taps(LEG, CallId([1; 16]), orders, ages_ms, at(ms));
    said(pop, ms)
}

fn answer(pop: &mut Pop, stream: CallStream, ms: u64) {
    let ready = ProgramMessage { kind: Some(ProgramKind::TapReady(TapReady { stream: 7 })) };
    let message = CallMessage { kind: Some(Kind::Program(Box::new(ready))) };
    pop.handle_call_stream(stream, StreamEvent::Message(message), at(ms));
}

/// Nodes are ready at once.
fn said(pop: &mut Pop, ms: u64) -> String {
    let mut lines = Vec::new();
    while let Some(command) = pop.poll_command() {
        match command {
            PopCommand::OpenStream { stream } => answer(pop, stream, ms),
            PopCommand::CloseStream { stream } => lines.push(format!("{} closed", stream.peer)),
            PopCommand::SendCall { stream, message } => {
                let word = match message.kind.unwrap() {
                    Kind::Bye(_) => "bye".to_owned(),
                    Kind::Program(message) => match message.kind.unwrap() {
                        ProgramKind::TapOpen(open) => format!("open {}", open.age_ms),
                        ProgramKind::TapState(state) if state.paused => {
                            format!("paused {}", state.age_ms)
                        }
                        ProgramKind::TapState(state) => format!("running {}", state.age_ms),
                        other => panic!("{other:?}"),
                    },
                    other => panic!("{other:?}"),
                };
                lines.push(format!("{} {word}", stream.peer));
            }
            PopCommand::Media(MediaCommand::Tap { taps, .. }) => {
                lines.push(format!("{:?}", taps.iter().map(|tap| &tap.node).collect::<Vec<_>>()));
            }
            _ => {}
        }
    }
    lines.join("; ")
}

#[test]
fn a_lost_recorder_is_tapped_again_or_replaced_and_counts_from_the_same_beginning() {
    let pop = &mut pop();
    assert_eq!(
        order(pop, &taps(&[1, 2], false), &[], 100),
        "[]; n1 open 0; n2 open 0; [n1]; [n1, n2]",
        "the media plane counts packets before a node is ready"
    );
    assert_eq!(order(pop, &taps(&[1, 2], false), &[], 200), "");
    pop.handle_link("n2".parse().unwrap(), LinkState::Down, at(300));
    pop.handle_timeout(at(1_300));
    assert_eq!(said(pop, 1_300), "n2 closed; [n1]");
    pop.handle_link("n2".parse().unwrap(), LinkState::Up, at(2_000));
    assert!(pop.poll_timeout().unwrap() <= at(2_300));
    pop.handle_timeout(at(2_300));
    assert_eq!(said(pop, 2_300), "n2 open 2200; [n1, n2]");
    assert_eq!(
        order(pop, &taps(&[3], false), &[], 3_100),
        "n3 open 3000; n1 closed; n2 closed; []; [n3]"
    );
    assert_eq!(order(pop, &[], &[], 4_100), "n3 running 4000; n3 bye; n3 closed; []");
    assert!(pop.resources.is_idle());
}

#[test]
fn a_pause_and_the_age_of_a_tap_go_on_at_a_pop_that_is_younger_than_the_call() {
    let old = &mut pop();
    let new = &mut pop();
    let paused = taps(&[1], true);
    order(old, &taps(&[1], false), &[], 0);
    assert_eq!(order(old, &paused, &[], 8_000), "n1 paused 8000; []");
    let ages_ms = old.resources.taps.ages(LEG, &paused, at(9_000));
    old.resources.leave_taps(LEG);
    assert_eq!(said(old, 9_000), "n1 closed");
    assert_eq!(order(new, &paused, &ages_ms, 10), "[]; n1 open 9000");
    assert_eq!(order(new, &taps(&[1], false), &[], 510), "n1 running 9500; [n1]");
}
