//! The router's events. A call's program reports its own `ticket.queued` and `ticket.ended`.

use std::fmt::Write as _;
use std::ops::Range;

use proto::control::Queue;
use serde_json::{Value, json};

use super::agent::{Activity, Item, ItemState};
use super::assignment::OfferResult;
use super::tickets::Entry;
use super::{Output, Router, Slot};
use crate::call_params::rfc3339;
use crate::centre::{Ticket, TransferTarget};

pub const TICKET_QUEUED: &str = "ticket.queued";
pub const TICKET_ENDED: &str = "ticket.ended";
pub const TICKET_WRAPPED: &str = "ticket.wrapped";
pub const AGENT_INTERVAL: &str = "agent.interval";

/// Further offers are only counted.
const OFFERS_LISTED_MAX: usize = 10;

/// What happened to a service's ticket at this router.
#[derive(Debug, Default)]
pub(super) struct History {
    queued_at: u64,
    offer_count: u32,
    offers: Vec<Value>,
    talk_ms: u64,
    hold_ms: u64,
    /// `None` while no agent has answered it.
    state: Option<ItemState>,
    state_since: u64,
}

impl History {
    pub(super) fn new(queued_at: u64) -> Self {
        Self { queued_at, ..Self::default() }
    }

    pub(super) fn add_offer(&mut self, agent: &str, at: u64, result: OfferResult) {
        self.offer_count += 1;
        if self.offers.len() < OFFERS_LISTED_MAX {
            let offer =
                json!({"agent": agent, "at": rfc3339(at), "result": result, "call_id": null});
            self.offers.push(offer);
        }
    }

    pub(super) fn set_state(&mut self, state: Option<ItemState>, since: u64) {
        let elapsed_ms = since.saturating_sub(self.state_since);
        match self.state {
            Some(ItemState::Held) => self.hold_ms += elapsed_ms,
            Some(_) => self.talk_ms += elapsed_ms,
            None => {}
        }
        self.state = state;
        self.state_since = self.state_since.max(since);
    }
}

pub(super) fn merge(mut object: Value, more: Value) -> Value {
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        object.extend(more);
    }
    object
}

impl Router {
    /// The id has the tenant and `key`. Two hyphens separate its parts, and one begins an escape,
    /// so that no tenant or client can produce the id of another's event.
    fn report(&mut self, kind: &'static str, key: &[&str], data: Value) {
        let tenant = self.rules.centre.tenant.as_str();
        let mut id = String::new();
        for part in [tenant].iter().chain(key) {
            id.push_str(if id.is_empty() { "" } else { "--" });
            for byte in part.bytes() {
                match byte.is_ascii_alphanumeric() {
                    true => id.push(char::from(byte)),
                    false => _ = write!(id, "-{byte:02x}"),
                }
            }
        }
        let data = merge(data, json!({"tenant": tenant}));
        self.outputs.push_back(Output::Event { kind, id, data });
    }

    /// Has the fields of a call's events, so that one reader serves both.
    fn describe_ticket(&self, ticket: &Ticket, history: &History) -> Value {
        json!({
            "ticket": ticket.id, "queue": ticket.queue, "channel": ticket.channel,
            "kind": ticket.kind, "app": null, "call_id": null, "sid": null, "from": null, "to": null,
            "entered_at": rfc3339(ticket.entered_at), "queued_at": rfc3339(history.queued_at),
            "priority_s": ticket.priority_s, "language": ticket.language, "require": ticket.require,
            "previous_ticket": null,
            "target_s": self.rules.setting(&ticket.queue, Queue::target_seconds),
        })
    }

    pub(super) fn report_queued(&mut self, ticket: &Ticket, history: &History) {
        let data = self.describe_ticket(ticket, history);
        self.report(TICKET_QUEUED, &[&ticket.id, "queued"], data);
    }

    pub(super) fn report_ended(
        &mut self,
        entry: &Entry,
        history: &History,
        result: &str,
        ended_by: &str,
        to: Option<&TransferTarget>,
    ) {
        let ticket = &entry.ticket;
        let unix_ms = self.clock.unix_ms;
        let result = match (entry.answered_at, result) {
            (Some(_), _) => "answered",
            (None, "unknown_queue" | "conflict") => "error",
            (None, result) => result,
        };
        let end = json!({
            "result": result, "ended_by": ended_by, "agent": self.agent_of(entry),
            "answered_at": entry.answered_at.map(rfc3339), "ended_at": rfc3339(unix_ms),
            "wait_ms": entry.answered_at.unwrap_or(unix_ms).saturating_sub(ticket.entered_at),
            "talk_ms": history.talk_ms, "hold_ms": history.hold_ms,
            "offer_count": history.offer_count, "offers": history.offers,
            "recoveries": 0, "transfer_to": to,
        });
        let data = merge(self.describe_ticket(ticket, history), end);
        self.report(TICKET_ENDED, &[&ticket.id, "ended"], data);
    }

    pub(super) fn report_wrapped(&mut self, slot: Slot, item: &Item, code: Option<&str>) {
        let agent = self.roster.name(slot).to_owned();
        let ended_at = item.until.unwrap_or(u64::MAX).min(self.clock.unix_ms);
        let ticket = &item.ticket;
        let data = json!({
            "ticket": ticket.id, "queue": ticket.queue, "channel": ticket.channel, "agent": agent,
            "code": code, "started_at": rfc3339(item.since), "ended_at": rfc3339(ended_at),
            "wrap_ms": ended_at.saturating_sub(item.since), "resumed": item.is_resumed,
        });
        self.report(TICKET_WRAPPED, &[&ticket.id, &agent, "wrapped"], data);
    }

    pub(super) fn report_interval(
        &mut self,
        slot: Slot,
        activity: &Activity,
        time: Range<u64>,
        is_resumed: bool,
    ) {
        if time.is_empty() {
            return;
        }
        let agent = self.roster.name(slot).to_owned();
        let data = json!({
            "agent": agent, "status": activity.status, "reason": activity.reason,
            "busy": activity.is_busy, "started_at": rfc3339(time.start),
            "ended_at": rfc3339(time.end), "duration_ms": time.end - time.start,
            "resumed": is_resumed,
        });
        self.report(AGENT_INTERVAL, &[&agent, &time.start.to_string(), "interval"], data);
    }
}
