//! The format of a POP's journals, which hold the latest record of each call until it is removed.

use std::collections::BTreeMap;

use jiff::Timestamp;
use proto::id::CallId;
use serde::Deserialize;

/// The journal of the calls in progress.
pub const RUNNING: &str = "running.jsonl";

#[derive(Deserialize)]
struct Line {
    call_id: Option<String>,
    /// A removal has none.
    ended: Option<String>,
    alive: Option<String>,
}

#[derive(Debug, Default)]
pub struct Contents {
    /// Each with its line feed.
    pub records: BTreeMap<CallId, String>,
    /// The last time at which the POP was known to run.
    alive: Timestamp,
}

pub fn removal(call: CallId) -> String {
    format!("{{\"call_id\":\"{call}\"}}\n")
}

pub fn alive(at: Timestamp) -> String {
    format!("{{\"alive\":\"{at:.3}\"}}\n")
}

impl Contents {
    /// Skips lines that a crash has torn.
    pub fn read(bytes: &[u8]) -> Self {
        let mut contents = Self::default();
        for text in String::from_utf8_lossy(bytes).lines() {
            let Ok(line) = serde_json::from_str::<Line>(text) else { continue };
            contents.alive = line.alive.and_then(|at| at.parse().ok()).unwrap_or(contents.alive);
            let Some(call) = line.call_id.as_deref().and_then(CallId::parse) else { continue };
            match line.ended {
                Some(_) => contents.records.insert(call, format!("{text}\n")),
                None => contents.records.remove(&call),
            };
        }
        contents
    }

    /// Returns the calls in progress as if they had ended with their POP.
    pub fn into_ended(self) -> impl Iterator<Item = (CallId, String)> {
        let records = self.records.into_iter();
        records
            .filter_map(move |(call, line)| Some((call, super::line::extend(&line, self.alive)?)))
    }
}
