//! `meshctl pki revoke` and `pki revoked`

use std::time::SystemTime;

use anyhow::{Result, ensure};
use clap::Args;
use control_core::level::REVOKING_APP_TOKENS;
use control_plane::tls::Credentials;
use meshctl_client::members::feature_level;
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh};
use meshctl_client::table::{Printer, note, or_dash};
use meshctl_client::values::Read;
use meshctl_client::write::{Write, options};
use proto::control::access_client::AccessClient;
use proto::control::{ListAccessRequest, Revocation, RevokeRequest};
use proto::identity::CHILD_SUFFIX;
use serde_json::json;

#[derive(Args)]
pub(crate) struct Revoke {
    /// Principal, such as operator/anna, service/portal, user/anna@example.com, pop/fra1 or control/2
    principal: String,
    /// Reason, shown by `pki revoked`
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    /// Allow revoking your own certificates; use `pki issue` to regain access
    #[arg(long)]
    myself: bool,
    #[command(flatten)]
    write: Write,
}

pub(crate) async fn run(revoke: Revoke, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Revoke { principal, reason, myself, write } = revoke;
    let own = Credentials::load(mesh.files())?.check(SystemTime::now())?.principal();
    ensure!(
        myself || own != principal,
        "{own} is your own identity, and you would need the CA key to regain access: add --myself \
         to confirm"
    );
    // The level only rises, so it is read first.
    let keeps_tokens = principal.starts_with("service/") && keeps_app_tokens(mesh).await;
    let request = RevokeRequest { options: options(&write), principal: principal.clone(), reason };
    let ask = async |channel, request| AccessClient::new(channel).revoke(request).await;
    let revision = mesh.call(request, ask).await?.header.unwrap_or_default().revision;
    let parent = principal.strip_suffix(CHILD_SUFFIX).filter(|name| name.starts_with("pop/"));
    let warning = parent.map_or_else(String::new, |parent| {
        format!("\nThis does not stop a POP's child, which uses its certificate: revoke {parent}")
    });
    let sentence = format!(
        "all certificates that {principal} has are revoked as of revision {revision}; one that is \
         issued from now on has the same roles{warning}"
    );
    let sentence = if principal.starts_with("user/") {
        format!(
            "all sessions and tokens of {principal} are revoked as of revision {revision}; to prevent a \
             new login, disable the account at the identity provider"
        )
    } else {
        sentence
    };
    printer.done(&json!({ "revoked": principal, "revision": revision }), &sentence)?;
    if keeps_tokens {
        note(&format!(
            "below feature level {REVOKING_APP_TOKENS}, the app tokens of {principal} stay valid; end \
             them with: meshctl apps tokens revoke ID"
        ));
    }
    Ok(())
}

/// Also true if the caller may not read the feature level.
async fn keeps_app_tokens(mesh: &Mesh) -> bool {
    feature_level(mesh).await.is_none_or(|level| level < REVOKING_APP_TOKENS)
}

pub(crate) async fn list(read: Read, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let request = ListAccessRequest { read: read.options(), consistency: 0 };
    let ask = async |channel, request| {
        AccessClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    let mut documents = Vec::new();
    let mut rows = Vec::new();
    for revocation in mesh.call(request, ask).await?.revocations {
        let Revocation { principal, revoked_ms, revoked_by, reason, .. } = revocation;
        documents.push(json!({
            "principal": principal,
            "revoked_ms": revoked_ms,
            "revoked_by": revoked_by,
            "reason": reason,
        }));
        let at = jiff::Timestamp::from_millisecond(revoked_ms.try_into()?)?;
        rows.push(vec![principal, format!("{at:.0}"), revoked_by, or_dash(reason)]);
    }
    printer.list(&documents, &["PRINCIPAL", "REVOKED", "BY", "REASON"], &rows)
}
