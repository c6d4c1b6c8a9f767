//! Three control nodes with the real raft replica and liveness checks. Each serves its region's watches.

use bytes::Bytes;
use control_core::liveness::Liveness;
use control_core::replica::{ReplicaCommand, Role};
use pop_core::view::ViewUpdate;
use proto::control::{Pop, Route, RouteCandidate, Transport, Trunk};
use proto::id::Revision;
use proto::raft::command::Kind;
use proto::raft::{Command, PopEpoch, PopSighting, outcome};
use proto::time::{Duration, HEARTBEAT_LEASE, Instant};

use super::node::Input;
use super::{
    POPS, POPS_PER_REGION, Scenario, UNSEEN_AFTER, World, address, pop_name, region_of, sip,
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

/// A carrier's numbers are also reached through six carriers of the other regions.
fn provisioning(site: usize, scenario: &Scenario) -> [Kind; 3] {
    let carrier = address(site, 2).ip().to_string();
    let pop = Pop {
        pop_id: pop_name(site),
        region: format!("region-{}", region_of(site)),
        overlay_address: "198.18.0.9:4433".into(),
        sip_addresses: vec![format!("udp:{}", address(site, 1))],
        version: "sim".into(),
        ..Pop::default()
    };
    let mut trunk = Trunk {
        trunk_id: format!("carrier{site:02}"),
        pop_ids: vec![pop_name(site)],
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
    let abroad = Vec::from_iter((0..POPS).filter(|other| region_of(*other) != region_of(site)));
    let others = abroad.iter().cycle().skip(2 * (site % POPS_PER_REGION)).take(6);
    let candidates = others.map(|other| (*other, 2)).chain([(site, 1)]);
    let candidate =
        |(site, priority)| RouteCandidate::new(&format!("carrier{site:02}"), priority, 1);
    let route = Route {
        route_id: format!("to{site:02}"),
        prefix: sip::prefix(site),
        candidates: candidates.map(candidate).collect(),
        policy: None,
    };
    [Kind::RegisterPop(pop), Kind::PutTrunk(trunk), Kind::PutRoute(route)]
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
            Event::Watch => (0..POPS).for_each(|site| self.begin_watch(site)),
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
        let unseen = (0..POPS).filter(|site| is_noticed && self.is_lost(*site));
        let unseen = Vec::from_iter(unseen.map(pop_name));
        for site in Vec::from_iter((0..POPS).filter(|site| !self.is_lost(*site))) {
            for Node { liveness, .. } in &mut self.control {
                liveness.handle_beat(&pop_name(site), 1, now);
                liveness.handle_unreachable_report(&pop_name(site), 1, &unseen);
            }
            self.offer(site, Input::Lease(now + HEARTBEAT_LEASE));
        }
    }

    fn provision(&mut self) {
        let wall_ms = self.wall_ms();
        let leader = self.leader().expect("there is a leader");
        let raft = &mut self.control[leader].raft;
        let all = Vec::from_iter((0..POPS).map(|site| provisioning(site, &self.scenario)));
        let kinds = (0..3).flat_map(|step| all.iter().map(move |kinds| kinds[step].clone()));
        for kind in kinds {
            let principal = match &kind {
                Kind::RegisterPop(pop) => format!("pop/{}", pop.pop_id),
                _ => "operator/sim".into(),
            };
            raft.proposals += 1;
            let command =
                Command { request_id: raft.proposals.to_string(), principal, kind: Some(kind) };
            let replica = raft.replica.as_mut().expect("it leads");
            replica.propose(raft.proposals, command, wall_ms).expect("it leads");
        }
    }

    fn begin_watch(&mut self, site: usize) {
        let updates = self.control[region_of(site)].raft.begin_watch("", Revision(0));
        for update in updates.expect("the cluster is founded") {
            self.offer(site, Input::View(Box::new(update)));
        }
        self.offer(site, Input::Registered);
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
                for site in (0..POPS).filter(|site| region_of(*site) == index) {
                    self.offer(
                        site,
                        Input::View(Box::new(ViewUpdate::Event(event.as_ref().clone()))),
                    );
                }
                let state = self.control[index].raft.replica.as_ref().map(|it| it.state());
                let fenced = state.map_or(0, |state| state.pops().filter(|pop| pop.fenced).count());
                if fenced == POPS_PER_REGION && self.report.fenced_after.is_zero() {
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
