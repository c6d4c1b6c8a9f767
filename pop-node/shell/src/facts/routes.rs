//! Finds the interface by which the kernel would send from each of our addresses, as `ip route get`
//! does (rtnetlink(7)). No packet leaves the machine.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsRawFd;

use mesh_host::diagnosis::facts::{EgressRoute, is_private};
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::libc;
use nix::net::if_::{InterfaceFlags, if_indextoname};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

use super::host::sysctl;
use crate::config::Config;

/// Only the default route leads to these addresses for documentation.
const FAR_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);
const FAR_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1);
/// Attributes follow `nlmsghdr` and `rtmsg`.
const HEAD_BYTES: u8 = 28;

/// Returns the ways of all public addresses that belong to an upstream. A private one may be meant for a LAN or
/// a tunnel, and one on a loopback or dummy interface may leave by any.
pub(super) fn egress_routes(config: &Config) -> Vec<EgressRoute> {
    let listens = config.sip.iter().map(|sip| &sip.address).chain(&config.overlay_listen);
    let ours: BTreeSet<IpAddr> =
        listens.map(|at| at.ip()).chain(config.media_addresses.all()).collect();
    let way = |held: InterfaceAddress| {
        let address = ip_of(&held).filter(|ip| ours.contains(ip) && !is_private(*ip))?;
        if held.flags.intersects(InterfaceFlags::IFF_LOOPBACK | InterfaceFlags::IFF_NOARP)
            && !held.flags.contains(InterfaceFlags::IFF_POINTOPOINT)
        {
            return None;
        }
        // An address with a label is listed as eth0:1.
        let interface = held.interface_name.split(':').next()?.to_owned();
        let filter = |of: &str| sysctl(&format!("net/ipv4/conf/{of}/rp_filter"));
        Some(EgressRoute {
            address: address.to_string(),
            leaves_by: if_indextoname(route_from(address)?).ok()?.into_string().ok()?,
            rp_filter: if address.is_ipv4() { filter("all").max(filter(&interface)) } else { 0 },
            interface,
        })
    };
    getifaddrs().into_iter().flatten().filter_map(way).collect()
}

pub(super) fn ip_of(held: &InterfaceAddress) -> Option<IpAddr> {
    let address = held.address.as_ref()?;
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::V6(v6.ip())))
}

/// Returns the index of the outgoing interface, if there is a route.
fn route_from(source: IpAddr) -> Option<u32> {
    let family = AddressFamily::Netlink;
    let kind = SockType::Raw;
    let kernel = socket(family, kind, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkRoute).ok()?;
    send(kernel.as_raw_fd(), &request(source)?, MsgFlags::empty()).ok()?;
    // The kernel has answered by the time `send` returns.
    let mut answer = [0; 1_024];
    let length = recv(kernel.as_raw_fd(), &mut answer, MsgFlags::MSG_DONTWAIT).ok()?;
    if answer.get(4..6)? != libc::RTM_NEWROUTE.to_ne_bytes() {
        return None;
    }
    let mut attributes = answer.get(usize::from(HEAD_BYTES)..length)?;
    loop {
        let (&[a, b, c, d], value) = attributes.split_first_chunk()?;
        if u16::from_ne_bytes([c, d]) == libc::RTA_OIF {
            return value.first_chunk().copied().map(u32::from_ne_bytes);
        }
        let size = usize::from(u16::from_ne_bytes([a, b])).max(4);
        attributes = attributes.get(size.next_multiple_of(4)..)?;
    }
}

fn request(source: IpAddr) -> Option<Vec<u8>> {
    let (family, from, to) = match source {
        IpAddr::V4(ip) => (libc::AF_INET, ip.octets().to_vec(), FAR_V4.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6, ip.octets().to_vec(), FAR_V6.octets().to_vec()),
    };
    let size = u8::try_from(from.len()).ok()?;
    let mut bytes = u32::from(HEAD_BYTES + 2 * (4 + size)).to_ne_bytes().to_vec();
    bytes.extend(libc::RTM_GETROUTE.to_ne_bytes());
    bytes.extend(u16::try_from(libc::NLM_F_REQUEST).ok()?.to_ne_bytes());
    // Sequence number and port are of no use on a socket for one question.
    bytes.extend([0_u8; 8]);
    bytes.extend([u8::try_from(family).ok()?, size * 8, size * 8]);
    bytes.resize(HEAD_BYTES.into(), 0);
    for (kind, address) in [(libc::RTA_SRC, from), (libc::RTA_DST, to)] {
        bytes.extend(u16::from(4 + size).to_ne_bytes());
        bytes.extend(kind.to_ne_bytes());
        bytes.extend(address);
    }
    Some(bytes)
}
