//! One AES-256-GCM key. Each sealed value is bound to a context that names its row, so it cannot be moved to another.

use anyhow::{Result, anyhow};
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Key(pub(super) [u8; 32]);

impl Key {
    pub fn generate() -> Result<Self> {
        super::random().map(Self)
    }

    pub(super) fn derive(secret: &[u8], purpose: &str) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), purpose.as_bytes());
        Self(tag.as_ref().first_chunk().copied().unwrap_or_default())
    }

    pub(super) fn for_hashing(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.0)
    }

    fn cipher(&self) -> Result<RandomizedNonceKey> {
        RandomizedNonceKey::new(&AES_256_GCM, &self.0).map_err(|_| anyhow!("the key is not valid"))
    }

    /// Returns the ciphertext, its tag and its nonce.
    pub fn seal_bytes(&self, context: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = self.cipher()?.seal_in_place_append_tag(Aad::from(context), &mut bytes);
        bytes.extend(nonce.map_err(|_| anyhow!("cannot encrypt"))?.as_ref());
        Ok(bytes)
    }

    pub fn open_bytes(&self, context: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let wrong =
            |_| anyhow!("{context} cannot be decrypted: the key is wrong, or the data was changed");
        let nonce = bytes.split_off(bytes.len().saturating_sub(NONCE_LEN));
        let nonce = Nonce::try_assume_unique_for_key(&nonce).map_err(wrong)?;
        let length = self
            .cipher()?
            .open_in_place(nonce, Aad::from(context), &mut bytes)
            .map_err(wrong)?
            .len();
        bytes.truncate(length);
        Ok(bytes)
    }

    pub(super) fn seal_base64(&self, context: &str, bytes: Vec<u8>) -> Result<String> {
        Ok(BASE64.encode(self.seal_bytes(context, bytes)?))
    }

    pub(super) fn open_base64(&self, context: &str, sealed: &str) -> Result<Vec<u8>> {
        self.open_bytes(context, BASE64.decode(sealed)?)
    }

    pub fn seal(&self, context: &str, value: &impl Serialize) -> Result<String> {
        self.seal_base64(context, serde_json::to_vec(value)?)
    }

    pub fn open<T: DeserializeOwned>(&self, context: &str, sealed: &str) -> Result<T> {
        parse(context, &self.open_base64(context, sealed)?)
    }
}

pub(super) fn parse<T: DeserializeOwned>(context: &str, json: &[u8]) -> Result<T> {
    // An error of serde would quote the value.
    serde_json::from_slice(json)
        .map_err(|_| anyhow!("{context} has an unknown format: upgrade desk"))
}
