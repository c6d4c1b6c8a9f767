//! A campaign in virtual time, paced by desk's own rules on a state that is as late as desk's.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use chaos::rng::Rng;
use desk_core::pacing::{Pace, RECENT_CALLS};

const SECOND: u64 = 1_000;
const RING: u64 = 25 * SECOND;
/// From the answer to the agent, and from then until the dialler no longer counts the call as ringing.
const CONNECT: u64 = 1_500;
const STATE_DELAY: u64 = 2_300;
/// Until a call without an agent ends, and until a machine is recognised.
const GIVE_UP: u64 = 3 * SECOND;
const DETECTION: u64 = 4 * SECOND;
const CALLS_PER_SECOND: u32 = 10;

#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub seed: u64,
    pub agents: u32,
    pub seconds: u64,
    pub handle_s: f64,
    pub ceiling: f64,
    /// The answer rate jumps within this range, on average every `jump_s`.
    pub answer_rates: [f64; 2],
    pub jump_s: u64,
    pub machine_share: f64,
}

impl Plan {
    /// 20 agents for eight hours, with 130 s of handling and 30 % of answers.
    pub const fn usual(seed: u64) -> Self {
        let answer_rates = [0.3, 0.3];
        Self {
            seed,
            agents: 20,
            seconds: 28_800,
            handle_s: 130.0,
            ceiling: 0.03,
            answer_rates,
            jump_s: 1_800,
            machine_share: 0.0,
        }
    }

    pub fn random(seed: u64) -> Self {
        let mut rng = Rng::split(seed, "plan");
        Self {
            seed,
            agents: 1 + rng.below(50) as u32,
            seconds: 1_800 + rng.below(7_200),
            handle_s: 20.0 + rng.next_f64() * 280.0,
            ceiling: 0.03,
            answer_rates: [0.02, 1.0],
            jump_s: 60 + rng.below(1_800),
            machine_share: rng.next_f64() * 0.5,
        }
    }
}

#[derive(Debug, Default)]
pub struct Report {
    pub answered: u32,
    pub abandoned: u32,
    /// The highest share of abandoned calls at any moment.
    pub worst_share: f64,
    /// The share of the agents' time that went to people.
    pub occupancy: f64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Answer,
    /// The dialler learns how a ringing call has ended.
    Settled {
        was_answered: bool,
        was_abandoned: bool,
    },
    AgentFree {
        had_person: bool,
    },
}

struct Simulation {
    plan: Plan,
    rng: Rng,
    events: BinaryHeap<Reverse<(u64, Event)>>,
    pace: Pace,
    recent: VecDeque<bool>,
    report: Report,
}

pub fn exponential(rng: &mut Rng, mean: f64) -> f64 {
    -mean * (-rng.next_f64()).ln_1p()
}

impl Simulation {
    fn answer(&mut self, at: u64) {
        let is_person = self.rng.next_f64() >= self.plan.machine_share;
        let has_agent = self.pace.free > 0;
        let was_abandoned = is_person && !has_agent;
        let delay = if has_agent { CONNECT + STATE_DELAY } else { GIVE_UP };
        self.events
            .push(Reverse((at + delay, Event::Settled { was_answered: true, was_abandoned })));
        if has_agent {
            self.pace.free -= 1;
            let half = self.plan.handle_s * 500.0;
            let handle =
                (exponential(&mut self.rng, half) + exponential(&mut self.rng, half)) as u64;
            let end = at + if is_person { CONNECT + handle } else { DETECTION };
            self.events.push(Reverse((end, Event::AgentFree { had_person: is_person })));
            let left = (self.plan.seconds * SECOND).saturating_sub(at);
            self.report.occupancy += if is_person { handle.min(left) as f64 } else { 0.0 };
        }
        let Report { answered, abandoned, worst_share, .. } = &mut self.report;
        *answered += u32::from(is_person);
        *abandoned += u32::from(was_abandoned);
        *worst_share = worst_share.max(f64::from(*abandoned) / f64::from((*answered).max(1)));
    }

    fn handle(&mut self, at: u64, event: &Event) {
        let pace = &mut self.pace;
        match *event {
            Event::Answer => self.answer(at),
            Event::Settled { was_answered, was_abandoned } => {
                pace.ringing -= 1;
                pace.answered += u32::from(was_abandoned);
                pace.abandoned += u32::from(was_abandoned);
                self.recent.push_back(was_answered);
                let oldest =
                    (self.recent.len() > RECENT_CALLS).then(|| self.recent.pop_front()).flatten();
                pace.recent_calls = self.recent.len() as u32;
                pace.recent_answers =
                    pace.recent_answers + u32::from(was_answered) - u32::from(oldest == Some(true));
            }
            Event::AgentFree { had_person } => {
                pace.free += 1;
                pace.answered += u32::from(had_person);
            }
        }
    }

    fn dial(&mut self, now: u64, answer_rate: f64) {
        self.pace.busy = self.plan.agents - self.pace.free;
        for _ in 0..self.pace.count_new_calls(CALLS_PER_SECOND) {
            self.pace.ringing += 1;
            let missed = Event::Settled { was_answered: false, was_abandoned: false };
            self.events.push(Reverse(match self.rng.next_f64() < answer_rate {
                true => (now + 3 * SECOND + self.rng.below(15 * SECOND), Event::Answer),
                // One in ten is busy.
                false => (now + if self.rng.below(10) == 0 { 3 * SECOND } else { RING }, missed),
            }));
        }
    }
}

pub fn run(plan: Plan) -> Report {
    let Plan { agents, seconds, handle_s, ceiling, answer_rates: [lowest, highest], .. } = plan;
    let mut it = Simulation {
        plan,
        rng: Rng::new(plan.seed),
        events: BinaryHeap::new(),
        pace: Pace { free: agents, ceiling, handle_s, ..Pace::default() },
        recent: VecDeque::new(),
        report: Report::default(),
    };
    let mut answer_rate = lowest;
    let mut is_changed = true;
    // The calls that ring at the end are followed too.
    for second in 0..seconds + RING / SECOND {
        while it.events.peek().is_some_and(|Reverse((at, _))| *at <= second * SECOND) {
            it.events.pop().into_iter().for_each(|Reverse((at, event))| it.handle(at, &event));
            is_changed = true;
        }
        if second == 0 || it.rng.below(plan.jump_s) == 0 {
            answer_rate = lowest + (highest - lowest) * it.rng.next_f64();
        }
        if is_changed && second < seconds {
            let before = it.pace.ringing;
            it.dial(second * SECOND, answer_rate);
            is_changed = it.pace.ringing > before;
        }
    }
    it.report.occupancy /= f64::from(agents) * (seconds * SECOND) as f64;
    it.report
}
