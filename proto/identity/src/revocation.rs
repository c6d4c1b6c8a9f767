//! The revocations that a process knows, and the check of certificates against them.

use std::sync::Arc;

use proto::identity::Identity;
use proto::revoked::Revoked;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Begins the serial numbers that hold the moment of the first issue.
const MARK: &[u8] = b"VXM1";
/// RFC 5280, 4.1.2.2.
const SERIAL_BYTES: usize = 20;

/// The serial number of a certificate for this public key.
pub fn serial_number(first_issued_ms: u64, public_key: &[u8]) -> Vec<u8> {
    let head = MARK.iter().copied().chain(first_issued_ms.to_be_bytes());
    head.chain(Sha256::digest(public_key)).take(SERIAL_BYTES).collect()
}

/// The owner of a presented certificate.
#[derive(Debug, Clone)]
pub struct Holder {
    /// Whom it names.
    pub identity: Arc<Identity>,
    /// When it was issued or, of a renewal, the first of its line; Unix time. Where the serial number
    /// does not say so, the beginning of its validity counts.
    pub first_issued_ms: u64,
}

impl Holder {
    /// Reads a certificate (DER) that TLS has verified; `None` if it names nobody.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let names = certificate.subject_alternative_name().ok()??;
        let identity = names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => Identity::parse_uri(uri).ok(),
            _ => None,
        })?;
        let valid_from = u64::try_from(certificate.validity().not_before.timestamp()).unwrap_or(0);
        let marked = certificate.raw_serial().strip_prefix(MARK).and_then(<[u8]>::first_chunk::<8>);
        let first_issued_ms =
            marked.map_or(valid_from.saturating_mul(1_000), |ms| u64::from_be_bytes(*ms));
        Some(Self { identity: Arc::new(identity), first_issued_ms })
    }

    /// Whether its certificate is among these.
    pub fn is_among(&self, revoked: &Revoked) -> bool {
        revoked.covers(&self.identity.principal(), self.first_issued_ms)
    }
}

/// The revocations of the moment, shared by all clones.
#[derive(Debug, Clone, Default)]
pub struct Revocations(watch::Sender<Revoked>);

impl Revocations {
    /// Puts these in force.
    pub fn publish(&self, revoked: &Revoked) {
        let changed = *self.0.borrow() != *revoked;
        if changed {
            self.0.send_replace(revoked.clone());
        }
    }

    /// Whether it is revoked now.
    pub fn cover(&self, holder: &Holder) -> bool {
        holder.is_among(&self.0.borrow())
    }

    /// Returns once it is revoked.
    pub async fn wait_for(self, holder: Holder) {
        let mut changes = self.0.subscribe();
        // It cannot fail while `self` holds a sender.
        let _ = changes.wait_for(|revoked| holder.is_among(revoked)).await;
    }
}
