//! Signatures of the Standard Webhooks specification.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The minimum that the specification allows.
pub const SECRET_BYTES_MIN: usize = 24;

/// Reads a secret in base64, with or without `whsec_`.
pub fn key(secret: &str) -> Option<hmac::Key> {
    let secret = STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret)).ok()?;
    (secret.len() >= SECRET_BYTES_MIN).then(|| hmac::Key::new(hmac::HMAC_SHA256, &secret))
}

fn content(id: &str, timestamp: u64, body: &[u8]) -> Vec<u8> {
    [format!("{id}.{timestamp}.").as_bytes(), body].concat()
}

/// Returns the value of `webhook-signature`.
pub fn sign(keys: &[hmac::Key], id: &str, timestamp: u64, body: &[u8]) -> String {
    let content = content(id, timestamp, body);
    let signature = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, &content)));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

/// Returns whether one of the keys made one of the signatures. The caller checks the timestamp's age.
pub fn verify(keys: &[hmac::Key], id: &str, timestamp: u64, body: &[u8], header: &str) -> bool {
    let content = content(id, timestamp, body);
    let tags = header.split(' ').filter_map(|one| STANDARD.decode(one.strip_prefix("v1,")?).ok());
    tags.take(4).any(|tag| keys.iter().any(|key| hmac::verify(key, &content, &tag).is_ok()))
}
