//! Overlay datagrams: sent by their routes, received and unpacked, or forwarded.

use bytes::Bytes;
use proto::id::PopId;
use proto::overlay::{Datagram, PathId, PopTag, Relayed};
use proto::time::{Duration, Instant};

use super::link::{DatagramKind, Link, PathRole, ends};
use super::{ARENA_BYTES, DropReason, Lane, LinkKey, Media, MediaTransmit, TRANSMITS_MAX};
use crate::overlay::{Hop, LinkStats, RelayKeys, Route};

/// No datagram is made longer than this, whatever paths take: Ethernet's 1,500 bytes without what IPv6, UDP
/// and QUIC put around it, and some. Each one that is lost takes a frame of all its calls with it.
const DATAGRAM_BYTES_MAX: usize = 1_400;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathCounts {
    pub peer: PopId,
    pub sent: u64,
    pub received: Vec<(PathId, LinkStats)>,
}

impl Media {
    /// Sets the route of media to a POP.
    pub fn handle_route(&mut self, peer: &PopId, route: &Route) {
        self.link(peer);
        let lanes = self.lanes.of_peer_mut(peer);
        for link in self.links.get_mut(peer).into_iter().chain(lanes) {
            link.route.clone_from(route);
        }
    }

    /// Sets the round-trip time to a POP, as measured on its path.
    pub fn handle_round_trip(&mut self, peer: &PopId, round_trip: Duration) {
        self.link(peer);
        if let Some(link) = self.links.get_mut(peer) {
            link.round_trip = Some(round_trip);
        }
    }

    /// Sets the datagram size that every connection with a POP supports.
    pub fn handle_room(&mut self, peer: &PopId, bytes: usize) {
        self.link(peer);
        let lanes = self.lanes.of_peer_mut(peer);
        for link in self.links.get_mut(peer).into_iter().chain(lanes) {
            link.room = Some(bytes.min(DATAGRAM_BYTES_MAX));
        }
    }

    /// Resets the sequence state of a POP that has restarted.
    pub fn handle_restart(&mut self, peer: &PopId) {
        let lanes = self.lanes.of_peer_mut(peer);
        for link in self.links.get_mut(peer).into_iter().chain(lanes) {
            link.restart();
        }
    }

    /// What goes to a POP or comes from it through a third one is signed with these keys from now on.
    pub fn handle_relay_keys(&mut self, peer: &PopId, keys: RelayKeys) {
        self.link(peer);
        if let Some(link) = self.links.get_mut(peer) {
            link.keys = Some(keys);
        }
    }

    fn relay_keys(&self, peer: &PopId) -> Option<&RelayKeys> {
        self.links.get(peer)?.keys.as_ref()
    }

    fn link(&mut self, peer: &PopId) {
        if !self.links.contains_key(peer) {
            let link = self.new_link(peer, Lane::default());
            self.links.insert(peer.clone(), link);
            if self.tagged(PopTag::of(peer)).is_none_or(|other| *peer < other) {
                self.tags.insert(PopTag::of(peer), peer.clone());
            }
        }
    }

    /// Creates the link for a lane of a peer, if there is none.
    pub(super) fn lane(&mut self, key: &LinkKey) {
        let (peer, lane) = key;
        self.link(peer);
        if self.lanes.get(key).is_none() {
            let mut link = self.new_link(peer, *lane);
            if let Some(known) = self.links.get(peer) {
                link.route.clone_from(&known.route);
                link.room = known.room;
            }
            self.lanes.insert(key.clone(), link);
        }
    }

    fn new_link(&mut self, peer: &PopId, lane: Lane) -> Link {
        let first = u16::try_from(self.random.next() >> 48).unwrap_or(0);
        let ends = ends(self.config.own, PopTag::of(peer));
        Link::new(ends, self.config.datagram_bytes, self.config.flush_delay, lane.0, first)
    }

    /// Keeps frames back until [`Self::release_bursts`], so that packets that are read together leave together.
    pub fn hold_bursts(&mut self) {
        self.lanes.is_holding = true;
    }

    pub fn release_bursts(&mut self) {
        self.lanes.is_holding = false;
    }

    /// Sends the frames that wait for any POP. If there were some, it returns the time until the next burst.
    pub fn send_bursts(&mut self, now: Instant) -> Option<Duration> {
        let keys = self.lanes.with_frames();
        let send = |key| {
            self.send_burst(&key, now);
            self.lanes.get(&key).map(Link::interval)
        };
        keys.into_iter().filter_map(send).min()
    }

    /// All that waits for a POP leaves now.
    pub(super) fn send_burst(&mut self, key: &LinkKey, now: Instant) {
        let mut leaving = std::mem::take(&mut self.leaving);
        let lost = self.lanes.update(key, |link| link.burst(now, &mut leaving)).unwrap_or(0);
        self.counters.drop_many(DropReason::TooLarge, lost);
        let [primary, copy] =
            [PathRole::Primary, PathRole::Copy].map(|by| self.connection(key, by));
        for (by, bytes) in leaving.drain(..) {
            let to = match by {
                PathRole::Primary => &primary,
                PathRole::Copy => &copy,
            };
            let bytes = match to {
                Some((to, _)) if *to != key.0 => {
                    self.relay_keys(&key.0).map(|keys| keys.sign(&bytes))
                }
                _ => Some(bytes),
            };
            match to.as_ref().zip(bytes) {
                Some(((to, path), bytes)) => self.send_datagram(to.clone(), *path, bytes),
                None => self.counters.drop(DropReason::NoPath),
            }
        }
        self.leaving = leaving;
    }

