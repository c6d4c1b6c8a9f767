//! Codecs that pass from one peer to the other and are never decoded here.

use proto::call;

/// An `a=fmtp` is passed on up to this length. EVS with all its parameters needs some 200 bytes.
const FMTP_BYTES_MAX: usize = 256;

/// Payload formats that are only relayed. The two framings of AMR cannot read each other, and peers
/// offer them side by side (RFC 4867 §8.3.1), so each is a format of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Relayed {
    /// G.729 includes its annexes A and B (RFC 3551 §4.5.6).
    G729,
    /// RFC 3952 defines the payload.
    Ilbc,
    /// The payload is bandwidth-efficient.
    Amr,
    /// The payload is octet-aligned.
    AmrAligned,
    /// The payload is bandwidth-efficient.
    AmrWb,
    /// The payload is octet-aligned.
    AmrWbAligned,
    /// 3GPP TS 26.445 defines the payload.
    Evs,
    /// Fax by ITU-T T.38 is negotiated like the others, but has an `m=image` section and no RTP.
    T38,
}

impl Relayed {
    /// The audio formats.
    pub const ALL: [Self; 7] = [
        Self::G729,
        Self::Ilbc,
        Self::Amr,
        Self::AmrAligned,
        Self::AmrWb,
        Self::AmrWbAligned,
        Self::Evs,
    ];

    /// Returns the format that an encoding name and its `a=fmtp` stand for.
    pub fn find(name: &str, fmtp: Option<&str>) -> Option<Self> {
        let fmtp = Some(fmtp.unwrap_or_default()).filter(|fmtp| Self::may_pass(fmtp))?;
        // Some adapters name the annex, which has the same bit stream.
        let name = if name.eq_ignore_ascii_case("G729a") { "G729" } else { name };
        Some(
            match Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))? {
                Self::Amr if is_octet_aligned(fmtp) => Self::AmrAligned,
                Self::AmrWb if is_octet_aligned(fmtp) => Self::AmrWbAligned,
                format => format,
            },
        )
    }

    /// May a peer's `a=fmtp` be written into a description of ours?
    pub fn may_pass(fmtp: &str) -> bool {
        fmtp.len() <= FMTP_BYTES_MAX && fmtp.bytes().all(|b| b == b' ' || b.is_ascii_graphic())
    }

    /// Returns the `a=fmtp` to use if no peer has given one.
    pub const fn default_fmtp(self) -> Option<&'static str> {
        match self {
            Self::AmrAligned | Self::AmrWbAligned => Some("octet-align=1"),
            Self::G729 | Self::Ilbc | Self::Amr | Self::AmrWb | Self::Evs | Self::T38 => None,
        }
    }

    /// Does it carry wideband speech, on a clock of 16 kHz?
    pub const fn is_wideband(self) -> bool {
        matches!(self, Self::AmrWb | Self::AmrWbAligned | Self::Evs)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::G729 => "G729",
            Self::Ilbc => "iLBC",
            Self::Amr | Self::AmrAligned => "AMR",
            Self::AmrWb | Self::AmrWbAligned => "AMR-WB",
            Self::Evs => "EVS",
            Self::T38 => "T38",
        }
    }

    pub(super) const fn to_proto(self) -> call::Codec {
        match self {
            Self::G729 => call::Codec::G729,
            Self::Ilbc => call::Codec::Ilbc,
            Self::Amr => call::Codec::Amr,
            Self::AmrAligned => call::Codec::AmrAligned,
            Self::AmrWb => call::Codec::AmrWb,
            Self::AmrWbAligned => call::Codec::AmrWbAligned,
            Self::Evs => call::Codec::Evs,
            Self::T38 => call::Codec::T38,
        }
    }
}

/// Checksums, robust sorting and interleaving imply octet alignment (RFC 4867 §8.1).
fn is_octet_aligned(fmtp: &str) -> bool {
    fmtp.split(';').filter_map(|parameter| parameter.split_once('=')).any(|(name, value)| {
        matches!(
            (name.trim().to_ascii_lowercase().as_str(), value.trim()),
            ("octet-align" | "crc" | "robust-sorting", "1") | ("interleaving", _)
        )
    })
}
