//! The hosts of a mesh. A host is a POP, with the control node and the further members that have the same address.

use anyhow::Result;
use meshctl_client::mesh::Mesh;
use meshctl_client::sites::{first_member, host_of};
use meshctl_client::survey::{self, REPORT_AGE_MAX_MS};
use proto::control::cluster_client::ClusterClient;
use proto::control::{ClusterMember, ListMembersRequest, MemberRole};
use serde::Serialize;

pub(crate) struct Inventory {
    pub(crate) hosts: Vec<Entry>,
    /// Also those without a POP beside them.
    pub(crate) nodes: Vec<ControlNode>,
    /// Includes removed members, whose ids cannot be used again.
    pub(crate) node_id_max: u64,
}

#[derive(Serialize)]
pub(crate) struct Entry {
    pub(crate) id: String,
    pub(crate) region: String,
    pub(crate) address: String,
    #[serde(rename = "alive")]
    pub(crate) is_alive: bool,
    /// Its lease has not run out, as just after a restore, but no heartbeat arrives.
    #[serde(rename = "silent")]
    pub(crate) is_silent: bool,
    /// Its POP is the standby of a pair with another host.
    #[serde(rename = "standby")]
    pub(crate) is_standby: bool,
    pub(crate) url: String,
    pub(crate) control: Option<ControlNode>,
    pub(crate) site: Option<String>,
    /// Its further POPs.
    pub(crate) members: Vec<String>,
    /// The leases of its POPs have run out, so that it can be deleted.
    #[serde(skip)]
    pub(crate) is_expired: bool,
    /// Those of its POPs and of its application node.
    #[serde(skip)]
    pub(crate) overlays: Vec<String>,
}

#[derive(Clone, Serialize)]
pub(crate) struct ControlNode {
    pub(crate) node_id: u64,
    pub(crate) address: String,
    #[serde(rename = "voter")]
    pub(crate) is_voter: bool,
}

impl Inventory {
    pub(crate) async fn fetch(mesh: &Mesh) -> Result<Self> {
        let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
        let members = mesh.call(ListMembersRequest::default(), ask).await?.members;
        let node_id_max = members.iter().map(|member| member.node_id).max().unwrap_or_default();
        let node = |member: ClusterMember| ControlNode {
            is_voter: member.role() == MemberRole::Voter,
            node_id: member.node_id,
            address: member.address,
        };
        let current = members.into_iter().filter(|member| member.role() != MemberRole::Removed);
        let nodes: Vec<ControlNode> = current.map(node).collect();
        let listed = survey::members(mesh).await?;
        let all = || listed.pops.iter().flat_map(|entry| &entry.pop);
        let hosts = listed.pops.iter().filter_map(|entry| {
            let pop = entry.pop.clone().filter(|pop| first_member(pop, all()).is_none())?;
            let is_here = |it: &&_| first_member(it, all()).is_some_and(|(first, _)| *first == pop);
            let members = Vec::from_iter(all().filter(is_here));
            let address = host_of(&pop.overlay_address).to_owned();
            let apps = listed.app_nodes.iter().filter(|node| node.alive).flat_map(|node| &node.pop);
            let apps = apps.filter(|node| node.registrant() == pop.pop_id);
            let running = members.iter().copied().filter(|member| !member.expired);
            let overlays =
                [&pop].into_iter().chain(apps).chain(running).map(|it| it.overlay_address.clone());
            Some(Entry {
                control: nodes.iter().find(|node| host_of(&node.address) == address).cloned(),
                overlays: overlays.collect(),
                is_alive: entry.alive,
                is_silent: entry.alive && entry.silent_ms.is_none_or(|ms| ms > REPORT_AGE_MAX_MS),
                is_standby: pop.standby && members.iter().all(|member| member.standby),
                is_expired: pop.expired && members.iter().all(|member| member.expired),
                site: Some(pop.site).filter(|site| !site.is_empty()),
                members: members.iter().map(|member| member.pop_id.clone()).collect(),
                id: pop.pop_id,
                region: pop.region,
                url: pop.web_url,
                address,
            })
        });
        Ok(Self { hosts: hosts.collect(), nodes, node_id_max })
    }

    pub(crate) fn find(&self, id: &str) -> Option<&Entry> {
        self.hosts.iter().find(|host| host.id == id)
    }

    pub(crate) fn nodes_without_host(&self) -> impl Iterator<Item = &ControlNode> {
        self.nodes
            .iter()
            .filter(|node| self.hosts.iter().all(|host| host.address != host_of(&node.address)))
    }

    pub(crate) fn is_lost(&self, endpoint: &str) -> bool {
        self.hosts.iter().any(|host| !host.is_alive && host.address == host_of(endpoint))
    }

    pub(crate) fn lost_voters(&self) -> impl Iterator<Item = &Entry> {
        let votes = |host: &Entry| host.control.as_ref().is_some_and(|node| node.is_voter);
        self.hosts.iter().filter(move |host| !host.is_alive && votes(host))
    }
}
