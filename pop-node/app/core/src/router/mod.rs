//! The router of one tenant: matches tickets with agents, and serves the commands of the centre's
//! socket (docs/apps/centre-socket.md).
//!
//! It stores nothing: programs, services and pages send their whole state to a new router. An input
//! only updates indexes. Offers are made in `handle_timeout`, which does a bounded amount of work
//! and stays due until the rest is done.
//!
//! Deliberately left out: agreement between routers. Each offers only to the agents whose sockets it
//! has, and `resume` keeps an agent occupied whose call is at the other.

mod agent;
mod agent_set;
mod assignment;
mod blending;
mod calls;
mod closing;
mod commands;
mod confinement;
mod events;
mod explain;
mod guests;
mod line;
mod manual;
mod matching;
mod minors;
mod outbound;
mod presence;
mod protocol;
mod queries;
mod report;
mod resume;
mod roster;
mod rules;
mod services;
mod sockets;
mod status;
mod take_over;
#[cfg(test)]
mod tests;
mod tickets;
mod watch;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proto::control::Centre;
use proto::time::{Duration, Instant};
use serde_json::Value;

pub use self::report::*;
use self::roster::Roster;
use self::rules::Rules;
use self::sockets::{Client, SocketId};
use self::take_over::Supervisors;
use self::tickets::Tickets;
use self::watch::Watchers;
use crate::centre::{FromRouter, ToRouter, label};

/// The time in which tickets and agents reach a new router, so that its first offers are in order.
const START_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_secs(1);
/// The most timers or expired tickets that one call handles.
const BATCH_MAX: usize = 200;

/// The id of a ticket or an agent.
type Name = Arc<str>;
/// An agent's index in the roster.
type Slot = usize;

/// A node's connection to the router. The number is never used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    Send(LinkId, FromRouter),
    /// An event for the outbox. `id` is the same if another router reports the same event.
    Event {
        kind: &'static str,
        id: String,
        data: Value,
    },
}

/// One moment on both clocks. Deadlines use `now`, so that a step of the wall clock moves none.
#[derive(Debug, Clone, Copy)]
struct Clock {
    now: Instant,
    unix_ms: u64,
}

impl Clock {
    fn at(self, now: Instant) -> Self {
        let unix_ms = self.unix_ms.saturating_add(now.as_millis());
        Self { now, unix_ms: unix_ms.saturating_sub(self.now.as_millis()) }
    }

    /// Converts a time, which becomes the present if it is past.
    fn instant(self, unix_ms: u64) -> Instant {
        self.now + Duration::from_millis(unix_ms.saturating_sub(self.unix_ms))
    }

    fn seconds_since(self, unix_ms: u64) -> u32 {
        u32::try_from(self.unix_ms.saturating_sub(unix_ms) / 1_000).unwrap_or(u32::MAX)
    }
}

fn millis(seconds: u32) -> u64 {
    u64::from(seconds) * 1_000
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Ticket(Name),
    Agent(Slot),
    Watcher(SocketId),
}

#[derive(Debug, Default)]
struct Timers(BTreeSet<(Instant, Timer)>);

impl Timers {
    /// Moves a timer from `current`, which its owner keeps, to `next`.
    fn set(&mut self, timer: Timer, current: &mut Option<Instant>, next: Option<Instant>) {
        if let Some(at) = std::mem::replace(current, next) {
            self.0.remove(&(at, timer.clone()));
        }
        self.0.extend(next.map(|at| (at, timer)));
    }

    fn next(&self) -> Option<Instant> {
        self.0.first().map(|(at, _)| *at)
    }

    fn pop_due(&mut self, now: Instant) -> Option<Timer> {
        self.next().filter(|at| *at <= now)?;
        self.0.pop_first().map(|(_, timer)| timer)
    }
}

#[derive(Debug)]
pub struct Router {
    clock: Clock,
    rules: Rules,
    roster: Roster,
    tickets: Tickets,
    clients: BTreeMap<SocketId, Client>,
    supervisors: Supervisors,
    watchers: Watchers,
    timers: Timers,
    /// Agents whose indexes, timer and `agent` message are out of date.
    changed_agents: BTreeSet<Slot>,
    /// The `unconfirmed` items.
    claims: BTreeSet<(Name, Slot)>,
    unstaffed: closing::Unstaffed,
    partitioned_until: Instant,
    tick_at: Instant,
    /// When an offer may next be possible.
    match_at: Option<Instant>,
    match_not_before: Instant,
    /// Whether the last pass has kept agents for callers, so that a caller who leaves may allow an offer.
    has_awaited_agents: bool,
    /// Until then, tickets and agents may still be on their way to this router.
    ready_at: Instant,
    next_offer: u64,
    offer_counts: BTreeMap<String, u64>,
    refusal_counts: BTreeMap<String, u64>,
    outputs: VecDeque<Output>,
}

