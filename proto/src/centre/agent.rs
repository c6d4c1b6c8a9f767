//! An agent's status and items, as the centre socket shows them. Times are Unix milliseconds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::MaybeKnown;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AgentState {
    pub agent: String,
    pub status: MaybeKnown<Status>,
    pub reason: Option<String>,
    /// The supervisor who has set this status. Absent if none has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_by: Option<String>,
    pub since: u64,
    pub idle_since: u64,
    pub interval_since: Option<u64>,
    /// How many offers in a row have not reached the agent's phone. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phone_failures: Option<u32>,
    /// The channels on which an available agent gets no offers now. Absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub obstacles: BTreeMap<String, MaybeKnown<Obstacle>>,
    pub items: Vec<MaybeKnown<Item>>,
}

/// Why an available agent gets no offers on a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The agent has the skills for no queue.
    NoQueue,
    /// All of the agent's queues, or their steps for this agent, are closed.
    Closed,
    /// The agent is at capacity.
    Full,
    /// The channel of an item that blocks this one.
    BlockedBy(String),
    /// The few seconds after an offer that was missed or has failed.
    Paused,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Available,
    Away,
    #[default]
    Offline,
}

/// A ticket that an agent has been offered or is handling.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Item {
    pub ticket: String,
    pub channel: String,
    pub queue: String,
    pub kind: TicketKind,
    pub state: ItemState,
    pub since: u64,
    pub until: Option<u64>,
    pub entered_at: u64,
    /// When the talk with the customer began. A hold does not change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered_at: Option<u64>,
    /// The `CallSid`.
    pub call: Option<String>,
    /// The call's ID in CDRs and events.
    pub call_id: Option<String>,
    pub conversation: Option<String>,
    pub from: Option<String>,
    pub to: Option<String>,
    /// The customer is then `to`.
    pub outbound: bool,
    pub language: Option<String>,
    /// For the agent's screen.
    pub data: Value,
    pub accepted: bool,
    /// Whether the phone is to answer without a click.
    pub auto_answer: Option<bool>,
    #[serde(default)]
    pub skip_wrap_up: bool,
    pub recording_paused: bool,
    /// Absent unless the item is a call in progress at a node that reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture: Option<Capture>,
    pub consulted_by: Option<String>,
    /// The agent who has transferred the call. Absent if nobody has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transferred_by: Option<String>,
    /// The colleague to whom the call was transferred, who need not be the one who gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transferred_to: Option<String>,
    /// The customer of an outbound call or a call-back.
    pub dial: Option<PartyState>,
    /// The SIP status with which that call has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dial_status: Option<u32>,
    /// In a wrap-up, the failure of the mesh that has dropped the customer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_by: Option<String>,
    pub consultation: Option<Consultation>,
    /// In a consulted agent's item, whom the consulting agent talks with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub talks_with: Option<Audience>,
    pub monitors: Vec<Monitor>,
    /// The ticket that a supervisor has taken over, which the INVITE to the supervisor's phone named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_over: Option<String>,
}

/// What gets the audio of a call besides its parties.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Capture {
    pub recorded: bool,
    /// A media stream is open, as for a live transcript.
    pub streamed: bool,
    /// The agent or the calls API has paused both. Only a supervisor who barges hears the call.
    pub paused: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ItemState {
    #[default]
    Offered,
    Active,
    Held,
    Recovering,
    WrapUp,
    /// Known only from the agent's `resume`.
    Unconfirmed,
}

impl ItemState {
    pub const fn is_in_progress(self) -> bool {
        matches!(self, Self::Active | Self::Held | Self::Recovering)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TicketKind {
    /// A customer waits, also after a transfer.
    #[default]
    Inbound,
    Consultation,
    /// An agent has dialled the customer.
    Outbound,
    Callback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PartyState {
    /// Not called yet.
    Waiting,
    Ringing,
    Active,
    Ended,
    Canceled,
    Busy,
    NoAnswer,
    Failed,
}

impl PartyState {
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Waiting | Self::Ringing | Self::Active)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Consultation {
    pub to: TransferTarget,
    pub state: PartyState,
    /// The agent who rings or has answered.
    pub agent: Option<String>,
    /// The guest does not hear the consulting agent.
    pub held: bool,
}

/// Whom an agent talks with during a consultation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Audience {
    Caller,
    Guest,
    All,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Monitor {
    pub supervisor: String,
    pub mode: MonitorMode,
    pub state: PartyState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MonitorMode {
    Listen,
    Whisper,
    Barge,
    TakeOver,
    Off,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TransferTarget {
    Queue(String),
    Agent(String),
    Number(String),
}
