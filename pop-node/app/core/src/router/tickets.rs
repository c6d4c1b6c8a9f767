//! All tickets, indexed by id, by line in the order of service, and by what they need of an agent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use proto::centre::{LANGUAGE_PREFIX, VOICE};
use proto::time::Instant;

use super::agent::ItemState;
use super::events::History;
use super::line::{Line, LineId, Place, Waiter};
use super::sockets::SocketId;
use super::{LinkId, Name, Slot};
use crate::centre::{CallTicket, Capture, Order, Parties, Ticket, TicketKind};

/// Calls and other tickets count separately, so that no backlog of e-mails refuses a caller.
const TICKETS_MAX: usize = 20_000;
const ENDED_MAX: usize = 10_000;
/// Each wrap-up searches these.
const LOST_MAX: usize = 2_000;

/// Who submitted a ticket and is told about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Program(LinkId),
    Service(SocketId),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Offer {
    pub(super) number: u64,
    pub(super) deadline: Instant,
    pub(super) rings_until: Instant,
    /// Whether the program has reported it.
    pub(super) is_confirmed: bool,
    pub(super) is_declined: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Assignment {
    pub(super) agent: Slot,
    pub(super) state: ItemState,
    pub(super) since: u64,
    pub(super) until: Option<u64>,
    pub(super) is_accepted: bool,
    /// Present in the state `Offered`.
    pub(super) offer: Option<Offer>,
}

/// Another link that has a call's program, with what it put after it lost the ticket.
#[derive(Debug)]
pub(super) struct FormerLink {
    pub(super) link: LinkId,
    pub(super) put: Option<Box<CallTicket>>,
}

/// What the router keeps only for a service's ticket.
#[derive(Debug)]
pub(super) struct ServiceTicket {
    /// The subject of the service's token.
    pub(super) owner: Name,
    /// The socket of the latest `put`. A program holds a call-back while it is dialled.
    pub(super) socket: SocketId,
    pub(super) history: History,
    /// The last `ticket` message.
    pub(super) message: String,
    /// A call-back that ends in place of a second offer.
    pub(super) is_once: bool,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) id: Name,
    pub(super) ticket: Arc<Ticket>,
    pub(super) holder: Holder,
    pub(super) former: Option<FormerLink>,
    pub(super) service: Option<Box<ServiceTicket>>,
    pub(super) assignment: Option<Assignment>,
    /// The time from which `max_wait_s` counts.
    pub(super) waiting_since: u64,
    pub(super) answered_at: Option<u64>,
    pub(super) released_until: Option<Instant>,
    /// The end of the pause after an offer without a reply.
    pub(super) paused_until: Option<Instant>,
    pub(super) is_suspended: bool,
    pub(super) is_recording_paused: bool,
    pub(super) capture: Option<Capture>,
    pub(super) parties: Parties,
    /// `None` until a service has marked the ticket.
    pub(super) is_minor: Option<bool>,
    pub(super) has_last_agent_failed: bool,
    pub(super) is_over: bool,
    /// The `code` of the command that ends the ticket.
    pub(super) disposition: Option<String>,
    pub(super) last_order: Option<(Order, Instant)>,
    pub(super) timer: Option<Instant>,
    /// The ticket as the indexes have it, while it is unanswered.
    indexed: Option<Arc<Ticket>>,
}

impl Entry {
    pub(super) fn new(ticket: Arc<Ticket>, holder: Holder) -> Box<Self> {
        Box::new(Self {
            id: ticket.id.as_str().into(),
            waiting_since: ticket.entered_at,
            ticket,
            holder,
            former: None,
            service: None,
            assignment: None,
            answered_at: None,
            released_until: None,
            paused_until: None,
            is_suspended: false,
            is_recording_paused: false,
            capture: None,
            parties: Parties::default(),
            is_minor: None,
            has_last_agent_failed: false,
            is_over: false,
            disposition: None,
            last_order: None,
            timer: None,
            indexed: None,
        })
    }

    pub(super) fn offer(&self) -> Option<Offer> {
        self.assignment?.offer
    }

    pub(super) fn offer_mut(&mut self) -> Option<&mut Offer> {
        self.assignment.as_mut()?.offer.as_mut()
    }

    pub(super) fn is_answered(&self) -> bool {
        self.assignment.is_some_and(|assignment| assignment.offer.is_none())
    }

    pub(super) fn is_offerable(&self) -> bool {
        self.assignment.is_none()
            && !self.is_suspended
            && self.released_until.is_none()
            && self.paused_until.is_none()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let offer = self.offer().map(|offer| offer.deadline);
        let deadlines = [offer, self.released_until, self.paused_until];
        deadlines.into_iter().flatten().min().filter(|_| !self.is_over)
    }

    pub(super) fn candidate(&self) -> Candidate {
        let last_agent = self.ticket.last_agent.as_deref().filter(|_| !self.has_last_agent_failed);
        Candidate { entered_at: self.ticket.entered_at, last_agent: last_agent.map(Name::from) }
    }

    /// Returns whether the link has the call's program, or had it last.
    pub(super) fn is_at(&self, link: LinkId) -> bool {
        self.holder == Holder::Program(link)
            || self.former.as_ref().is_some_and(|former| former.link == link)
    }
}

/// What tickets need of an agent, apart from their wait and their last agent. Matching each ticket
/// on its own would take up to three times as long.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) queue: String,
    pub(super) language_skill: Option<String>,
    pub(super) require: Vec<String>,
    pub(super) agent: Option<String>,
    pub(super) kind: ClassKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassKind {
    /// It rings in spite of the agent's items on other channels.
    pub(super) is_for_colleague: bool,
    pub(super) is_consultation: bool,
    pub(super) is_callback: bool,
    pub(super) is_non_blocking: bool,
}

