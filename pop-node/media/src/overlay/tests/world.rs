//! Two POPs, several paths between them, virtual time, and media on whatever route they choose.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::id::PopId;
use proto::overlay::{Datagram, PathId};
use proto::time::{Duration, Instant};

use crate::overlay::*;

/// Both directions of the path are alike.
#[derive(Debug, Clone)]
pub(super) struct Wire {
    pub(super) delay: Duration,
    /// The loss, in 1/10,000.
    pub(super) loss: u32,
    /// How many of 10,000 come 5 ms late and are overtaken.
    pub(super) reorder: u32,
    /// Nothing passes from POP 0, from POP 1.
    pub(super) dead: [bool; 2],
}

#[derive(Debug)]
enum Packet {
    Probe(Bytes),
    Media { path_sequence: u16, lane_sequence: u16, made: u64 },
}

#[derive(Default)]
pub(super) struct End {
    pub(super) route: Option<Route>,
    lane: u16,
    sequences: BTreeMap<PathId, u16>,
    pub(super) sent: u64,
    window: LaneWindow,
    pub(super) received: BTreeMap<PathId, PathStats>,
    /// When new data last arrived, the longest gap, and how much arrived.
    last: Option<Instant>,
    pub(super) gap: Duration,
    pub(super) arrived: u64,
    pub(super) datagrams_sent: u64,
    pub(super) switches: u64,
}

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) ids: [PopId; 2],
    pub(super) pops: [Paths; 2],
    pub(super) ends: [End; 2],
    pub(super) wires: BTreeMap<PathId, Wire>,
    /// A POP that forwards to the other one. Its wire stands for the whole path.
    pub(super) relay: Option<PopId>,
    flying: BTreeMap<(Instant, u64), (usize, PathId, Packet)>,
    count: u64,
    random: u64,
    media: Instant,
    asked: Instant,
    pub(super) probe_bytes: u64,
}

const MEDIA_EVERY: Duration = Duration::from_millis(4);
const ASK_EVERY: Duration = Duration::from_millis(100);

pub(super) fn wire(ms: u64) -> Wire {
    Wire { delay: Duration::from_millis(ms), loss: 0, reorder: 0, dead: [false; 2] }
}

pub(super) fn id(lower: u8, higher: u8) -> PathId {
    PathId::direct(lower, higher).unwrap()
}

impl World {
    pub(super) fn new(seed: u64, wires: &[(PathId, Wire)]) -> Self {
        let mut world = Self::empty(seed, wires);
        world.run(Duration::from_secs(10));
        world.reset();
        world
    }

    pub(super) fn empty(seed: u64, wires: &[(PathId, Wire)]) -> Self {
        let ids: [PopId; 2] = ["fra1".parse().unwrap(), "sin1".parse().unwrap()];
        let pops = ids.clone().map(|own| Paths::new(PathsConfig { own, seed }));
        let mut world = Self {
            now: Instant::from_millis(5),
            ids,
            pops,
            ends: [End::default(), End::default()],
            wires: wires.iter().cloned().collect(),
            relay: None,
            flying: BTreeMap::new(),
            count: 0,
            random: seed,
            media: Instant::ZERO,
            asked: Instant::ZERO,
            probe_bytes: 0,
        };
        for (path, _) in wires {
            for n in 0..2 {
                let peer = world.ids[1 - n].clone();
                world.pops[n].handle_link(&peer, *path, true, world.now);
            }
        }
        world
    }

    /// Forgets what was counted.
    pub(super) fn reset(&mut self) {
        for end in &mut self.ends {
            end.gap = Duration::ZERO;
            end.arrived = 0;
            end.sent = 0;
            end.datagrams_sent = 0;
            end.switches = 0;
        }
    }

