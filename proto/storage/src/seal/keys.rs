//! RSA keys, in the PEM files that `openssl genpkey` and `openssl pkey -pubout` write.

use std::fmt;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::{
    KeySize, OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
    PrivateDecryptingKey, PublicEncryptingKey,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesh_host::input::Limit;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{PrivatePkcs8KeyDer, SubjectPublicKeyInfoDer};
use sha2::{Digest as _, Sha256};

/// Names a pair of keys: the first bytes of the SHA-256 of the public one in DER.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyId(pub(super) [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// Seals, and opens nothing.
#[derive(Debug, Clone)]
pub struct PublicKey {
    key: PublicEncryptingKey,
    der: Vec<u8>,
}

impl PublicKey {
    fn new(key: PublicEncryptingKey) -> Result<Self> {
        let der = key.as_der()?.as_ref().to_vec();
        Ok(Self { key, der })
    }

    pub fn from_pem(pem: &str) -> Result<Self> {
        ensure!(
            !pem.contains("PRIVATE KEY"),
            "this is a private key: keep it, and give its public half (openssl pkey -pubout)"
        );
        let der = SubjectPublicKeyInfoDer::from_pem_slice(pem.as_bytes()).ok();
        let der = der.context("expected a key in PEM that begins with BEGIN PUBLIC KEY")?;
        let key = PublicEncryptingKey::from_der(der.as_ref()).ok();
        Self::new(key.context("expected an RSA key of 2048 to 8192 bits")?)
    }

    pub fn read(path: &Path) -> Result<Self> {
        let name = || format!("public key {}", path.display());
        let pem = Limit::DOCUMENT.read_to_string(path).with_context(name)?;
        Self::from_pem(&pem).with_context(name)
    }

    pub fn to_pem(&self) -> String {
        pem("PUBLIC KEY", &self.der)
    }

    pub fn id(&self) -> KeyId {
        KeyId(Sha256::digest(&self.der).first_chunk().copied().unwrap_or_default())
    }

    pub(super) fn encrypt(&self, secret: &[u8]) -> Option<Vec<u8>> {
        let key = OaepPublicEncryptingKey::new(self.key.clone()).ok()?;
        let mut room = vec![0; key.ciphertext_size()];
        Some(key.encrypt(&OAEP_SHA256_MGF1SHA256, secret, &mut room, None).ok()?.to_vec())
    }
}

/// Opens what its public half sealed.
#[derive(Debug, Clone)]
pub struct PrivateKey {
    key: PrivateDecryptingKey,
    public: PublicKey,
}

impl PrivateKey {
    fn new(key: PrivateDecryptingKey) -> Result<Self> {
        Ok(Self { public: PublicKey::new(key.public_key())?, key })
    }

    /// A new key of 3072 bits.
    pub fn generate() -> Result<Self> {
        Self::new(PrivateDecryptingKey::generate(KeySize::Rsa3072)?)
    }

    /// Writes a new key to `path` and its public half to [`Self::public_path`]. Neither may exist:
    /// to replace a key is to lose all that it sealed.
    pub fn create(path: &Path) -> Result<Self> {
        let public = Self::public_path(path);
        for path in [path, &public] {
            ensure!(!path.exists(), "{} exists: choose another name", path.display());
        }
        let key = Self::generate()?;
        write_new(path, &key.to_pem()?, 0o600)?;
        write_new(&public, &key.public.to_pem(), 0o644)?;
        Ok(key)
    }

    /// Gives `eu.key.pub` for `eu.key`.
    pub fn public_path(path: &Path) -> PathBuf {
        path.with_added_extension("pub")
    }

    pub fn from_pem(pem: &str) -> Result<Self> {
        let der = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).ok();
        let der = der.context("expected a key in PEM that begins with BEGIN PRIVATE KEY")?;
        let key = PrivateDecryptingKey::from_pkcs8(der.secret_pkcs8_der()).ok();
        Self::new(key.context("expected an RSA key of 2048 to 8192 bits")?)
    }

    pub fn read(path: &Path) -> Result<Self> {
        let name = || format!("private key {}", path.display());
        let pem = Limit::DOCUMENT.read_to_string(path).with_context(name)?;
        Self::from_pem(&pem).with_context(name)
    }

    pub fn to_pem(&self) -> Result<String> {
        Ok(pem("PRIVATE KEY", self.key.as_der()?.as_ref()))
    }

    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    pub(super) fn decrypt(&self, wrapped: &[u8]) -> Option<Vec<u8>> {
        let key = OaepPrivateDecryptingKey::new(self.key.clone()).ok()?;
        let mut room = vec![0; key.min_output_size()];
        Some(key.decrypt(&OAEP_SHA256_MGF1SHA256, wrapped, &mut room, None).ok()?.to_vec())
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

fn write_new(path: &Path, text: &str, mode: u32) -> Result<()> {
    let write = || {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        mesh_host::durable::sync_name(path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
