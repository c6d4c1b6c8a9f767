//! Rate limits for visitors, kept in each instance's memory, by the generic cell rate algorithm.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use axum::http::StatusCode;
use axum::http::request::Parts;
use mesh_host::http::Peer;
use tokio::sync::Semaphore;

use crate::error::refuse;
use crate::{Desk, SECOND, now, telemetry};

const KEYS_MAX: usize = 100_000;
/// Leaves half of the server's connections to staff, providers and the mesh.
const WAITING_MAX: usize = 4_000;
const UPLOADS_MAX: usize = 8;

#[derive(Clone, Copy)]
pub(super) struct Rate {
    pub(super) burst: i64,
    pub(super) interval_ms: i64,
}

#[derive(Default)]
struct Buckets {
    /// When each has its whole burst again.
    full_at: HashMap<String, i64>,
    pruned_at: i64,
}

pub(crate) struct Limiter {
    buckets: Mutex<Buckets>,
    pub(super) waiting: Semaphore,
    pub(super) uploads: Semaphore,
}

impl Default for Limiter {
    fn default() -> Self {
        Self {
            buckets: Mutex::default(),
            waiting: Semaphore::new(WAITING_MAX),
            uploads: Semaphore::new(UPLOADS_MAX),
        }
    }
}

pub(super) fn throttled() -> anyhow::Error {
    telemetry::count_drop("chat");
    refuse(
        StatusCode::TOO_MANY_REQUESTS,
        "THROTTLED",
        "there were too many requests",
        "try again in a minute",
    )
}

impl Limiter {
    pub(super) fn take(&self, key: String, rate: Rate) -> Result<()> {
        let now = now();
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.full_at.len() >= KEYS_MAX && now > buckets.pruned_at + SECOND {
            buckets.full_at.retain(|_, at| *at > now);
            buckets.pruned_at = now;
        }
        let known = buckets.full_at.get(&key).copied();
        let full_at = known.unwrap_or(now).max(now) + rate.interval_ms;
        if full_at > now + rate.burst * rate.interval_ms
            || (known.is_none() && buckets.full_at.len() >= KEYS_MAX)
        {
            return Err(throttled());
        }
        buckets.full_at.insert(key, full_at);
        Ok(())
    }
}

/// Returns the client's IPv4 address or IPv6 network.
pub(super) fn client(desk: &Desk, head: &Parts) -> String {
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
