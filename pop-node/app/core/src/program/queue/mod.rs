//! The Enqueue verb: the caller waits with a ticket, and talks with the agent whom the router offers.
//!
//! The saved state stays at the Enqueue and has the ticket. The wait document runs in the ordinary
//! interpreter meanwhile, but neither it nor the position is saved.

mod agent;
mod callback;
mod consultation;
mod guests;
mod mix;
mod monitor;
mod music;
mod outbound;
mod ticket;
mod wait;

use std::mem::{replace, take};

use bytes::Bytes;
use proto::control::Queue;

pub use self::agent::{AgentCall, AgentCallStage};
use self::callback::PendingCallback;
pub use self::guests::GuestCall;
pub(crate) use self::guests::GuestStage;
pub(crate) use self::mix::Party;
use self::music::Music;
use self::ticket::{Exit, SavedTicket};
use self::wait::Position;
use super::state::State;
use super::{Effect, Program, Stage};
use crate::centre::{CallState, Capture, Ticket, TicketCall, TicketKind, ToRouter};
use crate::document::{Document, Enqueue, Hook, Verb};
use crate::job::{Fault, Reason};

/// Room in the state for the offers and holds that a ticket collects.
const TICKET_GROWTH_BYTES: usize = 2 << 10;

#[derive(Debug)]
pub(super) struct Queueing {
    verb: Enqueue,
    saved: SavedTicket,
    outer: OuterDocument,
    /// The router has not been told of a change.
    is_changed: bool,
    /// As the router was last told.
    capture: Capture,
    /// The latest saved state, which most steps of a wait document leave as it is.
    last_state: Bytes,
    position: Option<Position>,
    /// When the wait document may be requested again.
    next_wait_at: u64,
    /// The first request of the wait document is still to come.
    awaits_position: bool,
    /// When to ring the agent's phone or browser again during a recovery.
    redial: Option<(u64, Option<String>)>,
    callback: Option<PendingCallback>,
    music: Music,
    lost_by: Option<&'static str>,
}

/// The document that has the Enqueue.
#[derive(Debug)]
struct OuterDocument {
    document: Document,
    xml: String,
    url: String,
    position: u32,
    step: u32,
}

impl Program {
    pub(super) fn begin_enqueue(&mut self, verb: Enqueue) -> Result<(), Fault> {
        let is_resumed = !self.state.ticket.is_empty();
        let saved = match is_resumed {
            true => SavedTicket::read(&take(&mut self.state.ticket))?,
            false => {
                self.check_ticket(&verb.ticket)?;
                let ticket = Ticket { entered_at: self.unix_ms(), ..verb.ticket.clone() };
                let saved = self.make_ticket(ticket);
                self.state.check_size(saved.encode().len() + TICKET_GROWTH_BYTES)?;
                saved
            }
        };
        let outer = OuterDocument {
            document: take(&mut self.document),
            xml: take(&mut self.state.xml),
            url: take(&mut self.state.url),
            position: self.state.position,
            step: self.state.step,
        };
        self.queueing = Some(Box::new(Queueing {
            verb,
            saved,
            outer,
            is_changed: true,
            capture: Capture::default(),
            last_state: Bytes::new(),
            position: None,
            next_wait_at: 0,
            awaits_position: true,
            redial: None,
            callback: None,
            music: Music::default(),
            lost_by: None,
        }));
        self.load_music();
        self.begin_waiting();
        if !is_resumed {
            self.announce_ticket();
        }
        Ok(())
    }

    /// Returns whether the document leads straight to a queue whose agents are all out of reach.
    pub(super) fn lacks_agents_for_enqueue(&self) -> bool {
        let mut ahead = self.document.verbs.iter().skip(self.state.position as usize);
        let next = ahead.find(|verb| {
            !matches!(verb, Verb::Output(_) | Verb::StartRecording(_) | Verb::StartStream(_))
        });
        let Some(Verb::Enqueue(enqueue)) = next else { return false };
        self.context.staffing.lacks_agents([enqueue.ticket.queue.as_str()])
    }

    fn check_ticket(&self, ticket: &Ticket) -> Result<(), Fault> {
        let refuse = |why: &str| Err(Reason::BadDocument.because(format_args!("<Enqueue> {why}")));
        if self.is_screening() {
            return refuse("is not allowed in the document of a dialled callee");
        }
        let Some(centre) = &self.context.centre else {
            return refuse("needs a centre, and this tenant has none; see meshctl centres put");
        };
        if !centre.queues.contains_key(&ticket.queue) {
            return refuse(&format!("names the queue {}, which the centre lacks", ticket.queue));
        }
        match ticket.require.iter().find(|skill| !centre.has_skill(skill)) {
            Some(skill) => refuse(&format!("requires the skill {skill}, which the centre lacks")),
            None => Ok(()),
        }
    }

