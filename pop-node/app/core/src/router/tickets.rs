//! All tickets, indexed by id, by queue in the order of service, and by what they need of an agent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use proto::centre::{LANGUAGE_PREFIX, VOICE};
use proto::time::Instant;

use super::agent::ItemState;
use super::events::History;
use super::line::{Line, Waiter};
use super::sockets::SocketId;
use super::{LinkId, Name, Slot, millis};
use crate::centre::{CallTicket, Order, Ticket};

pub(super) const TICKETS_MAX: usize = 20_000;
const ENDED_MAX: usize = 10_000;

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
    pub(super) history: History,
    /// The last `ticket` message.
    pub(super) message: String,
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
    pub(super) has_last_agent_failed: bool,
    pub(super) is_over: bool,
    pub(super) last_order: Option<(Order, Instant)>,
    pub(super) timer: Option<Instant>,
    indexed: Option<Indexed>,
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
            has_last_agent_failed: false,
            is_over: false,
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

    pub(super) fn place(&self) -> Place {
        let entered_at = i64::try_from(self.ticket.entered_at).unwrap_or(i64::MAX);
        let id = self.id.clone();
        Place { channel: channel_rank(&self.ticket.channel), time: entered_at, id }
            .ahead_by(self.ticket.priority_s)
    }

    pub(super) fn candidate(&self) -> Candidate {
        let last_agent = self.ticket.last_agent.as_deref().filter(|_| !self.has_last_agent_failed);
        Candidate { entered_at: self.ticket.entered_at, last_agent: last_agent.map(Name::from) }
    }
}

pub(super) fn channel_rank(channel: &str) -> u8 {
    match channel {
        VOICE => 0,
        "chat" => 1,
        _ => 2,
    }
}

/// A ticket's place within its queue. The id breaks ties, so that every router has the same order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    channel: u8,
    time: i64,
    pub(super) id: Name,
}

impl Place {
    pub(super) fn ahead_by(self, priority_s: u32) -> Self {
        Self { time: self.time.saturating_sub_unsigned(millis(priority_s)), ..self }
    }
}

/// What tickets need of an agent, apart from their wait and their last agent.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) queue: String,
    pub(super) language_skill: Option<String>,
    pub(super) require: Vec<String>,
    pub(super) agent: Option<String>,
}

impl Class {
    pub(super) fn of(ticket: &Ticket) -> Self {
        let mut require = ticket.require.clone();
        require.sort();
        let language_skill =
            ticket.language.as_ref().map(|code| format!("{LANGUAGE_PREFIX}{code}"));
        Self { queue: ticket.queue.clone(), language_skill, require, agent: ticket.agent.clone() }
    }
}

#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) entered_at: u64,
    pub(super) last_agent: Option<Name>,
}

/// The tickets of one channel that may be offered now.
pub(super) type Classes = BTreeMap<Arc<Class>, BTreeMap<Place, Candidate>>;

/// Where an unanswered ticket is in the indexes.
#[derive(Debug)]
struct Indexed {
    ticket: Arc<Ticket>,
    place: Place,
    class: Option<Arc<Class>>,
}

/// The last message about a service's ticket.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) owner: Name,
    pub(super) message: String,
}

#[derive(Debug, Default)]
pub(super) struct Tickets {
    entries: BTreeMap<Name, Box<Entry>>,
    pub(super) lines: BTreeMap<String, Line>,
    pub(super) channels: BTreeMap<String, Classes>,
    /// The last tickets that ended. A call has `None`.
    pub(super) ended: BTreeMap<Name, Option<Ending>>,
    ended_order: VecDeque<Name>,
    /// The agent's `End` or `Transfer` for the calls in `ended`.
    pub(super) final_orders: BTreeMap<Name, Order>,
}

impl Tickets {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id).map(Box::as_ref)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(Box::as_ref)
    }

    /// Takes an entry out for a change. It stays in the indexes until `insert`.
    pub(super) fn take(&mut self, id: &str) -> Option<Box<Entry>> {
        self.entries.remove(id)
    }

    /// Updates the indexes, and keeps the entry unless it is over.
    pub(super) fn insert(&mut self, mut entry: Box<Entry>) {
        let place = (!entry.is_over && !entry.is_answered()).then(|| entry.place());
        if let Some(old) = entry.indexed.take() {
            self.remove_from_class(&old);
            let stays =
                place.as_ref() == Some(&old.place) && old.ticket.queue == entry.ticket.queue;
            if !stays && let Some(line) = self.lines.get_mut(&old.ticket.queue) {
                line.remove(&old.place);
            }
        }
        if let Some(place) = place {
            let ticket = entry.ticket.clone();
            let line = self.lines.entry(ticket.queue.clone()).or_default();
            line.put(Waiter::new(&entry, place.clone()));
            let class = entry.is_offerable().then(|| Arc::new(Class::of(&ticket)));
            if let Some(class) = &class {
                let classes = self.channels.entry(ticket.channel.clone()).or_default();
                classes.entry(class.clone()).or_default().insert(place.clone(), entry.candidate());
            }
            entry.indexed = Some(Indexed { ticket, place, class });
        }
        if !entry.is_over {
            self.entries.insert(entry.id.clone(), entry);
        }
    }

    fn remove_from_class(&mut self, old: &Indexed) {
        let Some(class) = &old.class else { return };
        let Some(classes) = self.channels.get_mut(&old.ticket.channel) else { return };
        let Some(candidates) = classes.get_mut(class) else { return };
        candidates.remove(&old.place);
        if candidates.is_empty() {
            classes.remove(class);
        }
        if classes.is_empty() {
            self.channels.remove(&old.ticket.channel);
        }
    }

    pub(super) fn remember_end(&mut self, id: Name, ending: Option<Ending>) {
        if self.ended.insert(id.clone(), ending).is_none() {
            self.ended_order.push_back(id);
        }
        if self.ended_order.len() > ENDED_MAX
            && let Some(oldest) = self.ended_order.pop_front()
        {
            self.ended.remove(&oldest);
            self.final_orders.remove(&oldest);
        }
    }
}
