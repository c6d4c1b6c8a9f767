//! Apps, their tokens and their recording stores.

use anyhow::Result;
use proto::control::apps_client::AppsClient;
use proto::control::{
    App, AppToken, CreateAppTokenRequest, Domain, GetAppRequest, GetAppResponse, ListRequest,
    PutAppRequest, Warning,
};

use crate::api_tokens::Secret;
use crate::mesh::{LIST_BYTES_MAX, Mesh, fetch_all};
use crate::tokens::make_secret;
use crate::values::Read;
use crate::write::{Write, options};

pub const NO_NODE: &str =
    "No application node is running, so calls to apps and menus are rejected.";
pub const NO_NODE_FIX: &str = "On a POP's host, install espeak-ng, add the line [apps] to \
    /etc/voxmesh/pop-node.toml, and restart the POP.";

pub async fn check_nodes(mesh: &Mesh) -> Vec<Warning> {
    // Permission to write apps does not imply permission to list nodes.
    let members = crate::survey::members(mesh).await;
    if members.is_ok_and(|members| !members.app_nodes.iter().any(|node| node.alive)) {
        return vec![Warning {
            message: NO_NODE.into(),
            fix: NO_NODE_FIX.into(),
            ..<_>::default()
        }];
    }
    Vec::new()
}

pub async fn fetch(name: &str, reveal: bool, mesh: &Mesh) -> Result<GetAppResponse> {
    let request = GetAppRequest { app_id: name.to_owned(), reveal, ..<_>::default() };
    mesh.call(request, async |channel, request| AppsClient::new(channel).get(request).await).await
}

pub async fn put(app: App, write: &Write, mesh: &Mesh) -> Result<u64> {
    let request = PutAppRequest { options: options(write), app: Some(app) };
    let ask = async |channel, request| AppsClient::new(channel).put(request).await;
    Ok(mesh.call(request, ask).await?.header.unwrap_or_default().revision)
}

/// Returns an app with a new secret, which [`put`] stores only if the name is free.
pub fn new_app(name: &str) -> Result<App> {
    Ok(App {
        app_id: name.into(),
        secrets: vec![make_secret()?],
        etag: "0".into(),
        ..App::default()
    })
}

pub async fn fetch_page(
    page_size: u32,
    page_token: String,
    read: Read,
    mesh: &Mesh,
) -> Result<(Vec<App>, String)> {
    let request = ListRequest { read: read.options(), page_size, page_token, consistency: 0 };
    let ask = async |channel, request| {
        AppsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    let answer = mesh.call(request, ask).await?;
    Ok((answer.apps, answer.next_page_token))
}

pub async fn list(mesh: &Mesh) -> Result<Vec<App>> {
    fetch_all(async |size, token| fetch_page(size, token, Read::default(), mesh).await).await
}

pub async fn list_domains(read: Read, mesh: &Mesh) -> Result<Vec<Domain>> {
    let request = ListRequest { read: read.options(), ..<_>::default() };
    let ask = async |channel, request| AppsClient::new(channel).list_domains(request).await;
    Ok(mesh.call(request, ask).await?.domains)
}

/// The principal of an app's tokens, unless they name another.
pub fn default_principal(app: &str) -> String {
    format!("service/app-{app}")
}

/// Stores a token with a new secret, and returns the secret and the revision.
pub async fn create_token(token: AppToken, write: &Write, mesh: &Mesh) -> Result<(Secret, u64)> {
    let secret = Secret::new()?;
    let token = Some(AppToken { secret_sha256: secret.sha256.clone(), ..token });
    let request = CreateAppTokenRequest { options: options(write), token };
    let ask = async |channel, request| AppsClient::new(channel).create_token(request).await;
    Ok((secret, mesh.call(request, ask).await?.header.unwrap_or_default().revision))
}
