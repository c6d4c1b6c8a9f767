//! Tokens for the HTTP API: `meshctl tokens create --api`, `tokens list --api`, and the calls that the
//! gateway shares.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use control_plane::driver::wall_ms;
use proto::control::access_client::AccessClient;
use proto::control::api_tokens_client::ApiTokensClient;
use proto::control::{
    ApiToken, ApiTokenKind, BindRequest, Binding, CreateApiTokenRequest, ListApiTokensRequest,
    ReadConsistency, ReadOptions, RevokeApiTokenRequest, WriteOptions, WriteResponse,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::cli::{Read, Write};
use crate::connect::{LIST_BYTES_MAX, Mesh, new_request_id, options, options_of};
use crate::refusal::Refusal;
use crate::table::{Printer, note, or_dash};
use crate::tokens::make_secret;
use crate::values::moment;

#[derive(Args)]
pub(crate) struct Program {
    /// Create a token for the HTTP API that authenticates as service/NAME
    #[arg(long, value_name = "NAME", conflicts_with_all = ["pop", "control", "region", "replace"])]
    pub(crate) api: Option<String>,
    /// With --api: also bind service/NAME to this role
    #[arg(long, requires = "api", conflicts_with_all = ["pop", "control"])]
    role: Option<String>,
    /// With --role: value for {tenant} in the role's patterns
    #[arg(long, requires = "role", conflicts_with_all = ["pop", "control"])]
    tenant: Option<String>,
}

/// A new token. Only its hash is sent to the control plane.
pub(crate) struct Secret {
    pub(crate) text: String,
    pub(crate) sha256: Vec<u8>,
}

impl Secret {
    pub(crate) fn new() -> Result<Self> {
        let text = format!("vxa1-{}", make_secret()?);
        Ok(Self { sha256: Sha256::digest(&text).to_vec(), text })
    }
}

/// Stores a token with a new secret, and returns the secret and the stored token.
pub(crate) async fn issue(
    token: ApiToken,
    ttl_ms: u64,
    options: Option<WriteOptions>,
    mesh: &Mesh,
) -> Result<(String, ApiToken)> {
    let Secret { text, sha256 } = Secret::new()?;
    let token = Some(ApiToken { secret_sha256: sha256, ..token });
    let request = CreateApiTokenRequest { options, token, ttl_ms };
    let ask = async |channel, request| ApiTokensClient::new(channel).create(request).await;
    Ok((text, mesh.call(request, ask).await?.token.unwrap_or_default()))
}

pub(crate) async fn create(
    program: Program,
    ttl_ms: Option<u64>,
    write: &Write,
    mesh: &Mesh,
    printer: &Printer,
) -> Result<()> {
    ensure!(ttl_ms != Some(0), "--ttl must be longer than 0: every API token expires");
    let ttl_ms = ttl_ms.unwrap_or_default();
    let name = program.api.context("specify --api")?;
    let principal = format!("service/{}", name.trim_start_matches("service/"));
    let kind = ApiTokenKind::Program.into();
    let token = ApiToken { kind, principal: principal.clone(), ..<_>::default() };
    if let Some(role_id) = program.role.clone() {
        // A token that would be refused must leave no binding behind.
        let dry_run = WriteOptions { validate_only: true, ..<_>::default() };
        issue(token.clone(), ttl_ms, Some(dry_run), mesh).await?;
        let tenant = program.tenant.unwrap_or_default();
        let binding = Binding { principal: principal.clone(), role_id, tenant, ..<_>::default() };
        let options = Some(options_of(write, new_request_id()));
        let ask = async |channel, request| AccessClient::new(channel).bind(request).await;
        mesh.call(BindRequest { options, binding: Some(binding) }, ask).await?;
    }
    let (text, token) = issue(token, ttl_ms, options(write), mesh).await?;
    let expires = moment(token.expires_ms);
    if write.dry_run {
        return printer
            .done(&document(&token), &format!("a token for {principal} until {expires}"));
    }
    let mut created = document(&token);
    created.as_object_mut().map(|fields| fields.insert("token".into(), json!(text)));
    printer.done(&created, &text)?;
    let id = token.token_id;
    note(&format!("token {id} of {principal} is shown only once, and expires at {expires}"));
    if program.role.is_none() {
        note(&format!("it has the roles of {principal}: meshctl roles bind {principal} ROLE"));
    }
    Ok(())
}

/// Returns the tokens that have not expired.
async fn fetch(read: Option<ReadOptions>, mesh: &Mesh) -> Result<Vec<ApiToken>> {
    let ask = async |channel, request| {
        ApiTokensClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    Ok(mesh.call(ListApiTokensRequest { read }, ask).await?.tokens)
}

pub(crate) struct Lifetime {
    pub(crate) token_id: String,
    pub(crate) principal: String,
    pub(crate) left_seconds: u64,
    pub(crate) total_seconds: u64,
}

/// Returns the lifetimes of programs' tokens, or none if the caller may not list them.
pub(crate) async fn lifetimes(mesh: &Mesh) -> Vec<Lifetime> {
    let local = ReadOptions { consistency: ReadConsistency::Local.into(), ..<_>::default() };
    let tokens = fetch(Some(local), mesh).await.unwrap_or_default().into_iter();
    let lifetime = |token: ApiToken| Lifetime {
        left_seconds: token.expires_ms.saturating_sub(wall_ms()) / 1_000,
        total_seconds: token.expires_ms.saturating_sub(token.created_ms) / 1_000,
        token_id: token.token_id,
        principal: token.principal,
    };
    tokens.filter(|token| token.kind() == ApiTokenKind::Program).map(lifetime).collect()
}

pub(crate) async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let mut tokens = fetch(read.options(), mesh).await?;
    tokens.sort_by_key(|token| (token.kind, token.principal.clone(), token.created_ms));
    let row = |token: &ApiToken| {
        vec![
            token.token_id.clone(),
            kind_name(token).into(),
            token.principal.clone(),
            moment(token.expires_ms),
            token.created_by.clone(),
            or_dash(token.groups.join(",")),
        ]
    };
    let documents: Vec<_> = tokens.iter().map(document).collect();
    let rows: Vec<_> = tokens.iter().map(row).collect();
    printer.list(&documents, &["TOKEN", "KIND", "PRINCIPAL", "EXPIRES", "MADE BY", "GROUPS"], &rows)
}

/// Tells whether the id is that of an API token which the caller may revoke. It asks with a dry run, which
/// needs no right to list tokens.
pub(crate) async fn exists(id: &str, mesh: &Mesh) -> Result<bool> {
    let dry_run = WriteOptions { validate_only: true, ..<_>::default() };
    let Err(error) = revoke(id, Some(dry_run), mesh).await else { return Ok(true) };
    let means_no = ["FEATURE_LEVEL", "INVALID", "NOT_FOUND", "PERMISSION_DENIED"];
    match error.downcast_ref::<Refusal>() {
        Some(refusal) if means_no.iter().any(|reason| refusal.has_reason(reason)) => Ok(false),
        _ => Err(error),
    }
}

pub(crate) async fn revoke(
    id: &str,
    options: Option<WriteOptions>,
    mesh: &Mesh,
) -> Result<WriteResponse> {
    let ask = async |channel, request| ApiTokensClient::new(channel).revoke(request).await;
    mesh.call(RevokeApiTokenRequest { options, token_id: id.into() }, ask).await
}

fn kind_name(token: &ApiToken) -> &'static str {
    match token.kind() {
        ApiTokenKind::Program => "program",
        ApiTokenKind::Session => "session",
        ApiTokenKind::Login => "login",
        ApiTokenKind::Unspecified => "unknown",
    }
}

fn document(token: &ApiToken) -> Value {
    json!({
        "token_id": token.token_id,
        "kind": kind_name(token),
        "principal": token.principal,
        "groups": token.groups,
        "created_ms": token.created_ms,
        "expires_ms": token.expires_ms,
        "created_by": token.created_by,
    })
}