    /// Numbers the ticket within its call, so that another node arrives at the same id.
    fn make_ticket(&mut self, ticket: Ticket) -> SavedTicket {
        self.state.tickets += 1;
        let sid = self.call_sid();
        let id = format!("{sid}-{}", self.state.tickets);
        let from = self.state.from.clone();
        let to = self.state.to.clone();
        let call = TicketCall { sid, from, to, is_outbound: self.state.outbound };
        SavedTicket::new(Ticket { id, call: Some(call), ..ticket }, self.unix_ms())
    }

    /// Queues the caller with a new ticket, after the previous one has ended.
    fn replace_ticket(&mut self, ticket: Ticket, is_admitted: bool, served_ms: u64) {
        let previous = Some(ticket.id.clone());
        let ticket = Ticket { kind: TicketKind::Inbound, auto_answer: Some(false), ..ticket };
        let mut saved = SavedTicket { previous, served_ms, ..self.make_ticket(ticket) };
        saved.current.is_admitted = is_admitted;
        let Some(queueing) = &mut self.queueing else { return };
        queueing.saved = saved;
        self.load_music();
        self.begin_waiting();
        self.announce_ticket();
    }

    fn find_queue(&self) -> Option<&Queue> {
        let name = &self.queueing.as_ref()?.saved.current.ticket.queue;
        self.context.centre.as_ref()?.queues.get(name)
    }

    pub(crate) fn is_queued(&self) -> bool {
        self.queueing.is_some()
    }

    pub(crate) fn awaits_offer(&self) -> bool {
        self.saved_ticket()
            .is_some_and(|saved| saved.is_waiting() && saved.current.state == CallState::Waiting)
    }

    /// Returns the id of the ticket that the router knows.
    pub(crate) fn ticket_id(&self) -> Option<&str> {
        let saved = &self.queueing.as_ref()?.saved;
        (!saved.is_forwarded).then_some(saved.current.ticket.id.as_str())
    }

    pub(crate) fn has_ticket(&self, id: &str) -> bool {
        self.ticket_id() == Some(id) || self.consultation_ticket_id() == Some(id)
    }

    fn saved_ticket(&self) -> Option<&SavedTicket> {
        self.queueing.as_ref().map(|queueing| &queueing.saved)
    }

    /// Lends the ticket for a change that the router is to learn of.
    fn change_ticket(&mut self) -> Option<&mut SavedTicket> {
        let queueing = self.queueing.as_mut()?;
        queueing.is_changed = true;
        Some(&mut queueing.saved)
    }

    pub(super) fn is_talking_with_agent(&self) -> bool {
        self.queueing.as_ref().is_some_and(|queueing| queueing.saved.is_talking())
    }

    /// Returns whom the caller talks with, which is an empty name after a transfer to a number.
    pub(super) fn talking_agent(&self) -> Option<&str> {
        let saved = self.saved_ticket()?;
        let agent = saved.agent.as_deref().filter(|_| !saved.is_forwarded).unwrap_or_default();
        (saved.is_talking() && !saved.current.parties.is_dialling()).then_some(agent)
    }

    /// Makes the next `settle` save the ticket and send it to the router.
    pub(super) fn repeat_ticket(&mut self) {
        if let Some(queueing) = &mut self.queueing {
            queueing.is_changed = true;
            queueing.last_state.clear();
        }
    }

    pub(super) fn send_ticket(&mut self) {
        let capture = self.capture();
        let Some(queueing) = &mut self.queueing else { return };
        // A wait document's secret Gather is of no interest to the router.
        let capture = if queueing.saved.is_waiting() { Capture::default() } else { capture };
        if replace(&mut queueing.capture, capture) == capture && !queueing.is_changed {
            return;
        }
        queueing.is_changed = false;
        self.unsaved = true;
        if queueing.saved.is_forwarded {
            return;
        }
        let audience = queueing.saved.audience();
        for saved in [&queueing.saved].into_iter().chain(queueing.saved.consulted.as_deref()) {
            let mut ticket = Box::new(saved.current.clone());
            ticket.answered_at = saved.answered_at;
            ticket.capture = Some(capture);
            ticket.parties.talks_with =
                audience.filter(|_| ticket.ticket.kind == TicketKind::Consultation);
            if (self.suspended || queueing.callback.is_some()) && ticket.state == CallState::Waiting
            {
                ticket.state = CallState::Suspended;
            }
            let message = match self.suspended && ticket.state != CallState::Suspended {
                // Another node may have the call by now, and a `Put` would take the ticket from it.
                true => ToRouter::Release { ticket: ticket.ticket.id },
                false => ToRouter::Put { ticket },
            };
            self.outbox.push(Effect::Ticket(message));
        }
    }