impl Router {
    /// `seed` must differ for each router, because offers are numbered from it.
    pub fn new(centre: Arc<Centre>, seed: u64, unix_ms: u64, now: Instant) -> Self {
        let roster = Roster::default();
        Self {
            clock: Clock { now, unix_ms },
            rules: Rules::new(centre, &roster, unix_ms),
            roster,
            tickets: Tickets::default(),
            clients: BTreeMap::new(),
            supervisors: Supervisors::default(),
            watchers: Watchers::default(),
            timers: Timers::default(),
            changed_agents: BTreeSet::new(),
            claims: BTreeSet::new(),
            unstaffed: BTreeMap::new(),
            partitioned_until: now,
            tick_at: now + TICK,
            match_at: None,
            match_not_before: now + START_DELAY,
            has_awaited_agents: false,
            ready_at: now + START_DELAY,
            // Spreads consecutive seeds over the whole range.
            next_offer: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            offer_counts: BTreeMap::new(),
            refusal_counts: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Keeps each ticket's place. The waiting tickets of a deleted queue are refused.
    pub fn set_centre(&mut self, centre: Arc<Centre>, now: Instant) {
        self.advance(now);
        if centre == self.rules.centre {
            return;
        }
        if centre.trunk != self.rules.centre.trunk {
            self.close_all_sockets();
        }
        self.rules = Rules::new(centre, &self.roster, self.clock.unix_ms);
        self.change_all_agents();
        self.note_change_of_teams(self.changed_agents.clone());
        self.tick_at = now;
        self.request_matching();
        self.settle_agents();
    }

    pub fn set_wall_clock(&mut self, unix_ms: u64, now: Instant) {
        let has_stepped = self.clock.at(now).unix_ms.abs_diff(unix_ms) > 1_000;
        self.clock = Clock { now, unix_ms };
        self.advance(now);
        if has_stepped {
            // Tokens expire and steps open by the wall clock.
            self.change_all_agents();
            self.request_matching();
            self.settle_agents();
        }
    }

    pub fn handle_message(&mut self, link: LinkId, message: ToRouter, now: Instant) {
        self.advance(now);
        match message {
            ToRouter::Put { ticket } => self.put_call(link, ticket),
            ToRouter::Lost { ticket, by } => self.tickets.remember_loss(ticket, by),
            ToRouter::Remove { ticket } => self.remove_call(link, &ticket),
            ToRouter::Release { ticket } => self.release_call(link, &ticket),
            ToRouter::Socket { socket, text, claims } => {
                self.handle_text(SocketId { link, socket }, &text, claims.map(|claims| *claims));
            }
            ToRouter::SocketClosed { socket } => self.forget_socket(SocketId { link, socket }),
            ToRouter::Partitioned => self.note_partition(),
            ToRouter::QueryStaffing => self.report_staffing(link),
        }
        self.settle_agents();
    }

    /// Releases the link's tickets and closes its sockets.
    pub fn handle_link_closed(&mut self, link: LinkId, now: Instant) {
        self.advance(now);
        let sockets = SocketId { link, socket: 0 }..=SocketId { link, socket: u64::MAX };
        for socket in Vec::from_iter(self.clients.range(sockets).map(|(socket, _)| *socket)) {
            self.forget_socket(socket);
        }
        for id in self.tickets.select(|entry| entry.is_at(link)) {
            self.release_call(link, &id);
        }
        if self.is_partitioned() {
            self.withdraw_unseen_offers();
        }
        self.settle_agents();
    }

    /// A watcher's update, the tick and a pass of matching can each visit all tickets, so one call
    /// does only one of them.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        for _ in 0..BATCH_MAX {
            match self.timers.pop_due(now) {
                Some(Timer::Ticket(id)) => self.handle_ticket_timeout(&id),
                Some(Timer::Agent(slot)) => self.handle_agent_timeout(slot),
                Some(Timer::Watcher(socket)) => {
                    self.settle_agents();
                    return self.update_watcher(socket);
                }
                None => break,
            }
        }
        self.settle_agents();
        if self.tick_at > now {
            self.make_offers();
        } else if self.expire_tickets() < BATCH_MAX {
            // While expired tickets remain, the tick stays due.
            self.tick_at = now + TICK;
            self.close_expired_sockets();
            self.report_positions();
        }
    }

    pub fn poll_timeout(&self) -> Instant {
        self.timers.next().into_iter().chain(self.next_matching()).fold(self.tick_at, Instant::min)
    }

    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn advance(&mut self, now: Instant) {
        self.clock = self.clock.at(now);
        if let Some(has_changed) = self.rules.update_calendars(self.clock.unix_ms) {
            self.request_matching();
            if has_changed {
                self.change_all_agents();
            }
        }
    }

    fn change_all_agents(&mut self) {
        self.changed_agents.extend(self.roster.iter().map(|(slot, _)| slot));
    }

    fn count_refusal(&mut self, reason: &str) {
        *self.refusal_counts.entry(reason.to_owned()).or_default() += 1;
    }
}
