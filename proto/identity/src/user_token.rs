//! Signs the login tokens of browsers and agents (ES256 JWTs), which `pop_core::token` verifies.

use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("not a P-256 private key in PEM")]
    BadKey,
    #[error("cannot generate a key: {0}")]
    Generate(rcgen::Error),
    #[error("cannot sign the token: {0}")]
    Sign(#[from] jsonwebtoken::errors::Error),
}

#[derive(Debug)]
pub struct SigningKey(KeyPair);

impl SigningKey {
    pub fn generate() -> Result<Self, Error> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map(Self).map_err(Error::Generate)
    }

    pub fn from_pem(pem: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem_and_sign_algo(pem, &PKCS_ECDSA_P256_SHA256);
        key.map(Self).map_err(|_| Error::BadKey)
    }

    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Returns the value for `phone.token_keys`.
    pub fn public_key(&self) -> String {
        proto::token_key::encode(self.0.public_key_raw())
    }

    pub fn sign(&self, claims: &serde_json::Value) -> Result<String, Error> {
        let key = EncodingKey::from_ec_der(self.0.serialized_der());
        Ok(jsonwebtoken::encode(&Header::new(Algorithm::ES256), claims, &key)?)
    }
}
