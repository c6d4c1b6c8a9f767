//! What happens to an agent over time: failed offers, wrap-up, going offline, and the `agent` message.

use std::sync::Arc;

use proto::control::Queue;
use proto::time::Duration;

use super::agent::{Agent, INTERVAL_MAX_MS, Item, ItemState, Reader, Status};
use super::assignment::OfferResult;
use super::tickets::Holder;
use super::{Router, Slot, Timer, millis};
use crate::centre::{MonitorMode, Ticket, TicketKind};

const MISSES_MAX: u32 = 2;
/// Without it, a declined ticket would return to the same agent at once.
const MISS_PAUSE: Duration = Duration::from_secs(5);
const PHONE_FAILURES_MAX: u32 = 3;
const PHONE_FAILURE_PAUSE: Duration = Duration::from_secs(10);
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(30);
/// The least wrap-up of a dropped call. It keeps the agent free for the call-back.
const LOST_WRAP_UP_MS: u64 = 10_000;

impl Router {
    pub(super) fn change_agent(&mut self, slot: Slot) -> Option<&mut Agent> {
        self.changed_agents.insert(slot);
        self.roster.get_mut(slot)
    }

    pub(super) fn settle_agents(&mut self) {
        while let Some(slot) = self.changed_agents.pop_first() {
            self.settle_agent(slot);
        }
    }

