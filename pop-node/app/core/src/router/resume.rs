//! Restores an agent from the last `agent` message of another router, and keeps `unconfirmed` items.
//!
//! That message cannot be verified. It can change only that agent, and never assigns a ticket.
//!
//! In a partition an agent's call may go on where this router cannot see it, and not every phone refuses
//! a second call. Such an item therefore lasts until the partition is over or the agent says `done`.

use std::sync::Arc;

use proto::centre::VOICE;
use proto::control::Queue;
use proto::time::Duration;

use super::agent::{Activity, Agent, INTERVAL_MAX_MS, ITEMS_MAX, Item, ItemState, Status};
use super::assignment::OfferResult;
use super::protocol::{Resume, ResumedItem};
use super::tickets::{Entry, Holder};
use super::{Name, Router, Slot, millis};
use crate::centre::Order;

/// How long an item waits for its program or service to reach this router, also after a partition.
const UNCONFIRMED_MS: u64 = 15_000;
/// How long a link may be down before its router learns of it.
const LOSS_NOTICED_MS: u64 = 3_000;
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
        let was_disconnected = agent.status == Status::Offline && agent.reason.is_some();
        // An item may have ended here after the agent chose a status at another router.
        let is_later_status = resume.since.is_some() && agent.since < since;
        if is_current || was_disconnected || is_later_status {
            if agent.since != since {
                agent.set_by = None;
            }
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
        let (state, until) = match resumed.state {
            ItemState::WrapUp if !is_current => return,
            ItemState::WrapUp => {
                (ItemState::WrapUp, resumed.until.unwrap_or(0).min(since + wrap_ms))
            }
            state if self.tickets.ended.contains_key(&id) => {
                if is_current && state != ItemState::Offered {
                    self.begin_wrap_up(slot, ticket, None, true);
                }
                return;
            }
            _ => (ItemState::Unconfirmed, clock.unix_ms + UNCONFIRMED_MS),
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

    pub(super) fn note_partition(&mut self) {
        self.partitioned_until = self.clock.now + Duration::from_millis(UNCONFIRMED_MS);
        self.withdraw_unseen_offers();
    }

    /// A page that was cut off before it got an offer is free at the other router, while another
    /// POP may still reach the agent's phone.
    pub(super) fn withdraw_unseen_offers(&mut self) {
        let unix_ms = self.clock.unix_ms;
        let is_unseen = |item: &&Item| {
            item.state == ItemState::Offered && unix_ms < item.since + LOSS_NOTICED_MS
        };
        let agents = self.roster.iter().filter(|(_, agent)| agent.offline_at.is_some());
        let items = agents.flat_map(|(_, agent)| &agent.items).filter(is_unseen);
        for id in Vec::from_iter(items.map(|item| item.ticket.id.clone())) {
            self.change_ticket(&id, |router, entry| {
                if let (Holder::Program(link), Some(offer), None) =
                    (entry.holder, entry.offer(), entry.released_until)
                {
                    router.send_order(
                        link,
                        &id,
                        Order::Withdraw { offer: offer.number, is_declined: false },
                    );
                    router.end_offer(entry, OfferResult::Void);
                }
            });
        }
    }

    pub(super) fn is_partitioned(&self) -> bool {
        self.clock.now < self.partitioned_until
    }

    /// Returns whether the item may be a call on the other side. An agent who has left needs no record
    /// of it, and brings it back in `resume`.
    fn may_continue_elsewhere(&self, slot: Slot, item: &Item) -> bool {
        let is_here = |agent: &Agent| agent.is_connected() || agent.offline_at.is_some();
        self.is_partitioned()
            && item.ticket.channel == VOICE
            && item.state != ItemState::WrapUp
            && self.roster.get(slot).is_some_and(is_here)
    }

    fn keep_unconfirmed(&mut self, slot: Slot, item: Item) {
        self.claims.insert((item.ticket.id.as_str().into(), slot));
        let until = Some(self.clock.at(self.partitioned_until).unix_ms);
        let deadline = Some(self.partitioned_until);
        if let Some(agent) = self.change_agent(slot) {
            agent.put_item(Item { state: ItemState::Unconfirmed, until, deadline, ..item });
        }
    }

    pub(super) fn expire_item(&mut self, slot: Slot, item: Item) {
        match self.may_continue_elsewhere(slot, &item) {
            true => self.keep_unconfirmed(slot, item),
            false => self.close_item(slot, &item.ticket.id, None),
        }
    }

    /// Leaves the agent an unconfirmed item of a released ticket whose time is up.
    pub(super) fn keep_unreachable_call(&mut self, entry: &mut Entry) {
        let is_due = entry.next_deadline().is_some_and(|deadline| deadline <= self.clock.now);
        let Some(slot) = entry.assignment.map(|assignment| assignment.agent) else { return };
        let item = self.roster.get(slot).and_then(|agent| agent.item(&entry.id)).cloned();
        if let Some(item) = item.filter(|_| is_due && entry.released_until.is_some())
            && self.may_continue_elsewhere(slot, &item)
        {
            self.unassign(entry);
            self.keep_unconfirmed(slot, item);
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
                self.begin_wrap_up(slot, item.ticket, None, true);
            }
        }
    }
}
