//! The centre in the form that matching needs: which calendars are open, and who has each step's skills.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::centre::Obstacle;
use proto::control::{Centre, Queue, QueueStep};

use super::Slot;
use super::agent::Agent;
use super::agent_set::AgentSet;
use super::roster::Roster;
use proto::calendar::ParsedCalendar;

const MINUTE_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Step {
    pub(super) config: QueueStep,
    pub(super) is_open: bool,
    pub(super) skilled: AgentSet,
}

#[derive(Debug)]
pub(super) struct QueueRules {
    pub(super) config: Queue,
    pub(super) is_open: bool,
    /// Never empty: a queue without steps has one that needs no skill.
    pub(super) steps: Vec<Step>,
    /// Who has the skills of any step.
    pub(super) skilled: AgentSet,
}

#[derive(Debug)]
pub(super) struct Rules {
    pub(super) centre: Arc<Centre>,
    pub(super) queues: BTreeMap<String, QueueRules>,
    /// The control plane refuses a missing or invalid calendar. Here it counts as open.
    calendars: BTreeMap<String, ParsedCalendar>,
    evaluated_minute: Option<u64>,
}

impl Step {
    fn new(config: QueueStep, roster: &Roster, everybody: &AgentSet) -> Self {
        let needed = config.skills.iter().filter(|(_, level)| **level > 0);
        let holders =
            needed.fold(everybody.clone(), |agents, (skill, _)| roster.with_skill(agents, skill));
        let has_levels = |slot: &Slot| {
            config.skills.values().all(|level| *level <= 1)
                || roster.get(*slot).is_some_and(|agent| agent.has_skills(&config.skills))
        };
        let skilled = holders.iter().filter(has_levels).collect();
        Self { config, is_open: true, skilled }
    }
}

impl QueueRules {
    fn new(config: &Queue, roster: &Roster, everybody: &AgentSet) -> Self {
        let steps = config.steps.iter().cloned();
        let steps = steps.chain(config.steps.is_empty().then(QueueStep::default));
        let steps: Vec<_> = steps.map(|step| Step::new(step, roster, everybody)).collect();
        let skilled = steps.iter().flat_map(|step| step.skilled.iter()).collect();
        Self { config: config.clone(), is_open: true, steps, skilled }
    }
}

impl Rules {
    pub(super) fn new(centre: Arc<Centre>, roster: &Roster, unix_ms: u64) -> Self {
        let logged_in = roster.iter().filter(|(_, agent)| agent.claims.is_some());
        let everybody = logged_in.map(|(slot, _)| slot).collect();
        let queues = (centre.queues.iter())
            .map(|(name, queue)| (name.clone(), QueueRules::new(queue, roster, &everybody)))
            .collect();
        let calendars = (centre.calendars.iter())
            .filter_map(|(name, calendar)| {
                Some((name.clone(), ParsedCalendar::parse(calendar).ok()?))
            })
            .collect();
        let mut rules = Self { centre, queues, calendars, evaluated_minute: None };
        rules.update_calendars(unix_ms);
        rules
    }

    /// Evaluates them once a minute, and then returns whether a queue or a step has opened or closed.
    pub(super) fn update_calendars(&mut self, unix_ms: u64) -> Option<bool> {
        let minute = unix_ms / MINUTE_MS;
        if self.evaluated_minute.replace(minute) == Some(minute) {
            return None;
        }
        let closed = self.calendars.iter().filter(|(_, calendar)| !calendar.is_open(unix_ms));
        let closed: Vec<_> = closed.map(|(name, _)| name).collect();
        let mut has_changed = false;
        let mut update = |is_open: &mut bool, calendar: &String| {
            let was_open = std::mem::replace(is_open, !closed.contains(&calendar));
            has_changed |= was_open != *is_open;
        };
        for queue in self.queues.values_mut() {
            update(&mut queue.is_open, &queue.config.calendar);
            for step in &mut queue.steps {
                update(&mut step.is_open, &step.config.calendar);
            }
        }
        Some(has_changed)
    }

    /// Returns why no queue has new tickets for an agent.
    pub(super) fn queue_obstacle(&self, slot: Slot) -> Option<Obstacle> {
        let mut own = self.queues.values().filter(|queue| queue.skilled.contains(slot)).peekable();
        if own.peek().is_none() {
            return Some(Obstacle::NoQueue);
        }
        let serves = |step: &Step| step.is_open && step.skilled.contains(slot);
        let is_open = own.any(|queue| queue.is_open && queue.steps.iter().any(serves));
        (!is_open).then_some(Obstacle::Closed)
    }

    /// Indexes an agent's skills, or with `None` forgets them.
    pub(super) fn set_skills(&mut self, slot: Slot, agent: Option<&Agent>) {
        for queue in self.queues.values_mut() {
            for step in &mut queue.steps {
                let is_skilled = agent.is_some_and(|agent| agent.has_skills(&step.config.skills));
                step.skilled.set(slot, is_skilled);
            }
            queue.skilled.set(slot, queue.steps.iter().any(|step| step.skilled.contains(slot)));
        }
    }

    /// Reads a setting of a queue, or its default if the queue was deleted.
    pub(super) fn setting(&self, queue: &str, read: impl Fn(&Queue) -> u32) -> u32 {
        self.queues.get(queue).map_or_else(|| read(&Queue::default()), |queue| read(&queue.config))
    }
}