    /// Updates all that follows from an agent: pools, interval, timer, sockets and watchers.
    fn settle_agent(&mut self, slot: Slot) {
        let clock = self.clock;
        if self.roster.update_pools(slot, &self.rules.centre, clock.unix_ms) {
            self.request_matching();
        }
        self.update_interval(slot);
        let Some(agent) = self.roster.get_mut(slot) else { return };
        let is_gone = agent.is_gone();
        let deadline = agent.next_deadline(clock).filter(|_| !is_gone);
        self.timers.set(Timer::Agent(slot), &mut agent.timer, deadline);
        let is_monitored = agent.items.iter().any(|item| !item.parties.monitors.is_empty());
        let of_queues = self.rules.queue_obstacle(slot);
        let obstacles = agent.obstacles(of_queues.as_ref(), &self.rules.centre);
        let watched_view = is_monitored.then(|| agent.render(Reader::Watcher, obstacles.clone()));
        if watched_view != agent.watched_view {
            self.watchers.note_change(&agent.name);
            agent.watched_view = watched_view;
        }
        let view = agent.render(Reader::Agent, obstacles);
        if view != agent.view {
            let fields = view.trim_start_matches('{');
            let text = format!(r#"{{"type":"agent","now":{},{fields}"#, clock.unix_ms);
            let sockets = agent.sockets.keys().copied().chain(self.supervisors.sockets_for(agent));
            self.outputs.extend(sockets.map(|socket| socket.text(text.clone())));
            self.watchers.note_change(&agent.name);
            agent.view = view;
        }
        if is_gone {
            self.roster.remove(slot);
            self.rules.set_skills(slot, None);
        }
    }

    fn update_interval(&mut self, slot: Slot) {
        let unix_ms = self.clock.unix_ms;
        let Some(agent) = self.roster.get_mut(slot) else { return };
        let activity = agent.current_activity();
        if activity == agent.activity && unix_ms < agent.interval_since + INTERVAL_MAX_MS {
            return;
        }
        let since = std::mem::replace(&mut agent.interval_since, unix_ms);
        if let Some(ended) = std::mem::replace(&mut agent.activity, activity) {
            self.report_interval(slot, &ended, since..unix_ms, false);
        }
    }

    pub(super) fn count_offer_result(&mut self, slot: Slot, result: OfferResult) {
        let clock = self.clock;
        let is_partitioned = self.is_partitioned();
        let Some(agent) = self.change_agent(slot) else { return };
        let (pause, away_reason) = match result {
            OfferResult::Answered => {
                agent.misses = 0;
                agent.phone_failures = 0;
                return;
            }
            OfferResult::Missed | OfferResult::Declined => {
                agent.misses += 1;
                agent.phone_failures = 0;
                agent.idle_since = clock.unix_ms;
                (MISS_PAUSE, (agent.misses >= MISSES_MAX).then_some("missed"))
            }
            OfferResult::NoPhone => {
                agent.phone_failures += 1;
                // In a partition, the phone may be registered on the other side.
                let is_last = agent.phone_failures >= PHONE_FAILURES_MAX && !is_partitioned;
                (PHONE_FAILURE_PAUSE, is_last.then_some("no_phone"))
            }
            OfferResult::Void | OfferResult::NoReply | OfferResult::Abandoned => return,
        };
        agent.paused_until = Some(clock.now + pause);
        if let Some(reason) = away_reason.filter(|_| agent.status == Status::Available) {
            agent.set_status(Status::Away, Some(reason.to_owned()), None, clock.unix_ms);
        }
    }

    pub(super) fn take_item(&mut self, slot: Slot, ticket: &str) -> Option<Item> {
        let item = self.change_agent(slot)?.take_item(ticket)?;
        if item.state == ItemState::Unconfirmed {
            self.claims.remove(&(ticket.into(), slot));
        }
        Some(item)
    }

    /// `code` counts only if the wrap-up takes no time.
    pub(super) fn begin_wrap_up(
        &mut self,
        slot: Slot,
        ticket: Arc<Ticket>,
        code: Option<&str>,
        is_resumed: bool,
    ) {
        let clock = self.clock;
        let wrap_ms = millis(self.rules.setting(&ticket.queue, Queue::wrap_seconds));
        let id = ticket.id.clone();
        // A consulted agent has no customer to write about.
        let is_skipped = ticket.skips_wrap_up || ticket.kind == TicketKind::Consultation;
        let wrap_ms = if is_skipped { 0 } else { wrap_ms };
        let lost_by = self.tickets.lost_by(&id);
        let wrap_ms = if lost_by.is_some() { wrap_ms.max(LOST_WRAP_UP_MS) } else { wrap_ms };
        let mut item =
            Item { is_resumed, lost_by, ..Item::new(ticket, ItemState::WrapUp, clock.unix_ms) };
        if let Some(agent) = self.change_agent(slot) {
            if let Some(old) = agent.item(&id) {
                item.parties.dial = old.parties.dial;
                item.parties.dial_status = old.parties.dial_status;
                item.parties.monitors.clone_from(&old.parties.monitors);
                item.parties.monitors.retain(|one| one.mode == MonitorMode::TakeOver);
            }
            agent.put_item(item.ending_at(clock.unix_ms + wrap_ms, clock));
        }
        if wrap_ms == 0 {
            self.close_item(slot, &id, code);
        }
    }

    /// Ends a wrap-up or an unconfirmed item.
    pub(super) fn close_item(&mut self, slot: Slot, ticket: &str, code: Option<&str>) {
        let unix_ms = self.clock.unix_ms;
        let Some(item) = self.take_item(slot, ticket) else { return };
        if let Some(agent) = self.change_agent(slot) {
            agent.idle_since = unix_ms;
            agent.updated_at = Some(unix_ms);
        }
        if item.state == ItemState::WrapUp {
            self.report_wrapped(slot, &item, code);
        }
    }

    /// Starts the time after which an agent without a socket is offline, unless it is running.
    pub(super) fn start_offline_timer(&mut self, slot: Slot) {
        let deadline = self.clock.now + OFFLINE_TIMEOUT;
        if let Some(agent) = self.change_agent(slot).filter(|agent| !agent.is_connected()) {
            agent.offline_at.get_or_insert(deadline);
        }
    }

    pub(super) fn handle_agent_timeout(&mut self, slot: Slot) {
        let clock = self.clock;
        let Some(agent) = self.change_agent(slot) else { return };
        agent.paused_until.take_if(|until| *until <= clock.now);
        let is_offline = agent.offline_at.take_if(|at| *at <= clock.now).is_some();
        if is_offline {
            agent.status = Status::Offline;
            agent.set_by = None;
            agent.reason = Some("disconnected".into());
            agent.since = clock.unix_ms;
        }
        for item in agent.items.clone() {
            if item.deadline.is_some_and(|deadline| deadline <= clock.now) {
                self.expire_item(slot, item);
            } else if is_offline && item.deadline.is_none() {
                // A call goes on without a socket, but nobody would answer a chat.
                self.change_ticket(&item.ticket.id, |router, entry| {
                    if matches!(entry.holder, Holder::Service(_)) {
                        router.unassign(entry);
                    }
                });
            }
        }
    }
}
