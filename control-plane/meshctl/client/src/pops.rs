//! Membership of POPs.

use anyhow::Result;
use proto::control::RemovePopRequest;
use proto::control::access_client::AccessClient;

use crate::mesh::Mesh;
use crate::write::{Write, options};

/// Deletes a POP and revokes its certificates. Returns the revision.
pub async fn remove(id: &str, write: &Write, mesh: &Mesh) -> Result<u64> {
    let request = RemovePopRequest { options: options(write), pop_id: id.to_owned() };
    let ask = async |channel, request| AccessClient::new(channel).remove_pop(request).await;
    Ok(mesh.call(request, ask).await?.header.unwrap_or_default().revision)
}
