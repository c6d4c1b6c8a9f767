//! The commands with which agents change their status and act on their items.

use pop_core::token::Role;
use proto::centre::{VOICE, result};

use super::agent::{Agent, ItemState, Status};
use super::assignment::{OfferResult, REPLY_TIMEOUT};
use super::guests::check_parties;
use super::protocol::{Action, Error};
use super::sockets::Client;
use super::tickets::{Entry, Holder};
use super::{LinkId, Router, Slot};
use crate::centre::{Order, Ticket, TransferTarget};

const NO_AGENT: Error = Error::NotFound("no such agent is logged in");
const NO_TICKET: Error = Error::NotFound("you have no such ticket");

impl Router {
    pub(super) fn set_status(
        &mut self,
        client: &Client,
        agent: Option<&str>,
        status: Status,
        reason: Option<String>,
    ) -> Result<(), Error> {
        let name = match agent {
            Some(name) if client.role == Role::Supervisor || name == &*client.name => name,
            Some(_) => return Err(Error::Forbidden("only a supervisor sets another's status")),
            None if client.role == Role::Agent => &client.name,
            None => return Err(Error::Field("agent", "given by a supervisor")),
        };
        if client.role == Role::Supervisor || status == Status::Available {
            client.check_token(self.clock)?;
        }
        let unix_ms = self.clock.unix_ms;
        let slot = self.roster.find(name).ok_or(NO_AGENT)?;
        let is_in_team = |agent: &Agent| self.is_in_team(&self.own_queues(client), agent);
        if client.role == Role::Supervisor && !self.roster.get(slot).is_some_and(is_in_team) {
            return Err(NO_AGENT);
        }
        // Without a socket or a running offline timer, the status would never lapse.
        let agent = self.change_agent(slot).filter(|agent| {
            agent.claims.is_some() && (agent.is_connected() || agent.offline_at.is_some())
        });
        let set_by = (client.role == Role::Supervisor).then(|| client.name.clone());
        agent.ok_or(NO_AGENT)?.set_status(status, reason, set_by, unix_ms);
        Ok(())
    }

    pub(super) fn act(&mut self, client: &Client, id: &str, action: Action) -> Result<(), Error> {
        use ItemState::{Active, Held, Offered, Recovering, Unconfirmed, WrapUp};
        let slot = self.roster.find(&client.name).ok_or(NO_TICKET)?;
        let agent = self.roster.get(slot).ok_or(NO_TICKET)?;
        let Some(item) = agent.item(id) else {
            let closes = matches!(
                action,
                Action::Decline | Action::Transfer(_) | Action::End(_) | Action::Done(_)
            );
            let is_repeated = closes && agent.closed.iter().any(|closed| closed == id);
            return is_repeated.then_some(()).ok_or(NO_TICKET);
        };
        if item.state.is_in_progress() && check_parties(item, &action)?.is_break() {
            return Ok(());
        }
        match (&action, item.state) {
            (Action::Done(code), WrapUp | Unconfirmed) => {
                self.close_item(slot, id, code.as_deref());
                return Ok(());
            }
            (_, Unconfirmed) => return Err(Error::Unavailable),
            (Action::Accept, Active | Held) | (Action::End(_) | Action::Transfer(_), WrapUp) => {
                return Ok(());
            }
            (Action::Accept, Offered) => client.check_token(self.clock)?,
            (Action::Transfer(to), Active | Held | Recovering)
            | (Action::Consult(to), Active | Held) => {
                self.check_transfer(client, &item.ticket, to)?;
            }
            (Action::Decline, Offered)
            | (Action::Hold(_) | Action::Record(_) | Action::Talk(_), Active | Held)
            | (Action::End(_) | Action::Recover | Action::Drop, Active | Held | Recovering) => {}
            (_, state) => return Err(Error::State(state)),
        }
        let result = self.change_ticket(id, |router, entry| match entry.holder {
            Holder::Program(link) => router.act_on_call(entry, link, slot, action),
            Holder::Service(_) => router.act_on_service_ticket(entry, slot, action),
        });
        result.ok_or(NO_TICKET)?
    }

