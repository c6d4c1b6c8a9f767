//! Seeded runs of three nodes with programs, pages, phones and a service, through partitions and
//! lost nodes. `SCHEDULES` and `FIRST_SEED` choose the seeds.
//!
//! - Every pass of every router makes exactly the offers of the naive reference.
//! - Nobody talks to two callers, and between faults no offer exceeds an agent's true capacity.
//! - After the faults every ticket is served, and the routers end up empty.

mod clients;

use std::collections::VecDeque;

use proto::centre::ItemState;

use self::clients::{Call, Chat, Page};
use super::*;

const NODES: usize = 3;
const STEP: Duration = Duration::from_millis(500);
/// Crosses noon, when the calendars change.
const FIRST: Instant = Instant::from_millis(80_000);
const FAULTS_END: Instant = Instant::from_millis(150_000);
const LAST: Instant = Instant::from_millis(900_000);
const DESK_SOCKET: u64 = 100;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33) as usize % bound
    }

    fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }
}

struct Link {
    id: LinkId,
    router: usize,
    up: VecDeque<ToRouter>,
    down: VecDeque<FromRouter>,
    was_delayed: bool,
}

#[derive(Default)]
struct Node {
    is_lost: bool,
    side: usize,
    router: Option<Router>,
    link: Option<Link>,
}

struct World {
    seed: u64,
    random: Random,
    now: Instant,
    centre: Arc<Centre>,
    nodes: [Node; NODES],
    next_id: u64,
    /// Closed links that their router has not noticed yet.
    closing: Vec<(usize, LinkId)>,
    faulty_until: Instant,
    pages: Vec<Page>,
    calls: Vec<Call>,
    chats: Vec<Chat>,
    desk_node: usize,
    counts: BTreeMap<&'static str, u32>,
}

