//! Tickets, and the messages between a node and the router of a tenant.
//!
//! The router stores nothing. A call's ticket lives in its program's state, and each `Put` is whole, so
//! repeating it changes nothing and a new router learns all from it. Times are Unix milliseconds.

use std::collections::BTreeMap;

use pop_core::token::Claims;
use pop_sip::sip::Status;
use proto::centre::{AUTO_ANSWER, VOICE, events};
pub use proto::centre::{
    Audience, Capture, Congestion, Consultation, Monitor, MonitorMode, PartyState, TicketKind,
    TransferTarget,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub const DATA_BYTES_MAX: usize = 2 << 10;
/// The most that a call-back, which inherits it, may have.
const HEAD_START_MAX_S: u64 = 86_400;
/// Supervisors in one call.
pub const MONITORS_MAX: usize = 2;
/// The header that names the ticket in the INVITE to an agent.
pub const TICKET_HEADER: &str = "X-Voxmesh-Ticket";

// WebSocket close codes, from RFC 6455 §7.4.1 and the IANA registry.
pub const POLICY_VIOLATION: u16 = 1008;
pub const SERVICE_RESTART: u16 = 1012;
pub const TRY_AGAIN_LATER: u16 = 1013;

/// A request for an agent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ticket {
    pub id: String,
    pub queue: String,
    pub channel: String,
    pub entered_at: u64,
    /// The head start over other tickets.
    pub priority_s: u32,
    pub language: Option<String>,
    /// Skills that no step waives.
    pub require: Vec<String>,
    pub last_agent: Option<String>,
    /// Only this agent may take it.
    pub agent: Option<String>,
    /// For the agent's screen.
    pub data: Value,
    pub call: Option<TicketCall>,
    pub kind: TicketKind,
    /// The agent who asks for a consultation.
    pub consulted_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transferred_by: Option<String>,
    /// The `agent` that a transfer has named, also once the whole queue may take the ticket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transferred_to: Option<String>,
    /// `None` for a ticket that is known only from an agent's `resume`.
    pub auto_answer: Option<bool>,
    /// Only a router has this and the following fields.
    #[serde(skip)]
    pub conversation: Option<String>,
    #[serde(skip)]
    pub skips_wrap_up: bool,
    #[serde(skip)]
    pub is_non_blocking: bool,
    /// The call of a ticket that is known only from an agent's `resume`.
    #[serde(skip)]
    pub resumed_call_id: Option<String>,
}

impl Ticket {
    /// Takes `auto_answer` from the data, for the first ticket of a call.
    pub(crate) fn with_auto_answer(self) -> Self {
        let is_asked = self.data.get(AUTO_ANSWER) == Some(&Value::Bool(true));
        Self { auto_answer: Some(is_asked && self.channel == VOICE), ..self }
    }

    /// Returns whether it waits for the colleague whom an agent has chosen to consult or to transfer to.
    pub(crate) const fn is_for_colleague(&self) -> bool {
        self.agent.is_some() && (self.consulted_by.is_some() || self.transferred_by.is_some())
    }

    /// Returns the head start with which a ticket that enters at `unix_ms` has this one's place.
    pub(crate) fn head_start_at(&self, unix_ms: u64) -> u32 {
        let seconds = u64::from(self.priority_s) + unix_ms.saturating_sub(self.entered_at) / 1_000;
        seconds.min(HEAD_START_MAX_S) as u32
    }

    /// Leaves the call, the previous ticket and the target to the caller.
    pub(crate) fn to_event(&self, queued_at: u64) -> events::Ticket {
        events::Ticket {
            ticket: self.id.clone(),
            previous_ticket: None,
            queue: self.queue.clone(),
            channel: self.channel.clone(),
            kind: self.kind.into(),
            call: events::Call::default(),
            entered_at: events::Time(self.entered_at),
            queued_at: Some(events::Time(queued_at)),
            priority_s: self.priority_s,
            language: self.language.clone(),
            require: self.require.clone(),
            target_s: None,
        }
    }

