//! The CA inside a control node, which signs keys that were generated elsewhere.
//!
//! Only the key of a request (PKCS #10) is used, and its signature, which proves possession. The caller of
//! this module decides the certificate's identity.

use std::path::Path;

use proto::identity::Identity;
use rcgen::{CertificateSigningRequestParams, Issuer, KeyPair, PublicKeyData as _};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{leaf_params, mesh_of};
use crate::problem::Problem;

#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The request is not PKCS #10, or not signed by its own key.
    #[error("csr is not a certificate request (PKCS #10, DER) signed by its own key ({0})")]
    Request(rcgen::Error),
    #[error("the CA cannot sign ({0})")]
    Authority(rcgen::Error),
}

/// A key and the certificate of the mesh's authority that belongs to it.
pub struct Authority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    mesh: String,
}

/// A certificate signing request whose signature was verified.
pub struct VerifiedCsr(CertificateSigningRequestParams);

impl VerifiedCsr {
    pub fn read(csr: &[u8]) -> Result<Self, SignError> {
        let der = CertificateSigningRequestDer::from(csr);
        CertificateSigningRequestParams::from_der(&der).map(Self).map_err(SignError::Request)
    }

    /// Returns the SHA-256 of its key (SubjectPublicKeyInfo).
    pub fn key_sha256(&self) -> Vec<u8> {
        Sha256::digest(self.0.public_key.subject_public_key_info()).to_vec()
    }
}

impl Authority {
    /// Loads the certificate of `bundle` that belongs to `key`.
    pub fn load(bundle: &Path, key: &Path) -> Result<Self, Problem> {
        let read = |field: &str, path: &Path| {
            mesh_host::input::Limit::DOCUMENT.read_to_string(path).map_err(|error| {
                let what = format!("{} cannot be read ({error})", path.display());
                Problem::new(field, what, "correct the path, or let this user read it")
            })
        };
        let pair = KeyPair::from_pem(&read("ca.key", key)?).map_err(|error| {
            let what = format!("{} holds no private key ({error})", key.display());
            Problem::new("ca.key", what, "use the ca.key that `meshctl pki init` wrote")
        })?;
        let spki = pair.subject_public_key_info();
        let bundled = read("tls.ca", bundle)?;
        let mut certificates = CertificateDer::pem_slice_iter(bundled.as_bytes()).flatten();
        let own = certificates.find(|der| {
            X509Certificate::from_der(der).is_ok_and(|(_, c)| c.public_key().raw == spki)
        });
        let Some(certificate) = own else {
            let what = format!("{} does not match any certificate in tls.ca", key.display());
            let fix = "use the key of a CA in that file, or add its ca.pem there";
            return Err(Problem::new("ca.key", what, fix));
        };
        let unusable = |error: rcgen::Error| {
            let what = format!("{} is not a CA certificate ({error})", bundle.display());
            Problem::new("tls.ca", what, "use the ca.pem that `meshctl pki init` wrote")
        };
        let issuer = Issuer::from_ca_cert_der(&certificate, pair).map_err(unusable)?;
        let mesh = mesh_of(&certificate)?;
        Ok(Self { certificate, issuer, mesh })
    }

    pub fn mesh(&self) -> &str {
        &self.mesh
    }

    /// Returns its certificate, to be shown in handshakes.
    pub fn certificate(&self) -> CertificateDer<'static> {
        self.certificate.clone()
    }

    /// Returns a certificate for the key of `request`, as PEM.
    pub fn sign(
        &self,
        identity: &Identity,
        request: &VerifiedCsr,
        days: u32,
        first_issued_ms: u64,
    ) -> Result<String, SignError> {
        let serial = mesh_identity::revocation::serial_number(
            first_issued_ms,
            request.0.public_key.der_bytes(),
        );
        let params = leaf_params(identity, &[], days, serial).map_err(SignError::Authority)?;
        let signed = params.signed_by(&request.0.public_key, &self.issuer);
        Ok(signed.map_err(SignError::Authority)?.pem())
    }
}

#[cfg(test)]
mod tests {
    use proto::identity::Kind;
    use rcgen::CertificateParams;

    use super::super::init;
    use super::*;

    fn csr(key: &KeyPair) -> Vec<u8> {
        CertificateParams::default().serialize_request(key).unwrap().der().to_vec()
    }

    #[test]
    fn the_key_finds_its_certificate_among_two() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        init("demo", &old).unwrap();
        init("demo", &new).unwrap();
        let read = |path: &Path| std::fs::read_to_string(path.join("ca.pem")).unwrap();
        let bundle = dir.path().join("bundle.pem");
        std::fs::write(&bundle, read(&old) + &read(&new)).unwrap();
        let authority = Authority::load(&bundle, &new.join("ca.key")).unwrap();
        assert_eq!(authority.mesh(), "demo");
        let expected = Authority::load(&new.join("ca.pem"), &new.join("ca.key")).unwrap();
        assert_eq!(authority.certificate(), expected.certificate());
        let error = Authority::load(&old.join("ca.pem"), &new.join("ca.key")).err().unwrap();
        assert!(error.to_string().contains("does not match any certificate in tls.ca"), "{error}");
    }

    #[test]
    fn only_requests_with_a_proven_key_are_signed() {
        let dir = tempfile::tempdir().unwrap();
        init("demo", dir.path()).unwrap();
        let (bundle, key) = (dir.path().join("ca.pem"), dir.path().join("ca.key"));
        let authority = Authority::load(&bundle, &key).unwrap();
        let key = KeyPair::generate().unwrap();
        let mut request = csr(&key);
        let identity = Identity::new("demo", "eu", Kind::Pop, "fra1").unwrap();
        let pem = authority.sign(&identity, &VerifiedCsr::read(&request).unwrap(), 90, 7).unwrap();
        let leaf = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        assert_eq!(crate::tls::identity_of(&leaf).unwrap(), identity);
        assert_eq!(mesh_identity::revocation::Holder::of(&leaf).unwrap().first_issued_ms, 7);
        let last = request.len() - 1;
        request[last] ^= 1;
        assert!(matches!(VerifiedCsr::read(&request), Err(SignError::Request(_))));
        assert!(VerifiedCsr::read(b"nonsense").is_err());
    }
}
