//! Three control nodes with the real raft replica and liveness checks. Each serves its region's watches.

use bytes::Bytes;
use control_core::liveness::Liveness;
use control_core::replica::{ReplicaCommand, Role};
use pop_core::pop::LinkState;
use pop_core::view::ViewUpdate;
use proto::control::{Pop, Route, RouteCandidate, Transport, Trunk};
use proto::id::{Epoch, Revision};
use proto::raft::command::Kind;
use proto::raft::{Command, PopEpoch, PopSighting, outcome};
use proto::time::{Duration, HEARTBEAT_LEASE, Instant};

use super::node::Input;
use super::{
    SITES, SITES_PER_REGION, Scenario, UNSEEN_AFTER, World, address, pop_name, region_of, sip,
};
use crate::sim::control::{ControlNode, TICK, index_of, node_id};
use crate::sim::net::{REGIONS, delay};

const BEAT: Duration = Duration::from_millis(500);
const FSYNC: Duration = Duration::from_millis(2);
const PROVISION_AT: Instant = Instant::from_millis(2_000);
const WATCH_AT: Instant = Instant::from_millis(4_000);
/// Four times the longest round trip, as the shell adds it.
const TTL_MARGIN: Duration = Duration::from_millis(800);

pub(super) enum Event {
    Tick,
    Beat,
    Provision,
    Watch,
    Restarted,
    Synced(usize),
    Raft { from: usize, to: usize, bytes: Bytes },
    Query { from: usize, to: usize, pops: Vec<PopEpoch> },
    Sightings { from: usize, to: usize, sightings: Vec<PopSighting> },
}

pub(super) struct Node {
    raft: ControlNode,
    liveness: Liveness,
}

impl Node {
    pub(super) fn new(index: usize) -> Self {
        let mut liveness = Liveness::new(node_id(index).0, Instant::ZERO);
        liveness.set_ttl(control_core::liveness::TTL + TTL_MARGIN);
        Self { raft: ControlNode::new(index), liveness }
    }

    pub(super) fn crash(&mut self) {
        self.raft.crash();
    }

    fn leads(&self) -> bool {
        self.raft.replica.as_ref().is_some_and(|replica| replica.status().role == Role::Leader)
    }
}

fn registration(pop: usize, scenario: &Scenario) -> Kind {
    Kind::RegisterPop(Pop {
        pop_id: pop_name(pop),
        region: format!("region-{}", region_of(pop)),
        site: if scenario.members > 1 { format!("site{:02}", pop % SITES) } else { String::new() },
        overlay_address: "198.18.0.9:4433".into(),
        sip_addresses: vec![format!("udp:{}", address(pop, 1))],
        version: "sim".into(),
        ..Pop::default()
    })
}

/// A carrier's numbers are also reached through six carriers of the other regions.
fn provisioning(site: usize, scenario: &Scenario) -> [Kind; 2] {
    let carrier = address(site, 2).ip().to_string();
    let mut trunk = Trunk {
        trunk_id: format!("carrier{site:02}"),
        pop_ids: (site..scenario.pops()).step_by(SITES).map(pop_name).collect(),
        accepted_pop_ids: vec!["*".into()],
        host: carrier.clone(),
        port: 5060,
        transport: Transport::Udp.into(),
        sources: vec![carrier],
        ..Trunk::default()
    };
    if scenario.knows_rate {
        let setting = format!("failover.invites_per_second={}", scenario.carrier_rate);
        proto::profile::set(&mut trunk, &setting).expect("it is an option");
    }
    let abroad = Vec::from_iter((0..SITES).filter(|other| region_of(*other) != region_of(site)));
    let others = abroad.iter().cycle().skip(2 * (site % SITES_PER_REGION)).take(6);
    let candidates = others.map(|other| (*other, 2)).chain([(site, 1)]);
    let candidate =
        |(site, priority)| RouteCandidate::new(&format!("carrier{site:02}"), priority, 1);
    let route = Route {
        route_id: format!("to{site:02}"),
        prefix: sip::prefix(site),
        candidates: candidates.map(candidate).collect(),
        policy: None,
    };
    [Kind::PutTrunk(trunk), Kind::PutRoute(route)]
}

