//! The media of an application half: a leg without a port, whose RTP peer is the program.
//!
//! The program speaks G.711. Paths, copies and every other codec are the media plane's work, as at a POP.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use pop_media::codec::{Codec, alaw_decode, alaw_encode, ulaw_decode, ulaw_encode};
use pop_media::media::{Format, Lane, LegParams, Media, MediaCommand, MediaPeer, Received, Stream};
use pop_media::rtp::telephone_event::{Event, Key};
use pop_media::rtp::{HEADER_BYTES, Header};
use proto::call;
use proto::id::{LegId, PopId, StreamId};
use proto::time::{Duration, Instant};

use crate::mixer::JitterBuffer;
use crate::sound::{FRAME, Frame, SILENCE};

/// A placeholder address for the program. Nothing is ever sent there.
pub(super) const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2);
const PTIME_MS: u32 = 20;
const PCMA: u8 = 8;
/// The INFO and the telephone event of one key are no further apart.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DtmfSource {
    Info,
    Event,
}

#[derive(Debug)]
pub(super) struct Leg {
    id: LegId,
    pub(super) lane: Lane,
    receive: StreamId,
    /// The codec between the halves, once negotiated.
    codec: Option<Codec>,
    is_wideband: bool,
    direction: call::Direction,
    /// The next packet gets this header.
    header: Header,
    /// How and when each DTMF key last arrived, by event code.
    keys: [Option<(DtmfSource, Instant)>; 16],
    /// What the peer has said, while it is mixed.
    pub(super) received: Option<Box<JitterBuffer>>,
}

fn decodable_codecs(offer: &call::Media) -> impl Iterator<Item = Codec> {
    let known = offer.codecs().filter_map(|codec| Codec::try_from(codec).ok());
    known.filter(|codec| !codec.is_relayed())
}

/// Chooses G.711 where it is offered, because nothing has to be transcoded or buffered then.
pub(super) fn choose_codec(offer: &call::Media) -> Option<Codec> {
    decodable_codecs(offer).min_by_key(|codec| !matches!(codec, Codec::Pcmu | Codec::Pcma))
}

impl Leg {
    pub(super) fn new(id: LegId, receive: StreamId) -> Self {
        let header =
            Header { marker: true, payload_type: 0, sequence: 0, timestamp: 0, ssrc: receive.0 };
        let direction = call::Direction::Sendrecv;
        Self {
            id,
            lane: Lane::default(),
            receive,
            codec: None,
            is_wideband: false,
            direction,
            header,
            keys: [None; 16],
            received: None,
        }
    }

    /// Makes it keep the caller's first codec, which is also the one that a callee is offered first.
    pub(super) fn with_wideband(self, is_wideband: bool) -> Self {
        Self { is_wideband, ..self }
    }

    /// Joins it with the media of the owner. Returns false if that has no codec that can be decoded.
    pub(super) fn join(
        &mut self,
        owner: &PopId,
        far: &call::Media,
        media: &mut Media,
        now: Instant,
    ) -> bool {
        let codec = if self.is_wideband { decodable_codecs(far).next() } else { choose_codec(far) };
        let Some(codec) = codec else { return false };
        self.codec = Some(codec);
        self.direction = match far.direction() {
            call::Direction::Sendonly => call::Direction::Recvonly,
            call::Direction::Recvonly => call::Direction::Sendonly,
            same => same,
        };
        let (law, payload_type) =
            if codec == Codec::Pcma { (codec, PCMA) } else { (Codec::Pcmu, 0) };
        self.header.payload_type = payload_type;
        let format = Format { codec: law, payload_type, ptime_ms: PTIME_MS, fmtp: None };
        let stream = Stream {
            peer: owner.clone(),
            lane: self.lane,
            send: StreamId(far.stream),
            receive: self.receive,
            codec,
            ptime_ms: far.ptime_ms.min(120),
            fmtp: None,
        };
        let leg = self.id;
        media.handle_command(&MediaCommand::OpenLeg { leg, local: PEER }, now);
        media.handle_command(&MediaCommand::SetLeg { leg, params: params(format) }, now);
        media.handle_command(&MediaCommand::Connect { leg, to: MediaPeer::Stream(stream) }, now);
        true
    }

