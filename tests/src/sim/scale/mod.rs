//! Fifteen sites with up to a million calls lose a region and the raft leader, in virtual time.
//!
//! | Real code | Modelled | Absent |
//! |---|---|---|
//! | `Pop` with SIP as bytes; raft; `Liveness`; `Media` for some calls | Carriers, delay, call streams, copies of records, CPU time of the signaling thread | QUIC, TLS, sockets, disks, codecs, the CPU of media |
//!
//! Work takes virtual time, queues overflow and carriers refuse, so a run can fail. The lost POPs start again
//! at the end, and settle the provisional records on their disks.
//!
//! POPs and carriers are numbered, and the remainder by 15 is the site of either.
#![allow(clippy::indexing_slicing, reason = "a simulation that is wrong may panic")]

mod audio;
mod carriers;
mod control;
mod node;
mod records;
mod report;
mod sip;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{Ipv4Addr, SocketAddr};

use pop_core::capacity::{Demand, Plan, UnitCosts, forecast, plan};
use proto::id::PopId;
use proto::time::{Duration, Instant};
pub use report::Report;

use super::net::REGIONS;

pub const SITES: usize = 15;
const SITES_PER_REGION: usize = SITES / REGIONS;
/// A POP's number is one byte of its address.
pub const MEMBERS_MAX: usize = 16;
/// The last re-INVITE leaves within this of the fencing, which leaves 4 s of the 15 to detection and round trips.
const REINVITE_TIME: Duration = Duration::from_secs(11);
/// The mesh is provisioned by then.
const FIRST_CALL: Instant = Instant::from_millis(5_000);
/// New calls go on for so long after the loss.
const AFTER_LOSS: Duration = Duration::from_secs(60);
/// The shell reports a silent POP as unseen, its links as down, and then their streams as failed.
const UNSEEN_AFTER: Duration = Duration::from_millis(700);
const LINK_DOWN_AFTER: Duration = super::net::IDLE_TIMEOUT;
const STREAMS_FAIL_AFTER: Duration = Duration::from_secs(6);

#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub seed: u64,
    /// The POPs of each site.
    pub members: usize,
    pub demand: Demand,
    pub costs: UnitCosts,
    pub max_calls: usize,
    /// The INVITEs a second above which each of the 15 carriers answers 503.
    pub carrier_rate: u32,
    /// The trunks have that rate as `failover.invites_per_second`.
    pub knows_rate: bool,
    pub takeover_rate: u32,
    /// One call in so many sends packets.
    pub audio_stride: u32,
}

impl Scenario {
    /// A mesh of the size that `meshctl capacity plan` gives for so many calls.
    pub fn planned(calls: u32, hold: Duration, members: usize) -> (Self, Plan) {
        let demand = Demand {
            calls,
            hold,
            regions: REGIONS as u32,
            pops: Some((SITES * members) as u32),
            sites: Some(SITES as u32),
            host_cores: 64,
            transcoded: 0.0,
            across_pops: 1.0 - 1.0 / SITES as f64,
            recovery: REINVITE_TIME,
        };
        let costs = UnitCosts::default();
        let plan = plan(&demand, &costs).expect("the demand is valid");
        let scenario = Self {
            seed: 1,
            members,
            demand,
            costs,
            max_calls: plan.max_calls as usize,
            carrier_rate: (plan.carrier_invites_per_second / SITES_PER_REGION as f64).ceil() as u32,
            knows_rate: true,
            takeover_rate: 200,
            audio_stride: (calls / 100).clamp(1, 1_000),
        };
        (scenario, plan)
    }

    /// The first calls have ended by then, so the load is steady.
    fn loss_at(&self) -> Instant {
        FIRST_CALL + self.demand.hold.mul_f64(1.1) + Duration::from_secs(5)
    }

    fn all_ended_at(&self) -> Instant {
        self.loss_at() + AFTER_LOSS + self.demand.hold.mul_f64(1.1)
    }

    const fn pops(&self) -> usize {
        SITES * self.members
    }

    /// `progress` gets a line for every ten virtual seconds.
    pub fn run(self, mut progress: impl FnMut(&str)) -> Report {
        let mut world = World::new(self);
        let end = self.all_ended_at() + Duration::from_secs(70);
        let mut shown = Instant::ZERO;
        while let Some((at, event)) = world.events.pop().filter(|(at, _)| *at < end) {
            world.now = at;
            world.dispatch(event);
            if at.since(shown) >= Duration::from_secs(10) {
                shown = at;
                progress(&format!(
                    "{} s: {} calls",
                    at.as_millis() / 1_000,
                    world.carriers.talking
                ));
                if (20..30).contains(&at.since(self.loss_at()).as_secs()) {
                    progress(&world.report.timeline());
                }
            }
        }
        world.finish()
    }
}

const fn region_of(number: usize) -> usize {
    number % SITES / SITES_PER_REGION
}

