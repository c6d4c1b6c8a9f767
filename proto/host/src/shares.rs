//! Shares of something scarce, so that one identity or one network cannot take all of it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// Returns the network of an address: /24 or /48, the smallest that are routed on the internet.
pub fn prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => IpAddr::V4((v4.to_bits() & (u32::MAX << 8)).into()),
        IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() & (u128::MAX << 80)).into()),
    }
}

/// Returns what counts as one client: an IPv4 address, or the /64 that an IPv6 customer has.
pub fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() & (u128::MAX << 64)).into()),
        v4 => v4,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShareKey {
    All,
    Address(IpAddr),
    Prefix(IpAddr),
    Principal(String),
}

#[derive(Debug, Default, Clone)]
pub struct Shares(Arc<Mutex<BTreeMap<ShareKey, usize>>>);

/// A share is held until it is dropped.
#[derive(Debug)]
pub struct Share {
    of: Shares,
    takers: Vec<ShareKey>,
}

impl Shares {
    /// Takes one in the name of all these, unless one of them has reached its limit.
    pub fn take(&self, limits: &[(ShareKey, usize)]) -> Option<Share> {
        let mut taken = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if limits.iter().any(|(key, limit)| taken.get(key).unwrap_or(&0) >= limit) {
            return None;
        }
        let takers: Vec<ShareKey> = limits.iter().map(|(key, _)| key.clone()).collect();
        takers.iter().for_each(|key| *taken.entry(key.clone()).or_default() += 1);
        Some(Share { of: self.clone(), takers })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut taken = self.of.0.lock().unwrap_or_else(PoisonError::into_inner);
        for key in &self.takers {
            match taken.get_mut(key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = taken.remove(key),
            }
        }
    }
}
