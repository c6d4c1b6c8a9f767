//! Signs the login tokens of browsers and agents (ES256 JWTs), which `pop_core::token` verifies.

use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("not a P-256 private key in PEM (PKCS #8)")]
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

#[cfg(test)]
mod tests {
    use jsonwebtoken::DecodingKey;

    use super::*;

    #[test]
    fn a_saved_key_signs_what_its_public_key_verifies() {
        let key = SigningKey::generate().unwrap();
        let saved = SigningKey::from_pem(&key.to_pem()).unwrap();
        let token = saved.sign(&serde_json::json!({ "sub": "u17" })).unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        let verifies = |key: &SigningKey| {
            let point = proto::token_key::decode(&key.public_key()).unwrap();
            let key = DecodingKey::from_ec_der(&point);
            jsonwebtoken::crypto::verify(signature, message.as_bytes(), &key, Algorithm::ES256)
        };
        assert!(verifies(&key).unwrap());
        assert!(!verifies(&SigningKey::generate().unwrap()).unwrap());
    }

    #[test]
    fn a_key_of_another_kind_is_refused() {
        let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        for pem in [other.serialize_pem(), other.public_key_pem(), String::new()] {
            assert!(matches!(SigningKey::from_pem(&pem), Err(Error::BadKey)));
        }
    }
}
