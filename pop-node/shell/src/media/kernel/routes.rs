//! Stops the flows whose next hop may have changed, as soon as the kernel reports it (rtnetlink(7)). The next packet
//! of such a flow passes through user space, and the egress program learns how it leaves.
//!
//! A host with a full BGP table changes routes all the time, so a route stops only the flows near its prefix.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::net::IpAddr;
use std::os::fd::{AsRawFd as _, OwnedFd};

use anyhow::Result;
use aya::Ebpf;
use aya::maps::{Array, MapData};
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, send,
    socket,
};
use proto::time::{Duration, Instant};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::table::open;
use crate::clock::Clock;

/// The routes of a link or an address go with it, without messages of their own.
const GROUPS: [u32; 11] = [
    libc::RTNLGRP_LINK,
    libc::RTNLGRP_NEIGH,
    libc::RTNLGRP_NEXTHOP,
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV4_NETCONF,
    libc::RTNLGRP_IPV4_ROUTE,
    libc::RTNLGRP_IPV4_RULE,
    libc::RTNLGRP_IPV6_IFADDR,
    libc::RTNLGRP_IPV6_NETCONF,
    libc::RTNLGRP_IPV6_ROUTE,
    libc::RTNLGRP_IPV6_RULE,
];
/// The kernel reports a deletion before it has finished it, so flows are stopped again after one to two of these.
const REPEAT_INTERVAL: Duration = Duration::from_millis(50);
const READS_PER_TURN: usize = 1_024;
/// The most that the kernel puts into one datagram of a dump.
const DATAGRAM_BYTES: usize = 32 * 1_024;
/// `nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// `rtmsg` and `ndmsg`, which attributes follow.
const FIXED_BYTES: usize = 12;
const NEIGHBORS_MAX: usize = 65_536;
const SCOPE_BITS: u32 = 12;

/// The flows that a change can concern: an index of the map `route_changes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope(pub(super) u32);

impl Scope {
    pub(super) const ALL: Self = Self(0);
    pub(super) const COUNT: u32 = 1 + (1 << SCOPE_BITS);

    pub(super) fn of_destination(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self::of_prefix(&address.octets(), 32),
            IpAddr::V6(address) => Self::of_prefix(&address.octets(), 128),
        }
    }

    /// Hashes the /16 of IPv4 or the /32 of IPv6. Few routes are shorter.
    fn of_prefix(address: &[u8], length: u8) -> Self {
        let network = match *address {
            [a, b, _, _] if length >= 16 => [0, 0, a, b],
            [a, b, c, d, _, ..] if length >= 32 => [a, b, c, d],
            _ => return Self::ALL,
        };
        Self(1 + (u32::from_be_bytes(network).wrapping_mul(0x9e37_79b9) >> (32 - SCOPE_BITS)))
    }
}

