//! Enqueue: passes the program's ticket to the router, and the router's orders to the program.

use pop_core::view::View;
use proto::call::{CallOutcome, ConnectStage};
use proto::centre::is_user;
use proto::id::CallId;
use proto::time::{Duration, Instant};
use serde_json::{Map, Value};

use super::Half;
use crate::centre::{Order, ToRouter, TransferTarget};
use crate::document::Target;
use crate::job::Reason;
use crate::node::rights;
use crate::node::shared::{Shared, TicketUpdate};
use crate::node::types::Command;
use crate::program::{AgentCall, AgentCallStage, Effect, Input, Program};

/// Enough for the caller's call to fail over.
const CLEARING_TIMEOUT: Duration = Duration::from_secs(10);

/// The wait for the owner to hang up on an agent, who stays occupied meanwhile. If the owner was just
/// lost, the agent's phone has this call until the failover.
#[derive(Debug)]
pub(super) struct Clearing {
    attempt: u32,
    until: Instant,
    /// The ticket's removal, and a hangup, which would close the stream that the owner reports on.
    effects: Vec<Effect>,
}

impl Half {
    /// Returns the attempt whose callee is still connected, as far as the owner has reported.
    fn find_connected(&self) -> Option<u32> {
        let outcome = self.outcome.as_ref().filter(|_| self.is_answered() && !self.has_moved)?;
        (outcome.stage() == ConnectStage::Answered).then_some(outcome.attempt)
    }

    pub(super) fn defer_until_cleared(&mut self, effect: &Effect, now: Instant) -> bool {
        match (effect, &mut self.clearing) {
            (Effect::Hangup, Some(clearing)) => clearing.effects.push(effect.clone()),
            (Effect::Ticket(ToRouter::Remove { .. }), None) => {
                // The callee stays when only a consultation ends.
                let standing = self.orders.connect.as_ref().map(|connect| connect.attempt);
                let leaving = self.find_connected().filter(|attempt| Some(*attempt) != standing);
                let Some(attempt) = leaving else { return false };
                let effects = vec![effect.clone()];
                self.clearing = Some(Clearing { attempt, until: now + CLEARING_TIMEOUT, effects });
            }
            _ => return false,
        }
        true
    }

    pub(super) fn finish_clearing(&mut self, shared: &mut Shared, now: Instant) {
        let connected = self.find_connected();
        let is_over =
            |clearing: &mut Clearing| connected != Some(clearing.attempt) || clearing.until <= now;
        for effect in self.clearing.take_if(is_over).into_iter().flat_map(|over| over.effects) {
            // The call's new node must find it running.
            if !(self.has_moved && effect == Effect::Hangup) {
                self.carry_out(effect, shared, now);
            }
        }
    }

    pub(in crate::node) fn handle_order(
        &mut self,
        ticket: &str,
        order: Order,
        shared: &mut Shared,
        now: Instant,
    ) {
        if !self.program.as_ref().is_some_and(|program| program.has_ticket(ticket)) {
            return;
        }
        // The agent keeps a call that cannot be transferred.
        if let Order::Transfer { to } | Order::Consult { to } = &order
            && let Err(why) = self.check_transfer(to, &shared.view)
        {
            let fault = Reason::Forbidden.because(format_args!("a transfer was refused: {why}"));
            return self.note_fault(fault, shared);
        }
        self.refresh_centre(shared);
        self.feed(Input::Order { ticket: ticket.to_owned(), order }, now);
    }

    fn check_transfer(&self, to: &TransferTarget, view: &View) -> Result<(), String> {
        let tenant = &self.record.tenant;
        match to {
            TransferTarget::Queue(queue) => match view.centre(tenant.as_wire()) {
                Some(centre) if centre.queues.contains_key(queue) => Ok(()),
                _ => Err(format!("the centre has no queue {queue}")),
            },
            TransferTarget::Agent(agent) if is_user(agent) => Ok(()),
            TransferTarget::Agent(_) => Err("its agent is not a user name".to_owned()),
            TransferTarget::Number(number) => {
                let target = Target::read_phone(number).map_err(|why| format!("its target {why}"));
                rights::check_target(view, tenant, &target?, self.own_number()).map(drop)
            }
        }
    }

    pub(super) fn refresh_centre(&mut self, shared: &Shared) {
        if let Some(program) = &mut self.program {
            program.set_centre(shared.view.centre(self.record.tenant.as_wire()));
        }
    }

    pub(super) fn is_queued(&self) -> bool {
        self.program.as_ref().is_some_and(Program::is_queued)
    }

    pub(super) fn update_ticket(&self, message: ToRouter, shared: &mut Shared) {
        let message = match message {
            // The ticket must stay if a node that is out of reach has the call.
            ToRouter::Remove { ticket } if self.record.may_have_moved => {
                ToRouter::Release { ticket }
            }
            ToRouter::Put { mut ticket } => {
                ticket.is_ending |= self.is_ending;
                ToRouter::Put { ticket }
            }
            message => message,
        };
        if let ToRouter::Remove { ticket: removed } = &message {
            let unsent = shared.ticket_updates.iter_mut().rev();
            for update in unsent.take_while(|update| update.half == self.key) {
                if let ToRouter::Put { ticket } = &mut update.message {
                    ticket.is_ending |= ticket.ticket.id == *removed;
                }
            }
        }
        let tenant = self.record.tenant.as_wire().to_owned();
        shared.ticket_updates.push_back(TicketUpdate { half: self.key, tenant, message });
    }

    pub(super) fn announce_ticket(
        &self,
        kind: &'static str,
        id: String,
        mut data: Map<String, Value>,
        shared: &mut Shared,
    ) {
        // Receivers would drop the true event of the call's new node as a repeat.
        if self.record.may_have_moved {
            return;
        }
        data.insert("tenant".to_owned(), self.record.tenant.as_wire().into());
        data.insert("app".to_owned(), self.record.app.as_str().into());
        shared.commands.push_back(Command::Event { kind, id, data: data.into() });
    }

    pub(super) fn hold(&mut self, is_held: bool) {
        if let Some(connect) = &mut self.orders.connect {
            connect.held = is_held;
            self.is_changed = true;
        }
    }

    /// Passes the owner's latest outcome to a program that is in an Enqueue.
    pub(super) fn pass_agent_call(&mut self, now: Instant) {
        if let Some(call) = self.outcome.as_ref().filter(|_| self.is_queued()).map(read_outcome) {
            self.feed(Input::AgentCall(call), now);
        }
    }
}

fn read_outcome(outcome: &CallOutcome) -> AgentCall {
    let is_lost = outcome.is_lost;
    let stage = match outcome.stage() {
        ConnectStage::Ringing => AgentCallStage::Ringing,
        ConnectStage::Answered => AgentCallStage::Answered,
        ConnectStage::Ended => AgentCallStage::Ended { seconds: outcome.seconds, is_lost },
        ConnectStage::Failed if is_lost => AgentCallStage::Unavailable,
        ConnectStage::Failed => AgentCallStage::of_refusal(outcome.status),
    };
    let call = outcome.calls.first().and_then(|call| CallId::from_slice(&call.call_id));
    AgentCall { attempt: outcome.attempt, call, stage }
}
