//! Peers in the order of their deadlines, so that a timeout visits only those that are due.

use std::collections::BTreeSet;

use proto::id::PopId;
use proto::time::Instant;

use super::peer::Peer;

/// The times under which a peer is listed in [`Timers`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PeerDeadlines {
    next: Option<Instant>,
    calls_until: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Timers {
    next: BTreeSet<(Instant, PopId)>,
    /// The peers that have calls, by the time at which that ends without more media.
    calls_until: BTreeSet<(Instant, PopId)>,
}

impl Timers {
    /// Updates the entries of a peer. It must follow every change of the peer or its paths.
    pub(super) fn schedule(&mut self, id: &PopId, peer: &mut Peer) {
        let new = PeerDeadlines { next: peer.next(), calls_until: peer.calls_until() };
        self.replace(id, std::mem::replace(&mut peer.scheduled, new), new);
    }

    pub(super) fn remove(&mut self, id: &PopId, peer: &Peer) {
        self.replace(id, peer.scheduled, PeerDeadlines::default());
    }

    fn replace(&mut self, id: &PopId, old: PeerDeadlines, new: PeerDeadlines) {
        let lists = [
            (&mut self.next, old.next, new.next),
            (&mut self.calls_until, old.calls_until, new.calls_until),
        ];
        for (list, old, new) in lists.into_iter().filter(|(_, old, new)| old != new) {
            if let Some(old) = old {
                list.remove(&(old, id.clone()));
            }
            list.extend(new.map(|new| (new, id.clone())));
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.next.first().map(|(at, _)| *at)
    }

    /// Returns the peers that are due, by id.
    pub(super) fn due(&self, now: Instant) -> Vec<PopId> {
        let due = self.next.iter().take_while(|(at, _)| *at <= now);
        let mut due: Vec<PopId> = due.map(|(_, id)| id.clone()).collect();
        due.sort();
        due
    }

    pub(super) fn count_peers_with_calls(&mut self, now: Instant) -> usize {
        while self.calls_until.first().is_some_and(|(until, _)| *until <= now) {
            self.calls_until.pop_first();
        }
        self.calls_until.len()
    }
}
