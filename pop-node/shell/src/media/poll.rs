//! epoll: which sockets hold packets, and the wake-up from other threads.
//!
//! Sockets are level-triggered: one packet is read per report and a socket that holds more is
//! reported again, behind the others. That saves the read that finds nothing, one of three system
//! calls a packet, and a flooded socket gets one turn among the others.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};

/// Up to this many reports are taken at once.
const EVENTS_MAX: usize = 1_024;
/// The token of the wake-up event.
const WAKE: u64 = u64::MAX;
/// The token of the epoll of paced sockets. Those of the shared ports lie above it, and those of legs below.
const PACED: u64 = WAKE - 16;
/// The token of the ring buffer, among the paced sockets.
const RING: u64 = WAKE;
/// The token of the first overlay socket.
const OVERLAY: u64 = PACED - 256;

pub(super) struct Poll {
    epoll: OwnedFd,
    /// The sockets that are read by the clock.
    paced: OwnedFd,
    is_paced_muted: bool,
    /// Closing it would discard a pending wake-up.
    _wake: Arc<OwnedFd>,
}

/// What has something to read.
#[derive(Default)]
pub(super) struct Ready {
    pub(super) tokens: Vec<u64>,
    pub(super) upstreams: Vec<u8>,
    pub(super) has_paced: bool,
}

/// A buffer for the events of one [`Poll::wait`]; it stays in its thread.
pub(super) struct Events(Vec<Event>);

impl Events {
    pub(super) fn new() -> Self {
        Self(Vec::with_capacity(EVENTS_MAX))
    }
}

/// Wakes [`Poll::wait`] from another thread.
pub(super) enum Waker {
    Thread(Arc<OwnedFd>),
    /// Wakes the task that reads a [`Portless`](super::Portless) instead.
    Task(Arc<tokio::sync::Notify>),
}

impl Waker {
    pub(super) fn wake(&self) -> io::Result<()> {
        let counter = match self {
            Self::Thread(counter) => counter,
            Self::Task(task) => {
                task.notify_one();
                return Ok(());
            }
        };
        Ok(rustix::io::write(&**counter, &1_u64.to_ne_bytes()).map(drop)?)
    }
}

