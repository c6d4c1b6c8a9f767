//! Path selection and failure detection between simulated POPs.

use bytes::Bytes;
use proptest::prelude::*;
use proto::id::PopId;
use proto::overlay::{Datagram, Header, PathId, Probe, ReceptionReport};
use proto::time::{Duration, Instant};

use super::*;

mod describe;
mod world;

use world::{Wire, World, id, wire};

fn probe_header(path: PathId, path_sequence: u16, send_time_us: u32) -> Header {
    let lane_sequence = 0;
    Header { probe: true, lane: 0, path, path_sequence, lane_sequence, send_time_us, relayed: None }
}

fn two_disjoint() -> Vec<(PathId, Wire)> {
    vec![(id(0, 0), wire(20)), (id(1, 1), wire(25))]
}

/// The better standby shares an upstream with the primary, and that upstream dies: what shares none is
/// watched as closely, and is where copies go.
#[test]
fn an_upstream_that_takes_the_standby_with_it_is_noticed_as_fast() {
    // With a tenth lost on all that is left, what is left is suspect now and then, too.
    let loss = [(0, 180), (100, 180), (1_000, 400)];
    for (seed, (loss, limit)) in (1..=24_u64).flat_map(|seed| loss.map(|loss| (seed, loss))) {
        let other = Wire { loss, ..wire(25) };
        let upstreams =
            [((0, 0), wire(20)), ((0, 1), wire(21)), ((1, 0), other.clone()), ((1, 1), other)];
        let all: Vec<_> = upstreams.map(|((a, b), wire)| (id(a, b), wire)).into();
        let mut world = World::new(seed, &all);
        world.run(Duration::from_millis(2_000 + seed * 37));
        assert_eq!(world.primary(0), "0-0");
        world.reset();
        for theirs in 0..2 {
            world.wires.get_mut(&id(0, theirs)).unwrap().dead = [true; 2];
        }
        // Also when the primary is given up, media goes where it was heard, not to the dead standby.
        world.run(Duration::from_secs(4));
        let gap = world.ends[0].gap.max(world.ends[1].gap);
        assert!(gap < Duration::from_millis(limit), "seed {seed}, loss {loss}: {gap:?}");
    }
}

#[test]
fn a_clean_link_carries_nothing_twice_and_stays_for_an_hour_of_noise() {
    let mut world = World::new(7, &two_disjoint());
    for minute in 0..60_u64 {
        for (n, wire) in world.wires.values_mut().enumerate() {
            // The noise is ten percent more or less.
            let noise = (minute * 7 + u64::try_from(n).unwrap() * 3) % 5;
            wire.delay = Duration::from_millis(18 + noise + 5 * u64::try_from(n).unwrap());
        }
        world.run(Duration::from_secs(60));
    }
    for end in &world.ends {
        assert_eq!((end.datagrams_sent, end.switches), (end.sent, 0));
    }
}

