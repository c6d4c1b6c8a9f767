//! Chooses the next ticket and its agent.
//!
//! A pass runs only after a change that could allow an offer, or when a step opens. It works out
//! once for each class of tickets who may take them, so a class that nobody can serve costs the
//! same whatever its size. The first servable tickets of the classes then compete in one order.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use proto::centre::VOICE;
use proto::time::{Duration, Instant};

use super::agent_set::AgentSet;
use super::blending::AwaitedAgents;
use super::line::{Place, channel_rank};
use super::rules::QueueRules;
use super::tickets::{Candidate, Class};
use super::{Router, Slot, millis};

/// The changes within this time share one pass.
const PASS_INTERVAL: Duration = Duration::from_millis(10);
const OFFERS_PER_PASS_MAX: usize = 64;

/// A step whose calendar is open, with the available agents who fit it. There is at least one.
#[derive(Debug)]
pub(super) struct StaffedStep {
    pub(super) index: usize,
    pub(super) opens_after_ms: u64,
    pub(super) agents: AgentSet,
}

/// The first ticket of a class that a free agent may take.
struct Match {
    place: Place,
    /// The place among the tickets of all queues.
    order: Place,
    /// The free agents to choose from.
    agents: AgentSet,
}

struct Pass {
    offers: usize,
    /// The time until waiting alone allows another offer.
    next_in_ms: Option<u64>,
    /// For the current channel.
    awaited: AwaitedAgents,
}

impl Pass {
    fn repeat_in(&mut self, ms: u64) {
        self.next_in_ms = Some(self.next_in_ms.map_or(ms, |next| next.min(ms)));
    }
}

impl Router {
    pub(super) fn request_matching(&mut self) {
        self.match_at = Some(self.clock.now);
    }

    pub(super) fn next_matching(&self) -> Option<Instant> {
        self.match_at.map(|at| at.max(self.match_not_before))
    }

    /// Runs a pass if one is due.
    pub(super) fn make_offers(&mut self) {
        let now = self.clock.now;
        if self.next_matching().is_none_or(|at| at > now) {
            return;
        }
        let mut pass = Pass { offers: 0, next_in_ms: None, awaited: AwaitedAgents::default() };
        self.has_awaited_agents = false;
        let mut channels: Vec<String> = self.tickets.channels.keys().cloned().collect();
        channels.sort_by_key(|channel| channel_rank(channel));
        for channel in &channels {
            self.offer_channel(channel, &mut pass);
        }
        self.match_not_before = now + PASS_INTERVAL;
        self.match_at = pass.next_in_ms.map(|ms| now + Duration::from_millis(ms));
    }

    fn offer_channel(&mut self, channel: &str, pass: &mut Pass) {
        let has_free_agents = |router: &Self| {
            let pool = router.roster.pools.get(channel);
            let agents = pool.map(|it| if channel == VOICE { &it.reachable } else { &it.free });
            agents.is_some_and(|agents| !agents.is_empty())
        };
        if !has_free_agents(self) || pass.offers == OFFERS_PER_PASS_MAX {
            return;
        }
        pass.awaited = self.find_awaited_agents(channel);
        self.has_awaited_agents |= !pass.awaited.is_empty();
        let mut heads: BTreeMap<Place, (Arc<Class>, Place)> = BTreeMap::new();
        for (class, candidates) in self.tickets.channels.get(channel).into_iter().flatten() {
            if let Some(head) = self.first_match(channel, class, candidates.iter(), pass) {
                heads.insert(head.order, (class.clone(), head.place));
            }
        }
        while has_free_agents(self)
            && let Some((order, (class, place))) = heads.pop_first()
        {
            // Earlier offers may have taken the agents that this ticket had.
            let classes = self.tickets.channels.get(channel);
            let Some(candidates) = classes.and_then(|classes| classes.get(&class)) else {
                continue;
            };
            let rest = candidates.range((Bound::Included(&place), Bound::Unbounded));
            let Some(head) = self.first_match(channel, &class, rest, pass) else { continue };
            if head.order == order {
                let Some(agent) = self.choose(&head.agents) else { continue };
                self.change_ticket(&place.id, |router, entry| router.start_offer(entry, agent));
                self.settle_agents();
                pass.offers += 1;
                if pass.offers == OFFERS_PER_PASS_MAX {
                    return pass.repeat_in(0);
                }
            }
            heads.insert(head.order, (class, head.place));
        }
    }

