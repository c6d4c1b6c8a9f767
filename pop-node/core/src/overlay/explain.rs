//! What is known of the paths to a POP, and why they are used as they are.

use proto::id::PopId;
use proto::time::Instant;

use super::choice::Candidate;
use super::route::{Hop, Route};
use crate::bgp::Reason;

/// Why a route is as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    First,
    Gone,
    /// Silent for too long, or its connection broke.
    Down,
    /// The operator or the upstream wants it empty.
    Drained,
    /// Another path was better for long enough.
    Better,
    /// There is more loss than copies can repair.
    Lossy,
    /// Just switched: the old path goes on for a moment.
    Both,
    /// Silent: a copy goes another way, in case.
    Suspect,
    /// A repeat repairs the loss.
    SomeLoss,
    /// The loss needs another path.
    Loss,
    /// BGP changed its route lately.
    Shaky,
    Clean,
}

impl Why {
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
    pub why: Why,
    /// Why things are sent twice since then, or why not.
    pub repaired: Why,
    /// What was known of each path then.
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
    /// Measured here, on what comes from the peer: datagrams and probes.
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
    /// It and this one, in the order in which paths name their upstreams.
    pub ends: [PopId; 2],
    pub route: Option<Route>,
    /// Why its last change came, since when.
    pub why: Option<(Why, Instant)>,
    /// When its primary path became that one.
    pub moved: Option<Change>,
    /// Why things are sent twice, or why not, since when.
    pub repaired: Option<(Why, Instant)>,
    /// Where media goes when the path in use falls silent, and the others do not.
    pub next: Option<Hop>,
    /// Where copies go as soon as it does not answer in time.
    pub beside: Option<Hop>,
    /// What would be taken if it stays better, and when.
    pub contender: Option<(Hop, Instant)>,
    pub paths: Vec<PathReport>,
    /// The oldest change comes first.
    pub changes: Vec<Change>,
    /// Counts the changes by reason.
    pub totals: Vec<(Why, u64)>,
}
