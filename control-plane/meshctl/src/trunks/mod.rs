//! `meshctl trunks`

#[cfg(test)]
mod examples;
pub(crate) mod failover;
mod headers;
mod like;
mod manual;
mod profile;
pub(crate) mod proof;
mod set;
pub(crate) mod stats;

use std::process::ExitCode;

use anyhow::Result;
use control_core::state::hide_passwords;
pub(crate) use headers::TryHeaders;
pub(crate) use manual::{explain, profile_names};
pub(crate) use profile::ProfileDoc;
use proto::control::review_request::Subject;
use proto::control::routing_client::RoutingClient;
use proto::control::{
    DeleteTrunkRequest, ListRequest, ReadConsistency, Trunk, UpdateTrunkRequest, Warning,
    WriteOptions, WriteResponse,
};
use serde_json::json;
pub(crate) use set::{SetTrunk, apply, normalize};
use tonic::Code;

use crate::cli::{Pages, PutTrunk, Read, Srtp, Transport, Trunks, Write};
use crate::connect::{LIST_BYTES_MAX, Mesh, options};
use crate::docs::{self, AuthDoc, TrunkDoc};
use crate::refusal::Refusal;
use crate::table::{Layout, Printer, or_dash};
use crate::{review, trunk_test};

/// Entries per page.
const PAGE: u32 = 1_000;

