//! The router's orders, and the calls that they cause: offers, hold, transfer and recovery.
//!
//! Each call is an ordinary attempt of the owner, and at most one rings or talks at a time.

use pop_sip::sip::Status;
use proto::call::SipHeader;
use proto::id::CallId;

use super::guests::Role;
use super::ticket::{DROP_MS, Exit};
use super::wait::Position;
use crate::centre::{
    Audience, CallState, FailedOffer, OfferFailure, Order, PartyState, Refusal, TICKET_HEADER,
    Ticket, TransferTarget,
};
use crate::document::Target;
use crate::job::Reason;
use crate::program::dial::GRACE_S;
use crate::program::{Dial, Effect, Program};

/// How long the caller holds for an agent whose page or network was lost.
const RECOVERY_MS: u64 = 20_000;
/// A page may ask for its call before every POP knows of its new registration.
const REDIAL_MS: u64 = 1_000;
/// A ticket that was transferred to an agent is open to the whole queue after this wait.
const CHOSEN_AGENT_MS: u64 = 30_000;
pub(super) const TRANSFER_RING_S: u32 = 30;

/// The owner's report on the call to an agent, or to the number of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCall {
    pub attempt: u32,
    pub call: Option<CallId>,
    pub stage: AgentCallStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentCallStage {
    Ringing,
    Answered,
    Failed(OfferFailure),
    /// SIP 503, or a lost POP or flow, which may pass or last.
    Unavailable,
    Ended {
        seconds: u32,
        is_lost: bool,
    },
}

impl AgentCallStage {
    /// Reads the SIP status with which a phone was not answered.
    pub(crate) fn of_refusal(status: u32) -> Self {
        match Status::from_u32(status) {
            Some(Status::REQUEST_TERMINATED) => Self::Failed(OfferFailure::Void),
            Some(Status::SERVICE_UNAVAILABLE) => Self::Unavailable,
            Some(Status::REQUEST_TIMEOUT | Status::DECLINE) => Self::Failed(OfferFailure::Missed),
            _ => Self::Failed(OfferFailure::NoPhone),
        }
    }
}

/// Returns the user's browser, or the phone of the user's token.
pub(super) fn find_phone(
    user: String,
    phone: Option<&str>,
    ticket: &str,
) -> Result<Target, String> {
    let mut target = match phone.map(Target::read_phone) {
        None => Target::Client { user, headers: Vec::new() },
        Some(target) => target.map_err(|why| format!("the phone of {user} {why}"))?,
    };
    if let Target::Client { headers, .. } | Target::Sip { headers, .. } = &mut target {
        headers.push(SipHeader { name: TICKET_HEADER.to_owned(), value: ticket.into() });
    }
    Ok(target)
}

