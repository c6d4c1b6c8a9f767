//! Packets on the one media port that all legs share: found by [`demux`](super::demux), then as
//! if they had come to a port of the leg.

use std::net::SocketAddr;

use proto::id::LegId;
use proto::time::Instant;

use super::demux::Owner;
use super::{DropReason, LegParams, Media, Received, Timer, Verdict};
use crate::rtp::is_rtcp;

/// Returns the SSRC of an RTP packet (RFC 3550 §5.1), or of the sender of an RTCP packet (§6.4).
fn ssrc(packet: &[u8], at: usize) -> Option<u32> {
    packet.get(at..)?.first_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

impl Media {
    /// Handles a packet on the shared RTP port; on `Forward` it was rewritten in place.
    pub fn handle_shared_rtp<'a>(
        &mut self,
        source: SocketAddr,
        packet: impl Into<Received<'a>>,
        now: Instant,
    ) -> Verdict {
        let packet = packet.into();
        let is_report = is_rtcp(packet.packet());
        let ssrc = ssrc(packet.packet(), 8);
        let known = ssrc.filter(|_| !is_report).and_then(|ssrc| self.demux.known(source, ssrc));
        if known.is_none()
            && let Some(leg) =
                self.browsers.find(source, packet.packet()).or_else(|| self.find_fax(source))
        {
            return self.handle_rtp(leg, source, packet, now);
        }
        if is_report {
            self.handle_shared_rtcp(source, packet.packet(), now);
            return Verdict::Consumed;
        }
        let Some(ssrc) = ssrc else {
            return self.refuse(DropReason::MalformedRtp);
        };
        if let Some(Owner { leg, received }) = known {
            let verdict = self.handle_rtp(leg, source, packet, now);
            if !received {
                self.note_source(leg, source, ssrc, now);
            }
            return verdict;
        }
        let trusts = |leg| self.legs.get(&leg).is_some_and(|leg| leg.latch.may_be_at(source.ip()));
        match self.demux.new_stream((source, ssrc), trusts, now) {
            Err(reason) => self.refuse(reason),
            Ok(leg) => {
                let verdict = self.handle_rtp(leg, source, packet, now);
                self.note_source(leg, source, ssrc, now);
                verdict
            }
        }
    }

    pub(super) fn expect_on_shared_port(&mut self, id: LegId, params: &LegParams, now: Instant) {
        self.demux.expect(id, params);
        let mistaken = self.demux.revoke_guess(id, now);
        mistaken.into_iter().for_each(|other| self.end_flows(other));
        if let Some(leg) = mistaken.and_then(|other| self.legs.get_mut(&other)) {
            leg.latch.reset();
        }
    }

    /// The stream is the leg's from now on, if the leg took its packet.
    fn note_source(&mut self, id: LegId, source: SocketAddr, ssrc: u32, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let taken = leg.latch.current() == Some(source)
            && leg.latch.is_locked()
            && leg.reception.source().is_some_and(|(received, _)| received == ssrc);
        if taken {
            self.demux.note_source(id, (source, ssrc), now);
            if leg.silence_check.is_none() {
                leg.silence_check = leg.silent_at();
                self.timers.extend(leg.silence_check.map(|at| (at, id, Timer::Silence)));
            }
        }
    }

    /// Makes a leg wait for a stream again if it has been silent long enough for its peer to have moved.
    pub(super) fn check_silence(&mut self, id: LegId, now: Instant) {
        self.collect_flow(id);
        let Some(leg) = self.legs.get_mut(&id) else { return };
        leg.silence_check = leg.silent_at().filter(|at| *at > now);
        match leg.silence_check {
            Some(at) => drop(self.timers.insert((at, id, Timer::Silence))),
            None => self.demux.wait_again(id),
        }
    }

    pub fn handle_shared_rtcp(&mut self, source: SocketAddr, packet: &[u8], now: Instant) {
        let leg = match ssrc(packet, 4) {
            Some(ssrc) => self.demux.rtcp(source, ssrc),
            None => Err(DropReason::MalformedRtcp),
        };
        match leg {
            Ok(leg) => self.handle_rtcp(leg, source, packet, now),
            Err(reason) => {
                self.counters.rtcp_received += 1;
                self.counters.drop(reason);
            }
        }
    }

    fn refuse(&mut self, reason: DropReason) -> Verdict {
        self.counters.rtp_received += 1;
        self.counters.drop(reason);
        Verdict::Drop(reason)
    }
}
