//! The TCP listeners of `meshctl serve` and `meshctl proxy`: whether a port can be used, and why not.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, bail};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Fails unless the port is free, or `is_own`: held by the running service. `has_capability` says that the service
/// may use ports below 1024, even if this process may not.
pub(crate) fn check(
    key: &str,
    address: SocketAddr,
    is_own: bool,
    has_capability: bool,
) -> Result<()> {
    let error = match TcpListener::bind(address) {
        Ok(_) => return Ok(()),
        Err(error) if is_own && error.kind() != ErrorKind::AddrNotAvailable => return Ok(()),
        Err(error) if has_capability && error.kind() == ErrorKind::PermissionDenied => {
            match TcpStream::connect_timeout(&local(address), CONNECT_TIMEOUT) {
                Ok(_) => ErrorKind::AddrInUse.into(),
                Err(_) => return Ok(()),
            }
        }
        Err(error) => error,
    };
    bail!(explain(key, address, &error))
}

pub(crate) fn explain(key: &str, address: SocketAddr, error: &io::Error) -> String {
    let port = address.port();
    let cause = match error.kind() {
        ErrorKind::AddrInUse => format!(
            "another program uses the port; find it with `ss -ltnp sport = :{port}` and stop it, or \
             choose another port"
        ),
        ErrorKind::PermissionDenied => {
            "ports below 1024 need root or CAP_NET_BIND_SERVICE; choose a higher one".to_owned()
        }
        ErrorKind::AddrNotAvailable => {
            "this host does not have that address; write one of its own, or 0.0.0.0".to_owned()
        }
        _ => error.to_string(),
    };
    format!("{key}: cannot use {address}: {cause}")
}

pub(crate) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && (is_any || one.ip() == other.ip())
}

/// Returns where this host reaches its own listener.
pub(crate) fn local(listener: SocketAddr) -> SocketAddr {
    match listener {
        _ if !listener.ip().is_unspecified() => listener,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listener.port()).into(),
    }
}
