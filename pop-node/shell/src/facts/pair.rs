//! The facts about a POP's partner or heir.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use mesh_host::diagnosis::facts::{AnnouncerFacts, PairFacts};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use pop_core::pop::Pop;

use super::probe::excerpt;
use super::routes::ip_of;
use crate::admin::announcer;
use crate::config::{Config, advertised_address};
use crate::sockets;

/// Returns whether the control plane has made this POP the active one, and it has not opened its sockets.
pub(super) fn is_opening(pop: &Pop) -> bool {
    let own = pop.view().pop(pop.id());
    pop.is_standby()
        && own.is_some_and(|own| !own.partner.is_empty() && !own.standby && !own.fenced)
}

pub(super) fn collect(config: &Config, is_stuck: bool, uptime: Duration) -> Option<PairFacts> {
    config.partner.as_ref()?;
    let announcer = announcer::last_report(uptime)
        .map(|report| AnnouncerFacts { error: report.error.as_deref().map(excerpt), ..report });
    Some(PairFacts {
        network: identify_network().unwrap_or_default(),
        name: config.advertised_name().map(str::to_ascii_lowercase),
        media_addresses: public_media(config).map(|address| address.to_string()).collect(),
        assigned: find_assigned(config),
        open_error: is_stuck.then(|| find_open_error(config)).flatten(),
        announcer,
    })
}

/// An heir knows nothing of NAT, and needs a port for each leg.
pub(super) fn heir(config: &Config) -> Option<String> {
    let can_inherit = !config.media_shared && public_media(config).eq(config.media_addresses.all());
    config.heir.as_ref().filter(|_| can_inherit).map(ToString::to_string)
}

fn public_media(config: &Config) -> impl Iterator<Item = IpAddr> {
    let public = |local| advertised_address(&config.advertise.media, local).unwrap_or(local);
    config.media_addresses.all().map(public)
}

fn identify_network() -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = std::fs::read_link("/proc/self/ns/net").ok()?;
    Some(format!("{} {}", boot.trim(), namespace.display()))
}

/// With BGP, both hosts have the address on their loopback interface.
fn find_assigned(config: &Config) -> Vec<IpAddr> {
    let sip = config.sip.iter().map(|listen| listen.address.ip());
    let own = BTreeSet::from_iter(sip.chain(config.media_addresses.all()));
    let unreachable = InterfaceFlags::IFF_LOOPBACK | InterfaceFlags::IFF_NOARP;
    let held = getifaddrs().into_iter().flatten().filter(|it| !it.flags.intersects(unreachable));
    held.filter_map(|it| ip_of(&it)).filter(|address| own.contains(address)).collect()
}

fn find_open_error(config: &Config) -> Option<String> {
    let tables = [("sip", &config.sip), ("phones", &config.phones.listen)];
    tables.into_iter().find_map(|(table, addresses)| {
        let error = addresses.iter().find_map(|listen| sockets::floating(*listen).err())?;
        Some(sockets::BindError { table, ..error }.to_string())
    })
}
