//! Operators' queries and busy lamps cost the same, however many other calls there are.

use std::collections::BTreeMap;

use proto::call::Bulletin;
use proto::id::{CallId, PopId};

use super::script::act;
use super::world::World;
use crate::messaging::lines::Lines;
use crate::pop::{CallsQuery, Pop};

const LOCAL: &str = "alice calls +4930901820 pcmu, bob answers pcmu, alice acks";

fn play(world: &mut World, script: &str) {
    for line in script.split(", ") {
        act(world, &line.split(' ').collect::<Vec<_>>()).unwrap();
    }
}

fn fra1(world: &mut World) -> &mut Pop {
    world.pop(&PopId::new("fra1").unwrap())
}

fn busy(calls: usize) -> World {
    let mut world = World::configured(|config| {
        config.limits.max_calls = 1_000;
        config.media_ports = 20_000..=23_999;
    });
    (0..calls).for_each(|_| play(&mut world, LOCAL));
    play(&mut world, "wait 1s");
    world
}

fn count_reads(world: &mut World, work: impl FnOnce(&mut World)) -> usize {
    fra1(world).calls.lookup.reads.set(0);
    work(world);
    fra1(world).calls.lookup.reads.get()
}

/// Compares what is counted as calls change with a count of all calls.
pub(super) fn assert_counts(world: &World) {
    for pop in world.pops.values() {
        pop.calls.lookup.assert_matches(pop.calls.values());
        pop.guard.assert_gauges();
        for call in pop.calls() {
            for id in call.program.iter().map(|own| own.call_id).chain([call.call_id]) {
                let page = pop.list_calls(CallsQuery { only: Some(id), after: None, size: 99 });
                assert!(page.calls.contains(&call), "{id}\n{}", world.trace);
            }
        }
    }
}

/// Compares lamps that have followed changes with those read from all calls. Nobody else may watch.
pub(super) fn assert_lines(world: &mut World, followed: &mut BTreeMap<PopId, Lines>) {
    for (id, Pop { calls, resources, .. }) in &mut world.pops {
        let followed = followed.entry(id.clone()).or_default();
        followed.update(calls, resources, |_| true);
        let mut whole = Lines::default();
        whole.clear(calls);
        whole.update(calls, resources, |_| true);
        assert_eq!(*followed, whole, "{}", world.trace);
    }
}

#[test]
fn pages_go_by_id_and_each_lists_its_calls_oldest_first() {
    let mut world = busy(12);
    let pop = fra1(&mut world);
    let all = pop.calls();
    let mut ids: Vec<CallId> = all.iter().map(|call| call.call_id).collect();
    ids.sort();
    for size in [1, 4, 5, 12, 13] {
        let mut after = None;
        for ids_of_page in ids.chunks(size) {
            let page = pop.list_calls(CallsQuery { only: None, after, size });
            let mut expected = all.clone();
            expected.retain(|call| ids_of_page.contains(&call.call_id));
            assert_eq!(page.calls, expected);
            after = page.next;
            assert_eq!(after.as_ref(), ids_of_page.last().filter(|id| Some(*id) != ids.last()));
        }
    }
}

#[test]
fn a_page_and_a_query_for_one_call_read_no_other_calls() {
    let reads = [10, 100].map(|calls| {
        let mut world = busy(calls);
        let id = fra1(&mut world).calls()[0].call_id;
        let now = world.now;
        let list = |only, listed| {
            move |world: &mut World| {
                let page = fra1(world).list_calls(CallsQuery { only, after: None, size: 5 });
                assert_eq!(page.calls.len(), listed);
            }
        };
        [
            count_reads(&mut world, list(None, 5)),
            count_reads(&mut world, list(Some(id), 1)),
            count_reads(&mut world, |world| {
                assert_eq!(fra1(world).timeline(id).unwrap().legs.len(), 2);
            }),
            count_reads(&mut world, |world| {
                assert_eq!(fra1(world).symptoms(now, Some(id), now).len(), 2);
            }),
        ]
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn a_watched_lamp_reads_only_the_calls_that_change() {
    let reads = [10, 100].map(|calls| {
        let mut world = busy(calls);
        let now = world.now;
        let Pop { messaging, resources, .. } = fra1(&mut world);
        let watched = Bulletin { watched: vec!["dave".into()], ..Bulletin::default() };
        messaging.handle_bulletin(&PopId::new("sin1").unwrap(), watched, resources, now);
        play(&mut world, "wait 1s");
        let reads = count_reads(&mut world, |world| play(world, &format!("{LOCAL}, wait 2s")));
        play(&mut world, "wait 100s");
        assert_eq!(fra1(&mut world).calls.lookup.take_changes(), None, "nobody watches any more");
        reads
    });
    assert_eq!(reads[0], reads[1]);
}
