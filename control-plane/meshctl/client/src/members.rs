//! The members of the Raft cluster.

use anyhow::Result;
use proto::control::cluster_client::ClusterClient;
use proto::control::{
    ChangeMembersRequest, ListMembersRequest, ListMembersResponse, MemberChange, member_change,
};

use crate::mesh::Mesh;
use crate::values::Read;
use crate::write::{Write, options};

pub async fn list(read: Read, mesh: &Mesh) -> Result<ListMembersResponse> {
    let request = ListMembersRequest { read: read.options(), ..<_>::default() };
    let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
    mesh.call(request, ask).await
}

/// Returns `None` if the caller may not read it.
pub async fn feature_level(mesh: &Mesh) -> Option<u32> {
    let ask = async |channel, request| ClusterClient::new(channel).list_members(request).await;
    Some(mesh.call(ListMembersRequest::default(), ask).await.ok()?.feature_level)
}

/// Makes all changes in one step.
pub async fn change(kinds: Vec<member_change::Kind>, write: &Write, mesh: &Mesh) -> Result<()> {
    let changes = kinds.into_iter().map(|kind| MemberChange { kind: Some(kind) }).collect();
    let request = ChangeMembersRequest { options: options(write), changes };
    let ask = async |channel, request| ClusterClient::new(channel).change_members(request).await;
    mesh.call(request, ask).await.map(drop)
}
