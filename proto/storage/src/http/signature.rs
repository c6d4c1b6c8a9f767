//! Signatures of the Standard Webhooks specification, and the one that application nodes add.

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

/// Its key is the app's own secret, which POPs lack.
pub const NODE_HEADER: &str = "voxmesh-signature";

fn node_content(timestamp: u64, content: &[u8]) -> Vec<u8> {
    [format!("{timestamp}.").as_bytes(), content].concat()
}

/// Returns the value of [`NODE_HEADER`].
pub fn sign_as_node(secrets: &[String], timestamp: u64, content: &[u8]) -> String {
    let content = node_content(timestamp, content);
    let keys = secrets.iter().map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    let tags = keys.map(|key| format!(",v1={}", STANDARD.encode(hmac::sign(&key, &content))));
    format!("t={timestamp}{}", String::from_iter(tags))
}

/// Returns the timestamp of a [`NODE_HEADER`] that one of the secrets has made. The caller checks its age.
pub fn verify_node(secrets: &[String], content: &[u8], header: &str) -> Option<u64> {
    let mut fields = header.split(',');
    let timestamp = fields.next()?.strip_prefix("t=")?.parse().ok()?;
    let content = node_content(timestamp, content);
    let tags = fields.filter_map(|field| STANDARD.decode(field.strip_prefix("v1=")?).ok());
    let keys = secrets.iter().map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    let is_valid =
        |tag: Vec<u8>| keys.clone().any(|key| hmac::verify(&key, &content, &tag).is_ok());
    tags.take(4).any(is_valid).then_some(timestamp)
}
