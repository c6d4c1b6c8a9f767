//! An agent's status and items.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use pop_core::token::Claims;
use proto::centre::{self, AgentState, MaybeKnown, Obstacle, VOICE};
pub(super) use proto::centre::{ItemState, Status};
use proto::control::Centre;
use proto::time::Instant;

use super::sockets::SocketId;
use super::{Clock, Name};
use crate::centre::{Capture, MonitorMode, Parties, Ticket, to_json};

pub(super) const ITEMS_MAX: usize = 32;
const CLOSED_MAX: usize = 16;
pub(super) const INTERVAL_MAX_MS: u64 = 300_000;

/// An agent is not told of a supervisor who only listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    Agent,
    Watcher,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Item {
    pub(super) ticket: Arc<Ticket>,
    pub(super) state: ItemState,
    pub(super) since: u64,
    pub(super) until: Option<u64>,
    /// The end of a wrap-up or an unconfirmed item. Other items follow their ticket.
    pub(super) deadline: Option<Instant>,
    pub(super) is_accepted: bool,
    pub(super) answered_at: Option<u64>,
    pub(super) is_recording_paused: bool,
    pub(super) capture: Option<Capture>,
    pub(super) parties: Parties,
    pub(super) lost_by: Option<String>,
    /// Whether it comes from `resume`.
    pub(super) is_resumed: bool,
}

impl Item {
    pub(super) fn new(ticket: Arc<Ticket>, state: ItemState, since: u64) -> Self {
        Self { ticket, state, since, ..Self::default() }
    }

    pub(super) fn ending_at(self, until: u64, clock: Clock) -> Self {
        Self { until: Some(until), deadline: Some(clock.instant(until)), ..self }
    }

    fn blocks(&self, channel: &str, centre: &Centre) -> bool {
        !self.ticket.is_non_blocking && centre.blocks(&self.ticket.channel, channel)
    }

    /// Returns an item that says only that its agent is occupied.
    fn without_ticket(&self) -> Self {
        let ticket = Ticket { channel: self.ticket.channel.clone(), ..Ticket::default() };
        Self { until: self.until, ..Self::new(Arc::new(ticket), self.state, self.since) }
    }

    fn render(&self, is_masked: bool, reader: Reader) -> centre::Item {
        let monitors = self.parties.monitors.iter();
        let monitors =
            monitors.filter(|one| reader == Reader::Watcher || one.mode != MonitorMode::Listen);
        let ticket = &self.ticket;
        let call = ticket.call.as_ref();
        centre::Item {
            ticket: ticket.id.clone(),
            channel: ticket.channel.clone(),
            queue: ticket.queue.clone(),
            kind: ticket.kind,
            state: self.state,
            since: self.since,
            until: self.until,
            entered_at: ticket.entered_at,
            answered_at: self.answered_at,
            call: call.map(|call| call.sid.clone()),
            call_id: ticket.call_id().map(str::to_owned),
            conversation: ticket.conversation.clone(),
            from: call.map(|call| call.shown_from(is_masked).to_owned()),
            to: call.map(|call| call.shown_to(is_masked).to_owned()),
            outbound: call.is_some_and(|call| call.is_outbound),
            language: ticket.language.clone(),
            data: ticket.data.clone(),
            accepted: self.is_accepted,
            auto_answer: ticket.auto_answer,
            skip_wrap_up: ticket.skips_wrap_up,
            recording_paused: self.is_recording_paused,
            capture: self.capture,
            consulted_by: ticket.consulted_by.clone(),
            transferred_by: ticket.transferred_by.clone(),
            transferred_to: ticket.transferred_to.clone(),
            dial: self.parties.dial,
            dial_status: self.parties.dial_status,
            lost_by: self.lost_by.clone(),
            consultation: self.parties.consultation.clone(),
            talks_with: self.parties.talks_with,
            monitors: monitors.cloned().collect(),
            taken_over: self.parties.taken_over.clone(),
        }
    }
}

/// What stays the same during one `agent.interval`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Activity {
    pub(super) status: Status,
    pub(super) reason: Option<String>,
    pub(super) is_busy: bool,
}

#[derive(Debug, Default)]
pub(super) struct Agent {
    pub(super) name: Name,
    /// `None` for an agent who is known only from a ticket.
    pub(super) claims: Option<Arc<Claims>>,
    /// Each socket, with the `exp` of its own token.
    pub(super) sockets: BTreeMap<SocketId, u64>,
    pub(super) status: Status,
    pub(super) reason: Option<String>,
    /// The supervisor who has set this status.
    pub(super) set_by: Option<Name>,
    pub(super) since: u64,
    pub(super) idle_since: u64,
    /// The last change of status or end of an item, which an older `resume` must not undo.
    pub(super) updated_at: Option<u64>,
    pub(super) items: Vec<Item>,
    /// The last items that ended, for which a repeated command is no error.
    pub(super) closed: VecDeque<String>,
    pub(super) misses: u32,
    pub(super) phone_failures: u32,
    pub(super) paused_until: Option<Instant>,
    pub(super) offline_at: Option<Instant>,
    /// `None` while no interval is open.
    pub(super) activity: Option<Activity>,
    pub(super) interval_since: u64,
    /// The JSON that sockets last got.
    pub(super) view: String,
    /// The JSON for watchers, while a call is monitored.
    pub(super) watched_view: Option<String>,
    pub(super) timer: Option<Instant>,
}

