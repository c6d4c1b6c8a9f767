//! The packet path: what becomes of an RTP packet or an overlay frame. `bridge.rs` has what follows for one
//! that is transcoded.

use std::net::SocketAddr;

use proto::id::{LegId, PopId};
use proto::overlay::{Frame, FrameKind};
use proto::time::Instant;

use super::bridge::{bridge_push, too_late};
use super::leg::{FarEnd, Kind};
use super::outgoing::{Feed, Outgoing, RtpPosition};
use super::retime::TimedEvent;
use super::tap::TappedPacket;
use super::{ARENA_BYTES, DropReason, LegParams, Media, MediaTransmit, Received, Side, Verdict};
use crate::codec::Codec;
use crate::rtp::telephone_event::Event;
use crate::rtp::{HEADER_BYTES, Header, Packet, is_rtcp};
use crate::srtp::TRAILER_BYTES_MAX;

/// What fits an Ethernet frame over IPv6 and UDP. A longer packet may have been truncated on receipt.
pub(super) const PACKET_BYTES_MAX: usize = 1_452;

/// The level is measured on one of this many relayed packets.
pub(super) const METERED: u16 = 64;

#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub(super) feed: Feed,
    pub(super) kind: Kind,
    pub(super) sequence: u16,
    pub(super) timestamp: u32,
    pub(super) marker: bool,
    pub(super) codec: Codec,
    /// Later packets of its stream may bring it again.
    pub(super) has_copies: bool,
    /// A later packet brought it as a copy.
    pub(super) is_copy: bool,
    /// Its noise is to be suppressed: it is not relayed as it is.
    pub(super) is_noisy: bool,
    /// It is an event that has no sequence number among the audio.
    pub(super) is_separate: bool,
}

impl Arrival {
    pub(super) const fn new(
        feed: Feed,
        kind: Kind,
        sequence: u16,
        timestamp: u32,
        codec: Codec,
    ) -> Self {
        Self {
            feed,
            kind,
            sequence,
            timestamp,
            marker: false,
            codec,
            has_copies: false,
            is_copy: false,
            is_noisy: false,
            is_separate: false,
        }
    }

    fn event(&self) -> Option<TimedEvent> {
        let Kind::Event(event, clock_rate) = self.kind else { return None };
        Some(TimedEvent { event, timestamp: self.timestamp, clock_rate })
    }
}

/// A packet is rewritten in the buffer that it came in; `payload` indexes that buffer.
pub(super) struct InPlace<'a> {
    pub(super) received: Received<'a>,
    pub(super) payload: std::ops::Range<usize>,
}

