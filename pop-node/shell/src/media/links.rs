//! A media thread's connections to other POPs, on which it sends its datagrams.

use std::collections::BTreeMap;

use bytes::Bytes;
use pop_media::media::Media;
use proto::id::PopId;
use proto::overlay::PathId;
use proto::time::{Duration, Instant};
use quinn::{Connection, SendDatagramError};

use crate::drops::{Drops, Reason};

/// What the paths take is polled this often. QUIC finds that out in the first round trips of a
/// connection.
const MTU_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// There is one connection for each path.
#[derive(Default)]
pub(super) struct Links {
    connections: BTreeMap<(PopId, PathId), Connection>,
    /// What they take is looked at next at this time.
    next_mtu_check: Instant,
}

impl Links {
    pub(super) fn up(&mut self, peer: PopId, path: PathId, connection: Connection) {
        self.connections.insert((peer, path), connection);
        // It takes little at first, and may carry media at once.
        self.next_mtu_check = Instant::ZERO;
    }

    pub(super) fn down(&mut self, peer: PopId, path: PathId) {
        self.connections.remove(&(peer, path));
    }

    /// Tells the media plane, now and then, what all connections with each POP take: media may change
    /// to any of them.
    pub(super) fn measure(&mut self, media: &mut Media, now: Instant) {
        if now < self.next_mtu_check {
            return;
        }
        self.next_mtu_check = now + MTU_CHECK_INTERVAL;
        let mut room: BTreeMap<&PopId, usize> = BTreeMap::new();
        for ((peer, _), connection) in &self.connections {
            // A peer without datagrams speaks no voxmesh/1.
            let Some(bytes) = connection.max_datagram_size() else { continue };
            let least = room.entry(peer).or_insert(bytes);
            *least = bytes.min(*least);
        }
        for (peer, bytes) in room {
            media.handle_room(peer, bytes);
        }
    }

    pub(super) fn send(&mut self, to: &(PopId, PathId), bytes: Bytes, drops: &Drops) {
        let Some(connection) = self.connections.get(to) else {
            return drops.count(Reason::NoLink);
        };
        if connection.datagram_send_buffer_space() < bytes.len() {
            drops.count(Reason::DatagramSendFull);
        }
        match connection.send_datagram(bytes) {
            Ok(()) => {}
            Err(SendDatagramError::TooLarge) => {
                drops.count(Reason::DatagramTooLarge);
                // The path takes less than before: the next burst shall fit.
                self.next_mtu_check = Instant::ZERO;
            }
            // LinkDown is on its way to us; a peer without datagrams speaks no voxmesh/1.
            Err(
                SendDatagramError::ConnectionLost(_)
                | SendDatagramError::Disabled
                | SendDatagramError::UnsupportedByPeer,
            ) => drops.count(Reason::NoLink),
        }
    }
}
