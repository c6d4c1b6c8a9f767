//! Gives agents shifts for a week: greedily, and then by moving single shifts while that covers more.
//!
//! A shift serves one queue. The result breaks no rule, but need not be the best.

use std::collections::{BTreeMap, BinaryHeap};
use std::ops::{Range, RangeInclusive};

use jiff::ToSpan as _;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use proto::hours::Week;

use crate::{first_slot, local_time};

const PASSES_MAX: usize = 12;
/// Two days, and the hour that a change of the clocks adds.
const SHIFT_SLOTS_MAX: i64 = 98;

#[derive(Debug)]
pub struct Team {
    pub zone: TimeZone,
    pub shifts: Vec<Week>,
    /// In a week.
    pub hours_max: u32,
    pub days_max: u32,
    /// Between the end of one shift and the start of the next.
    pub rest_hours: u32,
}

#[derive(Debug, Default)]
pub struct Agent {
    pub team: usize,
    pub queues: Vec<usize>,
    pub leave: Vec<RangeInclusive<Date>>,
    /// The slots of the shifts that stay: those of other weeks, and those that have begun.
    pub other_shifts: Vec<Range<i64>>,
    /// This week's days on which a shift has begun, each with its number of slots.
    pub begun: BTreeMap<Date, usize>,
}

/// By slot, how many agents a queue still needs.
pub type Demand = BTreeMap<i64, u32>;

#[derive(Debug, Clone)]
pub struct Shift {
    pub agent: usize,
    pub queue: usize,
    pub day: Date,
    /// Of slots. There are breaks between them.
    pub parts: Vec<Range<i64>>,
}

/// A team's shift on one day.
struct Template {
    day: Date,
    slots: Vec<i64>,
    span: Range<i64>,
}

impl Team {
    fn list_templates(&self, monday: Date) -> Vec<Template> {
        let template = |day: Date, hours: &Week| {
            let first = first_slot(day, &self.zone);
            let covers = |slot: &i64| {
                let time = local_time(*slot, &self.zone);
                time.date() <= day.saturating_add(1.day()) && hours.covers(day, time)
            };
            let slots = Vec::from_iter((first..first + SHIFT_SLOTS_MAX).filter(covers));
            Some(Template { day, span: *slots.first()?..slots.last()? + 1, slots })
        };
        let days = monday.series(1.day()).take(7);
        days.flat_map(|day| self.shifts.iter().filter_map(move |hours| template(day, hours)))
            .collect()
    }
}

/// A template, and the queue that it serves.
type Choice<'a> = (&'a Template, usize);

struct Member<'a> {
    agent: &'a Agent,
    team: &'a Team,
    choices: Vec<Choice<'a>>,
    taken: Vec<Choice<'a>>,
}

impl Member<'_> {
    fn may_take(&self, new: &Template) -> bool {
        let taken = || self.taken.iter().map(|(template, _)| *template);
        let rest = 2 * i64::from(self.team.rest_hours);
        let is_apart =
            |it: &Range<i64>| it.end + rest <= new.span.start || new.span.end + rest <= it.start;
        let slots = taken().chain([new]).map(|it| it.slots.len()).sum::<usize>();
        let begun = &self.agent.begun;
        self.taken.len() + begun.len() < self.team.days_max as usize
            && !begun.contains_key(&new.day)
            && slots + begun.values().sum::<usize>() <= 2 * self.team.hours_max as usize
            && taken().all(|it| it.day != new.day && is_apart(&it.span))
            && self.agent.other_shifts.iter().all(is_apart)
            && !self.agent.leave.iter().any(|days| days.contains(&new.day))
    }
}

/// For each queue and each slot from `first` on, the agents that are needed and those that are missing.
struct Coverage {
    first: i64,
    queues: Vec<Vec<[i64; 2]>>,
}

impl Coverage {
    /// A half hour is worth more the larger the share of its agents that is missing.
    fn rate(&self, choice: Choice<'_>) -> i64 {
        let (template, queue) = choice;
        let cell = |slot: &i64| self.queues.get(queue)?.get((slot - self.first) as usize);
        let short = template.slots.iter().filter_map(cell).filter(|[_, missing]| *missing > 0);
        short.map(|[needed, missing]| 1_000 + 2_000 * missing / needed).sum()
    }