pub(crate) async fn run(command: Trunks, mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    match command {
        Trunks::List { pages, read } => list(pages, read, mesh, printer).await?,
        Trunks::Put(put) => store(&put, mesh, printer).await?,
        Trunks::Get { id } => profile::show(fetch(&id, mesh).await?, printer)?,
        Trunks::Show { id, since } => stats::show(&id, since, mesh, printer).await?,
        Trunks::Unknown { limit } => stats::list_unknown(limit, mesh, printer).await?,
        Trunks::Set(change) => set::run(&change, mesh, printer).await?,
        Trunks::Options { word } => explain(word.as_deref(), printer)?,
        Trunks::Trace { id, options } => crate::trace::run(id, options, mesh, printer).await?,
        Trunks::Headers(trial) => headers::run(&trial, mesh, printer).await?,
        Trunks::Test(test) => return trunk_test::run(test, mesh, printer).await,
        Trunks::Delete { id, write } => delete("trunk", &id, &write, mesh, printer).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(pages: Pages, read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let fetch = async |page_size: u32, page_token: String| {
        let request = ListRequest { read: read.options(), page_size, page_token, ..<_>::default() };
        let ask = async |channel, request| {
            let client = RoutingClient::new(channel);
            client.max_decoding_message_size(LIST_BYTES_MAX).list_trunks(request).await
        };
        let answer = mesh.call(request, ask).await?;
        anyhow::Ok((
            answer.trunks.into_iter().map(TrunkDoc::from).collect::<Vec<_>>(),
            answer.next_page_token,
        ))
    };
    let head = ["TRUNK", "POPS", "TO", "SOURCES", "CODECS", "SRTP", "MEDIA", "AUTH", "MAX CALLS"];
    printer.paged(pages, PAGE, Layout { head: &head, row, document: TrunkDoc::clone }, fetch).await
}

/// One trunk, without its passwords.
pub(crate) async fn fetch(id: &str, mesh: &Mesh) -> Result<Trunk> {
    fetch_with(id, ReadConsistency::Linearizable, mesh).await
}

pub(crate) async fn fetch_with(id: &str, read: ReadConsistency, mesh: &Mesh) -> Result<Trunk> {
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

fn row(trunk: &TrunkDoc) -> Vec<String> {
    let to = match (trunk.host.as_str(), trunk.port) {
        ("", _) if trunk.sources.is_empty() => "(registers here)".to_owned(),
        ("", _) => "(inbound only)".to_owned(),
        (host, 0) => format!("{}:{host}", trunk.transport),
        (host, port) => format!("{}:{host}:{port}", trunk.transport),
    };
    let auth: Vec<&str> = [("in", &trunk.inbound_auth), ("out", &trunk.outbound_auth)]
        .into_iter()
        .filter_map(|(name, auth)| auth.as_ref().map(|_| name))
        .collect();
    let codecs = if trunk.codecs.is_empty() { "all".to_owned() } else { trunk.codecs.join(" ") };
    let media =
        [("low bandwidth", trunk.low_bandwidth), ("noise suppression", trunk.noise_suppression)];
    let media: Vec<&str> = media.into_iter().filter(|(_, is)| *is).map(|(name, _)| name).collect();
    let max_calls = if trunk.max_calls == 0 { "-".to_owned() } else { trunk.max_calls.to_string() };
    vec![
        trunk.id.clone(),
        match trunk.accepts.as_slice() {
            [] => or_dash(trunk.pops.join(" ")),
            accepts => format!("{} (accepts {})", trunk.pops.join(" "), accepts.join(" ")),
        },
        to,
        or_dash(trunk.sources.join(" ")),
        codecs,
        trunk.media_encryption.clone(),
        or_dash(media.join(", ")),
        or_dash(auth.join(" ")),
        max_calls,
    ]
}

async fn store(put: &PutTrunk, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let docs: Vec<TrunkDoc> = match &put.file {
        Some(path) => docs::read_all(path, &put.write)?,
        None => vec![from_flags(put)?],
    };
    for trunk in docs.into_iter().map(Trunk::try_from).collect::<Result<Vec<_>, _>>()? {
        store_one(trunk, put, mesh, printer).await?;
    }
    Ok(())
}

async fn store_one(mut trunk: Trunk, put: &PutTrunk, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let unset = match put.like {
        None => Vec::new(),
        Some(_) => like::fit_to_mesh(&mut trunk, mesh).await,
    };
    apply(&mut trunk, &normalize(&put.set)?)?;
    if trunk.names_site() {
        trunk.expand_sites(&crate::sites::fetch_pops(mesh).await?)?;
    }
    // An empty profile removes the stored one.
    trunk.profile.get_or_insert_default();
    let mut warnings = review::warnings(Subject::Trunk(trunk.clone()), mesh).await?;
    warnings.extend(warn_of_transit(&trunk).into_iter().chain(unset));
    let answer = update(options(&put.write), trunk.clone(), None, mesh).await?;
    report(trunk, answer, warnings, printer)
}

fn warn_of_transit(trunk: &Trunk) -> Option<Warning> {
    let id = &trunk.trunk_id;
    proto::profile::has_transit_by_default(trunk).then(|| Warning {
        field: "routing.may_call".into(),
        message: format!("without --may-call, trunk {id} may use every route at your expense"),
        fix: format!("meshctl trunks set {id} may-call=own for a carrier, or =any for your PBX"),
    })
}

/// Writes a trunk. With `previous`, it does so only if that is what is stored.
pub(crate) async fn update(
    options: Option<WriteOptions>,
    trunk: Trunk,
    previous: Option<Trunk>,
    mesh: &Mesh,
) -> Result<WriteResponse> {
    let ask = async |channel, request| RoutingClient::new(channel).update_trunk(request).await;
    mesh.call(UpdateTrunkRequest { options, trunk: Some(trunk), previous }, ask).await
}

fn report(
    trunk: Trunk,
    answer: WriteResponse,
    warnings: Vec<Warning>,
    printer: &Printer,
) -> Result<()> {
    let doc = TrunkDoc::from(trunk);
    let revision = answer.header.unwrap_or_default().revision;
    let sentence = format!("trunk {} stored at revision {revision}", doc.id);
    let warnings = review::print_warnings(warnings, printer);
    printer.done(&json!({ "trunk": doc, "revision": revision, "warnings": warnings }), &sentence)
}

fn from_flags(put: &PutTrunk) -> Result<TrunkDoc> {
    let auth = |text: &Option<String>| text.as_deref().map(AuthDoc::parse).transpose();
    let mut like = Trunk::default();
    put.like.iter().try_for_each(|name| proto::profile::like(&mut like, name))?;
    if let Some(choice) = &put.may_call {
        proto::profile::set(&mut like, &format!("routing.may_call={choice}"))?;
    }
    let like = TrunkDoc::from(like);
    Ok(TrunkDoc {
        profile: like.profile,
        id: put.id.clone().unwrap_or_default(),
        pops: put.pop.clone(),
        accepts: put.accepts.clone(),
        host: put.host.clone(),
        port: put.port.into(),
        transport: match put.transport {
            None => like.transport,
            Some(Transport::Tls) => "tls".into(),
            Some(Transport::Tcp) => "tcp".into(),
            Some(Transport::Udp) => "udp".into(),
        },
        sources: put.source.clone(),
        codecs: if put.codec.is_empty() { like.codecs } else { put.codec.clone() },
        media_encryption: match put.srtp {
            None => like.media_encryption,
            Some(Srtp::Accepted) => "accepted".into(),
            Some(Srtp::Offered) => "offered".into(),
            Some(Srtp::Required) => "required".into(),
        },
        low_bandwidth: put.low_bandwidth,
        noise_suppression: put.noise_suppression,
        max_calls: put.max_calls,
        default_region: put.default_region.clone(),
        outbound_auth: auth(&put.outbound_auth)?,
        inbound_auth: auth(&put.inbound_auth)?,
    })
}

/// Deletes a trunk; `kind` is its name in the confirmation.
pub(crate) async fn delete(
    kind: &str,
    id: &str,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    let request = DeleteTrunkRequest { options: options(write), trunk_id: id.to_owned() };
    let ask = async |channel, request| RoutingClient::new(channel).delete_trunk(request).await;
    let answer = mesh.call(request, ask).await?;
    let revision = answer.header.unwrap_or_default().revision;
    let sentence = format!("{kind} {id} deleted at revision {revision}");
    printer.done(&json!({ "deleted": id, "revision": revision }), &sentence)
}
