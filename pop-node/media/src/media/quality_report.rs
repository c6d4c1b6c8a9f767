//! The quality reports of a leg.

use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::measure::{Point, Summary};
use super::meter::Level;
use super::timeline::Timeline;
use crate::codec::Codec;
use crate::quality::Band;
use crate::rtp::xr::VoipMetrics;

/// The report covers the quality of what a leg receives, from its beginning.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QualityReport {
    pub codec: Option<Codec>,
    pub received: u64,
    pub sent: u64,
    /// The last sequence number sent, unless the leg is a browser's or remote.
    pub sequence: Option<u16>,
    /// Packets lost on the way to us (RFC 3550 A.3). Duplicates make the count too small, but never
    /// negative.
    pub lost: u64,
    /// Packets that came too late to be played, if this POP decodes.
    pub late: u64,
    /// BurstR of the losses (G.107 §3.5): 1 by chance, more when they come together.
    pub burst_ratio: f64,
    /// The interarrival jitter (RFC 3550 A.8).
    pub jitter: Duration,
    /// The peer says it lost this many of our packets, if it sends RTCP.
    pub remote_lost: Option<u64>,
    /// The peer measures this interarrival jitter of our packets, if it sends RTCP.
    pub remote_jitter: Option<Duration>,
    /// RTCP measures the round trip to the peer (RFC 3550 §6.4.1), if it answers.
    pub round_trip: Option<Duration>,
    /// The peer says this of the voice it hears, if it sends RTCP XR.
    pub remote: Option<VoipMetrics>,
    /// There is a playout delay at this POP when it decodes.
    pub playout_delay: Duration,
    /// Frames played from their own packets, if this POP decodes.
    pub played: u64,
    /// Frames synthesized in place of missing ones.
    pub concealed: u64,
    /// Lost frames played from a copy in a later packet.
    pub repaired: u64,
    /// The level of the voice is known where this POP can hear it (not in relayed G.722 and Opus).
    pub level: Option<Level>,
    pub band: Band,
    /// The E-model (ITU-T G.107, G.107.1) rates what the leg receives.
    pub r_factor: f64,
    /// The mean opinion score is estimated from R (G.107 annex B).
    pub mos: f64,
    /// The point covers the last 5 s; at the end, what was left of them.
    pub point: Option<Point>,
    pub summary: Summary,
    /// The quality of the leg's stream from another POP.
    pub stream: Option<Box<StreamReport>>,
    /// The quality that the leg's peer receives, if it reports its loss by RTCP.
    pub heard: Option<EndToEndReport>,
    /// When the leg's POP reported this, if the leg is remote; its last seconds may be missing.
    pub reported_at: Option<Instant>,
    pub trouble: Option<MediaFault>,
    /// When the last packet came, if any did.
    pub last_packet: Option<Instant>,
}

/// Why a leg drops media that its peer meant to be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MediaFault {
    UntrustedSource(std::net::IpAddr),
    NotEncrypted,
    WrongKey,
    /// Audio has a payload type that was not agreed on.
    UnknownCodec(u8),
    /// Keys had a payload type that was not agreed on.
    UnknownKeys(u8),
    /// Keys for the peer had no way to it.
    KeysNotSent,
}

impl QualityReport {
    /// Adds the last 5 s of the leg, and of its stream from another POP, to what was before.
    pub fn add_to(&self, leg: &mut Timeline, hop: &mut Timeline) {
        if let Some(point) = self.point {
            leg.push(point);
        }
        if let Some(point) = self.stream.as_ref().and_then(|stream| stream.point) {
            hop.push(point);
        }
    }
}

/// The quality of a stream from another POP since it began: that POP's leg and the hop.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamReport {
    pub peer: PopId,
    pub received: u64,
    /// Frames lost on the hop or before it.
    pub lost: u64,
    /// Frames that came too late to be played, if this POP decodes.
    pub late: u64,
    pub burst_ratio: f64,
    pub jitter: Duration,
    /// Frames count as played only where this POP decodes.
    pub played: u64,
    /// Frames synthesized in place of missing ones.
    pub concealed: u64,
    /// The E-model rating leaves out the delay of the hop.
    pub r_factor: f64,
    pub mos: f64,
    /// The point covers the last 5 s.
    pub point: Option<Point>,
    pub summary: Summary,
}

/// The quality that a leg's peer receives, over all hops that this POP knows of.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct EndToEndReport {
    /// The share of packets lost end to end, 0 to 1.
    pub loss: f64,
    /// The delay is from mouth to ear, as far as this POP knows: without the delay between POPs.
    pub delay: Duration,
    /// The E-model rates the whole way.
    pub r_factor: f64,
    pub mos: f64,
}
