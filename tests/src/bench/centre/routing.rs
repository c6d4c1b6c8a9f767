//! The time that the router takes for one input or timeout, with 10,000 waiting tickets and 1,000 agents.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use anyhow::{Result, ensure};
use app_core::centre::{CallState, CallTicket, FromRouter, Order, Ticket, ToRouter};
use app_core::router::{LinkId, Output, Router};
use chaos::rng::Rng;
use pop_core::token::{Claims, Role};
use proto::control::{Centre, Queue, QueueStep};
use proto::time::{Duration, Instant};

use crate::bench::Target::{AtMost, Informational};
use crate::bench::{Table, percentile};

const TICKETS: usize = 10_000;
const AGENTS: u64 = 1_000;
const QUEUES: u64 = 50;
const TEAMS: u64 = 10;
const LANGUAGES: u64 = 20;
const START_MS: u64 = 1_800_000_000_000;
const LINK: LinkId = LinkId(1);
/// One call ends in each step, so that calls last 20 s on average.
const STEP: Duration = Duration::from_millis(20);

pub(super) fn measure(table: &mut Table, is_quick: bool) -> Result<()> {
    for (name, unservable_percent) in [("varied skills", 0), ("95 % unservable", 95)] {
        let mut load = Load::new(unservable_percent);
        while load.calls.len() < TICKETS {
            load.add_call();
        }
        load.run_for(Duration::from_secs(2));
        load.record(table, &format!("{name}: tickets arrive"));
        (0..AGENTS).for_each(|number| load.add_agent(number));
        load.log_in(AGENTS, Role::Supervisor, BTreeMap::new());
        load.say(AGENTS, r#"{"type":"watch","queues":true,"agents":true}"#, None);
        load.run_for(Duration::from_secs(1));
        load.record(table, &format!("{name}: 1,000 agents arrive at once"));
        ensure!(load.talking.len() > 300, "only {} agents got a call", load.talking.len());
        for _ in 0..if is_quick { 100 } else { 3_000 } {
            load.end_call();
            while load.calls.len() < TICKETS + load.talking.len() {
                load.add_call();
            }
            load.run_for(STEP);
        }
        load.record(table, &format!("{name}: calls end and arrive"));
    }
    table.note("Each p99 is the higher of that of the inputs and that of the timeouts.");
    Ok(())
}

fn make_centre() -> Centre {
    let step = |after_s, skill: String, level| QueueStep {
        after_s,
        skills: [(skill, level)].into(),
        any_language: after_s >= 60,
        ..QueueStep::default()
    };
    let queues = (0..QUEUES).map(|number| {
        let steps = vec![
            step(0, format!("topic{number}"), 4),
            step(20, format!("topic{number}"), 1),
            step(60, format!("team{}", number % TEAMS), 1),
        ];
        (format!("queue{number}"), Queue { steps, wrap_s: Some(1), ..Queue::default() })
    });
    Centre { tenant: "acme".into(), queues: queues.collect(), ..Centre::default() }
}

/// A router whose programs answer each offer at once.
struct Load {
    router: Router,
    now: Instant,
    rng: Rng,
    unservable_percent: u64,
    calls: BTreeMap<String, CallTicket>,
    talking: VecDeque<String>,
    input_ms: Vec<f64>,
    timeout_ms: Vec<f64>,
}

impl Load {
    fn new(unservable_percent: u64) -> Self {
        Self {
            router: Router::new(Arc::new(make_centre()), 1, START_MS, Instant::ZERO),
            now: Instant::ZERO,
            rng: Rng::new(1),
            unservable_percent,
            calls: BTreeMap::new(),
            talking: VecDeque::new(),
            input_ms: Vec::new(),
            timeout_ms: Vec::new(),
        }
    }

    fn send(&mut self, message: ToRouter) {
        let start = std::time::Instant::now();
        self.router.handle_message(LINK, message, self.now);
        self.input_ms.push(start.elapsed().as_secs_f64() * 1e3);
    }

    fn say(&mut self, socket: u64, text: &str, claims: Option<Box<Claims>>) {
        self.send(ToRouter::Socket { socket, text: text.into(), claims });
    }

    fn log_in(&mut self, number: u64, role: Role, skills: BTreeMap<String, u32>) {
        let sub = format!("agent{number}");
        let exp = START_MS / 1_000 + 3_600;
        let claims = Claims { sub, exp, role: Some(role), skills, ..Claims::default() };
        self.say(number, r#"{"type":"hello"}"#, Some(Box::new(claims)));
    }

    fn add_agent(&mut self, number: u64) {
        let mut skills = BTreeMap::from([(format!("team{}", number % TEAMS), 1)]);
        for level in 1..=5 {
            skills.insert(format!("topic{}", self.rng.below(QUEUES)), level);
            skills.insert(format!("lang.l{}", self.rng.below(LANGUAGES)), level);
            skills.insert(format!("licence{}", self.rng.below(5)), 1);
        }
        self.log_in(number, Role::Agent, skills);
        self.say(number, r#"{"type":"status","status":"available"}"#, None);
    }

    fn add_call(&mut self) {
        let rng = &mut self.rng;
        let licence = (rng.below(2) == 0).then(|| format!("licence{}", rng.below(5)));
        let unheld = (rng.below(100) < self.unservable_percent).then(|| "unheld".to_owned());
        let since = START_MS + self.now.as_millis() - rng.below(90_000);
        let ticket = Ticket {
            id: format!("CA{:016x}{:016x}-1", rng.next_u64(), rng.next_u64()),
            queue: format!("queue{}", rng.below(QUEUES)),
            channel: "voice".into(),
            entered_at: since,
            priority_s: if rng.below(10) == 0 { 60 } else { 0 },
            language: Some(format!("l{}", rng.below(LANGUAGES))),
            require: licence.into_iter().chain(unheld).collect(),
            last_agent: (rng.below(3) == 0).then(|| format!("agent{}", rng.below(AGENTS))),
            ..Ticket::default()
        };
        let call = CallTicket { ticket, state: CallState::Waiting, since, ..CallTicket::default() };
        self.calls.insert(call.ticket.id.clone(), call.clone());
        self.send(ToRouter::Put { ticket: Box::new(call) });
    }

    fn end_call(&mut self) {
        if let Some(ticket) = self.talking.pop_front() {
            self.calls.remove(&ticket);
            self.send(ToRouter::Remove { ticket });
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.router.poll_timeout() <= end {
            self.now = self.now.max(self.router.poll_timeout());
            let start = std::time::Instant::now();
            self.router.handle_timeout(self.now);
            self.timeout_ms.push(start.elapsed().as_secs_f64() * 1e3);
            while let Some(output) = self.router.poll_output() {
                if let Output::Send(_, FromRouter::Order { ticket, order }) = output
                    && let Order::Offer { agent, .. } = order
                    && let Some(call) = self.calls.get(&ticket)
                {
                    let call = CallTicket { state: CallState::Active { agent }, ..call.clone() };
                    self.send(ToRouter::Put { ticket: Box::new(call) });
                    self.talking.push_back(ticket);
                }
            }
        }
        self.now = end;
    }

    fn record(&mut self, table: &mut Table, name: &str) {
        let mut times = [std::mem::take(&mut self.input_ms), std::mem::take(&mut self.timeout_ms)];
        times.iter_mut().for_each(|times| times.sort_by(f64::total_cmp));
        let worst = |share| times.iter().map(|times| percentile(times, share)).fold(0.0, f64::max);
        table.record(&format!("{name}, p99"), worst(0.99), AtMost(10.0), "ms");
        table.record("… longest", worst(1.0), Informational, "ms");
    }
}
