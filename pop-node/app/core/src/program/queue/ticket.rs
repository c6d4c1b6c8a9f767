//! A call's ticket as the state keeps it, and its events.

use bytes::Bytes;
use proto::centre::events::{self, TICKET_ENDED, TICKET_QUEUED, TicketEnd, Time, Transfer};
use proto::centre::result::ANSWERED;
use serde::{Deserialize, Serialize};

use super::guests::Guest;
use crate::centre::{
    CallState, CallTicket, FailedOffer, OfferFailure, PartyState, Ticket, TicketKind, ToRouter,
    TransferTarget, label, to_fields,
};
use crate::job::{Fault, Reason};
use crate::program::{Effect, Program};

/// The event lists this many of the latest offers.
const OFFERS_MAX: usize = 8;
/// The event lists this many of the first holds.
const HOLDS_MAX: usize = 16;
/// An agent who hangs up sooner has dropped the call, and has not served the caller.
pub(super) const DROP_MS: u64 = 2_000;

/// Saved as JSON, which nodes of other versions read: a new field needs a default.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SavedTicket {
    pub(super) current: CallTicket,
    /// Later than `entered_at` for a caller who returns to an earlier place.
    pub(super) queued_at: u64,
    pub(super) previous: Option<String>,
    pub(super) answered_at: Option<u64>,
    /// The latest agent who answered.
    pub(super) agent: Option<String>,
    pub(super) talk_ms: u64,
    pub(super) hold_ms: u64,
    /// The start and the end of each.
    #[serde(default)]
    pub(super) holds: Vec<(u64, u64)>,
    /// The talk and hold time since `entered_at` that earlier tickets have reported.
    pub(super) served_ms: u64,
    /// The hold continues after the current recovery.
    pub(super) was_held: bool,
    pub(super) offers: Vec<OfferRecord>,
    pub(super) offer_count: u32,
    /// The agent has declined the offer that is being ended.
    #[serde(skip)]
    pub(super) is_declined: bool,
    pub(super) recoveries: u32,
    /// Set while somebody is rung: when to give up if the owner reports nothing.
    pub(super) ring_until: Option<u64>,
    /// The ticket has ended with a transfer to a number, which rings or talks.
    pub(super) is_forwarded: bool,
    /// The agent of the latest offer must not learn the caller's number.
    #[serde(default)]
    pub(super) is_masked: bool,
    #[serde(default)]
    pub(super) guests: Vec<Guest>,
    /// The ticket of a live consultation with a queue or an agent.
    #[serde(default)]
    pub(super) consulted: Option<Box<SavedTicket>>,
    #[serde(default)]
    pub(super) consultations: u32,
    /// The number of `ticket.monitored` events so far.
    #[serde(default)]
    pub(super) monitor_events: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OfferRecord {
    agent: String,
    at: u64,
    /// "canceled" until the offer ends in another way.
    result: String,
    pub(super) call_id: Option<String>,
}

/// Why a ticket ends.
#[derive(Debug)]
pub(super) enum Exit {
    Agent,
    Transfer(TransferTarget),
    CallerHangup,
    /// The mesh's own failure has dropped the caller.
    Lost(&'static str),
    AppHangup,
    Leave,
    Callback,
    Redirect,
    Closed,
    Full,
    Timeout,
    Error,
}

impl Exit {
    /// Returns the `result` of a ticket without an answer, and `ended_by`.
    const fn labels(&self) -> (&'static str, &'static str) {
        match self {
            Self::Agent => ("answered", "agent"),
            Self::Transfer(_) => ("answered", "transfer"),
            Self::CallerHangup => ("abandoned", "caller"),
            Self::Lost(_) => ("dropped", "failure"),
            Self::AppHangup | Self::Leave => ("left", "app"),
            Self::Callback => ("callback", "caller"),
            Self::Redirect => ("redirected", "app"),
            Self::Closed => ("closed", "queue"),
            Self::Full => ("full", "queue"),
            Self::Timeout => ("timeout", "queue"),
            Self::Error => ("error", "queue"),
        }
    }

    fn lost_by(&self) -> Option<String> {
        if let Self::Lost(by) = self { Some((*by).to_owned()) } else { None }
    }
}

impl SavedTicket {
    pub(super) fn new(ticket: Ticket, now: u64) -> Self {
        let current = CallTicket { ticket, since: now, ..CallTicket::default() };
        Self { current, queued_at: now, ..Self::default() }
    }

    pub(super) fn read(bytes: &[u8]) -> Result<Self, Fault> {
        serde_json::from_slice(bytes).map_err(|_| {
            Reason::BadDocument.because("the ticket was saved by a newer node: upgrade this one")
        })
    }

    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.is_forwarded
            && matches!(self.current.state, CallState::Waiting | CallState::Offered { .. })
    }

