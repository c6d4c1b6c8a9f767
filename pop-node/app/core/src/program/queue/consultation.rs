//! An agent consults a guest, and may hand the caller over. A queue or an agent gets a ticket of its own,
//! which becomes the call's ticket after a warm transfer.

use super::agent::{TRANSFER_RING_S, find_phone};
use super::guests::{GuestStage, Role};
use super::ticket::{Exit, SavedTicket};
use crate::centre::{
    Audience, CallState, Consultation, FailedOffer, OfferFailure, Order, PartyState, Ticket,
    TicketKind, TransferTarget, state_of_refusal,
};
use crate::document::Target;
use crate::job::Reason;
use crate::program::Program;

impl SavedTicket {
    /// Returns whom the agent talks with during a consultation.
    pub(super) fn audience(&self) -> Option<Audience> {
        let is_guest_held = self.current.parties.live_consultation()?.held;
        Some(match self.current.state {
            _ if is_guest_held => Audience::Caller,
            CallState::Active { .. } => Audience::All,
            _ => Audience::Guest,
        })
    }
}

impl Program {
    pub(super) fn consultation_ticket_id(&self) -> Option<&str> {
        Some(&self.saved_ticket()?.consulted.as_ref()?.current.ticket.id)
    }

    pub(super) fn live_consultation(&self) -> Option<&Consultation> {
        self.saved_ticket()?.current.parties.live_consultation()
    }

    fn change_consultation(&mut self) -> Option<&mut Consultation> {
        let consultation = self.change_ticket()?.current.parties.consultation.as_mut();
        consultation.filter(|consultation| consultation.state.is_live())
    }

    fn change_consulted(&mut self) -> Option<&mut SavedTicket> {
        self.change_ticket()?.consulted.as_deref_mut()
    }

    /// The node has checked the target.
    pub(super) fn consult(&mut self, to: TransferTarget) {
        if self.live_consultation().is_some() {
            return;
        }
        self.hold_caller(true);
        let entered_at = self.unix_ms();
        let Some(saved) = self.change_ticket() else { return };
        saved.consultations += 1;
        let state = PartyState::Waiting;
        saved.current.parties.consultation =
            Some(Consultation { to: to.clone(), state, agent: None, held: false });
        let priority_s = saved.current.ticket.head_start_at(entered_at);
        let ticket = Ticket {
            entered_at,
            last_agent: None,
            agent: None,
            kind: TicketKind::Consultation,
            consulted_by: saved.agent.clone(),
            transferred_by: None,
            transferred_to: None,
            auto_answer: Some(false),
            ..saved.current.ticket.clone()
        };
        match to {
            TransferTarget::Queue(queue) => self.queue_consultation(Ticket { queue, ..ticket }),
            TransferTarget::Agent(agent) => {
                self.queue_consultation(Ticket { agent: Some(agent), priority_s, ..ticket })
            }
            TransferTarget::Number(number) => {
                let target = Target::read_phone(&number).map_err(|why| format!("the number {why}"));
                self.ring_consulted(target, TRANSFER_RING_S);
            }
        }
    }

    fn queue_consultation(&mut self, ticket: Ticket) {
        let previous = Some(ticket.id.clone());
        let consulted = SavedTicket { previous, ..self.make_ticket(ticket) };
        self.outbox.push(self.make_queued_event(&consulted));
        if let Some(saved) = self.change_ticket() {
            saved.consulted = Some(Box::new(consulted));
        }
    }

    fn ring_consulted(&mut self, target: Result<Target, String>, ring_s: u32) {
        self.take_guest(&Role::Consulted);
        match target {
            Ok(target) => {
                self.set_consultation_state(PartyState::Ringing);
                self.call_guest(Role::Consulted, target, ring_s);
            }
            Err(why) => {
                self.note(Reason::Forbidden.because(format_args!("a consultation failed: {why}")));
                self.fail_consultation_offer(OfferFailure::NoPhone, PartyState::Failed);
            }
        }
    }

    fn set_consultation_state(&mut self, state: PartyState) {
        let agent = self.change_consulted().and_then(|consulted| match &consulted.current.state {
            CallState::Offered { agent, .. } | CallState::Active { agent } => Some(agent.clone()),
            _ => None,
        });
        if let Some(consultation) = self.change_consultation() {
            consultation.state = state;
            consultation.agent = agent;
        }
    }

