//! A line has the unanswered tickets of one channel in one queue. Admission, positions and
//! estimates count within it, so e-mails mean nothing to the callers of the same queue.

use std::collections::VecDeque;

use proto::centre::{VOICE, result};
use proto::time::{Duration, Instant};

use super::tickets::{Entry, Holder};
use super::{BATCH_MAX, Name, Router, millis, to_u32};
use crate::centre::{Order, Refusal, Ticket, TicketKind};

const SAMPLES_MIN: usize = 5;
const SAMPLES_MAX: usize = 50;
/// A longer time between two answers means that nobody served the queue.
const SAMPLE_MAX: Duration = Duration::from_secs(3_600);
/// The most updates of positions in one tick.
const POSITIONS_MAX: usize = 500;
/// The time between two updates grows by this with each position, up to `REPORT_INTERVAL_MAX`.
const REPORT_INTERVAL_STEP: Duration = Duration::from_millis(50);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LineId {
    pub(super) queue: String,
    pub(super) channel: String,
}

impl LineId {
    pub(super) fn of(ticket: &Ticket) -> Self {
        Self { queue: ticket.queue.clone(), channel: ticket.channel.clone() }
    }
}

pub(super) fn channel_rank(channel: &str) -> u8 {
    match channel {
        VOICE => 0,
        "chat" => 1,
        _ => 2,
    }
}

/// A ticket's place in the order of service. The id breaks ties, so that all routers agree.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    channel: u8,
    time: i64,
    pub(super) id: Name,
}

impl Place {
    /// Leaves out the queue's head start, which is the same for a whole line.
    pub(super) fn of(ticket: &Ticket) -> Self {
        let time = i64::try_from(ticket.entered_at).unwrap_or(i64::MAX);
        Self { channel: channel_rank(&ticket.channel), time, id: ticket.id.as_str().into() }
            .ahead_by(ticket.priority_s)
    }

    pub(super) fn ahead_by(self, priority_s: u32) -> Self {
        Self { time: self.time.saturating_sub_unsigned(millis(priority_s)), ..self }
    }
}

#[derive(Debug, Clone, Copy)]
struct PositionReport {
    position: u32,
    estimate_s: Option<u32>,
    at: Instant,
}

/// A copy of what the scans of a line need of an entry.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) place: Place,
    pub(super) entered_at: u64,
    waiting_since: u64,
    pub(super) is_offered: bool,
    pub(super) is_consultation: bool,
    /// `None` while it is released.
    holder: Option<Holder>,
    reported: Option<PositionReport>,
}

impl Waiter {
    pub(super) fn new(entry: &Entry, place: Place) -> Self {
        Self {
            place,
            entered_at: entry.ticket.entered_at,
            // Nobody waits on the line for a call-back, so it never times out.
            waiting_since: match entry.ticket.kind {
                TicketKind::Callback => u64::MAX,
                _ => entry.waiting_since,
            },
            is_offered: entry.assignment.is_some(),
            is_consultation: entry.ticket.kind == TicketKind::Consultation,
            holder: entry.released_until.is_none().then_some(entry.holder),
            reported: None,
        }
    }

    pub(super) const fn is_callback(&self) -> bool {
        self.waiting_since == u64::MAX
    }

    /// Returns from when the caller should be told, if there is news.
    fn report_due(&self, position: u32, estimate_s: Option<u32>) -> Option<Instant> {
        let last = self.reported?;
        let interval = REPORT_INTERVAL_STEP * position.min(last.position);
        let has_changed = last.position != position || last.estimate_s != estimate_s;
        (has_changed && !self.is_offered).then(|| last.at + interval.min(REPORT_INTERVAL_MAX))
    }
}

#[derive(Debug, Default)]
pub(super) struct Line {
    /// In the order of service.
    pub(super) waiters: VecDeque<Waiter>,
    /// The last answer, unless the line has been empty since.
    answered_at: Option<Instant>,
    intervals: VecDeque<Duration>,
    mean_interval: Option<Duration>,
}

impl Line {
    pub(super) fn find(&self, place: &Place) -> Result<usize, usize> {
        self.waiters.binary_search_by(|waiter| waiter.place.cmp(place))
    }

    pub(super) fn put(&mut self, waiter: Waiter) {
        match self.find(&waiter.place) {
            Ok(index) => {
                if let Some(old) = self.waiters.get_mut(index) {
                    let reported = old.reported.filter(|_| old.holder == waiter.holder);
                    *old = Waiter { reported, ..waiter };
                }
            }
            Err(index) => self.waiters.insert(index, waiter),
        }
    }

    pub(super) fn remove(&mut self, place: &Place) {
        if let Ok(index) = self.find(place) {
            self.waiters.remove(index);
        }
        if self.waiters.is_empty() {
            self.answered_at = None;
        }
    }

    pub(super) fn record_answer(&mut self, now: Instant) {
        let last = self.answered_at.replace(now).filter(|last| now - *last <= SAMPLE_MAX);
        let Some(last) = last else { return };
        if self.intervals.len() == SAMPLES_MAX {
            self.intervals.pop_front();
        }
        self.intervals.push_back(now - last);
        let count = self.intervals.len();
        let sum: Duration = self.intervals.iter().sum();
        self.mean_interval = (count >= SAMPLES_MIN).then(|| sum / to_u32(count));
    }