impl Program {
    pub(in crate::program) fn follow_order(&mut self, ticket: &str, order: Order) {
        if self.consultation_ticket_id() == Some(ticket) {
            return self.follow_consultation_order(order);
        }
        if self.ticket_id() != Some(ticket) {
            return;
        }
        let now = self.unix_ms();
        let Some(queueing) = &mut self.queueing else { return };
        queueing.is_changed |= !matches!(order, Order::Position { .. });
        let saved = &mut queueing.saved;
        match (order, saved.current.state.clone()) {
            (Order::Position { position, estimate_s, waiting }, _) => {
                self.set_position(Position { position, estimate_s, waiting })
            }
            (Order::Refuse { reason }, _) if saved.is_waiting() => self.leave_refused(reason),
            (Order::Offer { offer, agent, phone, ring_s, mask }, CallState::Waiting)
                if !self.suspended && queueing.callback.is_none() =>
            {
                saved.current.is_admitted = true;
                saved.is_masked = mask;
                saved.add_offer(agent.clone(), now);
                saved.set_state(CallState::Offered { agent: agent.clone(), offer }, now);
                self.ring_agent(agent, phone.as_deref(), ring_s);
            }
            (Order::Offer { offer, .. }, CallState::Offered { offer: ringing, .. })
                if offer == ringing => {}
            (Order::Offer { offer, agent, .. }, _) => {
                let failure = OfferFailure::Void;
                saved.current.failed_offer = Some(FailedOffer { offer, agent, failure });
            }
            (Order::Withdraw { offer, is_declined }, CallState::Offered { offer: ringing, .. })
                if offer == ringing =>
            {
                saved.is_declined = is_declined;
                saved.open_transfer();
                self.handle_failure(OfferFailure::Void)
            }
            (_, CallState::Waiting | CallState::Suspended | CallState::Offered { .. }) => {}
            (Order::End | Order::Recover { .. }, _) if saved.current.parties.is_dialling() => {
                self.finish_enqueue(&Exit::Agent)
            }
            _ if saved.current.parties.is_dialling() => {}
            (Order::Hold { on: true }, _) => self.hold_caller(true),
            (Order::Hold { on: false }, _) => self.talk_with(Audience::Caller),
            (Order::Talk { with }, _) => self.talk_with(with),
            (Order::Consult { to }, CallState::Active { .. } | CallState::Held { .. }) => {
                self.consult(to)
            }
            (Order::Drop, _) => {
                self.end_consultation(PartyState::Canceled);
                self.hold_caller(false);
            }
            (Order::Monitor { supervisor, phone, mode }, _) => {
                self.monitor(supervisor, phone.as_deref(), mode)
            }
            (Order::Record { on }, _) => {
                saved.current.is_recording_paused = !on;
                self.apply_recording_pause();
            }
            (Order::End, _) => self.release_agent(),
            (Order::Transfer { to }, _) => self.transfer(to),
            (Order::Recover { phone }, _) if saved.ring_until.is_none() => {
                self.begin_recovery();
                self.ring_again(phone);
            }
            _ => {}
        }
    }

    pub(super) fn hold_caller(&mut self, is_held: bool) {
        let now = self.unix_ms();
        let Some(queueing) = &mut self.queueing else { return };
        let state = match (queueing.saved.current.state.clone(), is_held) {
            (CallState::Active { agent }, true) => CallState::Held { agent },
            (CallState::Held { agent }, false) => CallState::Active { agent },
            _ => return,
        };
        queueing.saved.set_state(state, now);
        queueing.music.skip_gap();
        queueing.is_changed = true;
        self.outbox.push(Effect::Hold(is_held));
    }

    fn leave_refused(&mut self, reason: Refusal) {
        self.finish_enqueue(match reason {
            Refusal::Closed => &Exit::Closed,
            Refusal::Full => &Exit::Full,
            Refusal::Timeout => &Exit::Timeout,
            Refusal::UnknownQueue => &Exit::Error,
        });
        if reason == Refusal::UnknownQueue {
            self.fail(Reason::BadDocument.because("<Enqueue> names a queue that was deleted"));
        }
    }

    fn ring_agent(&mut self, agent: String, phone: Option<&str>, ring_s: u32) {
        match find_phone(agent, phone, self.ticket_id().unwrap_or_default()) {
            Ok(target) => self.ring(target, ring_s),
            Err(why) => self.handle_forbidden(&why),
        }
    }

    fn ring(&mut self, target: Target, ring_s: u32) {
        let until = self.unix_ms() + (u64::from(ring_s) + u64::from(GRACE_S)) * 1000;
        let Some(queueing) = &mut self.queueing else { return };
        queueing.saved.ring_until = Some(until);
        queueing.is_changed = true;
        if queueing.saved.current.parties.is_dialling() {
            return self.call_guest(Role::Agent, target, ring_s);
        }
        self.state.attempts += 1;
        self.outbox.push(Effect::Dial(Dial {
            attempt: self.state.attempts,
            callees: vec![target.into()],
            caller_id: None,
            hides_caller: queueing.saved.is_masked,
            ring_s,
            limit_s: 0,
        }));
    }

    /// Ends the ringing or the talk, if there is one.
    pub(super) fn drop_call(&mut self) {
        let Some(queueing) = &mut self.queueing else { return };
        if queueing.saved.has_call() {
            self.outbox.push(Effect::CancelDial { attempt: self.state.attempts });
        }
        queueing.saved.guests.retain(|guest| guest.role != Role::Agent);
        queueing.saved.ring_until = None;
        queueing.redial = None;
        queueing.is_changed = true;
    }