/// Returns the channels of a token with their capacities.
pub(super) fn channels(claims: &Claims) -> impl Iterator<Item = (&str, usize)> {
    let listed = claims.capacity.iter().filter(|(_, capacity)| **capacity > 0);
    let listed = listed.map(|(channel, capacity)| match channel.as_str() {
        VOICE => (VOICE, 1),
        channel => (channel, *capacity as usize),
    });
    listed.chain(claims.capacity.is_empty().then_some((VOICE, 1)))
}

impl Agent {
    pub(super) fn new(name: Name, unix_ms: u64) -> Self {
        Self { name, since: unix_ms, idle_since: unix_ms, ..Self::default() }
    }

    pub(super) fn level(&self, skill: &str) -> u32 {
        self.claims.as_ref().and_then(|claims| claims.skills.get(skill)).copied().unwrap_or(0)
    }

    pub(super) fn has_skills(&self, levels: &BTreeMap<String, u32>) -> bool {
        levels.iter().all(|(skill, level)| self.level(skill) >= *level)
    }

    pub(super) fn capacity(&self, channel: &str) -> usize {
        let mut channels = self.claims.iter().flat_map(|claims| channels(claims));
        channels.find(|(name, _)| *name == channel).map_or(0, |(_, capacity)| capacity)
    }

    pub(super) fn phone(&self) -> Option<String> {
        self.claims.as_ref().and_then(|claims| claims.phone.clone())
    }

    pub(super) fn is_masked(&self) -> bool {
        self.claims.as_ref().is_some_and(|claims| claims.mask)
    }

    pub(super) fn is_connected(&self) -> bool {
        !self.sockets.is_empty()
    }

    /// A second socket with an older token must not stop the offers early.
    fn token_expiry(&self) -> u64 {
        let exp = self.sockets.values().max().or(self.claims.as_ref().map(|claims| &claims.exp));
        exp.map_or(0, |exp| exp.saturating_mul(1_000))
    }

