//! The health of a trunk, as reported to operators.

use std::fmt;
use std::net::SocketAddr;

use pop_sip::sip::FailReason;
use proto::id::TrunkId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// No response came in time.
    Silent,
    /// Nothing could be sent, or the connection failed.
    Unreachable,
    /// It responds to OPTIONS with 503.
    Unavailable,
    /// It refused a call with 503 and Retry-After.
    Resting,
}

impl From<FailReason> for Fault {
    fn from(reason: FailReason) -> Self {
        if reason == FailReason::Timeout { Self::Silent } else { Self::Unreachable }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "does not respond",
            Self::Unreachable => "cannot be reached",
            Self::Unavailable => "responds to OPTIONS with 503",
            Self::Resting => "sent 503 with Retry-After",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressState {
    /// It has not responded yet.
    Unknown,
    /// It responded, and has not gone down since.
    Up,
    /// It is tried last.
    Down(Fault),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TrunkState {
    /// Not watched by this POP, or no result yet.
    #[default]
    Unknown,
    /// No address is down.
    Up,
    /// Some addresses are down.
    Degraded,
    /// All addresses are down, or the trunk has none.
    Down,
}

impl TrunkState {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TrunkHealth {
    pub state: TrunkState,
    /// The host last resolved to these addresses.
    pub addresses: Vec<(SocketAddr, AddressState)>,
}

impl TrunkHealth {
    pub(super) fn of(addresses: Vec<(SocketAddr, AddressState)>) -> Self {
        let states = || addresses.iter().map(|(_, state)| *state);
        let state = match states().filter(|state| matches!(state, AddressState::Down(_))).count() {
            down if down == addresses.len() => TrunkState::Down,
            0 if states().any(|state| state == AddressState::Up) => TrunkState::Up,
            0 => TrunkState::Unknown,
            _ => TrunkState::Degraded,
        };
        Self { state, addresses }
    }
}

impl fmt::Display for TrunkHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.state.name())?;
        if self.state == TrunkState::Down && self.addresses.is_empty() {
            f.write_str(", its host has no address that this POP can use")?;
        }
        for (address, state) in &self.addresses {
            if let AddressState::Down(fault) = state {
                write!(f, ", {address} {fault}")?;
            }
        }
        Ok(())
    }
}

/// An address of a trunk went down, or is back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub trunk: TrunkId,
    pub address: SocketAddr,
    /// Why it is down; `None` if it has recovered.
    pub fault: Option<Fault>,
}
