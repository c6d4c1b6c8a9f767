//! Latching to a peer's real address (symmetric RTP, RFC 4961), and the hosts that may do so.
//!
//! SDP says where to send; NAT makes that wrong. The first good packet from elsewhere moves the
//! address once. Then it is locked until the peer is silent for [`SILENCE`] or SDP names a new
//! address; only the address SDP named may take it back at any time.
//!
//! Whoever guesses a port could take a call's audio so. Therefore only the hosts we know of count:
//! the one SDP named, the SIP peer, behind whose NAT the media most likely is, and the trunk's own.
//!
//! A browser does not latch. Only the addresses that passed an ICE check count, and of those the one from
//! which SRTP or SRTCP came last. A nomination counts only before that, because anybody who saw a check can
//! repeat it from another address, and Firefox nominates every pair that it checks.

use std::net::{IpAddr, SocketAddr};

use proto::time::{Duration, Instant};

use crate::cidr::Block;

/// After this long without a packet, the peer may have moved.
pub(super) const SILENCE: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Current,
    Moved,
    Refused,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Latch {
    signaled: Option<SocketAddr>,
    current: Option<SocketAddr>,
    trusted: Vec<Block>,
    /// A browser's addresses that passed a check.
    checked: Vec<SocketAddr>,
    locked: bool,
    last_packet: Option<Instant>,
}

impl Latch {
    /// Sets the address from the SDP. The unspecified address or port 0 means none. `trusted` lists the other
    /// hosts that may send.
    pub(super) fn signal(&mut self, address: Option<SocketAddr>, trusted: &[Block]) {
        self.trusted = trusted.to_vec();
        let address = address.filter(|a| !a.ip().is_unspecified() && a.port() != 0);
        if address != self.signaled {
            self.signaled = address;
            self.reset();
        }
    }

    /// Returns to the address from the SDP.
    pub(super) fn reset(&mut self) {
        let trusted = std::mem::take(&mut self.trusted);
        *self =
            Self { signaled: self.signaled, current: self.signaled, trusted, ..Self::default() };
    }

    /// Sets a browser's addresses, newest last.
    pub(super) fn set_checked(&mut self, checked: &[SocketAddr], nominated: Option<SocketAddr>) {
        let nominated = nominated.filter(|_| !self.locked);
        let mut choices = nominated.iter().chain(&self.current).chain(checked.last());
        self.current = choices.find(|address| checked.contains(address)).copied();
        self.trusted = checked.iter().map(|address| Block::host(address.ip())).collect();
        self.checked = checked.to_vec();
    }

    pub(super) fn is_checked(&self, source: SocketAddr) -> bool {
        self.checked.contains(&source)
    }

    /// Takes the source of a browser's authentic SRTCP, which it sends even while it sends no audio.
    pub(super) fn note_report(&mut self, source: SocketAddr) {
        if self.is_checked(source) {
            self.current = Some(source);
            self.locked = true;
        }
    }

    /// Lets a browser's nominations count again, for an ICE restart.
    pub(super) const fn unlock(&mut self) {
        self.locked = false;
    }

    /// Returns the peer's address, unless its last RTP packet is older than `age`.
    pub(super) fn find_sender(&self, age: Duration, now: Instant) -> Option<SocketAddr> {
        self.current.filter(|_| self.last_packet.is_some_and(|at| now.since(at) <= age))
    }

    pub(super) const fn current(&self) -> Option<SocketAddr> {
        self.current
    }

    pub(super) const fn is_locked(&self) -> bool {
        self.locked
    }

    pub(super) fn is_as_signaled(&self) -> bool {
        self.current == self.signaled
    }

    pub(super) fn packet(&mut self, source: SocketAddr, now: Instant) -> Source {
        let known = self.current == Some(source);
        if !known && !self.may_move_to(source, now) {
            return Source::Refused;
        }
        self.current = Some(source);
        self.locked = true;
        self.last_packet = Some(now);
        if known { Source::Current } else { Source::Moved }
    }

    fn may_move_to(&self, source: SocketAddr, now: Instant) -> bool {
        if !self.checked.is_empty() {
            return self.is_checked(source);
        }
        let silent = self.last_packet.is_none_or(|last_packet| now - last_packet > SILENCE);
        self.may_be_at(source.ip()) && (!self.locked || silent || self.signaled == Some(source))
    }

    /// Could the peer be at this host?
    pub(super) fn may_be_at(&self, source: IpAddr) -> bool {
        let media = [self.signaled, self.current].into_iter().flatten();
        let mut hosts = media.map(|a| Block::host(a.ip())).chain(self.trusted.iter().copied());
        hosts.any(|block| block.contains(source))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOBODY: &[Block] = &[];

    #[test]
    fn moves_once_then_locks_until_silence_or_sdp() {
        let [a, b, c, d] = ["10.0.0.1:9", "10.0.0.2:9", "10.0.0.2:8", "10.0.0.3:9"]
            .map(|a| a.parse::<SocketAddr>().unwrap());
        let at = Instant::from_millis;
        let sip = &[Block::host(b.ip())];
        let mut latch = Latch::default();
        latch.signal(Some(a), sip);
        assert_eq!(latch.packet(b, at(0)), Source::Moved);
        assert_eq!(latch.packet(b, at(20)), Source::Current);
        assert_eq!(latch.packet(c, at(40)), Source::Refused);
        latch.signal(Some(a), sip);
        assert_eq!(latch.current(), Some(b), "a repeated SDP changes nothing");
        assert_eq!(latch.packet(a, at(60)), Source::Moved, "the signaled address wins");
        assert_eq!(latch.packet(b, at(80)), Source::Refused);
        assert_eq!(latch.packet(c, at(4_000)), Source::Moved, "after silence");
        latch.signal(Some(d), sip);
        assert_eq!(latch.current(), Some(d));
        assert_eq!(latch.packet(b, at(4_010)), Source::Moved);
        latch.signal(Some("0.0.0.0:9".parse().unwrap()), sip);
        assert_eq!(latch.current(), None);
        assert_eq!(latch.packet(a, at(4_020)), Source::Refused);
        assert_eq!(latch.packet(c, at(4_030)), Source::Moved);
    }

    #[test]
    fn a_stranger_never_gets_in() {
        let [a, stranger] = ["10.0.0.1:9", "10.0.0.9:9"].map(|a| a.parse::<SocketAddr>().unwrap());
        let at = Instant::from_millis;
        let mut latch = Latch::default();
        assert_eq!(latch.packet(a, at(0)), Source::Refused, "nothing is known");
        latch.signal(Some(a), NOBODY);
        assert_eq!(latch.packet(stranger, at(10)), Source::Refused, "before the first packet");
        assert_eq!(latch.packet(a, at(20)), Source::Current);
        assert_eq!(latch.packet(stranger, at(9_000)), Source::Refused, "after silence");
        let moved: SocketAddr = "[::ffff:10.0.0.1]:7".parse().unwrap();
        assert_eq!(latch.packet(moved, at(9_010)), Source::Moved, "the host with another port");
        assert_eq!(latch.current(), Some(moved));
    }
}
