//! Roles and their bindings.

use anyhow::{Context, Result};
use proto::control::access_client::AccessClient;
use proto::control::{
    BindRequest, Binding, Grant, ListAccessRequest, ListAccessResponse, PutRoleRequest, Role,
    WriteOptions, WriteResponse,
};

use crate::mesh::Mesh;
use crate::values::Read;
use crate::write::{Write, options};

/// `read,allocate:numbers/de/*,pools/*`
pub fn parse(text: &str) -> Result<Grant> {
    let (verbs, resources) = text.split_once(':').with_context(|| {
        format!("--grant {text:?} has no \":\" between verbs and resources: \"read:trunks/*\"")
    })?;
    let words = |list: &str| list.split(',').map(|word| word.trim().to_owned()).collect();
    Ok(Grant { verbs: words(verbs), resources: words(resources) })
}

pub async fn fetch(read: Read, mesh: &Mesh) -> Result<ListAccessResponse> {
    let request = ListAccessRequest { read: read.options(), consistency: 0 };
    mesh.call(request, async |channel, request| AccessClient::new(channel).list(request).await)
        .await
}

pub fn describe(grant: &Grant) -> String {
    format!("{}:{}", grant.verbs.join(","), grant.resources.join(","))
}

pub async fn find(id: &str, read: Read, mesh: &Mesh) -> Result<Option<Role>> {
    Ok(fetch(read, mesh).await?.roles.into_iter().find(|role| role.role_id == id))
}

pub async fn put(role: Role, write: &Write, mesh: &Mesh) -> Result<WriteResponse> {
    let request = PutRoleRequest { options: options(write), role: Some(role) };
    let ask = async |channel, request| AccessClient::new(channel).put_role(request).await;
    mesh.call(request, ask).await
}

pub async fn bind(
    binding: Binding,
    options: Option<WriteOptions>,
    mesh: &Mesh,
) -> Result<WriteResponse> {
    let ask = async |channel, request| AccessClient::new(channel).bind(request).await;
    mesh.call(BindRequest { options, binding: Some(binding) }, ask).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_written_as_they_are_read() {
        let grant = parse("read,allocate:numbers/de/*,pools/*").unwrap();
        assert_eq!(grant.verbs, ["read", "allocate"]);
        assert_eq!(describe(&grant), "read,allocate:numbers/de/*,pools/*");
        assert!(parse("read").unwrap_err().to_string().contains("no \":\""));
    }
}
