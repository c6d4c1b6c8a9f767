//! The commands of a service on the centre socket, and the states of its tickets. Times are Unix milliseconds.
//!
//! The router reads commands field by field, so that each error can name one. Its tests send these types.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ItemState, MaybeKnown, TransferTarget};

/// The longest `reason`, `code` or `result`.
pub const TEXT_BYTES_MAX: usize = 64;
/// The key of a call's `data` that makes the first agent's phone answer.
pub const AUTO_ANSWER: &str = "auto_answer";
/// The key of a call-back's `data` with the ticket of the dropped call that it continues.
pub const RECONNECTS: &str = "reconnects";

/// Results of tickets. `remove` can give any other.
pub mod result {
    pub const ABANDONED: &str = "abandoned";
    pub const ANSWERED: &str = "answered";
    pub const COMPLETED: &str = "completed";
    /// A call has the same ticket ID.
    pub const CONFLICT: &str = "conflict";
    pub const TIMEOUT: &str = "timeout";
    pub const TRANSFERRED: &str = "transferred";
    pub const UNKNOWN_QUEUE: &str = "unknown_queue";
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Command {
    Hello {
        token: String,
    },
    Token {
        token: String,
    },
    Describe,
    Watch {
        queues: Selection,
        agents: Selection,
    },
    Put(Box<Put>),
    Remove {
        ticket: String,
        result: Option<String>,
        /// The disposition of a ticket without wrap-up.
        code: Option<String>,
    },
}

/// A command with the `id` that its reply repeats.
#[derive(Debug, Serialize)]
pub struct Request<'a> {
    pub id: Option<&'a str>,
    #[serde(flatten)]
    pub command: &'a Command,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Selection {
    All(bool),
    Named(BTreeSet<String>),
}

impl Selection {
    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::All(is_all) => *is_all,
            Self::Named(names) => names.contains(name),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Put {
    pub ticket: String,
    pub queue: String,
    pub channel: String,
    #[serde(flatten)]
    pub task: Task,
    pub conversation: Option<String>,
    pub dial: Option<Dial>,
    pub state: Option<PutState>,
    pub admitted: bool,
    pub once: bool,
    pub skip_wrap_up: bool,
    /// It occupies capacity, but stops no offers on other channels.
    pub non_blocking: bool,
}

/// How a ticket is routed. `<Callback>` sends it to the service, which later puts it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    pub entered_at: Option<u64>,
    pub priority_s: u32,
    pub language: Option<String>,
    pub require: Vec<String>,
    pub last_agent: Option<String>,
    pub agent: Option<String>,
    pub data: Value,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Dial {
    pub to: String,
    pub from: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PutState {
    Waiting,
    Active,
    Held,
}

/// The `ticket` message.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TicketUpdate {
    pub ticket: String,
    pub state: TicketState,
    pub agent: Option<String>,
    /// Absent, as is `entered_at`, if the ticket ended at another router.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entered_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
    pub to: Option<MaybeKnown<TransferTarget>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub congestion: Option<MaybeKnown<Congestion>>,
}

/// What has lacked the capacity for a call, so that the callee's phone has not rung.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Congestion {
    Carrier,
    Limit,
    Unreachable,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum TicketState {
    #[default]
    Waiting,
    Offered,
    Active,
    Held,
    /// Only a call-back, while its customer rings.
    Recovering,
    Ended,
}

impl From<ItemState> for TicketState {
    fn from(state: ItemState) -> Self {
        match state {
            ItemState::Offered => Self::Offered,
            ItemState::Active => Self::Active,
            ItemState::Held => Self::Held,
            ItemState::Recovering => Self::Recovering,
            // Such an item has no ticket at the router.
            ItemState::WrapUp | ItemState::Unconfirmed => Self::Ended,
        }
    }
}
