//! Binds sockets, with a one-sentence error for each failure.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;

use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use pop_sip::sip::Transport;
use socket2::{Domain, Protocol, Socket, Type};

use crate::config::SipListen;

/// SIP messages of a burst wait here while a turn of the loop runs.
const SIP_BUFFER_BYTES: usize = 4 << 20;
/// Media of a burst waits here; the system's default loses some of it.
pub const OVERLAY_BUFFER_BYTES: usize = 4 << 20;
const TCP_BACKLOG: i32 = 256;

#[derive(Debug, thiserror::Error)]
#[error("[{table}] {key} {what} {problem}", problem = explain(source))]
pub struct BindError {
    pub table: &'static str,
    pub key: &'static str,
    pub what: String,
    pub source: io::Error,
}

fn explain(source: &io::Error) -> String {
    match source.kind() {
        io::ErrorKind::AddrInUse => {
            "is taken by another process; stop that one (ss -tulpn names it) or choose another port"
                .into()
        }
        io::ErrorKind::AddrNotAvailable => {
            "is not an address of this machine; use one that ip address shows".into()
        }
        io::ErrorKind::PermissionDenied => {
            "may not be opened by this user; choose a port from 1024 up or give \
             CAP_NET_BIND_SERVICE"
                .into()
        }
        _ => format!("cannot be opened: {source}; correct the address"),
    }
}

fn socket(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Lets a socket be bound to a floating address that the host has yet to get.
pub(crate) fn allow_absent(socket: &Socket, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv6() { socket.set_freebind_v6(true) } else { socket.set_freebind_v4(true) }
}

/// Opens a non-blocking UDP socket with buffers of up to `buffer_bytes` (the system may allow less).
pub fn udp(address: SocketAddr, buffer_bytes: usize) -> io::Result<std::net::UdpSocket> {
    bind_udp(socket(address, Type::DGRAM, Protocol::UDP)?, address, buffer_bytes)
}

fn bind_udp(
    socket: Socket,
    address: SocketAddr,
    buffer_bytes: usize,
) -> io::Result<std::net::UdpSocket> {
    socket.set_send_buffer_size(buffer_bytes)?;
    socket.bind(&address.into())?;
    hold(&socket, buffer_bytes, address)?;
    Ok(socket.into())
}

/// Lets the kernel hold up to `bytes` that came for the socket at `address`: beyond the system's limit with
/// CAP_NET_ADMIN, else as much as that allows, with a warning in the log. Returns what is granted.
pub fn hold(socket: &impl AsFd, bytes: usize, address: SocketAddr) -> io::Result<usize> {
    setsockopt(socket, sockopt::RcvBufForce, &bytes)
        .or_else(|_| setsockopt(socket, sockopt::RcvBuf, &bytes))?;
    // The kernel doubles it, for its own part of each packet.
    let granted = getsockopt(socket, sockopt::RcvBuf)? / 2;
    if granted < bytes {
        tracing::warn!(
            %address,
            granted,
            wanted = bytes,
            "the socket's receive buffer is smaller than requested, so bursts may lose packets; \
             raise net.core.rmem_max"
        );
    }
    Ok(granted)
}

/// Opens a non-blocking TCP listener.
pub fn tcp(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    listen_tcp(socket(address, Type::STREAM, Protocol::TCP)?, address)
}

fn listen_tcp(socket: Socket, address: SocketAddr) -> io::Result<std::net::TcpListener> {
    // Connections of the process before us may still linger.
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(TCP_BACKLOG)?;
    // Lets outbound connections use this port. Set before `bind`, it would also let a second POP listen here.
    socket.set_reuse_port(true)?;
    Ok(socket.into())
}

#[derive(Debug)]
pub enum SipSocket {
    Udp(std::net::UdpSocket),
    Tcp(std::net::TcpListener),
}

/// Binds one address of `[sip] listen`.
pub fn sip(listen: SipListen) -> Result<SipSocket, BindError> {
    bind_sip(listen, false)
}

/// Binds one address of a pair, whether or not the host has it yet.
pub fn floating(listen: SipListen) -> Result<SipSocket, BindError> {
    bind_sip(listen, true)
}

fn bind_sip(listen: SipListen, is_floating: bool) -> Result<SipSocket, BindError> {
    let address = listen.address;
    let open = |kind, protocol| -> io::Result<Socket> {
        let socket = socket(address, kind, protocol)?;
        if is_floating {
            allow_absent(&socket, address)?;
        }
        Ok(socket)
    };
    let bound = match listen.transport {
        Transport::Udp => open(Type::DGRAM, Protocol::UDP)
            .and_then(|socket| bind_udp(socket, address, SIP_BUFFER_BYTES))
            .map(SipSocket::Udp),
        Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => {
            open(Type::STREAM, Protocol::TCP)
                .and_then(|socket| listen_tcp(socket, address))
                .map(SipSocket::Tcp)
        }
    };
    bound.map_err(|source| BindError {
        table: "sip",
        key: "listen",
        what: listen.to_string(),
        source,
    })
}

pub fn phones(listen: SipListen) -> Result<SipSocket, BindError> {
    sip(listen).map_err(|error| BindError { table: "phones", ..error })
}

pub fn overlay(address: SocketAddr) -> Result<std::net::UdpSocket, BindError> {
    udp(address, OVERLAY_BUFFER_BYTES).map_err(|source| BindError {
        table: "overlay",
        key: "listen",
        what: format!("udp:{address}"),
        source,
    })
}

pub fn admin(address: SocketAddr) -> Result<std::net::TcpListener, BindError> {
    tcp(address).map_err(|source| BindError {
        table: "admin",
        key: "listen",
        what: format!("tcp:{address}"),
        source,
    })
}

pub fn bmp(address: SocketAddr) -> Result<std::net::TcpListener, BindError> {
    tcp(address).map_err(|source| BindError {
        table: "bgp",
        key: "bmp_listen",
        what: format!("tcp:{address}"),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_kernel_holds_is_read_back() {
        let at: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let socket = std::net::UdpSocket::bind(at).unwrap();
        assert_eq!(hold(&socket, 64 << 10, at).unwrap(), 64 << 10);
        let most = std::fs::read_to_string("/proc/sys/net/core/rmem_max").unwrap();
        let most: usize = most.trim().parse().unwrap();
        let granted = hold(&socket, 2 * most, at).unwrap();
        // Without CAP_NET_ADMIN the limit holds; the kernel doubles that, too.
        assert!(granted == 2 * most || granted == most, "{granted} of {most}");
    }
}
