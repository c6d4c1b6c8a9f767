//! The tickets of calls. The program's word about its ticket always wins over the router's.
//!
//! While a program moves, two nodes can have it. The new one takes the ticket over, and what the old
//! one puts afterwards counts only if the new one loses the call in turn.

use std::sync::Arc;

use super::agent::ItemState;
use super::assignment::{OfferResult, REPLY_TIMEOUT};
use super::tickets::{Entry, FormerLink, Holder};
use super::{LinkId, Output, Router, millis};
use crate::centre::{CallState, CallTicket, FromRouter, OfferFailure, Order};

impl Router {
    pub(super) fn send_order(&mut self, link: LinkId, ticket: &str, order: Order) {
        let message = FromRouter::Order { ticket: ticket.to_owned(), order };
        self.outputs.push_back(Output::Send(link, message));
    }

    pub(super) fn put_call(&mut self, link: LinkId, put: Box<CallTicket>) {
        let id = put.ticket.id.clone();
        if self.tickets.get(&id).is_some_and(|entry| entry.service.is_some()) {
            self.change_ticket(&id, |router, entry| {
                router.end_service_ticket(entry, "conflict", "queue", None);
            });
        }
        // The order was lost with the caller's POP, and the call was resumed from before it.
        if let Some(order) = self.tickets.final_orders.remove(id.as_str())
            && matches!(put.state, CallState::Active { .. } | CallState::Held { .. })
        {
            return self.send_order(link, &id, order);
        }
        self.drop_claims(&id);
        let Some(mut entry) = self.tickets.take(&id).or_else(|| self.admit_call(link, &put)) else {
            return;
        };
        let is_moving = entry.holder != Holder::Program(link);
        if is_moving && self.is_stale(&entry, link, &put) {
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
            entry.last_order = None;
        }
        self.apply_call(&mut entry, *put, is_moving);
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

    /// Returns whether a `Put` from another link comes from a node that has lost the call.
    fn is_stale(&self, entry: &Entry, link: LinkId, put: &CallTicket) -> bool {
        let is_held = entry.released_until.is_none()
            && matches!(entry.holder, Holder::Program(holder) if self.links.contains(&holder));
        let is_former = entry.former.as_ref().is_some_and(|former| former.link == link);
        is_held && !entry.is_suspended && (is_former || put.state == CallState::Suspended)
    }

    /// Applies the former link's `Put` if the holder has lost the call.
    pub(super) fn return_to_former_link(&mut self, id: &str) {
        let is_due = self.tickets.get(id).is_some_and(|entry| {
            let put = entry.former.as_ref().and_then(|former| former.put.as_ref());
            put.is_some_and(|put| {
                entry.released_until.is_some()
                    || (entry.is_suspended && put.state != CallState::Suspended)
            })
        });
        let mut former = None;
        if is_due {
            self.change_ticket(id, |_, entry| former = entry.former.take());
        }
        if let Some(FormerLink { link, put: Some(put) }) = former
            && self.links.contains(&link)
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
        // A node that has reconnected removes the tickets of its closed link.
        let may_remove = self.tickets.get(id).is_none_or(|entry| match entry.holder {
            Holder::Program(holder) => {
                holder == link || entry.released_until.is_some() || !self.links.contains(&holder)
            }
            Holder::Service(_) => false,
        });
        if !may_remove {
            return self.forget_former_link(link, id);
        }
        if let Some((order @ (Order::End | Order::Transfer { .. }), _)) =
            self.tickets.get(id).and_then(|entry| entry.last_order.clone())
        {
            self.tickets.final_orders.insert(id.into(), order);
        }
        self.change_ticket(id, Self::finish);
        self.end_claims(id);
        self.tickets.remember_end(id.into(), None);
    }

    pub(super) fn release_call(&mut self, link: LinkId, id: &str) {
        self.forget_former_link(link, id);
        self.release(Holder::Program(link), id);
    }

    fn forget_former_link(&mut self, link: LinkId, id: &str) {
        self.change_ticket(id, |_, entry| {
            entry.former.take_if(|former| former.link == link);
        });
    }
}