    /// Returns the state as it is at the Enqueue, whatever the wait document is doing.
    pub(super) fn state_at_enqueue(&self) -> Option<State> {
        let Queueing { outer, saved, .. } = &**self.queueing.as_ref()?;
        let mut state = self.state.clone();
        outer.restore(&mut state);
        state.ticket = saved.encode();
        Some(state)
    }

    pub(super) fn is_state_repeated(&mut self, state: &Bytes) -> bool {
        let queueing = self.queueing.as_mut();
        queueing.is_some_and(|queueing| replace(&mut queueing.last_state, state.clone()) == *state)
    }

    pub(super) fn run_leave(&mut self, action: Option<Hook>) {
        match self.state.menu_fallback.take_if(|_| self.queueing.is_none()) {
            Some(next) => self.proceed(Some(next), &[]),
            None => self.leave_queue(action, &Exit::Leave),
        }
    }

    /// Returns when the caller leaves unless an agent has answered.
    fn connect_deadline(&self) -> Option<u64> {
        let Queueing { verb, saved, .. } = &**self.queueing.as_ref()?;
        let is_first = saved.answered_at.is_none() && saved.previous.is_none();
        Some(saved.queued_at + 1_000 * u64::from(verb.connect_timeout_s.filter(|_| is_first)?))
    }

    fn leave_queue(&mut self, action: Option<Hook>, exit: &Exit) {
        match &mut self.queueing {
            Some(queueing) => {
                queueing.verb.action = action.or(queueing.verb.action.take());
                self.finish_enqueue(exit);
            }
            None => self.advance(),
        }
    }

    pub(super) fn note_loss(&mut self, by: &'static str) {
        if let Some(queueing) = &mut self.queueing {
            queueing.lost_by = Some(by);
        }
    }

    pub(super) fn hang_up_in_queue(&mut self) {
        let exit = match self.queueing.as_ref().and_then(|queueing| queueing.lost_by) {
            Some(by) => Exit::Lost(by),
            None if self.current() == Some(&Verb::Hangup) => Exit::AppHangup,
            None => Exit::CallerHangup,
        };
        self.finish_enqueue(&exit);
    }

    pub(super) fn redirect_from_queue(&mut self) {
        self.finish_enqueue(&Exit::Redirect);
    }

    fn finish_enqueue(&mut self, exit: &Exit) {
        self.close_ticket(exit);
        let now = self.unix_ms();
        let mut params = self.describe_queue();
        let Some(queueing) = self.queueing.take() else { return };
        let Queueing { verb, saved, outer, .. } = *queueing;
        // What follows is for a caller who got no agent.
        let is_over = verb.connect_timeout_s.is_some()
            && verb.action.is_none()
            && matches!(exit, Exit::Agent);
        params.push(("QueueResult", saved.queue_result(exit).to_owned()));
        params.push(("QueueTime", (saved.wait_ms(now) / 1000).to_string()));
        params.extend(saved.agent.map(|agent| ("Agent", agent)));
        let params: Vec<_> = params.iter().map(|(name, value)| (*name, value.as_str())).collect();
        outer.restore(&mut self.state);
        self.document = outer.document;
        self.stage = Stage::Next;
        match exit {
            // Another document follows, so the action is only told.
            Exit::Redirect | Exit::Error => {
                self.notify(verb.action.as_ref(), &format!("{}-dequeued", outer.step), &params)
            }
            _ if is_over => self.hang_up(false),
            _ => self.proceed(verb.action, &params),
        }
    }
}

impl OuterDocument {
    fn restore(&self, state: &mut State) {
        state.step_to(self.position);
        state.step = self.step;
        state.xml.clone_from(&self.xml);
        state.url.clone_from(&self.url);
        state.request = None;
        state.params.clear();
    }
}
