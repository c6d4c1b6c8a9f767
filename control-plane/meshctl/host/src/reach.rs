//! What a menu's `reach` needs for desk's name, because a name alone never leads an app into a private network.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use mesh_storage::http::Reach;
use url::Url;

use crate::dns;

/// Returns the addresses of this origin that are not public, as this host and as others resolve it.
pub(crate) fn entries(origin: &str) -> Vec<String> {
    let Ok(url) = origin.parse::<Url>() else { return Vec::new() };
    let resolve = |name| [dns::local_view(name), dns::records(name)].concat();
    select(&url, url.domain().map(resolve).unwrap_or_default())
}

fn select(url: &Url, addresses: Vec<IpAddr>) -> Vec<String> {
    let by_name = Reach { entries: &[], urls: &[url.to_string()] };
    // An entry opens every port, and the host's internal listeners are on 127.0.0.1.
    let is_safe = |address: &IpAddr| match address {
        IpAddr::V4(ip) => *ip != Ipv4Addr::LOCALHOST && !ip.is_unspecified() && !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unspecified() && !ip.is_unicast_link_local(),
    };
    let all = BTreeSet::from_iter(addresses.iter().map(IpAddr::to_canonical));
    let needed = all.into_iter().filter(|ip| is_safe(ip) && !by_name.allows(url, *ip));
    needed.map(|address| address.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_addresses_and_debians_own_are_added_but_not_that_of_the_internal_listeners() {
        let all = "203.0.113.5 127.0.1.1 10.0.0.5 10.0.0.5 127.0.0.1 ::1 fe80::1 ::ffff:127.0.0.1";
        let all = all.split(' ').map(|ip| ip.parse().unwrap()).collect();
        let url = "https://voice.example.com".parse().unwrap();
        assert_eq!(select(&url, all), ["10.0.0.5", "127.0.1.1"]);
    }
}
