//! Reads the PASSporTs of Identity headers (RFC 8224 §4.1, RFC 8225).

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::call::SipHeader;
use serde_json::Value;

use super::Failure;

const VALUE_BYTES_MAX: usize = 4 << 10;
const PASSPORTS_MAX: usize = 8;

/// What the signer knows of the caller (RFC 8588 §4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attestation {
    /// Its customer, who may use the number.
    A,
    /// Its customer.
    B,
    /// Only where the call came from.
    C,
}

impl Attestation {
    pub const fn name(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::B => "B",
            Self::C => "C",
        }
    }
}

/// A PASSporT whose signature is not checked yet. Numbers are digits.
#[derive(Clone)]
pub struct Passport {
    signed: String,
    signature: [u8; 64],
    pub(super) url: String,
    pub(super) attestation: Option<Attestation>,
    pub(super) orig: String,
    pub(super) dest: Vec<String>,
    /// The number that has forwarded the call.
    pub(super) div: Option<String>,
    pub(super) iat: u64,
}

impl std::fmt::Debug for Passport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Passport").field("iat", &self.iat).finish_non_exhaustive()
    }
}

impl Passport {
    /// Reads one value of an Identity header.
    pub fn parse(value: &str) -> Result<Self, Failure> {
        let (token, params) = value.split_once(';').unwrap_or((value, ""));
        let (signed, signature) = token.trim().rsplit_once('.').ok_or(Failure::Malformed)?;
        if signed == "." {
            return Err(Failure::Unsupported);
        }
        let parts = signed.split_once('.').filter(|_| value.len() <= VALUE_BYTES_MAX);
        let parts = parts.and_then(|(header, claims)| read_json(header).zip(read_json(claims)));
        let (header, claims) = parts.ok_or(Failure::Malformed)?;
        let extension = text(&header, "ppt");
        if text(&header, "alg") != Some("ES256")
            || !matches!(extension, None | Some("shaken" | "div"))
            || header.get("crit").is_some()
        {
            return Err(Failure::Unsupported);
        }
        let read = || {
            let url = text(&header, "x5u").filter(|url| info(params).is_none_or(|one| one == *url));
            let dest = claims.pointer("/dest/tn")?;
            let dest = dest.as_array().map_or(std::slice::from_ref(dest), Vec::as_slice);
            Some(Self {
                signed: signed.to_owned(),
                signature: decode(signature)?.try_into().ok()?,
                url: url.filter(|_| text(&header, "typ") == Some("passport"))?.to_owned(),
                attestation: match extension {
                    Some("shaken") => Some(read_attestation(&claims)?),
                    _ => None,
                },
                orig: digits(claims.pointer("/orig/tn")?)?,
                dest: dest.iter().filter_map(digits).collect(),
                div: match extension {
                    Some("div") => Some(digits(claims.pointer("/div/tn")?)?),
                    _ => None,
                },
                iat: claims.get("iat")?.as_u64()?,
            })
        };
        read().ok_or(Failure::Malformed)
    }

    /// Reads all values of the Identity headers among these.
    pub(super) fn parse_all(headers: &[SipHeader]) -> Vec<Result<Self, Failure>> {
        let lines = headers.iter().filter(|header| header.name.eq_ignore_ascii_case("Identity"));
        let lines: Vec<_> = lines.map(|header| String::from_utf8_lossy(&header.value)).collect();
        let values = lines.iter().flat_map(|line| {
            let mut is_in_url = false;
            line.split(move |letter| {
                is_in_url = letter == '<' || (is_in_url && letter != '>');
                letter == ',' && !is_in_url
            })
        });
        values.take(PASSPORTS_MAX).map(Self::parse).collect()
    }

    /// `key` is an uncompressed point of P-256.
    pub fn is_signed_by(&self, key: &[u8]) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key);
        key.verify(self.signed.as_bytes(), &self.signature).is_ok()
    }

    pub(super) fn is_for(&self, digits: &str) -> bool {
        self.dest.iter().any(|dest| dest == digits)
    }

    /// Two calls can have the same claims, but not the same `r`. Anybody can change `s` without the key.
    pub(super) fn id(&self) -> u64 {
        self.signature.first_chunk().copied().map_or(0, u64::from_be_bytes)
    }
}

fn decode(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()
}

fn read_json(part: &str) -> Option<Value> {
    serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object)
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

fn info(params: &str) -> Option<&str> {
    Some(params.split_once('<')?.1.split_once('>')?.0)
}

fn read_attestation(claims: &Value) -> Option<Attestation> {
    let name = text(claims, "attest").filter(|_| text(claims, "origid").is_some())?;
    [Attestation::A, Attestation::B, Attestation::C].into_iter().find(|one| one.name() == name)
}

/// Returns the canonical form of RFC 8224 §8.3, which not all signers write.
fn digits(number: &Value) -> Option<String> {
    let digits = number.as_str()?.replace(['+', '-', '.', '(', ')', ' '], "");
    (!digits.is_empty()).then_some(digits)
}
