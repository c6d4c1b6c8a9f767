//! The two UDP sockets of every leg.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use pop_media::media::map::Map;
use proto::id::LegId;
use socket2::{Domain, Socket, Type};

use super::poll::Poll;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    Rtp,
    Rtcp,
}

/// Packs leg and port in one number: legs count up from process start, so it never runs over.
fn token(leg: LegId, port: Port) -> u64 {
    leg.0.saturating_mul(2).saturating_add(u64::from(port == Port::Rtcp))
}

pub(super) fn leg_of(token: u64) -> (LegId, Port) {
    (LegId(token / 2), if token.is_multiple_of(2) { Port::Rtp } else { Port::Rtcp })
}

/// An RTP packet over Ethernet is shorter, with room for what SRTP adds; longer ones are cut, and refused by
/// the core. This is an odd number of cache lines: the headers of a batch share no set of a cache.
pub(super) const PACKET_BYTES_MAX: usize = 25 * 64;

/// Opens RTP at `local` and RTCP at the next port (RFC 3550 §11), both marked with `dscp`.
pub(super) fn bind(
    local: SocketAddr,
    dscp: u8,
    is_floating: bool,
) -> io::Result<(UdpSocket, UdpSocket)> {
    let next = local.port().checked_add(1).ok_or(io::ErrorKind::InvalidInput)?;
    let open = |port| -> io::Result<UdpSocket> {
        let address = SocketAddr::new(local.ip(), port);
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM.nonblocking(), None)?;
        if is_floating {
            crate::sockets::allow_absent(&socket, address)?;
        }
        socket.bind(&address.into())?;
        // The DSCP is the upper six bits of what was TOS and traffic class (RFC 2474 §3).
        let class = u32::from(dscp) << 2;
        if address.is_ipv6() { socket.set_tclass_v6(class) } else { socket.set_tos_v4(class) }?;
        Ok(socket.into())
    };
    Ok((open(local.port())?, open(next)?))
}

struct Pair {
    local: SocketAddr,
    rtp: UdpSocket,
    rtcp: UdpSocket,
    is_paced: bool,
}

pub(super) struct Sockets(Map<LegId, Pair>);

impl Sockets {
    pub(super) fn new(seed: u64) -> Self {
        Self(Map::new(seed))
    }

    pub(super) fn open(
        &mut self,
        leg: LegId,
        local: SocketAddr,
        dscp: u8,
        is_floating: bool,
        poll: &Poll,
    ) -> io::Result<()> {
        let (rtp, rtcp) = bind(local, dscp, is_floating)?;
        poll.add(&rtp, token(leg, Port::Rtp))?;
        poll.add(&rtcp, token(leg, Port::Rtcp))?;
        let before = self.0.insert(leg, Pair { local, rtp, rtcp, is_paced: false });
        self.set_paced(leg, before.is_some_and(|pair| pair.is_paced), poll);
        Ok(())
    }

    /// Sets whether a leg's RTP is read by the clock. It is read either way, so a failure is ignored.
    pub(super) fn set_paced(&mut self, leg: LegId, is_paced: bool, poll: &Poll) {
        if let Some(pair) = self.0.get_mut(&leg).filter(|pair| pair.is_paced != is_paced)
            && poll.set_paced(&pair.rtp, token(leg, Port::Rtp), is_paced).is_ok()
        {
            pair.is_paced = is_paced;
        }
    }

    /// Returns the address of a leg's RTP socket, and whether it is read by the clock.
    pub(super) fn describe(&self, leg: LegId) -> Option<(SocketAddr, bool)> {
        self.0.get(&leg).map(|pair| (pair.local, pair.is_paced))
    }

    /// Closing takes them out of epoll, too.
    pub(super) fn close(&mut self, leg: LegId) {
        self.0.remove(&leg);
    }

    pub(super) fn get(&self, leg: LegId, port: Port) -> Option<&UdpSocket> {
        let pair = self.0.get(&leg)?;
        Some(match port {
            Port::Rtp => &pair.rtp,
            Port::Rtcp => &pair.rtcp,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs IPv6 on loopback"]
    fn both_ports_are_marked_in_either_family() {
        for ip in ["127.0.0.1", "::1"] {
            let (rtp, rtcp) = (20_000..60_000)
                .step_by(2)
                .find_map(|port| bind(SocketAddr::new(ip.parse().unwrap(), port), 46, false).ok())
                .unwrap();
            for socket in [rtp, rtcp] {
                let socket = socket2::SockRef::from(&socket);
                let class = if ip == "::1" { socket.tclass_v6() } else { socket.tos_v4() };
                assert_eq!(class.unwrap(), 46 << 2, "{ip}");
            }
        }
    }
}
