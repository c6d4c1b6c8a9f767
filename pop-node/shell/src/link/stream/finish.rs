//! The end of a call stream whose outbox was dropped: the peer confirms its last messages, or it fails.
//!
//! QUIC's acknowledgement says only that the peer's host has them.

use std::time::Duration;

use bytes::BytesMut;
use proto::call::call_message::Kind;
use proto::call::{CallMessage, StreamAck};
use proto::overlay::PathId;
use quinn::{ReadError, StoppedError};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::resume::Resumed;
use super::wire::{StreamOutcome, is_path, next_message, read_failed};
use super::{MESSAGE_BYTES_MAX, MOVED, PEER_TIMEOUT, Pair, StreamTask, next};
use crate::drops::Reason;

/// How long a closed stream waits for a peer that is behind: first to be granted, then to be read.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Closed streams that may wait for a grant beyond [`PEER_TIMEOUT`], to all peers together.
pub(in crate::link) const BACKLOG_MAX: usize = 32_768;

impl StreamTask {
    /// Opens the first QUIC stream. A live call gives up soon and tries another POP, but nobody would send
    /// the messages of a closed stream again, so these wait longer.
    pub(super) async fn connect_first(&mut self) -> Option<(PathId, Pair, BytesMut)> {
        let connected = self.connect(true, Instant::now() + PEER_TIMEOUT).await;
        let is_closed = self.messages.is_closed() && !self.messages.is_empty();
        if connected.is_some() || !is_closed || !self.is_linked() {
            return connected;
        }
        self.unacked.extend(std::iter::from_fn(|| self.messages.try_recv().ok()));
        // A call that was given up must not ring later.
        if self.unacked.front().is_some_and(|first| matches!(first.kind, Some(Kind::Setup(_)))) {
            return None;
        }
        let context = self.context.clone();
        let mut connected = match context.backlog.try_acquire() {
            Ok(_permit) => self.connect(true, Instant::now() + DELIVERY_TIMEOUT).await,
            Err(_) => None,
        };
        match &mut connected {
            Some((_, (send, _), _)) => _ = self.retransmit(send).await,
            None if self.is_linked() => context.drops.count(Reason::CallStreamFull),
            None => {}
        }
        connected
    }

    fn is_linked(&self) -> bool {
        !self.is_gone() && self.connections.borrow().preferred().is_some()
    }

    /// Finishes the QUIC stream, and waits until the peer has confirmed all messages or has closed the call
    /// stream itself.
    pub(super) async fn finish(
        &mut self,
        (send, receive): &mut Pair,
        mut buffer: BytesMut,
        path: Option<PathId>,
        mut resumptions: Option<&mut mpsc::Receiver<Box<Resumed>>>,
    ) -> StreamOutcome {
        // This fails only if it was finished before.
        let _ = send.finish();
        let stopped = send.stopped();
        tokio::pin!(stopped);
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let mut in_transit = true;
        let outcome = loop {
            if !in_transit && self.unacked.is_empty() {
                return StreamOutcome::Ours;
            }
            tokio::select! {
                // A confirmation that has arrived counts, whatever became of the connection.
                biased;
                chunk = receive.read_chunk(MESSAGE_BYTES_MAX as usize, true), if !self.unacked.is_empty() => {
                    if let Err(outcome) = self.take_acks(chunk, &mut buffer) {
                        break outcome;
                    }
                }
                stopped = &mut stopped, if in_transit => match stopped {
                    Ok(Some(MOVED)) => break StreamOutcome::Lost,
                    Ok(_) => in_transit = false,
                    Err(StoppedError::ConnectionLost(error)) if is_path(&error) => {
                        break StreamOutcome::Lost;
                    }
                    Err(_) => break StreamOutcome::Broken,
                },
                Some(resumed) = next(&mut resumptions) => return StreamOutcome::Handed(resumed),
                changed = self.connections.changed(), if path.is_some() && in_transit => {
                    if let Some(outcome) = self.check_path(changed.is_ok(), path) {
                        break outcome;
                    }
                }
                () = tokio::time::sleep_until(deadline) => {
                    self.context.drops.count(Reason::CallStreamFull);
                    break StreamOutcome::Broken;
                }
            }
        };
        if self.unacked.is_empty() { StreamOutcome::Ours } else { outcome }
    }

    /// Reads the peer's confirmations. Nobody here waits for its other messages any more.
    fn take_acks(
        &mut self,
        chunk: Result<Option<quinn::Chunk>, ReadError>,
        buffer: &mut BytesMut,
    ) -> Result<(), StreamOutcome> {
        let Some(chunk) = chunk.map_err(|error| read_failed(&error))? else {
            // The peer has closed the call stream too, and needs nothing more.
            self.unacked.clear();
            return Ok(());
        };
        buffer.extend_from_slice(&chunk.bytes);
        while let Some(CallMessage { kind }) = next_message(buffer).map_err(|_| self.malformed())? {
            if let Some(Kind::Ack(StreamAck { received })) = kind
                && !self.forget_acked(received)
            {
                return Err(self.malformed());
            }
        }
        Ok(())
    }
}
