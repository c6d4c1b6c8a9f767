//! An authority for the first day: makes a mesh's CA and issues certificates from it.
//!
//! The mesh's name is the CA's organisation, so that issuing needs no further argument. Keys are
//! ECDSA P-256, files of keys are readable by their owner only. Existing files are never replaced
//! unless asked.

mod authority;
pub mod signer;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use authority::{Authority, SignError, VerifiedCsr};
use mesh_host::files;
use mesh_identity::revocation::serial_number;
use proto::identity::{Identity, Kind};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::clock::wall_ms;
use crate::problem::Problem;

const CA_VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Validity begins this much before now: clocks of a fleet differ.
const BACKDATE: Duration = Duration::from_secs(300);
/// A leaf is valid for this many days by default.
pub const LEAF_DAYS: u32 = 397;

#[derive(Debug, Clone)]
pub struct Request {
    pub kind: Kind,
    /// The POP id, node id, or operator's name.
    pub name: String,
    pub region: String,
    /// Addresses for clients that verify those instead of our names.
    pub ips: Vec<IpAddr>,
    pub days: u32,
    pub force: bool,
}

impl Default for Request {
    fn default() -> Self {
        let name = String::new();
        let region = String::new();
        Self { kind: Kind::Pop, name, region, ips: Vec::new(), days: LEAF_DAYS, force: false }
    }
}

