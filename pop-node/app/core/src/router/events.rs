//! The router's events. A call's program reports its own `ticket.queued` and `ticket.ended`.

use std::fmt::Write as _;
use std::ops::Range;

use proto::centre::events::{
    self, AGENT_INTERVAL, AgentInterval, TICKET_ASSIGNED, TICKET_ENDED, TICKET_QUEUED,
    TICKET_WRAPPED, TicketAssigned, TicketEnd, TicketWrapped, Time, Transfer,
};
use proto::centre::result::{ANSWERED, CONFLICT, UNKNOWN_QUEUE};
use proto::control::Queue;
use serde_json::{Map, Value};

use super::agent::{Activity, Item, ItemState};
use super::assignment::OfferResult;
use super::tickets::Entry;
use super::{Output, Router, Slot};
use crate::centre::{Ticket, TransferTarget, label, to_fields};

/// Further offers are only counted.
const OFFERS_LISTED_MAX: usize = 10;

/// What happened to a service's ticket at this router.
#[derive(Debug, Default)]
pub(super) struct History {
    queued_at: u64,
    offer_count: u32,
    offers: Vec<events::Offer>,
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
            let agent = agent.to_owned();
            self.offers.push(events::Offer {
                agent,
                at: Time(at),
                result: label(result),
                call_id: None,
            });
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

impl Router {
    /// The id has the tenant and `key`. Two hyphens separate its parts, and one begins an escape,
    /// so that no tenant or client can produce the id of another's event.
    fn report(&mut self, kind: &'static str, key: &[&str], mut data: Map<String, Value>) {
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
        data.insert("tenant".to_owned(), tenant.into());
        self.outputs.push_back(Output::Event { kind, id, data: data.into() });
    }

    /// Has the fields of a call's events, so that one reader serves both.
    fn describe_ticket(&self, ticket: &Ticket, history: &History) -> Map<String, Value> {
        let target_s = Some(self.rules.setting(&ticket.queue, Queue::target_seconds));
        to_fields(&events::Ticket { target_s, ..ticket.to_event(history.queued_at) })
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
            (Some(_), _) => ANSWERED,
            (None, UNKNOWN_QUEUE | CONFLICT) => "error",
            (None, result) => result,
        };
        let end = TicketEnd {
            result: Some(result.to_owned()),
            ended_by: Some(ended_by.to_owned()),
            lost_by: None,
            agent: self.agent_of(entry).map(str::to_owned),
            answered_at: entry.answered_at.map(Time),
            ended_at: Some(Time(unix_ms)),
            wait_ms: entry.answered_at.unwrap_or(unix_ms).saturating_sub(ticket.entered_at),
            talk_ms: history.talk_ms,
            hold_ms: history.hold_ms,
            holds: Vec::new(),
            offer_count: history.offer_count,
            offers: history.offers.clone(),
            recoveries: 0,
            consultations: 0,
            transfer_to: to.map(|target| Transfer::from(target.clone()).into()),
        };
        let mut data = self.describe_ticket(ticket, history);
        data.extend(to_fields(&end));
        self.report(TICKET_ENDED, &[&ticket.id, "ended"], data);
    }

    pub(super) fn report_assigned(&mut self, ticket: &Ticket, supervisor: &str, slot: Slot) {
        let agent = self.roster.name(slot).to_owned();
        let unix_ms = self.clock.unix_ms;
        let data = to_fields(&TicketAssigned {
            ticket: ticket.id.clone(),
            queue: ticket.queue.clone(),
            call_id: ticket.call_id().map(str::to_owned),
            supervisor: supervisor.to_owned(),
            agent: agent.clone(),
            at: Time(unix_ms),
        });
        self.report(TICKET_ASSIGNED, &[&ticket.id, &agent, &unix_ms.to_string(), "assigned"], data);
    }

    pub(super) fn report_wrapped(&mut self, slot: Slot, item: &Item, code: Option<&str>) {
        let agent = self.roster.name(slot).to_owned();
        let ended_at = item.until.unwrap_or(u64::MAX).min(self.clock.unix_ms);
        let ticket = &item.ticket;
        let data = to_fields(&TicketWrapped {
            ticket: ticket.id.clone(),
            queue: ticket.queue.clone(),
            channel: ticket.channel.clone(),
            agent: agent.clone(),
            code: code.map(str::to_owned),
            started_at: Some(Time(item.since)),
            ended_at: Some(Time(ended_at)),
            wrap_ms: ended_at.saturating_sub(item.since),
            resumed: item.is_resumed,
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
        let data = to_fields(&AgentInterval {
            agent: agent.clone(),
            status: activity.status.into(),
            reason: activity.reason.clone(),
            busy: activity.is_busy,
            started_at: Time(time.start),
            ended_at: Time(time.end),
            duration_ms: time.end - time.start,
            resumed: is_resumed,
        });
        self.report(AGENT_INTERVAL, &[&agent, &time.start.to_string(), "interval"], data);
    }
}
