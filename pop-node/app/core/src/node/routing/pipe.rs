//! Messages between a node and a router on a call stream.
//!
//! They are lines of JSON, cut into chunks regardless of where a line ends. The receiver confirms each
//! chunk with an empty one. A burst therefore waits here, and not in the stream's short queue.

use std::collections::VecDeque;

use bytes::{BufMut as _, BytesMut};
use pop_core::pop::CallStream;
use proto::call::program_message::Kind as ProgramKind;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::shared::Shared;

const CHUNK_BYTES_MAX: usize = 24 << 10;
/// Below QUIC's window of 128 KiB: a stream is not read while its write waits, so two ends that both
/// filled that window would wait for each other.
const UNCONFIRMED_BYTES_MAX: usize = 96 << 10;
/// With as many confirmations, they fill half of the stream's queue.
const UNCONFIRMED_CHUNKS_MAX: usize = 128;
/// Room for 10,000 tickets with the most data.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
const LINE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Pipe {
    pub(super) stream: CallStream,
    /// The other end has answered.
    pub(super) is_accepted: bool,
    backlog: BytesMut,
    /// The length of each chunk on its way.
    unconfirmed: VecDeque<usize>,
    partial_line: Vec<u8>,
}

impl Pipe {
    pub(super) fn new(stream: CallStream) -> Self {
        Self {
            stream,
            is_accepted: false,
            backlog: BytesMut::new(),
            unconfirmed: VecDeque::new(),
            partial_line: Vec::new(),
        }
    }

    /// Returns false if the other end is too far behind.
    #[must_use]
    pub(super) fn push(&mut self, message: &impl Serialize) -> bool {
        let is_written = serde_json::to_writer((&mut self.backlog).writer(), message).is_ok();
        self.backlog.put_u8(b'\n');
        is_written && self.backlog.len() <= BACKLOG_BYTES_MAX
    }

    pub(super) fn flush(&mut self, shared: &mut Shared) {
        let mut room = UNCONFIRMED_BYTES_MAX - self.unconfirmed.iter().sum::<usize>();
        while self.unconfirmed.len() < UNCONFIRMED_CHUNKS_MAX {
            let length = self.backlog.len().min(CHUNK_BYTES_MAX);
            if length == 0 || length > room {
                break;
            }
            room -= length;
            self.unconfirmed.push_back(length);
            let chunk = self.backlog.split_to(length).to_vec();
            shared.send_program_message(&self.stream, ProgramKind::Router(chunk));
        }
        if self.backlog.is_empty() {
            // Frees the memory of a burst.
            self.backlog = BytesMut::new();
        }
    }

    /// Returns the messages that a chunk completes, or `None` if a line is too long. Lines that do not
    /// parse are counted and skipped, because a newer node may know more kinds.
    pub(super) fn receive<T: DeserializeOwned>(
        &mut self,
        chunk: &[u8],
        shared: &mut Shared,
    ) -> Option<Vec<T>> {
        self.is_accepted = true;
        if chunk.is_empty() {
            self.unconfirmed.pop_front();
        } else {
            shared.send_program_message(&self.stream, ProgramKind::Router(Vec::new()));
        }
        let mut messages = Vec::new();
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.partial_line.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                match serde_json::from_slice(&std::mem::take(&mut self.partial_line)) {
                    Ok(message) => messages.push(message),
                    Err(_) => shared.count_refusal("bad_message"),
                }
            }
        }
        (self.partial_line.len() <= LINE_BYTES_MAX).then_some(messages)
    }
}
