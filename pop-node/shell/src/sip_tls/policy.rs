//! What the certificate of a trunk must prove. Each refusal is a sentence with its fix.

use std::net::IpAddr;
use std::sync::Arc;

use proto::control::{TlsOptions, Trunk};
use proto::profile::tls;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};

use super::Certificates;
use super::names::Subject;

/// The TLS options of a trunk, read once.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(super) options: TlsOptions,
    /// If there is none, the peer's address stands in.
    pub(super) names: Vec<String>,
    roots: Vec<CertificateDer<'static>>,
    pub(super) certificates: Arc<Certificates>,
}

impl PartialEq for Policy {
    fn eq(&self, other: &Self) -> bool {
        self.names == other.names && self.options == other.options
    }
}

impl Policy {
    pub(super) fn new(trunk: &Trunk, certificates: Arc<Certificates>) -> Self {
        let options = tls::of(trunk).cloned().unwrap_or_default();
        let roots = CertificateDer::pem_slice_iter(options.roots.as_bytes())
            .map_while(Result::ok)
            .collect();
        Self { names: tls::names(trunk).map(str::to_owned).collect(), options, roots, certificates }
    }

    /// Returns whether the trunk's TLS settings are unchanged.
    pub(super) fn is_of(&self, trunk: &Trunk) -> bool {
        *tls::of(trunk).unwrap_or(&TlsOptions::default()) == self.options
            && tls::names(trunk).eq(self.names.iter().map(String::as_str))
    }

    /// Checks a peer that we dialed.
    pub(super) fn verify_server(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        peer: IpAddr,
    ) -> Result<(), String> {
        self.check_certificate(leaf, self.verify_chain(leaf, rest), peer)
    }

    /// Checks a peer that dialed us. A server's certificate will do, since SIP peers use one for both roles.
    pub(super) fn verify_client(
        &self,
        chain: &[CertificateDer<'_>],
        peer: IpAddr,
    ) -> Result<(), String> {
        let none = "it presented no certificate; give it one, or set tls.mutual=false";
        let (leaf, rest) = chain.split_first().ok_or(none)?;
        let signed = self.verify_chain(leaf, rest).or_else(|error| {
            let provider = self.certificates.provider.clone();
            let verifier =
                WebPkiClientVerifier::builder_with_provider(self.authorities(), provider);
            verifier
                .build()
                .map_err(|_| error)?
                .verify_client_cert(leaf, rest, UnixTime::now())
                .map(|_| ())
        });
        self.check_certificate(leaf, signed, peer)
    }

    /// Roots of the trunk that cannot be read trust nobody: the system's never stand in for them.
    fn authorities(&self) -> Arc<RootCertStore> {
        if self.options.roots.is_empty() {
            return self.certificates.system_roots();
        }
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(self.roots.iter().cloned());
        Arc::new(store)
    }

    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        if self.roots.iter().any(|root| root.as_ref() == leaf.as_ref()) {
            return Ok(());
        }
        let algorithms = self.certificates.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.authorities(),
            rest,
            UnixTime::now(),
            algorithms,
        )
    }

    fn check_certificate(
        &self,
        leaf: &[u8],
        signed: Result<(), Error>,
        peer: IpAddr,
    ) -> Result<(), String> {
        let subject =
            Subject::read(leaf).ok_or("its certificate cannot be read; it needs a new one")?;
        if !subject.is_valid() {
            let state = subject.describe_validity();
            return Err(format!(
                "its certificate {state}; it needs a new one, or this POP's clock is wrong"
            ));
        }
        signed.map_err(|error| self.explain_chain(&error, &subject.issuer))?;
        let address = [peer.to_string()];
        let wanted = if self.names.is_empty() { address.as_slice() } else { &self.names };
        let is_covered = wanted.iter().any(|name| subject.covers(name));
        if wanted.iter().any(|name| subject.has(name)) || (is_covered && self.options.wildcards) {
            return Ok(());
        }
        let fix = match is_covered {
            true => "set tls.wildcards=true to accept that",
            false => {
                "if that is the right peer, put one of its names into tls.server_name or tls.names"
            }
        };
        Err(format!(
            "its certificate is for {}, not for {}; {fix}",
            subject.list_names(),
            wanted.join(" or ")
        ))
    }

    fn explain_chain(&self, error: &Error, issuer: &str) -> String {
        let whose = if self.options.roots.is_empty() { "this POP's system" } else { "tls.roots" };
        let problem = match error {
            _ if self.authorities().is_empty() => {
                format!("cannot be checked, as {whose} has no readable CA certificate")
            }
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => {
                format!("does not chain to a CA of {whose}, or a part of its chain is missing")
            }
            error => format!("is refused ({error})"),
        };
        let fix = "give its CA, or the certificate itself, as tls.roots=@FILE";
        format!("its certificate, signed by {issuer}, {problem}; {fix}")
    }
}
