//! One RTP and one RTCP socket for all legs, at each media address: packets are received and sent
//! in batches, so one system call serves many.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

use bytes::Bytes;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrStorage, recvmmsg, sendmmsg};
use pop_core::pop::MediaAddresses;

use super::poll::Poll;
use super::sockets::{PACKET_BYTES_MAX, Port, bind};
use crate::drops::{Drops, Reason};
use crate::sockets;

/// One system call takes this many packets.
const BATCH: usize = 64;
/// The kernel may hold this much for us: 100 ms of 2,000 calls. Less is granted where
/// `net.core.rmem_max` says so.
const SOCKET_BYTES: usize = 8 << 20;
/// Tokens above those of legs: for the first address, and for that of the other family.
const RTP: u64 = u64::MAX - 1;
const RTCP: u64 = u64::MAX - 2;
const OTHER_RTP: u64 = u64::MAX - 3;
const OTHER_RTCP: u64 = u64::MAX - 4;

/// The sockets of all addresses, at most one of a family.
pub(super) struct Shared(Vec<AddressSockets>);

/// The two sockets of an address.
struct AddressSockets {
    is_ipv4: bool,
    rtp: UdpSocket,
    rtcp: UdpSocket,
}

/// Returns which of them a token means: the place of the address, and the port.
pub(super) fn port_of(token: u64) -> Option<(usize, Port)> {
    match token {
        RTP => Some((0, Port::Rtp)),
        RTCP => Some((0, Port::Rtcp)),
        OTHER_RTP => Some((1, Port::Rtp)),
        OTHER_RTCP => Some((1, Port::Rtcp)),
        _ => None,
    }
}

impl AddressSockets {
    /// Opens RTP at `local`, RTCP at the next port.
    fn open(local: SocketAddr, dscp: u8, poll: &Poll, tokens: (u64, u64)) -> io::Result<Self> {
        let (rtp, rtcp) = bind(local, dscp, false)?;
        sockets::hold(&rtp, SOCKET_BYTES, local)?;
        poll.add(&rtp, tokens.0)?;
        poll.add(&rtcp, tokens.1)?;
        Ok(Self { is_ipv4: local.is_ipv4(), rtp, rtcp })
    }

    fn socket(&self, port: Port) -> &UdpSocket {
        match port {
            Port::Rtp => &self.rtp,
            Port::Rtcp => &self.rtcp,
        }
    }
}

impl Shared {
    /// Opens the same ports at all addresses. An error names the one that is taken.
    pub(super) fn open(
        addresses: MediaAddresses,
        port: u16,
        dscp: u8,
        poll: &Poll,
    ) -> io::Result<Self> {
        let tokens = [(RTP, RTCP), (OTHER_RTP, OTHER_RTCP)];
        let sockets = addresses.all().zip(tokens).map(|(address, tokens)| {
            let at = SocketAddr::new(address, port);
            AddressSockets::open(at, dscp, poll, tokens).map_err(|error| {
                let to = "the shared media port and the next one";
                io::Error::new(error.kind(), format!("cannot open {to}, {at}: {error}"))
            })
        });
        Ok(Self(sockets.collect::<io::Result<_>>()?))
    }

    /// Returns the socket of the address at this place.
    pub(super) fn socket(&self, place: usize, port: Port) -> Option<&UdpSocket> {
        self.0.get(place).map(|face| face.socket(port))
    }

    /// Returns the address that a packet leaves from: that of the family it goes to. Without one the kernel
    /// refuses the packet, which is counted.
    fn place(&self, to: SocketAddr) -> usize {
        self.0.iter().position(|face| face.is_ipv4 == to.is_ipv4()).unwrap_or(0)
    }
}

/// A received packet is known by its buffer, its length and its source.
#[derive(Debug, Clone, Copy)]
pub(super) struct Received {
    pub(super) buffer: usize,
    pub(super) length: usize,
    pub(super) source: SocketAddr,
}

/// A reusable buffer for the packets of one receive system call.
pub(super) struct Batch {
    pub(super) buffers: Vec<[u8; PACKET_BYTES_MAX]>,
    pub(super) received: Vec<Received>,
    /// Each packet to be sent has its buffer, its length and its destination here.
    pub(super) forward: Vec<(usize, usize, SocketAddr)>,
    headers_in: MultiHeaders<SockaddrStorage>,
    outbox: Outbox,
}