#[test]
fn a_dead_path_costs_a_tenth_of_a_second_in_both_directions() {
    let mut gaps = Vec::new();
    for seed in 0..40 {
        let mut world = World::new(seed, &two_disjoint());
        // It happens at any moment between two probes.
        world.run(Duration::from_millis(1_000 + seed * 3));
        world.reset();
        world.wires.get_mut(&id(0, 0)).unwrap().dead = [true; 2];
        world.run(Duration::from_secs(5));
        assert_eq!((world.primary(0), world.primary(1)), ("1-1".to_owned(), "1-1".to_owned()));
        gaps.extend(world.ends.iter().map(|end| end.gap));
    }
    gaps.sort();
    let (median, worst) = (gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    assert!(median <= Duration::from_millis(120), "{gaps:?}");
    assert!(worst <= Duration::from_millis(400), "{gaps:?}");
}

#[test]
fn when_one_direction_dies_only_that_one_moves() {
    let mut world = World::new(3, &two_disjoint());
    world.wires.get_mut(&id(0, 0)).unwrap().dead = [true, false];
    world.run(Duration::from_secs(10));
    assert_eq!((world.primary(0), world.primary(1)), ("1-1".to_owned(), "0-0".to_owned()));
    assert!(world.ends.iter().all(|end| end.gap <= Duration::from_millis(200)));
    assert_eq!(world.ends[1].route.as_ref().unwrap().copy, None, "nor is it sent twice for long");
}

#[test]
fn when_everything_is_silent_no_path_is_to_blame() {
    for seed in 0..50 {
        let mut world = World::new(seed, &two_disjoint());
        world.wires.values_mut().for_each(|wire| wire.dead = [true; 2]);
        world.run(Duration::from_secs(2));
        world.wires.values_mut().for_each(|wire| wire.dead = [false; 2]);
        world.run(Duration::from_secs(10));
        assert!(world.ends.iter().all(|end| end.switches == 0), "seed {seed}");
    }
}

#[test]
fn loss_on_the_primary_is_repaired_by_the_other_path() {
    for (loss, residual) in [(500, 0.003), (1_000, 0.011)] {
        let mut world = World::new(5, &two_disjoint());
        world.wires.get_mut(&id(0, 0)).unwrap().loss = loss;
        world.run(Duration::from_secs(3));
        world.reset();
        world.run(Duration::from_secs(30));
        for n in 0..2 {
            assert!(world.residual_loss(n) <= residual, "{loss}: {}", world.residual_loss(n));
        }
    }
}

#[test]
fn overtaking_is_not_taken_for_loss() {
    let mut world = World::new(18, &two_disjoint());
    for wire in world.wires.values_mut() {
        wire.reorder = 500;
    }
    world.run(Duration::from_secs(60));
    for n in 0..2 {
        let report = world.pops[n].report(world.now).remove(0);
        assert!(report.paths.iter().all(|path| path.sending.loss < 0.001), "{report:?}");
        assert!(world.ends[n].received.values().any(|path| path.stats().reordered > 500));
        assert_eq!((world.ends[n].datagrams_sent, world.ends[n].switches), (world.ends[n].sent, 0));
    }
}

#[test]
fn what_was_lost_in_an_outage_is_not_held_against_the_path_later() {
    let mut world = World::new(19, &two_disjoint());
    let dead = |world: &mut World, path, dead| world.wires.get_mut(&path).unwrap().dead = dead;
    dead(&mut world, id(0, 0), [true; 2]);
    world.run(Duration::from_secs(20));
    dead(&mut world, id(0, 0), [false; 2]);
    world.run(Duration::from_secs(20));
    // Media comes back to it: only now does the far end see how much was missing.
    dead(&mut world, id(1, 1), [true; 2]);
    world.run(Duration::from_secs(2));
    let report = world.pops[0].report(world.now).remove(0);
    let route = report.route.unwrap();
    assert_eq!((route.primary.to_string().as_str(), route.copy, route.again), ("0-0", None, None));
    assert!(report.paths[0].sending.loss < 0.001, "{:?}", report.paths[0]);
}

#[test]
fn a_flapping_path_is_left_and_not_gone_back_to() {
    let mut world = World::new(6, &two_disjoint());
    for half in 0..120 {
        world.wires.get_mut(&id(0, 0)).unwrap().dead = [half % 2 == 0; 2];
        world.run(Duration::from_millis(2_500));
    }
    for end in &world.ends {
        assert!(end.switches <= 6, "{}", end.switches);
    }
}

#[test]
fn timers_forgive_the_time_this_process_slept_through() {
    let mut world = World::new(8, &two_disjoint());
    // POP 0 does not run for 300 ms, and nothing waits for it.
    let wake = world.now + Duration::from_millis(300);
    let peer = world.ids[1].clone();
    let mut before = world.pops[0].report(world.now);
    assert_eq!(before.remove(0).peer, peer);
    world.pops[0].handle_timeout(wake);
    assert_eq!(world.pops[0].oversleeps(), 1);
    let report = world.pops[0].report(wake).remove(0);
    assert!(report.paths.iter().all(|path| !path.silent), "{report:?}");
}

#[test]
fn what_came_while_this_process_slept_accuses_nobody() {
    let mut world = World::new(12, &two_disjoint());
    world.wires.get_mut(&id(1, 1)).unwrap().delay = Duration::from_millis(60);
    world.run(Duration::from_secs(20));
    // POP 0 sleeps for 300 ms; what came meanwhile is read before any timer is looked at, and
    // that of one path before that of the other.
    let from = world.ids[1].clone();
    let asleep = world.now;
    world.pops[0].poll_timeout();
    let wake = asleep + Duration::from_millis(300);
    let mut arrived = Vec::new();
    while world.now < wake {
        let pop1 = &mut world.pops[1];
        world.now = pop1.poll_timeout().unwrap().max(world.now);
        pop1.handle_timeout(world.now);
        while let Some(command) = pop1.poll_command() {
            if let PathCommand::Probe { path, bytes, .. } = command {
                arrived.push((path, bytes));
            }
        }
    }
    arrived.sort_by_key(|(path, _)| *path);
    assert!(arrived.iter().any(|(path, _)| *path == id(0, 0)), "{arrived:?}");
    for (_, bytes) in &arrived {
        let datagram = Datagram::decode(bytes).unwrap();
        world.pops[0].handle_probe(&from, None, &datagram, wake);
        let report = world.pops[0].report(wake).remove(0);
        assert!(report.paths.iter().all(|path| !path.silent), "{report:?}");
    }
    assert_eq!(world.pops[0].oversleeps(), 1);
}

#[test]
fn old_words_that_come_late_change_nothing() {
    let mut world = World::new(13, &two_disjoint());
    let from = world.ids[1].clone();
    let now = world.now;
    let probe = |sent_us: u32, path_sequence: u16, silent: bool| {
        let heard = ReceptionReport { path: id(0, 0), silent, ..Default::default() };
        let header = probe_header(id(1, 1), path_sequence, sent_us);
        Probe { interval_ms: 1_000, echo: None, heard: vec![heard] }.encode(&header)
    };
    let mut take = |bytes: Bytes| {
        let datagram = Datagram::decode(&bytes).unwrap();
        assert!(world.pops[0].handle_probe(&from, None, &datagram, now));
        let report = world.pops[0].report(now).remove(0);
        report.paths[0].sending.health
    };
    assert_eq!(take(probe(4_000_000_000, 20_000, false)), Health::Good);
    assert_eq!(
        take(probe(3_999_900_000, 20_001, true)),
        Health::Good,
        "overtaken by the one before"
    );
    assert_eq!(take(probe(4_000_000_001, 20_002, true)), Health::Suspect(now));
}

#[test]
fn direct_paths_find_room_and_a_restarted_peer_begins_anew() {
    let mut world = World::new(14, &two_disjoint());
    let peer = world.ids[1].clone();
    for n in 0..40 {
        let relay: PopId = format!("pop{n}").parse().unwrap();
        let header = probe_header(PathId::via(&relay), 1, 1);
        let bytes = Probe { interval_ms: 100, echo: None, heard: vec![] }.encode(&header);
        let datagram = Datagram::decode(&bytes).unwrap();
        world.pops[0].handle_probe(&peer, Some(&relay), &datagram, world.now);
    }
    let paths = |world: &World| world.pops[0].report(world.now).remove(0).paths;
    assert_eq!(paths(&world).len(), 32);
    world.pops[0].handle_link(&peer, id(2, 2), true, world.now);
    assert_eq!(paths(&world).len(), 32);
    assert!(paths(&world).iter().any(|path| path.sending.hop.path == id(2, 2)));
    world.pops[0].handle_restart(&peer, world.now);
    world.pops[0].handle_link(&peer, id(1, 1), true, world.now);
    assert_eq!(paths(&world).len(), 1);
    assert_eq!(paths(&world)[0].sending.health, Health::Unmeasured);
    // A POP that left the mesh is forgotten, also when its connections end later.
    world.pops[0].forget(&peer, world.now);
    world.pops[0].handle_link(&peer, id(1, 1), false, world.now);
    assert!(world.pops[0].report(world.now).is_empty());
}

#[test]
fn hints_that_come_together_are_decided_on_together() {
    let wires =
        [(id(0, 0), wire(20)), (id(0, 1), wire(25)), (id(1, 0), wire(26)), (id(1, 1), wire(30))];
    let mut world = World::new(16, &wires);
    assert_eq!(world.primary(0), "0-0");
    let peer = world.ids[1].clone();
    let now = world.now;
    let drained = crate::bgp::Hint { drain: crate::bgp::Drain::Requested, ..Default::default() };
    // This takes both ways of the upstream; between them media would go from one to the other.
    for path in [id(0, 0), id(0, 1)] {
        world.pops[0].handle_hint(&peer, path, drained.clone(), now);
    }
    world.reset();
    world.run(Duration::from_millis(50));
    assert_eq!((world.primary(0).as_str(), world.ends[0].switches), ("1-0", 1));
}

#[test]
fn one_lost_probe_does_not_make_the_standby_suspect() {
    let mut world = World::new(3, &two_disjoint());
    world.run(Duration::from_secs(10));
    world.wires.get_mut(&id(1, 1)).unwrap().loss = 100;
    let is_suspect = |_: &u32| {
        world.run(Duration::from_millis(500));
        let paths = world.pops[0].report(world.now).remove(0).paths;
        paths.iter().any(|path| matches!(path.sending.health, Health::Suspect(_)))
    };
    let suspect = (0..120).filter(is_suspect).count();
    assert!(suspect <= 4, "suspect for {suspect} of 120 half seconds");
}

#[test]
fn what_was_measured_on_a_route_says_nothing_about_the_next_one() {
    (0..50).for_each(change_a_lossy_route);
}

fn change_a_lossy_route(seed: u64) {
    let mut world = World::new(seed, &two_disjoint());
    world.wires.get_mut(&id(0, 0)).unwrap().loss = 800;
    world.run(Duration::from_secs(20));
    let path = |world: &World| world.pops[0].report(world.now).remove(0).paths[0].sending.clone();
    assert!(path(&world).loss > 0.01 && path(&world).rtt.is_some(), "{:?}", path(&world));
    let peer = world.ids[1].clone();
    let (before, health) = (world.primary(0), path(&world).health);
    // What BGP says beside that changes nothing.
    let mut hint = crate::bgp::Hint { risk: 1.0, ..Default::default() };
    world.pops[0].handle_hint(&peer, id(0, 0), hint.clone(), world.now);
    assert!(path(&world).rtt.is_some());
    hint.changed = Some(world.now);
    let wire = world.wires.get_mut(&id(0, 0)).unwrap();
    wire.loss = 0;
    wire.delay += Duration::from_millis(8);
    world.pops[0].handle_hint(&peer, id(0, 0), hint.clone(), world.now);
    let seen = path(&world);
    assert_eq!((seen.rtt, seen.loss, seen.bursts, seen.health), (None, 0.0, 0, health));
    world.reset();
    // It is not the mean of both ways: 16 ms more at once, also if a probe was under way.
    let mut first = None;
    for _ in 0..100 {
        world.run(Duration::from_millis(5));
        first = first.or(path(&world).rtt);
    }
    assert!(first.is_some_and(|rtt| rtt >= Duration::from_millis(55)), "{first:?}");
    world.run(Duration::from_millis(1_500));
    let seen = path(&world);
    assert!(seen.loss < 0.005, "seed {seed}: {seen:?}");
    assert_eq!((world.primary(0), world.ends[0].switches), (before, 0), "no switch by itself");
    // The same change told again is no other one.
    world.pops[0].handle_hint(&peer, id(0, 0), hint, world.now);
    assert!(path(&world).rtt.is_some());
}

#[test]
fn the_view_of_any_moment_of_the_last_hour_is_kept() {
    let mut world = World::new(15, &two_disjoint());
    let reasons = vec![crate::bgp::Reason::Changed(world.now), crate::bgp::Reason::Flapping(2)];
    let peer = world.ids[1].clone();
    let hint = crate::bgp::Hint { reasons, ..Default::default() };
    world.pops[0].handle_hint(&peer, id(0, 0), hint, world.now);
    world.run(Duration::from_secs(60));
    let cut = world.now;
    world.wires.get_mut(&id(0, 0)).unwrap().dead = [true; 2];
    world.run(Duration::from_secs(60));
    let then = world.pops[0].past("sin1", cut).unwrap();
    assert!(cut - then.at <= Duration::from_secs(10), "{then:?}");
    let states = |moment: &PathsSnapshot| moment.paths.iter().map(|p| p.state).collect::<Vec<_>>();
    assert_eq!(states(&then), ["good", "good"]);
    assert_eq!(then.route.as_ref().unwrap().primary.to_string(), "0-0");
    assert!((40_000..45_000).contains(&then.paths[0].rtt_us), "{then:?}");
    assert_eq!(then.paths[0].against, ["changed", "flapping"]);
    let now = world.pops[0].past("sin1", world.now).unwrap();
    assert_eq!(states(&now), ["down", "good"]);
    assert_eq!(now.route.unwrap().primary.to_string(), "1-1");
    assert_eq!(world.pops[0].past("sin1", Instant::ZERO), None);
    // An hour of them is kept, no more.
    for minute in 2..80 {
        world.pops[0].handle_timeout(cut + Duration::from_secs(60 * minute));
    }
    let now = cut + Duration::from_secs(60 * 79);
    assert_eq!(world.pops[0].past("iad1", now), None);
    assert!(world.pops[0].past("sin1", now).is_some());
}

#[test]
fn probes_of_an_idle_pair_are_few() {
    let mut world = World::new(10, &two_disjoint());
    world.probe_bytes = 0;
    world.ends.iter_mut().for_each(|end| end.route = None);
    world.run(Duration::from_secs(13));
    world.probe_bytes = 0;
    world.run(Duration::from_secs(10));
    // This counts both POPs together; a mesh of 200 has 199 pairs at each.
    let bits_per_second = world.probe_bytes * 8 / 10 / 2;
    assert!(bits_per_second * 199 < 12_000_000, "{bits_per_second}");
}

#[test]
fn a_relay_that_only_the_peer_chose_is_measured_by_both() {
    let mut world = World::new(11, &two_disjoint());
    let relay: PopId = "iad1".parse().unwrap();
    let path = PathId::via(&relay);
    let names = |world: &World| -> Vec<PathId> {
        let report = world.pops[1].report(world.now).remove(0);
        report.paths.iter().map(|path| path.sending.hop.path).collect()
    };
    assert!(!names(&world).contains(&path));
    // Only fra1 has a link to iad1.
    world.pops[0].handle_link(&relay, id(0, 0), true, world.now);
    world.pops[0].handle_timeout(world.now);
    let from = world.ids[0].clone();
    let mut passed = 0;
    while let Some(command) = world.pops[0].poll_command() {
        if let PathCommand::Probe { to, bytes, .. } = command
            && to == relay
            && let Ok(datagram) = Datagram::decode(&bytes)
            && datagram.header.relayed.is_some()
        {
            passed += 1;
            assert!(world.pops[1].handle_probe(&from, Some(&relay), &datagram, world.now));
        }
    }
    assert_eq!(passed, 1);
    assert!(names(&world).contains(&path));
}

#[test]
fn a_mesh_of_two_hundred_costs_a_pop_less_than_twelve_megabits() {
    let own: PopId = "pop0".parse().unwrap();
    for calls in [false, true] {
        let mut paths = Paths::new(PathsConfig { own: own.clone(), seed: 1 });
        let peers: Vec<PopId> = (1..200).map(|n| format!("pop{n}").parse().unwrap()).collect();
        let start = Instant::from_millis(1);
        for peer in &peers {
            for upstreams in 0..9 {
                paths.handle_link(peer, id(upstreams / 3, upstreams % 3), true, start);
            }
        }
        let mut now = start;
        let mut bytes = 0;
        let mut sent = 0;
        // The first three seconds are no measure.
        while now < Instant::from_millis(13_000) {
            now = paths.poll_timeout().unwrap().max(now);
            paths.handle_timeout(now);
            if calls && now.as_millis() / 1_000 != sent {
                sent = now.as_millis() / 1_000;
                for peer in &peers {
                    paths.handle_media(peer, sent, std::iter::empty(), now);
                }
            }
            while let Some(command) = paths.poll_command() {
                if let PathCommand::Probe { bytes: probe, .. } = command
                    && now >= Instant::from_millis(3_000)
                {
                    // IPv4 and UDP add 28 bytes, and QUIC some 30.
                    bytes += probe.len() + 58;
                }
            }
        }
        // As much comes back.
        let bits_per_second = bytes * 8 / 10 * 2;
        assert!(bits_per_second < 12_000_000, "calls {calls}: {bits_per_second}");
    }
}

proptest! {
    #[test]
    fn any_probe_is_taken_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let mut world = World::empty(1, &two_disjoint());
        if let Ok(datagram) = Datagram::decode(&bytes) {
            let peer = world.ids[1].clone();
            world.pops[0].handle_probe(&peer, None, &datagram, world.now);
        }
    }
}

