//! The tickets of calls. The state that a program reports always overrides the router's.
//!
//! While a program moves, two nodes can have it. The new one takes the ticket over, and what the old
//! one puts afterwards counts only if the new one loses the call in turn.

use std::sync::Arc;

use proto::centre::result::CONFLICT;

use super::agent::ItemState;
use super::assignment::{OfferResult, REPLY_TIMEOUT};
use super::tickets::{Ending, Entry, FormerLink, Holder};
use super::{LinkId, Output, Router, millis};
use crate::centre::{
    CallState, CallTicket, FromRouter, MonitorMode, OfferFailure, Order, TicketKind,
};

/// Returns whether a `Put` from another link comes from a node that has lost the call.
fn is_stale(entry: &Entry, link: LinkId, put: &CallTicket) -> bool {
    let is_held = entry.released_until.is_none() && !entry.is_suspended;
    is_held && (entry.is_at(link) || put.state == CallState::Suspended)
}

/// Returns whether the node that sent `put` knows the order. One of 0.4.0 reports no `capture`.
const fn can_follow(put: &CallTicket, order: &Order) -> bool {
    put.capture.is_some() || !matches!(order, Order::Monitor { mode: MonitorMode::TakeOver, .. })
}

impl Router {
    pub(super) fn send_order(&mut self, link: LinkId, ticket: &str, order: Order) {
        let message = FromRouter::Order { ticket: ticket.to_owned(), order };
        self.outputs.push_back(Output::Send(link, message));
    }

    pub(super) fn put_call(&mut self, link: LinkId, put: Box<CallTicket>) {
        let id = put.ticket.id.clone();
        // The call was resumed from before its end. Its agent may have the next call already.
        if put.is_ending && self.tickets.get(&id).is_none() {
            return;
        }
        if self.tickets.get(&id).is_some_and(|entry| entry.service.is_some())
            && put.ticket.kind != TicketKind::Callback
        {
            self.change_ticket(&id, |router, entry| {
                router.end_service_ticket(entry, CONFLICT, "queue", None);
            });
        }
        // The order was lost with the caller's POP, and the call was resumed from before it. Several
        // `Put`s can cross the repeated order, while the agent has the next call.
        if let Some(Ending::Call(kept)) = self.tickets.ended.get_mut(id.as_str()) {
            let is_with_agent = matches!(
                put.state,
                CallState::Active { .. } | CallState::Held { .. } | CallState::Recovering { .. }
            );
            kept.take_if(|order| !is_with_agent || !can_follow(&put, order));
            if let Some(order) = kept.clone() {
                return self.send_order(link, &id, order);
            }
        }
        self.drop_claims(&id);
        let Some(mut entry) = self.tickets.take(&id).or_else(|| self.admit_call(link, &put)) else {
            return;
        };
        let is_moving = entry.holder != Holder::Program(link);
        if is_moving && is_stale(&entry, link, &put) {
            entry.former = Some(FormerLink { link, put: Some(put) });
            return self.store_ticket(entry);
        }
        if is_moving {
            entry.former = match entry.holder {
                Holder::Program(link) if entry.released_until.is_none() => {
                    Some(FormerLink { link, put: None })
                }
                _ => None,
            };
            entry.holder = Holder::Program(link);
        }
        let last_order = entry.last_order.take_if(|_| is_moving);
        let last_order = last_order.filter(|(order, _)| can_follow(&put, order));
        self.apply_call(&mut entry, *put, is_moving);
        // The new node may have resumed the call from before the order.
        if let Some((order, _)) = last_order
            && order.ends_ticket()
            && entry.is_answered()
        {
            entry.last_order = Some((order.clone(), self.clock.now));
            self.send_order(link, &id, order);
        }
        self.store_ticket(entry);
        self.report_first_position(&id);
        self.return_to_former_link(&id);
    }

    fn admit_call(&mut self, link: LinkId, put: &CallTicket) -> Option<Box<Entry>> {
        let is_assigned = !matches!(put.state, CallState::Waiting | CallState::Suspended);
        // A program cannot obey a refusal during a conversation. `max_calls` bounds those.
        if !is_assigned && let Err(reason) = self.admit(&put.ticket, put.is_admitted, false) {
            self.count_refusal(reason.label());
            self.send_order(link, &put.ticket.id, Order::Refuse { reason });
            return None;
        }
        let mut entry = Entry::new(Arc::new(put.ticket.clone()), Holder::Program(link));
        // A caller who returns to the queue keeps `entered_at`, and must not time out at once.
        let max_wait_ms = millis(self.rules.setting(&put.ticket.queue, |queue| queue.max_wait_s));
        // A failed offer changes `since` too, but begins no new wait.
        let is_overdue = put.since.saturating_sub(put.ticket.entered_at) >= max_wait_ms;
        if is_overdue || (!is_assigned && put.failed_offer.is_none()) {
            entry.waiting_since = put.since;
        }
        Some(entry)
    }

