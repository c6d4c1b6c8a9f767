//! An event in the JSON format of CloudEvents 1.0: the same bytes on disk and at every destination.

use std::time::SystemTime;

use app_core::node::{
    PROGRAM_ENDED, PROGRAM_FAILED, PROGRAM_INPUT, PROGRAM_STARTED, RECORDING_FAILED,
    RECORDING_STORED,
};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::copies::{Item, Key, make_key};
use crate::clock::rfc3339;

/// A billable record. After a failure, several POPs may have one for a call.
pub const CALL_ENDED: &str = "call.ended";
/// The merged record of a call, which only one POP sends.
pub const CALL_BILLED: &str = "call.billed";
/// The record of the POP where a call left, or tried to.
pub const CALL_EGRESS_ENDED: &str = "call.egress_ended";
/// A cap was reached, a closed destination was called, or calling has changed suddenly.
pub const FRAUD_ALARM: &str = "fraud.alarm";
/// `[[outbox]] events` may name these.
pub const KINDS: [&str; 16] = [
    CALL_ENDED,
    CALL_BILLED,
    CALL_EGRESS_ENDED,
    PROGRAM_STARTED,
    PROGRAM_FAILED,
    PROGRAM_INPUT,
    PROGRAM_ENDED,
    RECORDING_STORED,
    RECORDING_FAILED,
    FRAUD_ALARM,
    "ticket.queued",
    "ticket.ended",
    "ticket.wrapped",
    "ticket.monitored",
    "ticket.assigned",
    "agent.interval",
];

/// Receivers detect duplicates by source and id, and two POPs may report the same event.
const SOURCE: &str = "/voxmesh";

#[derive(Clone, Deserialize)]
pub struct Event {
    pub(super) id: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) time: String,
    /// The whole event, as one line with its line feed.
    #[serde(skip)]
    pub(super) line: Bytes,
    /// The apps whose `events_url` gets it. Empty: it is for the operator's destinations.
    #[serde(skip)]
    pub(super) apps: Vec<String>,
}

impl Event {
    /// `id` is the key against doubles, of letters, digits and hyphens. `data` is JSON on one line.
    pub fn new(kind: &str, id: String, time: SystemTime, data: &str) -> Self {
        let time = rfc3339(time);
        let line = format!(
            "{{\"specversion\":\"1.0\",\"type\":{},\"id\":{},\"source\":{},\"time\":\"{time}\",\"data\":{data}}}\n",
            json!(kind),
            json!(id),
            json!(SOURCE),
        );
        Self { id, kind: kind.to_owned(), time, line: line.into(), apps: Vec::new() }
    }

    pub fn for_apps(self, apps: Vec<String>) -> Self {
        Self { apps, ..self }
    }

    /// An erasure does not change it.
    pub(super) fn copy_key(&self, app: &str) -> Key {
        make_key(&[app, &self.kind, &self.id, &self.time])
    }

    pub(super) fn to_copy(&self, app: &str) -> Item {
        let line = self.line.clone();
        Item { key: self.copy_key(app), app: app.to_owned(), line, ..Item::default() }
    }

    /// The app's name becomes that of a directory, and the line one of its file.
    pub(super) fn from_copy(item: Item) -> Option<Self> {
        let is_one_line = item.line.iter().filter(|byte| **byte == b'\n').count() == 1;
        let event = Self::read(item.line.into()).filter(|_| is_one_line && !item.app.contains('/'));
        Some(event?.for_apps(vec![item.app]))
    }

    /// Returns `None` for a line that is torn or damaged.
    pub(super) fn read(line: Vec<u8>) -> Option<Self> {
        let head: Self = serde_json::from_slice(line.strip_suffix(b"\n")?).ok()?;
        Some(Self { line: line.into(), ..head })
    }
}