impl InPlace<'_> {
    pub(super) fn payload(&self) -> &[u8] {
        self.received.packet().get(self.payload.clone()).unwrap_or_default()
    }

    /// Replaces the payload, unless the new one is longer.
    fn replace(&mut self, payload: &[u8]) {
        let part = self.payload.start..self.payload.start + payload.len();
        if let Some(room) = self.received.packet_mut().get_mut(part.clone())
            && part.end <= self.payload.end
        {
            room.copy_from_slice(payload);
            self.received.keep(part.start, part.clone());
            self.payload = part;
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Departure {
    pub(super) placed: RtpPosition,
    pub(super) marker: bool,
    /// The payload of a telephone event, if it had to change.
    event: Option<[u8; 4]>,
}

impl Departure {
    fn payload<'a>(&'a self, arrived: &'a [u8]) -> &'a [u8] {
        self.event.as_ref().map_or(arrived, |event| event.as_slice())
    }
}

impl Media {
    /// Handles a packet on a leg's RTP socket; on `Forward` it was rewritten in place.
    pub fn handle_rtp<'a>(
        &mut self,
        leg: LegId,
        source: SocketAddr,
        packet: impl Into<Received<'a>>,
        now: Instant,
    ) -> Verdict {
        if self.may_offload(leg) {
            self.handle_and_offload(leg, source, packet.into(), now)
        } else {
            self.handle_in_user_space(leg, source, packet.into(), now)
        }
    }

    pub(super) fn handle_in_user_space(
        &mut self,
        leg: LegId,
        source: SocketAddr,
        Received { buffer, length }: Received<'_>,
        now: Instant,
    ) -> Verdict {
        match self.receive_rtp(leg, source, Received { buffer: &mut *buffer, length }, now) {
            Ok(verdict) => verdict,
            Err(reason) => {
                let packet = buffer.get(..length).unwrap_or_default();
                let Err(reason) = self.receive_handshake(leg, source, packet, reason, now) else {
                    return Verdict::Consumed;
                };
                self.counters.drop(reason);
                if let Some(probe) = self.probes.get_mut(&leg) {
                    probe.heard.dropped = Some((reason, source));
                }
                Verdict::Drop(reason)
            }
        }
    }

    fn receive_rtp(
        &mut self,
        id: LegId,
        source: SocketAddr,
        mut received: Received<'_>,
        now: Instant,
    ) -> Result<Verdict, DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        if is_rtcp(received.packet()) && leg.params.as_ref().is_some_and(|p| p.rtcp_mux) {
            self.handle_rtcp(id, source, received.packet(), now);
            return Ok(Verdict::Consumed);
        }
        self.counters.rtp_received += 1;
        if received.length > PACKET_BYTES_MAX {
            return Err(DropReason::TooLarge);
        }
        if leg.is_fax() {
            return self.receive_fax(id, source, received.packet(), now);
        }
        if leg.secure.is_on() {
            received.length = leg.open(source, received.packet_mut(), now)?;
            self.counters.srtp_opened += 1;
        }
        let packet = received.packet();
        let parsed = Packet::parse(packet).map_err(|_| DropReason::MalformedRtp)?;
        let header = parsed.header;
        let feed = Feed::Rtp(leg.connection, header.ssrc);
        let admitted = match leg.admit(id, source, &parsed, &mut self.events, now) {
            Ok(admitted) => admitted,
            Err(reason) => {
                let is_peer = match reason {
                    DropReason::NotReceiving => leg.latch.may_be_at(source.ip()),
                    _ => leg.latch.current() == Some(source),
                };
                if is_peer {
                    leg.reception.ignore(header.ssrc, header.sequence);
                    self.leave_out(id, feed, header.sequence, Some(reason));
                }
                return Err(reason);
            }
        };
        let is_separate = leg.reception.is_other(header.ssrc, header.sequence);
        let borrowed = (!is_separate).then(|| leg.sources.take_borrowed(&header, &leg.reception));
        let borrowed = borrowed.into_iter().flatten();
        borrowed.clone().for_each(|sequence| leg.reception.ignore(header.ssrc, sequence));
        let (arrival, change) = leg.receive(id, &parsed, admitted, &mut self.events, now)?;
        if let Some(change) = change {
            self.counters.change(change);
        }
        borrowed.for_each(|sequence| self.leave_out(id, feed, sequence, None));
        let packet = InPlace { payload: parsed.payload_range(packet), received };
        let verdict = match arrival.kind {
            Kind::Redundant(missing) => {
                let arrival = Arrival { kind: Kind::Audio, ..arrival };
                self.receive_redundant(id, arrival, missing, packet, now)
            }
            _ => self.forward(id, arrival, packet, now),
        };
        if !arrival.is_separate && (verdict.is_err() || arrival.kind != Kind::Audio) {
            self.leave_out(id, feed, header.sequence, verdict.err());
        }
        verdict
    }

    /// Closes the gap in the far side's stream, unless the packet of leg `id` has its place there.
    fn leave_out(&mut self, id: LegId, feed: Feed, sequence: u16, reason: Option<DropReason>) {
        match self.legs.get_mut(&id).and_then(|leg| leg.far.as_mut()) {
            Some(FarEnd::Stream(end)) => close_gap(&mut end.outgoing, feed, sequence, reason),
            Some(&mut FarEnd::Leg(to)) => {
                if let Some(far) = self.legs.get_mut(&to) {
                    close_gap(&mut far.outgoing, feed, sequence, reason);
                }
            }
            None => {}
        }
    }

    /// Passes a packet of a leg's peer to the leg's taps and its far side.
    pub(super) fn forward(
        &mut self,
        id: LegId,
        arrival: Arrival,
        mut packet: InPlace<'_>,
        now: Instant,
    ) -> Result<Verdict, DropReason> {
        let mut leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        let is_audio = arrival.kind == Kind::Audio;
        if is_audio && arrival.sequence.is_multiple_of(METERED) && leg.inward.transcoder.is_none() {
            leg.monitor.sample(arrival.codec, packet.payload(), now);
        }
        if let Some(tones) = &mut leg.tones {
            if arrival.event().is_some_and(|event| tones.is_double(event, now)) {
                return Err(DropReason::DuplicateKey);
            }
            if is_audio && let Some(silence) = self.detect_tones(id, arrival, packet.payload(), now)
            {
                packet.replace(&silence);
            }
            leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        }
        if self.taps.are_used() && is_audio {
            self.tap_inbound(id, arrival, packet.payload(), now);
            leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        }
        match leg.far {
            None => self.receive_probe(id, arrival, packet.payload(), now),
            Some(FarEnd::Leg(to)) => self.relay_to_leg(id, to, arrival, packet, now),
            Some(FarEnd::Stream(_)) => {
                self.relay_to_stream(id, arrival, packet.payload(), now)?;
                Ok(Verdict::Consumed)
            }
        }
    }

    pub(super) fn tap_inbound(&mut self, id: LegId, arrival: Arrival, audio: &[u8], now: Instant) {
        if let Arrival { feed: Feed::Rtp(_, ssrc), marker, sequence, timestamp, .. } = arrival {
            let header = Header { marker, payload_type: 0, sequence, timestamp, ssrc };
            self.tap(TappedPacket::inbound(id, header, arrival.codec, audio), now);
        }
    }

    /// Passes a packet from a leg to another leg: in place if relayed.
    fn relay_to_leg(
        &mut self,
        from: LegId,
        to: LegId,
        arrival: Arrival,
        InPlace { mut received, payload }: InPlace<'_>,
        now: Instant,
    ) -> Result<Verdict, DropReason> {
        if let Some(event) = arrival.event()
            && self.divert_event(to, event, now)?
        {
            return Ok(Verdict::Consumed);
        }
        let far = self.legs.get_mut(&to).ok_or(DropReason::NotConnected)?;
        let same_codec =
            far.relays(arrival, received.packet().get(payload.clone()).unwrap_or_default());
        let (params, outgoing, dst) = far.sending()?;
        let audio = arrival.kind == Kind::Audio;
        if arrival.kind.is_bridged() && !same_codec {
            let bytes = received.packet().get(payload).unwrap_or_default();
            self.bridge_to_leg(from, to, arrival, bytes, now)?;
            return Ok(Verdict::Consumed);
        }
        let (payload_type, departure) = depart(params, outgoing, arrival, same_codec, now)?;
        let header = Header {
            marker: departure.marker,
            payload_type,
            sequence: departure.placed.sequence,
            timestamp: departure.placed.timestamp,
            ssrc: outgoing.ssrc,
        };
        if self.taps.are_used() && audio {
            let bytes = received.packet().get(payload.clone()).unwrap_or_default();
            let passing = TappedPacket::outbound(to, header, arrival.codec, bytes);
            self.taps.copy(passing, &mut self.lanes, &mut self.counters, now);
        }
        if audio && params.sent_redundant().is_some() {
            // It grows, so it cannot stay in place.
            let bytes = received.packet().get(payload).unwrap_or_default();
            self.send_rtp(to, dst, header, bytes)?;
            self.drop_bridge(from, Side::Inward);
            return Ok(Verdict::Consumed);
        }
        let payload_bytes = payload.len();
        let packet = received.packet_mut();
        header.rewrite(packet);
        if let (Some(event), Some(payload)) = (departure.event, packet.get_mut(payload)) {
            payload.iter_mut().zip(event).for_each(|(to, from)| *to = from);
        }
        let mut length = received.length;
        if far.secure.is_on() {
            length = far.protect(received.buffer, length)?;
            self.counters.srtp_protected += 1;
        }
        far.outgoing.count_sent(payload_bytes);
        if audio {
            self.drop_bridge(from, Side::Inward);
        }
        self.counters.rtp_sent += 1;
        Ok(Verdict::Forward { leg: to, dst, length })
    }

    pub(super) fn relay_to_stream(
        &mut self,
        id: LegId,
        arrival: Arrival,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        let Some(FarEnd::Stream(end)) = &mut leg.far else { return Err(DropReason::NotConnected) };
        let same_codec = end.stream.codec == arrival.codec && !arrival.is_noisy;
        if arrival.kind.is_bridged() && !same_codec {
            let mut bridge = leg.inward.transcoder.take();
            let effort = self.complexity.into();
            let pushed = bridge_push(&mut bridge, arrival, &end.format, effort, payload, now);
            if let Some(transcoder) = &mut bridge {
                transcoder.expect_loss(end.expected_loss);
            }
            leg.monitor.late += too_late(pushed, arrival);
            self.keep_bridge(id, Side::Inward, bridge);
            return pushed;
        }
        let clock_rate = end.stream.codec.clock_rate();
        let departure = place(&mut end.outgoing, arrival, clock_rate, same_codec, now)?;
        let frame = Frame {
            stream: end.stream.send,
            sequence: departure.placed.sequence,
            timestamp: departure.placed.timestamp,
            marker: departure.marker,
            kind: match arrival.kind {
                Kind::Audio | Kind::Redundant(_) => FrameKind::Audio,
                Kind::Event(..) => FrameKind::TelephoneEvent,
                Kind::Noise => FrameKind::ComfortNoise,
            },
            payload: departure.payload(payload),
        };
        let due = self.lanes.push(&end.link, &frame, now)?;
        self.counters.frames_sent += 1;
        if due {
            let key = end.link.clone();
            self.send_burst(&key, now);
        }
        if arrival.kind == Kind::Audio {
            self.drop_bridge(id, Side::Inward);
        }
        Ok(())
    }

    pub(super) fn receive_frame(
        &mut self,
        peer: &PopId,
        frame: &Frame<'_>,
        now: Instant,
    ) -> Result<(), DropReason> {
        let Some(&id) = self.streams.get(&frame.stream) else {
            return self.taps.receive(peer, frame);
        };
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownStream)?;
        let Some(FarEnd::Stream(end)) = &mut leg.far else {
            return Err(DropReason::UnknownStream);
        };
        if &end.stream.peer != peer {
            return Err(DropReason::WrongPeer);
        }
        let codec = end.stream.codec;
        end.last_packet = now;
        let kind = match frame.kind {
            FrameKind::Audio => Kind::Audio,
            FrameKind::TelephoneEvent => Kind::Event(
                Event::decode(frame.payload).ok_or(DropReason::MalformedDatagram)?,
                codec.clock_rate(),
            ),
            FrameKind::ComfortNoise => Kind::Noise,
            FrameKind::Fax => return self.send_fax(id, frame.payload),
        };
        end.reception.packet(0, frame.sequence);
        if frame.kind != FrameKind::TelephoneEvent {
            end.reception.arrival(frame.timestamp, codec.clock_rate(), now);
        }
        let feed = Feed::Overlay(leg.connection);
        let arrival = Arrival::new(feed, kind, frame.sequence, frame.timestamp, codec);
        let sent =
            self.relay_frame(id, Arrival { marker: frame.marker, ..arrival }, frame.payload, now);
        if (sent.is_err() || kind != Kind::Audio)
            && let Some(leg) = self.legs.get_mut(&id)
        {
            close_gap(&mut leg.outgoing, feed, frame.sequence, sent.err());
        }
        sent
    }

    /// Passes a frame from another POP to the peer of a leg.
    fn relay_frame(
        &mut self,
        id: LegId,
        arrival: Arrival,
        payload: &[u8],
        now: Instant,
    ) -> Result<(), DropReason> {
        if let Some(event) = arrival.event()
            && self.divert_event(id, event, now)?
        {
            return Ok(());
        }
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownStream)?;
        let same_codec = leg.relays(arrival, payload);
        let (params, outgoing, dst) = leg.sending()?;
        if arrival.kind.is_bridged() && !same_codec {
            let mut bridge = leg.outward.transcoder.take();
            let params = leg.params.as_ref().ok_or(DropReason::NotConnected)?;
            let effort = self.complexity.into();
            let pushed = bridge_push(&mut bridge, arrival, &params.codec, effort, payload, now);
            if let Some(FarEnd::Stream(end)) = &mut leg.far {
                end.monitor.late += too_late(pushed, arrival);
            }
            self.keep_bridge(id, Side::Outward, bridge);
            return pushed;
        }
        let (payload_type, departure) = depart(params, outgoing, arrival, same_codec, now)?;
        let payload = departure.payload(payload);
        let header = Header {
            marker: departure.marker,
            payload_type,
            sequence: departure.placed.sequence,
            timestamp: departure.placed.timestamp,
            ssrc: outgoing.ssrc,
        };
        self.send_rtp(id, dst, header, payload)?;
        if arrival.kind == Kind::Audio {
            self.tap(TappedPacket::outbound(id, header, arrival.codec, payload), now);
            self.drop_bridge(id, Side::Outward);
        }
        Ok(())
    }

    pub(super) fn send_rtp(
        &mut self,
        leg: LegId,
        dst: SocketAddr,
        header: Header,
        payload: &[u8],
    ) -> Result<(), DropReason> {
        let sender = self.legs.get_mut(&leg).ok_or(DropReason::UnknownLeg)?;
        let (header, payload) = match (&mut sender.before, &sender.params) {
            (Some(before), Some(params)) => before.join(params, header, payload),
            _ => (header, payload),
        };
        let octets = payload.len();
        let bytes = HEADER_BYTES + payload.len() + TRAILER_BYTES_MAX;
        if self.arena.capacity() < bytes {
            self.arena.reserve(ARENA_BYTES.max(bytes));
        }
        header.write(&mut self.arena);
        self.arena.extend_from_slice(payload);
        // It is protected in the arena, where there is room for the tag.
        let protected = sender.secure.get().map(|s| s.protect(&mut self.arena, false));
        let packet = self.arena.split();
        if let Some(protected) = protected {
            protected?;
            self.counters.srtp_protected += 1;
        }
        sender.outgoing.count_sent(octets);
        self.counters.rtp_sent += 1;
        self.transmit(MediaTransmit::Rtp { leg, dst, bytes: packet.freeze() });
        Ok(())
    }
}

