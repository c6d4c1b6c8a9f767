//! Validation of `advertise` in `[sip]` and `[media]`.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use pop_core::pop::Advertise;
use proto::profile::advertise::Host;

use super::file::{Media, OneOrMore, Sip};
use super::{Config, ConfigError, ConfigErrors, SipListen};

pub(super) fn read(sip: &Sip, media: &Media, found: &mut ConfigErrors) -> Advertise {
    let mut read = |table, values: &Option<OneOrMore>, takes_name, fix| {
        let values = values.as_ref().map(OneOrMore::all).unwrap_or_default();
        let refused =
            ConfigError::Value { table, key: "advertise", problem: format!("is {values:?}"), fix };
        found.ok(hosts(values, takes_name).ok_or(refused)).unwrap_or_default()
    };
    let for_sip = "write the address that carriers connect to, without a port: at most one address of each family and one host name";
    let for_media = "write the IP address that carriers reach, or one of each family";
    Advertise {
        sip: read("sip", &sip.advertise, true, for_sip),
        media: read("media", &media.advertise, false, for_media),
    }
}

fn hosts(values: &[String], takes_name: bool) -> Option<Vec<Host>> {
    let mut families = BTreeSet::new();
    let mut is_first = |host: &Host| match host {
        Host::Address(ip) => families.insert(Some(ip.is_ipv4())),
        Host::Name(_) => takes_name && families.insert(None),
        Host::Local => false,
    };
    values.iter().map(|value| Host::parse(value).filter(&mut is_first)).collect()
}

/// Returns the address among `hosts` that stands for `local`, if there is one.
pub(crate) fn advertised_address(hosts: &[Host], local: IpAddr) -> Option<IpAddr> {
    hosts.iter().find_map(|host| match host {
        Host::Address(ip) if ip.is_ipv4() == local.is_ipv4() => Some(*ip),
        _ => None,
    })
}

impl Config {
    /// Returns where carriers reach the POP, for the mesh's DNS.
    pub fn public_sip_addresses(&self) -> Vec<String> {
        let public = |listen: &SipListen| {
            let local = listen.address.ip();
            let port = listen.address.port();
            let ip = advertised_address(&self.advertise.sip, local).unwrap_or(local);
            SipListen { address: SocketAddr::new(ip, port), ..*listen }
        };
        let mut seen = BTreeSet::new();
        self.sip.iter().map(public).filter(|at| seen.insert(*at)).map(|at| at.to_string()).collect()
    }

    /// Returns the host name of `[sip] advertise`.
    pub fn advertised_name(&self) -> Option<&str> {
        self.advertise.sip.iter().find_map(|host| match host {
            Host::Name(name) => Some(name.as_str()),
            _ => None,
        })
    }
}
