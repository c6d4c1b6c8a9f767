//! Sealed files: written with a public key, read only with its private half.
//!
//! | bytes | what |
//! |---|---|
//! | 8 | `VXSEAL01` |
//! | 8 | the [`KeyId`] of the public key |
//! | 2 | the length of the next field, big-endian |
//! | n | a Tink keyset with the file's own key, encrypted by RSA-OAEP with SHA-256 |
//! | rest | the content as Tink's `AES256_GCM_HKDF_4KB`; its associated data is the *context* |
//!
//! The context says what a file is, so that none can pass for another.
//!
//! Deliberately not here: who wrote a file. Anybody who has the public key can seal.

use std::io::{self, Read as _, Write as _};

mod keys;
mod stream;
#[cfg(test)]
mod tests;

pub use keys::{KeyId, PrivateKey, PublicKey};
pub use stream::{Opener, Sealer, whole_segments};

const MAGIC: &[u8; 8] = b"VXSEAL01";

/// Why a file does not open. It comes inside an [`io::Error`]: see [`UnsealError::of`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    #[error("it is not a sealed file")]
    NotSealed,
    #[error("it was sealed with the key {0}: give the private half of that key")]
    OtherKey(KeyId),
    #[error("it was changed or renamed after it was sealed")]
    Changed,
    /// All that was read before is as it was sealed.
    #[error("its end is missing")]
    Cut,
}

impl UnsealError {
    /// `None` if the error is one of the disk or the network.
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl From<UnsealError> for io::Error {
    fn from(broken: UnsealError) -> Self {
        Self::new(io::ErrorKind::InvalidData, broken)
    }
}

/// Is a file that begins with these bytes sealed? Eight are enough.
pub fn is_sealed(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// Seals what is in memory.
pub fn seal(key: &PublicKey, context: &[u8], content: &[u8]) -> io::Result<Vec<u8>> {
    let mut sealer = Sealer::new(key, context, Vec::new())?;
    sealer.write_all(content)?;
    sealer.finish()
}

/// Opens what is in memory with whichever of the keys fits.
pub fn open(keys: &[PrivateKey], context: &[u8], sealed: &[u8]) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    Opener::new(keys, context, sealed)?.read_to_end(&mut content)?;
    Ok(content)
}