    pub(super) fn estimate_s(&self, position: u32) -> Option<u32> {
        let wait = self.mean_interval?.saturating_mul(position);
        Some(u32::try_from(wait.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX))
    }
}

impl Refusal {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Full => "full",
            Self::Timeout => result::TIMEOUT,
            Self::UnknownQueue => result::UNKNOWN_QUEUE,
        }
    }
}

impl Router {
    /// Checks that a queue takes new tickets of a channel.
    pub(super) fn check_queue(&self, name: &str, channel: &str) -> Result<(), Refusal> {
        let queue = self.rules.queues.get(name).ok_or(Refusal::UnknownQueue)?;
        let line = self.tickets.lines.get(&LineId { queue: name.into(), channel: channel.into() });
        let waiting = line.map_or(0, |line| line.waiters.len());
        if !queue.is_open {
            Err(Refusal::Closed)
        } else if (1..=to_u32(waiting)).contains(&queue.config.max_waiting) {
            Err(Refusal::Full)
        } else {
            Ok(())
        }
    }

    /// Checks a ticket that is new to this router. One that an agent has needs no queue.
    pub(super) fn admit(
        &self,
        ticket: &Ticket,
        is_admitted: bool,
        is_assigned: bool,
    ) -> Result<(), Refusal> {
        match self.check_queue(&ticket.queue, &ticket.channel) {
            _ if self.tickets.is_full(&ticket.channel) => Err(Refusal::Full),
            _ if is_assigned => Ok(()),
            Err(Refusal::Closed | Refusal::Full) if is_admitted || ticket.agent.is_some() => Ok(()),
            result => result,
        }
    }

    /// Refuses a batch of tickets that waited too long, lost their queue or were left after closing time, and
    /// returns how many.
    pub(super) fn expire_tickets(&mut self) -> usize {
        let queues = &self.rules.queues;
        // An empty line keeps its estimate, but services can name any number of channels.
        self.tickets.lines.retain(|id, line| {
            let is_served = id.channel == VOICE || self.roster.pools.contains_key(&id.channel);
            !line.waiters.is_empty() || (is_served && queues.contains_key(&id.queue))
        });
        let mut expired: Vec<(Name, Refusal)> = Vec::new();
        for (id, line) in &self.tickets.lines {
            let max_wait_s = queues.get(&id.queue).map(|queue| queue.config.max_wait_s);
            let (reason, limit_ms) = match max_wait_s {
                Some(0) => continue,
                Some(seconds) => (Refusal::Timeout, millis(seconds)),
                None => (Refusal::UnknownQueue, 0),
            };
            let late = line.waiters.iter().filter(|waiter| {
                let waited_ms = self.clock.unix_ms.saturating_sub(waiter.waiting_since);
                waited_ms >= limit_ms && !waiter.is_offered && waiter.holder.is_some()
            });
            let late = late.take(BATCH_MAX - expired.len());
            expired.extend(late.map(|waiter| (waiter.place.id.clone(), reason)));
        }
        self.refuse_all(&expired);
        let unserved = self.find_unserved_callers(BATCH_MAX - expired.len());
        let unserved: Vec<_> = unserved.into_iter().map(|id| (id, Refusal::Closed)).collect();
        self.refuse_all(&unserved);
        expired.len() + unserved.len()
    }

    fn refuse_all(&mut self, tickets: &[(Name, Refusal)]) {
        for (id, reason) in tickets {
            self.count_refusal(reason.label());
            self.change_ticket(id, |router, entry| router.refuse(entry, *reason));
        }
    }

    /// Tells a call's program its position, unless that program has been told one.
    pub(super) fn report_first_position(&mut self, id: &str) {
        let Some(entry) = self.tickets.get(id) else { return };
        if let Some((index, waiter)) = self.tickets.find_waiter(&entry.ticket)
            && waiter.reported.is_none()
        {
            self.report_position(&LineId::of(&entry.ticket), index);
        }
    }

    /// Sends the updates that are most overdue.
    pub(super) fn report_positions(&mut self) {
        let ids: Vec<LineId> = self.tickets.lines.keys().cloned().collect();
        let mut due = Vec::new();
        for (id, line) in ids.iter().zip(self.tickets.lines.values()) {
            for (index, waiter) in line.waiters.iter().enumerate() {
                let position = to_u32(index + 1);
                let at = waiter.report_due(position, line.estimate_s(position));
                due.extend(at.filter(|at| *at <= self.clock.now).map(|at| (at, index, id)));
            }
        }
        if due.len() > POSITIONS_MAX {
            due.select_nth_unstable(POSITIONS_MAX);
        }
        for (_, index, id) in due.into_iter().take(POSITIONS_MAX) {
            self.report_position(id, index);
        }
    }

    fn report_position(&mut self, line: &LineId, index: usize) {
        let Some(line) = self.tickets.lines.get_mut(line) else { return };
        let position = to_u32(index + 1);
        let estimate_s = line.estimate_s(position);
        let waiting = to_u32(line.waiters.len());
        let Some(waiter) = line.waiters.get_mut(index) else { return };
        let Some(Holder::Program(link)) = waiter.holder else { return };
        waiter.reported = Some(PositionReport { position, estimate_s, at: self.clock.now });
        let id = waiter.place.id.clone();
        self.send_order(link, &id, Order::Position { position, estimate_s, waiting });
    }
}
