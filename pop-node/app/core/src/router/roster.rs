//! All agents, indexed by name, skill and channel.

use std::collections::BTreeMap;
use std::sync::Arc;

use pop_core::token::Claims;
use proto::centre::LANGUAGE_PREFIX;
use proto::control::Centre;

use super::agent::{Agent, channels};
use super::agent_set::AgentSet;
use super::{Name, Slot};

/// A limit on logins. Agents who are known only from a ticket are bounded by the tickets.
pub(super) const AGENTS_MAX: usize = 5_000;
pub(super) const SKILLS_MAX: usize = 4_096;
pub(super) const CHANNELS_MAX: usize = 64;

/// The agents of one channel. Each set is within the one before it.
#[derive(Debug, Default)]
pub(super) struct Pool {
    capable: AgentSet,
    pub(super) available: AgentSet,
    /// Those who are free, or busy only because of other items.
    pub(super) reachable: AgentSet,
    pub(super) free: AgentSet,
}

#[derive(Debug, Default)]
pub(super) struct Roster {
    agents: Vec<Option<Agent>>,
    unused: Vec<Slot>,
    slots: BTreeMap<Name, Slot>,
    /// Who has each skill, at any level.
    skills: BTreeMap<String, AgentSet>,
    pub(super) pools: BTreeMap<String, Pool>,
}

impl Roster {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn find(&self, name: &str) -> Option<Slot> {
        self.slots.get(name).copied()
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Agent> {
        self.agents.get(slot)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> Option<&mut Agent> {
        self.agents.get_mut(slot)?.as_mut()
    }

    pub(super) fn named(&self, name: &str) -> Option<&Agent> {
        self.get(self.find(name)?)
    }

    pub(super) fn name(&self, slot: Slot) -> &str {
        self.get(slot).map_or("", |agent| &agent.name)
    }

    /// Returns the agents in the order of their names.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Slot, &Agent)> {
        self.slots.values().filter_map(|slot| Some((*slot, self.get(*slot)?)))
    }

    pub(super) fn find_or_add(&mut self, name: &str, unix_ms: u64) -> Slot {
        if let Some(slot) = self.find(name) {
            return slot;
        }
        let name = Name::from(name);
        let slot = self.unused.pop().unwrap_or(self.agents.len());
        let agent = Some(Agent::new(name.clone(), unix_ms));
        match self.agents.get_mut(slot) {
            Some(unused) => *unused = agent,
            None => self.agents.push(agent),
        }
        self.slots.insert(name, slot);
        slot
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        self.set_claims(slot, None);
        if let Some(agent) = self.agents.get_mut(slot).and_then(Option::take) {
            self.slots.remove(&agent.name);
            self.unused.push(slot);
        }
    }

    /// Returns those of `agents` who have the skill.
    pub(super) fn with_skill(&self, mut agents: AgentSet, skill: &str) -> AgentSet {
        agents.retain(self.skills.get(skill).unwrap_or(&AgentSet::default()));
        agents
    }

    /// Returns the languages that an agent of any of the groups speaks.
    pub(super) fn languages(&self, groups: &[AgentSet]) -> Vec<String> {
        let skills = self.skills.range(LANGUAGE_PREFIX.to_owned()..);
        let languages = skills
            .map_while(|(skill, holders)| Some((skill.strip_prefix(LANGUAGE_PREFIX)?, holders)));
        let spoken =
            languages.filter(|(_, holders)| groups.iter().any(|it| it.intersects(holders)));
        spoken.map(|(language, _)| language.to_owned()).collect()
    }

    pub(super) fn has_room_for(&self, claims: &Claims) -> bool {
        let skills = claims.skills.keys().filter(|skill| !self.skills.contains_key(*skill));
        let channels = channels(claims).filter(|(channel, _)| !self.pools.contains_key(*channel));
        (self.len() < AGENTS_MAX || self.find(&claims.sub).is_some())
            && self.skills.len() + skills.count() <= SKILLS_MAX
            && self.pools.len() + channels.count() <= CHANNELS_MAX
    }

    /// Replaces the claims. The agent is in no pool's `available` until `update_pools`.
    pub(super) fn set_claims(&mut self, slot: Slot, claims: Option<Arc<Claims>>) {
        let Some(agent) = self.agents.get_mut(slot).and_then(Option::as_mut) else { return };
        for skill in agent.claims.iter().flat_map(|old| old.skills.keys()) {
            let Some(holders) = self.skills.get_mut(skill) else { continue };
            holders.set(slot, false);
            if holders.is_empty() {
                self.skills.remove(skill);
            }
        }
        self.pools.retain(|_, pool| {
            for set in [&mut pool.capable, &mut pool.available, &mut pool.reachable, &mut pool.free]
            {
                set.set(slot, false);
            }
            !pool.capable.is_empty()
        });
        agent.claims = claims;
        let Some(claims) = &agent.claims else { return };
        for (skill, _) in claims.skills.iter().filter(|(_, level)| **level > 0) {
            self.skills.entry(skill.clone()).or_default().set(slot, true);
        }
        for (channel, _) in channels(claims) {
            self.pools.entry(channel.to_owned()).or_default().capable.set(slot, true);
        }
    }

    /// Returns whether a pool changed.
    pub(super) fn update_pools(&mut self, slot: Slot, centre: &Centre, unix_ms: u64) -> bool {
        let Some(agent) = self.agents.get(slot).and_then(Option::as_ref) else { return false };
        let mut has_changed = false;
        for (channel, pool) in &mut self.pools {
            let is_available = agent.why_unavailable(channel, unix_ms).is_none();
            let is_free = is_available && agent.why_busy(channel, centre).is_none();
            has_changed |= pool.available.set(slot, is_available);
            let is_reachable = is_available && agent.why_unreachable(channel).is_none();
            has_changed |= pool.reachable.set(slot, is_reachable);
            has_changed |= pool.free.set(slot, is_free);
        }
        has_changed
    }
}
