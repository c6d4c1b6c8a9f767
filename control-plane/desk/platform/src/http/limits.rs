//! Limits for requests that anybody can send. Each instance keeps its own, in memory.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::http::StatusCode;
use axum::http::request::Parts;
use mesh_host::http::Peer;
use mesh_web::request::read_bytes;

use super::slots::{Capacity, Slots};
use crate::error::{refusal, refuse};
use crate::{Desk, SECOND, Timestamp, now, telemetry};

const KEYS_MAX: usize = 100_000;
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
    pub visitors: RateLimiter,
    pub waiting: Slots,
    pub uploads: Slots,
    large_bodies: Slots,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            logins: RateLimiter { what: "login", buckets: Mutex::default() },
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

impl RateLimiter {
    /// Refuses as [`Self::take`] would, but takes nothing.
    pub fn check(&self, key: &str, rate: Rate) -> Result<()> {
        let buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        let limit = now() + rate.burst * rate.interval;
        match buckets.full_at.get(key) {
            Some(full_at) if *full_at + rate.interval > limit => Err(throttled(self.what)),
            _ => Ok(()),
        }
    }

    pub fn take(&self, key: String, rate: Rate) -> Result<()> {
        let now = now();
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.full_at.len() >= KEYS_MAX && now > buckets.pruned_at + SECOND {
            buckets.full_at.retain(|_, at| *at > now);
            buckets.pruned_at = now;
        }
        let known = buckets.full_at.get(&key).copied();
        let full_at = known.unwrap_or(now).max(now) + rate.interval;
        if full_at > now + rate.burst * rate.interval
            || (known.is_none() && buckets.full_at.len() >= KEYS_MAX)
        {
            return Err(throttled(self.what));
        }
        buckets.full_at.insert(key, full_at);
        Ok(())
    }
}

/// Returns the client's IPv4 address or IPv6 network.
pub fn client(desk: &Desk, head: &Parts) -> String {
    // The proxy appends the address that it sees.
    let forwarded = head.headers.get_all("x-forwarded-for").into_iter().next_back();
    let forwarded =
        forwarded.and_then(|value| value.to_str().ok()?.rsplit(',').next()?.trim().parse().ok());
    let peer = head.extensions.get().map(|Peer(address)| *address);
    match forwarded
        .filter(|_| desk.config.behind_proxy)
        .or(peer)
        .map(|address: IpAddr| address.to_canonical())
    {
        Some(IpAddr::V6(address)) => format!("{:x}", address.to_bits() >> 64),
        address => format!("{address:?}"),
    }
}
