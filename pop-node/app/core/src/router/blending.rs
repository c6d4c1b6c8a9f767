//! Keeps new chats from prolonging the wait of a caller whose agent has a chat.
//!
//! Such an agent gets only the chats that entered before the caller. There are finitely many, so the agent
//! becomes free for calls, and a chat is held back only while an earlier caller waits.

use std::collections::BTreeMap;

use proto::centre::VOICE;

use super::agent_set::AgentSet;
use super::tickets::Class;
use super::{Router, Slot};

/// The agents whom only other channels keep from a waiting caller, each with the time at which the first entered.
#[derive(Debug, Default)]
pub(super) struct AwaitedAgents(BTreeMap<Slot, u64>);

impl AwaitedAgents {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the latest `entered_at` of a ticket of the class that the agent may be offered.
    pub(super) fn latest_entry(&self, slot: Slot, class: &Class) -> u64 {
        let caller = self.0.get(&slot).filter(|_| !class.kind.is_non_blocking);
        caller.copied().unwrap_or(u64::MAX)
    }
}

impl Router {
    /// Considers the agents who are free on the channel, if it blocks calls.
    pub(super) fn find_awaited_agents(&self, channel: &str) -> AwaitedAgents {
        let mut awaited = AwaitedAgents::default();
        let pools = self.roster.pools.get(VOICE).zip(self.roster.pools.get(channel));
        let Some((calls, own)) = pools.filter(|_| self.rules.centre.blocks(channel, VOICE)) else {
            return awaited;
        };
        let reachable = own.free.intersection(&calls.reachable);
        let blocked: AgentSet = reachable.iter().filter(|it| !calls.free.contains(*it)).collect();
        let classes = self.tickets.channels.get(VOICE).filter(|_| !blocked.is_empty());
        // Nobody waits on the line for a call-back, which may be hours old.
        for (class, callers) in classes.into_iter().flatten().filter(|it| !it.0.kind.is_callback) {
            let Some(queue) = self.rules.queues.get(&class.queue) else { continue };
            let Some(first) = callers.values().map(|it| it.entered_at).min() else { continue };
            let waited_ms = self.clock.unix_ms.saturating_sub(first);
            let steps = self.staffed_steps(VOICE, class, queue);
            for step in steps.iter().filter(|step| step.opens_after_ms <= waited_ms) {
                for slot in step.agents.intersection(&blocked).iter() {
                    let since = awaited.0.entry(slot).or_insert(first);
                    *since = first.min(*since);
                }
            }
        }
        awaited
    }
}
