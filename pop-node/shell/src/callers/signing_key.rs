//! The key that signs this POP's calls. It is a file on the POP, and never reaches the control plane.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use pop_core::stir::{Certificate, Signer};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject as _;

const RENEW_WITHIN_S: u64 = 14 * 24 * 3_600;

#[derive(Clone)]
pub(super) struct SigningKey {
    pair: Arc<EcdsaKeyPair>,
    pub(super) certificate_url: String,
}

impl SigningKey {
    pub(super) fn load(path: &Path, certificate_url: &str) -> Result<Self> {
        let read = || {
            let der = PrivateKeyDer::from_pem_slice(&std::fs::read(path)?)?;
            EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, der.secret_der())
                .map_err(|_| anyhow!("it has another kind of key"))
        };
        let pair = read().with_context(|| {
            format!(
                "[stir] key {} must hold a P-256 key in PEM, without a password",
                path.display()
            )
        })?;
        Ok(Self { pair: Arc::new(pair), certificate_url: certificate_url.to_owned() })
    }

    pub(super) fn to_signer(&self) -> Signer {
        let pair = self.pair.clone();
        let sign = move |message: &[u8]| {
            pair.sign(&SystemRandom::new(), message).ok().map(|made| made.as_ref().to_vec())
        };
        Signer { certificate_url: self.certificate_url.clone(), sign: Arc::new(sign) }
    }

    /// Returns why verifiers would refuse, or soon refuse, the certificate that is published for this key.
    pub(super) fn find_fault(&self, published: Option<Certificate>, unix_s: u64) -> Option<String> {
        let Some(certificate) = published else { return Some("is not a certificate".into()) };
        let left_s = certificate.not_after_s.saturating_sub(unix_s);
        Some(match left_s {
            _ if certificate.key != self.pair.public_key().as_ref() => "is of another key".into(),
            _ if certificate.numbers.is_empty() => "has no TNAuthList".into(),
            0 => "has expired".into(),
            1..RENEW_WITHIN_S => format!("expires in {} hours", left_s / 3_600),
            _ => return None,
        })
    }
}
