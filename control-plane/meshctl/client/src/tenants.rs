//! Tenants.

use anyhow::Result;
use proto::control::tenants_client::TenantsClient;
use proto::control::{Expect, GetTenantRequest, PutTenantRequest, Tenant};

use crate::mesh::Mesh;
use crate::values::Read;
use crate::write::{Write, options};

pub async fn get(tenant: String, read: Read, mesh: &Mesh) -> Result<Option<Tenant>> {
    let request = GetTenantRequest { read: read.options(), tenant, consistency: 0 };
    let ask = async |channel, request| TenantsClient::new(channel).get(request).await;
    Ok(mesh.call(request, ask).await?.tenant)
}

pub async fn put(
    tenant: Tenant,
    expect: Option<Expect>,
    write: &Write,
    mesh: &Mesh,
) -> Result<Option<Tenant>> {
    let request = PutTenantRequest { options: options(write), tenant: Some(tenant), expect };
    let ask = async |channel, request| TenantsClient::new(channel).put(request).await;
    Ok(mesh.call(request, ask).await?.tenant)
}
