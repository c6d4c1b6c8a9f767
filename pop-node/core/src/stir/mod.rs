//! STIR/SHAKEN: verification and signing of caller IDs.
//!
//! Standards: RFC 8224 (Identity), 8225 (PASSporT), 8226 (certificates), 8588 (SHAKEN) and 8946 (`div`). The
//! shell fetches certificates, validates their paths and holds the signing key.
//!
//! Deliberately left out: the compact form, and the extensions `rcd` and `rph`, which are only passed on.

mod certificates;
mod passport;
mod sign;
mod verify;

pub use self::certificates::Certificate;
pub(crate) use self::certificates::Certificates;
pub use self::passport::{Attestation, Passport};
pub use self::sign::{SignFunction, Signer};
pub(crate) use self::sign::{SignRequest, attest, sign};
pub(crate) use self::verify::Progress;
pub use self::verify::{Chain, Parties};

/// Why a call's caller ID is not verified, from the least to the most suspicious.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failure {
    Unsigned,
    /// Its algorithm, extension or form is not ours.
    Unsupported,
    /// It was signed for the number in To, and sent on without a `div` PASSporT.
    Retargeted,
    /// The call shows no number, or not the one that the network asserts.
    CallerNotShown,
    CertificateUnavailable,
    Malformed,
    Expired,
    Replayed,
    BadSignature,
    WrongCaller,
    WrongDestination,
    /// The URL of its certificate is not allowed.
    BadCertificateUrl,
    Untrusted,
    Revoked,
    CertificateExpired,
    /// The certificate's TNAuthList is missing, or does not cover the number.
    NotAuthorized,
}

impl Failure {
    /// Returns the name in CDRs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unsigned => "unsigned",
            Self::Unsupported => "unsupported",
            Self::Retargeted => "retargeted",
            Self::CallerNotShown => "caller_not_shown",
            Self::CertificateUnavailable => "certificate_unavailable",
            Self::Malformed => "malformed",
            Self::Expired => "expired",
            Self::Replayed => "replayed",
            Self::BadSignature => "bad_signature",
            Self::WrongCaller => "wrong_caller",
            Self::WrongDestination => "wrong_destination",
            Self::BadCertificateUrl => "bad_certificate_url",
            Self::Untrusted => "untrusted",
            Self::Revoked => "revoked",
            Self::CertificateExpired => "certificate_expired",
            Self::NotAuthorized => "not_authorized",
        }
    }

    /// Returns whether it says nothing against the caller.
    pub(crate) fn is_inconclusive(self) -> bool {
        self <= Self::CertificateUnavailable
    }
}

pub const PASSED: &str = "TN-Validation-Passed";
pub const FAILED: &str = "TN-Validation-Failed";
pub const NOT_VALIDATED: &str = "No-TN-Validation";

/// Returns the `verstat` of a result (3GPP TS 24.229 §7.2A.20), with the attestation after it.
pub(crate) fn verstat(result: Result<Option<Attestation>, Failure>) -> String {
    match result {
        Ok(Some(attestation)) => format!("{PASSED}-{}", attestation.name()),
        Ok(None) => PASSED.into(),
        Err(failure) if failure.is_inconclusive() => NOT_VALIDATED.into(),
        Err(_) => FAILED.into(),
    }
}
