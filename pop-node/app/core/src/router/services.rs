//! The tickets that services put over the socket, such as chats and e-mails.

use std::sync::Arc;

use proto::centre::result::{ABANDONED, COMPLETED};
use proto::centre::{Message, PutState, TicketState, TicketUpdate};

use super::Router;
use super::agent::{ITEMS_MAX, ItemState};
use super::assignment::OfferResult;
use super::events::History;
use super::outbound::NO_APP;
use super::protocol::{Error, Put};
use super::roster::AGENTS_MAX;
use super::sockets::{Client, SocketId};
use super::tickets::{Ending, Entry, Holder, ServiceTicket};
use crate::centre::{Order, Ticket, TicketKind, TransferTarget, to_json};

pub(super) const NOT_OWNER: Error =
    Error::Forbidden("the ticket belongs to another service or to a call");

impl ServiceTicket {
    pub(super) fn new(client: &Client, history: History) -> Box<Self> {
        let owner = client.name.clone();
        let message = String::new();
        Box::new(Self { owner, socket: client.socket, history, message, is_once: false })
    }
}

impl Router {
    /// Checks that the id is free or the client's, and returns the last message if the ticket has ended.
    fn check_owner(&self, client: &Client, id: &str) -> Result<Option<String>, Error> {
        let (owner, last_message) = match (self.tickets.get(id), self.tickets.ended.get(id)) {
            (Some(entry), _) => (entry.service.as_ref().map(|service| &service.owner), None),
            (None, Some(Ending::Service { owner, message })) => {
                (Some(owner), Some(message.clone()))
            }
            (None, Some(Ending::Call(_))) => return Err(NOT_OWNER),
            (None, None) => return Ok(None),
        };
        (owner == Some(&client.name)).then_some(last_message).ok_or(NOT_OWNER)
    }

    pub(super) fn put_service_ticket(&mut self, client: &Client, put: Put) -> Result<(), Error> {
        self.own_queues(client).check(&put.ticket.queue)?;
        let id = put.ticket.id.clone();
        if put.ticket.kind == TicketKind::Callback && self.put_dialled_callback(client, &put)? {
            return Ok(());
        }
        if let Some(message) = self.check_owner(client, &id)? {
            self.send_text(client.socket, message);
            return Ok(());
        }
        let unix_ms = self.clock.unix_ms;
        self.check_put(&put)?;
        if let Some(call) = &put.ticket.call {
            client.check_number("dial.to", &call.to)?;
            let known = self.tickets.get(&id).and_then(|entry| entry.ticket.call.as_ref());
            if known.is_none_or(|known| known.to != call.to) {
                client.check_token(self.clock)?;
            }
        }
        let known = self.tickets.get(&id).map(|entry| entry.ticket.entered_at);
        let entered_at = put.entered_at.filter(|at| *at <= unix_ms).or(known).unwrap_or(unix_ms);
        let ticket = Arc::new(Ticket { entered_at, ..put.ticket });
        let mut entry = match self.tickets.take(&id) {
            Some(entry) => entry,
            None => {
                let is_assigned = put.assignee.is_some();
                self.admit_service_ticket(client, &ticket, put.is_admitted, is_assigned)?
            }
        };
        self.drop_claims(&id);
        self.end_reconnected_wrap_up(&ticket);
        let is_redirected = put.assignee.is_none() && entry.ticket.agent != ticket.agent;
        if is_redirected || entry.ticket.channel != ticket.channel {
            self.end_offer(&mut entry, OfferResult::Void);
        }
        entry.ticket = ticket;
        entry.holder = Holder::Service(client.socket);
        entry.released_until = None;
        if let Some(service) = &mut entry.service {
            service.socket = client.socket;
            service.message.clear();
            service.is_once = put.is_once;
        }
        if let Some(name) = put.assignee {
            let slot = self.roster.find_or_add(&name, unix_ms);
            let is_held = put.state == Some(PutState::Held);
            let state = if is_held { ItemState::Held } else { ItemState::Active };
            self.assign(&mut entry, slot, state, put.since.unwrap_or(unix_ms).min(unix_ms));
            self.start_offline_timer(slot);
        } else if put.state.is_some() && entry.is_answered() {
            self.unassign(&mut entry);
        }
        self.store_ticket(entry);
        Ok(())
    }

