//! Limits the connections of clients that have shown no credential, so that those that have find room.
//!
//! An address is trusted once a request from it was authenticated, and then only the listener's total limits
//! it: an office behind NAT needs no setting. So is localhost, where a proxy has limits of its own.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;

use crate::shares::{Share, ShareKey, Shares, network};

const TRUST_LIFETIME: Duration = Duration::from_hours(7 * 24);
const TRUSTED_MAX: usize = 50_000;
/// A browser opens six connections.
const PER_ADDRESS_MIN: usize = 8;

#[derive(Debug)]
pub struct Addresses {
    connections_max: usize,
    untrusted: Shares,
    /// When each was last authenticated.
    trusted: Mutex<HashMap<IpAddr, Instant>>,
}

/// The client of a connection, and an extension of each of its requests. It counts until it is dropped.
#[derive(Debug, Clone)]
pub struct Peer {
    pub address: IpAddr,
    addresses: Arc<Addresses>,
    share: Arc<Mutex<Option<Share>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn is_localhost(address: IpAddr) -> bool {
    let address = address.to_canonical();
    address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST
}

/// Returns the address that the nearest proxy has appended to `X-Forwarded-For`.
pub fn forwarded_for(headers: &HeaderMap) -> Option<IpAddr> {
    let last = headers.get_all("x-forwarded-for").into_iter().next_back()?;
    last.to_str().ok()?.rsplit(',').next()?.trim().parse().ok()
}

impl Addresses {
    pub fn new(connections_max: usize) -> Arc<Self> {
        Arc::new(Self { connections_max, untrusted: Shares::default(), trusted: Mutex::default() })
    }

    /// An untrusted address gets an eighth of the connections, and all of them together three quarters.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Peer> {
        let client = network(address);
        let last = lock(&self.trusted).get(&client).copied();
        if is_localhost(address) || last.is_some_and(|at| at.elapsed() < TRUST_LIFETIME) {
            return Some(self.peer(address, None));
        }
        let share = self.untrusted.take(&[
            (ShareKey::All, self.connections_max - self.connections_max / 4),
            (ShareKey::Address(client), PER_ADDRESS_MIN.max(self.connections_max / 8)),
        ])?;
        Some(self.peer(address, Some(share)))
    }

    pub(super) fn peer(self: &Arc<Self>, address: IpAddr, share: Option<Share>) -> Peer {
        Peer { address, addresses: self.clone(), share: Arc::new(Mutex::new(share)) }
    }
}

impl Peer {
    /// Notes that the client has shown a valid credential.
    pub fn trust(&self) {
        drop(lock(&self.share).take());
        let mut trusted = lock(&self.addresses.trusted);
        if trusted.len() >= TRUSTED_MAX {
            // Those that are in use return with their next request.
            trusted.clear();
        }
        trusted.insert(network(self.address), Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_leave_room_for_each_other_and_for_addresses_that_have_logged_in() {
        let addresses = Addresses::new(128);
        let admit = |address: &str| addresses.admit(address.parse().unwrap());
        let fill = |address: &str| Vec::from_iter(std::iter::from_fn(|| admit(address)).take(999));
        admit("192.0.2.1").unwrap().trust();

        let first = fill("2001:db8::1");
        assert_eq!(first.len(), 16);
        assert!(admit("2001:db8::2").is_none(), "one IPv6 customer has a /64");
        let others = Vec::from_iter((1..99).flat_map(|host| fill(&format!("198.51.100.{host}"))));
        assert_eq!(first.len() + others.len(), 96);
        for address in ["192.0.2.1", "::ffff:192.0.2.1", "127.0.0.1", "::1"] {
            assert_eq!(fill(address).len(), 999, "{address}");
        }

        assert!(admit("203.0.113.1").is_none());
        first[0].trust();
        assert_eq!(fill("203.0.113.1").len(), 1);
    }
}
