//! The TCP listeners of `meshctl serve` and `meshctl proxy`: whether a port can be used, and why not.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, bail};
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// After a restart, all browsers reconnect at once.
const BACKLOG: i32 = 4_096;

/// Takes `[::]` for both families, or for IPv4 alone where the kernel has no IPv6.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match Socket::new(Domain::for_address(address), Type::STREAM, None) {
        Err(error)
            if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT)
                && address.is_ipv6()
                && address.ip().is_unspecified() =>
        {
            return bind((Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Fails unless the port is free, or `is_own`: held by the running service. `has_capability` says that the service
/// may use ports below 1024, even if this process may not.
pub fn check(key: &str, address: SocketAddr, is_own: bool, has_capability: bool) -> Result<()> {
    let error = match bind(address) {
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

pub fn explain(key: &str, address: SocketAddr, error: &io::Error) -> String {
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

pub fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && (is_any || one.ip() == other.ip())
}

/// Returns where this host reaches its own listener.
pub fn local(listener: SocketAddr) -> SocketAddr {
    // With IPv6 turned off, `[::]` still takes IPv4, but there is no `::1`.
    if listener.ip().is_unspecified() {
        (Ipv4Addr::LOCALHOST, listener.port()).into()
    } else {
        listener
    }
}
