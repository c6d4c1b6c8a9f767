//! A UDP socket that answers from the address that was asked (RFC 2181 §4.1).
//!
//! On a wildcard address the kernel would choose the source by its route to the client, and
//! resolvers drop an answer from another address. So each query's packet information is given back.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd as _;

use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

pub(super) struct Socket {
    socket: UdpSocket,
    control: Vec<u8>,
}

/// The sender of a query, and which of our addresses it went to.
pub(super) struct Client {
    pub(super) address: SocketAddr,
    local: Option<LocalAddress>,
}

enum LocalAddress {
    V4(in_pktinfo),
    /// Includes IPv4 that came to `[::]`, as a mapped address.
    V6(in6_pktinfo),
}

impl Socket {
    pub(super) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        match socket.local_addr()? {
            SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        Ok(Self { socket: UdpSocket::from_std(socket)?, control: nix::cmsg_space!(in6_pktinfo) })
    }

    /// Returns the length of the next query, and where its answer goes.
    pub(super) async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, Client)> {
        let Self { socket, control } = self;
        socket.async_io(Interest::READABLE, || read(socket, buffer, control)).await
    }

    /// Sends a reply without blocking.
    pub(super) fn answer(&self, client: &Client, reply: &[u8]) -> io::Result<usize> {
        let from = client.local.as_ref().map(|local| match local {
            LocalAddress::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            LocalAddress::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        });
        let fd = self.socket.as_raw_fd();
        let to = SockaddrStorage::from(client.address);
        Ok(sendmsg(fd, &[IoSlice::new(reply)], from.as_slice(), MsgFlags::empty(), Some(&to))?)
    }
}

fn read(socket: &UdpSocket, buffer: &mut [u8], control: &mut [u8]) -> io::Result<(usize, Client)> {
    let fd = socket.as_raw_fd();
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(control), MsgFlags::empty())?;
    // The interface is left out: the way back may be another one than the way here.
    let local = message.cmsgs()?.find_map(|cmsg| match cmsg {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(LocalAddress::V4(in_pktinfo { ipi_ifindex: 0, ..info }))
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => {
            Some(LocalAddress::V6(in6_pktinfo { ipi6_ifindex: 0, ..info }))
        }
        _ => None,
    });
    let address = message.address.and_then(|from| {
        let v4 = from.as_sockaddr_in().map(|v4| SocketAddr::V4((*v4).into()));
        v4.or_else(|| from.as_sockaddr_in6().map(|v6| SocketAddr::V6((*v6).into())))
    });
    Ok((message.bytes, Client { address: address.ok_or(io::ErrorKind::InvalidData)?, local }))
}
