//! Chooses the one record to bill among all that POPs have of a call.
//!
//! After a failure a call has several: the CDRs of each POP that saw it end, and interim CDRs of those that lost
//! track of it. `meshctl calls export` and the event `call.billed` both take the one with the highest [`Rank`].

pub mod journal;
pub mod line;

use proto::time::Duration;
use serde::{Deserialize, Serialize};

use crate::resources::{Cdr, CdrRole};

/// With these causes, nobody saw the other party leave.
const ESTIMATED_CAUSES: [&str; 10] = [
    "ack_missing",
    "browser_lost",
    "dialog_lost",
    "link_lost",
    "not_moved",
    "peer_ended",
    "peer_vanished",
    INTERIM_CAUSE,
    "session_expired",
    "takeover_aborted",
];
const HANG_UP_CAUSES: [&str; 3] = ["callee_hung_up", "caller_hung_up", "transferred"];
const INTERIM_CAUSE: &str = "pop_lost";

/// A POP's answer to a `CdrsQuestion`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Page {
    /// In the form of [`line::to_merged`].
    pub records: Vec<String>,
    /// The ids of the calls in progress, on the first page.
    pub running: Vec<String>,
    /// The files that could not be read, each with the reason.
    pub unread: Vec<String>,
    pub next_page_token: String,
}

/// Orders the records of one call, the best last. POPs of all versions must agree on it.
///
/// A measured end beats a hang-up that may have been noticed late. Of two such ends the earlier wins, because a call
/// is over when the first party leaves. Of the other estimates the later wins, because the call was still seen then.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank(pub u64);

struct Facts<'a> {
    is_egress: bool,
    cause: &'a str,
    is_end_estimated: bool,
    talk: Option<Duration>,
}

impl Rank {
    const MEASURED: u64 = 1 << 63;
    const BILLABLE: u64 = 1 << 62;
    const ANSWERED: u64 = 1 << 61;

    fn new(facts: &Facts<'_>) -> Self {
        let talk_ms = facts.talk.map_or(0, |talk| talk.as_millis().min(u32::MAX.into()) as u64);
        let is_estimated = facts.is_egress
            || facts.cause == INTERIM_CAUSE
            || facts.talk.is_some()
                && (facts.is_end_estimated || ESTIMATED_CAUSES.contains(&facts.cause));
        if !is_estimated {
            return Self(u64::MAX - talk_ms);
        }
        if !facts.is_egress && HANG_UP_CAUSES.contains(&facts.cause) {
            return Self(Self::MEASURED - 1 - talk_ms);
        }
        let billable = if facts.is_egress { 0 } else { Self::BILLABLE };
        let answered = if facts.talk.is_some() { Self::ANSWERED } else { 0 };
        Self(billable | answered | (talk_ms << 1) | u64::from(facts.cause != INTERIM_CAUSE))
    }

    pub fn of(cdr: &Cdr) -> Self {
        Self::new(&Facts {
            is_egress: cdr.role == CdrRole::Egress,
            cause: cdr.cause.name(),
            is_end_estimated: cdr.details.is_end_estimated,
            talk: cdr.answered.map(|at| cdr.ended.since(at)),
        })
    }

    pub const fn is_estimated(self) -> bool {
        self.0 < Self::MEASURED
    }
}