impl World {
    pub(super) fn start_control(&mut self) {
        for (at, event) in [
            (Instant::ZERO, Event::Tick),
            (PROVISION_AT, Event::Provision),
            (PROVISION_AT + BEAT, Event::Beat),
            (WATCH_AT, Event::Watch),
        ] {
            self.events.push(at, super::Event::Control(event));
        }
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.control.iter().position(Node::leads)
    }

    fn after(&mut self, delay: Duration, event: Event) {
        self.events.push(self.now + delay, super::Event::Control(event));
    }

    fn wall_ms(&self) -> u64 {
        1_790_000_000_000 + self.now.as_millis()
    }

    pub(super) fn handle_control(&mut self, event: Event) {
        let now = self.now;
        match event {
            Event::Tick => {
                self.after(TICK, Event::Tick);
                (0..REGIONS).for_each(|index| self.tick(index));
            }
            Event::Beat => self.beat(),
            Event::Provision => self.provision(),
            Event::Watch => (0..self.nodes.len()).for_each(|pop| self.begin_watch(pop)),
            Event::Restarted => self.start_lost(),
            Event::Synced(index) => self.control[index].raft.synced(),
            Event::Raft { from, to, bytes } => {
                if let Some(replica) = &mut self.control[to].raft.replica {
                    replica.handle_peer(node_id(from), &bytes).expect("peers of ours behave");
                }
            }
            Event::Query { from, to, pops } if self.control[to].raft.replica.is_some() => {
                let sightings = self.control[to].liveness.answer(&pops, now);
                self.after(delay(to, from), Event::Sightings { from: to, to: from, sightings });
            }
            Event::Query { .. } => {}
            Event::Sightings { from, to, sightings } => {
                self.control[to].liveness.handle_answer(node_id(from).0, &sightings, now);
            }
        }
        for index in 0..REGIONS {
            while let Some(command) = self.control[index].raft.poll() {
                self.execute_replica(index, command);
            }
        }
    }

    fn tick(&mut self, index: usize) {
        let (now, wall_ms) = (self.now, self.wall_ms());
        let leads = self.control[index].leads();
        let Node { raft, liveness } = &mut self.control[index];
        let Some(replica) = &mut raft.replica else { return };
        replica.handle_tick(wall_ms);
        liveness.handle_tick(now);
        liveness.handle_roster(Vec::from_iter(replica.state().pops()), now);
        if leads {
            let (pops, _) = liveness.question(now);
            replica.propose_pops(liveness.detect_changes(&replica.voters(), now).record);
            for to in (0..REGIONS).filter(|to| *to != index) {
                self.after(delay(index, to), Event::Query { from: index, to, pops: pops.clone() });
            }
        }
    }

    fn beat(&mut self) {
        let now = self.now;
        self.after(BEAT, Event::Beat);
        let is_noticed = now >= self.scenario.loss_at() + UNSEEN_AFTER;
        let unseen = self.lost_pops().into_iter().filter(|_| is_noticed);
        let unseen = Vec::from_iter(unseen.map(pop_name));
        for pop in Vec::from_iter((0..self.nodes.len()).filter(|pop| !self.is_lost(*pop))) {
            let Epoch(epoch) = self.epoch(pop);
            for Node { liveness, .. } in &mut self.control {
                liveness.handle_beat(&pop_name(pop), epoch, now);
                liveness.handle_unreachable_report(&pop_name(pop), epoch, &unseen);
            }
            self.offer(pop, Input::Lease(now + HEARTBEAT_LEASE));
        }
    }

    fn epoch(&self, pop: usize) -> Epoch {
        Epoch(1 + u64::from(self.lost_region == Some(region_of(pop))))
    }

    /// Returns the control node whose watch a POP has.
    fn watched_by(&self, pop: usize) -> usize {
        (region_of(pop) + usize::from(self.lost_region == Some(region_of(pop)))) % REGIONS
    }

