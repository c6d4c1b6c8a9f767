//! The rules of matching as a slow search over every ticket and agent, without indexes.

use super::super::agent::{Agent, ItemState, Status};
use super::super::tickets::Entry;
use super::*;

struct Reference<'a> {
    centre: &'a Centre,
    unix_ms: u64,
    /// Each agent with the channels of its items.
    agents: Vec<(&'a Agent, Vec<&'a str>)>,
    /// The indexes of the agents who were just offered something.
    ringing: Vec<usize>,
    /// The calls that have found no agent.
    callers: Vec<&'a Entry>,
}

/// Returns the offers that the router must make now, as tickets and agents.
pub(super) fn offers(router: &Router) -> BTreeMap<String, String> {
    let centre = &*router.rules.centre;
    let agents = router.roster.iter().map(|(_, agent)| {
        (agent, agent.items.iter().map(|item| item.ticket.channel.as_str()).collect())
    });
    let mut reference = Reference {
        centre,
        unix_ms: router.clock.unix_ms,
        agents: agents.collect(),
        ringing: Vec::new(),
        callers: Vec::new(),
    };
    let mut waiting: Vec<_> = router.tickets.iter().filter(|entry| entry.is_offerable()).collect();
    waiting.sort_by_key(|entry| {
        let ticket = &*entry.ticket;
        let priority_s = ticket.priority_s + centre.queues[&ticket.queue].priority_s;
        let channel = ["voice", "chat", "email"].iter().position(|name| *name == ticket.channel);
        (channel, ticket.entered_at - u64::from(priority_s) * 1_000, &ticket.id)
    });
    let mut offers = BTreeMap::new();
    for entry in waiting {
        if let Some(index) = reference.choose(entry) {
            reference.ringing.push(index);
            let (agent, channels) = &mut reference.agents[index];
            channels.push(&entry.ticket.channel);
            offers.insert(entry.ticket.id.clone(), agent.name.to_string());
        } else if entry.ticket.channel == "voice" {
            reference.callers.push(entry);
        }
    }
    offers
}

impl Reference<'_> {
    /// Returns each open step's number with each of its agents.
    fn eligible(&self, ticket: &Ticket) -> Vec<(usize, usize)> {
        let queue = &self.centre.queues[&ticket.queue];
        let waited_s = (self.unix_ms - ticket.entered_at) / 1_000;
        let mut is_staffed = false;
        let mut eligible = Vec::new();
        for (number, step) in queue.steps.iter().enumerate().filter(|(_, step)| self.is_open(step))
        {
            let is_due = !is_staffed || waited_s >= step.after_s.into();
            for (index, (agent, _)) in self.agents.iter().enumerate() {
                if fits(agent, ticket, step) {
                    is_staffed = true;
                    eligible.extend(is_due.then_some((number, index)));
                }
            }
        }
        eligible
    }

    fn choose(&self, entry: &Entry) -> Option<usize> {
        let ticket = &*entry.ticket;
        let queue = &self.centre.queues[&ticket.queue];
        let waited_s = (self.unix_ms - ticket.entered_at) / 1_000;
        let mut eligible = self.eligible(ticket);
        let is_last =
            |index: usize| ticket.last_agent.as_deref() == Some(&self.agents[index].0.name);
        if waited_s < queue.last_agent_seconds().into()
            && !entry.has_last_agent_failed
            && eligible.iter().any(|(_, index)| is_last(*index))
        {
            eligible.retain(|(_, index)| is_last(*index));
        }
        eligible
            .retain(|(_, index)| self.is_free(*index, ticket) && !self.is_awaited(*index, ticket));
        let best = eligible.into_iter().min_by_key(|(number, index)| {
            let (agent, channels) = &self.agents[*index];
            (*number, channels.len(), agent.idle_since, &agent.name)
        });
        best.map(|(_, index)| index)
    }

    fn is_open(&self, step: &QueueStep) -> bool {
        let is_morning = self.unix_ms < START + 120_000;
        step.calendar.is_empty() || (step.calendar == "morning") == is_morning
    }

    fn is_blocked(&self, index: usize, channel: &str) -> bool {
        self.agents[index].1.iter().any(|held| self.centre.blocks(held, channel))
    }

    fn is_awaited(&self, index: usize, ticket: &Ticket) -> bool {
        let awaits = |caller: &&Entry| {
            caller.ticket.entered_at < ticket.entered_at
                && self.eligible(&caller.ticket).iter().any(|(_, agent)| *agent == index)
        };
        self.centre.blocks(&ticket.channel, "voice")
            && self.is_blocked(index, "voice")
            && !self.agents[index].1.contains(&"voice")
            && self.callers.iter().any(awaits)
    }

    fn is_free(&self, index: usize, ticket: &Ticket) -> bool {
        let channel = ticket.channel.as_str();
        let (agent, channels) = &self.agents[index];
        let capacity = agent.claims.as_ref().unwrap().capacity[channel] as usize;
        let is_ringing = self.ringing.contains(&index)
            || agent.items.iter().any(|item| item.state == ItemState::Offered);
        agent.is_connected()
            && (channel == "voice" || !is_ringing)
            && agent.paused_until.is_none()
            && channels.iter().filter(|held| **held == channel).count() < capacity
            && (ticket.transferred_by.is_some() || !self.is_blocked(index, channel))
    }
}

fn fits(agent: &Agent, ticket: &Ticket, step: &QueueStep) -> bool {
    let Some(claims) = &agent.claims else { return false };
    let level = |skill: &str| claims.skills.get(skill).copied().unwrap_or(0);
    let speaks = ticket.language.as_ref().is_none_or(|code| level(&format!("lang.{code}")) > 0);
    let fits_step = step.skills.iter().all(|(skill, least)| level(skill) >= *least)
        && (speaks || step.any_language);
    agent.status == Status::Available
        && claims.capacity[&ticket.channel] > 0
        && ticket.agent.as_ref().map_or(fits_step, |name| *name == *agent.name)
        && ticket.require.iter().all(|skill| level(skill) > 0)
}
