//! Which nodes may hold the copies of an app, and which are preferred.

use std::collections::BTreeMap;

use pop_core::view::View;
use proto::id::PopId;
use proto::identity::certified_name;

#[derive(Default, PartialEq)]
pub(super) struct Placement {
    own_region: String,
    /// The other application nodes.
    pub(super) nodes: BTreeMap<PopId, Node>,
    /// The apps whose data may leave our region, with the regions to which they are confined, if any.
    apps: BTreeMap<String, Vec<String>>,
}

#[derive(PartialEq)]
pub(super) struct Node {
    region: String,
    /// It may share our host.
    is_at_own_site: bool,
    is_running: bool,
}

impl Placement {
    pub(super) fn new(view: &View, own: &PopId, residency: bool) -> Self {
        let pop_of = |node: &PopId| PopId::new(certified_name(node.as_str())).ok();
        let describe = |id: &PopId, node: &proto::control::Pop| Node {
            region: node.region.clone(),
            is_at_own_site: pop_of(own)
                .zip(pop_of(id))
                .is_some_and(|(a, b)| view.share_site(&a, &b)),
            is_running: !node.expired && !node.fenced,
        };
        let others = view.app_nodes().filter(|(id, _)| *id != own);
        let regions = |app: &proto::control::App| {
            let domain = view.domain(&app.domain_id).filter(|_| app.stay_in_domain);
            (app.app_id.clone(), domain.map(|domain| domain.regions.clone()).unwrap_or_default())
        };
        Self {
            own_region: view.app_node(own).map(|node| node.region.clone()).unwrap_or_default(),
            nodes: others.map(|(id, node)| (id.clone(), describe(id, node))).collect(),
            apps: view.apps().filter(|_| !residency).map(regions).collect(),
        }
    }

    pub(super) fn may_hold(&self, app: &str, node: &PopId) -> bool {
        self.nodes.get(node).is_some_and(|Node { region, .. }| {
            let permits = |regions: &Vec<String>| regions.is_empty() || regions.contains(region);
            *region == self.own_region || self.apps.get(app).is_some_and(permits)
        })
    }

    /// Returns whether a running node could hold the app's copies.
    pub(super) fn expects_standby(&self, app: &str) -> bool {
        self.nodes.iter().any(|(id, node)| node.is_running && self.may_hold(app, id))
    }

    /// The best place has the lowest rank.
    pub(super) fn rank(&self, node: &Node) -> (bool, bool) {
        (node.is_at_own_site, node.region != self.own_region)
    }
}
