//! Where the datagrams for a POP go.

use proto::id::PopId;
use proto::overlay::PathId;
use proto::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Hop {
    /// Both ends know the path by this number.
    pub path: PathId,
    pub via: Option<PopId>,
}

impl Hop {
    pub const fn direct(path: PathId) -> Self {
        Self { path, via: None }
    }

    pub fn via(relay: PopId) -> Self {
        Self { path: PathId::via(&relay), via: Some(relay) }
    }
}

impl std::fmt::Display for Hop {
    /// Writes `0-1`: our and their upstream as numbered by the POP with the lower id; or `via iad1`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.via, self.path.upstreams()) {
            (Some(relay), _) => write!(f, "via {relay}"),
            (None, Some((lower, higher))) => write!(f, "{lower}-{higher}"),
            (None, None) => write!(f, "path {}", self.path.0),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Route {
    /// Every datagram goes here.
    pub primary: Hop,
    /// A copy of every datagram goes here, too.
    pub copy: Option<Hop>,
    /// Every datagram is resent on the primary after this delay.
    pub again: Option<Duration>,
    /// The best direct path, used for datagrams that we relay for others, which may take only one more hop.
    pub direct: Option<PathId>,
}