impl Poll {
    pub(super) fn new() -> io::Result<(Self, Waker)> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let wake = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        // Each write is an edge, so the counter is never read. It cannot fill in centuries.
        epoll::add(&epoll, &wake, EventData::new_u64(WAKE), EventFlags::IN | EventFlags::ET)?;
        let paced = epoll::create(CreateFlags::CLOEXEC)?;
        epoll::add(&epoll, &paced, EventData::new_u64(PACED), EventFlags::IN)?;
        Ok((Self { epoll, paced, is_paced_muted: false, _wake: wake.clone() }, Waker::Thread(wake)))
    }

    /// Reports `socket` as `token` from now on, until it is closed.
    pub(super) fn add(&self, socket: impl AsFd, token: u64) -> io::Result<()> {
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(token), EventFlags::IN)?)
    }

    /// Lets the ring buffer end a wait as a paced socket does. [`Self::list_paced`] leaves it out.
    pub(super) fn add_ring(&self, ring: impl AsFd) -> io::Result<()> {
        Ok(epoll::add(&self.paced, ring, EventData::new_u64(RING), EventFlags::IN)?)
    }

    /// Reports each arrival once, and to only one of the threads.
    pub(super) fn add_overlay(&self, socket: impl AsFd, upstream: u8) -> io::Result<()> {
        let flags = EventFlags::IN | EventFlags::ET | EventFlags::EXCLUSIVE;
        Ok(epoll::add(
            &self.epoll,
            socket,
            EventData::new_u64(OVERLAY + u64::from(upstream)),
            flags,
        )?)
    }

    pub(super) fn remove(&self, socket: impl AsFd) {
        // It fails only for a socket that is not there.
        let _ = epoll::delete(&self.epoll, socket);
    }

    /// Moves a socket between [`Self::wait`] and [`Self::list_paced`]. After an error it is where it was.
    pub(super) fn set_paced(
        &self,
        socket: impl AsFd,
        token: u64,
        is_paced: bool,
    ) -> io::Result<()> {
        let (from, to) =
            if is_paced { (&self.epoll, &self.paced) } else { (&self.paced, &self.epoll) };
        epoll::add(to, &socket, EventData::new_u64(token), EventFlags::IN)?;
        Ok(epoll::delete(from, &socket)?)
    }

    /// Sets whether paced sockets are kept from ending a wait.
    pub(super) fn mute_paced(&mut self, is_muted: bool) -> io::Result<()> {
        if std::mem::replace(&mut self.is_paced_muted, is_muted) != is_muted {
            let flags = if is_muted { EventFlags::empty() } else { EventFlags::IN };
            epoll::modify(&self.epoll, &self.paced, EventData::new_u64(PACED), flags)?;
        }
        Ok(())
    }

    /// Adds the tokens of the paced sockets that have something to read. It does not wait.
    pub(super) fn list_paced(&self, events: &mut Events, tokens: &mut Vec<u64>) {
        events.0.clear();
        // After an error the sockets are reported again.
        let _ = epoll::wait(&self.paced, spare_capacity(&mut events.0), Some(&Timespec::default()));
        tokens.extend(events.0.iter().map(|event| event.data.u64()).filter(|token| *token != RING));
    }

    /// Waits at most `timeout` (for ever without one), and adds what has something to read to `ready`.
    pub(super) fn wait(
        &self,
        timeout: Option<Duration>,
        events: &mut Events,
        ready: &mut Ready,
    ) -> io::Result<()> {
        let timeout = timeout.map(|t| Timespec {
            tv_sec: i64::try_from(t.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: t.subsec_nanos().into(),
        });
        events.0.clear();
        epoll::wait(&self.epoll, spare_capacity(&mut events.0), timeout.as_ref())?;
        for event in &events.0 {
            match event.data.u64() {
                WAKE => {}
                PACED => ready.has_paced = true,
                token @ OVERLAY..PACED => ready.upstreams.extend(u8::try_from(token - OVERLAY)),
                token => ready.tokens.push(token),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    #[test]
    fn a_socket_is_reported_until_it_is_empty_and_a_wake_up_once() {
        let (poll, waker) = Poll::new().unwrap();
        let mut events = Events::new();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        poll.add(&socket, 7).unwrap();
        for word in [b"a", b"b"] {
            socket.send_to(word, socket.local_addr().unwrap()).unwrap();
        }
        let mut ready = Ready::default();
        for _ in 0..2 {
            poll.wait(None, &mut events, &mut ready).unwrap();
            assert_eq!(std::mem::take(&mut ready.tokens), [7]);
            socket.recv(&mut [0; 4]).unwrap();
        }
        waker.wake().unwrap();
        waker.wake().unwrap();
        poll.wait(None, &mut events, &mut ready).unwrap();
        poll.wait(Some(Duration::from_micros(10)), &mut events, &mut ready).unwrap();
        assert!(ready.tokens.is_empty());
    }

    #[test]
    fn a_paced_socket_ends_a_wait_only_while_it_is_not_muted() {
        let (mut poll, _waker) = Poll::new().unwrap();
        let mut events = Events::new();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        poll.add(&socket, 7).unwrap();
        poll.set_paced(&socket, 7, true).unwrap();
        socket.send_to(b"a", socket.local_addr().unwrap()).unwrap();
        for is_muted in [false, true, false] {
            let mut ready = Ready::default();
            poll.mute_paced(is_muted).unwrap();
            poll.wait(Some(Duration::from_millis(50)), &mut events, &mut ready).unwrap();
            assert_eq!((ready.has_paced, ready.tokens.len()), (!is_muted, 0));
            poll.list_paced(&mut events, &mut ready.tokens);
            assert_eq!(ready.tokens, [7]);
        }
    }
}
