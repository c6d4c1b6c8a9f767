//! How a leg sounds: what its reports say.

use proto::id::PopId;
use proto::time::{Duration, Instant};

use super::measure::{Point, Summary};
use super::meter::Level;
use super::timeline::Timeline;
use crate::codec::Codec;
use crate::quality::Band;
use crate::rtp::xr::VoipMetrics;

/// The quality of what a leg receives, from its beginning.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct QualityReport {
    pub codec: Option<Codec>,
    pub received: u64,
    pub sent: u64,
    /// Packets lost on the way to us (RFC 3550 A.3; duplicates make it too small, never negative).
    pub lost: u64,
    /// Packets that came too late to be played, when this POP decodes.
    pub late: u64,
    /// BurstR of the losses (G.107 §3.5): 1 by chance, more when they come together.
    pub burst_ratio: f64,
    /// Interarrival jitter (RFC 3550 A.8).
    pub jitter: Duration,
    /// Packets the peer says it lost of ours, if it sends RTCP.
    pub remote_lost: Option<u64>,
    /// The peer's interarrival jitter of ours, if it sends RTCP.
    pub remote_jitter: Option<Duration>,
    /// Round trip to the peer by RTCP (RFC 3550 §6.4.1), if it answers.
    pub round_trip: Option<Duration>,
    /// What the peer says of the voice it hears, if it sends RTCP XR.
    pub remote: Option<VoipMetrics>,
    /// Playout delay at this POP, when it decodes.
    pub playout_delay: Duration,
    /// Frames played from their packets, when this POP decodes.
    pub played: u64,
    /// This many frames were made up for missing ones.
    pub concealed: u64,
    /// Lost frames played from a copy in a later packet.
    pub repaired: u64,
    /// Level of the voice, where this POP can hear it (not in relayed G.722 and Opus).
    pub level: Option<Level>,
    pub band: Band,
    /// E-model rating (ITU-T G.107, G.107.1) of what the leg receives.
    pub r_factor: f64,
    /// Mean opinion score estimated from it (G.107 annex B).
    pub mos: f64,
    /// The last 5 s; at the end, what was left of them.
    pub point: Option<Point>,
    pub summary: Summary,
    /// What the leg's stream from another POP brings.
    pub stream: Option<Box<StreamReport>>,
    /// What the peer of the leg hears, if it says by RTCP what it loses.
    pub heard: Option<HeardReport>,
    /// The leg is at another POP, which said this then; its last seconds may be missing.
    pub said: Option<Instant>,
}

impl QualityReport {
    /// The last 5 s of the leg, and of its stream from another POP, to what was before.
    pub(crate) fn add_to(&self, leg: &mut Timeline, hop: &mut Timeline) {
        if let Some(point) = self.point {
            leg.push(point);
        }
        if let Some(point) = self.stream.as_ref().and_then(|stream| stream.point) {
            hop.push(point);
        }
    }
}

/// What comes over the stream from another POP, from its beginning: that POP's leg and the hop.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamReport {
    pub peer: PopId,
    pub received: u64,
    /// Frames missing: lost on the hop, or before it.
    pub lost: u64,
    /// Frames that came too late to be played, when this POP decodes.
    pub late: u64,
    pub burst_ratio: f64,
    pub jitter: Duration,
    /// Frames count as played only where this POP decodes.
    pub played: u64,
    /// This many frames were made up for missing ones.
    pub concealed: u64,
    /// E-model rating, without the delay of the hop.
    pub r_factor: f64,
    pub mos: f64,
    /// The point covers the last 5 s.
    pub point: Option<Point>,
    pub summary: Summary,
}

/// What the peer of a leg hears: all hops this POP knows of, together.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct HeardReport {
    /// Share of the packets lost on the whole way, 0 to 1.
    pub loss: f64,
    /// Mouth to ear, as far as this POP knows: without the delay between POPs.
    pub delay: Duration,
    /// The E-model rates the whole way.
    pub r_factor: f64,
    pub mos: f64,
}
