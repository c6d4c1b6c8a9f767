//! What is agreed on for a leg, and who is on its far side.

use std::net::SocketAddr;

use proto::id::{LegId, PopId, StreamId};

use crate::codec::Codec;
use crate::srtp::SrtpKeys;
use crate::view::Block;

/// Of a leg's id, beside its lane: not used up in any process's life.
const NUMBER_BITS: u32 = 48;

/// What one media thread of each POP sends and reads of a call: a number of a thread where the call
/// came in. All legs of a call are on the same lane; a leg's id says on which.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Lane(pub u8);

impl Lane {
    #[allow(clippy::cast_possible_truncation, reason = "one byte is what is meant")]
    pub const fn of(leg: LegId) -> Self {
        Self((leg.0 >> NUMBER_BITS) as u8)
    }

    /// The leg of this lane with this number.
    pub const fn leg(self, number: u64) -> LegId {
        LegId((self.0 as u64) << NUMBER_BITS | number)
    }

    /// Whose it is, of so many threads.
    pub fn thread(self, threads: usize) -> usize {
        usize::from(self.0) % threads.max(1)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Format {
    pub codec: Codec,
    /// Its RTP payload type, the same in both directions.
    pub payload_type: u8,
    /// Milliseconds per packet we send when we encode; 0 means the codec's default.
    pub ptime_ms: u32,
    /// The peer's `a=fmtp`: what it wants to receive (RFC 7587 §6.1).
    pub fmtp: Option<String>,
}

/// The agreed telephone-event format (RFC 4733).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TelephoneEvent {
    /// Its RTP payload type, the same in both directions.
    pub payload_type: u8,
    /// The clock of its timestamps and durations.
    pub clock_rate: u32,
}

/// What **we** may do on a leg (RFC 3264 §5.1), as our own SDP says it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Direction {
    #[default]
    SendRecv,
    /// What arrives is dropped.
    SendOnly,
    RecvOnly,
    /// Only RTCP goes on.
    Inactive,
}

impl Direction {
    pub const fn sends(self) -> bool {
        matches!(self, Self::SendRecv | Self::SendOnly)
    }

    pub const fn receives(self) -> bool {
        matches!(self, Self::SendRecv | Self::RecvOnly)
    }
}

/// What offer and answer agreed on for a leg.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LegParams {
    /// Where the peer wants RTP; `None` while unknown (we may learn it from packets of `trusted` hosts).
    pub remote_rtp: Option<SocketAddr>,
    /// Where the peer wants RTCP; `None`: the port after RTP's.
    pub remote_rtcp: Option<SocketAddr>,
    /// The SSRC the peer said it will send (`a=ssrc`, RFC 5576): finds its packets on a shared port.
    pub remote_ssrc: Option<u32>,
    /// Where the peer's media may come from besides `remote_rtp`'s host: where its SIP comes from,
    /// and its trunk's sources. From other hosts nothing is taken.
    pub trusted: Vec<Block>,
    /// RTCP shares the RTP port (RFC 5761).
    pub rtcp_mux: bool,
    /// The peer wants VoIP metrics in RTCP XR (`a=rtcp-xr`, RFC 3611 §5).
    pub rtcp_xr: bool,
    /// The audio format: the first that the peer named, and what we encode for it.
    pub codec: Format,
    /// Others agreed on: the peer may change to any of them in the middle, without a word
    /// (RFC 3264 §5.1).
    pub others: Vec<Format>,
    /// The DTMF format, if the peer has one.
    pub telephone_event: Option<TelephoneEvent>,
    /// All DTMF formats of our offer and of the peer's description: they are understood too.
    pub other_events: Vec<TelephoneEvent>,
    /// The payload type our offer gave the audio format: it is understood too.
    pub offered_codec: Option<u8>,
    /// Telephone events are not sent to the peer, but told to the call.
    pub keys_by_info: bool,
    /// The payload type of comfort noise (RFC 3389), if the peer takes it. From the peer it is
    /// taken in any case.
    pub comfort_noise: Option<u8>,
    /// The payload type of redundant audio (RFC 2198) of the format, if agreed on.
    pub redundant: Option<u8>,
    /// The payload type our offer gave it: it is understood too.
    pub offered_redundant: Option<u8>,
    /// Each packet of audio we send carries a copy of the one before, if `redundant` is agreed on.
    pub copies: bool,
    /// The noise in the peer's voice is suppressed: it is decoded, also where no codec changes.
    pub suppress_noise: bool,
    /// The direction is seen from our side.
    pub direction: Direction,
    /// Media of this leg is SRTP with these keys (RFC 3711), both ways, RTCP too.
    pub srtp: Option<Box<SrtpKeys>>,
}

impl LegParams {
    /// The codec of the first audio format that `fits`.
    pub(super) fn audio(&self, fits: impl Fn(&Format) -> bool) -> Option<Codec> {
        let mut formats = std::iter::once(&self.codec).chain(&self.others);
        formats.find(|format| fits(format)).map(|format| format.codec)
    }

    /// The format in which audio of a codec leaves: its own where the peer takes that, else it is
    /// encoded anew. A link that carries little gets nothing but what was chosen for it.
    pub(super) fn sent(&self, codec: Codec) -> &Format {
        let own = self.others.iter().find(|format| format.codec == codec);
        own.filter(|_| !self.copies).unwrap_or(&self.codec)
    }

    /// Is it redundant audio from the peer?
    pub(super) fn is_redundant(&self, payload_type: u8) -> bool {
        [self.redundant, self.offered_redundant].contains(&Some(payload_type))
    }

    /// The payload type of audio with a copy of the packet before, if we send it so.
    pub(super) fn sent_redundant(&self) -> Option<u8> {
        self.redundant.filter(|_| self.copies)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Far {
    Leg(LegId),
    Stream(Stream),
}

/// A pair of overlay streams, one each way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    pub peer: PopId,
    pub lane: Lane,
    /// What the peer calls what we send.
    pub send: StreamId,
    /// What we call what the peer sends; unique at this POP.
    pub receive: StreamId,
    /// The codec on the overlay, both ways. Telephone events count in its clock rate there.
    pub codec: Codec,
    /// Milliseconds per packet the far peer wants of what we encode; 0: the codec's default.
    pub ptime_ms: u32,
    /// The far peer's `a=fmtp` of the codec.
    pub fmtp: Option<String>,
}