    pub(super) fn is_talking(&self) -> bool {
        match self.is_forwarded {
            true => self.ring_until.is_none(),
            false => matches!(self.current.state, CallState::Active { .. }),
        }
    }

    /// Returns whether the latest attempt rings or talks, on hold or not.
    pub(super) fn has_call(&self) -> bool {
        self.ring_until.is_some()
            || self.is_forwarded
            || matches!(self.current.state, CallState::Active { .. } | CallState::Held { .. })
    }

    pub(super) fn set_state(&mut self, state: CallState, now: u64) {
        let elapsed = now.saturating_sub(self.current.since);
        match self.current.state {
            _ if self.current.parties.is_dialling() => {}
            CallState::Active { .. } => self.talk_ms += elapsed,
            CallState::Held { .. } | CallState::Recovering { .. } => self.hold_ms += elapsed,
            _ => {}
        }
        if !matches!(self.current.state, CallState::Active { .. }) {
            self.add_hold(now);
        }
        self.current.state = state;
        self.current.since = now;
    }

    /// Takes the part of the current state that follows the first answer.
    fn add_hold(&mut self, now: u64) {
        let start = self.answered_at.map_or(now, |at| at.max(self.current.since));
        let has_room = self.holds.len() < HOLDS_MAX;
        match self.holds.last_mut() {
            _ if start >= now => {}
            Some((_, end)) if *end >= start => *end = now,
            _ if has_room => self.holds.push((start, now)),
            _ => {}
        }
    }

    pub(super) fn add_offer(&mut self, agent: String, at: u64) {
        self.offer_count += 1;
        self.offers.drain(..self.offers.len().saturating_sub(OFFERS_MAX - 1));
        self.offers.push(OfferRecord { agent, at, result: "canceled".into(), call_id: None });
    }

    /// Returns the ticket to its place after an offer.
    pub(super) fn fail_offer(&mut self, failure: OfferFailure, now: u64) {
        let CallState::Offered { agent, offer } = self.current.state.clone() else { return };
        let is_declined = std::mem::take(&mut self.is_declined);
        self.end_offer(match failure {
            _ if is_declined => "declined",
            OfferFailure::Missed => "missed",
            OfferFailure::NoPhone => "no_phone",
            OfferFailure::Void => "void",
        });
        self.current.failed_offer = Some(FailedOffer { offer, agent, failure });
        self.set_state(CallState::Waiting, now);
    }

    pub(super) fn end_offer(&mut self, result: &str) {
        if let Some(offer) = self.offers.last_mut() {
            result.clone_into(&mut offer.result);
        }
    }

    /// Counts an answer that was dropped at once, and not recovered, as part of the wait.
    pub(super) fn forget_dropped_answer(&mut self) {
        if self.talk_ms < DROP_MS && self.answered_at.take().is_some() {
            self.agent = None;
            self.talk_ms = 0;
            self.hold_ms = 0;
            self.holds.clear();
            self.end_offer("dropped");
        }
    }

    pub(super) fn wait_ms(&self, now: u64) -> u64 {
        self.wait_ms_at(self.answered_at.unwrap_or(now))
    }

    pub(super) fn wait_ms_at(&self, time: u64) -> u64 {
        time.saturating_sub(self.current.ticket.entered_at + self.served_ms)
    }

    /// Lets all agents take a ticket that was transferred to one.
    pub(super) fn open_transfer(&mut self) {
        if self.previous.is_some() {
            self.current.ticket.agent = None;
        }
    }

