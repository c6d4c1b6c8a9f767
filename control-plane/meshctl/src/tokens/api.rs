//! `meshctl tokens create --api` and `tokens list --api`

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use meshctl_client::api_tokens::{fetch, issue, revoke};
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::table::{Printer, note, or_dash};
use meshctl_client::values::{Read, moment};
use meshctl_client::write::{Write, new_request_id, options, options_of};
use proto::control::{ApiToken, ApiTokenKind, Binding, WriteOptions};
use serde_json::{Value, json};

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
        meshctl_client::roles::bind(binding, Some(options_of(write, new_request_id())), mesh)
            .await?;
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
