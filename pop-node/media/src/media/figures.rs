//! How a leg sounds: what its reports say.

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
    /// These packets were lost on the way to us (RFC 3550 A.3; duplicates make the count too small, never
    /// negative).
    pub lost: u64,
    /// These packets came too late to be played, when this POP decodes.
    pub late: u64,
    /// This is BurstR of the losses (G.107 §3.5): 1 by chance, more when they come together.
    pub burst_ratio: f64,
    /// This is the interarrival jitter (RFC 3550 A.8).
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
    /// These frames were played from their packets, when this POP decodes.
    pub played: u64,
    /// This many frames were made up for missing ones.
    pub concealed: u64,
    /// These lost frames were played from a copy in a later packet.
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
    /// This covers what the leg's stream from another POP brings.
    pub stream: Option<Box<StreamReport>>,
    /// This covers what the peer of the leg hears, if it says by RTCP what it loses.
    pub heard: Option<HeardReport>,
    /// The leg is at another POP, which said this then; its last seconds may be missing.
    pub said: Option<Instant>,
    pub trouble: Option<Trouble>,
}

/// This says what a leg drops although its peer means it to be heard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    Stranger(std::net::IpAddr),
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

/// This covers what comes over the stream from another POP, from its beginning: that POP's leg and the hop.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamReport {
    pub peer: PopId,
    pub received: u64,
    /// These frames were lost on the hop, or before it.
    pub lost: u64,
    /// These frames came too late to be played, when this POP decodes.
    pub late: u64,
    pub burst_ratio: f64,
    pub jitter: Duration,
    /// Frames count as played only where this POP decodes.
    pub played: u64,
    /// This many frames were made up for missing ones.
    pub concealed: u64,
    /// The E-model rating leaves out the delay of the hop.
    pub r_factor: f64,
    pub mos: f64,
    /// The point covers the last 5 s.
    pub point: Option<Point>,
    pub summary: Summary,
}

/// This covers what the peer of a leg hears: all hops this POP knows of, together.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct HeardReport {
    /// This share of the packets is lost on the whole way, 0 to 1.
    pub loss: f64,
    /// The delay is from mouth to ear, as far as this POP knows: without the delay between POPs.
    pub delay: Duration,
    /// The E-model rates the whole way.
    pub r_factor: f64,
    pub mos: f64,
}