    /// Checks what a `put` changes. What it repeats stays valid, even if the centre has changed.
    fn check_put(&self, put: &Put) -> Result<(), Error> {
        let ticket = &put.ticket;
        let old = self.tickets.get(&ticket.id).map(|entry| &entry.ticket);
        let is_repeated = old.map_or(put.is_admitted, |old| old.require == ticket.require);
        let unknown = ticket.require.iter().find(|skill| !self.rules.centre.has_skill(skill));
        if let Some(skill) = unknown.filter(|_| !is_repeated) {
            return Err(Error::UnknownSkill(skill.clone()));
        }
        if old.is_some_and(|old| old.queue != ticket.queue) {
            (self.check_queue(&ticket.queue, &ticket.channel))
                .map_err(|refusal| Error::Queue(refusal, ticket.queue.clone()))?;
        }
        if ticket.kind == TicketKind::Callback && self.rules.centre.app.is_empty() {
            return Err(NO_APP);
        }
        let Some(name) = &put.assignee else { return Ok(()) };
        match self.roster.named(name) {
            Some(agent) if agent.items.len() >= ITEMS_MAX && agent.item(&ticket.id).is_none() => {
                Err(Error::Limit("the items of one agent"))
            }
            None if self.roster.len() >= AGENTS_MAX => Err(Error::Limit("agents")),
            _ => Ok(()),
        }
    }

    fn admit_service_ticket(
        &mut self,
        client: &Client,
        ticket: &Arc<Ticket>,
        is_admitted: bool,
        is_assigned: bool,
    ) -> Result<Box<Entry>, Error> {
        client.check_token(self.clock)?;
        (self.admit(ticket, is_admitted, is_assigned))
            .map_err(|refusal| Error::Queue(refusal, ticket.queue.clone()))?;
        let history = History::new(self.clock.unix_ms);
        if !is_admitted {
            self.report_queued(ticket, &history);
        }
        let mut entry = Entry::new(ticket.clone(), Holder::Service(client.socket));
        entry.service = Some(ServiceTicket::new(client, history));
        Ok(entry)
    }

    pub(super) fn remove_service_ticket(
        &mut self,
        client: &Client,
        id: &str,
        result: Option<&str>,
        code: Option<String>,
    ) -> Result<(), Error> {
        self.check_owner(client, id)?;
        if let Some(entry) = self.tickets.get(id)
            && let Holder::Program(link) = entry.holder
        {
            // With `once`, the end of the offer is the end of the ticket.
            let is_once = entry.service.as_ref().is_some_and(|service| service.is_once);
            if let Some(offer) = entry.offer().filter(|_| is_once).map(|offer| offer.number) {
                self.send_order(link, id, Order::Withdraw { offer, is_declined: false });
            }
            return Err(Error::Conflict("the call-back is being dialled"));
        }
        self.change_ticket(id, |router, entry| {
            let default = if entry.is_answered() { COMPLETED } else { ABANDONED };
            entry.disposition = code;
            if let Some(service) = &mut entry.service {
                service.socket = client.socket;
            }
            router.end_service_ticket(entry, result.unwrap_or(default), "app", None);
        });
        Ok(())
    }

    pub(super) fn end_service_ticket(
        &mut self,
        entry: &mut Entry,
        result: &str,
        ended_by: &'static str,
        to: Option<&TransferTarget>,
    ) {
        let unix_ms = self.clock.unix_ms;
        self.end_offer(entry, OfferResult::Abandoned);
        if let Some(mut service) = entry.service.take() {
            service.history.set_state(None, unix_ms);
            self.report_ended(entry, &service.history, result, ended_by, to);
            self.send_end(entry, *service, result, to);
        }
        self.finish(entry);
    }

    pub(super) fn send_end(
        &mut self,
        entry: &Entry,
        service: ServiceTicket,
        result: &str,
        to: Option<&TransferTarget>,
    ) {
        let message = to_json(&Message::Ticket(TicketUpdate {
            state: TicketState::Ended,
            since: Some(self.clock.unix_ms),
            result: Some(result.to_owned()),
            to: to.cloned().map(Into::into),
            ..self.ticket_update(entry)
        }));
        self.send_to_service(service.socket, message.clone());
        let ending = Ending::Service { owner: service.owner, message };
        self.tickets.remember_end(entry.id.clone(), ending);
    }

    /// Sends a `ticket` message if the state of a service's ticket has changed.
    pub(super) fn update_service(&mut self, entry: &mut Entry) {
        let Some(mut service) = entry.service.take() else { return };
        let message = to_json(&Message::Ticket(self.ticket_update(entry)));
        if message != service.message {
            service.message.clone_from(&message);
            self.send_to_service(service.socket, message);
        }
        entry.service = Some(service);
    }

    fn ticket_update(&self, entry: &Entry) -> TicketUpdate {
        TicketUpdate {
            ticket: entry.ticket.id.clone(),
            state: entry.assignment.map_or(TicketState::Waiting, |held| held.state.into()),
            agent: self.agent_of(entry).map(str::to_owned),
            since: Some(entry.assignment.map_or(entry.waiting_since, |held| held.since)),
            entered_at: Some(entry.ticket.entered_at),
            result: None,
            to: None,
            congestion: entry.parties.congestion.map(Into::into),
        }
    }

    fn send_to_service(&mut self, socket: SocketId, message: String) {
        if self.clients.contains_key(&socket) {
            self.send_text(socket, message);
        }
    }
}
