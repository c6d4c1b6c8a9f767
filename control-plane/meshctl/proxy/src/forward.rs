//! Forwards one request on a new loopback connection or to another host, and streams both bodies or the upgraded connection.

use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{self, HeaderName};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, Version};
use axum::response::Response;
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use mesh_host::http::{AUTHENTICATED, MinRate, TimedBody, TooSlow};
use mesh_web::manual;
use tokio::io::{AsyncWriteExt as _, copy, split};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::config::Upstream;
use crate::failover::key::{FORWARDED, PROBE};
use crate::failover::link::{Link, SendError};
use crate::failover::{Failover, HOSTS};
use crate::limits::{Busy, Slot};
use crate::metrics::{Metrics, Reason};
use crate::route::{self, Peer, Source, X_FORWARDED_FOR, X_FORWARDED_PROTO};
use crate::upstream::{self, RequestBody};
use crate::{Proxy, refusal};

/// From the latest byte of the request to the head of the response. desk's slowest requests take 120 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(180);
/// Later than the upstreams, which answer in their own format.
const BODY_RATE: MinRate = MinRate { timeout: Duration::from_secs(25), ..MinRate::CLIENT };
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// RFC 9110 §7.6.1 and §11.7.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];
/// Other claims about the client, and `Expect`, which this server has answered.
const NOT_FORWARDED: [&str; 6] =
    ["expect", "forwarded", "x-forwarded-host", "x-real-ip", FORWARDED, PROBE];

pub(crate) async fn request(
    proxy: &Proxy,
    mut head: Parts,
    body: Incoming,
    host: &Authority,
    peer: &Peer,
    busy: Busy,
) -> Response {
    let Proxy { config, pools, metrics, .. } = proxy;
    let upstream = route::upstream(host, head.uri.path(), config);
    // Where desk runs, it serves the manual.
    if matches!(upstream, Upstream::Desk)
        && config.upstreams.address(upstream).is_none()
        && head.method.is_safe()
        && manual::has_path(head.uri.path())
    {
        return manual::serve(head.uri.path(), &head.headers).await;
    }
    let failover = proxy.failover.as_deref().filter(|_| upstream == Upstream::Desk);
    if let Some(failover) = failover
        && let Some(response) = failover.answer_probe(host, &head.headers).await
    {
        busy.exempt_from_address_limit();
        return response;
    }
    let forwarded = failover.and_then(|failover| failover.key.verify_source(host, &head.headers));
    let is_forwarded = forwarded.is_some();
    if is_forwarded {
        busy.exempt_from_address_limit();
        metrics.count_forwarded(false);
    }
    let source = forwarded.unwrap_or_else(|| Source {
        client: route::client(&head.headers, peer, config),
        scheme: route::scheme(&head.headers, peer, config),
        host: host.clone(),
    });
    let is_navigation = refusal::is_navigation(&head);
    let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| is_websocket(&head.headers));
    let forward = async {
        let address = config.upstreams.address(upstream).ok_or(Reason::NoUpstream)?;
        let pool = match upstream {
            Upstream::Sip | Upstream::Centre => &pools.sockets,
            Upstream::Api => &pools.api,
            Upstream::Console => &pools.console,
            Upstream::Desk => &pools.requests,
        };
        let slot = pool.take(source.client, &busy)?;
        rewrite(&mut head, &source, upgrade.is_some())?;
        if !matches!(upstream, Upstream::Desk | Upstream::Console) {
            // These share desk's origin, but must not see its sessions.
            head.headers.remove(header::COOKIE);
        }
        // A second hop could form a loop.
        let failover = failover.filter(|_| !is_forwarded);
        let send = |request| send(request, address, failover, &source, metrics);
        let mut response = exchange(head, body, send).await?;
        if response.headers().contains_key(AUTHENTICATED) {
            slot.trust();
        }
        // The proxy that has the client's connection needs it for its own limits.
        if !is_forwarded {
            response.headers_mut().remove(AUTHENTICATED);
        }
        let mut response = relay(response, upgrade, slot, busy)?;
        // Until a standby is promoted, its desk's 503 is the page that users see.
        if is_navigation && failover.is_some() {
            refusal::add_refresh(&mut response);
        }
        Ok(response)
    };
    let response = forward.await.unwrap_or_else(|reason| {
        metrics.count_drop(reason);
        let mut page = refusal::page(reason, upstream.description());
        if is_navigation {
            refusal::add_refresh(&mut page);
        }
        page
    });
    metrics.count_response(upstream, response.status());
    response
}

