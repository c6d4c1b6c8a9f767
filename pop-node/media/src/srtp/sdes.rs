//! Keys in session descriptions: `a=crypto` (RFC 4568).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};

use super::keys::Mki;
use super::{MasterKey, Profile};

/// One line may have this many keys beside the first.
const SPARES_MAX: usize = 15;
/// The limit is from RFC 4568 §6.1.
const MKI_BYTES_MAX: usize = 128;

/// An `a=crypto` line that we understand (RFC 4568 §9.1). `Display` shows the key, because it
/// writes the line of a description; `Debug` does not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Crypto {
    /// The tag says which line of the offer this is, or answers.
    pub tag: u32,
    /// The key belongs to whoever wrote the line.
    pub key: MasterKey,
}

impl Crypto {
    /// Returns the value of an `a=crypto` line; `None` if it is malformed, of an unknown profile, or asks for
    /// what we do not do (RFC 4568 §6.3.1: a line not understood is passed over).
    pub fn parse(value: &str) -> Option<Self> {
        let mut words = value.split_ascii_whitespace();
        let tag = words.next().filter(|tag| tag.len() <= 9)?.parse().ok()?;
        let profile = Profile::from_name(words.next()?)?;
        let mut keys = words.next()?.split(';').map(|text| parse_key(profile, text));
        // WSH only hints at a window.
        if words.any(|parameter| !parameter.starts_with("WSH=")) {
            return None;
        }
        let mut key = keys.next()??;
        for spare in keys {
            // Several keys in one line need identifiers of one length.
            let spare = spare?;
            let mki = key.mki.as_mut()?;
            if spare.identifier().len() != mki.bytes.len() || mki.spares.len() == SPARES_MAX {
                return None;
            }
            mki.spares.push(spare);
        }
        Some(Self { tag, key })
    }
}

/// `inline:KEY|2^20|1:4`: the lifetime and the identifier with its length may be left out.
fn parse_key(profile: Profile, text: &str) -> Option<MasterKey> {
    let mut parts = text.strip_prefix("inline:")?.split('|');
    let text = parts.next()?;
    let bytes = STANDARD.decode(text).or_else(|_| STANDARD_NO_PAD.decode(text)).ok()?;
    let mut key = MasterKey::new(profile, &bytes)?;
    if let Some((value, length)) = parts.find_map(|part| part.split_once(':')) {
        let value = value.parse::<u128>().ok()?.to_be_bytes();
        let length = length.parse::<usize>().ok().filter(|n| (1..=MKI_BYTES_MAX).contains(n))?;
        let digits = value.into_iter().skip_while(|byte| *byte == 0);
        let mut bytes = vec![0; length.checked_sub(digits.clone().count())?];
        bytes.extend(digits);
        key.mki = Some(Box::new(Mki { bytes, spares: Vec::new() }));
    }
    Some(key)
}

impl fmt::Display for Crypto {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = STANDARD.encode(self.key.bytes());
        write!(f, "{} {} inline:{key}", self.tag, self.key.profile().name())
    }
}