    fn add(&mut self, choice: Choice<'_>, agents: i64) {
        let (template, queue) = choice;
        for slot in &template.slots {
            let cell =
                self.queues.get_mut(queue).and_then(|it| it.get_mut((slot - self.first) as usize));
            cell.into_iter().for_each(|[_, missing]| *missing -= agents);
        }
    }

    /// A rating can only fall, so only the best one has to be computed again.
    fn fill(&mut self, members: &mut [Member<'_>]) {
        let mut best = BinaryHeap::new();
        for (index, member) in members.iter().enumerate() {
            // Of equals, those with fewer choices go first.
            let rank = std::cmp::Reverse(member.choices.len());
            best.extend(
                member.choices.iter().enumerate().map(|(at, it)| (self.rate(*it), rank, at, index)),
            );
        }
        while let Some((rating, rank, at, index)) = best.pop().filter(|(rating, ..)| *rating > 0) {
            let Some(member) = members.get_mut(index) else { continue };
            let Some(&choice) = member.choices.get(at).filter(|it| member.may_take(it.0)) else {
                continue;
            };
            match self.rate(choice) {
                current if current < rating => best.push((current, rank, at, index)),
                _ => {
                    self.add(choice, 1);
                    member.taken.push(choice);
                }
            }
        }
    }

    /// Replaces each shift by the member's best, or drops it if nothing needs it. Returns whether any changed.
    fn improve(&mut self, member: &mut Member<'_>) -> bool {
        let mut is_changed = false;
        for _ in 0..member.taken.len() {
            let old = member.taken.remove(0);
            self.add(old, -1);
            let others = member.choices.iter().copied().filter(|it| member.may_take(it.0));
            let best = others.chain([old]).max_by_key(|it| self.rate(*it)).unwrap_or(old);
            let rating = self.rate(best);
            is_changed |= rating == 0 || rating > self.rate(old);
            if rating > 0 {
                self.add(best, 1);
                member.taken.push(best);
            }
        }
        is_changed
    }
}

/// Rosters the seven days from `monday`, as each team's zone counts them. No shift begins before the slot `earliest`.
pub fn plan(
    monday: Date,
    earliest: i64,
    teams: &[Team],
    agents: &[Agent],
    demand: &[Demand],
) -> Vec<Shift> {
    let templates = Vec::from_iter(teams.iter().map(|team| team.list_templates(monday)));
    let first = first_slot(monday, &TimeZone::UTC) - 48;
    let cells = |demand: &Demand| {
        (first..first + 10 * 48)
            .map(|slot| [demand.get(&slot).copied().unwrap_or(0).into(); 2])
            .collect()
    };
    let mut coverage = Coverage { first, queues: demand.iter().map(cells).collect() };
    let mut members = Vec::new();
    for agent in agents {
        let Some((team, own)) = teams.get(agent.team).zip(templates.get(agent.team)) else {
            return Vec::new();
        };
        let choices = own
            .iter()
            .filter(|it| it.span.start >= earliest)
            .flat_map(|it| agent.queues.iter().map(move |queue| (it, *queue)));
        members.push(Member { agent, team, choices: choices.collect(), taken: Vec::new() });
    }
    for _ in 0..PASSES_MAX {
        coverage.fill(&mut members);
        if members.iter_mut().map(|it| u32::from(coverage.improve(it))).sum::<u32>() == 0 {
            break;
        }
    }
    let mut shifts = Vec::new();
    for (agent, member) in members.iter().enumerate() {
        shifts.extend(member.taken.iter().map(|&(Template { day, slots, .. }, queue)| {
            let runs = slots.chunk_by(|left, right| left + 1 == *right);
            let parts = runs.filter_map(|run| Some(*run.first()?..run.last()? + 1)).collect();
            Shift { agent, queue, day: *day, parts }
        }));
    }
    shifts
}
