//! The real router with Poisson arrivals, to check the Erlang formulas; and a large roster with its rules.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use app_core::centre::{CallState, CallTicket, FromRouter, Order, Ticket, ToRouter};
use app_core::router::{LinkId, Output, Router};
use chaos::rng::Rng;
use desk_core::erlang::Load;
use desk_core::roster::{Agent, Demand, Shift, Team};
use desk_core::{SLOT_MS, first_slot};
use jiff::ToSpan as _;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use pop_core::token::{Claims, Role};
use proto::control::{Centre, Queue};
use proto::hours::Week;
use proto::time::{Duration, Instant};

use super::dialler::exponential;

const START_MS: u64 = 1_800_000_000_000;
const LINK: LinkId = LinkId(1);
pub const TARGET_S: f64 = 20.0;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrival(u32),
    Impatience(String),
    End(String),
}

fn start_router(agents: u32) -> Router {
    let queues = [("support".to_owned(), Queue { wrap_s: Some(0), ..Queue::default() })];
    let centre =
        Centre { tenant: "acme".into(), queues: queues.into_iter().collect(), ..Centre::default() };
    let mut router = Router::new(Arc::new(centre), 1, START_MS, Instant::ZERO);
    for socket in 0..u64::from(agents) {
        let claims = Claims {
            sub: format!("agent{socket}"),
            exp: START_MS / 500,
            role: Some(Role::Agent),
            ..Claims::default()
        };
        for (text, claims) in [
            (r#"{"type":"hello"}"#, Some(Box::new(claims))),
            (r#"{"type":"status","status":"available"}"#, None),
        ] {
            router.handle_message(
                LINK,
                ToRouter::Socket { socket, text: text.into(), claims },
                Instant::ZERO,
            );
        }
    }
    router
}

/// Returns the share of the calls that agents, who answer at once, took within the target.
pub fn measure_service_level(load: Load, agents: u32, calls: u32, seed: u64) -> f64 {
    let mut rng = Rng::new(seed);
    let mut router = start_router(agents);
    let mut after =
        |now: Instant, mean_s| now + Duration::from_secs_f64(exponential(&mut rng, mean_s));
    let mut events =
        BinaryHeap::from([Reverse((Instant::ZERO + Duration::from_secs(2), Event::Arrival(1)))]);
    let mut waiting = BTreeMap::<String, CallTicket>::new();
    let mut in_time = 0_u32;
    let mut now = Instant::ZERO;
    while let Some(next) = events.peek().map(|Reverse((at, _))| *at) {
        now = now.max(next.min(router.poll_timeout()));
        let unix_ms = START_MS + now.as_millis();
        match (next <= now).then(|| events.pop()).flatten().map(|Reverse((_, event))| event) {
            None => router.handle_timeout(now),
            Some(Event::Arrival(number)) => {
                let (id, queue, channel) =
                    (format!("CA{number:032x}-1"), "support".into(), "voice".into());
                let ticket = Ticket {
                    id: id.clone(),
                    queue,
                    channel,
                    entered_at: unix_ms,
                    ..Ticket::default()
                };
                let call = CallTicket {
                    ticket,
                    state: CallState::Waiting,
                    since: unix_ms,
                    ..CallTicket::default()
                };
                waiting.insert(id.clone(), call.clone());
                router.handle_message(LINK, ToRouter::Put { ticket: Box::new(call) }, now);
                events.extend(
                    load.patience_s.map(|mean| Reverse((after(now, mean), Event::Impatience(id)))),
                );
                let next = (after(now, 3_600.0 / load.calls_per_hour), Event::Arrival(number + 1));
                events.extend((number < calls).then_some(Reverse(next)));
            }
            Some(Event::Impatience(ticket)) if waiting.remove(&ticket).is_none() => {}
            Some(Event::Impatience(ticket) | Event::End(ticket)) => {
                router.handle_message(LINK, ToRouter::Remove { ticket }, now)
            }
        }
        while let Some(output) = router.poll_output() {
            if let Output::Send(_, FromRouter::Order { ticket, order: Order::Offer { agent, .. } }) =
                output
                && let Some(call) = waiting.remove(&ticket)
            {
                in_time += u32::from((unix_ms - call.since) as f64 <= TARGET_S * 1e3);
                let call =
                    CallTicket { state: CallState::Active { agent }, since: unix_ms, ..call };
                router.handle_message(LINK, ToRouter::Put { ticket: Box::new(call) }, now);
                events.push(Reverse((after(now, load.handle_s), Event::End(ticket))));
            }
        }
    }
    f64::from(in_time) / f64::from(calls)
}

/// 200 agents in three zones, and three queues that are open all week. Berlin changes its clocks on the Sunday.
pub struct Workforce {
    pub teams: Vec<Team>,
    pub agents: Vec<Agent>,
    pub demand: Vec<Demand>,
}

pub const MONDAY: Date = jiff::civil::date(2027, 3, 22);

impl Workforce {
    pub fn new(seed: u64) -> Result<Self> {
        let mut rng = Rng::new(seed);
        let team = |zone| {
            let shifts = [
                "6-14",
                "7-11 12-16",
                "mon-fri 9-17",
                "10-18",
                "12-20",
                "14-22",
                "22-6",
                "9-13",
                "16-20",
            ];
            let shifts = shifts
                .map(Week::parse)
                .into_iter()
                .collect::<Result<_, _>>()
                .map_err(anyhow::Error::msg)?;
            anyhow::Ok(Team {
                zone: TimeZone::get(zone)?,
                shifts,
                hours_max: 38,
                days_max: 5,
                rest_hours: 11,
            })
        };
        let teams =
            vec![team("Europe/Berlin")?, team("Asia/Kolkata")?, team("America/Mexico_City")?];
        let first = first_slot(MONDAY, &TimeZone::UTC);
        let agents = (0..200).map(|index| {
            let absent = MONDAY.saturating_add((rng.below(20) as i64).days());
            Agent {
                team: index % 3,
                queues: (0..3)
                    .filter(|queue| *queue == index / 3 % 3 || rng.below(3) == 0)
                    .collect(),
                leave: vec![absent..=absent.saturating_add(1.day())],
                begun: BTreeMap::new(),
                other_shifts: Vec::from_iter((rng.below(4) == 0).then_some(first - 12..first + 4)),
            }
        });
        let demand = |size: f64| {
            let level = |at: i64| {
                size * (1.0 - 0.6 * (at as f64 * std::f64::consts::TAU / 48.0).cos())
                    * if at < 240 { 1.0 } else { 0.5 }
            };
            (0..7 * 48).map(|at| (first + at, level(at).round() as u32)).collect()
        };
        Ok(Self { teams, agents: agents.collect(), demand: [20.0, 12.0, 6.0].map(demand).into() })
    }

    /// Checks every rule by itself, and returns the share of the demand that is covered.
    pub fn check(&self, shifts: &[Shift]) -> Result<f64> {
        let mut missing = self.demand.clone();
        for (index, agent) in self.agents.iter().enumerate() {
            let team = self.teams.get(agent.team).context("no team")?;
            let own = Vec::from_iter(shifts.iter().filter(|shift| shift.agent == index));
            let mut spans = agent.other_shifts.clone();
            let mut slots = 0;
            for Shift { queue, day, parts, .. } in &own {
                ensure!(agent.queues.contains(queue), "agent {index} lacks the skill");
                ensure!(
                    !agent.leave.iter().any(|days| days.contains(day)),
                    "agent {index} is on leave"
                );
                ensure!(
                    own.iter().filter(|it| it.day == *day).count() == 1,
                    "agent {index} has two shifts on {day}"
                );
                let all = Vec::from_iter(parts.iter().cloned().flatten());
                let times = all.iter().map(|slot| {
                    jiff::Timestamp::from_millisecond(slot * SLOT_MS)
                        .map(|at| team.zone.to_datetime(at))
                });
                let times = times.collect::<Result<Vec<_>, _>>()?;
                let is_template = team
                    .shifts
                    .iter()
                    .any(|hours| times.iter().all(|time| hours.covers(*day, *time)));
                ensure!(is_template, "agent {index} works at {times:?}");
                spans.extend(all.first().zip(all.last()).map(|(first, last)| *first..last + 1));
                slots += all.len();
                let missing = missing.get_mut(*queue).context("no queue")?;
                all.into_iter().for_each(|slot| {
                    _ = missing.entry(slot).and_modify(|it| *it = it.saturating_sub(1))
                });
            }
            spans.sort_by_key(|span| span.start);
            ensure!(
                spans.array_windows().all(|[early, late]| late.start - early.end >= 22),
                "agent {index} gets no rest"
            );
            ensure!(own.len() <= 5 && slots <= 76, "agent {index} works too much");
        }
        let sum = |all: &[Demand]| f64::from(all.iter().flat_map(Demand::values).sum::<u32>());
        Ok(1.0 - sum(&missing) / sum(&self.demand))
    }
}
