//! Fills in the reports on queues, tickets and agents.

use std::collections::BTreeMap;

use proto::time::Instant;

use super::agent::{Agent, ItemState, Status};
use super::rules::QueueRules;
use super::tickets::Entry;
use super::{
    AgentSummary, Clock, QueueStatus, ROWS_MAX, Router, RouterStatus, TicketSummary, to_u32,
};

/// The most entries of `talking_s` and of `wrap_left_s`.
const DURATIONS_MAX: usize = 200;

impl Router {
    pub fn status(&self, now: Instant) -> RouterStatus {
        let clock = self.clock.at(now);
        let agents = || self.roster.iter().map(|(_, agent)| agent);
        let agent_counts = [Status::Available, Status::Away, Status::Offline].map(|status| {
            let count = agents().filter(|agent| agent.status == status).count();
            (status.label().to_owned(), to_u32(count))
        });
        let to_owned = |counts: &BTreeMap<&str, u64>| {
            counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
        };
        RouterStatus {
            tenant: self.rules.centre.tenant.clone(),
            queues: self.queue_statuses(clock),
            tickets: self.ticket_summaries(clock),
            agents: agents().take(ROWS_MAX).map(|agent| self.agent_summary(agent)).collect(),
            agent_counts: agent_counts.into(),
            offers: to_owned(&self.offer_counts),
            refused: to_owned(&self.refusal_counts),
        }
    }

    pub(super) fn queue_statuses(&self, clock: Clock) -> Vec<QueueStatus> {
        let mut unservable: BTreeMap<&str, usize> = BTreeMap::new();
        for (channel, classes) in &self.tickets.channels {
            for (class, candidates) in classes {
                let Some(queue) = self.rules.queues.get(&class.queue) else { continue };
                if self.staffed_steps(channel, class, queue).is_empty() {
                    *unservable.entry(&class.queue).or_default() += candidates.len();
                }
            }
        }
        let queues = self.rules.queues.iter().map(|(name, queue)| {
            let line = self.tickets.lines.get(name);
            let waiters = || line.into_iter().flat_map(|line| &line.waiters);
            let unanswered = to_u32(line.map_or(0, |line| line.waiters.len()));
            let ringing = to_u32(waiters().filter(|waiter| waiter.is_offered).count());
            let oldest = waiters().map(|waiter| waiter.entered_at).min();
            QueueStatus {
                name: name.clone(),
                open: queue.is_open,
                waiting: unanswered - ringing,
                ringing,
                oldest_s: oldest.map_or(0, |entered_at| clock.seconds_since(entered_at)),
                estimate_s: line.and_then(|line| line.estimate_s(unanswered + 1)),
                unservable: to_u32(unservable.get(name.as_str()).copied().unwrap_or(0)),
                ..self.staffing(queue, clock)
            }
        });
        queues.collect()
    }

    /// Returns a status with only the fields about agents.
    fn staffing(&self, queue: &QueueRules, clock: Clock) -> QueueStatus {
        let mut status = QueueStatus::default();
        for slot in queue.skilled.iter() {
            let Some(agent) = self.roster.get(slot) else { continue };
            status.free +=
                u32::from(self.roster.pools.values().any(|pool| pool.free.contains(slot)));
            status.away += u32::from(agent.status == Status::Away);
            for item in &agent.items {
                if item.state.is_in_progress() {
                    status.talking_s.push(clock.seconds_since(item.since));
                } else if item.state == ItemState::WrapUp {
                    let left_ms = item.until.unwrap_or(0).saturating_sub(clock.unix_ms);
                    status.wrap_left_s.push(left_ms.div_ceil(1_000).try_into().unwrap_or(u32::MAX));
                }
            }
        }
        status.talking_s.sort_unstable_by(|left, right| right.cmp(left));
        status.talking_s.truncate(DURATIONS_MAX);
        status.wrap_left_s.sort_unstable();
        status.wrap_left_s.truncate(DURATIONS_MAX);
        status
    }

    /// Lists unanswered tickets in the order of service, and then answered ones.
    fn ticket_summaries(&self, clock: Clock) -> Vec<TicketSummary> {
        let mut places = Vec::new();
        for (name, line) in &self.tickets.lines {
            let priority_s = self.rules.setting(name, |queue| queue.priority_s);
            let first = line.waiters.iter().take(ROWS_MAX);
            places.extend(first.map(|waiter| waiter.place.clone().ahead_by(priority_s)));
        }
        places.sort();
        let unanswered = places.iter().filter_map(|place| self.tickets.get(&place.id));
        let entries = unanswered.chain(self.tickets.iter().filter(|entry| entry.is_answered()));
        entries.take(ROWS_MAX).map(|entry| self.ticket_summary(entry, clock)).collect()
    }

    pub(super) fn ticket_summary(&self, entry: &Entry, clock: Clock) -> TicketSummary {
        let state = match entry.assignment {
            Some(assignment) => assignment.state.label(),
            None if entry.is_offerable() => "waiting",
            None => "suspended",
        };
        let wait_end = entry.answered_at.filter(|_| entry.is_answered()).unwrap_or(clock.unix_ms);
        TicketSummary {
            ticket: entry.ticket.id.clone(),
            queue: entry.ticket.queue.clone(),
            channel: entry.ticket.channel.clone(),
            state: state.to_owned(),
            waited_s: Clock { unix_ms: wait_end, ..clock }.seconds_since(entry.ticket.entered_at),
            agent: entry.assignment.map(|assignment| self.roster.name(assignment.agent).to_owned()),
        }
    }

    fn agent_summary(&self, agent: &Agent) -> AgentSummary {
        let skills = agent.claims.iter().flat_map(|claims| claims.skills.keys());
        let unknown = skills.filter(|skill| !self.rules.centre.has_skill(skill));
        AgentSummary {
            agent: agent.name.to_string(),
            status: agent.status.label().to_owned(),
            reason: agent.reason.clone(),
            items: to_u32(agent.items.len()),
            unknown_skills: unknown.cloned().collect(),
        }
    }
}
