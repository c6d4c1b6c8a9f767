//! The verification service of RFC 8224 §6.2, with the chains of RFC 8946 §4.2. Claims are checked first, so
//! that a token which cannot pass causes no fetch.

use proto::call::SipHeader;
use proto::time::Instant;

use super::certificates::Certificates;
use super::{Attestation, Failure, Passport};

/// RFC 8224 §4.1 recommends this difference between `iat` and the verifier's clock.
const FRESHNESS_S: u64 = 60;
/// The caller may have talked before the call was forwarded (RFC 8946 §4.2).
const FORWARDED_AGE_MAX_S: u64 = 3 * 3_600;

/// The digits of a call's numbers.
#[derive(Clone, Copy)]
pub struct Parties<'a> {
    pub caller: &'a str,
    pub called: &'a str,
    /// The number in To, if it is another, and whether it has the same owner.
    pub addressed: Option<(&'a str, bool)>,
}

/// The PASSporTs that lead from the called number back to the caller's own, which is the last.
#[derive(Debug)]
pub struct Chain(Vec<Passport>);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// A certificate is being fetched, and may take until then.
    Waiting(Instant),
    Done(Result<Option<Attestation>, Failure>),
}

impl Chain {
    pub fn read(headers: &[SipHeader], call: Parties<'_>, unix_s: u64) -> Result<Self, Failure> {
        let parsed = Passport::parse_all(headers);
        let unreadable = parsed.iter().filter_map(|one| one.as_ref().err()).max().copied();
        let mut unused: Vec<_> = parsed.into_iter().flatten().collect();
        if unused.iter().all(|passport| passport.div.is_some()) {
            return Err(unreadable.unwrap_or(Failure::Unsigned));
        }
        unused.retain(|passport| passport.orig == call.caller);
        if unused.is_empty() {
            return Err(Failure::WrongCaller);
        }
        let has = |digits| unused.iter().any(|passport| passport.is_for(digits));
        let mut wanted = match call.addressed.filter(|(to, _)| !has(call.called) && has(to)) {
            Some((alias, true)) => alias,
            Some((_, false)) => return Err(Failure::Retargeted),
            None => call.called,
        }
        .to_owned();
        // After a loop, the call has an old and a new PASSporT for the same number.
        unused.sort_by_key(|passport| passport.iat);
        let mut chain = Vec::new();
        loop {
            let at = unused.iter().rposition(|passport| passport.is_for(&wanted));
            let passport = unused.remove(at.ok_or(Failure::WrongDestination)?);
            let age_max_s = if chain.is_empty() { FRESHNESS_S } else { FORWARDED_AGE_MAX_S };
            let fresh = unix_s.saturating_sub(age_max_s)..=unix_s.saturating_add(FRESHNESS_S);
            if !fresh.contains(&passport.iat) {
                return Err(Failure::Expired);
            }
            let forwarder = passport.div.clone();
            chain.push(passport);
            let Some(forwarder) = forwarder else { return Ok(Self(chain)) };
            wanted = forwarder;
        }
    }

    /// Identifies the newest PASSporT, which is good for one answered call.
    pub(crate) fn id(&self) -> u64 {
        self.0.first().map_or(0, Passport::id)
    }

    /// Checks the signatures, once `certificates` has them all or the waiter's deadline has come.
    pub(crate) fn verify(
        &self,
        certificates: &mut Certificates,
        waiter: u64,
        deadline: Instant,
        unix_s: u64,
        now: Instant,
    ) -> Progress {
        let fetches = self.0.iter().filter_map(|one| certificates.request(&one.url, waiter, now));
        if let Some(until) = fetches.max().filter(|_| now < deadline) {
            return Progress::Waiting(until.min(deadline));
        }
        let check = |passport: &Passport| {
            let certificate = certificates.get(&passport.url)?;
            if !passport.is_signed_by(&certificate.key) {
                Err(Failure::BadSignature)
            } else if certificate.not_after_s < unix_s {
                Err(Failure::CertificateExpired)
            } else if !certificate.covers(passport.div.as_ref().unwrap_or(&passport.orig)) {
                Err(Failure::NotAuthorized)
            } else {
                Ok(())
            }
        };
        // A proven failure counts more than a certificate that is unavailable.
        let failure = self.0.iter().filter_map(|passport| check(passport).err()).max();
        Progress::Done(failure.map_or(Ok(self.0.last().and_then(|last| last.attestation)), Err))
    }
}
