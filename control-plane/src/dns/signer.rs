//! Signs answers (DNSSEC, RFC 4033 to 4035) with one key, the same on all nodes (ECDSA P-256,
//! RFC 6605).
//!
//! Answers change with the POPs, so they are signed when they are given. All signatures of an hour have the
//! same times: equal records are equal data to sign, and that is done once. The clock and the choice of what
//! is signed (`answer`) are deliberately elsewhere.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use hickory_proto::dnssec::crypto::EcdsaSigningKey;
use hickory_proto::dnssec::rdata::sig::SigInput;
use hickory_proto::dnssec::rdata::{DNSKEY, DNSSECRData, DS, RRSIG};
use hickory_proto::dnssec::{Algorithm, DigestType, DnsSecError, SigningKey, TBS};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType, SerialNumber};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use sha2::{Digest, Sha256};

use crate::problem::Problem;

/// Signatures begin to be valid an hour before theirs, and end a day after it: clocks differ.
const HOUR: u64 = 3_600;
const DAY: u64 = 86_400;
/// A kept signature takes 150 bytes. The limit covers all that a hundred POPs come to in all regions.
const KEPT_MAX: usize = 16_384;

pub struct Signer {
    key: EcdsaSigningKey,
    zone: Name,
    dnskey: DNSKEY,
    tag: u16,
    made: Mutex<SignatureCache>,
}

/// The signatures of one hour, by the hash of what they sign.
#[derive(Default)]
struct SignatureCache {
    hour: u64,
    signatures: BTreeMap<[u8; 32], Vec<u8>>,
}

impl Signer {
    /// Loads the key from a file with a private key; `field` is what named the file.
    pub fn load(field: &str, path: &Path, zone: &Name) -> Result<Self, Problem> {
        let problem = |what: &str, error: &dyn fmt::Display| {
            let fix = "use the file that `meshctl dns keygen` wrote (PKCS#8 in PEM, ECDSA P-256)";
            Problem::new(field, format!("{} {what} ({error})", path.display()), fix)
        };
        let pem = mesh_host::input::Limit::DOCUMENT.read(path);
        let pem = pem.map_err(|error| problem("cannot be read", &error))?;
        let der = PrivateKeyDer::from_pem_slice(&pem);
        let der = der.map_err(|error| problem("holds no private key", &error))?;
        Self::new(&der, zone).map_err(|error| problem("holds no key of the required type", &error))
    }

    fn new(der: &PrivateKeyDer<'_>, zone: &Name) -> Result<Self, DnsSecError> {
        let key = EcdsaSigningKey::from_key_der(der, Algorithm::ECDSAP256SHA256)?;
        let dnskey = DNSKEY::from_key(&key.to_public_key()?);
        let tag = dnskey.calculate_key_tag()?;
        let zone = zone.clone();
        Ok(Self { key, zone, dnskey, tag, made: Mutex::default() })
    }

    /// Returns the zone's record of it.
    pub const fn dnskey(&self) -> &DNSKEY {
        &self.dnskey
    }

    /// Returns the parent zone's record of it.
    pub fn ds(&self) -> Result<DS, DnsSecError> {
        DS::from_key(&self.key.to_public_key()?, &self.zone, DigestType::SHA256)
    }

    /// Returns a signature of each set of records with the same name and type, at this time (Unix, in
    /// seconds). Should one fail, resolvers reject that set, and ask another server.
    pub fn sign(&self, records: &[Record], now: u64) -> Vec<Record> {
        let mut sets: BTreeMap<(&Name, RecordType), Vec<&Record>> = BTreeMap::new();
        for record in records {
            sets.entry((&record.name, record.record_type())).or_default().push(record);
        }
        sets.into_values().filter_map(|set| self.sign_set(set, now / HOUR)).collect()
    }

    fn sign_set(&self, mut set: Vec<&Record>, hour: u64) -> Option<Record> {
        // RFC 4034 §6.3 wants the records in this order, and each only once.
        set.sort();
        set.dedup();
        let first = *set.first()?;
        let name = &first.name;
        let begin = hour * HOUR;
        let input = SigInput {
            type_covered: first.record_type(),
            algorithm: Algorithm::ECDSAP256SHA256,
            num_labels: name.num_labels(),
            original_ttl: first.ttl,
            sig_expiration: serial(begin + HOUR + DAY),
            sig_inception: serial(begin.saturating_sub(HOUR)),
            key_tag: self.tag,
            signer_name: self.zone.clone(),
        };
        let data = TBS::from_input(name, DNSClass::IN, &input, set.into_iter()).ok()?;
        let rrsig = RRSIG::from_sig(input, self.signature(&data, hour)?);
        let data = RData::DNSSEC(DNSSECRData::RRSIG(rrsig));
        Some(Record::from_rdata(name.clone(), first.ttl, data))
    }

    fn signature(&self, data: &TBS, hour: u64) -> Option<Vec<u8>> {
        let made = || self.made.lock().unwrap_or_else(PoisonError::into_inner);
        let hash: [u8; 32] = Sha256::digest(data.as_ref()).into();
        if let Some(known) = made().signatures.get(&hash) {
            return Some(known.clone());
        }
        let signature = self.key.sign(data).ok()?;
        let mut made = made();
        if made.hour != hour || made.signatures.len() >= KEPT_MAX {
            *made = SignatureCache { hour, ..SignatureCache::default() };
        }
        made.signatures.insert(hash, signature.clone());
        Some(signature)
    }
}

/// Writes a new key to a file that is not there yet; `field` is what named the file.
pub fn create(field: &str, path: &Path) -> Result<(), Problem> {
    let problem = |what: String, fix| Problem::new(field, what, fix);
    if path.exists() {
        let what = format!("{} exists", path.display());
        return Err(problem(what, "choose another file; an existing key is never overwritten"));
    }
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256);
    let written = key
        .map_err(std::io::Error::other)
        .and_then(|key| mesh_host::files::write(path, key.serialize_pem().as_bytes(), 0o600));
    written.map_err(|error| {
        let what = format!("{} cannot be written ({error})", path.display());
        problem(what, "choose a writable directory")
    })
}

/// The secret is left out.
impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signer({} {})", self.zone, self.tag)
    }
}

/// Times are seconds that wrap (RFC 4034 §3.1.5).
#[expect(clippy::cast_possible_truncation, reason = "serial numbers wrap (RFC 1982)")]
fn serial(seconds: u64) -> SerialNumber {
    SerialNumber::new(seconds as u32)
}
