//! What recorders write and readers merge.
//!
//! Each recorder writes *parts*. A part is a WAV file that is silent wherever its recorder has
//! nothing, and *marks* that say where that is and why. Times are milliseconds since the recording
//! began.

use std::fmt;
use std::str::FromStr;

use crate::id::CallId;

mod merge;
mod wav;

pub use merge::{Merged, Part, Unreadable, merge};
pub use wav::{Encoding, Format};

/// Nothing is recorded beyond a day.
pub const LENGTH_MS_MAX: u32 = 24 * 3_600_000;

/// `RE` and 32 hexadecimal digits: when the recording began, the beginning of its call's id, and
/// its number in that call. So it can be found without an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordingId(u128);

impl RecordingId {
    pub fn new(call: CallId, number: u32, unix_s: u64) -> Self {
        let call = u128::from_be_bytes(call.0) >> 48;
        Self(u128::from(unix_s) << 96 | call << 16 | u128::from(number & 0xffff))
    }

    pub fn unix_s(self) -> u64 {
        (self.0 >> 96) as u64
    }

    pub fn number(self) -> u32 {
        (self.0 & 0xffff) as u32
    }

    pub fn is_of(self, call: CallId) -> bool {
        self == Self::new(call, self.number(), self.unix_s())
    }

    pub fn began(self) -> jiff::Timestamp {
        jiff::Timestamp::from_second(self.unix_s().cast_signed()).unwrap_or_default()
    }
}

impl fmt::Display for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RE{:032x}", self.0)
    }
}

impl FromStr for RecordingId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text.strip_prefix("RE").and_then(CallId::parse);
        Ok(Self(u128::from_be_bytes(digits.ok_or("expected RE and 32 hexadecimal digits")?.0)))
    }
}

/// Why sound is missing. Where recorders differ, the later one in this list holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// It did not reach the recorder.
    Lost,
    /// It could not be decoded.
    Codec,
    /// No POP heard it.
    Unheard,
    Paused,
}

impl Cause {
    pub const ALL: [Self; 4] = [Self::Lost, Self::Codec, Self::Unheard, Self::Paused];

    pub const fn label(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Codec => "codec",
            Self::Unheard => "unheard",
            Self::Paused => "paused",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    pub from_ms: u32,
    pub to_ms: u32,
    /// From 0.
    pub channel: u8,
    pub cause: Cause,
}

/// One line of a part's marks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// `lost 0 1200 1220`
    Gap(Gap),
    /// `end 5300`: the POP said that the recording is over.
    End { length_ms: u32 },
}

impl Mark {
    pub fn parse(line: &str) -> Option<Self> {
        match line.split(' ').collect::<Vec<_>>().as_slice() {
            ["end", length] => Some(Self::End { length_ms: length.parse().ok()? }),
            [cause, channel, from, to] => Some(Self::Gap(Gap {
                cause: Cause::ALL.into_iter().find(|known| known.label() == *cause)?,
                channel: channel.parse().ok()?,
                from_ms: from.parse().ok()?,
                to_ms: to.parse().ok()?,
            })),
            _ => None,
        }
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap(Gap { from_ms, to_ms, channel, cause }) => {
                write!(f, "{} {channel} {from_ms} {to_ms}", cause.label())
            }
            Self::End { length_ms } => write!(f, "end {length_ms}"),
        }
    }
}
