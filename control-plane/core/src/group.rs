//! The id of a raft group. A mesh has one group, [`GroupId::ROOT`]. Its id is part of the wire format, and the
//! upper 16 bits of reservation and port order ids.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupId(u16);

/// Bits of a sequence number below the group id.
const SEQUENCE_BITS: u32 = 48;

impl GroupId {
    pub const ROOT: Self = Self(0);

    pub(crate) fn of_sequence(sequence: u64) -> Self {
        Self(u16::try_from(sequence >> SEQUENCE_BITS).unwrap_or(u16::MAX))
    }
}

impl From<GroupId> for u32 {
    fn from(group: GroupId) -> Self {
        group.0.into()
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::ROOT { f.write_str("root") } else { self.0.fmt(f) }
    }
}
