//! The data of ticket and agent events (docs/telephony/cdrs.md#event-sinks), to which a node adds `tenant`.
//!
//! A reader requires only the fields without which an event means nothing.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{MaybeKnown, MonitorMode, Status, TicketKind, TransferTarget};

pub const TICKET_QUEUED: &str = "ticket.queued";
pub const TICKET_ENDED: &str = "ticket.ended";
pub const TICKET_MONITORED: &str = "ticket.monitored";
pub const TICKET_ASSIGNED: &str = "ticket.assigned";
pub const TICKET_WRAPPED: &str = "ticket.wrapped";
pub const AGENT_INTERVAL: &str = "agent.interval";

/// Unix milliseconds, written as RFC 3339.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time(pub u64);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let time = jiff::Timestamp::from_millisecond(self.0.cast_signed()).unwrap_or_default();
        serializer.collect_str(&format_args!("{time:.3}"))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let time: jiff::Timestamp = text.parse().map_err(D::Error::custom)?;
        time.as_millisecond().try_into().map(Self).map_err(D::Error::custom)
    }
}

/// All of `ticket.queued`, and part of `ticket.ended` and `ticket.monitored`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ticket {
    pub ticket: String,
    pub previous_ticket: Option<String>,
    pub queue: String,
    #[serde(default = "voice")]
    pub channel: String,
    #[serde(default)]
    pub kind: MaybeKnown<TicketKind>,
    #[serde(flatten)]
    pub call: Call,
    pub entered_at: Time,
    pub queued_at: Option<Time>,
    #[serde(default)]
    pub priority_s: u32,
    pub language: Option<String>,
    #[serde(default)]
    pub require: Vec<String>,
    pub target_s: Option<u32>,
}

fn voice() -> String {
    super::VOICE.to_owned()
}

/// Empty in the ticket of a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub app: Option<String>,
    pub call_id: Option<String>,
    pub sid: Option<String>,
    pub direction: Option<String>,
    pub from: Option<String>,
    pub to: Option<String>,
}

/// What `ticket.ended` adds to [`Ticket`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TicketEnd {
    pub result: Option<String>,
    pub ended_by: Option<String>,
    /// The failure of the mesh that has dropped the customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_by: Option<String>,
    pub agent: Option<String>,
    pub answered_at: Option<Time>,
    pub ended_at: Option<Time>,
    pub wait_ms: u64,
    pub talk_ms: u64,
    pub hold_ms: u64,
    /// Only of calls, and not from nodes of 0.4.0. They add up to less than `hold_ms` if some are missing.
    pub holds: Vec<Hold>,
    pub offer_count: u32,
    pub offers: Vec<Offer>,
    pub recoveries: u32,
    pub consultations: u32,
    pub transfer_to: Option<MaybeKnown<Transfer>>,
}

/// A time after the answer in which the caller was connected with no agent.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    pub started_at: Time,
    pub ended_at: Time,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Offer {
    pub agent: String,
    pub at: Time,
    pub result: String,
    pub call_id: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transfer {
    Queue(String),
    Agent(String),
    /// Erasure finds numbers under the keys "from" and "to".
    #[serde(rename = "to")]
    Number(String),
}

impl From<TransferTarget> for Transfer {
    fn from(target: TransferTarget) -> Self {
        match target {
            TransferTarget::Queue(name) => Self::Queue(name),
            TransferTarget::Agent(name) => Self::Agent(name),
            TransferTarget::Number(number) => Self::Number(number),
        }
    }
}

/// What `ticket.monitored` adds to [`Ticket`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Monitoring {
    pub supervisor: String,
    pub mode: MaybeKnown<MonitorMode>,
    pub agent: Option<String>,
    pub at: Time,
}

/// A supervisor's offer of a waiting call to an agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TicketAssigned {
    pub ticket: String,
    #[serde(default)]
    pub queue: String,
    /// `None` for a call-back, whose call has not begun.
    pub call_id: Option<String>,
    pub supervisor: String,
    pub agent: String,
    pub at: Time,
}

/// What `program.started` adds to the call when the centre dials a customer for an agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Dialling {
    pub ticket: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TicketWrapped {
    pub ticket: String,
    #[serde(default)]
    pub queue: String,
    #[serde(default = "voice")]
    pub channel: String,
    pub agent: String,
    pub code: Option<String>,
    pub started_at: Option<Time>,
    pub ended_at: Option<Time>,
    pub wrap_ms: u64,
    #[serde(default)]
    pub resumed: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AgentInterval {
    pub agent: String,
    pub status: MaybeKnown<Status>,
    pub reason: Option<String>,
    pub busy: bool,
    pub started_at: Time,
    pub ended_at: Time,
    #[serde(default)]
    pub duration_ms: u64,
    #[serde(default)]
    pub resumed: bool,
}