    pub(super) fn follow_consultation_order(&mut self, order: Order) {
        let now = self.unix_ms();
        let is_suspended = self.suspended;
        let Some(queueing) = &mut self.queueing else { return };
        let Some(consulted) = queueing.saved.consulted.as_deref_mut() else { return };
        queueing.is_changed |= !matches!(order, Order::Position { .. });
        let id = consulted.current.ticket.id.clone();
        match (order, consulted.current.state.clone()) {
            (Order::Position { .. }, _) => consulted.current.is_admitted = true,
            (Order::Refuse { .. }, CallState::Waiting) => self.end_consultation(PartyState::Failed),
            (Order::Offer { offer, agent, phone, ring_s, mask }, CallState::Waiting)
                if !is_suspended =>
            {
                consulted.current.is_admitted = true;
                consulted.is_masked = mask;
                consulted.add_offer(agent.clone(), now);
                consulted.set_state(CallState::Offered { agent: agent.clone(), offer }, now);
                self.ring_consulted(find_phone(agent, phone.as_deref(), &id), ring_s);
            }
            (Order::Offer { offer, .. }, CallState::Offered { offer: ringing, .. })
                if offer == ringing => {}
            (Order::Offer { offer, agent, .. }, _) => {
                let failure = OfferFailure::Void;
                consulted.current.failed_offer = Some(FailedOffer { offer, agent, failure });
            }
            (Order::Withdraw { offer, is_declined }, CallState::Offered { offer: ringing, .. })
                if offer == ringing =>
            {
                consulted.is_declined = is_declined;
                self.fail_consultation_offer(OfferFailure::Void, PartyState::Busy)
            }
            (Order::End, CallState::Active { .. }) => self.end_consultation(PartyState::Ended),
            (Order::Recover { phone }, CallState::Active { agent })
                if self.find_guest(|it| it.role == Role::Consulted && it.is_answered).is_some() =>
            {
                self.ring_consulted(find_phone(agent, phone.as_deref(), &id), TRANSFER_RING_S);
            }
            _ => {}
        }
    }

    pub(super) fn follow_consulted(&mut self, stage: GuestStage) {
        let now = self.unix_ms();
        match stage {
            GuestStage::Answered => {
                if let Some(consulted) = self.change_consulted()
                    && let CallState::Offered { agent, .. } = consulted.current.state.clone()
                {
                    consulted.end_offer("answered");
                    consulted.answered_at = Some(now);
                    consulted.agent = Some(agent.clone());
                    consulted.set_state(CallState::Active { agent }, now);
                }
                self.set_consultation_state(PartyState::Active);
            }
            GuestStage::HungUp => self.end_consultation(PartyState::Ended),
            GuestStage::Refused(status) => {
                self.fail_consultation_offer(stage.offer_failure(), state_of_refusal(status))
            }
            _ => self.fail_consultation_offer(stage.offer_failure(), PartyState::Failed),
        }
    }

    /// Lets a queue offer the consultation to its next agent. Any other consultation ends as `result`.
    fn fail_consultation_offer(&mut self, failure: OfferFailure, result: PartyState) {
        let now = self.unix_ms();
        self.take_guest(&Role::Consulted);
        let Some(consulted) = self.change_consulted() else { return self.end_consultation(result) };
        consulted.fail_offer(failure, now);
        if consulted.is_waiting() && consulted.current.ticket.agent.is_none() {
            return self.set_consultation_state(PartyState::Waiting);
        }
        // The router counts the miss.
        self.send_ticket();
        self.end_consultation(result);
    }

    /// The caller stays on hold, because the agent may still be talking to the guest.
    pub(super) fn end_consultation(&mut self, result: PartyState) {
        let now = self.unix_ms();
        let Some(consultation) = self.change_consultation() else { return };
        let is_hangup = result == PartyState::Canceled && consultation.state == PartyState::Active;
        consultation.state = if is_hangup { PartyState::Ended } else { result };
        self.take_guest(&Role::Consulted);
        if let Some(mut consulted) = self.change_ticket().and_then(|saved| saved.consulted.take()) {
            consulted.set_state(consulted.current.state.clone(), now);
            self.outbox.effects.extend(self.make_end(&consulted, &Exit::Agent));
        }
    }

    pub(super) fn talk_with(&mut self, audience: Audience) {
        match self.change_consultation() {
            Some(consultation) => consultation.held = audience == Audience::Caller,
            None if audience == Audience::Guest => return,
            None => {}
        }
        self.hold_caller(audience == Audience::Guest);
    }

    /// Lets the agent leave. The guest of a live consultation takes over, by a blind transfer if it has not
    /// answered. Without one, a supervisor who barges does.
    pub(super) fn release_agent(&mut self) {
        let Some(Consultation { to, state, .. }) = self.live_consultation().cloned() else {
            return match self.find_barging_supervisor() {
                Some(supervisor) => self.take_over(supervisor),
                None => self.finish_enqueue(&Exit::Agent),
            };
        };
        if state != PartyState::Active {
            return self.transfer(to);
        }
        let guest = self.take_guest(&Role::Consulted);
        let consulted = self.change_ticket().and_then(|saved| saved.consulted.take());
        self.close_ticket(&Exit::Transfer(to));
        let Some(saved) = self.change_ticket() else { return };
        match consulted {
            Some(consulted) => {
                *saved = *consulted;
                let ticket = &mut saved.current.ticket;
                ticket.kind = TicketKind::Inbound;
                ticket.transferred_by = ticket.consulted_by.take();
                ticket.agent = None;
            }
            None => {
                saved.is_forwarded = true;
                saved.current.state = CallState::Waiting;
            }
        }
        saved.guests.extend(guest.map(|mut guest| {
            guest.role = Role::Agent;
            guest
        }));
        self.load_music();
    }
}
