//! The guests of a call in a queue: calls of their own, which the node places and mixes in.
//!
//! The node reports each guest that it has on every tick, and hangs up on those that the ticket does not
//! list. A guest that is not reported for a while is lost. So a guest and its parent call can fail over
//! separately, and neither can leave the other behind.

use serde::{Deserialize, Serialize};

use super::agent::AgentCallStage;
use super::ticket::DROP_MS;
use crate::centre::{CallState, OfferFailure, PartyState};
use crate::document::Target;
use crate::program::{Effect, Program};

/// Enough for a guest's call to fail over.
const ABSENCE_MS: u64 = 15_000;
/// A ringing guest is lost with its node, unless it has just answered. One that has joined is reported by
/// the owner.
const SHORT_ABSENCE_MS: u64 = 3_000;
const JOIN_RETRY_MS: u64 = 1_000;
/// A digit that is under way when the agent leaves the mixer would be lost, or sent twice.
const JOIN_AFTER_DIGIT_MS: u64 = 2_000;

#[derive(Debug, Clone, PartialEq)]
pub struct GuestCall {
    /// Never used twice in a call.
    pub(crate) number: u32,
    pub(crate) target: Target,
    pub(crate) ring_s: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GuestStage {
    Ringing,
    Answered,
    /// With the SIP status.
    Refused(u32),
    HungUp,
    Lost,
    /// The guest has become the callee of the parent call.
    Joined,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    /// The ticket's own agent, or the number of a transfer, until it has become the callee.
    Agent,
    Consulted,
    Supervisor(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Guest {
    pub(super) number: u32,
    pub(super) role: Role,
    pub(super) is_answered: bool,
    /// The latest attempt is to make it the callee.
    is_joining: bool,
    #[serde(skip)]
    pub(super) join_at: u64,
    #[serde(skip)]
    lost_at: Option<u64>,
}

impl Guest {
    const fn absence_ms(&self) -> u64 {
        if self.is_answered { ABSENCE_MS } else { SHORT_ABSENCE_MS }
    }
}

impl GuestStage {
    /// Returns what the end of an unanswered call means for an offer.
    pub(super) fn offer_failure(self) -> OfferFailure {
        let Self::Refused(status) = self else { return OfferFailure::Void };
        match AgentCallStage::of_refusal(status) {
            AgentCallStage::Failed(failure) => failure,
            _ => OfferFailure::NoPhone,
        }
    }
}

impl Program {
    pub(super) fn call_guest(&mut self, role: Role, target: Target, ring_s: u32) {
        self.state.guests += 1;
        let number = self.state.guests;
        let Some(saved) = self.change_ticket() else { return };
        saved.guests.push(Guest {
            number,
            role,
            is_answered: false,
            is_joining: false,
            join_at: 0,
            lost_at: None,
        });
        self.outbox.push(Effect::CallGuest(GuestCall { number, target, ring_s }));
    }

    pub(crate) fn has_guests(&self) -> bool {
        self.count_guests() > 0
    }

    pub(crate) fn count_guests(&self) -> usize {
        self.saved_ticket().map_or(0, |saved| saved.guests.len())
    }

    pub(crate) fn wants_guest(&self, number: u32) -> bool {
        self.find_guest(|guest| guest.number == number).is_some()
    }

    pub(super) fn find_guest(&self, is_it: impl Fn(&Guest) -> bool) -> Option<&Guest> {
        self.saved_ticket()?.guests.iter().find(|guest| is_it(guest))
    }

    pub(super) fn change_guest(&mut self, is_it: impl Fn(&Guest) -> bool) -> Option<&mut Guest> {
        self.queueing.as_mut()?.saved.guests.iter_mut().find(|guest| is_it(guest))
    }

    pub(super) fn take_guest(&mut self, role: &Role) -> Option<Guest> {
        let guests = &mut self.change_ticket()?.guests;
        Some(guests.remove(guests.iter().position(|guest| guest.role == *role)?))
    }

    /// Ends the consultation and the monitoring.
    pub(super) fn drop_guests(&mut self) {
        self.end_consultation(PartyState::Canceled);
        self.end_monitoring();
        if let Some(saved) = self.change_ticket() {
            saved.current.parties.consultation = None;
            saved.current.parties.taken_over = None;
        }
    }

    pub(crate) fn handle_guest(&mut self, number: u32, stage: GuestStage) {
        self.follow_guest(number, stage);
        self.settle();
    }

    fn follow_guest(&mut self, number: u32, stage: GuestStage) {
        let now = self.unix_ms();
        let Some(guest) = self.change_guest(|guest| guest.number == number) else { return };
        let is_answer = stage == GuestStage::Answered && !guest.is_answered;
        guest.is_answered |= is_answer;
        guest.lost_at = Some(now + guest.absence_ms());
        match (stage, guest.role.clone()) {
            (GuestStage::Ringing, _) => {}
            (GuestStage::Joined, _) => guest.lost_at = Some(now + SHORT_ABSENCE_MS),
            (GuestStage::Answered, Role::Agent) if !is_answer => self.join_guest(),
            (GuestStage::Answered, _) if !is_answer => {}
            (GuestStage::Answered, Role::Agent) => self.call_customer(),
            (_, Role::Agent) => self.lose_agent_guest(stage),
            (_, Role::Consulted) => self.follow_consulted(stage),
            (_, Role::Supervisor(name)) => self.follow_supervisor(&name, stage),
        }
    }

    /// Returns whether the guest is the agent, whose digits are passed on.
    pub(crate) fn accept_guest_digit(&mut self, number: u32) -> bool {
        let join_at = self.unix_ms() + JOIN_AFTER_DIGIT_MS;
        let agent = self.change_guest(|guest| guest.number == number && guest.role == Role::Agent);
        agent.map(|guest| guest.join_at = join_at).is_some()
    }

    pub(super) fn watch_guests(&mut self) {
        let now = self.unix_ms();
        let guests = self.queueing.iter_mut().flat_map(|queueing| &mut queueing.saved.guests);
        let mut lost = guests.filter_map(|guest| {
            let usual = now + guest.absence_ms();
            (*guest.lost_at.get_or_insert(usual) <= now).then_some(guest.number)
        });
        if let Some(number) = lost.next() {
            self.follow_guest(number, GuestStage::Lost);
        }
    }

    fn lose_agent_guest(&mut self, stage: GuestStage) {
        let Some(saved) = self.saved_ticket() else { return };
        // A supervisor who stops barging just as the agent leaves has not meant to end the call.
        let is_dropped = saved.current.parties.taken_over.is_some()
            && self.unix_ms() < saved.queued_at + DROP_MS;
        if saved.ring_until.is_some() {
            self.handle_failure(stage.offer_failure());
        } else if (stage == GuestStage::HungUp && !is_dropped)
            || saved.is_forwarded
            || saved.current.parties.is_dialling()
        {
            self.release_agent();
        } else {
            self.begin_recovery();
        }
    }

    /// Takes the mixer out of the path between the caller and an agent who came as a guest.
    fn join_guest(&mut self) {
        let now = self.unix_ms();
        let Some(current) = self.saved_ticket().map(|saved| &saved.current) else { return };
        let is_held = matches!(current.state, CallState::Held { .. });
        if self.suspended || current.parties.is_dialling() {
            return;
        }
        let is_due =
            |guest: &Guest| guest.role == Role::Agent && !guest.is_joining && guest.join_at <= now;
        let Some(guest) = self.change_guest(is_due) else { return };
        guest.is_joining = true;
        let guest = guest.number;
        self.state.attempts += 1;
        self.unsaved = true;
        self.outbox.push(Effect::JoinGuest { attempt: self.state.attempts, guest });
        self.outbox.push(Effect::Hold(is_held));
    }

    /// Takes the owner's report on the latest attempt. Returns whether that attempt has a callee to report on.
    pub(super) fn follow_join(&mut self, stage: AgentCallStage) -> bool {
        let retry_at = self.unix_ms() + JOIN_RETRY_MS;
        let Some(guest) = self.change_guest(|guest| guest.role == Role::Agent) else { return true };
        match stage {
            _ if !guest.is_joining => {}
            AgentCallStage::Ringing => {}
            AgentCallStage::Failed(_) | AgentCallStage::Unavailable => {
                guest.is_joining = false;
                guest.join_at = retry_at;
                self.unsaved = true;
            }
            AgentCallStage::Answered | AgentCallStage::Ended { .. } => {
                return self.take_guest(&Role::Agent).is_some();
            }
        }
        false
    }
}
