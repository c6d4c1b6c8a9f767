//! The addresses advertised to peers in place of those that we listen on, as behind 1:1 NAT.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use proto::profile::advertise::Host;

use super::{Flow, TrunkTag, Uri};

/// The hosts advertised in place of our addresses. Ports stay as they are.
#[derive(Debug, Default)]
pub struct AdvertisedHosts {
    /// The hosts stand for these addresses. Those inherited from another POP are not among them.
    pub own: Vec<IpAddr>,
    pub usual: Vec<Host>,
    pub by_trunk: BTreeMap<TrunkTag, Vec<Host>>,
}

impl AdvertisedHosts {
    fn host(&self, trunk: TrunkTag, local: IpAddr) -> Option<&Host> {
        let special = self.by_trunk.get(&trunk).and_then(|hosts| choose(hosts, local));
        special.or_else(|| choose(&self.usual, local)).filter(|_| self.own.contains(&local))
    }

    /// Returns the address by which a trunk knows `local`.
    pub fn address(&self, trunk: TrunkTag, local: IpAddr) -> IpAddr {
        match self.host(trunk, local) {
            Some(Host::Address(address)) => *address,
            Some(Host::Local | Host::Name(_)) | None => local,
        }
    }

    /// Returns our end of a flow as its peer knows it.
    pub fn uri(&self, user: Option<&str>, flow: &Flow) -> Uri {
        let port = flow.local.port();
        match self.host(flow.trunk, flow.local.ip()) {
            Some(Host::Name(name)) => Uri::sip_host(user, name, Some(port)),
            Some(Host::Address(address)) => Uri::sip(user, SocketAddr::new(*address, port)),
            Some(Host::Local) | None => Uri::sip(user, flow.local),
        }
    }
}

/// A name comes first: an address beside it is there for the mesh's DNS.
fn choose(hosts: &[Host], local: IpAddr) -> Option<&Host> {
    let fits = |host: &&Host| !matches!(host, Host::Address(ip) if ip.is_ipv4() != local.is_ipv4());
    hosts.iter().filter(fits).min_by_key(|host| !matches!(host, Host::Name(_)))
}
