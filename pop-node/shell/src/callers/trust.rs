//! Validates the certificates of STIR signers against the configured trust anchors and revocation lists.
//!
//! SHAKEN's revocation list is an indirect one, whose signer is no CA (ATIS-1000080). So the operator names
//! the signer's certificate, and only its key counts.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use pop_core::stir::{Certificate, Failure};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::prelude::{CertificateRevocationList, X509Certificate, X509Extension};

use crate::config::StirConfig;

const TN_AUTH_LIST: &str = "1.3.6.1.5.5.7.1.26";
const CERTIFICATE_ISSUER: &str = "2.5.29.29";
const CHAIN_MAX: usize = 5;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Trust {
    anchors: Vec<TrustAnchor<'static>>,
    /// The issuer's name in DER, and the serial number.
    revoked: BTreeSet<(Vec<u8>, Vec<u8>)>,
    /// When each list is due to be replaced, in Unix seconds.
    pub(super) next_updates: Vec<(PathBuf, i64)>,
}

#[derive(Debug, thiserror::Error)]
#[error("no certificate in revocation_signers has signed it")]
pub(super) struct WrongSigner;

/// RFC 8226 defines no key purpose.
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Returns all objects of a PEM file, or the one of a DER file.
fn read_objects<T: PemObject + From<Vec<u8>>>(bytes: &[u8]) -> Result<Vec<T>> {
    const SEQUENCE: u8 = 0x30;
    let text = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let objects: Vec<T> = T::pem_slice_iter(text).collect::<Result<_, _>>()?;
    if objects.is_empty() && bytes.first() == Some(&SEQUENCE) {
        return Ok(vec![bytes.to_vec().into()]);
    }
    ensure!(!objects.is_empty(), "it has none in PEM or DER");
    Ok(objects)
}

fn read_file<T: PemObject + From<Vec<u8>>>(path: &Path) -> Result<Vec<T>> {
    read_objects(&std::fs::read(path)?)
}

fn find<'a>(extensions: &'a [X509Extension<'_>], oid: &str) -> Option<&'a [u8]> {
    extensions.iter().find(|one| one.oid.to_id_string() == oid).map(|one| one.value)
}

/// Returns the elements of a constructed value.
fn children(mut content: &[u8]) -> impl Iterator<Item = Any<'_>> {
    std::iter::from_fn(move || {
        let (rest, child) = Any::from_der(content).ok()?;
        content = rest;
        Some(child)
    })
}

/// Reads a TNAuthList (RFC 8226 §9).
fn read_numbers(extension: &[u8]) -> Vec<RangeInclusive<u64>> {
    let number = |value: Any<'_>| std::str::from_utf8(value.data).ok()?.parse::<u64>().ok();
    let read = |entry: Any<'_>| match entry.tag().0 {
        0 => Some(0..=u64::MAX),
        1 => {
            let mut range = children(children(entry.data).next()?.data);
            let first = number(range.next()?)?;
            Some(first..=first.checked_add(range.next()?.as_u64().ok()?.checked_sub(1)?)?)
        }
        2 => number(children(entry.data).next()?).map(|number| number..=number),
        _ => None,
    };
    children(extension).take(1).flat_map(|list| children(list.data)).filter_map(read).collect()
}

fn is_signed_by(list: &CertificateRevocationList<'_>, signer: &CertificateDer<'_>) -> bool {
    let Ok(signer) = EndEntityCert::try_from(signer) else { return false };
    let signed = list.tbs_cert_list.as_ref();
    let mut algorithms = webpki::ALL_VERIFICATION_ALGS.iter();
    algorithms.any(|one| signer.verify_signature(*one, signed, &list.signature_value.data).is_ok())
}

/// Reads the first certificate of a file, without validating it.
pub(super) fn read_leaf(file: &[u8]) -> Option<Certificate> {
    let chain = read_objects::<CertificateDer<'_>>(file).ok()?;
    let (_, leaf) = X509Certificate::from_der(chain.first()?).ok()?;
    Some(Certificate {
        key: leaf.public_key().subject_public_key.data.to_vec(),
        not_after_s: leaf.validity().not_after.timestamp().try_into().ok()?,
        numbers: find(leaf.extensions(), TN_AUTH_LIST).map(read_numbers).unwrap_or_default(),
    })
}

