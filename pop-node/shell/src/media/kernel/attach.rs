//! Chooses the network devices of the kernel relay, and attaches its programs to them.

use std::collections::BTreeSet;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use anyhow::{Context as _, Result};
use aya::Ebpf;
use aya::programs::tc::{
    NlOptions, SchedClassifierLink, TcAttachOptions, TcHandle, qdisc_add_clsact,
};
use aya::programs::{Link as _, TcAttachType};
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::libc::ARPHRD_ETHER;
use nix::net::if_::InterfaceFlags;
use proto::id::PopId;
use proto::overlay::PopTag;

use super::{find_program, is_kernel_at_least};

pub(super) const HOOKS: [(&str, TcAttachType); 2] =
    [("voxmesh_ingress", TcAttachType::Ingress), ("voxmesh_egress", TcAttachType::Egress)];
/// Late, so that the filters of the operator and of other software come first.
const FILTER_PRIORITY: u16 = 0xd64d;

/// Returns the Ethernet devices that are up and have an address. That leaves out the members of bonds and
/// bridges, and the ends of containers' links.
pub(super) fn find_devices(with_loopback: bool) -> Vec<String> {
    let entries = Vec::from_iter(getifaddrs().into_iter().flatten());
    let has_address = |entry: &&InterfaceAddress| {
        entry.address.is_some_and(|address| {
            address.as_sockaddr_in().is_some()
                || address.as_sockaddr_in6().is_some_and(|v6| !v6.ip().is_unicast_link_local())
        })
    };
    let is_wanted = |entry: &&InterfaceAddress| {
        let kind = entry.address.and_then(|address| Some(address.as_link_addr()?.hatype()));
        let is_loopback = entry.flags.contains(InterfaceFlags::IFF_LOOPBACK);
        entry.flags.contains(InterfaceFlags::IFF_UP)
            && kind.is_some_and(|kind| kind == ARPHRD_ETHER || is_loopback && with_loopback)
    };
    // An address may have a label, such as eth0:1.
    let name = |entry: &InterfaceAddress| entry.interface_name.split(':').next().map(str::to_owned);
    let addressed = BTreeSet::from_iter(entries.iter().filter(has_address).filter_map(name));
    entries.iter().filter(is_wanted).filter_map(name).filter(|it| addressed.contains(it)).collect()
}

/// Keeps a second process of a POP, which is about to find its ports taken, from replacing the first one's
/// filters. Like them, the name of an abstract socket belongs to the network namespace.
pub(super) fn lock_filters(owner: &PopId) -> Result<Option<UnixDatagram>> {
    if has_tcx() {
        return Ok(None);
    }
    let name = SocketAddr::from_abstract_name(format!("voxmesh-kernel-relay-{owner}"))?;
    Ok(Some(UnixDatagram::bind_addr(&name).context("another process of this POP runs")?))
}

fn has_tcx() -> bool {
    is_kernel_at_least(6, 6)
}

pub(super) fn attach(programs: &mut Ebpf, device: &str, owner: &PopId) -> Result<()> {
    for (name, hook) in HOOKS {
        let program = find_program(programs, name)?;
        if has_tcx() {
            program.attach(device, hook)?;
            continue;
        }
        // Without tcx a filter outlives its process, so each POP of a host has a handle that it reuses.
        let handle = TcHandle::from(PopTag::of(owner).0.max(1));
        // It may exist already, and must never be deleted: the filters of others would go with it.
        let _ = qdisc_add_clsact(device);
        let _ =
            SchedClassifierLink::attached(device, hook, FILTER_PRIORITY, handle, None)?.detach();
        let options = NlOptions { priority: FILTER_PRIORITY, handle, classid: None };
        program.attach_with_options(device, hook, TcAttachOptions::Netlink(options))?;
    }
    Ok(())
}
