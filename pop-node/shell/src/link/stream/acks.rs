//! Delayed acknowledgements: those of the stream and of a standby wait for a packet that leaves anyway.

use std::time::{Duration, Instant};

use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{CallMessage, GuardMessage, StreamAck};
use quinn::SendStream;

use super::StreamTask;

/// QUIC's own acknowledgement is due after 25 ms, and then needs no packet of its own.
const ACK_DELAY: Duration = Duration::from_millis(20);
/// Half of the smallest window of checkpoints, so that no sender waits for the delay.
const DEFERRED_MAX: u32 = 16;

/// What a stream has yet to write.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// So many of the last unacknowledged messages.
    pub(super) messages: u32,
    /// The count of received messages that the peer has been sent.
    confirmed: u32,
    pub(super) deadline: Option<Instant>,
}

impl Deferred {
    /// Adds a message, and returns whether it may wait.
    pub(super) fn add(&mut self, message: &CallMessage) -> bool {
        self.messages += 1;
        let is_ack = matches!(
            message.kind,
            Some(Kind::Guard(GuardMessage { kind: Some(GuardKind::Ack(_)) }))
        );
        is_ack && self.defer(self.messages)
    }

    /// Returns whether the acknowledgement of `received` messages may wait. The first may not, because it shows
    /// that a stream which resumes is not new.
    pub(super) fn add_ack(&mut self, received: u32) -> bool {
        received == self.confirmed
            || self.confirmed != 0 && self.defer(received.wrapping_sub(self.confirmed))
    }

    fn defer(&mut self, count: u32) -> bool {
        self.deadline.get_or_insert_with(|| Instant::now() + ACK_DELAY);
        count < DEFERRED_MAX
    }
}

impl StreamTask {
    /// Writes all that was deferred. After an error, reading tells how the QUIC stream ended.
    pub(super) async fn flush(&mut self, send: &mut SendStream) {
        let bytes = self.take_deferred();
        if !bytes.is_empty() {
            let _ = send.write_chunk(bytes.into()).await;
        }
    }

    fn take_deferred(&mut self) -> Vec<u8> {
        let received = self.received;
        let Deferred { messages, confirmed, .. } = std::mem::replace(
            &mut self.deferred,
            Deferred { confirmed: received, ..Deferred::default() },
        );
        let ack = CallMessage { kind: Some(Kind::Ack(StreamAck { received })) };
        let written = self.unacked.len().saturating_sub(messages as usize);
        let rest = self.unacked.range(written..).map(Box::as_ref);
        let mut bytes = Vec::new();
        for message in (confirmed != received).then_some(&ack).into_iter().chain(rest) {
            // A vector has room for anything.
            let _ = message.encode_length_delimited(&mut bytes);
        }
        bytes
    }
}
