//! What operators see of a router.

use std::collections::BTreeMap;

pub use proto::centre::QueueStatus;
use serde::{Deserialize, Serialize};

/// At most this many tickets and agents are listed.
pub const ROWS_MAX: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RouterStatus {
    pub tenant: String,
    pub queues: Vec<QueueStatus>,
    /// In the order of service.
    pub tickets: Vec<TicketSummary>,
    pub agents: Vec<AgentSummary>,
    /// All agents, by status.
    pub agent_counts: BTreeMap<String, u32>,
    /// Ended offers by result, since the router started.
    pub offers: BTreeMap<String, u64>,
    /// Refused tickets and messages by reason, since the router started.
    pub refused: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TicketSummary {
    pub ticket: String,
    pub queue: String,
    pub channel: String,
    pub state: String,
    pub waited_s: u32,
    pub agent: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentSummary {
    pub agent: String,
    pub status: String,
    pub reason: Option<String>,
    pub items: u32,
    /// Skills of the token that the centre does not list.
    pub unknown_skills: Vec<String>,
    /// Offers in a row that have not reached the phone.
    #[serde(default)]
    pub phone_failures: u32,
}

/// Why a ticket is where it is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    pub ticket: TicketSummary,
    pub position: Option<u32>,
    /// One sentence for each step of the queue: open, closed, or when it opens.
    pub steps: Vec<String>,
    /// Why each agent is not offered it, in one sentence.
    pub agents: BTreeMap<String, String>,
}
