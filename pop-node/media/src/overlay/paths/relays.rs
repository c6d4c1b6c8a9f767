//! The choice of the POPs through which each pair is also tried.

use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::peer::Peer;
use super::{PATHS_MAX, Paths};
use crate::overlay::peer::Path;
use crate::overlay::route::Hop;

/// A pair is tried through at most this many other POPs.
const RELAYS_MAX: usize = 3;
/// A relay that the peer chose is kept for this long after its last probe.
const RELAY_FORGOTTEN: Duration = Duration::from_secs(10);
/// A choice visits all peers, so the pause between two grows by this for each peer beyond [`RELAYS_MAX`].
const PAUSE_PER_PEER: Duration = Duration::from_millis(1);

impl Paths {
    /// Chooses relays now, or after the pause, so that links that come together share one choice.
    pub(super) fn request_relays(&mut self, now: Instant) {
        self.relays_requested = true;
        self.choose_relays_if_due(now);
    }

    pub(super) fn relays_due(&self) -> Option<Instant> {
        let peers = u32::try_from(self.peers.len().saturating_sub(RELAYS_MAX)).unwrap_or(u32::MAX);
        self.relays_requested.then(|| self.relays_chosen_at + PAUSE_PER_PEER * peers)
    }

    pub(super) fn choose_relays_if_due(&mut self, now: Instant) {
        if self.relays_due().is_none_or(|due| now < due) {
            return;
        }
        self.relays_requested = false;
        self.relays_chosen_at = now;
        let linked = self.peers.iter().filter_map(|(id, peer)| Some((rtt(peer)?, id.clone())));
        let mut linked: Vec<(Duration, PopId)> = linked.collect();
        // The child of a POP has no way that its POP does not have.
        linked.retain(|(_, id)| !id.as_str().ends_with(proto::identity::CHILD_SUFFIX));
        linked.sort();
        for (id, peer) in &mut self.peers {
            let others = linked.iter().map(|(_, id)| id).filter(|relay| *relay != id);
            let wanted: Vec<&PopId> = others.take(RELAYS_MAX).collect();
            set_relays(peer, &wanted, now);
            self.timers.schedule(id, peer);
        }
    }
}

/// Returns the lowest round-trip time of the direct paths that are up.
fn rtt(peer: &Peer) -> Option<Duration> {
    let up = peer.paths.values().filter(|path| path.up && !path.hop.path.is_relayed());
    up.map(|path| path.rtt().unwrap_or(Duration::MAX)).min()
}

fn set_relays(peer: &mut Peer, wanted: &[&PopId], now: Instant) {
    for path in peer.paths.values_mut().filter(|path| path.hop.path.is_relayed()) {
        path.chosen = path.hop.via.as_ref().is_some_and(|via| wanted.contains(&via));
        // Or the peer chose it: then both ends measure it.
        let heard = path.received_at.is_some_and(|at| now - at < RELAY_FORGOTTEN);
        path.up = path.chosen || heard;
    }
    for &relay in wanted {
        let hop = Hop::via(relay.clone());
        let room = peer.paths.len() < PATHS_MAX;
        if room || peer.paths.contains_key(&hop.path) {
            let path = peer.paths.entry(hop.path).or_insert_with(|| Path::new(hop, now));
            path.chosen = true;
        }
    }
}
