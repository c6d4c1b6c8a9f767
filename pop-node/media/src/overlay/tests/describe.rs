//! What an operator reads in five situations: `testdata/paths`. `REWRITE=1` writes it anew.

use std::path::Path;

use super::*;
use crate::bgp::{Drain, Hint, Reason};

/// There are two upstreams on each side, and a third POP that can pass media on.
fn world() -> World {
    let relay: PopId = "iad1".parse().unwrap();
    let wires = [(id(0, 0), wire(20)), (id(1, 1), wire(25)), (PathId::via(&relay), wire(60))];
    let mut world = World::empty(9, &wires[..2]);
    world.wires = wires.into();
    for n in 0..2 {
        world.pops[n].handle_link(&relay, id(0, 0), true, world.now);
    }
    world.relay = Some(relay);
    world.run(Duration::from_secs(60));
    world
}

/// Reads `explain` and `history` of the first POP.
fn read(world: &World, file: &str) {
    let report = world.pops[0].report(world.now).into_iter().find(|r| r.peer == world.ids[1]);
    let report = report.unwrap();
    let now = report.explain(world.now);
    let history = report.history(world.now);
    let text = format!("{}\n\nChanges, newest first:\n{}\n", now.join("\n"), history.join("\n"));
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/paths").join(file);
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(&file, text).unwrap();
    } else {
        assert_eq!(text, std::fs::read_to_string(&file).unwrap(), "{}", file.display());
    }
}

#[test]
fn nothing_is_wrong() {
    read(&world(), "clean.txt");
}

#[test]
fn an_upstream_fell_silent_and_comes_back() {
    let mut world = world();
    world.wires.get_mut(&id(0, 0)).unwrap().dead = [true; 2];
    world.run(Duration::from_millis(400));
    read(&world, "silent.txt");
    world.run(Duration::from_secs(4));
    read(&world, "left.txt");
    world.wires.get_mut(&id(0, 0)).unwrap().dead = [false; 2];
    world.run(Duration::from_secs(5));
    // What was lost while it was silent is no loss of now.
    read(&world, "back.txt");
}

#[test]
fn an_upstream_loses_five_percent() {
    let mut world = world();
    world.wires.get_mut(&id(0, 0)).unwrap().loss = 500;
    world.run(Duration::from_secs(3));
    read(&world, "loss.txt");
}

#[test]
fn bgp_withdraws_the_route_of_an_upstream() {
    let mut world = world();
    let peer = world.ids[1].clone();
    let at = world.now;
    let reasons = vec![Reason::Withdrawn(at)];
    let hint = Hint { drain: Drain::Withdrawn, reasons, ..Hint::default() };
    world.pops[0].handle_hint(&peer, id(0, 0), hint, at);
    world.run(Duration::from_secs(7));
    read(&world, "withdrawn.txt");
}

#[test]
fn only_a_third_pop_is_left() {
    let mut world = world();
    for path in [id(0, 0), id(1, 1)] {
        world.wires.get_mut(&path).unwrap().dead = [true; 2];
    }
    world.run(Duration::from_secs(20));
    let peer = world.ids[1].clone();
    let now = world.now;
    world.pops[0].handle_link(&peer, id(0, 0), false, now);
    world.run(Duration::from_secs(10));
    read(&world, "relayed.txt");
    // A direct path is there again: as good, and not better.
    world.wires.get_mut(&id(1, 1)).unwrap().dead = [false; 2];
    world.run(Duration::from_secs(15));
    read(&world, "direct.txt");
}