    fn first_match<'a>(
        &self,
        channel: &str,
        class: &Class,
        candidates: impl Iterator<Item = (&'a Place, &'a Candidate)>,
        pass: &mut Pass,
    ) -> Option<Match> {
        let pool = self.roster.pools.get(channel)?;
        let free = if class.kind.is_for_colleague { &pool.reachable } else { &pool.free };
        let queue = self.rules.queues.get(&class.queue)?;
        if class.agent.is_none() && !queue.skilled.intersects(free) {
            return None;
        }
        let steps = self.staffed_steps(channel, class, queue);
        // The steps with free agents, each with the latest entry of a ticket that one of them may get.
        let usable = Vec::from_iter(steps.iter().filter_map(|step| {
            let latest = match pass.awaited.is_empty() {
                true => step.agents.intersects(free).then_some(u64::MAX),
                false => (step.agents.intersection(free).iter())
                    .map(|slot| pass.awaited.latest_entry(slot, class))
                    .max(),
            };
            Some((step, latest?))
        }));
        if usable.is_empty() {
            return None;
        }
        for (place, candidate) in candidates {
            let allowed = usable.iter().filter(|(_, latest)| candidate.entered_at <= *latest);
            let mut allowed = allowed.map(|(step, _)| step);
            let Some(least_wait_ms) = allowed.clone().map(|step| step.opens_after_ms).min() else {
                continue;
            };
            let waited_ms = self.clock.unix_ms.saturating_sub(candidate.entered_at);
            if waited_ms < least_wait_ms {
                pass.repeat_in(least_wait_ms - waited_ms);
                continue;
            }
            let may_take = |slot: Slot| {
                free.contains(slot)
                    && candidate.entered_at <= pass.awaited.latest_entry(slot, class)
            };
            let agents = match self.reserved_for(candidate, waited_ms, queue, &steps) {
                Some(agent) if may_take(agent) => AgentSet::from_iter([agent]),
                Some(_) => {
                    pass.repeat_in(millis(queue.config.last_agent_seconds()) - waited_ms);
                    continue;
                }
                None => {
                    let step = allowed.find(|step| step.opens_after_ms <= waited_ms)?;
                    let agents = step.agents.intersection(free);
                    match pass.awaited.is_empty() {
                        true => agents,
                        false => agents.iter().filter(|slot| may_take(*slot)).collect(),
                    }
                }
            };
            let order = place.clone().ahead_by(queue.config.priority_s);
            return Some(Match { place: place.clone(), order, agents });
        }
        None
    }

    /// Returns the steps that can lead to an offer. The first of them opens at once.
    pub(super) fn staffed_steps(
        &self,
        channel: &str,
        class: &Class,
        queue: &QueueRules,
    ) -> Vec<StaffedStep> {
        let Some(pool) = self.roster.pools.get(channel) else { return Vec::new() };
        let mut qualified = pool.available.clone();
        for skill in &class.require {
            qualified = self.roster.with_skill(qualified, skill);
        }
        if qualified.is_empty() {
            return Vec::new();
        }
        if let Some(name) = &class.agent {
            let slot = self.roster.find(name).filter(|slot| qualified.contains(*slot));
            let agents = slot.map(|slot| AgentSet::from_iter([slot]));
            return Vec::from_iter(agents.map(|agents| StaffedStep {
                index: 0,
                opens_after_ms: 0,
                agents,
            }));
        }
        let speakers = class
            .language_skill
            .as_ref()
            .map(|skill| self.roster.with_skill(qualified.clone(), skill));
        let mut steps = Vec::new();
        for (index, step) in queue.steps.iter().enumerate().filter(|(_, step)| step.is_open) {
            let among = speakers.as_ref().filter(|_| !step.config.any_language);
            let among = among.unwrap_or(&qualified);
            if among.intersects(&step.skilled) {
                let opens_after_ms = if steps.is_empty() { 0 } else { millis(step.config.after_s) };
                let agents = among.intersection(&step.skilled);
                steps.push(StaffedStep { index, opens_after_ms, agents });
            }
        }
        steps
    }

    /// Returns the last agent while that agent has the ticket alone.
    pub(super) fn reserved_for(
        &self,
        candidate: &Candidate,
        waited_ms: u64,
        queue: &QueueRules,
        steps: &[StaffedStep],
    ) -> Option<Slot> {
        let is_early = waited_ms < millis(queue.config.last_agent_seconds());
        let slot = self.roster.find(candidate.last_agent.as_ref().filter(|_| is_early)?)?;
        let mut open = steps.iter().filter(|step| step.opens_after_ms <= waited_ms);
        open.any(|step| step.agents.contains(slot)).then_some(slot)
    }

    fn choose(&self, agents: &AgentSet) -> Option<Slot> {
        let agents = agents.iter().filter_map(|slot| Some((slot, self.roster.get(slot)?)));
        let best =
            agents.min_by_key(|(_, agent)| (agent.items.len(), agent.idle_since, &agent.name));
        best.map(|(slot, _)| slot)
    }
}