    /// Returns the POP and the path of the connection that a hop begins with.
    fn connection(&self, key: &LinkKey, by: PathRole) -> Option<(PopId, PathId)> {
        let hop: &Hop = self.lanes.get(key)?.hop(by)?;
        match &hop.via {
            None => Some((key.0.clone(), hop.path)),
            Some(relay) => Some((relay.clone(), self.links.get(relay)?.route.direct?)),
        }
    }

    fn send_datagram(&mut self, peer: PopId, path: PathId, bytes: Bytes) {
        self.counters.datagrams_sent += 1;
        if self.transmits.len() < TRANSMITS_MAX {
            self.transmits.push_back(MediaTransmit::Datagram { peer, path, bytes });
        } else {
            self.counters.drop(DropReason::TransmitFull);
        }
    }

    /// Handles a datagram on a connection with another POP, whose identity the link proved.
    pub fn handle_datagram(&mut self, peer: &PopId, bytes: &[u8], now: Instant) {
        self.counters.datagrams_received += 1;
        if let Err(reason) = self.receive_datagram(peer, bytes, now) {
            self.counters.drop(reason);
        }
    }

    fn receive_datagram(
        &mut self,
        peer: &PopId,
        bytes: &[u8],
        now: Instant,
    ) -> Result<(), DropReason> {
        let mut datagram = Datagram::decode(bytes).map_err(|_| DropReason::MalformedDatagram)?;
        let from = match datagram.header.relayed {
            None => peer.clone(),
            Some(Relayed { to, .. }) if to != self.config.own => {
                return self.pass_on(peer, &datagram, bytes);
            }
            Some(Relayed { from, .. }) => {
                let from = self.tagged(from).ok_or(DropReason::WrongPeer)?;
                let proven = self.relay_keys(&from).and_then(|keys| keys.verify(bytes));
                datagram = Datagram::decode(proven.ok_or(DropReason::ForgedSender)?)
                    .map_err(|_| DropReason::MalformedDatagram)?;
                from
            }
        };
        self.link(&from);
        let link = self.links.get_mut(&from).ok_or(DropReason::WrongPeer)?;
        match link.receive(&datagram.header, now) {
            DatagramKind::Fresh => {}
            DatagramKind::Copy => {
                self.counters.copies_received += 1;
                return Ok(());
            }
            DatagramKind::Twice => return Err(DropReason::DuplicateDatagram),
        }
        for frame in datagram.frames() {
            let received = match frame {
                Ok(frame) => {
                    self.counters.frames_received += 1;
                    self.receive_frame(&from, &frame, now)
                }
                Err(_) => Err(DropReason::MalformedDatagram),
            };
            if let Err(reason) = received {
                self.counters.drop(reason);
            }
        }
        Ok(())
    }

    fn tagged(&self, tag: PopTag) -> Option<PopId> {
        self.tags.get(&tag).cloned()
    }

    /// Passes a datagram on for one hop and no more: only what its own sender gave us, and only on a direct
    /// path.
    fn pass_on(
        &mut self,
        peer: &PopId,
        datagram: &Datagram<'_>,
        bytes: &[u8],
    ) -> Result<(), DropReason> {
        let ends = datagram.header.relayed.ok_or(DropReason::NoPath)?;
        if ends.from != PopTag::of(peer) {
            return Err(DropReason::WrongPeer);
        }
        let to = self.tagged(ends.to).ok_or(DropReason::NoPath)?;
        let path = self.links.get(&to).and_then(|link| link.route.direct);
        let path = path.ok_or(DropReason::NoPath)?;
        if self.arena.capacity() < bytes.len() {
            self.arena.reserve(ARENA_BYTES.max(bytes.len()));
        }
        self.arena.extend_from_slice(bytes);
        let copy = self.arena.split().freeze();
        self.counters.datagrams_passed += 1;
        self.send_datagram(to, path, copy);
        Ok(())
    }

    pub fn links(&self) -> impl Iterator<Item = (&PopId, LinkStats)> {
        let sent = |peer| LinkStats { sent: self.sent(peer), ..LinkStats::default() };
        self.links.iter().map(move |(peer, link)| (peer, link.stats().with(sent(peer))))
    }

    /// Returns the datagrams to a peer, on all lanes.
    fn sent(&self, peer: &PopId) -> u64 {
        self.lanes.of_peer(peer).map(|lane| lane.stats().sent).sum()
    }

    pub fn path_counts(&self) -> Vec<PathCounts> {
        let each = |(peer, link): (&PopId, &Link)| {
            let (_, received) = link.paths();
            PathCounts { peer: peer.clone(), sent: self.sent(peer), received }
        };
        self.links.iter().map(each).collect()
    }
}