fn make_centre() -> Centre {
    let queue = |steps: &[QueueStep], priority_s| Queue {
        steps: steps.to_vec(),
        priority_s,
        ring_s: Some(4),
        wrap_s: Some(2),
        last_agent_s: Some(6),
        ..Queue::default()
    };
    let support = [
        QueueStep { calendar: "morning".into(), ..step(0, &[("support", 3)]) },
        step(4, &[("support", 2)]),
        QueueStep { any_language: true, calendar: "afternoon".into(), ..step(9, &[]) },
    ];
    let mut centre = centre(queue(&support, 0));
    centre.queues.insert("sales".into(), queue(&[step(0, &[])], 3));
    centre
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let pages = (0..4).map(|index| Page::new(index, &mut random)).collect();
        Self {
            seed,
            random,
            now: FIRST,
            centre: Arc::new(make_centre()),
            nodes: Default::default(),
            next_id: 0,
            closing: Vec::new(),
            faulty_until: FIRST,
            pages,
            calls: Vec::new(),
            chats: Vec::new(),
            desk_node: 0,
            counts: BTreeMap::new(),
        }
    }

    fn unix_ms(&self) -> u64 {
        START + self.now.as_millis()
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn is_calm(&self) -> bool {
        self.faulty_until < self.now
    }

    fn live_node(&mut self) -> usize {
        let live: Vec<_> = (0..NODES).filter(|node| !self.nodes[*node].is_lost).collect();
        live[self.random.below(live.len())]
    }

    fn send(&mut self, node: usize, message: ToRouter) {
        if let Some(link) = &mut self.nodes[node].link {
            link.up.push_back(message);
        }
    }

    fn cause_faults(&mut self) {
        let node = self.random.below(NODES);
        let is_whole = self.nodes.iter().all(|node| !node.is_lost);
        match if self.now < FAULTS_END { self.random.below(120) } else { 4 } {
            0 | 1 if is_whole => {
                self.nodes[node].is_lost = true;
                self.nodes[node].router = None;
                self.count("lost nodes");
            }
            2 | 3 => self.nodes[node].side = 1,
            4..=10 => {
                self.nodes[node].is_lost = false;
                self.nodes.iter_mut().for_each(|node| node.side = 0);
            }
            11 => self.close_link(node),
            _ => {}
        }
        if self.nodes.iter().any(|node| node.side != 0) {
            self.faulty_until = self.now + Duration::from_secs(8);
            (0..NODES).for_each(|node| self.send(node, ToRouter::Partitioned));
        }
    }

    fn close_link(&mut self, node: usize) {
        self.closing.extend(self.nodes[node].link.take().map(|link| (link.router, link.id)));
        self.faulty_until = self.now + Duration::from_secs(8);
    }

    /// Connects each live node to the first node in its sight.
    fn connect(&mut self) {
        for node in 0..NODES {
            let sees = |other: &Node| !other.is_lost && other.side == self.nodes[node].side;
            let wanted = self.nodes.iter().position(sees).filter(|_| !self.nodes[node].is_lost);
            if self.nodes[node].link.as_ref().map(|link| link.router) == wanted {
                continue;
            }
            self.close_link(node);
            let Some(router) = wanted else { continue };
            let id = self.new_id();
            if self.nodes[router].router.is_none() {
                let new = Router::new(self.centre.clone(), id, self.unix_ms(), self.now);
                self.nodes[router].router = Some(new);
            }
            let (up, down) = Default::default();
            self.nodes[node].link =
                Some(Link { id: LinkId(id), router, up, down, was_delayed: false });
            self.resubmit(node);
        }
        self.leave_lost_nodes();
        for (router, link) in std::mem::take(&mut self.closing) {
            match &mut self.nodes[router].router {
                Some(_) if self.random.percent(30) => self.closing.push((router, link)),
                Some(router) => router.handle_link_closed(link, self.now),
                None => {}
            }
        }
    }

    fn deliver(&mut self, node: usize) {
        let Some(link) = &mut self.nodes[node].link else { return };
        link.was_delayed = !link.was_delayed && self.random.percent(30);
        if link.was_delayed {
            return;
        }
        let (id, router) = (link.id, link.router);
        let down = std::mem::take(&mut link.down);
        for message in std::mem::take(&mut link.up) {
            self.nodes[router].router.as_mut().unwrap().handle_message(id, message, self.now);
        }
        for message in down {
            self.receive(node, message);
        }
    }

    /// Runs a router's timers, and then its matching beside the reference.
    fn run_router(&mut self, node: usize) {
        let Some(router) = &mut self.nodes[node].router else { return };
        let not_before = std::mem::replace(&mut router.match_not_before, LAST + STEP * 1_000);
        router.handle_timeout(self.now);
        router.match_not_before = not_before;
        let expected = if not_before <= self.now { reference::offers(router) } else { [].into() };
        let waiting = router.tickets.iter().filter(|entry| entry.assignment.is_none());
        let waiting: Vec<_> = waiting.map(|entry| entry.id.clone()).collect();
        router.handle_timeout(self.now);
        let made = waiting.iter().filter_map(|id| {
            let agent = router.tickets.get(id)?.assignment?.agent;
            Some((id.to_string(), router.roster.name(agent).to_owned()))
        });
        assert_eq!(
            made.collect::<BTreeMap<_, _>>(),
            expected,
            "seed {} at {}",
            self.seed,
            self.now
        );
        for (_, agent) in router.roster.iter() {
            let offers = agent.items.iter().filter(|item| item.state == ItemState::Offered);
            let texts = offers.filter(|item| item.ticket.channel != "voice").count();
            assert!(texts <= 1, "seed {}: {agent:?}", self.seed);
        }
        for output in Vec::from_iter(std::iter::from_fn(|| router.poll_output())) {
            let Output::Send(id, message) = output else { continue };
            let mut links = self.nodes.iter_mut().filter_map(|node| node.link.as_mut());
            if let Some(link) = links.find(|link| link.id == id) {
                link.down.push_back(message);
            }
        }
    }

    fn run(&mut self) {
        while self.now < FAULTS_END + Duration::from_secs(10) || self.has_work() {
            assert!(
                self.now < LAST,
                "seed {}: stuck: {:?} {:?}",
                self.seed,
                self.calls,
                self.chats
            );
            self.now += STEP;
            self.cause_faults();
            self.connect();
            self.act();
            (0..NODES).for_each(|node| self.deliver(node));
            (0..NODES).for_each(|node| self.run_router(node));
        }
        (0..NODES).for_each(|node| self.close_link(node));
        for (node, link) in std::mem::take(&mut self.closing) {
            self.nodes[node].router.iter_mut().for_each(|r| r.handle_link_closed(link, self.now));
        }
        for router in self.nodes.iter_mut().filter_map(|node| node.router.as_mut()) {
            (1..=4).for_each(|count| router.handle_timeout(self.now + STEP * 60 * count));
            let are_indexes_empty = router.tickets.channels.is_empty()
                && router.tickets.lines.values().all(|line| line.waiters.is_empty())
                && router.roster.pools.is_empty()
                && router.claims.is_empty()
                && router.timers.next().is_none();
            assert!(router.is_idle() && are_indexes_empty, "seed {}: {router:?}", self.seed);
        }
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the environment only chooses the seeds")]
fn order_and_capacity_hold_and_nobody_is_stuck_through_partitions_and_lost_nodes() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("FIRST_SEED", 1);
    let schedules = number("SCHEDULES", 200);
    let mut totals: BTreeMap<&str, u32> = BTreeMap::new();
    for seed in first..first + schedules {
        let mut world = World::new(seed);
        world.run();
        for (what, count) in world.counts {
            *totals.entry(what).or_default() += count;
        }
    }
    println!("{totals:?}");
    for what in ["lost nodes", "answers", "calm offers", "busy phones", "chats", "assigned e-mails"]
    {
        assert!(schedules < 100 || totals.contains_key(what), "no run had {what}");
    }
}