/// Returns which POPs POP `n` does not see.
fn unseen(world: &World, n: usize) -> Vec<&str> {
    world.pops[n].unseen(world.now).map(PopId::as_str).collect()
}

#[test]
fn a_pop_is_out_of_sight_when_no_path_brings_anything() {
    let (one, two) = (id(0, 0), id(1, 1));
    let mut world = World::new(1, &[(one, wire(10)), (two, wire(40))]);
    assert_eq!(unseen(&world, 0), [""; 0]);
    let cut = |world: &mut World, path, dead| world.wires.get_mut(&path).unwrap().dead = dead;
    // Losing one of two paths is not enough.
    cut(&mut world, one, [true; 2]);
    world.run(Duration::from_secs(5));
    assert_eq!(unseen(&world, 0), [""; 0]);
    // Nothing comes from the other POP: it is out of sight, we are not for it.
    cut(&mut world, two, [false, true]);
    world.run(Duration::from_millis(500));
    assert_eq!(unseen(&world, 0), [""; 0], "not yet");
    world.run(Duration::from_millis(500));
    assert_eq!((unseen(&world, 0), unseen(&world, 1)), (vec!["sin1"], vec![]));
    cut(&mut world, two, [false, false]);
    world.run(Duration::from_secs(2));
    assert_eq!(unseen(&world, 0), [""; 0]);
    // Connections that broke need no silence; another process with that name was never seen.
    let now = world.now;
    let peer = world.ids[1].clone();
    for path in [one, two] {
        world.pops[0].handle_link(&peer, path, false, now);
    }
    assert_eq!(unseen(&world, 0), ["sin1"]);
    world.pops[0].handle_restart(&peer, now);
    assert_eq!(unseen(&world, 0), [""; 0]);
}