    pub(super) fn queue_result(&self, exit: &Exit) -> &'static str {
        let is_bridged = self.answered_at.is_some() && !self.is_waiting();
        match exit {
            Exit::Agent | Exit::Transfer(_) => "bridged",
            Exit::CallerHangup | Exit::Lost(_) if is_bridged => "bridged",
            Exit::CallerHangup | Exit::Lost(_) | Exit::AppHangup => "hangup",
            Exit::Leave => "leave",
            Exit::Callback => "callback",
            Exit::Redirect if is_bridged => "redirected-from-bridged",
            Exit::Redirect => "redirected",
            Exit::Closed => "closed",
            Exit::Full => "queue-full",
            Exit::Timeout => "timeout",
            Exit::Error => "error",
        }
    }

    fn describe_end(&self, exit: &Exit, now: u64) -> TicketEnd {
        let (unanswered, ended_by) = match exit {
            // Reports count a caller who has waited as offered, unlike one who called after hours.
            Exit::Closed if self.current.is_admitted => Exit::Timeout.labels(),
            exit => exit.labels(),
        };
        let describe = |offer: &OfferRecord| events::Offer {
            agent: offer.agent.clone(),
            at: Time(offer.at),
            result: offer.result.clone(),
            call_id: offer.call_id.clone(),
        };
        let describe_hold = |&(start, end): &(u64, u64)| events::Hold {
            started_at: Time(start),
            ended_at: Time(end),
        };
        let transfer_to = match exit {
            Exit::Transfer(target) => Some(Transfer::from(target.clone()).into()),
            _ => None,
        };
        let parties = &self.current.parties;
        let result = match parties.dial {
            Some(state) if !state.is_live() => label(state),
            _ if parties.is_dialling() => label(PartyState::Canceled),
            _ if self.answered_at.is_some() => ANSWERED.to_owned(),
            _ if self.current.ticket.kind == TicketKind::Consultation => {
                label(PartyState::Canceled)
            }
            _ => unanswered.to_owned(),
        };
        TicketEnd {
            result: Some(result),
            ended_by: Some(ended_by.to_owned()),
            lost_by: exit.lost_by(),
            answered_at: self.answered_at.map(Time),
            ended_at: Some(Time(now)),
            agent: self.agent.clone(),
            wait_ms: self.wait_ms(now),
            talk_ms: self.talk_ms,
            hold_ms: self.hold_ms,
            holds: self.holds.iter().map(describe_hold).collect(),
            offer_count: self.offer_count,
            offers: self.offers.iter().map(describe).collect(),
            recoveries: self.recoveries,
            transfer_to,
            consultations: self.consultations,
        }
    }
}

impl Program {
    pub(super) fn announce_ticket(&mut self) {
        let event = self.saved_ticket().map(|saved| self.make_queued_event(saved));
        self.outbox.effects.extend(event);
    }

    pub(super) fn make_queued_event(&self, saved: &SavedTicket) -> Effect {
        self.make_event(saved, TICKET_QUEUED, "queued", &())
    }

    /// Returns the removal of a ticket and its last event.
    pub(super) fn make_end(&self, saved: &SavedTicket, exit: &Exit) -> [Effect; 2] {
        let ticket = saved.current.ticket.id.clone();
        let end = saved.describe_end(exit, self.unix_ms());
        let event = self.make_event(saved, TICKET_ENDED, "ended", &end);
        [Effect::Ticket(ToRouter::Remove { ticket }), event]
    }

    /// Ends the wait document, the call to the agent, and the ticket unless a transfer has done that.
    pub(super) fn close_ticket(&mut self, exit: &Exit) {
        if self.is_queued() {
            self.end_ticket(exit);
            self.stop_wait_document();
        }
    }

    /// Unlike `close_ticket`, leaves the recording paused until the next `stop_wait_document`.
    pub(super) fn end_ticket(&mut self, exit: &Exit) {
        let now = self.unix_ms();
        self.drop_call();
        self.drop_guests();
        let Some(saved) = self.queueing.as_mut().map(|queueing| &mut queueing.saved) else {
            return;
        };
        saved.current.is_recording_paused = false;
        if !saved.is_forwarded {
            let state = saved.current.state.clone();
            let is_recovering = matches!(state, CallState::Recovering { .. });
            saved.set_state(state, now);
            if is_recovering && matches!(exit, Exit::CallerHangup) {
                saved.forget_dropped_answer();
            }
            if let Some(by) = exit.lost_by() {
                let ticket = saved.current.ticket.id.clone();
                self.outbox.push(Effect::Ticket(ToRouter::Lost { ticket, by }));
            }
            let end = self.saved_ticket().map(|saved| self.make_end(saved, exit));
            self.outbox.effects.extend(end.into_iter().flatten());
        }
    }

    /// Leaves out the ticket's `data`, in which erasure would not find a person.
    pub(super) fn make_event(
        &self,
        saved: &SavedTicket,
        kind: &'static str,
        name: &str,
        more: &impl Serialize,
    ) -> Effect {
        let ticket = &saved.current.ticket;
        let queue =
            self.context.centre.as_ref().and_then(|centre| centre.queues.get(&ticket.queue));
        let call = events::Call {
            // The node adds it.
            app: None,
            call_id: Some(self.context.call.to_string()),
            sid: Some(self.call_sid()),
            direction: Some(self.direction().to_owned()),
            from: Some(self.state.from.clone()),
            to: Some(self.state.to.clone()),
        };
        let mut data = to_fields(&events::Ticket {
            call,
            previous_ticket: saved.previous.clone(),
            target_s: queue.map(|queue| queue.target_seconds()),
            ..ticket.to_event(saved.queued_at)
        });
        data.extend(to_fields(more));
        // A service chooses the id of a call-back, which other tenants may use too.
        let sid = self.call_sid();
        let id = format!("{}-{name}", if ticket.id.starts_with(&sid) { &ticket.id } else { &sid });
        Effect::TicketEvent { kind, id, data }
    }
}