#[derive(Debug, Clone)]
pub struct IssuedCertificate {
    pub identity: Identity,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Makes the authority of a mesh: `ca.pem` and `ca.key` in `dir`.
pub fn init(mesh: &str, dir: &Path) -> Result<PathBuf, Problem> {
    Identity::new(mesh, "x", Kind::Operator, "x").map_err(|error| {
        Problem::new("--mesh", format!("{error}"), "choose a name like \"demo\"")
    })?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::OrganizationName, mesh);
    params.distinguished_name.push(DnType::CommonName, format!("{mesh} mesh authority"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    validity(&mut params, CA_VALIDITY);
    let key = KeyPair::generate().map_err(failed)?;
    let cert = params.self_signed(&key).map_err(failed)?;
    create_dir(dir)?;
    let (cert_path, key_path) = (dir.join("ca.pem"), dir.join("ca.key"));
    refuse_existing(
        &[&cert_path, &key_path],
        "choose another --out; an existing CA is never overwritten",
    )?;
    write(&key_path, key.serialize_pem().as_bytes(), 0o600)?;
    write(&cert_path, cert.pem().as_bytes(), 0o644)?;
    Ok(cert_path)
}

/// Issues a certificate from the authority in `ca`, into `out`, with a copy of `ca.pem`.
pub fn issue(ca: &Path, request: &Request, out: &Path) -> Result<IssuedCertificate, Problem> {
    let (ca_pem, issuer) = authority(ca)?;
    let der = CertificateDer::from_pem_slice(ca_pem.as_bytes()).unwrap_or(Vec::new().into());
    let mesh = mesh_of(&der)?;
    let identity =
        Identity::new(&mesh, &request.region, request.kind, &request.name).map_err(|error| {
            let what = format!("\"{}\" or --region \"{}\": {error}", request.name, request.region);
            Problem::new("--name", what, "use names such as \"fra1\" and \"eu\"")
        })?;
    if request.kind == Kind::Control && !request.name.parse::<u64>().is_ok_and(|id| id > 0) {
        let what = format!("is \"{}\"", request.name);
        return Err(Problem::new(
            "--name",
            what,
            "a control node's name is its node.id, 1 or more",
        ));
    }
    let stem = stem(request)?;
    create_dir(out)?;
    let (cert_path, key_path) = (out.join(format!("{stem}.pem")), out.join(format!("{stem}.key")));
    if !request.force {
        refuse_existing(
            &[&cert_path, &key_path],
            "choose another --out, or --force to replace it",
        )?;
    }
    let key = KeyPair::generate().map_err(failed)?;
    let params = leaf_params(
        &identity,
        &request.ips,
        request.days,
        serial_number(wall_ms(), key.public_key_raw()),
    )
    .map_err(failed)?;
    let cert = params.signed_by(&key, &issuer).map_err(failed)?;
    write(&key_path, key.serialize_pem().as_bytes(), 0o600)?;
    write(&cert_path, cert.pem().as_bytes(), 0o644)?;
    let ca_copy = out.join("ca.pem");
    if !ca_copy.exists() {
        write(&ca_copy, ca_pem.as_bytes(), 0o644)?;
    }
    Ok(IssuedCertificate { identity, cert: cert_path, key: key_path })
}

/// Returns a new key and its certificate from the authority in `ca`, in one text, as renewal keeps them.
pub fn issue_text(ca: &Path, identity: &Identity, days: u32) -> Result<String, Problem> {
    let (_, issuer) = authority(ca)?;
    let key = KeyPair::generate().map_err(failed)?;
    let params = leaf_params(identity, &[], days, serial_number(wall_ms(), key.public_key_raw()))
        .map_err(failed)?;
    let cert = params.signed_by(&key, &issuer).map_err(failed)?;
    Ok(format!("{}{}", key.serialize_pem(), cert.pem()))
}

/// Returns a key and a self-signed certificate for a web server at `host`, as PEM. It has no rights in the mesh.
pub fn self_signed(host: &str) -> Result<String, Problem> {
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = CertificateParams::new([host.to_owned()]).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, host);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    validity(&mut params, Duration::from_secs(u64::from(LEAF_DAYS) * 86_400));
    let cert = params.self_signed(&key).map_err(failed)?;
    Ok(format!("{}{}", key.serialize_pem(), cert.pem()))
}

/// Returns the name of the files, without extension. Those of the authority and of control nodes are theirs.
fn stem(request: &Request) -> Result<String, Problem> {
    let name = &request.name;
    match request.kind {
        Kind::Control => Ok(format!("control-{name}")),
        Kind::Operator | Kind::Pop | Kind::Service
            if name == "ca" || name.starts_with("control-") =>
        {
            let what = format!("is \"{name}\", which is reserved for other certificate files");
            Err(Problem::new("--name", what, "choose a name other than \"ca\" and \"control-…\""))
        }
        Kind::Operator | Kind::Pop | Kind::Service | Kind::User => Ok(name.clone()),
    }
}

fn leaf_params(
    identity: &Identity,
    ips: &[IpAddr],
    days: u32,
    serial: Vec<u8>,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(identity.dns_names())?;
    params.distinguished_name.push(DnType::CommonName, identity.principal());
    params.subject_alt_names.push(SanType::URI(identity.to_uri().try_into()?));
    params.subject_alt_names.extend(ips.iter().copied().map(SanType::IpAddress));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    params.serial_number = Some(serial.into());
    params.use_authority_key_identifier_extension = true;
    validity(&mut params, Duration::from_secs(u64::from(days) * 86_400));
    Ok(params)
}

fn validity(params: &mut CertificateParams, length: Duration) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = Duration::from_secs(now.as_secs());
    params.not_before = date_time_ymd(1970, 1, 1) + now.saturating_sub(BACKDATE);
    params.not_after = date_time_ymd(1970, 1, 1) + now.saturating_add(length);
}

fn authority(dir: &Path) -> Result<(String, Issuer<'static, KeyPair>), Problem> {
    let fix = "set --ca to the directory that `meshctl pki init` wrote";
    let read = |name: &str| {
        let path = dir.join(name);
        mesh_host::text::read(&path).map_err(|error| {
            Problem::new("--ca", format!("{} cannot be read ({error})", path.display()), fix)
        })
    };
    let cert = read("ca.pem")?;
    let key = read("ca.key")?;
    let unusable = |error: rcgen::Error| {
        Problem::new("--ca", format!("{} holds no CA certificate ({error})", dir.display()), fix)
    };
    let key = KeyPair::from_pem(&key).map_err(unusable)?;
    let issuer = Issuer::from_ca_cert_pem(&cert, key).map_err(unusable)?;
    Ok((cert, issuer))
}