/// No other protocol is let through: h2c would carry requests that the proxy never sees.
fn is_websocket(headers: &HeaderMap) -> bool {
    headers.get(header::UPGRADE).is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

fn rewrite(head: &mut Parts, source: &Source, is_upgrade: bool) -> Result<(), Reason> {
    head.version = Version::HTTP_11;
    head.uri = head.uri.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
    let headers = &mut head.headers;
    remove_hop_by_hop(headers);
    for name in NOT_FORWARDED {
        headers.remove(name);
    }
    let Source { client, scheme, host } = source;
    let client = client.to_string();
    let own = [("host", host.as_str()), (X_FORWARDED_FOR, &client), (X_FORWARDED_PROTO, scheme)];
    for (name, value) in own {
        headers.insert(name, value.parse().map_err(|_| Reason::BadRequest)?);
    }
    if is_upgrade {
        add_upgrade(headers);
    }
    Ok(())
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        // RFC 9112 §6.3
        headers.remove(header::CONTENT_LENGTH);
    }
    let lines = headers.get_all(header::CONNECTION).iter();
    let named = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let named: Vec<_> = named.flat_map(|name| HeaderName::from_bytes(name.trim_ascii())).collect();
    for name in named.iter().map(HeaderName::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
}

fn add_upgrade(headers: &mut HeaderMap) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
}

async fn exchange<F: Future<Output = Result<hyper::Response<Incoming>, Reason>>>(
    head: Parts,
    body: Incoming,
    send: impl FnOnce(Request<RequestBody>) -> F,
) -> Result<hyper::Response<Incoming>, Reason> {
    let progress = Arc::new(Notify::new());
    let sent = progress.clone();
    let body = TimedBody::new(body, BODY_RATE).map_frame(move |frame| {
        sent.notify_one();
        frame
    });
    let stalled = async { while timeout(RESPONSE_TIMEOUT, progress.notified()).await.is_ok() {} };
    tokio::select! {
        response = send(Request::from_parts(head, body.boxed_unsync())) => response,
        () = stalled => Err(Reason::UpstreamTimeout),
    }
}

async fn send(
    mut request: Request<RequestBody>,
    address: SocketAddr,
    failover: Option<&Failover>,
    source: &Source,
    metrics: &Metrics,
) -> Result<hyper::Response<Incoming>, Reason> {
    let mut target = failover.and_then(Failover::target);
    if target.is_none() {
        if let Some(mut sender) = upstream::connect(address).await {
            let close = HeaderValue::from_static("close");
            request.headers_mut().entry(header::CONNECTION).or_insert(close);
            let response = sender.send_request(request).await;
            return response.map_err(|error| reason_for(&error, Reason::UpstreamFailed));
        }
        target = failover.inspect(|it| it.set_desk_serving(false)).and_then(Failover::target);
    }
    let (failover, link) = failover.zip(target).ok_or(Reason::UpstreamDown)?;
    failover.key.sign_source(&link.authority, source, request.headers_mut());
    metrics.count_forwarded(true);
    send_to_host(request, &link).await
}

async fn send_to_host(
    mut request: Request<RequestBody>,
    link: &Arc<Link>,
) -> Result<hyper::Response<Incoming>, Reason> {
    let host = link.authority.parse().map_err(|_| Reason::ForwardingFailed)?;
    request.headers_mut().insert(header::HOST, host);
    link.send(request).await.map_err(|error| match error {
        SendError::Connect(_) => Reason::ForwardingFailed,
        SendError::Http(error) => reason_for(&error, Reason::ForwardingFailed),
    })
}

fn reason_for(error: &hyper::Error, otherwise: Reason) -> Reason {
    match error.source() {
        Some(cause) if cause.is::<TooSlow>() => Reason::TooSlow,
        // A "user" error is one of the request's body.
        _ if error.is_user() => Reason::BadRequest,
        _ => otherwise,
    }
}

fn relay(
    mut response: hyper::Response<Incoming>,
    upgrade: Option<OnUpgrade>,
    slot: Slot,
    busy: Busy,
) -> Result<Response, Reason> {
    *response.version_mut() = Version::HTTP_11;
    remove_hop_by_hop(response.headers_mut());
    response.headers_mut().remove(HOSTS);
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client = upgrade.ok_or(Reason::UpstreamFailed)?;
        tokio::spawn(tunnel(client, hyper::upgrade::on(&mut response), slot, busy));
        add_upgrade(response.headers_mut());
        return Ok(response.map(|_| Body::empty()));
    }
    let held = (slot, busy);
    let hold = move |frame| {
        let _until_the_body_ends = &held;
        frame
    };
    Ok(response.map(|body| Body::new(body.map_frame(hold))))
}

/// Ends when either side closes. The upstreams close sockets that are idle or not logged in.
async fn tunnel(client: OnUpgrade, upstream: OnUpgrade, _slot: Slot, busy: Busy) {
    let Ok((client, upstream)) = tokio::try_join!(client, upstream) else { return };
    drop(busy);
    let (mut from_client, mut to_client) = split(TokioIo::new(client));
    let (mut from_upstream, mut to_upstream) = split(TokioIo::new(upstream));
    tokio::select! {
        _ = copy(&mut from_client, &mut to_upstream) => {}
        _ = copy(&mut from_upstream, &mut to_client) => {}
    }
    let _ = timeout(CLOSE_TIMEOUT, to_client.shutdown()).await;
}