/// Keeps a packet that was not sent from looking lost. On hold, nor do those that really are lost meanwhile.
fn close_gap(outgoing: &mut Outgoing, feed: Feed, sequence: u16, reason: Option<DropReason>) {
    match reason {
        Some(DropReason::NotReceiving | DropReason::NotSending | DropReason::NoRemote) => {
            outgoing.interrupt(feed);
        }
        _ => outgoing.leave_out(feed, sequence),
    }
}

/// Returns the payload type and place of a packet that leaves by a leg.
pub(super) fn depart(
    params: &LegParams,
    outgoing: &mut Outgoing,
    arrival: Arrival,
    same_codec: bool,
    now: Instant,
) -> Result<(u8, Departure), DropReason> {
    let format = params.sent(arrival.codec);
    let clock_rate = format.codec.clock_rate();
    let (payload_type, clock_rate) = match arrival.kind {
        Kind::Audio | Kind::Redundant(_) => (format.payload_type, clock_rate),
        Kind::Noise => (params.comfort_noise.ok_or(DropReason::NoComfortNoise)?, clock_rate),
        Kind::Event(..) => {
            let event = params.telephone_event.ok_or(DropReason::NoTelephoneEvent)?;
            (event.payload_type, event.clock_rate)
        }
    };
    Ok((payload_type, place(outgoing, arrival, clock_rate, same_codec, now)?))
}

fn place(
    outgoing: &mut Outgoing,
    arrival: Arrival,
    clock_rate: u32,
    same_codec: bool,
    now: Instant,
) -> Result<Departure, DropReason> {
    let Arrival { feed, sequence, timestamp, .. } = arrival;
    let Some(packet) = arrival.event() else {
        outgoing.set_clock_rate(clock_rate);
        let placed = outgoing.relay(feed, sequence, timestamp, now)?;
        return Ok(Departure { placed, marker: arrival.marker || placed.fresh, event: None });
    };
    let (placed, event) = if same_codec && !arrival.is_separate {
        outgoing.relay_event(feed, sequence, packet, clock_rate, now)?
    } else {
        outgoing.generate_event(packet, clock_rate, now)
    };
    let event = (event != packet.event).then(|| event.encode());
    Ok(Departure { placed, marker: arrival.marker, event })
}
