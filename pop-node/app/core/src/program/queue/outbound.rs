//! Outbound calls and call-backs. The program runs before its call exists: it calls the agent as a guest, and
//! then has the node call the customer, so that no handshake with the agent's phone clips the greeting.

use proto::time::Instant;

use super::guests::Role;
use super::ticket::SavedTicket;
use crate::centre::{CallState, Congestion, Order, PartyState, Ticket, ToRouter, state_of_refusal};
use crate::program::{Context, Effect, Program};

/// Leaving the mixer skips what it has buffered, which must not be the customer's first word.
const JOIN_DELAY_MS: u64 = 1_000;

impl Program {
    pub(crate) fn start_outbound(
        context: Context,
        mut ticket: Ticket,
        offer: Order,
        now: Instant,
    ) -> Self {
        let mut program = Self::new(context, now);
        program.run(format!("<Response><Enqueue>{}</Enqueue></Response>", ticket.queue), None);
        if let Some(call) = &mut ticket.call {
            call.sid = program.call_sid();
            call.from.clone_from(&program.state.from);
        }
        let id = ticket.id.clone();
        let mut saved = SavedTicket::new(ticket, program.unix_ms());
        saved.current.is_admitted = true;
        saved.current.parties.dial = Some(PartyState::Waiting);
        program.state.ticket = saved.encode();
        if let Err(fault) = program.begin_step() {
            program.fail(fault);
        }
        program.follow_order(&id, offer);
        program.settle();
        program
    }

    /// The agent has answered.
    pub(super) fn call_customer(&mut self) {
        self.handle_answer(self.unix_ms());
        self.follow_customer(PartyState::Ringing);
        self.outbox.push(Effect::CallCustomer);
    }

    pub(in crate::program) fn follow_refusal(
        &mut self,
        status: u32,
        congestion: Option<Congestion>,
    ) {
        let saved = self.change_ticket().filter(|saved| saved.current.parties.is_dialling());
        let Some(saved) = saved else { return };
        let state = state_of_refusal(status);
        let parties = &mut saved.current.parties;
        parties.dial = Some(state);
        parties.dial_status = (state == PartyState::Failed).then_some(status);
        parties.congestion = congestion;
    }

    pub(in crate::program) fn follow_customer(&mut self, state: PartyState) {
        let now = self.unix_ms();
        let saved = self.change_ticket().filter(|saved| saved.current.parties.is_dialling());
        let Some(saved) = saved else { return };
        saved.current.parties.dial = Some(state);
        if state == PartyState::Active {
            saved.answered_at = Some(now);
            saved.current.since = now;
            self.state.answered_unix_ms = Some(now);
            if let Some(guest) = self.change_guest(|guest| guest.role == Role::Agent) {
                guest.join_at = now + JOIN_DELAY_MS;
            }
        }
    }

    /// Ends the program without an event if the agent has not answered. A call-back keeps its place.
    pub(in crate::program) fn leave_unanswered_outbound(&mut self) {
        let unanswered = self.queueing.take_if(|queueing| {
            let current = &queueing.saved.current;
            current.parties.is_dialling() && current.state == CallState::Waiting
        });
        if let Some(queueing) = unanswered {
            let ticket = queueing.saved.current.ticket.id;
            self.outbox.push(Effect::Ticket(ToRouter::Release { ticket }));
            self.hang_up(false);
        }
    }
}