fn mesh_of(der: &CertificateDer<'_>) -> Result<String, Problem> {
    let certificate = X509Certificate::from_der(der).ok();
    let mesh = certificate.and_then(|(_, certificate)| {
        let name = certificate.subject().iter_organization().next()?;
        name.as_str().ok().map(str::to_owned)
    });
    mesh.ok_or_else(|| {
        let what = "ca.pem names no mesh (its subject has no organisation)";
        Problem::new("--ca", what, "create the CA with `meshctl pki init`")
    })
}

fn create_dir(dir: &Path) -> Result<(), Problem> {
    mesh_host::durable::create_dir(dir, 0o777).map_err(|error| {
        let what = format!("{} cannot be created ({error})", dir.display());
        Problem::new("--out", what, "choose a writable directory")
    })
}

fn refuse_existing(paths: &[&Path], fix: &str) -> Result<(), Problem> {
    match paths.iter().find(|path| path.exists()) {
        None => Ok(()),
        Some(path) => Err(Problem::new("--out", format!("{} exists", path.display()), fix)),
    }
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), Problem> {
    files::write(path, bytes, mode).map_err(|error| {
        let what = format!("{} cannot be written ({error})", path.display());
        Problem::new("--out", what, "choose a writable directory")
    })
}

fn failed(error: rcgen::Error) -> Problem {
    Problem::new(
        "certificate",
        format!("cannot be created ({error})"),
        "report this as a bug, with the command that you ran",
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn files_are_named_after_their_owner_and_keys_are_private() {
        let dir = tempfile::tempdir().unwrap();
        let (ca, out) = (dir.path().join("ca"), dir.path().join("out"));
        init("demo", &ca).unwrap();
        let request = Request { kind: Kind::Control, name: "1".into(), ..Request::default() };
        let request = Request { region: "eu".into(), ..request };
        let issued = issue(&ca, &request, &out).unwrap();
        assert_eq!(issued.cert, out.join("control-1.pem"));
        assert_eq!(issued.identity.mesh, "demo");
        assert!(out.join("ca.pem").exists() && !out.join("ca.key").exists());
        for key in [issued.key.clone(), ca.join("ca.key")] {
            assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600);
        }
        let error = issue(&ca, &request, &out).unwrap_err().to_string();
        assert!(error.contains("exists") && error.contains("--force"), "{error}");
        issue(&ca, &Request { force: true, ..request }, &out).unwrap();
    }

    #[test]
    fn an_authority_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        init("demo", dir.path()).unwrap();
        assert!(init("demo", dir.path()).unwrap_err().to_string().contains("ca.pem exists"));
    }

    #[test]
    fn bad_names_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert!(init("De mo", dir.path()).is_err());
        init("demo", dir.path()).unwrap();
        let request = Request { region: "eu".into(), ..Request::default() };
        let bad = [
            (Kind::Pop, "FRA"),
            (Kind::Pop, "ca"),
            (Kind::Operator, "ca"),
            (Kind::Operator, "control-1"),
            (Kind::Control, "one"),
            (Kind::Control, "0"),
        ];
        for (kind, name) in bad {
            let request = Request { kind, name: name.into(), force: true, ..request.clone() };
            let error = issue(dir.path(), &request, dir.path()).unwrap_err().to_string();
            assert!(error.starts_with("--name "), "{error}");
        }
        let error = issue(Path::new("/nowhere"), &request, dir.path()).unwrap_err().to_string();
        assert!(error.starts_with("--ca /nowhere/ca.pem cannot be read"), "{error}");
    }
}
