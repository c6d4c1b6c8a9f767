//! Trunks, which include SIP accounts.

pub mod failover;
pub mod like;
pub mod proof;
pub mod set;

use anyhow::Result;
use control_core::state::hide_passwords;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{
    ListRequest, ReadConsistency, Trunk, UpdateTrunkRequest, Warning, WriteOptions, WriteResponse,
};
use tonic::Code;

use crate::mesh::{LIST_BYTES_MAX, Mesh, fetch_all};
use crate::refusal::Refusal;
use crate::values::Read;
use crate::write::{Write, options};
use crate::{review, sites};

pub struct StoredTrunk {
    pub trunk: Trunk,
    /// `None` if the trunk already had these settings.
    pub revision: Option<u64>,
    pub warnings: Vec<Warning>,
}

pub async fn fetch_page(
    page_size: u32,
    page_token: String,
    read: Read,
    mesh: &Mesh,
) -> Result<(Vec<Trunk>, String)> {
    let request = ListRequest { read: read.options(), page_size, page_token, ..<_>::default() };
    let ask = async |channel, request| {
        let client = RoutingClient::new(channel);
        client.max_decoding_message_size(LIST_BYTES_MAX).list_trunks(request).await
    };
    let answer = mesh.call(request, ask).await?;
    Ok((answer.trunks, answer.next_page_token))
}

pub async fn list(mesh: &Mesh) -> Result<Vec<Trunk>> {
    fetch_all(async |size, token| fetch_page(size, token, Read::default(), mesh).await).await
}

/// One trunk, without its passwords.
pub async fn fetch(id: &str, mesh: &Mesh) -> Result<Trunk> {
    fetch_with(id, ReadConsistency::Linearizable, mesh).await
}

pub async fn fetch_with(id: &str, read: ReadConsistency, mesh: &Mesh) -> Result<Trunk> {
    // A page begins after its token, and this one sorts between the id and all ids before it.
    let mut page_token = id.to_owned();
    let before = page_token.pop().and_then(|last| char::from_u32(u32::from(last).checked_sub(1)?));
    page_token.extend(before.into_iter().chain(['~']));
    let request =
        ListRequest { page_size: 1, page_token, consistency: read.into(), ..<_>::default() };
    let ask = async |channel, request| RoutingClient::new(channel).list_trunks(request).await;
    let found = mesh.call(request, ask).await?.trunks.pop().filter(|trunk| trunk.trunk_id == id);
    let mut trunk = found.ok_or_else(|| {
        let message = format!("there is no trunk {id}");
        Refusal::local(Code::NotFound, "NOT_FOUND", message, "see `meshctl trunks list`")
    })?;
    hide_passwords(&mut trunk);
    Ok(trunk)
}

pub fn warn_of_transit(trunk: &Trunk) -> Option<Warning> {
    let id = &trunk.trunk_id;
    proto::profile::has_transit_by_default(trunk).then(|| Warning {
        field: "routing.may_call".into(),
        message: format!("without --may-call, trunk {id} may use every route at your expense"),
        fix: format!("meshctl trunks set {id} may-call=own for a carrier, or =any for your PBX"),
    })
}

/// Writes a trunk. With `previous`, it does so only if that is what is stored.
pub async fn update(
    options: Option<WriteOptions>,
    trunk: Trunk,
    previous: Option<Trunk>,
    mesh: &Mesh,
) -> Result<WriteResponse> {
    let ask = async |channel, request| RoutingClient::new(channel).update_trunk(request).await;
    mesh.call(UpdateTrunkRequest { options, trunk: Some(trunk), previous }, ask).await
}

/// Creates or replaces a trunk, with `settings` applied last. `has_like` says that it began as a peer's profile.
pub async fn put(
    mut trunk: Trunk,
    has_like: bool,
    settings: &[String],
    write: &Write,
    mesh: &Mesh,
) -> Result<StoredTrunk> {
    let unset = if has_like { like::fit_to_mesh(&mut trunk, mesh).await } else { Vec::new() };
    set::apply(&mut trunk, &set::normalize(settings)?)?;
    if trunk.names_site() {
        trunk.expand_sites(&sites::fetch_pops(mesh).await?)?;
    }
    // An empty profile removes the stored one.
    trunk.profile.get_or_insert_default();
    let mut warnings = review::warnings(Subject::Trunk(trunk.clone()), mesh).await?;
    warnings.extend(warn_of_transit(&trunk).into_iter().chain(unset));
    let answer = update(options(write), trunk.clone(), None, mesh).await?;
    Ok(StoredTrunk { trunk, revision: Some(answer.header.unwrap_or_default().revision), warnings })
}
