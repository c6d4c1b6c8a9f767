//! Limits on connections, requests in progress and WebSockets, in total and per address.
//!
//! Requests may occupy three quarters of the connections, and the longest idle connection makes room for a new
//! one. The WebSockets of phones and queues have their own pool. So no load on desk keeps a phone out.
//! Addresses that an upstream has not authenticated get three quarters of its requests, as [`Addresses`] describes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mesh_host::http::{Addresses, Peer};
use mesh_host::shares::network;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Notify;

use crate::config::Limits;
use crate::metrics::Reason;

/// The pools together need fewer descriptors than this for each allowed connection.
const FILES_PER_CONNECTION: u64 = 3;
/// In total and per address. The calls API accepts 256 connections, also from desk, and the gateway 512.
const API_REQUESTS_MAX: (usize, usize) = (192, 64);
const CONSOLE_REQUESTS_MAX: (usize, usize) = (448, 128);

pub(crate) struct Pools {
    pub(super) connections: Arc<Pool>,
    pub(super) requests: Arc<Pool>,
    pub(super) sockets: Arc<Pool>,
    pub(super) api: Arc<Pool>,
    pub(super) console: Arc<Pool>,
    idle: Arc<Mutex<IdleConnections>>,
}

pub(crate) struct Pool {
    total_max: usize,
    per_address_max: usize,
    /// Absent where no response tells whether a client has logged in.
    addresses: Option<Arc<Addresses>>,
    usage: Mutex<Usage>,
}

#[derive(Default)]
struct Usage {
    total: usize,
    by_address: BTreeMap<IpAddr, usize>,
}

/// A place in a pool, until it is dropped.
pub(crate) struct Slot {
    pool: Arc<Pool>,
    address: Option<IpAddr>,
    peer: Option<Peer>,
}

/// Connections without a request in progress, the oldest first.
#[derive(Default)]
struct IdleConnections {
    next: u64,
    by_age: BTreeMap<u64, Arc<Notify>>,
}

pub(crate) struct Connection {
    slot: Mutex<Slot>,
    idle: Arc<Mutex<IdleConnections>>,
    /// Its latest key among the idle connections.
    idle_key: AtomicU64,
    eviction: Arc<Notify>,
}

/// Keeps a connection from being evicted as idle, until it is dropped.
pub(crate) struct Busy(Arc<Connection>);

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pools {
    pub(super) fn new(limits: Limits) -> Self {
        let connections = limits.connections.min(connections_within_file_limit());
        if connections < limits.connections {
            tracing::warn!(connections, "the limit on open files lowers limits.connections");
        }
        let quarters =
            |count: usize| (connections / 4 * count, limits.connections_per_address / 4 * count);
        let pool = |(total_max, per_address_max), has_reserve: bool| {
            let addresses = has_reserve.then(|| Addresses::with_share(total_max, per_address_max));
            Arc::new(Pool { total_max, per_address_max, addresses, usage: Mutex::default() })
        };
        Self {
            connections: pool(quarters(4), false),
            requests: pool(quarters(3), true),
            sockets: pool(quarters(2), false),
            api: pool(API_REQUESTS_MAX, true),
            console: pool(CONSOLE_REQUESTS_MAX, true),
            idle: Arc::default(),
        }
    }

    /// Admits a connection. A trusted proxy has no `address`.
    pub(super) fn admit(&self, address: Option<IpAddr>) -> Result<Arc<Connection>, Reason> {
        let slot = self.connections.take_or(address, || {
            let oldest = lock(&self.idle).by_age.pop_first();
            oldest.inspect(|(_, eviction)| eviction.notify_one()).is_some()
        })?;
        let connection = Connection {
            slot: Mutex::new(slot),
            idle: self.idle.clone(),
            idle_key: AtomicU64::new(0),
            eviction: Arc::default(),
        };
        connection.set_idle(true);
        Ok(Arc::new(connection))
    }
}

/// Raises the soft limit first, which is 1,024 in most shells.
fn connections_within_file_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(files / FILES_PER_CONNECTION).unwrap_or(usize::MAX)
}

