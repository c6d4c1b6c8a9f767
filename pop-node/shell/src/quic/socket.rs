//! A UDP socket of the overlay, watched by the media threads or else by tokio.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::task::AbortHandle;

use crate::drops::{Drops, Reason};

/// tokio watches the socket again when no media thread has renewed its claim for so long. A thread that hangs
/// therefore does not cut off probes and call signaling.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(25);

pub struct OverlaySocket {
    socket: UdpSocket,
    state: UdpSocketState,
    is_readable: AtomicBool,
    is_claimed: AtomicBool,
    reader: AtomicWaker,
    watcher: AbortHandle,
    drops: Drops,
}

impl OverlaySocket {
    pub(crate) fn new(socket: UdpSocket, drops: Drops) -> io::Result<Arc<Self>> {
        let state = UdpSocketState::new((&socket).into())?;
        let copy = socket.try_clone()?;
        Ok(Arc::new_cyclic(|own| Self {
            socket,
            state,
            is_readable: AtomicBool::new(true),
            is_claimed: AtomicBool::new(false),
            reader: AtomicWaker::new(),
            watcher: tokio::spawn(watch(copy, own.clone())).abort_handle(),
            drops,
        }))
    }

    /// Tells QUIC that packets have arrived. An edge-triggered report is enough.
    pub(crate) fn wake_reader(&self) {
        self.is_readable.store(true, SeqCst);
        self.reader.wake();
    }

    /// Tells tokio that the caller watches the socket, and will for at least twice [`CLAIM_TIMEOUT`].
    pub(crate) fn claim(&self) {
        self.is_claimed.store(true, Relaxed);
    }
}

async fn watch(copy: UdpSocket, socket: Weak<OverlaySocket>) {
    let take_claim = || socket.upgrade().is_some_and(|it| it.is_claimed.swap(false, Relaxed));
    loop {
        // While it is registered, each packet wakes a worker.
        if let Ok(registered) = copy.try_clone().and_then(tokio::net::UdpSocket::from_std) {
            while !take_claim() && registered.readable().await.is_ok() {
                // This clears the readiness; the reader then empties the socket.
                let would_block = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
                drop(registered.try_io(Interest::READABLE, would_block));
                socket.upgrade().inspect(|socket| socket.wake_reader());
            }
        }
        tokio::time::sleep(CLAIM_TIMEOUT).await;
        while take_claim() {
            tokio::time::sleep(CLAIM_TIMEOUT).await;
        }
    }
}

impl Drop for OverlaySocket {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

impl AsFd for OverlaySocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl std::fmt::Debug for OverlaySocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.socket.fmt(f)
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncUdpSocket for OverlaySocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    /// A full buffer is packet loss: voice must not queue, and QUIC repeats the rest.
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        match self.state.send((&self.socket).into(), transmit) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.drops.count(Reason::OverlaySendFull);
                Ok(())
            }
            sent => sent,
        }
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.reader.register(context.waker());
        if !self.is_readable.swap(false, SeqCst) {
            return Poll::Pending;
        }
        match self.state.recv((&self.socket).into(), buffers, meta) {
            Ok(count) => {
                // A shorter batch has emptied the socket, which saves the call that finds nothing.
                self.is_readable.fetch_or(count == buffers.len(), SeqCst);
                return Poll::Ready(Ok(count));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // An ICMP error, which anybody can send.
            Err(_) => self.wake_reader(),
        }
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }
}
