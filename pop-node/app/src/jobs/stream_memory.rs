//! The memory that all media streams of a node share.
//!
//! Each queue of a stream has a small allowance of its own, so that it keeps moving while others use up the rest.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use pop_shell::telemetry::APP_STREAM_MEMORY_SHORTAGES;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::Semaphore;

pub const STREAM_BYTES_MAX: usize = 512 << 20;
/// Sixteen seconds of audio.
const ALLOWANCE_BYTES: usize = 128 << 10;
/// A message takes its size in the socket's buffer, and about as much again while it is decoded.
const MESSAGE_COPIES: usize = 2;

/// The bytes of one queue.
pub(super) struct Account {
    shared: Arc<Semaphore>,
    used: Mutex<usize>,
}

const fn beyond_allowance(bytes: usize) -> usize {
    bytes.saturating_sub(ALLOWANCE_BYTES)
}

impl Account {
    pub(super) fn new(shared: &Arc<Semaphore>) -> Self {
        Self { shared: shared.clone(), used: Mutex::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, usize> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn used(&self) -> usize {
        *self.lock()
    }

    /// Returns whether there was room.
    pub(super) fn charge(&self, bytes: usize) -> bool {
        let mut used = self.lock();
        let more = beyond_allowance(*used + bytes) - beyond_allowance(*used);
        let Ok(permits) = self.shared.try_acquire_many(more as u32) else {
            metrics::counter!(APP_STREAM_MEMORY_SHORTAGES.name).increment(1);
            return false;
        };
        permits.forget();
        *used += bytes;
        true
    }

    pub(super) fn refund(&self, bytes: usize) {
        let mut used = self.lock();
        let left = used.saturating_sub(bytes);
        self.shared.add_permits(beyond_allowance(*used) - beyond_allowance(left));
        *used = left;
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.refund(usize::MAX);
    }
}

/// Pays for the largest message of a socket, because its buffer never shrinks.
pub(super) struct MessageAccount {
    account: Account,
    /// Of the message in progress.
    received: Mutex<usize>,
}

impl MessageAccount {
    pub(super) fn new(shared: &Arc<Semaphore>) -> Self {
        Self { account: Account::new(shared), received: Mutex::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, usize> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn end_message(&self) {
        *self.lock() = 0;
    }

    /// A ping may come between the fragments of a message.
    pub(super) fn skip_control_frame(&self, payload_bytes: usize) {
        let mut received = self.lock();
        *received = received.saturating_sub(2 + payload_bytes);
    }

    /// Fails instead of waiting: sockets that each hold a part of a message would wait for each other.
    fn receive(&self, bytes: usize) -> io::Result<()> {
        let mut received = self.lock();
        *received += bytes;
        let growth = (*received * MESSAGE_COPIES).saturating_sub(self.account.used());
        let full = || io::Error::other("this node has no memory for so large a message");
        self.account.charge(growth).then_some(()).ok_or_else(full)
    }
}

/// The reading half of a connection, whose bytes are charged.
pub(super) struct Metered<T>(pub(super) T, pub(super) Arc<MessageAccount>);

impl<T: AsyncRead + Unpin> AsyncRead for Metered<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.0).poll_read(cx, buffer))?;
        Poll::Ready(self.1.receive(buffer.filled().len() - before))
    }
}
