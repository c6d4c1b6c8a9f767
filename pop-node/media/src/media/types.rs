//! What goes into and comes out of [`Media`](super::Media): plain data.

use std::net::SocketAddr;

use bytes::Bytes;
use proto::id::{LegId, PopId};
use proto::overlay::{PathId, PopTag};
use proto::time::{Duration, Instant};

use super::SequenceEstimate;
use super::measure::SilenceCause;
use super::{
    BrowserFault, BrowserParams, DropReason, LegParams, MediaPeer, ProbeResult, QualityReport, Tap,
};
use crate::rtp::telephone_event::Key;
use crate::srtp::SrtpKeys;

#[derive(Debug, Clone, PartialEq)]
pub struct MediaConfig {
    pub own: PopTag,
    /// The seed of SSRCs, first sequence numbers and RTCP intervals (random by RFC 3550 §5.1).
    pub seed: u64,
    /// A frame waits at most this long for company in a datagram; more than 2 ms is taken as 2 ms.
    pub flush_delay: Duration,
    /// Every path takes an overlay datagram of this size. Longer ones leave where paths are known to take
    /// them.
    pub datagram_bytes: usize,
    /// The RTCP canonical name (RFC 3550 §6.5.1).
    pub cname: String,
    /// The libopus complexity is 0 to 10; `None` means as much as the load of the thread leaves room for.
    pub opus_complexity: Option<u8>,
}

/// The shell also executes `OpenLeg` and `CloseLeg` (sockets).
#[derive(Debug, Clone, PartialEq)]
pub enum MediaCommand {
    /// A leg begins, or moves to other ports: bind RTP at `local` and RTCP at the next port.
    OpenLeg { leg: LegId, local: SocketAddr },
    /// Sets what offer and answer agreed on. Sent again after each re-INVITE.
    SetLeg { leg: LegId, params: LegParams },
    /// Begins an SSRC at the estimated sequence number, unless the leg is a browser's. A `SetLeg` follows.
    SetSequence { leg: LegId, estimate: SequenceEstimate },
    /// Makes a leg a browser's, before its first `SetLeg`, whose addresses and keys then do not count.
    SetBrowser { leg: LegId, params: Box<BrowserParams> },
    /// Joins a leg with its far side. With `MediaPeer::Leg` both legs are joined, so one command is
    /// enough (a second, mirrored one changes nothing).
    Connect { leg: LegId, to: MediaPeer },
    /// The loss of the audio that we encode for the leg's far side, measured up to the far peer.
    ExpectLoss { leg: LegId, percent: u8 },
    /// Plays a key to the peer of a leg as a telephone event.
    PlayKey { leg: LegId, key: Key },
    /// Plays beeps to the peer of a leg that is set but not connected, and measures what comes back.
    Probe { leg: LegId },
    /// Ends the beeps of `Probe` and the leg's RTCP, and reports what came back so far.
    MuteProbe { leg: LegId },
    /// The peer should send from now on. It is sent some silence if neither it nor its far side does, and its
    /// pauses are reported by `Sending`.
    SolicitMedia { leg: LegId },
    /// Starts or stops a ringing tone, which the peer of a leg hears while its far side sends nothing.
    Ringback { leg: LegId, is_on: bool },
    /// Starts or stops silence for the peer of a leg that is not connected, and discards what that peer sends.
    Hold { leg: LegId, is_on: bool },
    /// From now on the audio of a leg is copied to these taps and no others.
    Tap { leg: LegId, taps: Vec<Tap> },
    /// Undoes `Connect` for both sides.
    Disconnect { leg: LegId },
    /// A leg ends with a last quality report, an RTCP BYE if it has sent anything, and its sockets closed.
    CloseLeg { leg: LegId },
}

impl MediaCommand {
    pub const fn leg(&self) -> LegId {
        match self {
            Self::OpenLeg { leg, .. }
            | Self::SetLeg { leg, .. }
            | Self::SetSequence { leg, .. }
            | Self::SetBrowser { leg, .. }
            | Self::Connect { leg, .. }
            | Self::ExpectLoss { leg, .. }
            | Self::PlayKey { leg, .. }
            | Self::Probe { leg }
            | Self::MuteProbe { leg }
            | Self::SolicitMedia { leg }
            | Self::Ringback { leg, .. }
            | Self::Hold { leg, .. }
            | Self::Tap { leg, .. }
            | Self::Disconnect { leg }
            | Self::CloseLeg { leg } => *leg,
        }
    }
}