impl Batch {
    pub(super) fn new() -> Self {
        Self {
            buffers: vec![[0; PACKET_BYTES_MAX]; BATCH],
            received: Vec::with_capacity(BATCH),
            forward: Vec::with_capacity(BATCH),
            headers_in: MultiHeaders::preallocate(BATCH, None),
            outbox: Outbox {
                headers: MultiHeaders::preallocate(BATCH, None),
                to: Vec::with_capacity(BATCH),
            },
        }
    }

    /// Fills `received` with what there is, at most a batch.
    pub(super) fn receive(&mut self, socket: &UdpSocket) {
        self.received.clear();
        let mut buffers = self.buffers.iter_mut();
        let mut io: [_; BATCH] = std::array::from_fn(|_| {
            [IoSliceMut::new(buffers.next().map_or(&mut [], |buffer| buffer.as_mut_slice()))]
        });
        let flags = MsgFlags::MSG_DONTWAIT;
        let fd = socket.as_raw_fd();
        // An error is "empty after all", or an ICMP error, which is taken off the socket by this.
        let Ok(messages) = recvmmsg(fd, &mut self.headers_in, io.iter_mut(), flags, None) else {
            return;
        };
        let received = messages.enumerate().filter_map(|(buffer, message)| {
            let source = message.address.as_ref().and_then(address)?;
            Some(Received { buffer, length: message.bytes, source })
        });
        self.received.extend(received);
    }

    /// Sends what `forward` names, from the RTP ports.
    pub(super) fn flush(&mut self, sockets: &Shared, drops: &Drops) {
        for (place, face) in sockets.0.iter().enumerate() {
            let leaving = self.forward.iter().filter(|(.., to)| sockets.place(*to) == place);
            let packets = leaving.filter_map(|&(buffer, length, to)| {
                Some((self.buffers.get(buffer)?.get(..length)?, to))
            });
            self.outbox.send(&face.rtp, packets, drops);
        }
        self.forward.clear();
    }

    /// Sends packets made here.
    pub(super) fn send(
        &mut self,
        sockets: &Shared,
        port: Port,
        packets: &[(Bytes, SocketAddr)],
        drops: &Drops,
    ) {
        for (place, face) in sockets.0.iter().enumerate() {
            let leaving = packets.iter().filter(|(_, to)| sockets.place(*to) == place);
            let packets = leaving.map(|(bytes, to)| (&**bytes, *to));
            self.outbox.send(face.socket(port), packets, drops);
        }
    }
}

/// A buffer for one send system call.
struct Outbox {
    headers: MultiHeaders<SockaddrStorage>,
    to: Vec<Option<SockaddrStorage>>,
}

impl Outbox {
    fn send<'a>(
        &mut self,
        socket: &UdpSocket,
        mut packets: impl Iterator<Item = (&'a [u8], SocketAddr)>,
        drops: &Drops,
    ) {
        loop {
            let mut io = [[IoSlice::new(&[])]; BATCH];
            self.to.clear();
            for ([slot], (packet, to)) in io.iter_mut().zip(packets.by_ref()) {
                *slot = IoSlice::new(packet);
                self.to.push(Some(to.into()));
            }
            self.send_all(socket, &io, drops);
            if self.to.len() < BATCH {
                return;
            }
        }
    }

    fn send_all(&mut self, socket: &UdpSocket, io: &[[IoSlice<'_>; 1]], drops: &Drops) {
        let mut done = 0;
        while let (Some(io), Some(to)) = (io.get(done..), self.to.get(done..))
            && !to.is_empty()
        {
            let flags = MsgFlags::MSG_DONTWAIT;
            match sendmmsg(socket.as_raw_fd(), &mut self.headers, io, to, [], flags) {
                Ok(sent) => done += sent.count().max(1),
                Err(Errno::EINTR) => {}
                // The first one of the rest is refused; the others may go elsewhere.
                Err(_) => {
                    drops.count(Reason::MediaSendFailed);
                    done += 1;
                }
            }
        }
    }
}

fn address(storage: &SockaddrStorage) -> Option<SocketAddr> {
    if let Some(v4) = storage.as_sockaddr_in() {
        return Some(SocketAddr::new(v4.ip().into(), v4.port()));
    }
    let v6 = storage.as_sockaddr_in6()?;
    Some(SocketAddr::new(v6.ip().into(), v6.port()))
}