    /// Returns `None` for an outbound call that has not begun.
    pub(crate) fn call_id(&self) -> Option<&str> {
        let id = self.call.as_ref().and_then(|call| call.sid.strip_prefix("CA"));
        id.or(self.resumed_call_id.as_deref())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketCall {
    pub sid: String,
    pub from: String,
    pub to: String,
    /// The customer is then `to`.
    #[serde(default)]
    pub is_outbound: bool,
}

impl TicketCall {
    pub fn shown_to(&self, is_masked: bool) -> &str {
        if is_masked && self.is_outbound { "anonymous" } else { &self.to }
    }

    pub fn shown_from(&self, is_masked: bool) -> &str {
        if is_masked { "anonymous" } else { &self.from }
    }
}

/// All that a program knows about its ticket.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CallTicket {
    pub ticket: Ticket,
    pub state: CallState,
    /// When the state began.
    pub since: u64,
    /// A router has admitted it, so it is not refused as closed or full again.
    pub is_admitted: bool,
    pub is_recording_paused: bool,
    /// The latest offer that ended without an answer.
    pub failed_offer: Option<FailedOffer>,
    #[serde(default)]
    pub parties: Parties,
    /// This and `capture` are set only in a `Put`, and not by nodes of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture: Option<Capture>,
    /// Its removal follows at once, so only a router that has the ticket needs this state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ending: bool,
}

/// Who takes part in a call besides its agent and a caller who has called in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Parties {
    /// The customer of an outbound call or a call-back.
    pub dial: Option<PartyState>,
    /// The SIP status with which that call has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dial_status: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub congestion: Option<Congestion>,
    /// The latest one, also when it is over.
    pub consultation: Option<Consultation>,
    /// Only in the `Put` of a consultation's own ticket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub talks_with: Option<Audience>,
    pub monitors: Vec<Monitor>,
    /// The previous ticket, while the agent is the supervisor who has taken it over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub taken_over: Option<String>,
}

impl Parties {
    /// Returns whether the customer has not answered.
    pub fn is_dialling(&self) -> bool {
        self.dial.is_some_and(|state| state != PartyState::Active)
    }

    pub fn live_consultation(&self) -> Option<&Consultation> {
        self.consultation.as_ref().filter(|consultation| consultation.state.is_live())
    }
}

/// Reads the SIP status with which a call was not answered.
pub(crate) fn state_of_refusal(status: u32) -> PartyState {
    match Status::from_u32(status) {
        Some(Status::BUSY_HERE | Status::BUSY_EVERYWHERE | Status::DECLINE) => PartyState::Busy,
        Some(Status::REQUEST_TIMEOUT | Status::TEMPORARILY_UNAVAILABLE) => PartyState::NoAnswer,
        Some(Status::REQUEST_TERMINATED) => PartyState::Canceled,
        _ => PartyState::Failed,
    }
}

/// Returns the JSON of one of `proto::centre`'s types, which cannot fail.
pub fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Returns the fields of a struct, or none of `()`.
pub(crate) fn to_fields(value: &impl Serialize) -> Map<String, Value> {
    match serde_json::to_value(value) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    }
}

