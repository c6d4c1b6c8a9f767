//! Restores an agent from the last `agent` message of another router.
//!
//! That message is the client's word. It can change only that agent, and never assigns a ticket.

use std::sync::Arc;

use proto::control::Queue;

use super::agent::{Activity, INTERVAL_MAX_MS, ITEMS_MAX, Item, ItemState, Status};
use super::protocol::{Resume, ResumedItem};
use super::{Name, Router, Slot, millis};

/// How long an item waits for its program or service to reach this router.
const UNCONFIRMED_MS: u64 = 15_000;
const AGE_MAX_MS: u64 = 24 * 3_600_000;

impl Router {
    pub(super) fn resume(&mut self, slot: Slot, resume: Resume) {
        let unix_ms = self.clock.unix_ms;
        // A connected agent gets a message in each interval, so this page has slept.
        if resume.now != 0 && unix_ms.saturating_sub(resume.now) > 2 * INTERVAL_MAX_MS {
            return;
        }
        let since = self.bound_time(resume.since);
        let idle_since = self.bound_time(resume.idle_since);
        if self.roster.get(slot).is_some_and(|agent| agent.claims.is_none()) {
            self.report_lost_interval(slot, &resume);
        }
        let Some(agent) = self.change_agent(slot) else { return };
        let is_current = agent.claims.is_none()
            || agent.updated_at.is_none_or(|at| at < resume.now.min(unix_ms));
        // Going offline for lack of a socket is not a change that `resume` must respect.
        if is_current || (agent.status == Status::Offline && agent.reason.is_some()) {
            agent.status = resume.status;
            agent.reason = resume.reason.filter(|_| resume.status == Status::Away);
            agent.since = since;
        }
        if is_current {
            agent.idle_since = idle_since;
            agent.updated_at = Some(resume.now.min(unix_ms));
        }
        for item in resume.items.into_iter().take(ITEMS_MAX) {
            self.resume_item(slot, item, is_current);
        }
    }

    fn bound_time(&self, time: Option<u64>) -> u64 {
        let unix_ms = self.clock.unix_ms;
        time.unwrap_or(unix_ms).clamp(unix_ms.saturating_sub(AGE_MAX_MS), unix_ms)
    }

    /// Reports the interval that was open at the last router, with the id that it has there.
    fn report_lost_interval(&mut self, slot: Slot, resume: &Resume) {
        let since = self.bound_time(resume.interval_since);
        if Some(since) == resume.interval_since {
            let is_busy = resume.items.iter().any(|item| item.state != ItemState::Offered);
            let activity =
                Activity { status: resume.status, reason: resume.reason.clone(), is_busy };
            let end = self.clock.unix_ms.min(since + INTERVAL_MAX_MS);
            self.report_interval(slot, &activity, since..end, true);
        }
    }

    fn resume_item(&mut self, slot: Slot, resumed: ResumedItem, is_current: bool) {
        let clock = self.clock;
        let id = Name::from(resumed.ticket.id.as_str());
        let has_room = (self.roster.get(slot))
            .is_some_and(|agent| agent.item(&id).is_none() && agent.items.len() < ITEMS_MAX);
        let is_held = self.tickets.get(&id).is_some_and(|entry| entry.released_until.is_none());
        if !has_room || is_held {
            return;
        }
        let since = self.bound_time(resumed.since);
        let wrap_ms = millis(self.rules.setting(&resumed.ticket.queue, Queue::wrap_seconds));
        let ticket = Arc::new(resumed.ticket);
        let grace_end = clock.unix_ms + UNCONFIRMED_MS;
        let (state, until) = match resumed.state {
            ItemState::WrapUp if !is_current => return,
            ItemState::WrapUp => {
                (ItemState::WrapUp, resumed.until.unwrap_or(0).min(since + wrap_ms))
            }
            state if self.tickets.ended.contains_key(&id) => {
                if is_current && state != ItemState::Offered {
                    self.begin_wrap_up(slot, ticket, true);
                }
                return;
            }
            ItemState::Unconfirmed => {
                (ItemState::Unconfirmed, resumed.until.unwrap_or(0).min(grace_end))
            }
            _ => (ItemState::Unconfirmed, grace_end),
        };
        if state == ItemState::Unconfirmed {
            self.claims.insert((id, slot));
        }
        let item = Item {
            is_resumed: true,
            is_accepted: resumed.state.is_in_progress(),
            ..Item::new(ticket, state, since)
        };
        if let Some(agent) = self.change_agent(slot) {
            agent.put_item(item.ending_at(until.max(since), clock));
        }
    }

    fn take_claims(&mut self, ticket: &str) -> Vec<(Slot, Item)> {
        let id = Name::from(ticket);
        let claims = self.claims.range((id.clone(), 0)..=(id, Slot::MAX));
        let slots: Vec<Slot> = claims.map(|(_, slot)| *slot).collect();
        slots.into_iter().filter_map(|slot| Some((slot, self.take_item(slot, ticket)?))).collect()
    }

    /// Drops the unconfirmed items of a ticket whose true state is known.
    pub(super) fn drop_claims(&mut self, ticket: &str) {
        self.take_claims(ticket);
    }

    /// Drops the unconfirmed items of a ticket that is over. Answered ones get their wrap-up.
    pub(super) fn end_claims(&mut self, ticket: &str) {
        for (slot, item) in self.take_claims(ticket) {
            if item.is_accepted {
                self.begin_wrap_up(slot, item.ticket, true);
            }
        }
    }
}
