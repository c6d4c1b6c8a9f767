//! The headers with which the proxies of a mesh authenticate each other.
//!
//! Each HMAC covers the header's name and the `Host` of the request. So a host without the key can neither relay
//! a probe to one that has it, nor reuse the probes that it gets.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;

use crate::route::Source;

/// On a request: the client's address, scheme and `Host`.
pub(crate) const FORWARDED: &str = "voxmesh-forwarded";
/// On a probe: a nonce.
pub(crate) const PROBE: &str = "voxmesh-probe";
/// On the response to a probe: the same nonce.
pub(super) const PROOF: &str = "voxmesh-proof";
const KEY_BYTES_MIN: usize = 16;

pub(crate) struct Key(hmac::Key);

impl Key {
    pub(crate) fn read(file: &Path) -> Result<Self> {
        let text = meshctl_client::text::read(file).context("forwarding_key")?;
        let secret = text.trim();
        ensure!(
            secret.len() >= KEY_BYTES_MIN,
            "forwarding_key: {} has fewer than {KEY_BYTES_MIN} characters: copy it from another \
             host that runs desk",
            file.display()
        );
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())))
    }

    pub(super) fn sign(&self, name: &'static str, host: &str, text: &str, headers: &mut HeaderMap) {
        let tag = hmac::sign(&self.0, message(name, host, text).as_bytes());
        // The text is always made of valid header values.
        if let Ok(value) = HeaderValue::try_from(format!("{} {text}", BASE64.encode(tag))) {
            headers.insert(name, value);
        }
    }

    /// Returns the signed text of a header.
    pub(super) fn verify<'a>(
        &self,
        name: &str,
        host: &str,
        headers: &'a HeaderMap,
    ) -> Option<&'a str> {
        let (tag, text) = headers.get(name)?.to_str().ok()?.split_once(' ')?;
        let tag = BASE64.decode(tag).ok()?;
        hmac::verify(&self.0, message(name, host, text).as_bytes(), &tag).ok().map(|()| text)
    }

    pub(crate) fn sign_source(&self, host: &str, source: &Source, headers: &mut HeaderMap) {
        let text = format!("{} {} {}", source.client, source.scheme, source.host);
        self.sign(FORWARDED, host, &text, headers);
    }

    pub(crate) fn verify_source(&self, host: &Authority, headers: &HeaderMap) -> Option<Source> {
        let mut words = self.verify(FORWARDED, host.as_str(), headers)?.split(' ');
        let client: IpAddr = words.next()?.parse().ok()?;
        let scheme = if words.next()? == "https" { "https" } else { "http" };
        Some(Source { client, scheme, host: words.next()?.parse().ok()? })
    }
}

pub(super) fn nonce() -> Result<String> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).ok().context("the system gives no random bytes")?;
    Ok(BASE64.encode(bytes))
}

fn message(name: &str, host: &str, text: &str) -> String {
    format!("{name}\n{host}\n{text}")
}
