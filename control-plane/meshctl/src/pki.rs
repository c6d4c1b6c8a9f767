//! `meshctl pki`

use std::io::{self, Write as _};

use anyhow::{Context, Result, bail};
use control_plane::config::TlsFiles;
use control_plane::pki::{self, Request};
use control_plane::tls::Credentials;
use mesh_host::files;
use proto::identity::Kind;
use serde_json::json;

use crate::cli::{Connection, KindArg, Pki};
use crate::connect::Mesh;
use crate::table::Printer;

/// Replaces the operator's own files; the key is new too.
pub(crate) async fn renew(mesh: &Mesh, printer: &Printer) -> Result<()> {
    let days_before = days_of(mesh.files())?;
    let mut failures = Vec::new();
    for (address, channel) in mesh.nodes_without_token() {
        let joined = match mesh_identity::renew::renew(channel).await {
            Ok(joined) => joined,
            Err(error) => {
                failures.push(format!("{address} ({error})"));
                continue;
            }
        };
        let TlsFiles { cert, key, .. } = mesh.files();
        // Each file holds both key and certificate, so an interruption between the writes leaves valid
        // pairs.
        for path in [key, cert] {
            files::write(path, joined.pem.as_bytes(), 0o600)
                .with_context(|| format!("{} cannot be written", path.display()))?;
        }
        let uri = joined.identity.to_uri();
        let days = days_of(mesh.files())?;
        if days < days_before {
            writeln!(
                io::stderr(),
                "meshctl: warning: the new certificate is valid for {days} days, the old one was for \
                 {days_before}: renew it again in time, raise [ca] days at {address}, or make one \
                 with `meshctl pki issue --days {days_before}`"
            )?;
        }
        let sentence =
            format!("{uri}: new key and certificate in {}, valid {days} days", cert.display());
        let document = json!({
            "identity": uri,
            "cert": cert,
            "key": key,
            "days": days,
            "days_before": days_before,
        });
        return printer.done(&document, &sentence);
    }
    bail!(
        "no control node renewed the certificate: {}: check that one has [ca] configured",
        failures.join(", ")
    )
}

/// Returns a certificate's total validity in days.
fn days_of(files: &TlsFiles) -> Result<i64> {
    let validity = Credentials::load(files)?.validity()?;
    Ok((validity.not_after - validity.not_before) / 86_400)
}

pub(crate) fn run(command: &Pki, connection: &Connection, printer: &Printer) -> Result<()> {
    match command {
        Pki::Init { mesh, out } => {
            let ca = pki::init(mesh, out)?;
            let sentence = format!(
                "authority of mesh \"{mesh}\": {} (give it to every node), and its ca.key beside \
                 (keep it offline)",
                ca.display()
            );
            printer.done(&json!({ "mesh": mesh, "ca": ca }), &sentence)
        }
        Pki::Issue { kind, name, region, ip, days, out, force } => {
            let ca = connection.ca.as_deref();
            let ca =
                ca.context("--ca is required: specify the directory from `meshctl pki init`")?;
            let kind = match kind {
                KindArg::Control => Kind::Control,
                KindArg::Operator => Kind::Operator,
                KindArg::Pop => Kind::Pop,
                KindArg::Service => Kind::Service,
            };
            let name = name.clone();
            let region = region.clone();
            let ips = ip.clone();
            let request = Request { kind, name, region, ips, days: *days, force: *force };
            let issued = pki::issue(ca, &request, out)?;
            let document = json!({
                "identity": issued.identity.to_uri(),
                "cert": issued.cert,
                "key": issued.key,
            });
            let uri = issued.identity.to_uri();
            let cert = issued.cert.display();
            let sentence = format!("{uri}: {cert}, {}, valid {days} days", issued.key.display());
            printer.done(&document, &sentence)
        }
        Pki::Renew | Pki::Revoke(_) | Pki::Revoked(_) => Ok(()), // These need the mesh.
    }
}