/// One way between two POPs or carriers.
fn delay(from: usize, to: usize) -> Duration {
    super::net::delay(region_of(from), region_of(to))
}

/// A POP is at `.1`, and a carrier at `.2` (RFC 2544).
fn address(number: usize, host: u8) -> SocketAddr {
    (Ipv4Addr::new(198, 18, number as u8, host), 5060).into()
}

fn number_at(address: SocketAddr) -> usize {
    match address {
        SocketAddr::V4(address) => address.ip().octets()[2].into(),
        SocketAddr::V6(_) => unreachable!("all sites have IPv4"),
    }
}

fn pop_name(pop: usize) -> String {
    format!("pop{pop:02}")
}

fn pop_id(pop: usize) -> PopId {
    PopId::new(&pop_name(pop)).expect("it is a name")
}

fn number_of(pop: &PopId) -> usize {
    pop.as_str()[3..].parse().expect("it is of this mesh")
}

enum Event {
    Control(control::Event),
    Node(usize, node::Event),
    Carrier(carriers::Event),
    Audio(audio::Event),
    Loss,
    Return,
}

/// Events at the same time keep their order. They lie in slots, so that the heap moves little.
#[derive(Default)]
struct Events {
    order: BinaryHeap<Reverse<(Instant, u64, usize)>>,
    slots: Vec<Option<Event>>,
    free: Vec<usize>,
    count: u64,
}

impl Events {
    fn push(&mut self, at: Instant, event: Event) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.count += 1;
        self.order.push(Reverse((at, self.count, slot)));
    }

    fn pop(&mut self) -> Option<(Instant, Event)> {
        let Reverse((at, _, slot)) = self.order.pop()?;
        self.free.push(slot);
        Some((at, self.slots[slot].take()?))
    }
}

struct World {
    scenario: Scenario,
    now: Instant,
    events: Events,
    control: Vec<control::Node>,
    nodes: Vec<node::Node>,
    carriers: carriers::Carriers,
    lost_region: Option<usize>,
    /// The POPs of that region run again. Its control node does not.
    is_back: bool,
    report: Report,
}

impl World {
    fn new(scenario: Scenario) -> Self {
        let mut world = Self {
            scenario,
            now: Instant::ZERO,
            events: Events::default(),
            control: (0..REGIONS).map(control::Node::new).collect(),
            nodes: (0..scenario.pops())
                .map(|pop| node::Node::new(pop, &scenario, Instant::ZERO))
                .collect(),
            carriers: carriers::Carriers::new(&scenario),
            is_back: false,
            lost_region: None,
            report: Report { pops: scenario.pops(), ..Report::default() },
        };
        world.start_control();
        world.events.push(FIRST_CALL, Event::Carrier(carriers::Event::Arrival));
        world.events.push(scenario.loss_at(), Event::Loss);
        world.events.push(scenario.all_ended_at() + Duration::from_secs(30), Event::Return);
        world
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Control(event) => self.handle_control(event),
            Event::Node(pop, event) => self.handle_node(pop, event),
            Event::Carrier(event) => self.handle_carrier(event),
            Event::Audio(event) => self.handle_audio(event),
            Event::Loss => self.lose_region(),
            Event::Return => self.restart_lost(),
        }
    }

    fn is_lost(&self, pop: usize) -> bool {
        !self.is_back && self.lost_region == Some(region_of(pop))
    }

    fn lost_pops(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|pop| self.is_lost(*pop)).collect()
    }

    fn lose_region(&mut self) {
        let region = self.leader().expect("there is a leader");
        self.lost_region = Some(region);
        self.control[region].crash();
        let loads = self.nodes.iter().enumerate().map(|(pop, node)| (pop_name(pop), node.load()));
        let lost = BTreeSet::from_iter(self.lost_pops().into_iter().map(pop_name));
        self.report.forecast = forecast(&BTreeMap::from_iter(loads), &lost);
        self.report.calls_at_loss = self.carriers.talking;
        self.report.pop_calls_at_loss =
            self.nodes.iter().map(node::Node::calls).sum::<usize>() / self.nodes.len();
        self.silence_calls();
        for pop in 0..self.nodes.len() {
            if self.is_lost(pop) {
                self.nodes[pop].kill();
                continue;
            }
            let notices = [UNSEEN_AFTER, LINK_DOWN_AFTER, STREAMS_FAIL_AFTER];
            let events = [node::Event::Unseen, node::Event::LinksDown, node::Event::StreamsFail];
            for (after, event) in notices.into_iter().zip(events) {
                self.events.push(self.now + after, Event::Node(pop, event));
            }
        }
    }

    fn finish(mut self) -> Report {
        self.count_calls();
        self.report.busy_pops = self.nodes.iter().filter(|node| !node.is_idle()).count();
        self.report.gaps.sort_unstable();
        self.report
    }
}
