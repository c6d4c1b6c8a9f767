//! The wait document: when it is requested, with which parameters, and what follows its end.

use std::mem::{replace, take};

use crate::document::Document;
use crate::program::{Effect, Program, Stage};

/// The first request waits this long for the router to report a position.
const POSITION_TIMEOUT_MS: u64 = 3_000;
/// A wait document is requested at most this often, however short it is.
const INTERVAL_MIN_MS: u64 = 5_000;
const RETRY_MS: u64 = 30_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) position: u32,
    pub(super) estimate_s: Option<u32>,
    pub(super) waiting: u32,
}

/// Derives the id from the names by FNV-1a, so that all nodes agree on it.
fn queue_sid(account: &str, queue: &str) -> String {
    let bytes = account.bytes().chain([b'/']).chain(queue.bytes());
    let hash = bytes.fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128, |hash, byte| {
        (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b)
    });
    format!("QU{hash:032x}")
}

impl Program {
    /// Starts over with a ticket that is new to this node or to its queue.
    pub(super) fn begin_waiting(&mut self) {
        self.stop_wait_document();
        let now = self.unix_ms();
        let Some(queueing) = &mut self.queueing else { return };
        queueing.is_changed = true;
        queueing.position = None;
        queueing.awaits_position = true;
        queueing.next_wait_at = now + POSITION_TIMEOUT_MS;
        if queueing.verb.wait.is_none() || !queueing.saved.is_waiting() {
            queueing.music.skip_gap();
        }
    }

    pub(super) fn set_position(&mut self, position: Position) {
        let Some(queueing) = &mut self.queueing else { return };
        queueing.position = Some(position);
        queueing.is_changed |= !replace(&mut queueing.saved.current.is_admitted, true);
        if take(&mut queueing.awaits_position) {
            queueing.next_wait_at = 0;
        }
    }

    pub(super) fn request_wait_document(&mut self) {
        let now = self.unix_ms();
        let Some(queueing) = &mut self.queueing else { return };
        let is_due = matches!(self.stage, Stage::Queued)
            && queueing.saved.is_waiting()
            && queueing.next_wait_at <= now;
        let Some(hook) = queueing.verb.wait.as_ref().filter(|_| is_due).cloned() else { return };
        queueing.awaits_position = false;
        queueing.next_wait_at = now + INTERVAL_MIN_MS;
        self.proceed(Some(hook), &[]);
    }

    /// Pauses recordings and streams only if the agent has asked for it.
    pub(super) fn apply_recording_pause(&mut self) {
        let Some(queueing) = &self.queueing else { return };
        let is_paused = queueing.saved.current.is_recording_paused;
        if replace(&mut self.state.private, is_paused) != is_paused {
            self.outbox.push(Effect::PauseRecordings(is_paused));
        }
    }

    /// Returns the caller to the music, or to the agent.
    pub(in crate::program) fn stop_wait_document(&mut self) {
        self.apply_recording_pause();
        if let Some(queueing) = &mut self.queueing {
            queueing.is_changed |= queueing.callback.take().is_some();
        }
        self.stage = Stage::Queued;
        self.frames = 0;
        self.document = Document::default();
        self.state.request = None;
        self.typed_ahead.clear();
        self.unsaved = true;
    }

    /// The caller keeps the place, and hears music until the next try.
    pub(in crate::program) fn postpone_wait_document(&mut self) {
        let now = self.unix_ms();
        self.stop_wait_document();
        if let Some(queueing) = &mut self.queueing {
            queueing.next_wait_at = now + RETRY_MS;
        }
    }

    pub(super) fn describe_queue(&self) -> Vec<(&'static str, String)> {
        let Some(queueing) = &self.queueing else { return Vec::new() };
        let ticket = &queueing.saved.current.ticket;
        vec![
            ("QueueSid", queue_sid(&self.context.account, &ticket.queue)),
            ("QueueName", ticket.queue.clone()),
            ("Ticket", ticket.id.clone()),
        ]
    }

    /// Returns the parameters of a request made while the caller waits.
    pub(in crate::program) fn wait_params(&self) -> Vec<(String, String)> {
        let Some(queueing) = &self.queueing else { return Vec::new() };
        let waited_ms = queueing.saved.wait_ms_at(self.unix_ms());
        let known = queueing.position;
        let estimate_s = known.and_then(|known| known.estimate_s);
        let or_empty = |number: Option<u32>| number.map(|n| n.to_string()).unwrap_or_default();
        let mut params = self.describe_queue();
        params.extend([
            ("QueueTime", (waited_ms / 1000).to_string()),
            ("QueuePosition", or_empty(known.map(|known| known.position))),
            ("CurrentQueueSize", or_empty(known.map(|known| known.waiting))),
            ("EstimatedWait", or_empty(estimate_s)),
            ("AvgQueueTime", estimate_s.unwrap_or(0).to_string()),
        ]);
        params.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns the step's part of an idempotency key. The steps of a wait document are not saved, so the
    /// time keeps their keys apart from those of another node.
    pub(in crate::program) fn step_key(&self) -> String {
        match self.is_queued() {
            true => format!("wait-{}-{}", self.unix_ms(), self.state.step),
            false => self.state.step.to_string(),
        }
    }
}
