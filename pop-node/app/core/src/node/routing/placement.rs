//! The choice of the node that runs a tenant's router.
//!
//! Each node ranks the nodes in its sight by the same rule, without a vote. A node that starts or
//! returns is on probation, so that one that keeps failing does not take the router each time. Nodes
//! that start together skip it. A node cannot tell by itself whether it is new to the others, so they
//! send it a notice.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::control::{Centre, Pop};
use proto::id::PopId;
use proto::time::{Duration, Instant};

use crate::node::shared::Shared;

const PROBATION: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Placement {
    /// When the view first had this node.
    started: Option<Instant>,
    /// The end of the probation of each node that was ever in sight; `None` while it is lost.
    peers: BTreeMap<PopId, Option<Instant>>,
    /// The senders of notices. Only they count until `new_until`.
    older_nodes: BTreeSet<PopId>,
    new_until: Instant,
}

impl Placement {
    /// Follows which nodes are in sight, and returns those that are due a notice.
    pub(super) fn update(&mut self, shared: &Shared, now: Instant) -> Vec<PopId> {
        let own = &shared.config.id;
        self.started = self.started.or(shared.view.app_node(own).map(|_| now));
        let is_starting = self.is_starting(now);
        self.peers.retain(|id, _| shared.view.app_node(id).is_some());
        let mut arrivals = Vec::new();
        for (id, node) in shared.view.app_nodes().filter(|(id, _)| *id != own) {
            let until = match (self.peers.get(id), shared.is_reachable(id)) {
                (Some(Some(_)), false) => None,
                (Some(Some(_)), true) | (_, false) => continue,
                (None, true) if is_starting => Some(now),
                (_, true) => {
                    arrivals.extend(knows_routers(node).then(|| id.clone()));
                    Some(now + PROBATION)
                }
            };
            self.peers.insert(id.clone(), until);
        }
        arrivals
    }

    /// After a partition both sides send notices, and neither is new.
    pub(super) fn handle_notice(&mut self, sender: &PopId, now: Instant) {
        if self.is_starting(now) {
            if self.older_nodes.is_empty() {
                self.new_until = now + PROBATION;
            }
            self.older_nodes.insert(sender.clone());
        }
    }

    fn is_starting(&self, now: Instant) -> bool {
        self.started.is_none_or(|started| now < started + PROBATION)
    }

    pub(super) fn choose(&self, centre: &Centre, shared: &Shared, now: Instant) -> Option<PopId> {
        let ranked = shared.view.app_nodes().filter_map(|(id, node)| {
            let region = rank_region(centre, node).filter(|_| knows_routers(node))?;
            let until = if *id == shared.config.id { now } else { (*self.peers.get(id)?)? };
            let is_new = now < until || (now < self.new_until && !self.older_nodes.contains(id));
            let hash = rendezvous_hash(&centre.tenant, id);
            Some((node.cordoned || node.expired, is_new, region, Reverse(hash), id))
        });
        ranked.min().map(|(.., id)| id.clone())
    }
}

/// Returns `None` for a node outside the centre's regions.
pub(super) fn rank_region(centre: &Centre, node: &Pop) -> Option<usize> {
    let rank = centre.regions.iter().position(|region| *region == node.region);
    rank.or(centre.regions.is_empty().then_some(0))
}

/// Nodes of all versions must compute the same.
fn rendezvous_hash(tenant: &str, node: &PopId) -> u64 {
    let bytes = node.as_str().bytes().chain(tenant.bytes()).chain([0; 2]);
    bytes.fold(0, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
    })
}

fn knows_routers(node: &Pop) -> bool {
    !node.version.starts_with("0.1.") && !node.version.starts_with("0.2.")
}