    fn random(&mut self) -> u32 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        u32::try_from(self.random >> 33).unwrap()
    }

    fn fly(&mut self, from: usize, path: PathId, packet: Packet) {
        let lost = self.random() % 10_000;
        let jitter = Duration::from_micros(u64::from(self.random() % 500));
        let Some(wire) = self.wires.get(&path).cloned() else { return };
        if wire.dead[from] || lost < wire.loss {
            return;
        }
        // Without reordering no number is drawn: seeds mean what they meant.
        let overtaken = wire.reorder > 0 && self.random() % 10_000 < wire.reorder;
        let late = Duration::from_millis(if overtaken { 5 } else { 0 });
        let due = self.now + wire.delay + jitter + late;
        self.count += 1;
        self.flying.insert((due, self.count), (1 - from, path, packet));
    }

    fn drain(&mut self, n: usize) {
        while let Some(command) = self.pops[n].poll_command() {
            match command {
                PathCommand::Probe { to, path, bytes } => {
                    self.probe_bytes += u64::try_from(bytes.len()).unwrap();
                    let relayed = Datagram::decode(&bytes).unwrap().header.relayed.is_some();
                    // Nothing is for the relay itself.
                    match (to == self.ids[1 - n], relayed) {
                        (true, false) => self.fly(n, path, Packet::Probe(bytes)),
                        (false, true) => self.fly(n, PathId::via(&to), Packet::Probe(bytes)),
                        _ => {}
                    }
                }
                PathCommand::Route { route, .. } => {
                    let end = &mut self.ends[n];
                    let before = end.route.replace(route.clone());
                    end.switches += u64::from(before.is_some_and(|b| b.primary != route.primary));
                }
            }
        }
    }

    fn send_media(&mut self, n: usize) {
        let end = &mut self.ends[n];
        let Some(route) = end.route.clone() else { return };
        end.lane = end.lane.wrapping_add(1);
        end.sent += 1;
        let lane_sequence = end.lane;
        let made = self.now.as_nanos();
        for hop in std::iter::once(&route.primary).chain(&route.copy) {
            let end = &mut self.ends[n];
            end.datagrams_sent += 1;
            let sequence = end.sequences.entry(hop.path).or_default();
            *sequence = sequence.wrapping_add(1);
            let path_sequence = *sequence;
            self.fly(n, hop.path, Packet::Media { path_sequence, lane_sequence, made });
        }
    }

    fn land(&mut self, to: usize, path: PathId, packet: &Packet) {
        let from = self.ids[1 - to].clone();
        match packet {
            Packet::Probe(bytes) => {
                let datagram = Datagram::decode(bytes).unwrap();
                let via = self.relay.as_ref().filter(|relay| PathId::via(relay) == path);
                assert!(self.pops[to].handle_probe(&from, via, &datagram, self.now));
            }
            Packet::Media { path_sequence, lane_sequence, made } => {
                let end = &mut self.ends[to];
                let sent = u32::try_from(made / 1_000).unwrap_or(0);
                end.received.entry(path).or_default().receive(*path_sequence, sent, self.now);
                if end.window.is_new(*lane_sequence) {
                    let last = end.last.replace(self.now);
                    end.gap = end.gap.max(last.map_or(Duration::ZERO, |last| self.now - last));
                    end.arrived += 1;
                }
            }
        }
    }

    fn ask(&mut self) {
        for n in 0..2 {
            let peer = self.ids[1 - n].clone();
            let end = &self.ends[n];
            let received = end.received.iter().map(|(path, stats)| (*path, stats.stats()));
            let received: Vec<_> = received.collect();
            self.pops[n].handle_media(&peer, end.datagrams_sent, received.into_iter(), self.now);
        }
    }

    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        loop {
            for n in 0..2 {
                self.drain(n);
            }
            let timers = self.pops.iter_mut().filter_map(Paths::poll_timeout).min();
            let arrival = self.flying.first_key_value().map(|((at, _), _)| *at);
            let next = [timers, arrival, Some(self.media), Some(self.asked)];
            let next = next.into_iter().flatten().min().unwrap().max(self.now);
            if next > end {
                self.now = end;
                return;
            }
            self.now = next;
            while self.flying.first_key_value().is_some_and(|((at, _), _)| *at <= self.now) {
                let (_, (to, path, packet)) = self.flying.pop_first().unwrap();
                self.land(to, path, &packet);
            }
            if self.media <= self.now {
                self.media = self.now + MEDIA_EVERY;
                (0..2).for_each(|n| self.send_media(n));
            }
            if self.asked <= self.now {
                self.asked = self.now + ASK_EVERY;
                self.ask();
            }
            for n in 0..2 {
                if self.pops[n].poll_timeout().is_some_and(|at| at <= self.now) {
                    self.pops[n].handle_timeout(self.now);
                }
            }
        }
    }

    pub(super) fn primary(&self, n: usize) -> String {
        self.ends[n].route.as_ref().unwrap().primary.to_string()
    }

    pub(super) fn residual_loss(&self, n: usize) -> f64 {
        let sent = self.ends[1 - n].sent;
        #[allow(clippy::cast_precision_loss, reason = "small")]
        let lost = sent.saturating_sub(self.ends[n].arrived) as f64 / sent as f64;
        lost
    }
}