    /// Makes it offer all codecs again.
    pub(super) fn forget_codec(&mut self) {
        self.codec = None;
    }

    pub(super) fn stream(&self) -> StreamId {
        self.receive
    }

    pub(super) fn set_mixed(&mut self, is_mixed: bool) {
        if is_mixed != self.received.is_some() {
            self.received = is_mixed.then(Box::default);
        }
    }

    /// Returns the peer's next frame for the mixer.
    pub(super) fn pop(&mut self) -> Frame {
        self.received.as_mut().map_or(SILENCE, |buffer| buffer.pop())
    }

    pub(super) fn buffer(&mut self, timestamp: u32, payload: &[u8]) {
        if let Some(mut buffer) = self.received.take() {
            buffer.push(timestamp, &self.decode(payload));
            self.received = Some(buffer);
        }
    }

    pub(super) fn close(&self, media: &mut Media, now: Instant) {
        media.handle_command(&MediaCommand::CloseLeg { leg: self.id }, now);
    }

    /// Returns our offer, or once it is joined our answer.
    pub(super) fn describe(&self) -> call::Media {
        let codecs = self.codec.as_ref().map_or(Codec::ALL.as_slice(), std::slice::from_ref);
        call::Media {
            codecs: codecs.iter().map(|codec| i32::from(call::Codec::from(*codec))).collect(),
            direction: self.direction.into(),
            telephone_event: true,
            ptime_ms: PTIME_MS,
            stream: self.receive.0,
            ..call::Media::default()
        }
    }

    /// Advances by `frames` without sending a packet.
    pub(super) fn skip(&mut self, frames: u32) {
        self.header.timestamp =
            self.header.timestamp.wrapping_add(frames.wrapping_mul(FRAME as u32));
        self.header.marker = true;
    }

    pub(super) fn play(&mut self, frame: &Frame, media: &mut Media, now: Instant) {
        if self.codec.is_none() {
            return self.skip(1);
        }
        let mut packet = [0_u8; HEADER_BYTES + FRAME];
        let (mut head, payload) = packet.split_at_mut(HEADER_BYTES);
        self.header.write(&mut head);
        let is_alaw = self.header.payload_type == PCMA;
        for (byte, sample) in payload.iter_mut().zip(frame) {
            *byte = if is_alaw { alaw_encode(*sample) } else { ulaw_encode(*sample) };
        }
        media.handle_rtp(self.id, PEER, Received::new(&mut packet, HEADER_BYTES + FRAME), now);
        self.skip(1);
        self.header.marker = false;
        self.header.sequence = self.header.sequence.wrapping_add(1);
    }

    pub(super) fn decode(&self, payload: &[u8]) -> Vec<i16> {
        let decode = if self.header.payload_type == PCMA { alaw_decode } else { ulaw_decode };
        payload.iter().copied().map(decode).collect()
    }

    /// Returns the digit of a key, unless it has just come in the other way: some phones use both.
    pub(super) fn admit(&mut self, key: Key, source: DtmfSource, now: Instant) -> Option<char> {
        // An INFO may be sent when the key goes down, but an event is reported when it ends.
        let held = Duration::from_millis(if source == DtmfSource::Event {
            key.duration_ms.into()
        } else {
            0
        });
        let last = self.keys.get_mut(usize::from(key.code))?;
        if last.is_some_and(|(other, at)| other != source && now < at + held + DUPLICATE_WINDOW) {
            return None;
        }
        *last = Some((source, now));
        Event { code: key.code, end: true, volume: 0, duration: 0 }.digit()
    }
}

pub(super) fn params(codec: Format) -> LegParams {
    // So the media plane makes one key of the many packets of an event.
    LegParams { keys_by_info: true, ..LegParams::new(PEER, codec) }
}
