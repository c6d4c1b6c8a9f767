//! Probes the local desk and the other hosts, and answers their probes.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use http_body_util::BodyExt as _;
use hyper::Request;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, timeout};

use super::key::{self, PROBE, PROOF};
use super::link::{Link, SendError};
use super::{Failover, HOSTS, list};
use crate::route::X_FORWARDED_FOR;
use crate::upstream::{self, RequestBody};

const INTERVAL: Duration = Duration::from_secs(1);
/// While the local desk serves, so that another host is known when it restarts.
const SLOW_INTERVAL: Duration = Duration::from_secs(10);
const DESK_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than an outage of 3 s and the probe after it.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

struct Health {
    status: StatusCode,
    hosts: Option<String>,
}

impl Health {
    fn of<B>(response: &hyper::Response<B>) -> Self {
        let hosts = list::in_headers(response.headers()).map(str::to_owned);
        Self { status: response.status(), hosts }
    }

    const fn without_hosts(status: StatusCode) -> Self {
        Self { status, hosts: None }
    }
}

impl Failover {
    /// Returns the local desk's health, if the request is another proxy's probe.
    pub(crate) async fn answer_probe(
        &self,
        host: &Authority,
        headers: &HeaderMap,
    ) -> Option<Response> {
        let nonce = self.key.verify(PROBE, host.as_str(), headers)?;
        let Health { status, hosts } = self.probe_desk().await;
        let mut headers = HeaderMap::new();
        self.key.sign(PROOF, host.as_str(), nonce, &mut headers);
        if let Some(hosts) = hosts.and_then(|hosts| hosts.parse().ok()) {
            headers.insert(HOSTS, hosts);
        }
        Some((status, headers).into_response())
    }

    async fn probe_desk(&self) -> Health {
        let probe = async {
            let request = request(&self.desk.to_string())
                .header(X_FORWARDED_FOR, self.desk.ip().to_string())
                .header(header::CONNECTION, "close");
            let request = request.body(RequestBody::default()).ok()?;
            let mut sender = upstream::connect(self.desk).await?;
            let response = sender.send_request(request).await.ok()?;
            let health = Health::of(&response);
            // Closing earlier would reset desk's connection.
            let _ = response.into_body().frame().await;
            Some(health)
        };
        match timeout(DESK_TIMEOUT, probe).await {
            Ok(health) => health.unwrap_or(Health::without_hosts(StatusCode::SERVICE_UNAVAILABLE)),
            Err(_) => Health::without_hosts(StatusCode::GATEWAY_TIMEOUT),
        }
    }

    /// Fails unless the host has proven that it serves, or is known not to.
    async fn probe_host(self: Arc<Self>, link: Arc<Link>) -> Result<Health> {
        let nonce = key::nonce()?;
        let mut request = request(&link.authority).body(RequestBody::default())?;
        self.key.sign(PROBE, &link.authority, &nonce, request.headers_mut());
        let response = match timeout(SILENCE_TIMEOUT, link.send(request)).await? {
            Ok(response) => response,
            Err(SendError::Connect(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                return Ok(Health::without_hosts(StatusCode::SERVICE_UNAVAILABLE));
            }
            Err(SendError::Connect(error)) => return Err(error).context("cannot connect"),
            Err(SendError::Http(error)) => return Err(error.into()),
        };
        let proof = self.key.verify(PROOF, &link.authority, response.headers());
        ensure!(proof == Some(&nonce), "it has no desk, or not the same forwarding_key");
        let status = response.status();
        // A busy desk must not lose its streams because of one slow answer.
        ensure!(matches!(status.as_u16(), 200 | 503), "its desk answers {status}");
        Ok(Health::of(&response))
    }

    async fn handle_health(self: &Arc<Self>, link: &Arc<Link>, health: Health) {
        link.set_serving(health.status == StatusCode::OK);
        if self.target().is_some_and(|target| Arc::ptr_eq(&target, link)) {
            link.warm_up();
        }
        // A standby's list may be older than that of the host which serves.
        let is_current = link.is_serving() || self.hosts.first_serving().is_none();
        if let Some(hosts) = health.hosts
            && is_current
            && !self.desk_lists_hosts.load(Ordering::Relaxed)
        {
            self.watch(self.hosts.update(&hosts).await);
        }
    }
}

pub(super) async fn watch_desk(failover: Arc<Failover>) {
    let mut ticks = ticks();
    loop {
        ticks.tick().await;
        let Health { status, hosts } = failover.probe_desk().await;
        failover.set_desk_serving(status == StatusCode::OK);
        failover.desk_lists_hosts.store(hosts.is_some(), Ordering::Relaxed);
        if let Some(hosts) = hosts {
            failover.watch(failover.hosts.update(&hosts).await);
        }
    }
}

/// Runs until the host leaves the list.
pub(super) async fn watch_host(failover: Arc<Failover>, link: Arc<Link>) {
    let mut ticks = ticks();
    // Probes overlap, because TCP would repeat a lost one only long after a short outage has ended.
    let mut probes = JoinSet::new();
    let mut slow_probe_at = Instant::now();
    let mut unanswered_since = None;
    let mut logged = String::new();
    let mut log = |state: String| {
        if state != logged {
            tracing::info!(host = link.origin, "{state}");
            logged = state;
        }
    };
    while failover.hosts.contains(&link) {
        tokio::select! {
            now = ticks.tick() => {
                if unanswered_since.is_some_and(|since| now - since >= SILENCE_TIMEOUT) {
                    link.set_serving(false);
                }
                let is_suspect = link.is_serving() && unanswered_since.is_some();
                if !failover.is_desk_serving() || is_suspect || now >= slow_probe_at {
                    slow_probe_at = now + SLOW_INTERVAL;
                    unanswered_since.get_or_insert(now);
                    probes.spawn(failover.clone().probe_host(link.clone()));
                }
            }
            Some(Ok(outcome)) = probes.join_next() => match outcome {
                Ok(health) => {
                    // An older probe must not overrule this one.
                    probes = JoinSet::new();
                    unanswered_since = None;
                    failover.handle_health(&link, health).await;
                    let state = if link.is_serving() { "serves" } else { "does not serve" };
                    log(format!("its desk {state}"));
                }
                Err(error) => log(format!("the probe failed: {error:#}")),
            },
        }
    }
    link.set_serving(false);
}

fn request(host: &str) -> axum::http::request::Builder {
    Request::get("/healthz").header(header::HOST, host)
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
