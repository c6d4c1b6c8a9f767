//! Fax over UDPTL (ITU-T T.38 §9.1). Packets pass as they are, since they carry their own numbers and copies.

use std::net::SocketAddr;

use bytes::Bytes;
use proto::id::LegId;
use proto::overlay::{Frame, FrameKind};
use proto::time::Instant;

use super::latch::Source;
use super::leg::{FarEnd, Leg};
use super::{DropReason, Media, MediaEvent, MediaTransmit, Verdict};
use crate::codec::Codec;
use crate::rtp::{Packet, is_rtcp};

impl Leg {
    pub(super) fn is_fax(&self) -> bool {
        matches!(self.codec(), Some(Codec::T38))
    }

    /// The last packets of the sound before would look like fax packets far ahead of all that follow.
    fn is_late_sound(&self, packet: &[u8]) -> bool {
        match self.reception.source() {
            Some((ssrc, _)) if is_rtcp(packet) => packet.get(4..8) == Some(&ssrc.to_be_bytes()[..]),
            Some((ssrc, _)) => Packet::parse(packet).is_ok_and(|rtp| rtp.header.ssrc == ssrc),
            None => false,
        }
    }
}

impl Media {
    pub(super) fn receive_fax(
        &mut self,
        id: LegId,
        source: SocketAddr,
        packet: &[u8],
        now: Instant,
    ) -> Result<Verdict, DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        if leg.is_late_sound(packet) {
            return Err(DropReason::UnknownPayloadType);
        }
        let was_locked = leg.latch.is_locked();
        match leg.latch.packet(source, now) {
            Source::Refused => return Err(DropReason::WrongSource),
            Source::Superseded => return Err(DropReason::Superseded),
            Source::Current | Source::Moved | Source::Replaced => {}
        }
        if !was_locked && leg.latch.is_locked() {
            self.events.push(MediaEvent::FirstPacket { leg: id });
        }
        match &leg.far {
            Some(FarEnd::Leg(to)) => {
                let to = *to;
                self.send_fax(to, packet)?;
            }
            Some(FarEnd::Stream(end)) if end.stream.codec == Codec::T38 => {
                let stream = end.stream.send;
                let key = end.link.clone();
                let frame = Frame {
                    stream,
                    sequence: 0,
                    timestamp: 0,
                    marker: false,
                    kind: FrameKind::Fax,
                    payload: packet,
                };
                if self.lanes.push(&key, &frame, now)? {
                    self.send_burst(&key, now);
                }
                self.counters.frames_sent += 1;
            }
            Some(FarEnd::Stream(_)) | None => return Err(DropReason::NotConnected),
        }
        Ok(Verdict::Consumed)
    }

    pub(super) fn send_fax(&mut self, id: LegId, packet: &[u8]) -> Result<(), DropReason> {
        let leg = self.legs.get(&id).filter(|leg| leg.is_fax()).ok_or(DropReason::NotSending)?;
        let dst = leg.latch.current().ok_or(DropReason::NoRemote)?;
        self.counters.rtp_sent += 1;
        self.transmit(MediaTransmit::Rtp { leg: id, dst, bytes: Bytes::copy_from_slice(packet) });
        Ok(())
    }

    /// Fax has no SSRC, so on a shared port only the address tells its leg.
    pub(super) fn find_fax(&self, source: SocketAddr) -> Option<LegId> {
        self.demux.leg_at(source).filter(|id| self.legs.get(id).is_some_and(|leg| leg.is_fax()))
    }
}