impl Trust {
    pub(super) fn load(config: &StirConfig) -> Result<Self> {
        let mut trust = Self::default();
        for path in &config.trust_anchors {
            trust.add_anchors(path).with_context(|| {
                format!("[stir] trust_anchors {} must hold root certificates", path.display())
            })?;
        }
        let mut signers = Vec::new();
        for path in &config.revocation_signers {
            signers.extend(read_file::<CertificateDer<'_>>(path).with_context(|| {
                format!("[stir] revocation_signers {} must hold certificates", path.display())
            })?);
        }
        for path in &config.revocation_lists {
            trust.add_revoked(path, &signers).with_context(|| {
                format!("[stir] revocation_lists {} must hold valid CRLs", path.display())
            })?;
        }
        Ok(trust)
    }

    fn add_anchors(&mut self, path: &Path) -> Result<()> {
        for certificate in read_file::<CertificateDer<'_>>(path)? {
            self.anchors.push(webpki::anchor_from_trusted_cert(&certificate)?.to_owned());
        }
        Ok(())
    }

    fn add_revoked(&mut self, path: &Path, signers: &[CertificateDer<'_>]) -> Result<()> {
        const DIRECTORY_NAME: u32 = 4;
        for der in read_file::<CertificateRevocationListDer<'_>>(path)? {
            let (_, list) =
                CertificateRevocationList::from_der(&der).map_err(|why| anyhow!("{why}"))?;
            ensure!(
                signers.is_empty() || signers.iter().any(|signer| is_signed_by(&list, signer)),
                WrongSigner
            );
            let mut issuer = list.issuer().as_raw();
            for entry in list.iter_revoked_certificates() {
                // The issuer of an entry is also that of the following ones (RFC 5280 §5.3.3).
                let names = find(entry.extensions(), CERTIFICATE_ISSUER).unwrap_or_default();
                let mut names = children(names).flat_map(|names| children(names.data));
                issuer =
                    names.find(|name| name.tag().0 == DIRECTORY_NAME).map_or(issuer, |n| n.data);
                self.revoked.insert((issuer.to_vec(), entry.raw_serial().to_vec()));
            }
            self.next_updates.extend(list.next_update().map(|at| (path.into(), at.timestamp())));
        }
        Ok(())
    }

    /// `file` has the signer's certificate, and then its intermediate ones.
    pub(super) fn validate(&self, file: &[u8], unix_s: u64) -> Result<Certificate, Failure> {
        let chain = read_objects::<CertificateDer<'_>>(file).unwrap_or_default();
        // A web server may answer with a page about an error.
        let (leaf, intermediates) = chain.split_first().ok_or(Failure::CertificateUnavailable)?;
        let parsed = EndEntityCert::try_from(leaf).ok().filter(|_| chain.len() <= CHAIN_MAX);
        let parsed = parsed.ok_or(Failure::Untrusted)?;
        let time = UnixTime::since_unix_epoch(Duration::from_secs(unix_s));
        let algorithms = webpki::ALL_VERIFICATION_ALGS;
        parsed
            .verify_for_usage(
                algorithms,
                &self.anchors,
                intermediates,
                time,
                AnyPurpose,
                None,
                None,
            )
            .map_err(|error| match error {
                webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. } => {
                    Failure::CertificateExpired
                }
                _ => Failure::Untrusted,
            })?;
        let is_revoked = |der: &CertificateDer<'_>| {
            X509Certificate::from_der(der).is_ok_and(|(_, one)| {
                self.revoked.contains(&(one.issuer().as_raw().to_vec(), one.raw_serial().to_vec()))
            })
        };
        if chain.iter().any(is_revoked) {
            return Err(Failure::Revoked);
        }
        read_leaf(file).ok_or(Failure::Untrusted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs openssl"]
    fn a_revocation_list_needs_the_signature_of_a_named_signer() {
        let dir = tempfile::tempdir().unwrap();
        let script = "printf '[ca]\\ndefault_ca=x\\n[x]\\ndatabase=index\\n' > ca.cnf; touch index
            new() { openssl req -x509 -nodes -subj /CN=pa -keyout $1.key -out $1.pem -newkey $2 $3 $4
              openssl ca -config ca.cnf -gencrl -crldays 1 -md sha256 -cert $1.pem -keyfile $1.key -out $1.crl; }
            new rsa rsa:2048; new ec ec -pkeyopt ec_paramgen_curve:P-256
            new forged ec -pkeyopt ec_paramgen_curve:P-256; cat ec.crl forged.crl > both.crl";
        let mut shell = std::process::Command::new("sh");
        let made = shell.args(["-ec", script]).current_dir(&dir).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let load = |list: &str, signers: &[&str]| {
            let mut config = StirConfig::default();
            config.revocation_lists = vec![dir.path().join(list)];
            config.revocation_signers = signers.iter().map(|it| dir.path().join(it)).collect();
            assert!(super::super::load_first_trust(&config).is_ok() || signers == ["ec.crl"]);
            Trust::load(&config).map(drop).map_err(|error| format!("{error:#}"))
        };
        for list in ["rsa.crl", "ec.crl"] {
            assert_eq!(load(list, &["rsa.pem", "ec.pem"]), Ok(()));
        }
        for list in ["forged.crl", "both.crl", "rsa.crl"] {
            assert!(load(list, &["ec.pem"]).unwrap_err().ends_with("has signed it"), "{list}");
            assert_eq!(load(list, &[]), Ok(()));
        }
        assert!(load("ec.crl", &["ec.crl"]).unwrap_err().contains("must hold certificates"));
    }

    #[test]
    fn a_tn_auth_list_has_codes_ranges_and_numbers() {
        let code = b"\x30\x08\xa0\x06\x16\x04\x31\x32\x33\x34";
        assert_eq!(read_numbers(code), [0..=u64::MAX]);
        let two =
            b"\x30\x23\xa1\x12\x30\x10\x16\x0b12025550100\x02\x01\x64\xa2\x0d\x16\x0b13125550199";
        let expected = [12_025_550_100..=12_025_550_199, 13_125_550_199..=13_125_550_199];
        assert_eq!(read_numbers(two), expected);
        for length in 0..two.len() {
            assert_eq!(read_numbers(&two[..length]), []);
        }
    }
}
