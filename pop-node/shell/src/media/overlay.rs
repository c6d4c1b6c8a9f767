//! A media thread watches the overlay's sockets while other POPs send it media.

use std::sync::{Arc, Weak};

use proto::time::{Duration, Instant};

use super::poll::Poll;
use crate::quic::OverlaySocket;

/// The sockets are claimed for so long after a datagram, and watched for twice as long.
const CLAIM_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct OverlayWatch {
    sockets: Vec<Weak<OverlaySocket>>,
    /// `Some` while the sockets are in the thread's epoll.
    last_datagram: Option<Instant>,
}

impl OverlayWatch {
    pub(super) fn set(&mut self, sockets: Vec<Weak<OverlaySocket>>, poll: &Poll) {
        self.stop(poll);
        self.sockets = sockets;
    }

    fn open_sockets(&self) -> impl Iterator<Item = Arc<OverlaySocket>> {
        self.sockets.iter().filter_map(Weak::upgrade)
    }

    pub(super) fn note_datagram(&mut self, poll: &Poll, now: Instant) {
        let is_new = self.last_datagram.replace(now).is_none();
        let mut sockets = (0..).zip(&self.sockets).filter_map(|(n, it)| Some((n, it.upgrade()?)));
        if is_new && sockets.any(|(upstream, it)| poll.add_overlay(&*it, upstream).is_err()) {
            self.stop(poll);
        }
    }

    pub(super) fn renew_claim(&mut self, poll: &Poll, now: Instant) {
        match self.last_datagram.map(|at| now.since(at)) {
            Some(idle) if idle < CLAIM_TIME => self.open_sockets().for_each(|it| it.claim()),
            Some(idle) if idle > 2 * CLAIM_TIME => self.stop(poll),
            _ => {}
        }
    }

    fn stop(&mut self, poll: &Poll) {
        self.last_datagram = None;
        self.open_sockets().for_each(|socket| poll.remove(&*socket));
    }

    pub(super) fn wake_reader(&self, upstream: u8) {
        let socket = self.sockets.get(usize::from(upstream)).and_then(Weak::upgrade);
        socket.inspect(|socket| socket.wake_reader());
    }
}
