//! The life of a ticket of any channel: offer, answer, release and end.

use proto::centre::VOICE;
use proto::control::Queue;
use proto::time::Duration;
use serde::Serialize;

use super::agent::{Agent, Item, ItemState};
use super::line::LineId;
use super::tickets::{Assignment, Entry, Holder, Offer};
use super::{Router, Slot, Timer, label, millis};
use crate::centre::{Order, Refusal};

/// How long a program may take to report that an offer has begun or ended.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause in a ticket's offers after one without a reply, so that it cannot occupy an agent.
const NO_REPLY_PAUSE: Duration = Duration::from_secs(10);
pub(super) const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The key of a ticket's `data`.
const IS_SILENT: &str = "is_silent";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OfferResult {
    Answered,
    Missed,
    Declined,
    NoPhone,
    Void,
    NoReply,
    Abandoned,
}

impl Router {
    pub(super) fn change_ticket<T>(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut Self, &mut Entry) -> T,
    ) -> Option<T> {
        let mut entry = self.tickets.take(id)?;
        let result = change(self, &mut entry);
        self.store_ticket(entry);
        Some(result)
    }

    pub(super) fn agent_of(&self, entry: &Entry) -> Option<&str> {
        entry.assignment.map(|assignment| self.roster.name(assignment.agent))
    }

    /// Updates all that follows from an entry: its agent's item, its service, its timer and the indexes.
    pub(super) fn store_ticket(&mut self, mut entry: Box<Entry>) {
        self.settle_outbound(&mut entry);
        if let Some(assignment) = entry.assignment
            && let Some(agent) = self.change_agent(assignment.agent)
        {
            agent.put_item(Item {
                until: assignment.until,
                is_accepted: assignment.is_accepted,
                answered_at: (entry.answered_at)
                    .filter(|_| assignment.offer.is_none() && !entry.parties.is_dialling()),
                is_recording_paused: entry.is_recording_paused,
                capture: entry.capture,
                parties: entry.parties.clone(),
                ..Item::new(entry.ticket.clone(), assignment.state, assignment.since)
            });
        }
        if !entry.is_over {
            self.update_service(&mut entry);
        }
        if (entry.is_offerable() && !entry.is_over) || self.has_awaited_agents {
            self.request_matching();
        }
        let deadline = entry.next_deadline();
        self.timers.set(Timer::Ticket(entry.id.clone()), &mut entry.timer, deadline);
        self.tickets.insert(entry);
    }

    pub(super) fn start_offer(&mut self, entry: &mut Entry, slot: Slot) {
        let number = self.next_offer;
        self.next_offer = number.wrapping_add(1);
        self.assign_offer(entry, slot, number, self.clock.unix_ms);
        let new_link = self.find_link_for_call(entry, slot);
        entry.holder = new_link.map_or(entry.holder, Holder::Program);
        let Holder::Program(link) = entry.holder else { return };
        if let Some(offer) = entry.offer_mut() {
            offer.deadline = self.clock.now + REPLY_TIMEOUT;
        }
        let Some(agent) = self.roster.get(slot) else { return };
        let order = Order::Offer {
            offer: number,
            agent: agent.name.to_string(),
            phone: agent.phone(),
            mask: agent.is_masked(),
            ring_s: self.rules.setting(&entry.ticket.queue, Queue::ring_seconds),
        };
        match new_link {
            Some(_) => self.start_call(link, entry, order),
            None => self.send_order(link, &entry.id, order),
        }
    }

    pub(super) fn assign_offer(&self, entry: &mut Entry, agent: Slot, number: u64, since: u64) {
        let until = since + millis(self.rules.setting(&entry.ticket.queue, Queue::ring_seconds));
        let deadline = self.clock.instant(until);
        entry.assignment = Some(Assignment {
            agent,
            state: ItemState::Offered,
            since,
            until: Some(until),
            is_accepted: false,
            offer: Some(Offer {
                number,
                deadline,
                rings_until: deadline,
                is_confirmed: false,
                is_declined: false,
            }),
        });
    }

    /// Ends the ticket's offer, if it has one, and frees the agent.
    pub(super) fn end_offer(&mut self, entry: &mut Entry, result: OfferResult) {
        let Some(assignment) = entry.assignment.take_if(|held| held.offer.is_some()) else {
            return;
        };
        let is_declined = assignment.offer.is_some_and(|offer| offer.is_declined);
        // Its service answers a silent offer, so the result says nothing about the agent.
        let is_silent =
            entry.ticket.call.is_none() && entry.ticket.data.get(IS_SILENT) == Some(&true.into());
        let has_lapsed = is_silent && result == OfferResult::Missed;
        let result = match result {
            OfferResult::Answered | OfferResult::Abandoned => result,
            _ if has_lapsed => OfferResult::Void,
            _ if is_declined => OfferResult::Declined,
            _ => result,
        };
        *self.offer_counts.entry(label(result)).or_default() += 1;
        let name = self.roster.name(assignment.agent);
        if has_lapsed
            || matches!(result, OfferResult::Missed | OfferResult::Declined | OfferResult::NoPhone)
        {
            entry.has_last_agent_failed |= entry.ticket.last_agent.as_deref() == Some(name);
        }
        if let Some(service) = &mut entry.service {
            service.history.add_offer(name, assignment.since, result);
        }
        if result != OfferResult::Answered {
            self.take_item(assignment.agent, &entry.id);
        } else if let Some(line) = self.tickets.lines.get_mut(&LineId::of(&entry.ticket)) {
            line.record_answer(self.clock.now);
        }
        if !is_silent || result != OfferResult::Answered {
            self.count_offer_result(assignment.agent, result);
        }
        // The next offer goes to a colleague, if one is free.
        let unix_ms = self.clock.unix_ms;
        if has_lapsed && let Some(agent) = self.change_agent(assignment.agent) {
            agent.idle_since = unix_ms;
        }
    }

    /// Records that an agent has the ticket, whoever had it before.
    pub(super) fn assign(&mut self, entry: &mut Entry, agent: Slot, state: ItemState, since: u64) {
        match entry.assignment {
            Some(old) if old.agent == agent => self.end_offer(entry, OfferResult::Answered),
            _ => self.unassign(entry),
        }
        let since =
            entry.assignment.filter(|old| old.state == state).map_or(since, |old| old.since);
        entry.answered_at.get_or_insert(since);
        if let Some(service) = &mut entry.service {
            service.history.set_state(Some(state), since);
        }
        entry.assignment =
            Some(Assignment { agent, state, since, until: None, is_accepted: true, offer: None });
    }

    /// Returns the ticket to its place in the queue, without a miss or a wrap-up.
    pub(super) fn unassign(&mut self, entry: &mut Entry) {
        self.end_offer(entry, OfferResult::Void);
        let Some(assignment) = entry.assignment.take() else { return };
        let unix_ms = self.clock.unix_ms;
        entry.waiting_since = unix_ms;
        if let Some(service) = &mut entry.service {
            service.history.set_state(None, unix_ms);
        }
        self.take_item(assignment.agent, &entry.id);
        if let Some(agent) = self.change_agent(assignment.agent) {
            agent.idle_since = unix_ms;
        }
    }

    /// Drops the ticket. An agent who had answered it begins wrap-up.
    pub(super) fn finish(&mut self, entry: &mut Entry) {
        self.end_offer(entry, OfferResult::Abandoned);
        entry.is_over = true;
        if let Some(assignment) = entry.assignment.take() {
            let code = entry.disposition.as_deref();
            self.begin_wrap_up(assignment.agent, entry.ticket.clone(), code, false);
        }
    }

    pub(super) fn refuse(&mut self, entry: &mut Entry, reason: Refusal) {
        match entry.holder {
            Holder::Program(link) => {
                self.send_order(link, &entry.id, Order::Refuse { reason });
                self.finish(entry);
            }
            Holder::Service(_) => self.end_service_ticket(entry, reason.label(), "queue", None),
        }
    }

    /// Keeps the ticket for another holder, unless one has it already.
    pub(super) fn release(&mut self, holder: Holder, id: &str) {
        self.change_ticket(id, |router, entry| {
            if entry.holder != holder || entry.released_until.is_some() {
                return;
            }
            let now = router.clock.now;
            // No other node resumes a call whose customer had not answered.
            let timeout = if entry.parties.is_dialling() { REPLY_TIMEOUT } else { RELEASE_TIMEOUT };
            entry.released_until = Some(now + timeout);
            match entry.offer_mut() {
                // The phone may still ring, and the program's next node reports that.
                Some(offer) if matches!(holder, Holder::Program(_)) => {
                    offer.deadline = offer.deadline.min(now + REPLY_TIMEOUT);
                }
                _ => router.end_offer(entry, OfferResult::Void),
            }
        });
    }

    pub(super) fn handle_ticket_timeout(&mut self, id: &str) {
        let now = self.clock.now;
        self.change_ticket(id, |router, entry| {
            entry.paused_until.take_if(|until| *until <= now);
            router.keep_unreachable_call(entry);
            if let Some(offer) = entry.offer().filter(|offer| offer.deadline <= now) {
                router.expire_offer(entry, offer.number);
            }
            if entry.released_until.is_some_and(|until| until <= now) {
                router.count_refusal("holder_lost");
                if entry.parties.is_dialling() {
                    return router.unassign(entry);
                }
                // An agent who has left too may go on at another router, which reports the wrap-up.
                let agent = entry.assignment.and_then(|held| router.roster.get(held.agent));
                if agent.is_some_and(|agent| !agent.is_connected()) {
                    router.unassign(entry);
                }
                router.finish(entry);
            }
        });
    }

    fn expire_offer(&mut self, entry: &mut Entry, offer: u64) {
        let agent = entry.assignment.and_then(|assignment| self.roster.get(assignment.agent));
        let is_call = |item: &Item| item.state != ItemState::WrapUp && item.ticket.channel == VOICE;
        let is_attentive = |agent: &Agent| agent.is_connected() && !agent.items.iter().any(is_call);
        let result = match entry.holder {
            _ if entry.released_until.is_some() => OfferResult::Void,
            Holder::Program(link) => {
                self.send_order(link, &entry.id, Order::Withdraw { offer, is_declined: false });
                entry.paused_until = Some(self.clock.now + NO_REPLY_PAUSE);
                OfferResult::NoReply
            }
            Holder::Service(_) if agent.is_some_and(is_attentive) => OfferResult::Missed,
            Holder::Service(_) => OfferResult::Void,
        };
        self.end_offer(entry, result);
    }
}
