//! Voice codecs, concealment and resampling.
//!
//! G.711 (PCMU, PCMA), G.722 and Opus (RFC 3551, RFC 6716, RFC 7587) are each behind one [`Decoder`] and one
//! [`Encoder`]; all of them have loss concealment. Others are only [`Relayed`].
//!
//! Timing (`media::transcode`) and SDP text (`sdp`) are deliberately not here.

mod coder;
pub mod complexity;
mod conceal;
mod denoise;
pub mod dtmf;
mod g711;
mod noise;
mod opus_config;
mod relayed;
pub mod resample;
#[cfg(test)]
pub(crate) mod tests;

pub use coder::{CodecError, Decoder, Encoder, PACKET_MS_MAX};
pub use conceal::Concealer;
pub use denoise::NoiseSuppressor;
#[cfg(test)]
pub(crate) use denoise::test_noise as denoise_tests;
pub use g711::{alaw_decode, alaw_encode, ulaw_decode, ulaw_encode};
pub use noise::{COMFORT_NOISE, ComfortNoise};
pub(crate) use opus_config::OPUS_PAUSE_BYTES;
pub use opus_config::{EncoderConfig, opus_has_fec, opus_is_pause};
pub use relayed::Relayed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Codec {
    /// PCMU is G.711 µ-law (RFC 3551 §4.5.14).
    Pcmu,
    /// PCMA is G.711 A-law (RFC 3551 §4.5.14).
    Pcma,
    /// G.722 runs at 64 kb/s (RFC 3551 §4.5.2).
    G722,
    /// RFC 7587 defines the payload.
    Opus,
    /// Both peers of a call must speak this codec.
    Relayed(Relayed),
}

impl Codec {
    /// The codecs that are decoded and encoded here.
    pub const ALL: [Self; 4] = [Self::Pcmu, Self::Pcma, Self::G722, Self::Opus];
    pub const T38: Self = Self::Relayed(Relayed::T38);

    /// Returns [`Self::ALL`], and then the ones that are only relayed.
    pub fn carried() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(Relayed::ALL.map(Self::Relayed))
    }

    /// A relayed codec is never decoded here.
    pub const fn is_relayed(self) -> bool {
        matches!(self, Self::Relayed(_))
    }

    /// Can a peer with this codec talk to one with the other, transcoded if need be?
    pub fn reaches(self, other: Self) -> bool {
        self == other || !(self.is_relayed() || other.is_relayed())
    }

    /// Does comfort noise at 8 kHz (RFC 3389) go with it?
    pub const fn takes_comfort_noise(self) -> bool {
        self.clock_rate() == 8_000
    }

    /// `a=rtpmap` uses this encoding name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pcmu => "PCMU",
            Self::Pcma => "PCMA",
            Self::G722 => "G722",
            Self::Opus => "opus",
            Self::Relayed(format) => format.name(),
        }
    }

    /// Returns one of [`Self::ALL`] by encoding name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name().eq_ignore_ascii_case(name))
    }

    /// Returns the RTP clock rate in Hz. G.722 says 8000 by an old mistake (RFC 3551 §4.5.2).
    pub const fn clock_rate(self) -> u32 {
        match self {
            Self::Relayed(format) if format.is_wideband() => 16_000,
            Self::Pcmu | Self::Pcma | Self::G722 | Self::Relayed(_) => 8_000,
            Self::Opus => 48_000,
        }
    }

    /// Returns the channel count of `a=rtpmap`: 2 for Opus whatever is sent (RFC 7587 §4.1).
    pub const fn channels(self) -> u8 {
        match self {
            Self::Pcmu | Self::Pcma | Self::G722 | Self::Relayed(_) => 1,
            Self::Opus => 2,
        }
    }

    /// Returns the static payload type (RFC 3551 §6), if it has one.
    pub const fn static_payload_type(self) -> Option<u8> {
        match self {
            Self::Pcmu => Some(0),
            Self::Pcma => Some(8),
            Self::G722 => Some(9),
            Self::Relayed(Relayed::G729) => Some(18),
            Self::Opus | Self::Relayed(_) => None,
        }
    }

    /// Returns one of [`Self::ALL`] by static payload type (RFC 3551 §6).
    pub fn from_static_payload_type(payload_type: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.static_payload_type() == Some(payload_type))
    }

    /// Returns the payload type our offers prefer: the static one, 111 for Opus, the next ones for the rest.
    pub const fn offered_payload_type(self) -> u8 {
        match (self.static_payload_type(), self) {
            (Some(payload_type), _) => payload_type,
            (None, Self::Relayed(format)) => 111 + format as u8,
            (None, _) => 111,
        }
    }

    /// Returns the default milliseconds per packet (RFC 3551 §4.2, RFC 7587 §6.1).
    pub const fn default_ptime_ms(self) -> u32 {
        20
    }

    /// Returns the milliseconds of audio in a packet; `None` if it has none, or is only relayed.
    pub fn packet_ms(self, payload: &[u8]) -> Option<u32> {
        let ms = match self {
            Self::Pcmu | Self::Pcma | Self::G722 => payload.len() / 8,
            Self::Opus => opus::packet::get_nb_samples(payload, 48_000).ok()? / 48,
            Self::Relayed(_) => return None,
        };
        u32::try_from(ms).ok().filter(|ms| *ms > 0)
    }

    /// Returns the sample rate the codec works at best; Opus also decodes and encodes at others.
    pub const fn sample_rate(self) -> u32 {
        match self {
            Self::Pcmu | Self::Pcma => 8_000,
            Self::G722 => 16_000,
            Self::Relayed(_) => self.clock_rate(),
            Self::Opus => 48_000,
        }
    }
}

impl From<Codec> for proto::call::Codec {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::Pcmu => Self::Pcmu,
            Codec::Pcma => Self::Pcma,
            Codec::G722 => Self::G722,
            Codec::Opus => Self::Opus,
            Codec::Relayed(format) => format.to_proto(),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("codec is unspecified")]
pub struct CodecUnspecified;

impl TryFrom<proto::call::Codec> for Codec {
    type Error = CodecUnspecified;

    fn try_from(codec: proto::call::Codec) -> Result<Self, CodecUnspecified> {
        Self::carried()
            .chain([Self::T38])
            .find(|known| proto::call::Codec::from(*known) == codec)
            .ok_or(CodecUnspecified)
    }
}