    fn provision(&mut self) {
        let scenario = self.scenario;
        let pops = (0..scenario.pops()).map(|pop| registration(pop, &scenario));
        let all = Vec::from_iter((0..SITES).map(|site| provisioning(site, &scenario)));
        self.propose(
            pops.chain((0..2).flat_map(|step| all.iter().map(move |it| it[step].clone()))),
        );
    }

    fn propose(&mut self, kinds: impl Iterator<Item = Kind>) {
        let wall_ms = self.wall_ms();
        let leader = self.leader().expect("there is a leader");
        let raft = &mut self.control[leader].raft;
        for kind in kinds {
            let principal = match &kind {
                Kind::RegisterPop(pop) => format!("pop/{}", pop.pop_id),
                _ => "operator/sim".into(),
            };
            raft.proposals += 1;
            let request_id = format!("{leader}-{}", raft.proposals);
            let command = Command { request_id, principal, kind: Some(kind) };
            let replica = raft.replica.as_mut().expect("it leads");
            replica.propose(raft.proposals, command, wall_ms).expect("it leads");
        }
    }

    pub(super) fn restart_lost(&mut self) {
        let scenario = self.scenario;
        self.propose(self.lost_pops().into_iter().map(|pop| registration(pop, &scenario)));
        self.after(Duration::from_secs(2), Event::Restarted);
    }

    fn start_lost(&mut self) {
        let lost = self.lost_pops();
        self.is_back = true;
        for pop in 0..self.nodes.len() {
            if lost.contains(&pop) {
                self.nodes[pop].restart(pop, &self.scenario, self.now);
                self.begin_watch(pop);
            } else {
                self.offer(pop, Input::Unseen(Vec::new()));
                lost.iter().for_each(|peer| self.offer(pop, Input::Link(*peer, LinkState::Up)));
            }
        }
    }

    fn begin_watch(&mut self, pop: usize) {
        let watched = self.watched_by(pop);
        let updates = self.control[watched].raft.begin_watch("", Revision(0));
        for update in updates.expect("the cluster is founded") {
            self.offer(pop, Input::View(Box::new(update)));
        }
        self.offer(pop, Input::Registered(self.epoch(pop)));
    }

    fn execute_replica(&mut self, index: usize, command: ReplicaCommand) {
        match command {
            ReplicaCommand::Send { to, message } => {
                let to = index_of(to);
                self.after(delay(index, to), Event::Raft { from: index, to, bytes: message });
            }
            ReplicaCommand::Persist(persist) => {
                self.control[index].raft.write(persist);
                self.after(FSYNC, Event::Synced(index));
            }
            ReplicaCommand::Event(event) if self.now > WATCH_AT => {
                let event = self.control[index].raft.watch.push(event);
                for pop in Vec::from_iter(
                    (0..self.nodes.len()).filter(|pop| self.watched_by(*pop) == index),
                ) {
                    self.offer(
                        pop,
                        Input::View(Box::new(ViewUpdate::Event(event.as_ref().clone()))),
                    );
                }
                let state = self.control[index].raft.replica.as_ref().map(|it| it.state());
                let fenced = state.map_or(0, |state| state.pops().filter(|pop| pop.fenced).count());
                if fenced == self.nodes.len() / REGIONS && self.report.fenced_after.is_zero() {
                    self.report.fenced_after = self.now.since(self.scenario.loss_at());
                }
            }
            ReplicaCommand::Event(event) => drop(self.control[index].raft.watch.push(event)),
            ReplicaCommand::Role { .. } => {
                let wall_ms = self.wall_ms();
                self.control[index].raft.found_cluster(wall_ms);
            }
            ReplicaCommand::Outcome { outcome, .. } if self.now >= PROVISION_AT => {
                assert!(!matches!(outcome.kind, Some(outcome::Kind::Rejected(_))), "{outcome:?}");
            }
            ReplicaCommand::Halt { reason } => panic!("control node {index} halted: {reason}"),
            _ => {}
        }
    }
}
