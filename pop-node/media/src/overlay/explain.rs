//! The state of the paths to a POP, and the reasons for their use.

use std::collections::BTreeMap;

use proto::id::PopId;
use proto::overlay::PathId;
use proto::time::{Duration, Instant};

use super::choice::Candidate;
use super::route::{Hop, Route};
use crate::bgp::Reason;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeReason {
    First,
    Gone,
    /// The path was silent for too long, or its connection broke.
    Down,
    /// The operator or the upstream wants it empty.
    Drained,
    /// Another path was better for long enough.
    Better,
    /// There is more loss than copies can repair.
    Lossy,
    /// Media has just switched, and the old path goes on for a moment.
    Both,
    /// The path is silent, so a copy goes another way, in case.
    Suspect,
    /// A repeat repairs the loss.
    SomeLoss,
    /// The loss needs another path.
    Loss,
    /// BGP changed its route lately.
    Shaky,
    Clean,
}

impl ChangeReason {
    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Gone => "gone",
            Self::Down => "down",
            Self::Drained => "drained",
            Self::Better => "better",
            Self::Lossy => "lossy",
            Self::Both => "both",
            Self::Suspect => "suspect",
            Self::SomeLoss => "some_loss",
            Self::Loss => "loss",
            Self::Shaky => "shaky",
            Self::Clean => "clean",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    pub at: Instant,
    pub before: Option<Route>,
    pub route: Route,
    pub why: ChangeReason,
    /// The reason for the redundancy from then on, or for having none.
    pub repaired: ChangeReason,
    /// The state of each path at that time.
    pub candidates: Vec<Candidate>,
}

impl Change {
    /// Media goes by another path.
    pub(super) fn moves(&self) -> bool {
        self.before.as_ref().is_none_or(|before| before.primary != self.route.primary)
    }

    /// Other things are sent twice, or in another way.
    pub(super) fn repairs(&self) -> bool {
        let twice = |route: &Route| (route.copy.clone(), route.again);
        self.before.as_ref().map(twice).unwrap_or_default() != twice(&self.route)
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct PathReport {
    pub sending: Candidate,
    /// BGP holds this against the path.
    pub against: Vec<Reason>,
    /// Our measurements of the datagrams and probes from the peer.
    pub receiving: super::LinkStats,
    pub connected: bool,
    /// Nothing comes on it though it should.
    pub silent: bool,
    /// The peer says it sends its media here.
    pub used_by_peer: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct PeerReport {
    pub peer: PopId,
    /// The peer and this POP stand in the order in which paths name their upstreams.
    pub ends: [PopId; 2],
    pub route: Option<Route>,
    /// The reason and time of the route's last change.
    pub why: Option<(ChangeReason, Instant)>,
    /// The change that selected the current primary path.
    pub moved: Option<Change>,
    /// The reason for the current redundancy, or for having none, and since when.
    pub repaired: Option<(ChangeReason, Instant)>,
    /// Media goes here when the path in use falls silent, and the others do not.
    pub next: Option<Hop>,
    /// Copies go here as soon as the path in use does not answer in time.
    pub beside: Option<Hop>,
    /// The path that will be selected at that time if it stays better.
    pub contender: Option<(Hop, Instant)>,
    pub paths: Vec<PathReport>,
    /// The oldest change comes first.
    pub changes: Vec<Change>,
    /// The number of changes by reason.
    pub totals: Vec<(ChangeReason, u64)>,
}

/// The totals of what was received from a POP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reception {
    pub peer: PopId,
    pub is_seen: bool,
    /// How long its probes were overdue on all paths at once.
    pub paused: Duration,
    /// Its direct paths.
    pub paths: BTreeMap<PathId, super::LinkStats>,
}