    fn check_transfer(
        &self,
        client: &Client,
        ticket: &Ticket,
        to: &TransferTarget,
    ) -> Result<(), Error> {
        client.check_token(self.clock)?;
        match to {
            TransferTarget::Queue(name) => self
                .check_queue(name, &ticket.channel)
                .map_err(|refusal| Error::Queue(refusal, name.clone())),
            TransferTarget::Agent(name) if *name == *client.name => {
                Err(Error::Target("has this ticket already"))
            }
            TransferTarget::Agent(name) => {
                let agent = self.roster.named(name).ok_or(NO_AGENT)?;
                let lacks_skill = ticket.require.iter().any(|skill| agent.level(skill) == 0);
                let obstacle = (agent.why_unavailable(&ticket.channel, self.clock.unix_ms))
                    .or(lacks_skill.then_some("lacks a skill that the ticket requires"));
                obstacle.map_or(Ok(()), |obstacle| Err(Error::Target(obstacle)))
            }
            TransferTarget::Number(_) if ticket.channel != VOICE => {
                Err(Error::Conflict("only a call can be transferred to a number"))
            }
            TransferTarget::Number(number) => client.check_number("to.number", number),
        }
    }

    fn act_on_call(
        &mut self,
        entry: &mut Entry,
        link: LinkId,
        slot: Slot,
        action: Action,
    ) -> Result<(), Error> {
        if entry.released_until.is_some() {
            return Err(Error::Unavailable);
        }
        let now = self.clock.now;
        let Some(assignment) = &mut entry.assignment else { return Err(NO_TICKET) };
        let is_held = assignment.state == ItemState::Held;
        let last = entry.last_order.as_ref().filter(|(_, at)| now < *at + REPLY_TIMEOUT);
        let last = last.map(|(order, _)| order);
        let order = match action {
            Action::Accept | Action::Done(_) => {
                assignment.is_accepted = true;
                return Ok(());
            }
            Action::Decline => {
                // The agent stays reserved until the program reports that the ringing has stopped.
                let Some(offer) = assignment.offer.as_mut().filter(|offer| !offer.is_declined)
                else {
                    return Ok(());
                };
                offer.is_declined = true;
                offer.deadline = now + REPLY_TIMEOUT;
                Order::Withdraw { offer: offer.number, is_declined: true }
            }
            Action::Hold(on) if on == is_held && last.is_none() => return Ok(()),
            Action::Hold(on) => Order::Hold { on },
            Action::Record(on) => Order::Record { on },
            Action::Transfer(to) => Order::Transfer { to },
            Action::Consult(to) => Order::Consult { to },
            Action::Talk(with) => Order::Talk { with },
            Action::Drop => Order::Drop,
            Action::End(_) => Order::End,
            Action::Recover => Order::Recover { phone: self.phone_of(slot) },
        };
        if last != Some(&order) {
            entry.last_order = Some((order.clone(), now));
            self.send_order(link, &entry.id, order);
        }
        Ok(())
    }

    fn act_on_service_ticket(
        &mut self,
        entry: &mut Entry,
        slot: Slot,
        action: Action,
    ) -> Result<(), Error> {
        let unix_ms = self.clock.unix_ms;
        match action {
            Action::Accept | Action::Hold(false) => {
                self.assign(entry, slot, ItemState::Active, unix_ms);
            }
            Action::Hold(true) => self.assign(entry, slot, ItemState::Held, unix_ms),
            Action::Decline => self.end_offer(entry, OfferResult::Declined),
            Action::Transfer(to) => {
                self.end_service_ticket(entry, result::TRANSFERRED, "transfer", Some(&to));
            }
            Action::End(code) => {
                entry.disposition = code;
                self.end_service_ticket(entry, result::COMPLETED, "agent", None);
            }
            _ => return Err(Error::Conflict("this command is only for calls")),
        }
        Ok(())
    }
}
