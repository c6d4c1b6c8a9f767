//! A state knows its group from the upper bits of its sequence numbers.

use std::fmt;

/// This id names a group. It is the upper part of every reservation and port order id it gives, so that an id
/// says where it is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct GroupId(pub u16);

/// A sequence number has this many bits below the group.
const SEQUENCE_BITS: u32 = 48;

impl GroupId {
    /// The root keeps what has no other group.
    pub const ROOT: Self = Self(0);

    /// Returns the number after which the group's sequence of reservations and port orders begins.
    pub(crate) fn sequence(self) -> u64 {
        u64::from(self.0) << SEQUENCE_BITS
    }

    pub(crate) fn of_sequence(sequence: u64) -> Self {
        Self(u16::try_from(sequence >> SEQUENCE_BITS).unwrap_or(u16::MAX))
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::ROOT { f.write_str("root") } else { self.0.fmt(f) }
    }
}