    /// Returns why the agent takes no ticket of the channel, even when not busy.
    pub(super) fn why_unavailable(&self, channel: &str, unix_ms: u64) -> Option<&'static str> {
        match self.status {
            Status::Offline => Some("is offline"),
            Status::Away => Some("is away"),
            Status::Available if self.token_expiry() <= unix_ms => Some("has an expired token"),
            Status::Available if self.capacity(channel) == 0 => {
                Some("has no capacity for this channel in the token")
            }
            Status::Available => None,
        }
    }

    /// Returns why an available agent cannot take an offer on the channel, whatever the other channels have.
    pub(super) fn why_unreachable(&self, channel: &str) -> Option<&'static str> {
        if !self.is_connected() {
            Some("has no socket")
        } else if self.paused_until.is_some() {
            Some("is skipped for a few seconds after a failed offer")
        } else if self.is_full(channel) {
            Some("is at capacity on this channel")
        } else {
            None
        }
    }

    /// Returns why an available agent cannot take an offer on the channel now.
    pub(super) fn why_busy(&self, channel: &str, centre: &Centre) -> Option<&'static str> {
        if let Some(obstacle) = self.why_unreachable(channel) {
            Some(obstacle)
        } else if self.items.iter().any(|item| item.blocks(channel, centre)) {
            Some("has an item that blocks this channel")
        } else if channel != VOICE && self.items.iter().any(|item| item.state == ItemState::Offered)
        {
            Some("has another offer to answer")
        } else {
            None
        }
    }

    pub(super) fn is_full(&self, channel: &str) -> bool {
        let held = self.items.iter().filter(|item| item.ticket.channel == channel);
        held.count() >= self.capacity(channel) || self.items.len() >= ITEMS_MAX
    }

    /// Returns what keeps offers from an available agent. `of_queues` holds for every channel.
    pub(super) fn obstacles(
        &self,
        of_queues: Option<&Obstacle>,
        centre: &Centre,
    ) -> BTreeMap<String, MaybeKnown<Obstacle>> {
        let find = |channel: &str| {
            if self.is_full(channel) {
                return Some(Obstacle::Full);
            }
            let blocking = self.items.iter().find(|item| item.blocks(channel, centre));
            (blocking.map(|item| Obstacle::BlockedBy(item.ticket.channel.clone())))
                .or_else(|| of_queues.cloned())
                .or_else(|| self.paused_until.map(|_| Obstacle::Paused))
        };
        let claims = self.claims.iter().filter(|_| self.status == Status::Available);
        (claims.flat_map(|claims| channels(claims)))
            .filter_map(|(channel, _)| Some((channel.to_owned(), find(channel)?.into())))
            .collect()
    }

    /// Returns whether the agent works on the channel, and has nothing else that blocks it.
    pub(super) fn is_busy_only_with(&self, channel: &str, centre: &Centre) -> bool {
        let is_own = |item: &Item| item.ticket.channel == channel;
        let is_work = |item: &Item| item.state.is_in_progress() || item.state == ItemState::WrapUp;
        let blocks = |item: &Item| !is_own(item) && item.blocks(channel, centre);
        self.is_connected()
            && self.items.iter().any(|item| is_own(item) && is_work(item))
            && !self.items.iter().any(blocks)
    }

    pub(super) fn set_status(
        &mut self,
        status: Status,
        reason: Option<String>,
        set_by: Option<Name>,
        unix_ms: u64,
    ) {
        let reason = reason.filter(|_| status == Status::Away);
        if status == self.status && reason == self.reason {
            return;
        }
        if status == Status::Available {
            self.idle_since = unix_ms;
            self.misses = 0;
            self.phone_failures = 0;
            self.paused_until = None;
        }
        self.status = status;
        self.reason = reason;
        self.set_by = set_by;
        self.since = unix_ms;
        self.updated_at = Some(unix_ms);
    }

    pub(super) fn item(&self, ticket: &str) -> Option<&Item> {
        self.items.iter().find(|item| item.ticket.id == ticket)
    }

    pub(super) fn put_item(&mut self, item: Item) {
        match self.items.iter_mut().find(|old| old.ticket.id == item.ticket.id) {
            Some(old) => *old = item,
            None => self.items.push(item),
        }
    }

    pub(super) fn take_item(&mut self, ticket: &str) -> Option<Item> {
        let index = self.items.iter().position(|item| item.ticket.id == ticket)?;
        if self.closed.len() == CLOSED_MAX {
            self.closed.pop_front();
        }
        self.closed.push_back(ticket.to_owned());
        Some(self.items.remove(index))
    }

    /// Returns `None` for time that is not reported, because another router may report it.
    pub(super) fn current_activity(&self) -> Option<Activity> {
        let is_busy = self.items.iter().any(|item| item.state != ItemState::Offered);
        let is_reported = self.is_connected() && (is_busy || self.status != Status::Offline);
        is_reported.then(|| Activity { status: self.status, reason: self.reason.clone(), is_busy })
    }

    pub(super) fn is_gone(&self) -> bool {
        !self.is_connected() && self.offline_at.is_none() && self.items.is_empty()
    }

    pub(super) fn next_deadline(&self, clock: Clock) -> Option<Instant> {
        let expiry = Some(self.token_expiry()).filter(|expiry| *expiry > clock.unix_ms);
        let interval_end = self.activity.as_ref().map(|_| self.interval_since + INTERVAL_MAX_MS);
        let times = [expiry, interval_end].into_iter().flatten().map(|time| clock.instant(time));
        let items = self.items.iter().filter_map(|item| item.deadline);
        times.chain(items).chain(self.paused_until).chain(self.offline_at).min()
    }

    /// Renders the fields of the `agent` message other than `type` and `now`, as a JSON object.
    pub(super) fn render(
        &self,
        reader: Reader,
        obstacles: BTreeMap<String, MaybeKnown<Obstacle>>,
    ) -> String {
        self.render_partly(reader, obstacles, |_| true)
    }

    /// Does the same, without the details of the tickets that are not shown.
    pub(super) fn render_partly(
        &self,
        reader: Reader,
        obstacles: BTreeMap<String, MaybeKnown<Obstacle>>,
        is_shown: impl Fn(&Ticket) -> bool,
    ) -> String {
        let items = self.items.iter().map(|item| match is_shown(&item.ticket) {
            true => item.render(self.is_masked(), reader),
            false => item.without_ticket().render(true, reader),
        });
        to_json(&AgentState {
            agent: self.name.to_string(),
            status: self.status.into(),
            reason: self.reason.clone(),
            set_by: self.set_by.as_deref().map(str::to_owned),
            since: self.since,
            idle_since: self.idle_since,
            interval_since: self.activity.as_ref().map(|_| self.interval_since),
            phone_failures: Some(self.phone_failures).filter(|count| *count > 0),
            obstacles,
            items: items.map(Into::into).collect(),
        })
    }
}