/// Finds the scopes that messages concern.
#[derive(Debug, Default)]
struct Changes {
    scopes: BTreeSet<Scope>,
    /// The link addresses in the kernel's neighbor table, by device and IP address.
    neighbors: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Changes {
    fn handle_datagram(&mut self, mut datagram: &[u8]) {
        while let Some(&[a, b, c, d, e, f]) = datagram.first_chunk() {
            let length = (u32::from_ne_bytes([a, b, c, d]) as usize).max(HEADER_BYTES);
            let body = datagram.get(HEADER_BYTES..length).unwrap_or_default();
            let scope = self.handle_message(u16::from_ne_bytes([e, f]), body);
            self.scopes.extend(scope);
            datagram = datagram.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }

    fn handle_message(&mut self, kind: u16, body: &[u8]) -> Option<Scope> {
        match kind {
            libc::RTM_NEWROUTE | libc::RTM_DELROUTE => {
                let prefix = find_attribute(body, libc::RTA_DST).zip(body.get(1));
                Some(prefix.map_or(Scope::ALL, |(address, bits)| Scope::of_prefix(address, *bits)))
            }
            // Most of these only say that an entry has become stale, or reachable again.
            libc::RTM_NEWNEIGH | libc::RTM_DELNEIGH => {
                let family = i32::from(*body.first()?);
                [libc::AF_INET, libc::AF_INET6].contains(&family).then_some(())?;
                let key = [body.get(4..8)?, find_attribute(body, libc::NDA_DST)?].concat();
                let new = find_attribute(body, libc::NDA_LLADDR);
                let new = new.filter(|_| kind == libc::RTM_NEWNEIGH);
                let old = match new {
                    Some(new) => self.neighbors.insert(key, new.to_vec()),
                    None => self.neighbors.remove(&key),
                };
                (new != Some(old?.as_slice())).then_some(Scope::ALL)
            }
            _ => (i32::from(kind) >= libc::NLMSG_MIN_TYPE).then_some(Scope::ALL),
        }
    }
}

fn find_attribute(body: &[u8], kind: u16) -> Option<&[u8]> {
    let mut attributes = body.get(FIXED_BYTES..)?;
    loop {
        let &[a, b, c, d] = attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b])).max(4);
        if u16::from_ne_bytes([c, d]) == kind {
            return attributes.get(4..length);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

pub(super) struct RouteWatch {
    socket: OwnedFd,
    buffer: Vec<u8>,
    changes: Changes,
    change_times: Array<MapData, u64>,
    clock: Clock,
    /// The scopes to stop again at `repeat_at`, and those for the time after.
    due: BTreeSet<Scope>,
    recent: BTreeSet<Scope>,
    repeat_at: Instant,
}

impl RouteWatch {
    pub(super) fn open(programs: &Ebpf, clock: Clock) -> Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket =
            socket(AddressFamily::Netlink, SockType::Raw, flags, SockProtocol::NetlinkRoute)?;
        let groups = GROUPS.iter().map(|group| 1_u32 << (group - 1)).sum();
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        let watch = Self {
            socket,
            buffer: vec![0; DATAGRAM_BYTES],
            changes: Changes::default(),
            change_times: open(programs, "route_changes")?,
            clock,
            due: BTreeSet::new(),
            recent: BTreeSet::new(),
            repeat_at: Instant::ZERO,
        };
        watch.request_neighbors();
        Ok(watch)
    }

    /// Without the answer, a neighbor is known from its next change of state on.
    fn request_neighbors(&self) {
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;
        let mut request = ((HEADER_BYTES + FIXED_BYTES) as u32).to_ne_bytes().to_vec();
        request.extend([libc::RTM_GETNEIGH, flags].map(u16::to_ne_bytes).concat());
        request.resize(HEADER_BYTES + FIXED_BYTES, 0);
        let _ = send(self.socket.as_raw_fd(), &request, MsgFlags::empty());
    }

    pub(super) fn run_for(&mut self, duration: Duration) {
        let end = self.clock.now() + duration;
        loop {
            self.turn();
            let now = self.clock.now();
            if now >= end {
                return;
            }
            let is_idle = self.due.is_empty() && self.recent.is_empty();
            let until = if is_idle { end } else { end.min(self.repeat_at) };
            let timeout = Timespec::try_from(until.since(now)).unwrap_or_default();
            // A signal only brings the next turn forward.
            let _ = poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&timeout));
        }
    }

    fn turn(&mut self) {
        self.read_messages();
        let now = self.clock.now();
        let mut scopes = take(&mut self.changes.scopes);
        self.recent.extend(&scopes);
        if now >= self.repeat_at {
            scopes.extend(replace(&mut self.due, take(&mut self.recent)));
            self.repeat_at = now + REPEAT_INTERVAL;
        }
        for scope in scopes {
            // If this fails, the flows go on to their next sample.
            let _ = self.change_times.set(scope.0, now.as_nanos(), 0);
        }
    }

    fn read_messages(&mut self) {
        let mut has_lost_messages = false;
        for _ in 0..READS_PER_TURN {
            match recv(self.socket.as_raw_fd(), &mut self.buffer, MsgFlags::empty()) {
                Ok(length) => {
                    self.changes.handle_datagram(self.buffer.get(..length).unwrap_or_default());
                }
                Err(Errno::ENOBUFS) => has_lost_messages = true,
                Err(_) => break,
            }
        }
        if has_lost_messages {
            self.changes.scopes.insert(Scope::ALL);
            // The dump can fail, so the known link addresses stay, except to bound those whose deletion was lost.
            if self.changes.neighbors.len() > NEIGHBORS_MAX {
                self.changes.neighbors.clear();
            }
            self.request_neighbors();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: u16, fixed: &[u8], attributes: &[(u16, &[u8])]) -> Vec<u8> {
        let mut body = fixed.to_vec();
        body.resize(FIXED_BYTES, 0);
        for (kind, value) in attributes {
            body.extend([4 + value.len() as u16, *kind].map(u16::to_ne_bytes).concat());
            body.extend(*value);
            body.resize(body.len().next_multiple_of(4), 0);
        }
        let length = (HEADER_BYTES + body.len()) as u32;
        [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &[0; 10], &body].concat()
    }

    fn scopes(changes: &mut Changes, datagram: &[u8]) -> Vec<Scope> {
        changes.handle_datagram(datagram);
        Vec::from_iter(take(&mut changes.scopes))
    }

    #[test]
    fn a_route_concerns_every_destination_in_its_prefix_and_few_others() {
        let v6 = "2001:db8::7".parse::<std::net::Ipv6Addr>().unwrap();
        for (destination, octets, shortest, other) in [
            ([192, 0, 2, 7].into(), &[192, 0, 2, 7][..], 16, "198.51.100.7"),
            (v6.into(), &v6.octets()[..], 32, "3fff::7"),
        ] {
            let own = Scope::of_destination(destination);
            assert_ne!(own, Scope::of_destination(other.parse().unwrap()));
            for length in 0..=8 * octets.len() as u8 {
                let attributes = [(libc::RTA_TABLE, &[0_u8; 4][..]), (libc::RTA_DST, octets)];
                let route = message(libc::RTM_DELROUTE, &[0, length], &attributes);
                let expected = if length < shortest { Scope::ALL } else { own };
                assert_eq!(scopes(&mut Changes::default(), &route), [expected], "/{length}");
                assert_eq!(scopes(&mut Changes::default(), &route[..30]), [Scope::ALL]);
            }
        }
    }

    #[test]
    fn a_neighbor_counts_only_when_it_loses_its_link_address() {
        let neighbor = |kind, host: u8, link_address: Option<u8>| {
            let (address, link_address) = ([192, 0, 2, host], link_address.map(|it| [it; 6]));
            let mut attributes = vec![(libc::NDA_DST, &address[..])];
            attributes.extend(link_address.as_ref().map(|it| (libc::NDA_LLADDR, &it[..])));
            message(kind, &[libc::AF_INET as u8], &attributes)
        };
        let new = |host, link_address| neighbor(libc::RTM_NEWNEIGH, host, link_address);
        let done = message(libc::NLMSG_DONE as u16, &[], &[]);
        let mut changes = Changes::default();
        for (name, datagram, is_change) in [
            ("a dump", [new(1, Some(1)), new(2, Some(2)), new(3, Some(3)), done].concat(), false),
            ("another state", new(1, Some(1)), false),
            ("never resolved", new(4, None), false),
            ("moved", new(1, Some(9)), true),
            ("failed", new(2, None), true),
            ("deleted", neighbor(libc::RTM_DELNEIGH, 3, Some(3)), true),
        ] {
            let expected = Vec::from_iter(is_change.then_some(Scope::ALL));
            assert_eq!(scopes(&mut changes, &datagram), expected, "{name}");
        }
    }
}