/// Returns the name of a variant without fields.
pub(crate) fn label(variant: impl Serialize) -> String {
    to_json(&variant).replace('"', "")
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub enum CallState {
    #[default]
    Waiting,
    /// Waiting, but the caller's POP is lost: the ticket keeps its place and gets no offers.
    Suspended,
    Offered {
        agent: String,
        offer: u64,
    },
    Active {
        agent: String,
    },
    Held {
        agent: String,
    },
    /// The agent's page or network was lost. The caller is on hold, and waits again at `until`.
    Recovering {
        agent: String,
        until: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedOffer {
    pub offer: u64,
    pub agent: String,
    pub failure: OfferFailure,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OfferFailure {
    /// The phone rang until the deadline, or the agent rejected the call.
    Missed,
    /// The phone is busy or not registered.
    NoPhone,
    /// Not the agent's doing: a POP was lost, the offer was withdrawn, or the ticket was not waiting.
    Void,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ToRouter {
    /// Sent after each change, in reply to each `Offer`, and to a new router.
    Put {
        ticket: Box<CallTicket>,
    },
    /// Precedes the `Remove` of a ticket whose customer the mesh's own failure has dropped.
    Lost {
        ticket: String,
        by: String,
    },
    /// The ticket is over. An agent who had answered it begins wrap-up.
    Remove {
        ticket: String,
    },
    /// The program left this node without ending. Another node may `Put` the ticket within 30 s.
    Release {
        ticket: String,
    },
    /// A text message of a socket, as the client wrote it. `claims` are those of the `token` in a `hello` or
    /// `token` message: the node has verified it, and replaced it by an empty string. A socket's first
    /// message is a `hello`.
    Socket {
        socket: u64,
        text: String,
        claims: Option<Box<Claims>>,
    },
    SocketClosed {
        socket: u64,
    },
    /// Repeated while the node does not reach a POP or node that may be running. Calls may go on there.
    Partitioned,
    /// Repeated while the node is cut off. A router of 0.4.0 does not answer, so no call is refused.
    QueryStaffing,
}

/// For each open queue, whether an agent who takes its calls is available at this router, free or not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staffing(pub BTreeMap<String, bool>);

impl Staffing {
    /// Returns whether some of these queues are open, and none of those has an agent.
    pub(crate) fn lacks_agents<'a>(&self, queues: impl IntoIterator<Item = &'a str>) -> bool {
        queues.into_iter().filter_map(|queue| self.0.get(queue)).max() == Some(&false)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum FromRouter {
    Order {
        ticket: String,
        order: Order,
    },
    /// Starts a program that carries out the `Offer`, and calls the customer when the agent has answered.
    /// An empty `from` in the ticket's call is for the node to choose.
    Call {
        ticket: Box<Ticket>,
        offer: Order,
    },
    /// A text message for the client.
    Socket {
        socket: u64,
        text: String,
    },
    CloseSocket {
        socket: u64,
        code: u16,
        reason: String,
    },
    Staffing {
        queues: Staffing,
    },
}

/// What a router asks of a program. One that does not fit the ticket's state does nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub enum Order {
    /// Admits the ticket, and later updates it. `position` counts from 1 within its queue.
    Position {
        position: u32,
        estimate_s: Option<u32>,
        waiting: u32,
    },
    /// The router has dropped the ticket.
    Refuse {
        reason: Refusal,
    },
    /// `offer` is never used twice. `phone` is the agent's claim; without it the browser rings.
    Offer {
        offer: u64,
        agent: String,
        phone: Option<String>,
        ring_s: u32,
        /// The agent's claim, which also holds for a recovery.
        #[serde(default)]
        mask: bool,
    },
    Withdraw {
        offer: u64,
        /// The agent has asked for it. A router of 0.4.0 does not say so.
        #[serde(default)]
        is_declined: bool,
    },
    Hold {
        on: bool,
    },
    Record {
        on: bool,
    },
    /// Puts the caller on hold, and calls a guest.
    Consult {
        to: TransferTarget,
    },
    Talk {
        with: Audience,
    },
    /// Hangs up on the guest, and returns the agent to the caller.
    Drop,
    Monitor {
        supervisor: String,
        phone: Option<String>,
        mode: MonitorMode,
    },
    /// Hangs up on the agent. A consulted guest or a supervisor who barges takes over; otherwise the
    /// program goes on after its Enqueue.
    End,
    /// Ends this ticket, and makes a new one or dials.
    Transfer {
        to: TransferTarget,
    },
    /// Rings the same agent again, whose page has lost the call.
    Recover {
        phone: Option<String>,
    },
}

impl Order {
    /// Returns whether the order always ends a ticket that an agent has answered.
    pub(crate) const fn ends_ticket(&self) -> bool {
        matches!(
            self,
            Self::End | Self::Transfer { .. } | Self::Monitor { mode: MonitorMode::TakeOver, .. }
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    Closed,
    Full,
    Timeout,
    UnknownQueue,
}