    /// Applies the former link's `Put` if the holder has lost the call.
    fn return_to_former_link(&mut self, id: &str) {
        let is_due = self.tickets.get(id).is_some_and(|entry| {
            let put = entry.former.as_ref().and_then(|former| former.put.as_ref());
            put.is_some_and(|put| {
                entry.released_until.is_some()
                    || (entry.is_suspended && put.state != CallState::Suspended)
            })
        });
        if is_due
            && let Some(FormerLink { link, put: Some(put) }) =
                self.change_ticket(id, |_, entry| entry.former.take()).flatten()
        {
            self.put_call(link, put);
        }
    }

    fn apply_call(&mut self, entry: &mut Entry, put: CallTicket, has_moved: bool) {
        if *entry.ticket != put.ticket {
            entry.ticket = Arc::new(put.ticket);
        }
        entry.released_until = None;
        entry.paused_until = None;
        entry.is_suspended = put.state == CallState::Suspended;
        entry.is_recording_paused = put.is_recording_paused;
        entry.capture = put.capture;
        // Only a node that reports `capture` reports the answer.
        if put.capture.is_some() {
            entry.answered_at = put.answered_at.map(|at| at.min(self.clock.unix_ms));
        }
        if std::mem::replace(&mut entry.parties, put.parties).consultation
            != entry.parties.consultation
        {
            // The same command is a new one then.
            entry.last_order.take_if(|(order, _)| !matches!(order, Order::End));
        }
        if let Some(failed) = put.failed_offer
            && entry.offer().is_some_and(|offer| offer.number == failed.offer)
        {
            let result = match failed.failure {
                OfferFailure::Missed => OfferResult::Missed,
                OfferFailure::NoPhone => OfferResult::NoPhone,
                OfferFailure::Void => OfferResult::Void,
            };
            self.end_offer(entry, result);
        }
        let since = put.since.min(self.clock.unix_ms);
        let (agent, state, until) = match put.state {
            CallState::Waiting | CallState::Suspended => {
                // The `Put` may have crossed our offer.
                if has_moved || entry.offer().is_none_or(|offer| offer.is_confirmed) {
                    self.unassign(entry);
                }
                return;
            }
            CallState::Offered { agent, offer } => {
                return self.confirm_offer(entry, &agent, offer, since);
            }
            CallState::Active { agent } => (agent, ItemState::Active, None),
            CallState::Held { agent } => (agent, ItemState::Held, None),
            CallState::Recovering { agent, until } => (agent, ItemState::Recovering, Some(until)),
        };
        // After a recovery or a change of hold, the same command is a new one.
        if state != ItemState::Recovering && entry.assignment.is_some_and(|old| old.state != state)
        {
            entry.last_order = None;
        }
        let slot = self.roster.find_or_add(&agent, self.clock.unix_ms);
        self.assign(entry, slot, state, since);
        if let Some(assignment) = &mut entry.assignment {
            assignment.until = until;
        }
    }

    /// Records that the phone rings, also for the offer of another router.
    fn confirm_offer(&mut self, entry: &mut Entry, agent: &str, number: u64, since: u64) {
        if entry.offer().is_none_or(|offer| offer.number != number) {
            self.unassign(entry);
            let slot = self.roster.find_or_add(agent, self.clock.unix_ms);
            self.assign_offer(entry, slot, number, since);
        }
        if let Some(offer) = entry.offer_mut().filter(|offer| !offer.is_declined) {
            offer.is_confirmed = true;
            offer.deadline = offer.rings_until + REPLY_TIMEOUT;
        }
    }

    pub(super) fn remove_call(&mut self, link: LinkId, id: &str) {
        if self.end_called_back(id) {
            return;
        }
        let entry = self.tickets.get(id);
        // A node that has reconnected removes the tickets of its closed link.
        let may_remove = entry.is_none_or(|entry| match entry.holder {
            Holder::Program(holder) => holder == link || entry.released_until.is_some(),
            Holder::Service(_) => false,
        });
        if !may_remove {
            return self.forget_former_link(link, id);
        }
        let order = entry.and_then(|entry| Some(entry.last_order.clone()?.0));
        let order = order.filter(Order::ends_ticket);
        if order.is_some() || !self.tickets.ended.contains_key(id) {
            self.tickets.remember_end(id.into(), Ending::Call(order));
        }
        self.change_ticket(id, Self::finish);
        self.end_claims(id);
    }

    pub(super) fn release_call(&mut self, link: LinkId, id: &str) {
        self.forget_former_link(link, id);
        self.release(Holder::Program(link), id);
        self.return_to_former_link(id);
    }

    fn forget_former_link(&mut self, link: LinkId, id: &str) {
        let former = self.tickets.get(id).and_then(|entry| entry.former.as_ref());
        if former.is_some_and(|former| former.link == link) {
            self.change_ticket(id, |_, entry| entry.former = None);
        }
    }
}
