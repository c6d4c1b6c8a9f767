//! Unguessable names from a secret: branches, tags, Call-IDs.

use sha2::{Digest, Sha256};

use crate::sip::text::Text;

/// A counter is hashed with a secret (SHA-256), so tokens are unique and seeing some foretells no others.
#[derive(Debug)]
pub(super) struct Tokens {
    secret: u128,
    drawn: u64,
}

impl Tokens {
    pub(super) const fn new(secret: u128) -> Self {
        Self { secret, drawn: 0 }
    }

    /// A token has 16 hex digits.
    pub(super) fn draw(&mut self) -> String {
        self.drawn += 1;
        self.derive(&[b"draw", &self.drawn.to_be_bytes()])
    }

    /// Returns 16 hex digits that depend on nothing but the secret and `parts`: the same answer to the same
    /// request, without remembering it.
    pub(super) fn derive(&self, parts: &[&[u8]]) -> String {
        let mut hash = Sha256::new();
        hash.update(self.secret.to_be_bytes());
        for part in parts {
            hash.update(part.len().to_be_bytes());
            hash.update(part);
        }
        let first = hash.finalize().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        format!("{first:016x}")
    }

    pub(super) fn text(&mut self) -> Text {
        Text::from(self.draw())
    }
}