/// A received packet lies at the beginning of a buffer. Where it is forwarded protected it grows by up to
/// [`TRAILER_BYTES_MAX`](crate::srtp::TRAILER_BYTES_MAX): so much room should be behind it.
#[derive(Debug)]
pub struct Received<'a> {
    pub(super) buffer: &'a mut [u8],
    pub(super) length: usize,
}

impl<'a> Received<'a> {
    /// Makes a packet of `length` bytes; no more than `buffer` has.
    pub fn new(buffer: &'a mut [u8], length: usize) -> Self {
        let length = length.min(buffer.len());
        Self { buffer, length }
    }

    pub(super) fn packet(&self) -> &[u8] {
        self.buffer.get(..self.length).unwrap_or_default()
    }

    pub(super) fn packet_mut(&mut self) -> &mut [u8] {
        self.buffer.get_mut(..self.length).unwrap_or_default()
    }
}

impl Received<'_> {
    /// Moves a part of the packet to `start`, in front of it; what was behind it, padding too, goes.
    pub(super) fn keep(&mut self, start: usize, part: std::ops::Range<usize>) {
        let end = start + part.len();
        let packet = self.packet_mut();
        if start > part.start || part.start > part.end || part.end > packet.len() {
            return;
        }
        packet.copy_within(part, start);
        if let Some(flags) = packet.first_mut() {
            *flags &= !0x20;
        }
        self.length = end;
    }
}

/// The packet has no room behind it.
impl<'a> From<&'a mut Vec<u8>> for Received<'a> {
    fn from(packet: &'a mut Vec<u8>) -> Self {
        let length = packet.len();
        Self::new(packet, length)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Send the packet, rewritten in place, from `leg`'s RTP socket to `dst`.
    Forward {
        leg: LegId,
        dst: SocketAddr,
        length: usize,
    },
    /// The packet was taken: anything to send comes out of `poll_transmit`.
    Consumed,
    Drop(DropReason),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MediaTransmit {
    Rtp {
        leg: LegId,
        dst: SocketAddr,
        bytes: Bytes,
    },
    /// RTCP of a leg leaves from its RTCP socket, or from its RTP socket when `mux`.
    Rtcp {
        leg: LegId,
        dst: SocketAddr,
        /// It is sent from the RTP port (RFC 5761).
        mux: bool,
        bytes: Bytes,
    },
    /// A datagram leaves on a connection to a POP.
    Datagram {
        peer: PopId,
        path: PathId,
        bytes: Bytes,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum MediaEvent {
    /// The sockets of a leg are open.
    Opened { leg: LegId },
    /// The shell could not open the sockets of a leg: another program has a port.
    PortTaken { leg: LegId },
    /// A browser's handshake ended with these keys.
    BrowserKeys { leg: LegId, keys: Box<SrtpKeys> },
    /// A browser's leg cannot go on. Reported once.
    BrowserFailed { leg: LegId, fault: BrowserFault },
    /// The first RTP packet of a leg arrived.
    FirstPacket { leg: LegId },
    /// The peer has paused, or sends steadily again. `FirstPacket` implies that it sends steadily.
    Sending { leg: LegId, is_steady: bool },
    /// A telephone event for a leg with `keys_by_info` is over.
    Key {
        /// The leg whose peer should receive it.
        leg: LegId,
        key: Key,
    },
    /// The peer's address moved from what SDP said (symmetric RTP, RFC 4961).
    Latched { leg: LegId, remote: SocketAddr },
    /// What was received since `Probe`. Comes at `MuteProbe`, or else right before the last `LegQuality`.
    Probed { leg: LegId, heard: Box<ProbeResult> },
    /// Comes every 5 s, and once more at `CloseLeg` (with `last`).
    LegQuality {
        leg: LegId,
        report: Box<QualityReport>,
        /// The leg is closed.
        last: bool,
    },
    /// The loss between the POP whose stream we forward and the leg's peer has changed; at most once per
    /// report of the leg.
    Lossy { leg: LegId, percent: u8 },
    /// No audio for 10 s from a peer that may send, or from another POP although the peer should receive it.
    /// Reported once per silence and cause.
    Silent {
        leg: LegId,
        /// At this time the last packet came, the leg could first receive, or the audio fell silent.
        since: Instant,
        cause: SilenceCause,
    },
}