impl Pool {
    pub(super) fn take(self: &Arc<Self>, address: IpAddr, request: &Busy) -> Result<Slot, Reason> {
        let Some(addresses) = &self.addresses else { return self.take_or(Some(address), || false) };
        let mut slot = self.take_or(Some(address), || addresses.evict())?;
        let peer = addresses.admit_evicting(address, &request.0.eviction);
        slot.peer = Some(peer.ok_or(Reason::TotalLimit)?);
        Ok(slot)
    }

    fn take_or(
        self: &Arc<Self>,
        address: Option<IpAddr>,
        make_room: impl FnOnce() -> bool,
    ) -> Result<Slot, Reason> {
        let address = address.map(network);
        let mut usage = lock(&self.usage);
        let from_there = address.and_then(|address| usage.by_address.get(&address));
        if from_there.is_some_and(|count| *count >= self.per_address_max) {
            return Err(Reason::AddressLimit);
        }
        if usage.total >= self.total_max && !make_room() {
            return Err(Reason::TotalLimit);
        }
        usage.total += 1;
        if let Some(address) = address {
            *usage.by_address.entry(address).or_default() += 1;
        }
        Ok(Slot { pool: self.clone(), address, peer: None })
    }

    pub(super) fn used(&self) -> usize {
        lock(&self.usage).total
    }
}

impl Slot {
    /// Notes that the upstream has authenticated the client.
    pub(super) fn trust(&self) {
        self.peer.iter().for_each(Peer::trust);
    }

    fn release_address(&mut self) {
        let Some(address) = self.address.take() else { return };
        let mut usage = lock(&self.pool.usage);
        if let Some(count) = usage.by_address.remove(&address)
            && count > 1
        {
            usage.by_address.insert(address, count - 1);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.release_address();
        lock(&self.pool.usage).total -= 1;
    }
}

impl Busy {
    /// Stops counting the connection for its address: another host's proxy carries many clients.
    pub(super) fn exempt_from_address_limit(&self) {
        lock(&self.0.slot).release_address();
    }
}

impl Connection {
    pub(super) fn begin_request(self: &Arc<Self>) -> Busy {
        self.set_idle(false);
        Busy(self.clone())
    }

    pub(super) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    fn set_idle(&self, is_idle: bool) {
        let mut idle = lock(&self.idle);
        idle.next += 1;
        let key = idle.next;
        idle.by_age.remove(&self.idle_key.swap(key, Ordering::Relaxed));
        if is_idle {
            idle.by_age.insert(key, self.eviction.clone());
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.set_idle(false);
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.set_idle(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_upstream_keeps_a_quarter_for_the_addresses_that_it_has_authenticated() {
        let pools = Pools::new(Limits { connections: 256, connections_per_address: 256 });
        let request = pools.admit(None).unwrap().begin_request();
        for pool in [&pools.requests, &pools.api, &pools.console] {
            let take = |host: u8| pool.take([192, 0, 2, host].into(), &request).ok();
            take(1).unwrap().trust();
            let flood = Vec::from_iter((10..14).cycle().take(1_000).flat_map(take));
            assert_eq!(flood.len(), pool.total_max / 4 * 3);
            let staff =
                Vec::from_iter([1; 1_000].into_iter().take(pool.total_max / 4).flat_map(take));
            assert_eq!(staff.len(), pool.total_max / 4);
            assert!(take(2).is_some(), "a new address evicts a request");
        }
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address_and_leaves_no_trace() {
        let pools = Pools::new(Limits { connections: 100, connections_per_address: 4 });
        let request = pools.admit(None).unwrap().begin_request();
        let take = |address: &str| pools.sockets.take(address.parse().unwrap(), &request);
        let held = [take("2001:db8::1").unwrap(), take("2001:db8::2").unwrap()];
        assert_eq!(take("2001:db8::3").err(), Some(Reason::AddressLimit));
        assert!(take("2001:db8:0:1::1").is_ok());
        drop((held, request));
        let connection = pools.admit(None).unwrap();
        let request = connection.begin_request();
        drop((connection, request));
        assert!(lock(&pools.sockets.usage).by_address.is_empty());
        assert!(lock(&pools.idle).by_age.is_empty());
        assert_eq!((pools.sockets.used(), pools.connections.used()), (0, 0));
    }
}
