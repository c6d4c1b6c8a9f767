//! Outbound calls and call-backs. Their programs start at a node that has a socket of the agent.
//!
//! A call-back is a service's ticket that a program holds from each offer on. It returns to the service if
//! the agent does not answer or the program is lost, and ends for the service when the customer answers.

use std::sync::Arc;

use proto::centre::{Message, RECONNECTS, TicketState, TicketUpdate, VOICE, result};

use super::agent::{Item, ItemState, Status};
use super::assignment::RELEASE_TIMEOUT;
use super::events::History;
use super::protocol::{Dial, Error, Put};
use super::services::NOT_OWNER;
use super::sockets::Client;
use super::tickets::{Ending, Entry, Holder, ServiceTicket};
use super::{LinkId, Output, Router, Slot, label};
use crate::centre::{FromRouter, Order, Parties, PartyState, Refusal, Ticket, TicketKind, to_json};

pub(super) const NO_APP: Error =
    Error::Forbidden("the centre has no app for outbound calls; see meshctl centres put");

impl Router {
    pub(super) fn dial(&mut self, client: &Client, dial: Dial) -> Result<(), Error> {
        client.check_token(self.clock)?;
        client.check_number("to", &dial.call.to)?;
        if self.rules.centre.app.is_empty() {
            return Err(NO_APP);
        }
        let queue = self.choose_queue(client, dial.queue)?;
        let slot = self.roster.find(&client.name).ok_or(Error::NoHello)?;
        let agent = self.roster.get(slot).ok_or(Error::NoHello)?;
        if let Some(item) = agent.items.iter().find(|item| item.ticket.channel == VOICE) {
            // In a call-back, this would confirm a guess at a masked number.
            let is_repeated = item.ticket.kind == TicketKind::Outbound
                && item.parties.dial.is_some_and(PartyState::is_live)
                && item.state != ItemState::WrapUp
                && item.ticket.call.as_ref().is_some_and(|call| call.to == dial.call.to);
            return is_repeated.then_some(()).ok_or(Error::Conflict("finish your call first"));
        }
        if agent.status == Status::Offline {
            return Err(Error::Target("is offline: set the status available or away first"));
        }
        if agent.capacity(VOICE) == 0 {
            return Err(Error::Target("has no capacity for voice in the token"));
        }
        if self.tickets.is_full(VOICE) {
            return Err(Error::Limit("calls"));
        }
        let ticket = Ticket {
            id: format!("out-{:016x}", self.next_offer),
            queue,
            channel: VOICE.to_owned(),
            entered_at: self.clock.unix_ms,
            data: dial.data,
            call: Some(dial.call),
            kind: TicketKind::Outbound,
            auto_answer: Some(true),
            ..Ticket::default()
        };
        let mut entry = Entry::new(Arc::new(ticket), Holder::Service(client.socket));
        self.start_offer(&mut entry, slot);
        self.store_ticket(entry);
        Ok(())
    }

    /// An agent without a queue can dial too, so any queue is the last default.
    fn choose_queue(&self, client: &Client, named: Option<String>) -> Result<String, Error> {
        let own = self.own_queues(client);
        named.as_ref().map_or(Ok(()), |queue| own.check(queue))?;
        let default = || self.rules.queues.keys().min_by_key(|name| !own.contains(name)).cloned();
        let queue = named.or_else(default).unwrap_or_default();
        if !self.rules.queues.contains_key(&queue) {
            return Err(Error::Queue(Refusal::UnknownQueue, queue));
        }
        Ok(queue)
    }

    /// Returns where the program of a ticket that has none is to start.
    pub(super) fn find_link_for_call(&self, entry: &Entry, slot: Slot) -> Option<LinkId> {
        let needs_program =
            matches!(entry.holder, Holder::Service(_)) && entry.ticket.call.is_some();
        let socket = self.roster.get(slot).filter(|_| needs_program)?.sockets.keys().next_back()?;
        Some(socket.link)
    }

    pub(super) fn start_call(&mut self, link: LinkId, entry: &mut Entry, offer: Order) {
        entry.parties.dial = Some(PartyState::Waiting);
        let ticket = Box::new(Ticket::clone(&entry.ticket));
        self.outputs.push_back(Output::Send(link, FromRouter::Call { ticket, offer }));
    }