    pub(in crate::program) fn calls_agent(&self, attempt: u32) -> bool {
        self.state.attempts == attempt
            && self.queueing.as_ref().is_some_and(|queueing| queueing.saved.has_call())
    }

    pub(in crate::program) fn follow_agent_call(&mut self, report: &AgentCall) {
        let now = self.unix_ms();
        let is_current = self.calls_agent(report.attempt) && self.follow_join(report.stage);
        let Some(queueing) = self.queueing.as_mut().filter(|_| is_current) else { return };
        let saved = &mut queueing.saved;
        let mut is_repeated = false;
        if let CallState::Offered { agent, .. } = &saved.current.state {
            let failed = saved.current.failed_offer.as_ref();
            is_repeated = failed.is_some_and(|failed| failed.agent == *agent);
            if let Some((offer, call)) = saved.offers.last_mut().zip(report.call) {
                offer.call_id = Some(call.to_string());
            }
        }
        match report.stage {
            AgentCallStage::Ringing => {}
            AgentCallStage::Answered => self.handle_answer(now),
            // Void offers are repeated at once, so a phone that stays unreachable would block the queue.
            AgentCallStage::Unavailable if is_repeated => {
                self.handle_failure(OfferFailure::NoPhone)
            }
            AgentCallStage::Unavailable => self.handle_failure(OfferFailure::Void),
            AgentCallStage::Failed(failure) => self.handle_failure(failure),
            AgentCallStage::Ended { seconds, is_lost } => {
                let talked_ms = u64::from(seconds) * 1000;
                let is_forwarded = saved.is_forwarded;
                // An agent who has called out may hang up on a greeting at once.
                let is_dropped = talked_ms < DROP_MS && saved.current.parties.dial.is_none();
                // The answer may have come while no node ran the program.
                self.handle_answer(now.saturating_sub(talked_ms));
                match !is_forwarded && (is_lost || is_dropped) {
                    true => self.begin_recovery(),
                    false => self.release_agent(),
                }
            }
        }
    }

    pub(super) fn handle_answer(&mut self, at: u64) {
        let Some(queueing) = &mut self.queueing else { return };
        let saved = &mut queueing.saved;
        if saved.ring_until.take().is_none() {
            return;
        }
        queueing.is_changed = true;
        queueing.redial = None;
        if let CallState::Offered { agent, .. } | CallState::Recovering { agent, .. } =
            saved.current.state.clone()
            && !saved.is_forwarded
        {
            saved.end_offer("answered");
            if !saved.current.parties.is_dialling() {
                saved.answered_at.get_or_insert(at);
            }
            saved.agent = Some(agent.clone());
            let state = if saved.was_held {
                CallState::Held { agent }
            } else {
                CallState::Active { agent }
            };
            saved.set_state(state, at);
        }
        self.stop_wait_document();
    }

    pub(in crate::program) fn handle_forbidden(&mut self, why: &str) {
        self.note(Reason::Forbidden.because(format_args!("<Enqueue>: {why}")));
        if let Some(queueing) = &mut self.queueing {
            queueing.redial = None;
        }
        self.handle_failure(OfferFailure::NoPhone);
    }

    pub(super) fn handle_failure(&mut self, failure: OfferFailure) {
        let now = self.unix_ms();
        let redial = self.queueing.as_mut().and_then(|queueing| queueing.redial.take());
        self.drop_call();
        let Some(queueing) = &mut self.queueing else { return };
        let saved = &mut queueing.saved;
        if saved.is_forwarded {
            let ticket = Ticket { agent: None, ..saved.current.ticket.clone() };
            let served_ms = saved.served_ms + saved.talk_ms + saved.hold_ms;
            return self.replace_ticket(ticket, true, served_ms);
        }
        match saved.current.state.clone() {
            CallState::Offered { .. } => {
                saved.fail_offer(failure, now);
                if failure != OfferFailure::Void {
                    saved.open_transfer();
                }
            }
            CallState::Recovering { .. } if failure == OfferFailure::Missed => self.wait_again(),
            CallState::Recovering { .. } => {
                queueing.redial = redial.map(|(_, phone)| (now + REDIAL_MS, phone));
            }
            // The caller's new POP had not learnt of the answer.
            _ => self.begin_recovery(),
        }
    }