#[test]
fn paths_that_no_call_uses_do_not_delay_noticing_a_lost_pop() {
    for seed in 0..10 {
        let wires: Vec<_> = (0..9).map(|n| (id(n / 3, n % 3), wire(10 + u64::from(n)))).collect();
        let mut world = World::new(seed, &wires);
        world.wires.values_mut().for_each(|wire| wire.dead = [true; 2]);
        world.run(Duration::from_millis(750));
        assert_eq!(unseen(&world, 0), ["sin1"], "seed {seed}");
    }
}

#[test]
fn a_pop_that_slept_finds_nobody_out_of_sight() {
    let (one, two) = (id(0, 0), id(1, 1));
    let mut world = World::new(2, &[(one, wire(10)), (two, wire(40))]);
    // POP 0 does not run for a while; what came meanwhile is read first.
    world.now += Duration::from_secs(3);
    let now = world.now;
    world.pops[0].handle_timeout(now);
    assert_eq!(unseen(&world, 0), [""; 0]);
}

#[test]
fn a_pop_that_is_always_late_still_notices_a_lost_one() {
    for step_ms in [60, 150, 450] {
        let mut world = World::new(2, &two_disjoint());
        let lost_at = world.now;
        let peer = world.ids[1].clone();
        while world.now - lost_at < Duration::from_secs(10) {
            world.pops[0].poll_timeout();
            world.now += Duration::from_millis(step_ms);
            // As in the shell, an input comes before the timers that are overdue.
            world.pops[0].handle_link(&peer, id(5, 5), false, world.now);
            world.pops[0].poll_timeout();
            world.pops[0].handle_timeout(world.now);
            let silence = world.now - lost_at;
            if silence > Duration::from_millis(2_500) {
                assert_eq!(unseen(&world, 0), ["sin1"], "{step_ms} ms late, after {silence:?}");
            }
        }
    }
}

#[test]
fn a_stall_is_excused_once() {
    let mut world = World::new(2, &two_disjoint());
    world.wires.values_mut().for_each(|wire| wire.dead = [true; 2]);
    world.run(Duration::from_millis(800));
    world.now += Duration::from_millis(500);
    world.pops[0].handle_link(&world.ids[1], id(5, 5), false, world.now);
    world.pops[0].poll_timeout();
    world.pops[0].handle_timeout(world.now);
    assert_eq!((unseen(&world, 0), world.pops[0].oversleeps()), (vec!["sin1"], 1));
}