    /// Ends a call-back for its service, or returns it to the service, after a change of its ticket.
    pub(super) fn settle_outbound(&mut self, entry: &mut Entry) {
        let Some(dial) = entry.parties.dial else { return };
        if entry.is_over || dial == PartyState::Active {
            let result = match dial {
                PartyState::Active => result::ANSWERED.to_owned(),
                PartyState::Waiting => label(PartyState::Failed),
                PartyState::Ringing => label(PartyState::Canceled),
                failure => label(failure),
            };
            if let Some(service) = entry.service.take() {
                self.send_end(entry, *service, &result, None);
            }
        } else if entry.assignment.is_none() {
            if let Some(service) = entry.service.take_if(|service| service.is_once) {
                // A program that was lost may have dialled without telling.
                let is_undialled = dial == PartyState::Waiting && entry.released_until.is_none();
                self.send_end(
                    entry,
                    *service,
                    if is_undialled { "missed" } else { "unknown" },
                    None,
                );
            }
            // A service that has not reached this router yet will put its call-back again.
            let Some(service) = &entry.service else { return entry.is_over = true };
            entry.holder = Holder::Service(service.socket);
            let is_connected = self.clients.contains_key(&service.socket);
            entry.released_until = (!is_connected).then(|| self.clock.now + RELEASE_TIMEOUT);
            entry.former = None;
            entry.parties = Parties::default();
        }
    }

    /// Ends a call-back that its service has put again, although its call ended at the previous router. Returns
    /// false for any other ticket.
    pub(super) fn end_called_back(&mut self, id: &str) -> bool {
        let is_waiting = self.tickets.get(id).is_some_and(|entry| {
            entry.ticket.kind == TicketKind::Callback && matches!(entry.holder, Holder::Service(_))
        });
        if is_waiting {
            self.change_ticket(id, |router, entry| {
                if let Some(service) = entry.service.take() {
                    router.send_end(entry, *service, "unknown", None);
                }
                router.finish(entry);
            });
        }
        is_waiting
    }

    /// Takes the `put` of a call-back that a program has or has had. Returns false for any other.
    pub(super) fn put_dialled_callback(
        &mut self,
        client: &Client,
        put: &Put,
    ) -> Result<bool, Error> {
        let id = put.ticket.id.as_str();
        let Some(entry) = self.tickets.get(id) else {
            if !matches!(self.tickets.ended.get(id), Some(Ending::Call(_))) {
                return Ok(false);
            }
            let end = TicketUpdate {
                ticket: id.to_owned(),
                state: TicketState::Ended,
                result: Some("unknown".to_owned()),
                ..TicketUpdate::default()
            };
            self.send_text(client.socket, to_json(&Message::Ticket(end)));
            return Ok(true);
        };
        if matches!(entry.holder, Holder::Service(_)) {
            return Ok(false);
        }
        let is_foreign = entry.service.as_ref().is_some_and(|service| service.owner != client.name);
        if is_foreign || entry.ticket.kind != TicketKind::Callback {
            return Err(NOT_OWNER);
        }
        let history = History::new(self.clock.unix_ms);
        let mut service = ServiceTicket::new(client, history);
        service.is_once = put.is_once;
        self.change_ticket(id, |_, entry| entry.service = Some(service));
        Ok(true)
    }

    /// Frees the agent for whom a call-back continues a dropped call, from its wrap-up or that of an earlier attempt.
    pub(super) fn end_reconnected_wrap_up(&mut self, ticket: &Ticket) {
        let slot = ticket.agent.as_deref().and_then(|name| self.roster.find(name));
        let dropped = ticket.data.get(RECONNECTS).filter(|_| ticket.kind == TicketKind::Callback);
        let Some((slot, dropped)) = slot.zip(dropped) else { return };
        let is_obsolete = |item: &&Item| {
            matches!(item.state, ItemState::WrapUp | ItemState::Unconfirmed)
                && (*dropped == item.ticket.id || item.ticket.data.get(RECONNECTS) == Some(dropped))
        };
        let item = self.roster.get(slot).and_then(|agent| agent.items.iter().find(is_obsolete));
        if let Some(id) = item.map(|item| item.ticket.id.clone()) {
            self.close_item(slot, &id, None);
        }
    }
}
