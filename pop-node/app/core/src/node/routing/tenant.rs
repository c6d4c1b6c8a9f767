//! What a node keeps of one tenant in order to tell a new router all of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto::control::{Centre, Queue};
use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::TicketOrder;
use crate::centre::{CallState, CallTicket, Order, Refusal, ToRouter};
use crate::router::LinkId;

/// A router keeps the tickets of a closed link this long, so a `Remove` that was lost with the link is
/// repeated for as long.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// An unused link lasts this much longer than the longest wrap-up. A router ends with its last link, and
/// must first report the end of its agents' intervals and wrap-ups.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Beyond this, the oldest are left to the router's timeout.
const REMOVED_MAX: usize = 10_000;
/// Callers wait this long for a router.
const NO_ROUTER_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Tenant {
    pub(super) link: Option<LinkId>,
    /// The node of the last link.
    pub(super) node: Option<PopId>,
    pub(super) retry_at: Instant,
    pub(super) unrouted_since: Option<Instant>,
    pub(super) used_at: Instant,
    pub(super) sockets: BTreeSet<u64>,
    /// The half and the latest `Put` of each ticket. `max_calls` bounds them.
    tickets: BTreeMap<String, (u64, Box<CallTicket>)>,
    by_half: BTreeSet<(u64, String)>,
    /// Each `Remove` and `Lost`.
    removed: VecDeque<(Instant, ToRouter)>,
}

impl Tenant {
    pub(super) fn record(&mut self, half: u64, message: &ToRouter, now: Instant) {
        match message {
            ToRouter::Put { ticket } => {
                let id = &ticket.ticket.id;
                self.forget(id);
                self.tickets.insert(id.clone(), (half, ticket.clone()));
                self.by_half.insert((half, id.clone()));
            }
            ToRouter::Remove { ticket } | ToRouter::Lost { ticket, .. } => {
                self.forget(ticket);
                if self.removed.len() == REMOVED_MAX {
                    self.removed.pop_front();
                }
                self.removed.push_back((now, message.clone()));
            }
            ToRouter::Release { ticket } => self.forget(ticket),
            ToRouter::Socket { .. }
            | ToRouter::SocketClosed { .. }
            | ToRouter::Partitioned
            | ToRouter::QueryStaffing => {}
        }
    }

    fn forget(&mut self, ticket: &str) {
        if let Some((id, (half, _))) = self.tickets.remove_entry(ticket) {
            self.by_half.remove(&(half, id));
        }
    }

    pub(super) fn half_of(&self, ticket: &str) -> Option<u64> {
        self.tickets.get(ticket).map(|(half, _)| *half)
    }

    pub(super) fn tickets_of(&self, half: u64) -> Vec<String> {
        let range = (half, String::new())..(half + 1, String::new());
        self.by_half.range(range).map(|(_, ticket)| ticket.clone()).collect()
    }

    pub(super) fn count_tickets(&self) -> usize {
        self.tickets.len()
    }

    /// Forgets old removals, and returns whether nothing else is left.
    pub(super) fn expire(&mut self, centre: Option<&Centre>, now: Instant) -> bool {
        while self.removed.front().is_some_and(|(at, _)| *at + RELEASE_TIMEOUT <= now) {
            self.removed.pop_front();
        }
        let queues = centre.into_iter().flat_map(|centre| centre.queues.values());
        let wrap_up =
            Duration::from_secs(queues.map(Queue::wrap_seconds).max().unwrap_or(0).into());
        let is_unused = self.tickets.is_empty() && self.sockets.is_empty();
        is_unused && self.used_at + IDLE_TIMEOUT + wrap_up <= now
    }

    /// Lists what a new link begins with. The router may make offers before it has all, so the tickets
    /// that occupy agents come first, and the rest in the order of service.
    pub(super) fn resubmit(&self, centre: &Centre) -> Vec<ToRouter> {
        let mut tickets: Vec<_> = self.tickets.values().map(|(_, ticket)| ticket.clone()).collect();
        tickets.sort_by_cached_key(|call| {
            let ticket = &call.ticket;
            let queue_s = centre.queues.get(&ticket.queue).map_or(0, |queue| queue.priority_s);
            let head_start_ms = (u64::from(ticket.priority_s) + u64::from(queue_s)) * 1_000;
            let is_waiting = matches!(call.state, CallState::Waiting | CallState::Suspended);
            (is_waiting, ticket.entered_at.saturating_sub(head_start_ms))
        });
        let removed = self.removed.iter().map(|(_, message)| message.clone());
        removed.chain(tickets.into_iter().map(|ticket| ToRouter::Put { ticket })).collect()
    }

    /// Refuses, in place of the missing router, the tickets that may wait no longer.
    pub(super) fn refuse_overdue(
        &self,
        centre: Option<&Centre>,
        unix_ms: u64,
        now: Instant,
    ) -> Vec<TicketOrder> {
        let Some(since) = self.unrouted_since else { return Vec::new() };
        let waiting = self.tickets.values().filter(|(_, call)| call.state == CallState::Waiting);
        let refusals = waiting.filter_map(|(half, call)| {
            let ticket = &call.ticket;
            let queue = centre.and_then(|centre| centre.queues.get(&ticket.queue));
            // A caller who returns to the queue keeps `entered_at`.
            let waited = Duration::from_millis(unix_ms.saturating_sub(call.since));
            let reason = match queue.map(|queue| u64::from(queue.max_wait_s)) {
                _ if centre.is_none() => Refusal::UnknownQueue,
                _ if waited.min(now - since) >= NO_ROUTER_TIMEOUT => Refusal::Timeout,
                Some(limit_s) if (1..=waited.as_secs()).contains(&limit_s) => Refusal::Timeout,
                _ => return None,
            };
            let order = Order::Refuse { reason };
            Some(TicketOrder { half: *half, ticket: ticket.id.clone(), order })
        });
        refusals.collect()
    }
}
