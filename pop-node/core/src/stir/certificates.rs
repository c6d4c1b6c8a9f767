//! The cache of signers' certificates. Strangers choose the URLs, so fetches have a rate and the cache a size.
//!
//! Each URL is fetched once at a time. All calls that need it wait until the same deadline, and later ones do
//! not wait at all.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proto::time::{Duration, Instant};

use super::Failure;

const CACHED_MAX: usize = 4_096;
const FETCHES_MAX: usize = 64;
const HOST_FETCHES_MAX: usize = 4;
const FETCHES_PER_SECOND: u32 = 20;
const VALID_FOR: Duration = Duration::from_secs(3_600);
const FAILED_FOR: Duration = Duration::from_secs(60);

/// A certificate with a valid path to a trust anchor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// An uncompressed point of P-256.
    pub key: Vec<u8>,
    pub not_after_s: u64,
    /// The numbers in its TNAuthList (RFC 8226 §9). A service provider code stands for all.
    pub numbers: Vec<RangeInclusive<u64>>,
}

impl Certificate {
    pub(super) fn covers(&self, digits: &str) -> bool {
        digits.parse().is_ok_and(|number| self.numbers.iter().any(|range| range.contains(&number)))
    }
}

#[derive(Debug)]
struct CacheEntry {
    result: Result<Certificate, Failure>,
    until: Instant,
}

#[derive(Debug)]
struct Fetch {
    wait_until: Instant,
    /// Calls that came before `wait_until`.
    waiters: Vec<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Certificates {
    /// How long calls wait for a fetch.
    pub(crate) timeout: Duration,
    cached: BTreeMap<String, CacheEntry>,
    fetches: BTreeMap<String, Fetch>,
    unsent: Vec<String>,
    /// The start of the present second, and the fetches in it.
    second: (Instant, u32),
    /// Fetches that a limit has prevented.
    pub(crate) limited: u64,
}

fn host(url: &str) -> &str {
    url.split('/').nth(2).unwrap_or_default()
}

impl Certificates {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    /// Begins a fetch if one is needed, and returns how long to wait for it. A certificate that is due for
    /// renewal serves until the result comes.
    pub(super) fn request(&mut self, url: &str, waiter: u64, now: Instant) -> Option<Instant> {
        let cached = self.cached.get(url);
        if cached.is_some_and(|cached| now < cached.until) {
            return None;
        }
        let is_usable = cached.is_some_and(|cached| cached.result.is_ok());
        if !self.fetches.contains_key(url) && self.may_fetch(url, now) {
            let fetch = Fetch { wait_until: now + self.timeout, waiters: Vec::new() };
            self.fetches.insert(url.to_owned(), fetch);
            self.unsent.push(url.to_owned());
        }
        let fetch = self.fetches.get_mut(url).filter(|one| !is_usable && now < one.wait_until)?;
        fetch.waiters.push(waiter);
        Some(fetch.wait_until)
    }

    fn may_fetch(&mut self, url: &str, now: Instant) -> bool {
        if now.since(self.second.0) >= Duration::from_secs(1) {
            self.second = (now, 0);
        }
        let of_host = self.fetches.keys().filter(|other| host(other) == host(url));
        let has_room = self.second.1 < FETCHES_PER_SECOND
            && self.fetches.len() < FETCHES_MAX
            && of_host.count() < HOST_FETCHES_MAX;
        self.second.1 += u32::from(has_room);
        self.limited += u64::from(!has_room);
        has_room
    }

    pub(super) fn get(&self, url: &str) -> Result<&Certificate, Failure> {
        let cached = self.cached.get(url).ok_or(Failure::CertificateUnavailable)?;
        cached.result.as_ref().map_err(|failure| *failure)
    }

    /// Returns a URL to fetch. The shell answers each one.
    pub(crate) fn poll_fetch(&mut self) -> Option<String> {
        self.unsent.pop()
    }

    /// Returns the calls that have waited for it.
    pub(crate) fn store(
        &mut self,
        url: String,
        result: Result<Certificate, Failure>,
        now: Instant,
    ) -> Vec<u64> {
        let Some(fetch) = self.fetches.remove(&url) else { return Vec::new() };
        if self.cached.len() >= CACHED_MAX {
            // Failures go first, so that URLs of nothing cannot displace certificates.
            let rank = |(_, cached): &(&String, &CacheEntry)| (cached.result.is_ok(), cached.until);
            let first = self.cached.iter().min_by_key(rank).map(|(url, _)| url.clone());
            self.cached.remove(&first.unwrap_or_default());
        }
        let until = now + if result.is_ok() { VALID_FOR } else { FAILED_FOR };
        self.cached.insert(url, CacheEntry { result, until });
        fetch.waiters
    }

    /// Forgets all results, since the trust anchors or revocation lists have changed.
    pub(crate) fn clear(&mut self) {
        self.cached.clear();
    }
}