impl Class {
    pub(super) fn of(ticket: &Ticket) -> Self {
        let mut require = ticket.require.clone();
        require.sort();
        let language_skill =
            ticket.language.as_ref().map(|code| format!("{LANGUAGE_PREFIX}{code}"));
        let kind = ClassKind {
            is_for_colleague: ticket.is_for_colleague(),
            is_consultation: ticket.kind == TicketKind::Consultation,
            is_callback: ticket.kind == TicketKind::Callback,
            is_non_blocking: ticket.is_non_blocking,
        };
        let agent = ticket.agent.clone();
        Self { queue: ticket.queue.clone(), language_skill, require, agent, kind }
    }
}

#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) entered_at: u64,
    pub(super) last_agent: Option<Name>,
}

/// The tickets of one channel that may be offered now.
pub(super) type Classes = BTreeMap<Arc<Class>, BTreeMap<Place, Candidate>>;

/// What is kept of a ticket that has ended.
#[derive(Debug)]
pub(super) enum Ending {
    /// With the order that has ended it, unless the ticket has returned to the queue.
    Call(Option<Order>),
    /// With the last `ticket` message.
    Service { owner: Name, message: String },
}

#[derive(Debug, Default)]
pub(super) struct Tickets {
    entries: BTreeMap<Name, Box<Entry>>,
    call_count: usize,
    pub(super) lines: BTreeMap<LineId, Line>,
    pub(super) channels: BTreeMap<String, Classes>,
    /// The last tickets that ended.
    pub(super) ended: BTreeMap<Name, Ending>,
    ended_order: VecDeque<Name>,
    /// The last tickets that the mesh has dropped, each with its `lost_by`.
    lost: VecDeque<(String, String)>,
}

impl Tickets {
    pub(super) fn is_full(&self, channel: &str) -> bool {
        let others = self.entries.len() - self.call_count;
        TICKETS_MAX <= if channel == VOICE { self.call_count } else { others }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id).map(Box::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(Box::as_ref)
    }

    pub(super) fn select(&self, is_wanted: impl Fn(&Entry) -> bool) -> Vec<Name> {
        self.iter().filter(|entry| is_wanted(entry)).map(|entry| entry.id.clone()).collect()
    }

    /// Returns the index of an unanswered ticket in its line, and what the line has there.
    pub(super) fn find_waiter(&self, ticket: &Ticket) -> Option<(usize, &Waiter)> {
        let line = self.lines.get(&LineId::of(ticket))?;
        let index = line.find(&Place::of(ticket)).ok()?;
        Some((index, line.waiters.get(index)?))
    }

    /// Takes an entry out for a change. It stays in the indexes until `insert`.
    pub(super) fn take(&mut self, id: &str) -> Option<Box<Entry>> {
        let entry = self.entries.remove(id)?;
        self.call_count -= usize::from(entry.ticket.channel == VOICE);
        Some(entry)
    }

    /// Updates the indexes, and keeps the entry unless it is over.
    pub(super) fn insert(&mut self, mut entry: Box<Entry>) {
        let ticket = entry.ticket.clone();
        let place = (!entry.is_over && !entry.is_answered()).then(|| Place::of(&ticket));
        if let Some(old) = entry.indexed.take() {
            let old_place = Place::of(&old);
            self.remove_from_class(&old, &old_place);
            let stays = place.as_ref() == Some(&old_place)
                && old.queue == ticket.queue
                && old.channel == ticket.channel;
            if !stays && let Some(line) = self.lines.get_mut(&LineId::of(&old)) {
                line.remove(&old_place);
            }
        }
        if let Some(place) = place {
            self.lines
                .entry(LineId::of(&ticket))
                .or_default()
                .put(Waiter::new(&entry, place.clone()));
            if entry.is_offerable() {
                let classes = self.channels.entry(ticket.channel.clone()).or_default();
                classes
                    .entry(Class::of(&ticket).into())
                    .or_default()
                    .insert(place, entry.candidate());
            }
            entry.indexed = Some(ticket);
        }
        if !entry.is_over {
            self.call_count += usize::from(entry.ticket.channel == VOICE);
            self.entries.insert(entry.id.clone(), entry);
        }
    }

    fn remove_from_class(&mut self, ticket: &Ticket, place: &Place) {
        let class = Class::of(ticket);
        let Some(classes) = self.channels.get_mut(&ticket.channel) else { return };
        let Some(candidates) = classes.get_mut(&class) else { return };
        candidates.remove(place);
        if candidates.is_empty() {
            classes.remove(&class);
        }
        if classes.is_empty() {
            self.channels.remove(&ticket.channel);
        }
    }

    pub(super) fn remember_loss(&mut self, id: String, by: String) {
        self.lost.truncate(LOST_MAX - 1);
        self.lost.push_front((id, by));
    }

    pub(super) fn lost_by(&self, id: &str) -> Option<String> {
        self.lost.iter().find(|(lost, _)| lost == id).map(|(_, by)| by.clone())
    }

    pub(super) fn remember_end(&mut self, id: Name, ending: Ending) {
        if self.ended.insert(id.clone(), ending).is_none() {
            self.ended_order.push_back(id);
        }
        if self.ended_order.len() > ENDED_MAX
            && let Some(oldest) = self.ended_order.pop_front()
        {
            self.ended.remove(&oldest);
        }
    }
}