    pub(super) fn begin_recovery(&mut self) {
        let now = self.unix_ms();
        self.drop_call();
        let Some(queueing) = &mut self.queueing else { return };
        let saved = &mut queueing.saved;
        if let CallState::Active { agent } | CallState::Held { agent } = saved.current.state.clone()
        {
            saved.recoveries += 1;
            saved.was_held = matches!(saved.current.state, CallState::Held { .. });
            saved.set_state(CallState::Recovering { agent, until: now + RECOVERY_MS }, now);
            queueing.music.skip_gap();
        }
    }

    fn ring_again(&mut self, phone: Option<String>) {
        let now = self.unix_ms();
        let Some(queueing) = &mut self.queueing else { return };
        if let CallState::Recovering { agent, until } = queueing.saved.current.state.clone() {
            queueing.redial = Some((until, phone.clone()));
            let ring_s = until.saturating_sub(now).div_ceil(1000) as u32;
            let was_held = queueing.saved.was_held;
            self.ring_agent(agent, phone.as_deref(), ring_s);
            if was_held {
                self.outbox.push(Effect::Hold(true));
            }
        }
    }

    /// Gives up the agent. The ticket has its original place.
    fn wait_again(&mut self) {
        let now = self.unix_ms();
        self.drop_call();
        self.drop_guests();
        let Some(saved) = self.queueing.as_mut().map(|queueing| &mut queueing.saved) else {
            return;
        };
        saved.set_state(CallState::Waiting, now);
        saved.forget_dropped_answer();
        saved.current.is_recording_paused = false;
        saved.was_held = false;
        saved.open_transfer();
        self.begin_waiting();
    }

    /// The node has checked the target.
    pub(super) fn transfer(&mut self, to: TransferTarget) {
        let entered_at = self.unix_ms();
        self.close_ticket(&Exit::Transfer(to.clone()));
        let Some(queueing) = &mut self.queueing else { return };
        queueing.saved.current.ticket.transferred_by.clone_from(&queueing.saved.agent);
        queueing.saved.current.ticket.transferred_to = None;
        let ticket = queueing.saved.current.ticket.clone();
        let priority_s = ticket.head_start_at(entered_at);
        let ticket = Ticket { entered_at, last_agent: None, agent: None, ..ticket };
        match to {
            TransferTarget::Queue(queue) => {
                self.replace_ticket(Ticket { queue, ..ticket }, false, 0)
            }
            // The agent is wanted even if the queue is closed or full.
            TransferTarget::Agent(agent) => {
                let transferred_to = Some(agent.clone());
                let ticket = Ticket { agent: Some(agent), transferred_to, priority_s, ..ticket };
                self.replace_ticket(ticket, true, 0)
            }
            TransferTarget::Number(number) => {
                queueing.saved.is_forwarded = true;
                queueing.music.skip_gap();
                match Target::read_phone(&number) {
                    Ok(target) => self.ring(target, TRANSFER_RING_S),
                    Err(why) => self.handle_forbidden(&format!("the target of a transfer {why}")),
                }
            }
        }
    }

    /// Acts on the deadlines of the ticket.
    pub(in crate::program) fn watch_queue(&mut self) {
        self.watch_guests();
        let now = self.unix_ms();
        if self.connect_deadline().is_some_and(|deadline| deadline <= now) {
            return self.finish_enqueue(&Exit::Timeout);
        }
        let Some(queueing) = &mut self.queueing else { return };
        let saved = &mut queueing.saved;
        match saved.current.state {
            _ if saved.ring_until.is_some_and(|until| until <= now) => {
                self.handle_failure(OfferFailure::Void)
            }
            _ if saved.is_forwarded => {}
            CallState::Recovering { until, .. } if until <= now => self.wait_again(),
            CallState::Recovering { .. } => {
                if let Some((_, phone)) = queueing.redial.take_if(|(at, _)| *at <= now) {
                    self.ring_again(phone);
                }
            }
            CallState::Waiting
                if saved.previous.is_some() && saved.queued_at + CHOSEN_AGENT_MS <= now =>
            {
                queueing.is_changed |= saved.current.ticket.agent.take().is_some();
            }
            _ => {}
        }
        self.request_wait_document();
    }
}
