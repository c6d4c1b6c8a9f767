//! What one probe and one join cost in a large mesh, and that the timers follow the peers.

use proptest::prelude::*;
use proto::overlay::{Header, Probe};

use super::*;
use crate::visits::visits_of;

const START: Instant = Instant::from_millis(60_000);

fn peer(n: usize) -> PopId {
    format!("pop{n:03}").parse().unwrap()
}

fn alone() -> Paths {
    Paths::new(PathsConfig { own: "own".parse().unwrap(), seed: 1 })
}

/// Links all peers at once, each with a lower id than the one before, and so a better relay.
fn join(peers: usize) -> Paths {
    let mut paths = alone();
    for n in (0..peers).rev() {
        paths.handle_link(&peer(n), PathId::default(), true, START);
    }
    paths
}

/// Runs the timeouts up to `end` and returns how many probes were sent.
fn run(paths: &mut Paths, end: Instant) -> usize {
    let mut probes = 0;
    while let Some(now) = paths.poll_timeout().filter(|at| *at <= end) {
        paths.handle_timeout(now);
        let commands = std::iter::from_fn(|| paths.poll_command());
        probes += commands.filter(|command| matches!(command, PathCommand::Probe { .. })).count();
    }
    probes
}

fn receive_probe(paths: &mut Paths, from: &PopId, via: Option<&PopId>, now: Instant) {
    let header = Header {
        probe: true,
        lane: 0,
        path: via.map_or(PathId::default(), PathId::via),
        path_sequence: (now - START).as_millis() as u16,
        lane_sequence: 0,
        send_time_us: now.as_micros() as u32,
        relayed: None,
    };
    let bytes = Probe { interval_ms: 25, echo: None, heard: Vec::new() }.encode(&header);
    paths.handle_probe(from, via, &Datagram::decode(&bytes).unwrap(), now);
}

#[test]
fn a_probe_costs_the_same_with_ten_times_the_peers() {
    let [small, large] = [20, 200].map(|peers| {
        let mut paths = join(peers);
        run(&mut paths, START + Duration::from_secs(1));
        let mut probes = 0;
        let visits = visits_of(|| probes = run(&mut paths, START + Duration::from_secs(3)));
        visits.div_ceil(probes)
    });
    assert!(large <= 2 * small, "a probe visits {small} and {large} peers");
}

#[test]
fn fifty_peers_with_calls_wake_the_task_as_often_as_one() {
    let [one, fifty] = [1, 50].map(|peers| {
        let mut paths = join(peers);
        for n in 0..peers {
            let now = START + Duration::from_micros(n as u64 * 300);
            run(&mut paths, now);
            paths.handle_media(&peer(n), 1, std::iter::empty(), now);
        }
        run(&mut paths, START + Duration::from_millis(500));
        let end = START + Duration::from_millis(1_500);
        let wake =
            || paths.poll_timeout().filter(|at| *at <= end).map(|now| paths.handle_timeout(now));
        std::iter::from_fn(wake).count()
    });
    assert!(one == fifty && (40..=45).contains(&one), "{one} and {fifty} times a second");
}

#[test]
fn a_join_is_linear_and_ends_with_three_relays_for_each_peer() {
    let [small, large] = [20, 200].map(|peers| {
        let mut paths = alone();
        let visits = visits_of(|| paths = join(peers));
        run(&mut paths, START + Duration::from_millis(200));
        for (id, state) in &paths.peers {
            let chosen = state.paths.values().filter(|path| path.chosen);
            let mut chosen: Vec<_> = chosen.filter_map(|path| path.hop.via.clone()).collect();
            chosen.sort();
            let lowest: Vec<_> = (0..4).map(peer).filter(|relay| relay != id).take(3).collect();
            assert_eq!(chosen, lowest, "relays to {id}");
        }
        visits
    });
    assert!(large <= 15 * small, "a join visits {small} and {large} peers");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_timers_agree_with_a_scan_of_all_peers(
        steps in prop::collection::vec((0u8..10, 0usize..6, 0u64..300), 1..120),
    ) {
        let mut paths = alone();
        let mut now = START;
        for (sent, (step, n, ms)) in (1..).zip(steps) {
            now += Duration::from_millis(ms);
            let id = peer(n);
            match step {
                0..=2 => paths.handle_link(&id, PathId::default(), step > 0, now),
                3 => paths.handle_restart(&id, now),
                4 => paths.forget(&id, now),
                5 => paths.handle_hint(&id, PathId::default(), Hint::default(), now),
                6 => paths.handle_media(&id, sent, std::iter::empty(), now),
                7 => receive_probe(&mut paths, &id, None, now),
                8 => receive_probe(&mut paths, &id, Some(&peer(n + 1)), now),
                _ => paths.handle_timeout(now),
            }
            prop_assert_eq!(paths.timers.next(), paths.peers.values().filter_map(Peer::next).min());
            let with_calls = paths.peers.values().filter(|peer| peer.has_calls(now)).count();
            prop_assert_eq!(paths.timers.count_peers_with_calls(now), with_calls);
            paths.poll_timeout();
        }
    }
}
