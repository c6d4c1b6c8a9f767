//! Decides where a request goes, and whom it comes from.
//!
//! Paths are matched as they were sent, exactly as the upstreams match them, and are never rewritten.

use std::net::{IpAddr, SocketAddr};

use axum::http::header::HOST;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method};

use crate::config::{Config, Upstream, normalize};
use crate::metrics::Reason;

pub(crate) const X_FORWARDED_FOR: &str = "x-forwarded-for";
pub(crate) const X_FORWARDED_PROTO: &str = "x-forwarded-proto";

/// The other end of a connection.
pub(crate) struct Peer {
    pub(super) address: IpAddr,
    pub(super) is_tls: bool,
    pub(super) server_name: Option<String>,
}

/// What an upstream is told about the client's request.
pub(crate) struct Source {
    pub(super) client: IpAddr,
    pub(super) scheme: &'static str,
    pub(super) host: Authority,
}

/// Returns the request's host, if it is ours and the request is unambiguous (RFC 9112 §3.2).
pub(crate) fn host(head: &Parts, peer: &Peer, config: &Config) -> Result<Authority, Reason> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let (Some(host), None) = (hosts.next(), hosts.next()) else { return Err(Reason::BadRequest) };
    let host = Authority::try_from(host.as_bytes()).map_err(|_| Reason::BadRequest)?;
    let path = head.uri.path();
    if head.method == Method::CONNECT
        || !is_host_and_port(&host)
        || head.uri.authority().is_some_and(|target| *target != host)
        || !path.starts_with('/')
        || has_dot_segment(path)
    {
        return Err(Reason::BadRequest);
    }
    let name = normalize(host.host());
    let is_misdirected = peer.server_name.as_ref().is_some_and(|sni| normalize(sni) != name);
    if is_misdirected || !config.all_names().any(|ours| *ours == name) {
        return Err(Reason::UnknownHost);
    }
    Ok(host)
}

/// Upstreams may put the host into links, and `Authority` accepts a user or any text as the port.
fn is_host_and_port(authority: &Authority) -> bool {
    match authority.as_str().strip_prefix(authority.host()) {
        Some("") => true,
        Some(rest) => rest.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok()),
        None => false,
    }
}

/// Browsers remove these segments, so only a client that hopes for a second interpretation sends one.
fn has_dot_segment(path: &str) -> bool {
    let path = path.to_ascii_lowercase().replace("%2e", ".");
    path.split(['/', '\\']).any(|segment| matches!(segment, "." | ".."))
}

/// The application node's example page, `/centre/`, is left out: it would inherit desk's microphone permission.
pub(crate) fn upstream(host: &Authority, path: &str, config: &Config) -> Upstream {
    match path {
        _ if config.console_name == Some(normalize(host.host())) => Upstream::Console,
        "/sip" => Upstream::Sip,
        "/centre/v1" => Upstream::Centre,
        _ if path.starts_with("/2010-04-01/") => Upstream::Api,
        _ => Upstream::Desk,
    }
}

/// Returns the nearest address that is not a trusted proxy. Whatever lies beyond it may be forged.
pub(crate) fn client(headers: &HeaderMap, peer: &Peer, config: &Config) -> IpAddr {
    let lines = headers.get_all(X_FORWARDED_FOR).iter();
    let hops = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let mut hops = hops.rev().map_while(|hop| {
        let hop = str::from_utf8(hop.trim_ascii()).ok()?;
        hop.parse::<IpAddr>().or_else(|_| hop.parse::<SocketAddr>().map(|at| at.ip())).ok()
    });
    let mut client = peer.address;
    while config.trusts(client)
        && let Some(hop) = hops.next()
    {
        client = hop.to_canonical();
    }
    client
}

pub(crate) fn scheme(headers: &HeaderMap, peer: &Peer, config: &Config) -> &'static str {
    let stated = headers.get(X_FORWARDED_PROTO).filter(|_| config.trusts(peer.address));
    if stated.map_or(peer.is_tls, |scheme| scheme == "https") { "https" } else { "http" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_nearest_hop_that_is_not_trusted() {
        let text = "listen = '127.0.0.1:80'\nnames = ['a']\ntrusted_proxies = ['10.0.0.0/24']";
        let config = Config::parse(text, "/".as_ref()).unwrap();
        for (peer, lines, expected) in [
            ("192.0.2.1", &["198.51.100.1"][..], "192.0.2.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("10.0.0.1", &["198.51.100.1, 192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["198.51.100.1", "192.0.2.1,10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1", &["198.51.100.1, unknown"], "10.0.0.1"),
            ("10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["::ffff:192.0.2.1"], "192.0.2.1"),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(X_FORWARDED_FOR, line.parse().unwrap());
            }
            let peer = Peer { address: peer.parse().unwrap(), is_tls: false, server_name: None };
            assert_eq!(client(&headers, &peer, &config).to_string(), expected, "{lines:?}");
        }
    }
}
