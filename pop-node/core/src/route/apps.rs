//! Routes that lead to a program, and the choice of the node that runs it.

use std::fmt;

use proto::control::{RouteCandidate, Trunk};
use proto::id::{PopId, TrunkId};
use proto::identity::certified_name;

use crate::random::splitmix;
use crate::view::View;

/// Maximum nodes of one app that a new call tries, which leaves room for the candidates after it.
pub(crate) const NODES_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    Trunk(TrunkId),
    App(String),
}

impl Target {
    pub(super) fn of(candidate: &RouteCandidate) -> Option<Self> {
        match candidate.app_id.is_empty() {
            true => TrunkId::new(&candidate.trunk_id).ok().map(Self::Trunk),
            false => Some(Self::App(candidate.app_id.clone())),
        }
    }

    pub fn trunk(&self) -> Option<&TrunkId> {
        match self {
            Self::Trunk(trunk) => Some(trunk),
            Self::App(_) => None,
        }
    }

    /// Returns the trunk's name, or an empty string for an app.
    pub fn trunk_name(&self) -> &str {
        self.trunk().map_or("", TrunkId::as_str)
    }

    pub(crate) fn find_trunk<'a>(&self, view: &'a View) -> Option<&'a Trunk> {
        view.trunk(self.trunk()?)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trunk(trunk) => write!(f, "{trunk}"),
            Self::App(app) => write!(f, "app/{app}"),
        }
    }
}

/// Returns the nodes that may run an app for a caller at `pop`, best first. Another host of the region comes
/// before the POP's own, so that a bot keeps its socket when that host is lost. Equal nodes share the calls.
pub(crate) fn rank_nodes(view: &View, app: &str, pop: &PopId, random: u64) -> Vec<PopId> {
    let region = view.pop(pop).map(|pop| &pop.region);
    let mut nodes: Vec<_> =
        view.app_nodes().filter(|(_, node)| view.may_run(app, &node.region)).collect();
    nodes.sort_by_key(|(id, node)| {
        let is_beside = certified_name(id.as_str()) == pop.as_str();
        let lot = id.as_str().bytes().fold(random, |hash, byte| splitmix(hash ^ u64::from(byte)));
        (node.expired || node.fenced, node.cordoned, Some(&node.region) != region, is_beside, lot)
    });
    nodes.into_iter().map(|(id, _)| id.clone()).collect()
}
