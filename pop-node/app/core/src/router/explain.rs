//! Explains why a ticket is where it is.

use proto::time::Instant;

use super::agent::Agent;
use super::blending::AwaitedAgents;
use super::matching::StaffedStep;
use super::rules::{QueueRules, Step};
use super::tickets::{Class, Entry};
use super::{Explanation, ROWS_MAX, Router, Slot, to_u32};

/// A ticket's situation at one moment.
struct Situation<'a> {
    entry: &'a Entry,
    queue: &'a QueueRules,
    class: Class,
    steps: Vec<StaffedStep>,
    awaited: AwaitedAgents,
    waited_ms: u64,
    unix_ms: u64,
}

impl Router {
    /// Takes the id of a ticket or of its call.
    pub fn explain(&self, ticket: &str, now: Instant) -> Option<Explanation> {
        let clock = self.clock.at(now);
        let is_of_call = |entry: &&Entry| {
            let sid = entry.ticket.call.as_ref().map(|call| call.sid.as_str());
            sid.is_some_and(|sid| sid == ticket || sid.strip_prefix("CA") == Some(ticket))
        };
        let entry = self.tickets.get(ticket).or_else(|| self.tickets.iter().find(is_of_call))?;
        let mut explanation = Explanation {
            ticket: self.ticket_summary(entry, clock),
            position: self.tickets.find_waiter(&entry.ticket).map(|(index, _)| to_u32(index + 1)),
            ..Explanation::default()
        };
        let queue = self.rules.queues.get(&entry.ticket.queue);
        let Some(queue) = queue.filter(|_| !entry.is_answered()) else { return Some(explanation) };
        let class = Class::of(&entry.ticket);
        let situation = Situation {
            entry,
            queue,
            steps: self.staffed_steps(&entry.ticket.channel, &class, queue),
            awaited: self.find_awaited_agents(&entry.ticket.channel),
            class,
            waited_ms: clock.unix_ms.saturating_sub(entry.ticket.entered_at),
            unix_ms: clock.unix_ms,
        };
        let steps = queue.steps.iter().enumerate();
        explanation.steps = steps
            .map(|(index, step)| format!("Step {} {}.", index + 1, situation.step(index, step)))
            .collect();
        for (slot, agent) in self.roster.iter().take(ROWS_MAX) {
            let reason = self.explain_agent(&situation, slot, agent);
            explanation.agents.insert(agent.name.to_string(), format!("The agent {reason}."));
        }
        Some(explanation)
    }

    fn explain_agent(&self, situation: &Situation<'_>, slot: Slot, agent: &Agent) -> String {
        let Situation { entry, queue, steps, waited_ms, .. } = situation;
        let ticket = &entry.ticket;
        if entry.assignment.is_some_and(|assignment| assignment.agent == slot) {
            return "is being offered the ticket".into();
        }
        if let Some(name) = ticket.agent.as_ref().filter(|name| **name != *agent.name) {
            return format!("is not {name}, who alone may take the ticket");
        }
        if let Some(obstacle) = agent.why_unavailable(&ticket.channel, situation.unix_ms) {
            let reason = agent.reason.as_ref().map(|reason| format!(" ({reason})"));
            return format!("{obstacle}{}", reason.unwrap_or_default());
        }
        if let Some(skill) = ticket.require.iter().find(|skill| agent.level(skill) == 0) {
            return format!("lacks the required skill {skill}");
        }
        let fitting = steps.iter().filter(|step| step.agents.contains(slot));
        let Some(step) = fitting.min_by_key(|step| step.opens_after_ms) else {
            return situation.shortfall(agent);
        };
        let reserved = self.reserved_for(&entry.candidate(), *waited_ms, queue, steps);
        let obstacle = match ticket.is_for_colleague() {
            true => agent.why_unreachable(&ticket.channel),
            false => agent.why_busy(&ticket.channel, &self.rules.centre),
        };
        if let Some(seconds) = situation.opens_in_s(step) {
            format!("fits step {}, which opens in {seconds} s", step.index + 1)
        } else if let Some(last) = reserved.filter(|last| *last != slot) {
            format!("must wait while the last agent, {}, has it alone", self.roster.name(last))
        } else if let Some(obstacle) = obstacle {
            obstacle.into()
        } else if situation.awaited.latest_entry(slot, &situation.class) < ticket.entered_at {
            "is to become free for a caller who has waited longer".into()
        } else if entry.assignment.is_some() {
            "is free, but another agent is being offered the ticket".into()
        } else if !entry.is_offerable() {
            "is free, but the ticket's program or service is out of reach".into()
        } else {
            "is free, and is considered in the next round of offers".into()
        }
    }
}

impl Situation<'_> {
    fn opens_in_s(&self, step: &StaffedStep) -> Option<u64> {
        Some(step.opens_after_ms.saturating_sub(self.waited_ms).div_ceil(1_000)).filter(|s| *s > 0)
    }

    fn step(&self, index: usize, step: &Step) -> String {
        if let Some(name) = &self.class.agent {
            return format!("does not apply, because the ticket is for {name} alone");
        }
        if !step.is_open {
            return format!("is skipped while the calendar {} is closed", step.config.calendar);
        }
        let Some(staffed) = self.steps.iter().find(|staffed| staffed.index == index) else {
            return "has no available agent who fits the ticket".into();
        };
        let count = staffed.agents.iter().count();
        let agents = if count == 1 { "agent" } else { "agents" };
        match self.opens_in_s(staffed) {
            Some(seconds) => format!("opens in {seconds} s, with {count} available {agents}"),
            None => format!("is open, with {count} available {agents}"),
        }
    }

    /// Says what an agent lacks for each step.
    fn shortfall(&self, agent: &Agent) -> String {
        let steps = self.queue.steps.iter().enumerate().map(|(index, step)| {
            let language = self.class.language_skill.iter().filter(|_| !step.config.any_language);
            let levels = step.config.skills.iter().map(|(skill, level)| (skill, *level));
            let mut needs = levels.chain(language.map(|skill| (skill, 1)));
            let number = index + 1;
            match needs.find(|(skill, level)| agent.level(skill) < *level) {
                Some((skill, 1)) => format!("step {number} needs {skill}"),
                Some((skill, level)) => format!("step {number} needs {skill} at level {level}"),
                None => format!("step {number} is closed"),
            }
        });
        format!("fits no step: {}", steps.collect::<Vec<_>>().join(", "))
    }
}
