//! Limits for requests that anybody can send. Each instance keeps its own, in memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::StatusCode;
use axum::http::request::Parts;
use mesh_host::http::{Peer, forwarded_for};
use mesh_host::shares::network;
use mesh_web::request::read_bytes;
use tokio::sync::Semaphore;

use super::slots::{Capacity, Slots};
use crate::error::{refusal, refuse};
use crate::{Desk, SECOND, Timestamp, now, telemetry};

const KEYS_MAX: usize = 100_000;
const PENDING_LOGINS_MAX: usize = 64;
/// Leaves half of the server's connections to staff, providers and the mesh.
const WAITING: Capacity = Capacity { total: 4_000, of_client: 500 };
const UPLOADS: Capacity = Capacity { total: 8, of_client: 2 };
const SMALL_BODY_BYTES: u64 = 64 << 10;
const LARGE_BODIES: Capacity = Capacity { total: 64, of_client: 8 };

#[derive(Clone, Copy)]
pub struct Rate {
    pub burst: u32,
    pub interval: Duration,
}

#[derive(Default)]
struct Buckets {
    /// When each has its whole burst again.
    full_at: HashMap<String, Timestamp>,
    pruned_at: Timestamp,
}

/// The generic cell rate algorithm, for each key.
pub struct RateLimiter {
    /// The label of its drops.
    what: &'static str,
    buckets: Mutex<Buckets>,
}

pub struct Admission {
    pub logins: RateLimiter,
    pub(crate) pending_logins: Semaphore,
    pub resets: RateLimiter,
    pub visitors: RateLimiter,
    pub waiting: Slots,
    pub uploads: Slots,
    large_bodies: Slots,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            logins: RateLimiter { what: "login", buckets: Mutex::default() },
            pending_logins: Semaphore::new(PENDING_LOGINS_MAX),
            resets: RateLimiter { what: "login", buckets: Mutex::default() },
            visitors: RateLimiter { what: "chat", buckets: Mutex::default() },
            waiting: Slots::new("chat", WAITING),
            uploads: Slots::new("chat", UPLOADS),
            large_bodies: Slots::new("body", LARGE_BODIES),
        }
    }
}

/// Reads a body whose sender is not known yet. Otherwise every connection could hold `bytes_max` in memory.
pub async fn read_body(desk: &Desk, head: &Parts, body: Body, bytes_max: usize) -> Result<Bytes> {
    let is_large = body.size_hint().upper().is_none_or(|bytes| bytes > SMALL_BODY_BYTES);
    let admission = desk.state::<Admission>();
    // Logins, providers and the mesh each have slots of their own.
    let group = head.uri.path().split('/').nth(1).unwrap_or_default();
    let take = || admission.large_bodies.take(group, &client(desk, head));
    let _slot = is_large.then(take).transpose()?;
    read_bytes(body, bytes_max).await.map_err(refusal)
}

pub fn throttled(what: &'static str) -> anyhow::Error {
    telemetry::count_drop(what);
    refuse(
        StatusCode::TOO_MANY_REQUESTS,
        "THROTTLED",
        "there were too many requests",
        "try again in a minute",
    )
}

impl Buckets {
    fn next_full_at(&self, key: &str, rate: Rate, now: Timestamp) -> Timestamp {
        self.full_at.get(key).map_or(now, |at| now.max(*at)) + rate.interval
    }

    fn has_room(&mut self, key: &str, rate: Rate) -> bool {
        let now = now();
        if self.full_at.len() >= KEYS_MAX && now > self.pruned_at + SECOND {
            self.full_at.retain(|_, at| *at > now);
            self.pruned_at = now;
        }
        self.next_full_at(key, rate, now) <= now + rate.burst * rate.interval
            && (self.full_at.len() < KEYS_MAX || self.full_at.contains_key(key))
    }

    fn charge(&mut self, key: String, rate: Rate) {
        let full_at = self.next_full_at(&key, rate, now());
        self.full_at.insert(key, full_at);
    }
}

impl RateLimiter {
    fn buckets(&self) -> MutexGuard<'_, Buckets> {
        self.buckets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn take(&self, key: String, rate: Rate) -> Result<()> {
        let mut buckets = self.buckets();
        ensure!(buckets.has_room(&key, rate), throttled(self.what));
        buckets.charge(key, rate);
        Ok(())
    }

    /// Refuses as [`Self::take`] would, but takes nothing.
    pub fn check(&self, key: &str, rate: Rate) -> Result<()> {
        ensure!(self.buckets().has_room(key, rate), throttled(self.what));
        Ok(())
    }

    /// Takes beyond the burst too, so requests that have passed [`Self::check`] together all count.
    pub fn charge(&self, key: String, rate: Rate) {
        self.buckets().charge(key, rate);
    }
}

/// Returns the client's IPv4 address or IPv6 network.
pub fn client(desk: &Desk, head: &Parts) -> String {
    let forwarded = forwarded_for(&head.headers).filter(|_| desk.config.behind_proxy);
    match forwarded.or(head.extensions.get().map(|peer: &Peer| peer.address)).map(network) {
        Some(IpAddr::V6(address)) => format!("{address}/64"),
        address => address.map(|address| address.to_string()).unwrap_or_default(),
    }
}

/// Lifts the limit on the connections of a client that has shown a credential or a signature of the mesh.
pub fn trust(head: &Parts) {
    head.extensions.get().into_iter().for_each(Peer::trust);
}
